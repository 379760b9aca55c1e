//! The destination, which writes records to the target. It uses `definitions` and `shared`.
//!
//! `store` claims the checkpoints. `reader` decodes records while `writer` applies the previous
//! batch. `apply` takes a batch through these parts, each of which receives the `WriteSession`:
//!
//! | Part | Module | State |
//! |---|---|---|
//! | `TargetTables` | `tables` | the mappings, and the cached definitions, snapshots and cut-overs |
//! | `SchemaEditor` | `migration` | the running schema change, and the source's catalog |
//! | `RowWriter` | `rows` | the counts of the open transaction, and the bulk loads |
//! | `WaitingRows` | `waiting` | the rows that violate a unique index for now |
//! | `BadRecords` | `rejection` | the definitions to remove after a rejected record |
//! | `HeldDrops` | `adopted` | the drops that had consent and failed |
//! | `ExcludedColumns` | `exclusions` | the time of the next search for newly excluded columns |
//! | `RowSecurityGuard` | `row_security` | the roles that may read new tables by default |
//!
//! `cascade` replays unlogged foreign key actions, and `snapshots` applies a snapshot's marks.
//! `removal` guards the rows that no source change deletes, and `claims` those that are not the sink's.
//! `stops` lets the table of a rejected record wait while the others continue.
//!
//! Any failure stops the writer. The next writer starts from the checkpoints.

mod adopted;
mod apply;
mod cascade;
mod claims;
mod conversion;
mod direct;
mod exclusions;
mod grouping;
mod key_change;
mod lookahead;
mod migration;
mod missed;
mod reader;
mod rejection;
mod removal;
mod row_security;
mod rows;
mod session;
mod small_tables;
mod snapshots;
mod status;
mod stops;
mod store;
mod tables;
#[cfg(test)]
mod test_support;
mod waiting;
mod writer;

use std::sync::Arc;

use highwater_cdc::decode::TABLE_HEADER;
use highwater_cdc::repair;
pub(crate) use store::SqlStore;

use crate::error::{SinkError, code};
use crate::shared::record::{Action, Change, Shape};
use crate::shared::sql::Binding;
use crate::shared::types::Conversions;

/// A queued record, with its decoded change and its place in the source transaction.
type Entry = highwater_sink_task::Entry<Item>;

/// A decoded record, and what the writer has found out about it.
#[derive(Clone, Default)]
pub(crate) struct Item {
    change: Option<Change>,
    /// The parent row's delete or update, if it triggered foreign key actions that the source did
    /// not log.
    parent_change: Option<Box<crate::shared::record::ParentChange>>,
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
    /// Whether the record is an insert from the source's log, so that its key was free in the source.
    is_insert: bool,
    /// Whether the schema change that this record needs has been made.
    is_evolved: bool,
    /// Whether the values have been converted for the target table.
    is_converted: bool,
    /// Whether the change has been written ahead of its place in the batch. For the first mark of a
    /// snapshot, whether the table was empty and has received the snapshot's rows.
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

/// An error, with the index in its batch of the entry that caused it.
pub(crate) struct EntryFailure {
    at: usize,
    error: SinkError,
}

impl EntryFailure {
    /// Returns a function that attributes an error to the entry at index `at`.
    fn at(at: usize) -> impl Fn(SinkError) -> Self {
        move |error| Self { at, error }
    }
}

/// Converts a bad-record error to a table error, so that `errors.tolerance` cannot skip it. Used
/// for failures that no single record caused.
fn untolerated(mut error: SinkError) -> SinkError {
    if error.code == code::RECORD {
        error.code = code::TABLE;
    }
    error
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

/// Returns true if the source wrote the record to repair a row that differs in the copy.
fn is_repair(entry: &Entry) -> bool {
    entry.record.headers.iter().any(|(name, _)| name == repair::HEADER)
}
