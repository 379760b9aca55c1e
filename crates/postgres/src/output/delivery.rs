//! Writes the records of snapshots and of the table state, between transactions.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::debezium::side::Notification;
use highwater_cdc::decode::TABLE_HEADER;
use highwater_cdc::{Op, Origin, SnapshotMark};
use highwater_connector::{ConnectorError, SourceItem, SourceRecord};

use super::describe::Described;
use super::row::{Image, RowError};
use super::{Event, Output};
use crate::offset::Reached;
use crate::offset::lsn::Lsn;
use crate::pgoutput::Tuple;
use crate::schema::table_schema::Table;
use crate::tracking::Tracker;

/// The number of recent table changes that the status shows.
pub(crate) const NOTICES: usize = 10;

/// The position and time that the records of a snapshot carry.
#[derive(Clone, Debug)]
pub(crate) struct Stamp {
    lsn: Lsn,
    position: String,
    time_us: i64,
    pub(crate) mark: SnapshotMark,
    pub(crate) xid: Option<u32>,
}

impl Stamp {
    pub(crate) fn new(lsn: Lsn, time_us: i64, mark: SnapshotMark) -> Self {
        Self { lsn, position: lsn.sortable(), time_us, mark, xid: None }
    }

    /// Returns the position of a description that applies from the next commit on.
    pub(crate) fn just_before(&self) -> String {
        Lsn(self.lsn.0.saturating_sub(1)).sortable()
    }
}

/// Everything that turns rows into records with positions. The snapshot passes it on to the stream.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) output: Output,
    pub(crate) tracker: Tracker,
    /// The stream's position between two transactions.
    pub(crate) at: Reached,
    /// The event index of the next snapshot record.
    pub(crate) index: u64,
    /// Keys whose snapshot rows are in a table's topic although no offset covers them.
    pub(crate) delivered: HashSet<Bytes>,
    /// Whether the offset must be stored before anything else is written.
    pub(crate) must_store: bool,
    /// The notifications that the next flush writes.
    pub(super) notifications: Vec<Notification>,
    /// Warnings about the snapshots of this run that repeated the rows of a table without a key.
    pub(crate) repeats: BTreeSet<String>,
    /// The recent table changes, as sentences.
    pub(crate) notices: VecDeque<String>,
    pub(crate) described: Described,
    /// The position and event index below which an earlier run has written all events to the trail.
    pub(crate) trail_end: Option<(String, u64)>,
    /// Reused space for the record of one row.
    parts: Vec<SourceRecord>,
}

impl Delivery {
    pub(crate) fn new(output: Output, tracker: Tracker) -> Self {
        let (at, index) = ((tracker.offset.lsn, tracker.offset.partial), tracker.header().index);
        let (delivered, notifications, repeats, parts) = Default::default();
        Self {
            output,
            tracker,
            at,
            index,
            delivered,
            must_store: false,
            notifications,
            repeats,
            notices: VecDeque::new(),
            described: Described::default(),
            trail_end: None,
            parts,
        }
    }

    /// Appends the changes of the table state. The last record's position covers them.
    pub(crate) fn flush(&mut self, items: &mut Vec<SourceItem>) {
        if self.tracker.header().index != self.index {
            self.tracker.header_mut().index = self.index;
        }
        self.flush_notifications(items);
        let from = items.len();
        self.tracker.flush(self.at, self.output.generation(), items);
        if let Some(SourceItem::Record(last)) = items[from..].last_mut() {
            (last.position, last.boundary) = (self.tracker.position(self.at), self.at.1.is_none());
        }
    }

    /// Flushes, and requires the offset to be stored before anything else is written.
    pub(crate) fn checkpoint(&mut self, items: &mut Vec<SourceItem>) {
        self.flush(items);
        self.must_store = true;
    }

    /// Adds a sentence about a table change to those that the status shows.
    pub(crate) fn note(&mut self, notice: String) {
        self.notices.push_back(notice);
        self.notices.drain(..self.notices.len().saturating_sub(NOTICES));
    }

    /// Writes `SNAPSHOT_BEGIN` on a trail.
    pub(crate) fn begin(
        &mut self,
        table: &Table,
        stamp: &Stamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        self.mark(table, Op::SnapshotBegin(&stamp.position), stamp, items)
    }

    /// Writes `SNAPSHOT_END` on a trail.
    pub(crate) fn end(
        &mut self,
        table: &Table,
        stamp: &Stamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        self.mark(table, Op::SnapshotEnd(&stamp.position), stamp, items)
    }

    /// Writes a snapshot row, unless the table's topic already has it.
    pub(crate) fn row(
        &mut self,
        table: &Table,
        row: Result<&Tuple, &RowError>,
        stamp: &Stamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let image = row.map_err(RowError::clone).and_then(|row| Image::after(table, row));
        if !self.delivered.is_empty()
            && self
                .output
                .key(table, image.as_ref().ok().copied())
                .is_some_and(|key| self.delivered.remove(&key))
        {
            return Ok(());
        }
        let from = items.len();
        self.emit(table, image.map(Op::Read), stamp, items)?;
        // A restart cannot tell which rows of a chunk are in the log, so a log transaction must end with the chunk.
        if !self.output.settings.options.has_row_keys()
            && !table.row_key.is_empty()
            && let Some(SourceItem::Record(record)) = items[from..].last_mut()
        {
            record.boundary = false;
        }
        Ok(())
    }

    /// Writes a tombstone for a key that vanished from the table without a delete.
    pub(crate) fn tombstone(
        &mut self,
        table: &Table,
        (partition, key): (i32, Bytes),
        stamp: &Stamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        self.emit(table, Ok(Op::Truncate), stamp, items)?;
        if let Some(SourceItem::Record(record)) = items.last_mut() {
            (record.partition, record.key, record.value) = (Some(partition), Some(key), None);
            record.values = None;
            record.headers.push((TABLE_HEADER, table.name.to_string().into()));
            // A tombstone is the second part of a delete.
            record.hw.iter_mut().for_each(|hw| hw.part = 1);
        }
        Ok(())
    }

    /// Writes a snapshot mark on a trail. Per-table topics get none, because their
    /// consumers do not expect them.
    fn mark(
        &mut self,
        table: &Table,
        op: Op<'_, Image<'_>>,
        stamp: &Stamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        if self.output.is_per_table() { Ok(()) } else { self.emit(table, Ok(op), stamp, items) }
    }

    /// Writes one record of a snapshot.
    pub(crate) fn emit(
        &mut self,
        table: &Table,
        op: Event<'_>,
        stamp: &Stamp,
        items: &mut Vec<SourceItem>,
    ) -> Result<(), ConnectorError> {
        let origin = Origin {
            position: &stamp.position,
            index: self.index,
            time_us: stamp.time_us,
            snapshot: Some(stamp.mark),
            sequence: Some((stamp.lsn.0, stamp.lsn.0)),
            ..Origin::default()
        };
        self.index += 1;
        let position = self.tracker.position(self.at);
        let position = |_| Arc::clone(&position);
        self.output.records(
            (table, op),
            (origin, stamp.xid, stamp.lsn),
            position,
            &mut self.parts,
        )?;
        items.extend(self.parts.drain(..).map(SourceItem::Record));
        Ok(())
    }
}
