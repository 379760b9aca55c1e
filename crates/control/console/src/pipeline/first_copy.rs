//! Sums up the copy of the existing rows, and estimates the time that it still needs. No I/O.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use highwater_api::overview::{ConnectorHealth, ConnectorOverview};
use highwater_api::target::{TableState, TargetFeed};
use highwater_api::topics::TableActivity;
use parking_lot::Mutex;
use serde::Serialize;

use super::tables::count;

/// The period over which the pace is averaged.
const PACE_WINDOW: Duration = Duration::from_mins(1);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The rough cost of beginning another table, in rows. Without it, hundreds of small tables would
/// seem to take no time.
const TABLE_COST: u64 = 5_000;

/// Returns the work of copying `rows` rows in `tables` tables, measured in rows.
const fn work(rows: u64, tables: u64) -> u64 {
    rows.saturating_add(tables.saturating_sub(1) * TABLE_COST)
}

/// The progress of a first copy, at the source or in one destination.
#[derive(Default, Serialize)]
pub(super) struct CopyProgress {
    /// `None` for the source's own read.
    pub(super) destination: Option<String>,
    tables: u64,
    tables_done: u64,
    /// The approximate rows of the tables whose size is known.
    rows: u64,
    rows_left: u64,
    /// Whether an unfinished table has no known size, so that only tables can be counted.
    lacks_sizes: bool,
    percent: u64,
    is_halted: bool,
    seconds_left: Option<u64>,
}

impl CopyProgress {
    /// Returns `None` if the source has no table left to read.
    pub(super) fn of_source(tables: &[TableActivity]) -> Option<Self> {
        let mut progress = Self::default();
        for table in tables {
            let size = count(table.rows_estimate.as_deref());
            match count(table.rows_read.as_deref()) {
                Some(read) => progress.add_unfinished(size, size.map(|it| it.saturating_sub(read))),
                None => progress.add_finished(size),
            }
        }
        (progress.tables_done < progress.tables).then(|| progress.with_percent())
    }

    /// Returns `None` if the copy waits for no table. A row is done when the target has confirmed it
    /// (rule U7). `backlog` is the number of the sink's unconfirmed records.
    pub(super) fn of_copy(
        tables: &[TableActivity],
        feed: &TargetFeed,
        backlog: Option<&str>,
    ) -> Option<Self> {
        use TableState::{Copying, LeftOut, NoLongerUpdated, Stale, Unknown, Waiting};
        if !feed.tables.iter().any(|table| matches!(table.state, Waiting | Copying)) {
            return None;
        }

        let at_source: HashMap<_, _> = tables.iter().map(|it| (&it.table, it)).collect();
        let mut progress = Self::default();
        let mut examined = 0;
        for table in &feed.tables {
            let source = at_source.get(&table.table);
            let size = source.and_then(|it| count(it.rows_estimate.as_deref()));
            let read = source.and_then(|it| count(it.rows_read.as_deref()));
            let unconfirmed = count(table.rows_unconfirmed.as_deref()).unwrap_or(0);
            examined += unconfirmed;

            match (&table.state, read) {
                (LeftOut | NoLongerUpdated, _) => {}
                (Waiting | Copying, Some(read)) => {
                    let left = size.map(|size| size.saturating_sub(read) + unconfirmed);
                    progress.add_unfinished(size, left);
                }
                // The sink has confirmed nothing, so its backlog is not examined.
                (Waiting, None) if unconfirmed == 0 => progress.add_unfinished(size, size),
                (Waiting | Copying | Unknown | Stale, _) => {
                    progress.add_unfinished(size, Some(unconfirmed));
                }
                _ => progress.add_finished(size),
            }
        }

        // The records that were not attributed to a table count as remaining rows.
        if feed.backlog_partial == Some(true) {
            progress.rows_left += count(backlog).unwrap_or(0).saturating_sub(examined);
        }
        Some(progress.with_percent())
    }

    fn add_finished(&mut self, size: Option<u64>) {
        self.tables += 1;
        self.tables_done += 1;
        self.rows += size.unwrap_or(0);
    }

    fn add_unfinished(&mut self, size: Option<u64>, left: Option<u64>) {
        self.tables += 1;
        self.rows += size.unwrap_or(0);
        self.rows_left += left.unwrap_or(0);
        self.lacks_sizes |= size.is_none();
    }

    const fn work_left(&self) -> u64 {
        work(self.rows_left, self.tables - self.tables_done)
    }

    fn with_percent(mut self) -> Self {
        self.rows = self.rows.max(self.rows_left);
        let percent = if self.lacks_sizes {
            (self.tables_done * 100).checked_div(self.tables)
        } else {
            let total = work(self.rows, self.tables);
            (total - self.work_left()).saturating_mul(100).checked_div(total)
        };

        // The sizes are estimates, and the copy is known to be unfinished.
        self.percent = percent.unwrap_or(0).min(99);
        self
    }
}

/// The recent amounts of remaining work, by connector. A connector's own rate does not suffice,
/// because it includes changes, and lacks the rows of a direct copy.
#[derive(Default)]
pub(super) struct CopyPaces(Mutex<HashMap<String, VecDeque<(Instant, u64)>>>);

impl CopyPaces {
    /// Adds the remaining time. `writer` is the sink, or the source for its own read.
    pub(super) fn timed(
        &self,
        mut progress: CopyProgress,
        source: &ConnectorOverview,
        writer: &ConnectorOverview,
        now: Instant,
    ) -> CopyProgress {
        // The states are ordered from worst to best.
        let is_halted = |it: &ConnectorOverview| it.at_rest || it.state <= ConnectorHealth::Blocked;
        progress.is_halted = is_halted(source) || is_halted(writer);
        let left = progress.work_left();
        if progress.is_halted || progress.lacks_sizes || left == 0 {
            self.0.lock().remove(&writer.name);
            return progress;
        }

        let mut rate = self.observe(&writer.name, left, now);
        // Until a pace is measured, the connector's rate serves if most of the work is rows.
        if progress.rows_left > left / 2 {
            rate = rate.or(writer.rate);
        }

        let seconds = rate.filter(|rate| *rate > 0.0).map(|rate| left as f64 / rate);
        progress.seconds_left = seconds.map(|seconds| seconds.ceil() as u64);
        progress
    }

    /// Returns the work per second, or `None` for the first sample.
    fn observe(&self, connector: &str, left: u64, now: Instant) -> Option<f64> {
        let mut samples_by_connector = self.0.lock();
        samples_by_connector.retain(|_, samples| {
            samples.retain(|(time, _)| now - *time <= PACE_WINDOW);
            !samples.is_empty()
        });

        let samples = samples_by_connector.entry(connector.to_owned()).or_default();
        // A table has begun again, or another one was added.
        if samples.front().is_some_and(|(_, earlier_left)| *earlier_left < left) {
            samples.clear();
        }
        if samples.back().is_none_or(|(time, _)| now - *time >= SAMPLE_INTERVAL) {
            samples.push_back((now, left));
        }

        let (began, earlier_left) = *samples.front()?;
        let period = now - began;
        (period >= SAMPLE_INTERVAL).then(|| (earlier_left - left) as f64 / period.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use highwater_api::target::TargetTable;

    use super::*;

    fn table(name: &str, read: Option<&str>) -> TableActivity {
        TableActivity {
            table: name.into(),
            rows_estimate: Some("1000".into()),
            rows_read: read.map(Into::into),
            ..Default::default()
        }
    }

    #[test]
    fn only_confirmed_rows_of_selected_tables_are_done() {
        let tables = [table("a", None), table("b", Some("700")), table("c", Some("0"))];
        let copy =
            |name: &str, state| TargetTable { table: name.into(), state, ..Default::default() };
        let mut feed = TargetFeed {
            tables: vec![
                copy("a", TableState::Following),
                copy("b", TableState::Copying),
                copy("c", TableState::LeftOut),
            ],
            ..Default::default()
        };
        feed.tables[1].rows_unconfirmed = Some("200".into());
        let percent = |feed: &_| Some(CopyProgress::of_copy(&tables, feed, Some("600"))?.percent);
        assert_eq!(percent(&feed), Some(92));

        feed.backlog_partial = Some(true);
        assert_eq!(percent(&feed), Some(87));

        feed.tables[1].state = TableState::Following;
        assert_eq!(percent(&feed), None);
    }

    #[test]
    fn many_small_tables_outweigh_a_finished_large_one() {
        let mut tables = vec![table("small", Some("0")); 999];
        tables.push(TableActivity { rows_estimate: Some("2000000".into()), ..Default::default() });
        assert_eq!(CopyProgress::of_source(&tables).unwrap().percent, 25);
    }

    #[test]
    fn a_time_is_estimated_only_while_rows_advance() {
        let paces = CopyPaces::default();
        let began = Instant::now();
        for (second, read, at_rest, expected) in [
            (0, "0", false, None),
            (10, "200", false, Some(40)),
            (12, "200", true, None),
            (20, "200", false, None),
            (30, "200", false, None),
            (40, "600", false, Some(20)),
            (50, "5000", false, None),
        ] {
            let source = ConnectorOverview {
                state: ConnectorHealth::Snapshot,
                at_rest,
                ..Default::default()
            };
            let progress = CopyProgress::of_source(&[table("a", Some(read))]).unwrap();
            let timed =
                paces.timed(progress, &source, &source, began + Duration::from_secs(second));

            assert_eq!(timed.seconds_left, expected, "after {second} s");
            assert!(timed.percent < 100);
        }
    }
}
