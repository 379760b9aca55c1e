//! Finds the target table of each record, and takes it through the source table's schema changes.
//!
//! The lookup runs twice for a record that changes a table. The first run is a [`BindMode::Probe`],
//! which stops before the first statement. The writer then applies all earlier records, and the
//! second run makes the changes.
//!
//! `binding` starts the lookup, and creates a missing table. `new_tables` creates many at once.
//! `placement` finds a table by its id.
//! `partitions` and `departure` do so for partitions that join or leave a table, and `prepared` for a
//! table that has changed before its first record. `copies` renames tables, `drops` removes them,
//! and `columns`, `steps` and `defaults` alter them. All of these keep their results in the
//! mappings, and run their statements through the [`SchemaEditor`]. `postponed` delays a wider
//! type while a user's view uses the column.

mod binding;
mod columns;
mod copies;
mod defaults;
mod departure;
mod drops;
mod editor;
mod new_tables;
mod partitions;
mod placement;
mod postponed;
mod prepared;
mod steps;

use std::sync::Arc;

pub(super) use binding::{bind, bind_batch};
pub(super) use copies::link_existing_table;
pub(super) use defaults::{converted_default, has_defaults};
pub(super) use drops::hold_rows;
pub(super) use editor::SchemaEditor;
pub(super) use postponed::{apply_postponed, needs_wider_type, postponed_types};

use crate::error::{SinkError, code, retry};
use crate::shared::evolve::TableMapping;
use crate::shared::record::{Action, Shape, SourceIdentity};
use crate::shared::settings::{EvolutionMode, Settings};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BindMode {
    /// A dry run that only determines whether a schema change is needed. It must not alter any
    /// table, because earlier records may not have been written yet.
    Probe,
    Change,
}

/// The record whose target table is being determined, with the ids of its source table.
#[derive(Clone, Copy)]
struct PlacementRequest<'a> {
    shape: &'a Arc<Shape>,
    identity: &'a SourceIdentity,
    action: &'a Action,
    mode: BindMode,
}

impl PlacementRequest<'_> {
    fn is_probe(&self) -> bool {
        self.mode == BindMode::Probe
    }

    /// Returns true for a control record in a trail, which reports that a snapshot began or ended,
    /// or that a change was skipped.
    ///
    /// Such a record never alters the target table, because it can refer to an outdated table
    /// description. That happens, for example, with the empty snapshot of a renamed table.
    const fn is_mark(&self) -> bool {
        self.identity.is_trail
            && matches!(self.action, Action::SnapshotBegin | Action::SnapshotEnd | Action::Gap)
    }
}

/// The answer to a [`PlacementRequest`].
enum Placement {
    /// The target table needs a schema change before the record can be written.
    Due,
    /// The record is ignored, because its table has been dropped.
    Nowhere,
    /// The table and its columns are found by the record's names, without ids.
    ByName(Arc<Shape>),
    Mapped {
        /// The table name and columns that the record needs in the target. For a record of a
        /// partition, they are those of the partitioned table.
        wanted: Arc<Shape>,
        /// The record's column layout, with the actual names of the target table and its columns.
        placed: Arc<Shape>,
        /// The mapping from the source table to the target table. It is stored once the target
        /// table exists.
        mapping: Box<TableMapping>,
    },
}

/// Returns true if table renames, drops and partition changes from this source table are applied to
/// the target. That requires `schema.evolution=follow` and a trail topic.
fn follows_tables(settings: &Settings, identity: &SourceIdentity) -> bool {
    settings.evolution == EvolutionMode::Follow && identity.is_trail
}

/// Returns `shape` under the names that `mapping` has recorded for its table.
fn under_stored_name(shape: &Shape, mapping: &TableMapping) -> Arc<Shape> {
    shape.modified(|shape| {
        shape.table.clone_from(&mapping.wanted);
        shape.source.clone_from(&mapping.origin);
    })
}

/// Returns the error for a schema change that never completes, for example because another session
/// keeps undoing its statements.
fn not_settled(shape: &Shape) -> SinkError {
    let what = format!("table {} changed in the target while the sink altered it", shape.table);
    retry(code::INTERRUPTED, what)
}

#[cfg(test)]
impl<'a> PlacementRequest<'a> {
    fn for_test(shape: &'a Arc<Shape>, action: &'a Action, mode: BindMode) -> Self {
        Self { shape, identity: shape.identity.as_ref().unwrap(), action, mode }
    }
}
