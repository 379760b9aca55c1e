//! Builds the records that are written between streamed transactions: snapshot rows, snapshot
//! markers and table state records.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::decode::Operation;
use highwater_cdc::repair::Repair;
use highwater_cdc::source::{Cleanup, CodedWarning, NoRow, Warnings, warning_code};
use highwater_cdc::task::inserted::{InsertedRows, mark_late};
use highwater_cdc::{DirectSinks, Op, Origin, ReadReason, SnapshotMark, direct};
use highwater_connector::{ConnectorError, SourceItem};

use super::describe::SchemaMoments;
use super::row::{Image, RowError};
use super::{Event, Output};
use crate::name::TableName;
use crate::offset::Reached;
use crate::offset::lsn::Lsn;
use crate::pgoutput::Tuple;
use crate::schema::table_schema::Table;
use crate::tracking::{Notice, Tracker};

/// The maximum number of messages about recently changed tables that the task's status shows.
const MAX_NOTICES: usize = 10;

/// The position and time that the records of a snapshot carry.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotStamp {
    pub(super) lsn: Lsn,
    pub(crate) position: String,
    time_us: i64,
    pub(crate) mark: SnapshotMark,
    pub(crate) xid: Option<u32>,
    /// Whether the records belong to an initial snapshot.
    ///
    /// If true, a table schema that is stored with these records takes effect at `position`.
    /// Otherwise it takes effect one byte of WAL earlier.
    pub(crate) is_exported: bool,
}

impl SnapshotStamp {
    pub(crate) fn new(lsn: Lsn, time_us: i64, mark: SnapshotMark) -> Self {
        Self { lsn, position: lsn.sortable(), time_us, mark, xid: None, is_exported: false }
    }

    /// Returns the LSN one byte before this one, as sortable text.
    ///
    /// A schema version that is stored at the returned position also applies to a transaction that
    /// commits exactly at this LSN.
    pub(crate) fn just_before(&self) -> String {
        Lsn(self.lsn.0.saturating_sub(1)).sortable()
    }
}

/// The state needed to produce records: the record builder, the table state and the current WAL
/// position. The initial snapshot uses it first, and then hands it to the streaming phase.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) output: Output,
    pub(crate) tracker: Tracker,
    /// The position in the replication stream up to which transactions have been turned into
    /// records.
    pub(crate) at: Reached,
    /// The event index of the next snapshot record.
    pub(crate) index: u64,
    /// Whether the offset must be stored before anything else is written.
    pub(crate) must_store: bool,
    /// The status warnings about excluded or masked columns, and about rows that are delivered
    /// twice.
    pub(crate) warnings: Warnings,
    /// The warnings about recently changed tables.
    pub(crate) notices: VecDeque<CodedWarning>,
    pub(crate) described: SchemaMoments,
    /// The generated columns that no record carries, as of the last catalog check.
    pub(crate) omitted_columns: Vec<String>,
    /// The WAL position and event index of the end of the connector's change topic (the trail) when
    /// the task started.
    ///
    /// Events before this position are already in the topic.
    pub(crate) trail_end: Option<(String, u64)>,
}

impl Delivery {
    pub(crate) fn new(output: Output, tracker: Tracker) -> Self {
        let at = (tracker.offset.lsn, tracker.offset.partial);
        let index = tracker.header().index;
        Self {
            output,
            tracker,
            at,
            index,
            must_store: false,
            warnings: Warnings::default(),
            notices: VecDeque::new(),
            described: SchemaMoments::default(),
            omitted_columns: Vec::new(),
            trail_end: None,
        }
    }

    /// Appends a state topic record for each unwritten change to the table state.
    ///
    /// Only the last record carries an offset that refers to the new state. A restart therefore
    /// ignores the changes unless that offset was stored.
    pub(crate) fn flush(&mut self, items: &mut Vec<SourceItem>) {
        if self.tracker.header().index != self.index {
            self.tracker.header_mut().index = self.index;
        }
        self.flush_notifications(items);

        let from = items.len();
        self.tracker.flush(self.at, self.output.generation(), items);
        if let Some(SourceItem::Record(last)) = items[from..].last_mut() {
            last.position = self.tracker.position(self.at);
            last.boundary = self.at.1.is_none();
        }
    }

    /// Appends records for pending table state changes, and requires their offset to be stored
    /// before any further record is written.
    pub(crate) fn checkpoint(&mut self, items: &mut Vec<SourceItem>) {
        self.flush(items);
        self.must_store = true;
    }

    /// Adds a sentence about a table change to the recent events or to the warnings.
    pub(crate) fn note(&mut self, notice: Notice) {
        match notice {
            Notice::Handled(text) => self.warnings.note(text.as_str()),
            Notice::Warning(text) => {
                self.notices.retain(|earlier| text != earlier.text);
                let code = warning_code::NEEDS_REVIEW;
                self.notices.push_back(CodedWarning::occurrence(code, "tables", text));
            }
        }
        self.notices.drain(..self.notices.len().saturating_sub(MAX_NOTICES));
    }

    /// Appends the record for a snapshot row. Skips the row if an interrupted run of the snapshot
    /// already wrote it to the table's topic.
    pub(crate) fn row(
        &mut self,
        table: &Table,
        row: Result<&Tuple, &RowError>,
        stamp: &SnapshotStamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let image = row.map_err(RowError::clone).and_then(|row| Image::after(table, row));
        if image.as_ref().is_ok_and(|row| self.output.shared.take_delivered(&table.schema, *row)) {
            return Ok(());
        }

        self.encode_row(table, image.map(Op::Read), stamp)?;

        // A restart cannot tell which rows of a chunk are in the log, so a log transaction must end with the chunk.
        if !self.output.settings.options.has_row_keys()
            && !table.row_key.is_empty()
            && let Some(record) = self.output.shared.records.last_mut()
        {
            record.boundary = false;
        }
        self.take_records(items);
        Ok(())
    }

    /// Appends the record for a row of an incremental snapshot. With `inserted`, the table is new,
    /// and a row for which the trail has no insert becomes a late insert.
    pub(crate) fn row_or_insert(
        &mut self,
        table: &Table,
        row: Result<&Tuple, &RowError>,
        stamp: &SnapshotStamp,
        inserted: Option<&mut InsertedRows>,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some(inserted) = inserted else { return self.row(table, row, stamp, items) };

        // Rows are compared as the trail has them, so the row is encoded before its operation is known.
        let image = row.map_err(RowError::clone).and_then(|row| Image::after(table, row));
        self.encode_row(table, image.clone().map(Op::Read), stamp)?;
        let missing = self.output.shared.records.last().and_then(|read| inserted.missing(read));
        if missing == Some(Operation::SnapshotRow) {
            self.output.shared.records.pop();
            self.index -= 1;
            self.encode_row(table, image.map(Op::Create), stamp)?;
        }
        if missing.is_some()
            && let Some(record) = self.output.shared.records.last_mut()
        {
            mark_late(record);
        }
        self.take_records(items);
        Ok(())
    }

    fn encode_row(
        &mut self,
        table: &Table,
        op: Event<'_>,
        stamp: &SnapshotStamp,
    ) -> Result<(), ConnectorError> {
        let origin = self.next_origin(stamp);
        let position = self.tracker.position(self.at);
        let source = self.output.source(stamp.xid, stamp.lsn);
        self.output.change(table, op, origin, source, |_| Arc::clone(&position))
    }

    /// Prepares the search for the inserts that the trail has of a new table. `passed` is the
    /// stream's position.
    pub(crate) fn inserted_rows(&self, name: &TableName, passed: Lsn) -> InsertedRows {
        // A table's first description precedes its first record.
        let id = self.newest(name).and_then(|newest| newest.identity.id.clone());
        let first = id.and_then(|id| self.output.shared.history.first_position(&id));
        let from = first.map_or_else(|| passed.sortable(), str::to_owned);
        let resumed = self.tracker.jobs.job(name).filter(|job| job.cursor.after.is_some());
        let resumed_from = resumed.and_then(|job| job.cursor.begun).map(|(lsn, _)| lsn.sortable());
        InsertedRows::new(name.to_string(), from, resumed_from)
    }

    /// Appends a tombstone for a key that is in the table's topic but no longer in the table. `key`
    /// is the topic partition and the serialized record key.
    pub(crate) fn tombstone(
        &mut self,
        table: &Table,
        key: (i32, Bytes),
        stamp: &SnapshotStamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let origin = self.next_origin(stamp);
        let position = self.tracker.position(self.at);
        let source = self.output.source(stamp.xid, stamp.lsn);
        self.output.shared.tombstone(&table.schema, key, origin, source, &position)?;
        self.take_records(items);
        Ok(())
    }

    /// Appends the records that remove a repair's extra rows from its sink.
    pub(crate) fn removals(
        &mut self,
        table: &Table,
        repair: &Repair,
        stamp: &SnapshotStamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        for key in &repair.removals {
            let origin = self.next_origin(stamp);
            let position = self.tracker.position(self.at);
            let source = self.output.source(stamp.xid, stamp.lsn);
            self.output.shared.removal(&table.schema, (repair, key), origin, source, &position)?;
        }
        self.take_records(items);
        Ok(())
    }

    /// Writes the snapshot marker or truncate record that tells consumers to remove a table's old
    /// rows, if `cleanup` calls for one.
    pub(crate) fn clean_up(
        &mut self,
        table: &Table,
        cleanup: Cleanup,
        reason: ReadReason,
        stamp: &SnapshotStamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let Some(op) = cleanup.op(&stamp.position) else { return Ok(()) };
        self.mark(table, op, stamp, items)?;

        if let Some(SourceItem::Record(mark)) = items.last_mut()
            && cleanup != Cleanup::Truncate
        {
            reason.attach(mark);
        }
        Ok(())
    }

    /// Appends the gap record that replaces a table's rows in a direct copy. `offer` is the id with
    /// which `sinks` find them.
    pub(crate) fn announce_direct(
        &mut self,
        table: &Table,
        sinks: &DirectSinks,
        offer: Bytes,
        stamp: &SnapshotStamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let what = sinks.announcement(&table.name);
        self.mark(table, Op::Gap { code: DirectSinks::GAP_CODE, what: &what }, stamp, items)?;
        if let Some(SourceItem::Record(record)) = items.last_mut() {
            record.headers.push((direct::HEADER, offer));
        }
        Ok(())
    }

    /// Writes a control record without row data, such as a snapshot marker.
    pub(super) fn mark(
        &mut self,
        table: &Table,
        op: Op<'_, NoRow>,
        stamp: &SnapshotStamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let origin = self.next_origin(stamp);
        let position = self.tracker.position(self.at);
        let source = self.output.source(stamp.xid, stamp.lsn);
        self.output.shared.change(&table.schema, op, origin, source, |_| Arc::clone(&position))?;
        self.take_records(items);
        Ok(())
    }

    /// Returns the source position for the next record that is outside a transaction, and
    /// increments the event index.
    fn next_origin<'a>(&mut self, stamp: &'a SnapshotStamp) -> Origin<'a> {
        self.index += 1;
        Origin {
            position: &stamp.position,
            index: self.index - 1,
            time_us: stamp.time_us,
            snapshot: Some(stamp.mark),
            sequence: Some((stamp.lsn.0, stamp.lsn.0)),
            ..Origin::default()
        }
    }

    fn take_records(&mut self, items: &mut Vec<SourceItem>) {
        items.extend(self.output.shared.records.drain(..).map(SourceItem::Record));
    }
}
