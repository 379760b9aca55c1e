//! Remembers what a selection has left out of each table's copy. No I/O.
//!
//! The sink stores the omissions with its checkpoint. A later, wider selection can then tell which
//! copies need a snapshot, whenever and however the settings were changed.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::decode::{JournalField, Operation};
use serde::{Deserialize, Serialize};

use super::selector::TableDecision;

/// The omissions by table id.
pub(crate) type Omissions = BTreeMap<String, Omission>;

/// The rows and values of one table that were left out since its last complete snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Omission {
    /// The table's id, or its name if it has none.
    pub(crate) id: String,
    /// The table's name at the sink's position.
    name: String,
    pub(super) lacks_rows: bool,
    /// The ids of the columns whose values were removed, and the texts of withheld journal fields.
    pub(super) columns: BTreeSet<String>,
    /// While a snapshot runs, the columns whose values were removed since it began.
    snapshot: Option<BTreeSet<String>>,
    /// The fingerprint of the condition and masks under which the last record was written.
    #[serde(skip_serializing_if = "String::is_empty")]
    rules: String,
    /// Whether rows were written under other rules, or a record could not be shaped.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_misshaped: bool,
    /// Whether the table's rows are left out until its next snapshot begins.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_stopped: bool,
}

impl Omission {
    pub(crate) fn parse_all(stored: &[String]) -> Omissions {
        let parsed = stored.iter().filter_map(|json| serde_json::from_str::<Self>(json).ok());
        // The position of a waiting table is stored among the omissions, and has no id.
        let parsed = parsed.filter(|omission| !omission.id.is_empty());
        parsed.map(|omission| (omission.id.clone(), omission)).collect()
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.lacks_rows && self.columns.is_empty() && self.rules.is_empty() && !self.is_misshaped
    }

    /// Returns the stored form, or `None` if the copy lacks nothing.
    pub(crate) fn json(&self) -> Option<String> {
        if self.is_empty() { None } else { serde_json::to_string(self).ok() }
    }

    /// Replaces the table's entry in `all`.
    pub(crate) fn store_in(self, all: &mut Omissions) {
        if self.is_empty() {
            all.remove(&self.id);
        } else {
            all.insert(self.id.clone(), self);
        }
    }

    fn of(old: Option<&Self>, decision: &TableDecision) -> Self {
        old.cloned().unwrap_or_else(|| Self {
            id: decision.id().to_owned(),
            name: decision.table.table.clone(),
            ..Self::default()
        })
    }

    /// Returns the omission under the table's present rules, or `None` if they are the stored ones.
    pub(super) fn under_rules(
        old: Option<&Self>,
        decision: &TableDecision,
        has_copy: bool,
    ) -> Option<Self> {
        let stored = old.map_or("", |old| &old.rules);
        if stored == decision.fingerprint() || decision.table.columns.is_empty() {
            return None;
        }

        let mut new = Self::of(old, decision);
        decision.fingerprint().clone_into(&mut new.rules);
        if has_copy || !stored.is_empty() {
            new.is_misshaped = true;
            new.snapshot = None;
        }
        Some(new)
    }

    /// Returns the omission after a change was lost to the rules, or `None` if it stays the same.
    pub(super) fn misshaped(
        old: Option<&Self>,
        decision: &TableDecision,
        stops: bool,
    ) -> Option<Self> {
        let name = decision.table.table.clone();
        let mut new = Self { name, is_misshaped: true, snapshot: None, ..Self::of(old, decision) };
        new.is_stopped |= stops;
        (old != Some(&new)).then_some(new)
    }

    /// Returns the journal's omission after an entry was left out, or `None` if it stays the same.
    pub(super) fn without_field(
        old: Option<&Self>,
        decision: &TableDecision,
        field: &JournalField,
    ) -> Option<Self> {
        let mut new = old.cloned().unwrap_or_default();
        decision.id().clone_into(&mut new.id);
        new.name.clone_from(&decision.table.table);

        new.columns.insert(field.to_string());
        if let Some(snapshot) = &mut new.snapshot {
            snapshot.insert(field.to_string());
        }
        (old != Some(&new)).then_some(new)
    }

    /// Returns a table's omission after one of its records, or `None` if it stays the same.
    pub(super) fn after(
        old: Option<&Self>,
        decision: &TableDecision,
        operation: Operation,
        is_written: bool,
    ) -> Option<Self> {
        let table = &decision.table;
        let name = &decision.table.table;
        let hidden = || decision.hidden.iter().map(|it| it.id.as_ref().unwrap_or(&it.name));

        // Applies `change` to a copy of the omission, and returns the copy only if it differs.
        let edit_copy = |change: &dyn Fn(&mut Self)| {
            let mut new = Self::of(old, decision);
            change(&mut new);
            Some(new).filter(|new| old.map_or(!new.is_empty(), |old| old != new))
        };

        match operation {
            Operation::Ddl if table.identity.is_dropped => {
                old.map(|old| Self { id: old.id.clone(), ..Self::default() })
            }
            Operation::Ddl => edit_copy(&|new| new.name.clone_from(name)),
            _ if !is_written => match old {
                Some(old) if old.lacks_rows && old.snapshot.is_none() => None,
                _ => edit_copy(&|new| {
                    new.lacks_rows = true;
                    new.snapshot = None;
                }),
            },
            // A renamed table has an empty snapshot under its former name, which fills nothing.
            Operation::SnapshotBegin | Operation::SnapshotEnd
                if old.is_none_or(|old| old.name != *name) =>
            {
                None
            }
            Operation::SnapshotBegin => edit_copy(&|new| {
                new.snapshot = Some(BTreeSet::new());
                new.is_stopped = false;
            }),
            Operation::SnapshotEnd => edit_copy(&|new| {
                if let Some(columns) = new.snapshot.take() {
                    // The copy now lacks only what was left out during the snapshot.
                    new.lacks_rows = false;
                    new.is_misshaped = false;
                    new.columns = columns;
                }
            }),
            // After a gap, the running snapshot no longer completes the copy.
            Operation::Gap => edit_copy(&|new| new.snapshot = None),
            _ => {
                // A written record lacks the hidden columns. Usually they are already recorded.
                let newest = old.map(|old| old.snapshot.as_ref().unwrap_or(&old.columns));
                if hidden().all(|id| newest.is_some_and(|known| known.contains(id))) {
                    return None;
                }
                edit_copy(&|new| {
                    new.columns.extend(hidden().cloned());
                    if let Some(snapshot) = &mut new.snapshot {
                        snapshot.extend(hidden().cloned());
                    }
                })
            }
        }
    }
}
