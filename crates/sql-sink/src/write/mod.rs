//! The destination, which writes records to the target. This module depends on all other
//! top-level modules of the crate.
//!
//! `store` claims the checkpoints.
//! `reader` decodes records while `writer` applies the previous batch. `tables` finds or
//! creates each record's target table. `evolution`, `copies` and `merging` use a source table's ids
//! to track it through schema changes. `removal` guards the rows that no source change deletes.
//! `live_tables` protects the tables that were cut over, and `adopted` those that the sink took over.
//!
//! Any failure stops the writer. The next writer starts from the checkpoints.

mod adopted;
mod apply;
mod bulk_load;
mod cascade;
mod copies;
mod created;
mod defaults;
mod direct;
mod evolution;
mod key_change;
mod live_tables;
mod lookahead;
mod merging;
mod missed;
mod near_matches;
mod net;
mod reader;
mod removal;
mod rows;
mod status;
mod store;
mod tables;
mod waiting;
mod writer;

use std::sync::Arc;

use highwater_cdc::decode::TABLE_HEADER;
use highwater_cdc::repair;
pub(crate) use store::SqlStore;

use crate::error::SinkError;
use crate::record::{Action, Change, Shape};
use crate::sql::Binding;
use crate::types::Conversions;

/// A queued record, with its decoded change and its place in the source transaction.
type Entry = highwater_destination::Entry<Item>;

/// A decoded record, and what the writer has found out about it.
#[derive(Clone, Default)]
pub(crate) struct Item {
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
    problem: Option<Box<SinkError>>,
    /// An id shared by the delete record and the create record of one primary key change. `None`
    /// for other records.
    key_change: Option<String>,
    /// Whether the record is the first half of an update that the source stored as a delete and an
    /// insert.
    is_replaced: bool,
    /// Whether the schema change that this record needs has been made.
    is_evolved: bool,
    /// Whether the values have been converted for the target table.
    is_converted: bool,
    /// Whether the change has been written ahead of its place in the batch.
    is_written: bool,
    /// The number of values in the new row that each `convert.*` setting has changed.
    conversions: Conversions,
}

impl Item {
    /// Returns the change's target table and action, or `None` if the entry has no change or no
    /// target table.
    fn action(&self) -> Option<(&Binding, &Action)> {
        Some((self.binding.as_deref()?, &self.change.as_ref()?.action))
    }
}

/// Returns true if the record is a snapshot row, or signals the beginning or end of a snapshot.
fn is_from_snapshot(entry: &Entry) -> bool {
    matches!(entry.action(), Some((_, Action::SnapshotBegin | Action::SnapshotEnd)))
        || entry.hw.as_ref().is_some_and(|hw| hw.lane.is_none())
}

/// Returns true for a delete record that does not come from a `DELETE` statement in the source.
///
/// Such a record is the first half of a key change or of an update. It can also be a tombstone
/// that a snapshot wrote for a row which no longer exists, or the removal of a repair.
fn is_cleanup(entry: &Entry) -> bool {
    let is_snapshot_tombstone = || {
        entry.record.value.is_none()
            && entry.hw.as_ref().is_some_and(|hw| hw.lane.is_none())
            && entry.record.headers.iter().any(|(name, _)| name == TABLE_HEADER)
    };
    matches!(entry.action(), Some((_, Action::Delete(_))))
        && (entry.key_change.is_some()
            || entry.is_replaced
            || is_snapshot_tombstone()
            || is_repair(entry))
}

fn is_repair(entry: &Entry) -> bool {
    entry.record.headers.iter().any(|(name, _)| name == repair::HEADER)
}
