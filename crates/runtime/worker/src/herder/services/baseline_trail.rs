//! Decides which of a trail's snapshots a new consumer may start from, and limits the requests for
//! new ones. No I/O.
//!
//! A new consumer needs a snapshot of each table. If the trail retains none that is usable, the source
//! is asked for a *baseline*: a snapshot that only new consumers receive.
//!
//! `wanted` has the consumer's tables, each with the state that the source reports. An `Idle` table
//! starts at its retained snapshot. The `avoid_` functions prevent that by changing the state: `Stale`
//! causes a request, and `Baseline` makes the consumer wait without one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::baseline::{Ancestors, ReadState, SnapshotIndex, SourceTables};
use highwater_connector::remedy::DISCARDS;
use highwater_connector::text::shell_word;
use highwater_connector::{ConnectorError, ErrorKind, advice};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::plan::SourcePipeline;
use crate::storage::TrailScan;
use crate::task::row_needs::UnsuitableRecords;

/// The shortest time between two requests for a table.
const REQUEST_PAUSE: Duration = Duration::from_secs(2);

/// The number of reads of a table that may end without a usable snapshot. The limit keeps a
/// waiting consumer from loading the database without end.
const MAX_ATTEMPTS: u32 = 3;

/// The time for which a table is not requested after its last attempt has failed.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

/// The time that a source gets to list a new table whose records are already in the trail.
const LISTING_TIME: Duration = Duration::from_secs(3);

pub(super) const FAILED: &str = "BASELINE_FAILED";

/// The trails on which consumers have started, by topic.
#[derive(Default)]
pub(super) struct BaselineTrails(parking_lot::Mutex<BTreeMap<String, Arc<Mutex<BaselineTrail>>>>);

impl BaselineTrails {
    pub(super) fn get(&self, topic: &str) -> Arc<Mutex<BaselineTrail>> {
        Arc::clone(self.0.lock().entry(topic.to_owned()).or_default())
    }
}

/// The knowledge about one trail that its new consumers share.
#[derive(Default)]
pub(super) struct BaselineTrail {
    /// The index of the trail's snapshots, as far as the trail has been read.
    pub(super) scan: TrailScan,
    pub(super) source: Option<Arc<TrailSource>>,
    /// The requests for baselines, by table.
    pub(super) attempts: BTreeMap<String, TableRequests>,
    /// The time at which the last record of an unlisted table was first noticed, by its offset. A table
    /// is unlisted if the source does not report it, because it is new or no longer captured.
    unlisted: BTreeMap<i64, Instant>,
    /// The sinks that have met a default which they cannot apply, each with the gap record's offset.
    pub(super) replaced_defaults: BTreeSet<(String, i64)>,
}

/// The source connector of a trail, as of one moment.
pub(super) struct TrailSource {
    pub(super) pipeline: Arc<SourcePipeline>,
    pub(super) report: SourceTables,
    pub(super) ancestors: Ancestors,
    /// The time at which `report` was requested. It shows nothing later for certain.
    pub(super) asked_at: Instant,
    pub(super) answered_at: Instant,
}

/// The requests for a table since it last had a usable snapshot.
pub(super) struct TableRequests {
    count: u32,
    last: Instant,
    /// The last time that a consumer waited for the table. It stops advancing once the table is given
    /// up, so that the entry expires after `FAILURE_PAUSE`.
    awaited: Instant,
    is_given_up: bool,
}

/// The way in which a consumer gets another snapshot of an idle table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replacement {
    Request,
    /// Wait without a request, because the retained snapshot may still prove usable.
    Await,
}

/// Keeps a new consumer from starting at a table's retained snapshot. Only `Idle` and `Snapshot`
/// allow that start. In `Snapshot`, another read is already due, so no request is needed.
fn rule_out(state: &mut ReadState, replacement: Replacement) {
    match state {
        ReadState::Idle if replacement == Replacement::Request => *state = ReadState::Stale,
        // This state makes the consumer wait without a request.
        ReadState::Idle | ReadState::Snapshot => *state = ReadState::Baseline,
        _ => {}
    }
}

/// Rules out the snapshots that begin before the offset `hidden_before`. That includes those of
/// unaffected tables, so that the consumer never reads a record with a hidden value.
pub(super) fn avoid_hidden(
    index: &SnapshotIndex,
    wanted: &mut BTreeMap<String, ReadState>,
    hidden_before: i64,
) {
    for (table, state) in wanted {
        if index.snapshot(table).is_some_and(|offsets| offsets.start < hidden_before) {
            rule_out(state, Replacement::Request);
        }
    }
}

/// Rules out the snapshots that do not begin after their table's `unsuitable` records.
pub(super) fn avoid_unsuitable(
    index: &SnapshotIndex,
    wanted: &mut BTreeMap<String, ReadState>,
    unsuitable: &UnsuitableRecords,
) {
    for (table, state) in wanted {
        if let Some(last) = unsuitable.get(table)
            && index.snapshot(table).is_some_and(|offsets| offsets.start <= *last)
        {
            rule_out(state, Replacement::Request);
        }
    }
}

impl BaselineTrail {
    /// Rules out the snapshots that begin before the last record of a table that is no longer
    /// captured. The consumer would get a copy of that table that is never updated, and its stored
    /// position cannot say which tables to hide.
    ///
    /// `wants` is the consumer's selection of tables. One that it accepts and `wanted` lacks is
    /// unlisted. Such a table counts as new for `LISTING_TIME`, and as uncaptured after that.
    pub(super) fn avoid_uncaptured(
        &mut self,
        wanted: &mut BTreeMap<String, ReadState>,
        wants: impl Fn(&str) -> bool,
    ) {
        let index = &self.scan.index;
        let last_unlisted =
            index.last_record(|table: &str| wants(table) && !wanted.contains_key(table));
        let Some(last) = last_unlisted else { return };

        // Consumers of other tables have other last records, so their recent entries stay.
        self.unlisted
            .retain(|offset, noticed| *offset == last || noticed.elapsed() < FAILURE_PAUSE);
        let noticed = *self.unlisted.entry(last).or_insert_with(Instant::now);
        for (table, state) in wanted {
            if index.snapshot(table).is_none_or(|offsets| offsets.start > last) {
                continue;
            }
            let may_be_new = noticed.elapsed() < LISTING_TIME;
            rule_out(state, if may_be_new { Replacement::Await } else { Replacement::Request });
        }
    }

    /// Notes that a consumer waits for `tables`. Forgets the attempts for tables that nobody has
    /// awaited within `FAILURE_PAUSE`.
    pub(super) fn note_awaited(&mut self, tables: &BTreeMap<String, ReadState>) {
        self.attempts.retain(|_, earlier| earlier.awaited.elapsed() < FAILURE_PAUSE);
        for (table, earlier) in &mut self.attempts {
            if tables.contains_key(table) && !earlier.is_given_up {
                earlier.awaited = Instant::now();
            }
        }
    }

    /// Counts a request for those of `tables` that are due, and returns them. The caller sends it.
    /// Tables after the first `request_limit` wait until earlier ones have their snapshots.
    ///
    /// # Errors
    /// A table still lacks a usable snapshot after `MAX_ATTEMPTS` requests.
    pub(super) fn take_due_requests(
        &mut self,
        source: &TrailSource,
        tables: Vec<String>,
    ) -> Result<Vec<String>, ConnectorError> {
        let now = Instant::now();
        let mut due = Vec::new();
        for table in tables.into_iter().take(source.report.request_limit) {
            match self.attempts.get_mut(&table) {
                // This report may be too old to show the last request.
                Some(earlier) if source.asked_at < earlier.last + REQUEST_PAUSE => {}
                Some(earlier) if earlier.count >= MAX_ATTEMPTS => {
                    earlier.is_given_up = true;
                    return Err(attempts_exhausted(source, &table));
                }
                _ => due.push(table),
            }
        }

        for table in &due {
            let count = self.attempts.get(table).map_or(0, |earlier| earlier.count) + 1;
            self.attempts.insert(
                table.clone(),
                TableRequests { count, last: now, awaited: now, is_given_up: false },
            );
        }
        Ok(due)
    }
}

fn attempts_exhausted(
    TrailSource { pipeline, report, .. }: &TrailSource,
    table: &str,
) -> ConnectorError {
    let connector = &pipeline.name;
    let cause = match report.tables.as_ref().and_then(|tables| tables.get(table)) {
        Some(ReadState::Failed(cause)) => cause,
        _ => "retention deleted its first records, or the server's log names another cause",
    };
    let what = format!(
        "connector {connector} could not provide the current rows of {table} in {MAX_ATTEMPTS} attempts: {cause}"
    );
    let remedy = advice!(
        "fix the cause, and start the consumer again after a minute; or first send the table \
         to all consumers, {DISCARDS}: <command>highwater snapshot {} {} --wait</command>",
        shell_word(connector),
        shell_word(table)
    );
    pipeline
        .redactor
        .error(ConnectorError::stop(FAILED, ErrorKind::Source, what, remedy))
        .keeping("the source connector and its other consumers, which continue")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_idle_table_is_requested_again() {
        for (mut state, replacement, expected) in [
            (ReadState::Idle, Replacement::Request, ReadState::Stale),
            (ReadState::Idle, Replacement::Await, ReadState::Baseline),
            (ReadState::Snapshot, Replacement::Request, ReadState::Baseline),
            (ReadState::Stale, Replacement::Await, ReadState::Stale),
        ] {
            rule_out(&mut state, replacement);
            assert_eq!(state, expected);
        }
    }
}
