//! Decodes topic records into row changes. Depends on the modules `settings` and `types`.
//!
//! `trail` takes Highwater's own format from the decoder that all copies share, and `pattern` reads
//! the rows that resemble an earlier one. `connect` decodes Kafka Connect values. All produce a
//! [`DecodedEvent`], which `action` converts to an action on the target table according to `write.mode`.

mod action;
mod cascade;
mod connect;
mod connect_value;
mod decoder;
mod described;
mod first_versions;
mod identity;
mod pattern;
mod provenance;
mod servicenow;
mod shape;
#[cfg(test)]
mod tests;
mod tombstone;
mod trail;

use std::sync::Arc;

pub(crate) use cascade::{Cascades, ParentChange, SourceForeignKey};
pub(crate) use decoder::{ChangeDecoder, key_change};
pub(crate) use identity::{
    Bound, Membership, MergedPartition, PartitionLevel, SOURCE_PARTITION, SourceIdentity,
};
pub(crate) use provenance::Provenance;
pub(crate) use shape::{DELETED, Shape, ShapeColumn, target_table};

pub(crate) use crate::shared::settings::naming::{TableName, source_table};
use crate::shared::types::Text;

pub(crate) type Cell = highwater_cdc::apply::Cell<Text>;

/// One cell for each column of a [`Shape`].
pub(crate) type Row = Vec<Cell>;

/// The effect of a record on its table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    Insert(Row),
    Upsert(Row),
    /// Updates the target row that matches the old row `before`. If `before` is `None`, updates the
    /// row that has the new row's key.
    Update {
        before: Option<Row>,
        after: Row,
        /// Whether the new row is inserted if no row matches.
        inserts: bool,
    },
    Delete(Row),
    Truncate,
    SnapshotBegin,
    SnapshotEnd,
    /// A notice that the source connector skipped a change. Any running snapshot of the table is
    /// therefore incomplete.
    Gap,
    /// A schema change of the source table. The new columns and key are in the `shape` of the
    /// enclosing `Change`.
    Alter,
}

impl Action {
    /// Returns the new row, or the old row of a delete.
    pub(crate) const fn row(&self) -> Option<&Row> {
        match self {
            Self::Insert(row)
            | Self::Upsert(row)
            | Self::Update { after: row, .. }
            | Self::Delete(row) => Some(row),
            _ => None,
        }
    }

    /// Returns the old and the new row.
    pub(crate) const fn rows_mut(&mut self) -> (Option<&mut Row>, Option<&mut Row>) {
        match self {
            Self::Insert(new) | Self::Upsert(new) => (None, Some(new)),
            Self::Update { before, after, .. } => (before.as_mut(), Some(after)),
            Self::Delete(old) => (Some(old), None),
            _ => (None, None),
        }
    }
}

/// A decoded change: an action, such as an insert or a truncate, and the target table to which it
/// applies.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) shape: Arc<Shape>,
    pub(crate) action: Action,
    /// Whether the record lacks a column value of the new row, because the source marked that value
    /// as unchanged or unavailable.
    pub(crate) is_partial: bool,
}

/// A decoded change event, before `write.mode` turns it into an action on the target table.
struct DecodedEvent {
    shape: Arc<Shape>,
    operation: highwater_cdc::decode::Operation,
    before: Option<Row>,
    after: Option<Row>,
    /// Whether the event comes from a trail: a topic that has whole source transactions in order.
    is_trail: bool,
    /// Whether the source marked a column value of the new row as unchanged or unavailable.
    is_partial: bool,
}
