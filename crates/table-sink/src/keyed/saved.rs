//! The state that a store saves. Its JSON is a stored format: fields may only be added. No I/O.

use std::collections::BTreeMap;

use highwater_connector::{Column, TableDescription, TableIdentity};
use highwater_destination::StoredCheckpoint;
use serde::{Deserialize, Serialize};

use super::Table;
use crate::state::{CopyEvent, CopyState, Defect};

const VERSION: u32 = 1;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct SavedState {
    version: u32,
    /// The connector and its trail.
    pub(super) owner: String,
    pub(super) checkpoint: StoredCheckpoint,
    /// The data that the sink's selection has left out, by table id.
    pub(super) omissions: BTreeMap<String, String>,
    /// The copies, by their own names.
    pub(super) tables: BTreeMap<String, CopiedTable>,
}

impl SavedState {
    pub(super) fn new(owner: &str) -> Self {
        Self { version: VERSION, owner: owner.to_owned(), ..Self::default() }
    }

    pub(super) fn parse(json: &str) -> Result<Self, String> {
        let state = serde_json::from_str::<Self>(json).ok().filter(|it| it.version == VERSION);
        state.ok_or_else(|| "the target has a state that this release cannot read".to_owned())
    }

    pub(super) fn to_json(&self) -> String {
        // Strings and numbers always serialise.
        serde_json::to_string(self).unwrap_or_default()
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

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct CopiedTable {
    pub(super) copy: Table,
    /// The table's qualified name in the source.
    pub(super) source: String,
    pub(super) id: Option<String>,
    pub(super) revision: u32,
    pub(super) state: CopyState,
    /// Whether the copy had rows when the last snapshot began.
    pub(super) had_rows: bool,
    /// Whether the source no longer captures the table, so that its defects cannot be repaired.
    pub(super) is_uncaptured: bool,
}

/// A change of the columns, for which each stored row must be written again.
pub(super) struct Rewrite {
    pub(super) from: Table,
    /// The earlier position of each column that has values.
    pub(super) origins: Vec<Option<usize>>,
}

impl CopiedTable {
    pub(super) fn new(name: &str, description: &TableDescription) -> Self {
        Self {
            copy: Table { name: name.to_owned(), columns: description.columns.clone() },
            source: description.table.clone(),
            id: description.identity.id.clone(),
            revision: description.identity.revision,
            ..Self::default()
        }
    }

    /// Returns a description that [`Self::follow`] takes for the present version.
    pub(super) fn description(&self) -> TableDescription {
        TableDescription {
            table: self.source.clone(),
            columns: self.copy.columns.clone(),
            identity: TableIdentity { id: self.id.clone(), ..TableIdentity::default() },
            ..TableDescription::default()
        }
    }

    /// Returns true if the description is provably of this table, under any name.
    pub(super) fn has_id_of(&self, description: &TableDescription) -> bool {
        self.id.is_some() && self.id == description.identity.id
    }

    pub(super) const fn has_unconfirmed_keys(&self) -> bool {
        self.had_rows && self.state.is_reading()
    }

    /// Continues with another version of the table, or with another table of the same name.
    pub(super) fn follow(&mut self, next: &TableDescription) -> Option<Rewrite> {
        let has_same_id = self.has_id_of(next);
        let old = &self.copy.columns;
        let origins: Vec<_> = next.columns.iter().map(|it| origin(old, it, has_same_id)).collect();

        let old_key = old.iter().enumerate().filter(|(_, it)| it.key).map(|(at, _)| Some(at));
        let new_key = next.columns.iter().zip(&origins).filter(|(it, _)| it.key).map(|(_, at)| *at);
        if self.id != next.identity.id || !old_key.eq(new_key) {
            self.state.apply(CopyEvent::Damaged(Defect::Replaced));
        }

        let is_unchanged = |(at, old): (usize, &Column)| {
            next.columns.iter().zip(&origins).any(|(new, origin)| {
                *origin == Some(at) && new.name == old.name && new.source_type == old.source_type
            })
        };
        let needs_rewrite = !old.iter().enumerate().all(is_unchanged);

        // A description that a `ddl` record supplies has no revision.
        self.revision = next.identity.revision.max(if has_same_id { self.revision } else { 0 });
        self.id.clone_from(&next.identity.id);
        self.source.clone_from(&next.table);
        self.is_uncaptured = false;
        let copy = Table { name: self.copy.name.clone(), columns: next.columns.clone() };
        let from = std::mem::replace(&mut self.copy, copy);
        needs_rewrite.then_some(Rewrite { from, origins })
    }
}

/// Finds a column among the earlier ones: by id within the same table, and otherwise by name.
fn origin(earlier: &[Column], column: &Column, has_same_id: bool) -> Option<usize> {
    earlier.iter().position(|old| match (&old.id, &column.id) {
        (Some(old_id), Some(id)) if has_same_id => old_id == id,
        _ => old.name == column.name,
    })
}
