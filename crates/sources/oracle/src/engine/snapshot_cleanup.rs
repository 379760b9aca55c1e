//! Writes the records around a table's snapshot by which consumers lose the rows that no longer
//! exist (rule R7): marks on a trail, and tombstones or a TRUNCATE on per-table topics.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::snapshot::Progress;
use highwater_cdc::source::{Cleanup, CleanupRules, TableRead, Warnings};
use highwater_cdc::task::vanished::{Search, Vanished};
use highwater_connector::SourceOffset;
use tokio::sync::mpsc::Receiver;
use tokio::sync::mpsc::error::TryRecvError;

use super::output::RecordOutput;
use super::state::OffsetFields;
use super::stream::ChangeStream;
use super::{EngineSettings, RecordPosition, Stopped};
use crate::delivery::{SnapshotEdge, SnapshotStart, SnapshotTable, ordered};
use crate::schema::{LayoutVersion, Layouts};
use crate::{OracleError, TableName};

/// Interval at which the engine looks for the results of a search.
const SEARCH_POLL: Duration = Duration::from_millis(5);

/// Searches a table's topic on behalf of the engine.
pub(crate) trait TopicSearch: Send {
    /// Starts a search, which begins once all records so far and then `offset` are stored.
    fn start(
        &self,
        offset: SourceOffset,
        search: Search,
        start: SnapshotStart,
    ) -> Receiver<Vanished>;
}

/// Decides how consumers lose the rows that a snapshot no longer has, and writes the tombstones.
pub(super) struct SnapshotCleanup {
    settings: Arc<EngineSettings>,
    /// Access to the tables' topics. `None` if the engine runs outside a task.
    pub(super) topic_search: Option<Box<dyn TopicSearch>>,
}

impl SnapshotCleanup {
    pub(super) const fn new(settings: Arc<EngineSettings>) -> Self {
        Self { settings, topic_search: None }
    }

    /// Returns true if the running snapshot begins a table with a mark or a TRUNCATE.
    pub(super) fn voids_rows(&self, progress: &Progress, version: &LayoutVersion) -> bool {
        let output = &self.settings.output;
        let is_repeat = progress.is_scoped();
        let has_key = output.debezium.has_key(&version.table, &version.key, &version.columns);
        !output.topics.are_per_table()
            || (is_repeat && !has_key && output.truncates_before_snapshots())
    }

    /// Decides what to write at one end of the running snapshot of a whole table.
    pub(super) fn decide(
        &self,
        progress: &Progress,
        layouts: &Layouts,
        warnings: &mut Warnings,
        table: &TableName,
        edge: SnapshotEdge,
    ) -> Cleanup {
        let output = &self.settings.output;
        let rules = CleanupRules {
            is_per_table: output.topics.are_per_table(),
            skips_deletes: output.debezium.skips_deletes(),
            skips_truncate: !output.truncates_before_snapshots(),
            path: output.debezium.options.path,
        };
        let is_repeat = progress.is_scoped() && !progress.is_baseline();
        let has_key = layouts.current(table).is_none_or(|version| {
            output.debezium.has_key(&version.table, &version.key, &version.columns)
        });
        if is_repeat && !has_key && rules.skips_deletes {
            warnings.raise_repeated_rows(table);
        }

        let read = TableRead { is_partial: false, is_repeat, has_key };
        if output.has_tombstones && rules.keeps_vanished_rows(read) {
            warnings.raise_vanished_rows(table);
        }

        match (edge, rules.after_last_row(read)) {
            (SnapshotEdge::Begin, _) => rules.before_first_row(read),
            // Consumers of a connector without tombstones need not expect a null value.
            (_, Cleanup::Tombstones) if !output.has_tombstones => Cleanup::Nothing,
            (_, last) => last,
        }
    }

    /// Stores the point at which a table's snapshot begins, for the tombstones that will follow it.
    pub(super) fn note_start(&self, offset: &mut impl OffsetFields, table: &SnapshotTable<'_>) {
        let commits = offset.position().lanes.iter().filter_map(|lane| {
            let at = lane.mark?.commit.at;
            Some((at.thread.to_string(), ordered(at.thread, at.address?)))
        });
        let generation = self.settings.output.generation;
        let start = SnapshotStart { generation, scn: table.point.0, commits: commits.collect() };
        offset.change_snapshot_starts(|starts| starts.insert(table.table.to_string(), start));
    }

    /// Writes a tombstone for each key that has had no record since the table's snapshot began.
    /// `position` must cover the table's rows but not its end, so that a restart searches again.
    pub(super) fn write_tombstones(
        &self,
        stream: &mut ChangeStream<impl RecordOutput>,
        layouts: &Layouts,
        table: &SnapshotTable<'_>,
        position: &RecordPosition,
    ) -> Result<(), Stopped> {
        // A snapshot that an older release began has no start.
        let start = stream
            .offset_mut()
            .change_snapshot_starts(|starts| starts.remove(&table.table.to_string()));
        let Some(start) = start else { return Ok(()) };
        let search = stream.prepare_search((table, &start), layouts, position)?;
        let Some(topics) = &self.topic_search else { return Ok(()) };
        let mut found = topics.start(position.offset(), search, start);
        let mut indexes = 0..;
        loop {
            match found.try_recv() {
                Ok(Ok(Some(keys))) => {
                    for (key, index) in keys.into_iter().zip(&mut indexes) {
                        stream.emit_tombstone((table, index), key, layouts, position)?;
                    }
                }
                // The search has finished.
                Ok(Ok(None)) => return Ok(()),
                Ok(Err(error)) => return Err(OracleError::again(error.what).into()),
                Err(TryRecvError::Empty) => stream.wait(SEARCH_POLL)?,
                Err(TryRecvError::Disconnected) => {
                    return Err(
                        OracleError::again("the search for deleted rows ended early").into()
                    );
                }
            }
        }
    }
}
