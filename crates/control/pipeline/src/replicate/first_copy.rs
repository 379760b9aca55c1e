//! Tracks the progress of a snapshot table by table, and estimates the time until the target
//! database has all rows.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use highwater_api::snapshots::{SnapshotProgress, SnapshotState, TableSnapshot};
use highwater_connector::qualified_name;
use highwater_database::Address;
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::server::{Server, fetch, own_path};
use highwater_pipeline_traits::text::printable;
use highwater_pipeline_traits::units::grouped;
use highwater_verify::Database;
use serde::Deserialize;
use serde_json::Value;

use crate::lenient::{decode_members, number_or_text, or_default};

/// Minimum interval between requests for the snapshot progress report. Each request makes the
/// server read a topic.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The period over which the sink's write rate is averaged.
const RATE_WINDOW: Duration = Duration::from_mins(1);
const MIN_RATE_WINDOW: Duration = Duration::from_secs(1);

/// Recent samples of the sink's total number of written rows, from which its write rate is
/// computed.
#[derive(Default)]
struct WriteRate(VecDeque<(Instant, u64)>);

impl WriteRate {
    fn add(&mut self, now: Instant, written: u64) {
        // The count begins again when the task restarts, and the time before its first row is no sample.
        if self.0.back().is_some_and(|(_, earlier)| *earlier > written || written == 0) {
            self.0.clear();
        }
        while self.0.len() > 1 && self.0.front().is_some_and(|(time, _)| now - *time > RATE_WINDOW)
        {
            self.0.pop_front();
        }
        self.0.push_back((now, written));
    }

    /// Estimates how many seconds the sink needs to write `rows` rows. Returns `None` if its write
    /// rate is not known yet.
    fn seconds_for(&self, rows: u64) -> Option<u64> {
        let (began, first) = self.0.front()?;
        let (now, last) = self.0.back()?;
        let period = *now - *began;
        if period < MIN_RATE_WINDOW {
            return None;
        }

        let millis =
            (u128::from(rows) * period.as_millis()).checked_div(u128::from(last - first))?;
        u64::try_from(millis.div_ceil(1000)).ok()
    }
}

/// The members of a progress report from which the estimates are computed.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ProgressCounts {
    #[serde(deserialize_with = "or_default")]
    snapshot_table: Option<String>,
    #[serde(deserialize_with = "number_or_text")]
    snapshot_rows: Option<u64>,
    #[serde(deserialize_with = "number_or_text")]
    snapshot_rows_estimate: Option<u64>,
    #[serde(deserialize_with = "number_or_text")]
    rows_written: Option<u64>,
    #[serde(deserialize_with = "number_or_text")]
    lag_records: Option<u64>,
}

/// The progress of a pipeline's snapshots.
pub struct FirstCopy {
    /// The address of the source database, from which table sizes are read. `None` once they have
    /// been read.
    source: Option<Address>,
    /// The approximate number of rows of each source table.
    sizes: BTreeMap<String, u64>,
    /// The tables whose snapshot is running or queued.
    pending: Vec<String>,
    finished: usize,
    /// The time of the last request for the snapshot progress report.
    last_request: Option<Instant>,
    /// Whether a snapshot has started and the target database does not have all its rows yet.
    is_active: bool,
    rate: WriteRate,
}

impl FirstCopy {
    /// Creates a snapshot progress tracker. `source` is the database from which table sizes are
    /// read. Without it, the sizes of queued tables are unknown.
    pub(super) fn new(source: Option<Address>) -> Self {
        Self {
            source,
            sizes: BTreeMap::new(),
            pending: Vec::new(),
            finished: 0,
            last_request: None,
            is_active: false,
            rate: WriteRate::default(),
        }
    }

    /// Adds estimates of the snapshot's size and remaining time to the progress report `state`.
    /// Returns one output line for each table whose snapshot has finished since the last call.
    pub async fn update(
        &mut self,
        api: &dyn Server,
        connector: &str,
        state: &mut Value,
    ) -> Vec<String> {
        let counts: ProgressCounts = decode_members(state);
        let table = counts.snapshot_table;
        let mut lines = Vec::new();
        let is_due = self.last_request.is_none_or(|time| time.elapsed() >= REPORT_INTERVAL);
        if is_due && (table.is_some() || !self.pending.is_empty()) {
            self.read_sizes().await;
            if let Ok(report) =
                fetch::<SnapshotProgress>(api, &own_path(connector, "/snapshots")).await
            {
                lines = self.observe(&report.tables);
            }
            self.last_request = Some(Instant::now());
        }

        self.rate.add(Instant::now(), counts.rows_written.unwrap_or(0));
        let mut unread_rows = Some(0);
        let lag = counts.lag_records;
        if let Some(table) = &table {
            let read = counts.snapshot_rows.unwrap_or(0);
            let size = counts.snapshot_rows_estimate.or(self.sizes.get(table).copied());
            // The list is older than the state, so the tables before the current one are finished.
            let first_waiting =
                self.pending.iter().position(|name| name == table).map_or(0, |at| at + 1);
            let waiting =
                self.pending[first_waiting..].iter().map(|name| self.sizes.get(name).copied());
            // The sum is `None` if the size of any table is unknown.
            unread_rows = waiting.chain([size.map(|size| size.saturating_sub(read))]).sum();
            state["snapshot_rows_estimate"] = size.map(|size| size.max(read).to_string()).into();
            state["snapshot_tables_left"] = (self.pending.len() - first_waiting + 1).into();
        }

        // After the source has read the tables, the backlog only shrinks until the copy is complete.
        let seconds = unread_rows.and_then(|rows| self.rate.seconds_for(rows + lag.unwrap_or(0)));
        self.is_active = table.is_some()
            || self.is_active && lag != Some(0) && seconds.is_none_or(|left| left > 1);
        state["seconds_left"] = if self.is_active { seconds.into() } else { Value::Null };
        lines
    }

    /// Marks all remaining tables as finished, and returns one output line for each. Call it when
    /// the target database has caught up.
    pub fn conclude(&mut self) -> Vec<String> {
        self.observe(&[])
    }

    /// Reads the approximate table sizes from the source database's statistics, on the first call
    /// only. If that fails, progress is shown without sizes.
    async fn read_sizes(&mut self) {
        let Some(address) = self.source.take() else { return };
        let Ok(mut source) = Database::connect(&address, "source", STATEMENT_TIMEOUT).await else {
            return;
        };
        let sizes = source.row_estimates().await.unwrap_or_default().into_iter();
        self.sizes =
            sizes.map(|(name, rows)| (qualified_name(&name.schema, &name.table), rows)).collect();
    }

    /// Updates the list of pending tables from the `entries` of a snapshot progress report. Returns
    /// one output line for each table that is no longer pending.
    fn observe(&mut self, entries: &[TableSnapshot]) -> Vec<String> {
        let in_state = |state| entries.iter().filter(move |entry| entry.state == state);
        let pending = in_state(SnapshotState::Reading)
            .chain(in_state(SnapshotState::Waiting))
            .map(|entry| entry.table.clone());
        let mut newly_finished = std::mem::replace(&mut self.pending, pending.collect());
        newly_finished.retain(|table| !self.pending.contains(table));

        let total = self.finished + newly_finished.len() + self.pending.len();
        let count_and_describe = |table: &String| {
            self.finished += 1;
            let entry = entries.iter().find(|entry| entry.table == *table);
            let unfinished = entry.filter(|entry| entry.state != SnapshotState::Completed);
            let state = unfinished.map_or("read", |entry| entry.state.as_str());
            let rows = entry.and_then(|entry| entry.rows.as_deref());
            let rows = rows.map(|rows| format!(", {} rows", grouped(rows)));
            let table = printable(table.as_bytes());
            format!(
                "table {} of {total}: {table} {state}{}",
                self.finished,
                rows.unwrap_or_default()
            )
        };
        newly_finished.iter().map(count_and_describe).collect()
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn the_estimate_follows_the_rate_since_the_last_restart() {
        let mut rate = WriteRate::default();
        let began = Instant::now();
        for (second, written, expected) in [
            (0, 0, None),
            (9, 0, None),
            (10, 100, Some(10)),
            (11, 400, Some(5)),
            (12, 50, None),
            (13, 50, None),
        ] {
            rate.add(began + Duration::from_secs(second), written);
            assert_eq!(rate.seconds_for(1000), expected, "after {second} s");
        }
    }

    #[test]
    fn each_table_is_reported_once_with_its_result() {
        let mut copy = FirstCopy::new(None);
        let entry = |table: &str, state: &str| TableSnapshot {
            table: table.to_owned(),
            state: state.into(),
            rows: Some("1200".to_owned()),
            ..Default::default()
        };
        assert!(
            copy.observe(&[entry("a", "waiting"), entry("b", "reading"), entry("c", "waiting")])
                .is_empty()
        );
        let lines =
            copy.observe(&[entry("a", "failed"), entry("b", "completed"), entry("c", "reading")]);
        assert_eq!(
            lines,
            ["table 1 of 3: b read, 1,200 rows", "table 2 of 3: a failed, 1,200 rows"]
        );
        assert_eq!(copy.conclude(), ["table 3 of 3: c read"]);
    }
}
