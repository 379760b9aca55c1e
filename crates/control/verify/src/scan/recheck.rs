//! Rereads the rows that differ, until they become equal or have differed for long enough to be
//! reported.

use std::time::{Duration, Instant};

use highwater_database::Fields;

use super::{Comparison, OpenTable, Sides};
use crate::pair::{Key, natural_order};
use crate::suspect::{Observation, Row, Suspect};
use crate::{Difference, DifferenceKind, Error, WAITING_STEP};

const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Maximum duration of a recheck, as a multiple of `Options::recheck`. The limit applies even if
/// the target is still catching up.
const MAX_WINDOWS: u32 = 10;

impl<D: Sides> Comparison<'_, D> {
    /// Reads every row that has differed so far from both databases again, and forgets those that
    /// are now equal. Returns the result for each row.
    async fn recheck(&mut self) -> Result<Vec<Observation>, Error> {
        let mut observed = Vec::new();
        let mut failures = Vec::new();
        for (at, OpenTable { pair, suspects, .. }) in &mut self.open {
            let keys: Vec<Key> = suspects.keys().cloned().collect();
            let is_merged = super::is_merged(self.copy_options, &self.reports, *at);
            for keys in keys.chunks(D::batch_keys(pair)) {
                let rows = match self.databases.look_up(*at, pair, keys).await {
                    Ok(rows) => rows,
                    Err(error) => {
                        suspects.clear();
                        failures.push((*at, error));
                        break;
                    }
                };
                for (key, rows) in keys.iter().zip(rows) {
                    let has_expired =
                        self.copy_options.allows_missing_rows && rows[1] == Row::default();
                    if has_expired || is_merged && rows[1].outnumbers(&rows[0]) {
                        suspects.remove(key);
                        continue;
                    }

                    let seen = suspects.get_mut(key).map(|it| it.observe(rows, Instant::now()));
                    if seen == Some(Observation::Equal) {
                        suspects.remove(key);
                    }
                    observed.extend(seen);
                }
            }
        }
        failures.into_iter().try_for_each(|(at, error)| self.record(at, Err(error)))?;
        Ok(observed)
    }

    fn suspects(&self) -> impl Iterator<Item = &Suspect> {
        self.open.values().flat_map(|table| table.suspects.values())
    }

    /// Rereads the differing rows while replication catches up, and then reports those that still
    /// differ.
    ///
    /// It stops waiting once no row has become equal for the duration `Options::recheck`.
    pub(super) async fn settle(&mut self) -> Result<(), Error> {
        let window = self.options.recheck;
        let began = Instant::now();
        let mut last_match = began;
        let mut pause = MIN_PAUSE;
        while let remaining @ 1.. = self.suspects().count() {
            (self.progress)(&format!("rechecking {remaining} keys that may only be lagging"));
            let round_start = Instant::now();
            let observed = self.recheck().await?;
            let now = Instant::now();
            last_match = if observed.contains(&Observation::Equal) { now } else { last_match };
            let time_without_match = round_start.saturating_duration_since(last_match);
            // A target value that changed during the first window needs a second one to count as lasting.
            let is_decided = |it: &Suspect| it.verdict(window, now).0 != DifferenceKind::Unsettled;
            let needed = if self.suspects().all(is_decided) { window } else { window * 2 };
            if time_without_match >= needed || round_start >= began + window * MAX_WINDOWS {
                self.conclude(now, time_without_match < window);
            }

            let is_changing = observed.contains(&Observation::Changing);
            pause = if is_changing { MIN_PAUSE } else { (pause * 2).min(MAX_PAUSE) };
            if self.suspects().next().is_some() {
                let seconds = window.as_secs();
                (self.progress)(&format!("{WAITING_STEP}: a difference must last {seconds} s"));

                // Rechecks keep a connection busy for at most a third of the time.
                tokio::time::sleep(pause.max((now - round_start) * 2).min(window)).await;
            }
        }
        Ok(())
    }

    /// Adds every key that still differs to its table's report. If `is_catching_up` is true, all
    /// are reported as `Unsettled`, because any difference may be replication lag.
    fn conclude(&mut self, now: Instant, is_catching_up: bool) {
        for (at, OpenTable { pair, suspects, reported }) in &mut self.open {
            let side = &pair.sides[0];
            let report = &mut self.reports[*at];
            let mut suspects: Vec<_> = suspects.drain().collect();
            suspects.sort_by_cached_key(|(key, _)| natural_order(key));
            for (key, suspect) in suspects {
                let (verdict, mut columns) = match is_catching_up {
                    true => (DifferenceKind::Unsettled, Vec::new()),
                    false => suspect.verdict(self.options.recheck, now),
                };
                report.counts[verdict as usize] += suspect.count();
                if report.differences.len() < self.options.max_keys {
                    let mut values: Fields = key.iter().cloned().map(Some).collect();
                    if side.key.is_empty() {
                        let [source, target] = suspect.rows.map(|row| row.label);
                        values = if source.is_empty() { target } else { source };
                        columns.clear();
                    }
                    let names = side.label_columns().into_iter().map(|(it, _)| it.name.clone());
                    let columns =
                        columns.iter().map(|at| side.columns[*at].0.name.clone()).collect();
                    report.differences.push(Difference {
                        verdict,
                        key: names.zip(values).collect(),
                        columns,
                    });
                }
                reported.insert(key);
            }
        }
    }
}
