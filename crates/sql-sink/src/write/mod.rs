//! The running sink task, which writes records to the target. This module depends on all other
//! top-level modules of the crate.
//!
//! `task` decodes and queues records while `writer` applies the previous batch. `tables` finds or
//! creates each record's target table. `evolution`, `copies` and `merging` use a source table's ids
//! to track it through schema changes.
//!
//! Any failure stops the writer. The next writer starts from the checkpoints.

mod apply;
mod bulk_load;
mod cascade;
mod copies;
mod created;
mod evolution;
mod key_change;
mod merging;
mod near_matches;
mod progress;
mod rows;
mod tables;
mod task;
mod waiting;
mod writer;

use std::sync::Arc;

use highwater_cdc::decode::TABLE_HEADER;
use highwater_connector::{ConnectorError, Hw, LogRecord, TopicPartition};
pub(crate) use task::SqlSinkTask;

use crate::record::{Action, Change, Shape};
use crate::sql::Binding;
use crate::types::Conversions;

/// A queued record, with its decoded change and its place in the source transaction.
#[derive(Clone)]
struct Entry {
    record: LogRecord,
    hw: Option<Hw>,
    change: Option<Change>,
    /// The parent row's delete or update, if it triggered foreign key actions that the source did
    /// not log.
    parent_change: Option<Box<crate::record::ParentChange>>,
    /// The change's target table. The writer sets it once the table exists.
    binding: Option<Arc<Binding>>,
    /// The name and columns of the target table that the change would be written to. Set only if
    /// that table does not exist.
    absent: Option<Arc<Shape>>,
    /// The reason that the record cannot be written.
    problem: Option<Box<ConnectorError>>,
    /// Whether this entry is a point at which the target transaction may commit without splitting a
    /// source transaction.
    is_boundary: bool,
    /// An id shared by the delete record and the create record of one primary key change. `None`
    /// for other records.
    key_change: Option<String>,
    /// Whether the worker skipped a bad record just before this one.
    follows_skip: bool,
    /// Whether the record is the first half of an update that the source stored as a delete and an
    /// insert.
    is_replaced: bool,
    /// Whether the schema change that this record needs has been made.
    is_evolved: bool,
    /// Whether the values have been converted for the target table.
    is_converted: bool,
    /// The number of values in the new row that each `convert.*` setting has changed.
    conversions: Conversions,
}

impl Entry {
    fn of(record: LogRecord) -> Self {
        let (hw, change, binding, problem) = (None, None, None, None);
        Self {
            record,
            hw,
            change,
            binding,
            parent_change: None,
            absent: None,
            problem,
            is_boundary: false,
            key_change: None,
            follows_skip: false,
            is_replaced: false,
            is_evolved: false,
            is_converted: false,
            conversions: Conversions::default(),
        }
    }

    /// Returns an entry that moves a partition's checkpoint to `next_offset`.
    fn boundary(from: TopicPartition, next_offset: i64) -> Self {
        let record = LogRecord {
            from,
            offset: next_offset - 1,
            timestamp: 0,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        Self { is_boundary: true, ..Self::of(record) }
    }

    /// Returns the change's target table and action, or `None` if the entry has no change or no
    /// target table.
    fn action(&self) -> Option<(&Binding, &Action)> {
        Some((self.binding.as_deref()?, &self.change.as_ref()?.action))
    }

    /// Returns true if the record is a snapshot row, or signals the beginning or end of a snapshot.
    fn is_from_snapshot(&self) -> bool {
        matches!(self.action(), Some((_, Action::SnapshotBegin | Action::SnapshotEnd)))
            || self.hw.as_ref().is_some_and(|hw| hw.lane.is_none())
    }

    /// Returns true for a delete record that does not come from a `DELETE` statement in the source.
    ///
    /// Such a record is the first half of a key change or of an update. It can also be a tombstone
    /// that a snapshot wrote for a row which no longer exists.
    fn is_cleanup(&self) -> bool {
        let is_snapshot_tombstone = || {
            self.record.value.is_none()
                && self.hw.as_ref().is_some_and(|hw| hw.lane.is_none())
                && self.record.headers.iter().any(|(name, _)| name == TABLE_HEADER)
        };
        matches!(self.action(), Some((_, Action::Delete(_))))
            && (self.key_change.is_some() || self.is_replaced || is_snapshot_tombstone())
    }

    /// Returns true if this record must be in the same batch as the next one.
    ///
    /// The records of one `TRUNCATE` stay together, because its tables may have foreign keys to
    /// each other. The delete and create of a key change stay together, because they are merged
    /// into one update.
    fn needs_next(&self) -> bool {
        match self.change.as_ref().map(|change| &change.action) {
            Some(Action::Truncate) => true,
            Some(Action::Delete(_)) => self.key_change.is_some(),
            Some(_) => false,
            None => self.record.value.is_none(),
        }
    }

    fn bytes(&self) -> usize {
        self.record.value.as_ref().or(self.record.key.as_ref()).map_or(0, bytes::Bytes::len)
    }
}
