//! The state that a store saves. Its JSON is a stored format: fields may only be added. No I/O.
//!
//! It has the *checkpoint*, which is the sink's position in the trail, and a `CopiedTable` for each
//! copy. The source gives each table and column an *id* that survives a rename. Older descriptions
//! have no ids, and are matched by name. Applying a `CopyEvent` records a *defect*, which a later
//! snapshot repairs.

use std::collections::BTreeMap;

use highwater_cdc::batch::Gap;
use highwater_cdc::schema::SchemaChange;
use highwater_connector::{Column, TableDescription};
use highwater_sink_task::StoredCheckpoint;
use highwater_sink_task::copy::{CopyEvent, CopyState, Defect};
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::rejected::RejectedRows;
use super::rewrite::Rewrite;
use super::{Address, Table};

const VERSION: u32 = 1;

/// The state that a sink saves in its store.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SavedState {
    version: u32,
    /// The connector and its trail.
    pub owner: String,
    /// The position from which a restart continues.
    pub checkpoint: StoredCheckpoint,
    /// The data that the sink's selection has left out, and the positions of the tables that wait.
    pub omissions: BTreeMap<String, String>,
    /// The copies, by their own names.
    pub tables: BTreeMap<String, CopiedTable>,
    /// The own state of the [layer](super::layer) that has written the documents.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layer: Option<serde_json::Value>,
}

impl SavedState {
    /// Creates the state of a sink that has applied nothing.
    pub fn new(owner: &str) -> Self {
        Self { version: VERSION, owner: owner.to_owned(), ..Self::default() }
    }

    /// Parses a saved state.
    pub fn parse(json: &str) -> Result<Self, String> {
        let state = serde_json::from_str::<Self>(json).ok().filter(|it| it.version == VERSION);
        state.ok_or_else(|| "the target has a state that this release cannot read".to_owned())
    }

    /// Returns the state as it is saved.
    pub fn to_json(&self) -> String {
        // Strings and numbers always serialise.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Sets or, with `None`, removes the checkpoint.
    pub fn move_checkpoint(&mut self, offset: Option<i64>) {
        let applied = self.checkpoint.restore();
        self.note(None, &CopyEvent::PositionChanged);
        // A move forwards skips changes. `None` is less than any offset, so a removal skips none.
        if offset > applied.next_offset {
            self.note(None, &CopyEvent::Damaged(Defect::SkippedChange));
        }
        self.checkpoint = (&applied.moved_to(offset)).into();
    }

    /// Starts again from snapshots if the state was written by a layer that the sink no longer
    /// uses. The stored documents are then joined ones, to which row changes cannot be applied.
    pub(super) fn leave_layer(&mut self) {
        if self.layer.take().is_some() {
            self.tables.retain(|_, table| table.is_placed());
            self.checkpoint = StoredCheckpoint::default();
            self.note(None, &CopyEvent::Gap(Gap::NeedsSnapshot));
        }
    }

    /// Applies an event to the copy of the table `source`, or else to all copies.
    pub(super) fn note(&mut self, source: Option<&str>, event: &CopyEvent) {
        for table in self.tables.values_mut() {
            if source.is_none_or(|name| table.source == name) {
                table.state.apply(event.clone());
            }
        }
    }
}

/// The saved state of one table.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct CopiedTable {
    /// The table's progress and defects.
    pub copy: Table,
    /// The source's column for each of the copy's fields.
    pub columns: Vec<Column>,
    /// The table's qualified name in the source.
    pub source: String,
    /// The source's id of the table, if its descriptions have one.
    pub id: Option<String>,
    /// The number of the newest description that was followed. It keeps rising across renames.
    pub revision: u32,
    /// The copy's defect and its running snapshot.
    pub state: CopyState,
    /// The store's instance of the copy. `None` until the store has accepted the table.
    pub instance: Option<String>,
    /// The reason why the table has no place in the store. The copy keeps its last working form.
    pub stop: Option<String>,
    /// The rows that the store has not accepted.
    pub rejected: RejectedRows,
    /// Whether the copy had rows when the last snapshot began.
    pub had_rows: bool,
    /// Whether the source no longer captures the table, so that its defects cannot be repaired.
    pub is_uncaptured: bool,
    /// The name that the copy had before a rename in the source, if the settings have a template
    /// for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former_name: Option<String>,
}

impl CopiedTable {
    /// Creates the state of a table that has no place in the store yet.
    pub(super) fn new(name: &str, description: &TableDescription) -> Self {
        Self {
            copy: Table { name: name.to_owned(), ..Table::default() },
            source: description.table.clone(),
            id: description.identity.id.clone(),
            revision: description.identity.revision,
            ..Self::default()
        }
    }

    /// Returns true if the copy exists in the store.
    pub const fn is_placed(&self) -> bool {
        self.instance.is_some()
    }

    /// Returns true if this copy can have documents at the address that the copy `name` wants.
    pub fn occupies(&self, address: &Address, name: &str) -> bool {
        self.copy.name != name && self.is_placed() && self.copy.address.overlaps(address)
    }

    /// Returns true if the description is provably of this table, under any name.
    pub(super) fn has_id_of(&self, description: &TableDescription) -> bool {
        self.id.is_some() && self.id == description.identity.id
    }

    /// Returns true while a snapshot runs whose end deletes the stored rows that it has not
    /// delivered.
    pub(super) const fn has_unconfirmed_ids(&self) -> bool {
        self.had_rows && self.state.is_reading()
    }

    /// Returns true if this is the copy that the table of `change` had under the name `source`. The
    /// id excludes another table that has taken that name since.
    pub(super) fn had_name(&self, source: &str, change: &SchemaChange) -> bool {
        self.source == source && (self.id.is_none() || self.id == change.table_id)
    }

    /// Returns the position in `self.columns` of each column of `next`, or `None` for a new column.
    fn origins(&self, next: &TableDescription) -> Vec<Option<usize>> {
        next.columns
            .iter()
            .map(|it| earlier_position(&self.columns, it, self.has_id_of(next)))
            .collect()
    }

    /// Returns true if another version's key has the same columns in the same order, under any
    /// names.
    pub(super) fn has_key_of(&self, next: &TableDescription) -> bool {
        // Both keys are listed as positions in `self.columns`.
        let own = self.columns.iter().enumerate().filter(|(_, it)| it.key).map(|(at, _)| Some(at));
        let others = next.columns.iter().zip(self.origins(next)).filter(|(it, _)| it.key);
        own.eq(others.map(|(_, at)| at))
    }

    /// Takes the name and the id of `next`. If the id differs, another table has replaced this one,
    /// and the copy needs a snapshot.
    pub(super) fn identify_as(&mut self, next: &TableDescription) {
        if self.id != next.identity.id {
            self.state.apply(CopyEvent::Damaged(Defect::Replaced));
            // The ids of one table's columns mean nothing in another.
            self.columns.iter_mut().for_each(|column| column.id = None);
        }

        // A description that a `ddl` record supplies has no revision, and must not lower this one.
        let earlier = if self.has_id_of(next) { self.revision } else { 0 };
        self.revision = next.identity.revision.max(earlier);
        self.id.clone_from(&next.identity.id);
        self.source.clone_from(&next.table);
        self.is_uncaptured = false;
    }

    /// Continues with a layout's columns. Returns the rewrite that the stored documents need.
    pub(super) fn adopt_layout(&mut self, next: &Layout, address: Address) -> Option<Rewrite> {
        let origins = self.origins(&next.description);
        let has_same_key = self.has_key_of(&next.description);
        self.columns.clone_from(&next.description.columns);
        let copy = Table::new(next.name.clone(), next.fields.clone(), address);
        let from = std::mem::replace(&mut self.copy, copy);
        if !self.is_placed() {
            return None;
        }

        let rewrite = Rewrite::between(from, &next.fields, origins);
        // A rewrite keeps the ids and uses only stored values, so these changes need a snapshot
        // too.
        if !has_same_key || rewrite.as_ref().is_some_and(Rewrite::loses_values) {
            self.state.apply(CopyEvent::Damaged(Defect::Replaced));
        }
        rewrite
    }

    /// Removes the columns that `is_removed` selects. Returns the rewrite that the documents need.
    pub(super) fn remove_columns(
        &mut self,
        is_removed: impl Fn(&Column) -> bool,
    ) -> Option<Rewrite> {
        let from = self.copy.clone();
        let kept: Vec<_> =
            (0..self.columns.len()).filter(|at| !is_removed(&self.columns[*at])).collect();
        self.columns = kept.iter().map(|at| self.columns[*at].clone()).collect();
        self.copy.fields = kept.iter().filter_map(|at| from.fields.get(*at)).cloned().collect();
        Rewrite::between(from, &self.copy.fields, kept.into_iter().map(Some).collect())
    }
}

/// Finds a column among the earlier ones: by id within the same table, and otherwise by name.
fn earlier_position(earlier: &[Column], column: &Column, is_same_table: bool) -> Option<usize> {
    earlier.iter().position(|old| match (&old.id, &column.id) {
        (Some(old_id), Some(id)) if is_same_table => old_id == id,
        _ => old.name == column.name,
    })
}
