//! Writes the records about a table that belong to no transaction: descriptions, gaps and snapshots.
//!
//! A record carries the offset as it was when its position was taken. A function therefore has a
//! `position` argument if its caller must take the position before changing the offset or a layout.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::schema::{CHANGES_REPLACED, SchemaChange};
use highwater_cdc::source::Cleanup;
use highwater_cdc::task::vanished::Search;
use highwater_connector::{SourceRecord, TableDescription};

use super::{ChangeStream, now_ms};
use crate::delivery::{OpsEvent, OpsKind, SnapshotEdge, SnapshotRow, SnapshotStart, SnapshotTable};
use crate::engine::output::RecordOutput;
use crate::engine::state::{OffsetFields, Schema};
use crate::engine::{RecordPosition, Stopped};
use crate::error::OFFSET_SKIPPED;
use crate::schema::{LayoutVersion, Layouts};
use crate::snapshot::SnapshotMode;
use crate::{RedoPoint, Scn, TableName};

/// How a table ended for which the redo has no statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::engine) enum TableEnd {
    /// No table has its name now.
    Vanished,
    /// Another table was renamed to its name.
    Displaced,
}

impl<O: RecordOutput> ChangeStream<O> {
    /// Emits the description of a table version unless it is already stored.
    pub(in crate::engine) fn describe(
        &mut self,
        version: &LayoutVersion,
        layouts: &Layouts,
        position: &RecordPosition,
    ) {
        let name = (&Arc::new(version.table.clone()), version.number);
        self.delivery.describe(name, layouts, position, &mut self.outbox.records);
    }

    /// Returns the description of a table version, or `None` if it cannot be described.
    pub(in crate::engine) fn description(
        &self,
        version: &LayoutVersion,
        layouts: &Layouts,
    ) -> Option<TableDescription> {
        self.delivery.description(version, layouts)
    }

    /// Returns the columns that the descriptions since the last call no longer exclude.
    pub(in crate::engine) fn take_revealed(&mut self) -> Vec<String> {
        self.delivery.take_revealed()
    }

    /// Forgets how the records of a table are built, and releases its topic name.
    pub(in crate::engine) fn forget_table(&mut self, table: &TableName) {
        self.delivery.forget(table);
    }

    /// Stores a table version that no row uses, and that only records hidden columns.
    pub(in crate::engine) fn store_sighting(
        &mut self,
        sighting: &LayoutVersion,
        layouts: &Layouts,
        position: &RecordPosition,
    ) {
        self.outbox.records.push(self.delivery.unused_version_record(sighting, layouts, position));
    }

    /// Stores that a table was dropped, so that a table which later has its name gets a new id,
    /// even if the statement that creates it is never mined.
    pub(in crate::engine) fn store_end(
        &mut self,
        last: &LayoutVersion,
        ddl: Option<RedoPoint>,
        layouts: &mut Layouts,
    ) {
        let ended = layouts.end(last, ddl);
        let position = self.safe_position();
        self.describe(&ended, layouts, &position);
    }

    /// Reports that an operator skipped changes by moving the offset forward (rule P8).
    pub(in crate::engine) fn report_gap(&mut self, schema: &Schema) -> Result<(), Stopped> {
        let Some(from) = self.progress.position().base.skipped_from else { return Ok(()) };
        let to = self.progress.resume_scn();
        // This position still has `skipped_from`, so a restart among the gap records writes them again.
        let position = self.safe_position();
        let what = format!("an operator skipped the changes from SCN {from} to SCN {to}");
        tracing::warn!("{what}; reload the captured tables in their consumers");
        let time_us = now_ms().saturating_mul(1_000);
        for (index, version) in (0..).zip(schema.captured()) {
            let table = &Arc::new(version.table.clone());
            let marked = SnapshotTable { table, version: version.number, point: to, time_us };
            let gap = (&marked, OFFSET_SKIPPED, what.as_str());
            let out = &mut self.outbox.records;
            // A table that cannot be described has never had a record.
            drop(self.delivery.gap(gap, index, &schema.layouts, &position, out));
        }

        self.progress.base().skipped_from = None;
        let details = vec![("from_scn", from.to_string()), ("to_scn", to.to_string())];
        self.emit_event(&OpsEvent::new(OpsKind::Gap, details));
        Ok(self.outbox.flush()?)
    }

    /// Writes the gap records that are due after a start without an offset.
    pub(in crate::engine) fn report_start_over(
        &mut self,
        schema: &Schema,
        was_delivered: impl Fn(&TableName) -> bool,
    ) -> Result<(), Stopped> {
        if !self.progress.position().base.is_starting_over {
            return Ok(());
        }

        // The gap records' own position still has `is_starting_over`. Only a later one clears it.
        let point = self.progress.resume_scn();
        let position = self.safe_position();
        self.progress.base().is_starting_over = false;
        // A sink reports a table with a gap as incomplete until a whole snapshot of it.
        if self.settings.snapshot.mode != SnapshotMode::Initial {
            return Ok(());
        }

        let existing = self.miner.objects().tables();
        let versions =
            schema.captured().filter(|it| existing.contains(&it.table) && was_delivered(&it.table));
        let time_us = now_ms().saturating_mul(1_000);
        for (index, version) in (0..).zip(versions) {
            let table = &Arc::new(version.table.clone());
            let what = format!("a snapshot replaces the changes of {table} that were not read");
            let marked = SnapshotTable { table, version: version.number, point, time_us };
            let gap = (&marked, CHANGES_REPLACED, what.as_str());
            self.delivery.gap(gap, index, &schema.layouts, &position, &mut self.outbox.records)?;
        }
        Ok(self.outbox.flush()?)
    }

    /// Writes the end of a table for which the redo has no statement. Unless another table has
    /// displaced it, an empty snapshot tells the consumers that know only names.
    pub(in crate::engine) fn report_dropped(
        &mut self,
        version: &LayoutVersion,
        point: Scn,
        end: TableEnd,
        layouts: &Layouts,
    ) -> Result<(), Stopped> {
        let Some(mut last) = self.description(version, layouts) else { return Ok(()) };
        last.identity.is_dropped = true;
        last.identity.is_displaced = end == TableEnd::Displaced;
        let Some(change) = SchemaChange::between(None, &last) else { return Ok(()) };

        let table = &Arc::new(version.table.clone());
        let position = self.safe_position();
        let time_us = now_ms().saturating_mul(1_000);
        let marked = SnapshotTable { table, version: version.number, point, time_us };
        if end == TableEnd::Vanished {
            self.empty_snapshot_at(&marked, false, layouts, &position)?;
        }
        let out = &mut self.outbox.records;
        Ok(self.delivery.unmined_ddl((&marked, &change), layouts, &position, out)?)
    }

    /// Writes an empty snapshot of a table whose name ends. A gap record precedes it unless the
    /// table's last changes were mined.
    pub(in crate::engine) fn emit_empty_snapshot(
        &mut self,
        table: &SnapshotTable<'_>,
        was_mined: bool,
        layouts: &Layouts,
    ) -> Result<(), Stopped> {
        let position = self.safe_position();
        self.empty_snapshot_at(table, was_mined, layouts, &position)
    }

    fn empty_snapshot_at(
        &mut self,
        marked: &SnapshotTable<'_>,
        was_mined: bool,
        layouts: &Layouts,
        position: &RecordPosition,
    ) -> Result<(), Stopped> {
        let out = &mut self.outbox.records;
        if !was_mined {
            let table = marked.table;
            let what = format!("the last changes of {table} before its name ended were not read");
            self.delivery.gap((marked, CHANGES_REPLACED, &what), 0, layouts, position, out)?;
        }
        for (index, edge) in (0..).zip([SnapshotEdge::Begin, SnapshotEdge::End]) {
            self.delivery.snapshot_edge((marked, edge), index, layouts, position, out)?;
        }
        Ok(())
    }

    /// Emits a snapshot row. Returns the newest record, to which the caller may add headers.
    pub(in crate::engine) fn emit_snapshot_row(
        &mut self,
        row: (&SnapshotTable<'_>, SnapshotRow<'_>),
        index: u64,
        layouts: &Layouts,
        position: &RecordPosition,
    ) -> Result<Option<&mut SourceRecord>, Stopped> {
        self.delivery.snapshot_row(row, index, layouts, position, &mut self.outbox.records)?;
        Ok(self.outbox.records.last_mut())
    }

    /// Emits the mark or the TRUNCATE that `cleanup` requires at one end of a table's snapshot.
    /// Returns the mark, to which the caller may add headers.
    pub(in crate::engine) fn emit_snapshot_edge(
        &mut self,
        (table, edge): (&SnapshotTable<'_>, SnapshotEdge),
        index: u64,
        cleanup: Cleanup,
        layouts: &Layouts,
    ) -> Result<Option<&mut SourceRecord>, Stopped> {
        let position = self.safe_position();
        let out = &mut self.outbox.records;
        match cleanup {
            Cleanup::Nothing | Cleanup::Tombstones => Ok(None),
            Cleanup::Truncate => {
                self.delivery.snapshot_truncate(table, index, layouts, &position, out)?;
                Ok(None)
            }
            Cleanup::BeginMark | Cleanup::EndMark => {
                self.delivery.snapshot_edge((table, edge), index, layouts, &position, out)?;
                Ok(out.last_mut())
            }
        }
    }

    /// Flushes the output, and returns the search for the keys that have had no record since `start`.
    pub(in crate::engine) fn prepare_search(
        &mut self,
        (table, start): (&SnapshotTable<'_>, &SnapshotStart),
        layouts: &Layouts,
        position: &RecordPosition,
    ) -> Result<Search, Stopped> {
        let out = &mut self.outbox.records;
        let search = self.delivery.search((table, start), layouts, position, out)?;
        self.outbox.flush()?;
        Ok(search.in_pdb(table.table.pdb.clone()))
    }

    /// Emits the tombstone for a key, given with its partition, that a snapshot no longer has.
    /// Flushes the output if it is full.
    pub(in crate::engine) fn emit_tombstone(
        &mut self,
        (table, index): (&SnapshotTable<'_>, u64),
        key: (i32, Bytes),
        layouts: &Layouts,
        position: &RecordPosition,
    ) -> Result<(), Stopped> {
        self.delivery.snapshot_tombstone(
            (table, index),
            key,
            layouts,
            position,
            &mut self.outbox.records,
        )?;
        Ok(self.outbox.flush_if_full()?)
    }

    /// Forgets where the snapshot's tables began, releases its resources, and reports its end.
    pub(in crate::engine) fn end_snapshot(&mut self, outcome: &str) {
        self.progress.change_snapshot_starts(std::collections::BTreeMap::clear);
        self.session.end_snapshot();
        let details = vec![("outcome", outcome.to_owned())];
        self.emit_event(&OpsEvent::new(OpsKind::SnapshotComplete, details));
    }
}
