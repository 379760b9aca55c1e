//! Derives the foreign key actions that a change of parent rows triggers, level by level.

use std::collections::HashSet;

use highwater_connector::{CascadeColumn, KeyAction};

use crate::shared::record::{Cascades, Cell, ParentChange, Row, SourceForeignKey};
use crate::shared::settings::{InsertMode, KeyMode, Settings, WriteMode};
use crate::shared::sql::{Binding, KeyValues};
use crate::write::Entry;

/// A foreign key action to replay: the delete or update of the child rows that refer to the given
/// parent rows.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct KeyEffect {
    /// The index of the foreign key in [`Cascades::keys`].
    pub(super) key: usize,
    /// For each parent row, its values in the columns that the foreign key references.
    pub(super) parents: Vec<KeyValues>,
    /// The new values of the child rows' foreign key columns, or `None` if the child rows are
    /// deleted.
    pub(super) values: Option<Vec<Option<String>>>,
}

impl KeyEffect {
    /// Returns the action that a foreign key takes when `parents` are deleted, or updated to the
    /// values `new`. Returns `None` if the foreign key has no action for that change.
    fn of(
        cascades: &Cascades,
        key: usize,
        parents: Vec<KeyValues>,
        new: Option<Vec<Option<String>>>,
    ) -> Option<Self> {
        let source = &cascades.keys[key].source;
        let action = if new.is_some() { source.on_update } else { source.on_delete };

        let values = match action {
            KeyAction::None => return None,
            KeyAction::Cascade => new,
            KeyAction::SetNull => Some(vec![None; source.columns.len()]),
        };
        Some(Self { key, parents, values })
    }

    /// Returns true if both effects delete, or both update, the child rows of one foreign key.
    pub(super) fn is_similar(&self, other: &Self) -> bool {
        self.key == other.key && self.values.is_some() == other.values.is_some()
    }
}

/// Returns the values of `columns` in a parent row, converted for the target. Returns `None` if one
/// is unknown.
pub(super) fn referenced_values(
    settings: &Settings,
    binding: &Binding,
    row: &Row,
    columns: &[CascadeColumn],
) -> Option<Vec<Option<String>>> {
    let shape = &binding.shape;
    let indexes: Vec<_> =
        columns.iter().map(|column| shape.index_of(column)).collect::<Option<_>>()?;

    // Only these columns are converted, so that a bad value in another one does not matter.
    let mut cells = vec![Cell::Missing; row.len()];
    for &at in indexes.iter().chain(&shape.key) {
        cells[at] = row[at].clone();
    }
    binding.fit(settings, &mut cells, false).ok()?;

    let value =
        |at: &usize| (cells[*at] != Cell::Missing).then(|| cells[*at].text().map(str::to_owned));
    indexes.iter().map(value).collect::<Option<Vec<_>>>().filter(|values| !values.is_empty())
}

/// Returns the foreign key actions that a group of parent row changes triggers directly. If the
/// referenced values of a foreign key are unknown, its index is added to `failed` instead.
pub(super) fn first_effects(
    settings: &Settings,
    entries: &[&Entry],
    first: &ParentChange,
    failed: &mut HashSet<usize>,
) -> Vec<KeyEffect> {
    // Actions cannot be replayed on tables that only get new rows, or from per-table topics.
    let appends = settings.write_mode == WriteMode::History
        || settings.insert_mode == InsertMode::Insert
        || settings.key_mode == KeyMode::Kafka;
    if appends || !first.is_trail {
        failed.extend(&first.acting);
        return Vec::new();
    }

    let effect = |key: usize, entries: &[&Entry]| {
        let columns = &first.cascades.keys[key].source.parent_columns;
        let mut parents = Vec::new();
        let mut new = None;
        for entry in entries {
            let binding = entry.binding.as_deref()?;
            let change = entry.parent_change.as_deref()?;
            let old = referenced_values(settings, binding, &change.old, columns)?;
            // No child row refers to a NULL.
            parents.extend(old.into_iter().collect::<Option<KeyValues>>());
            if let Some(row) = &change.new {
                new = Some(referenced_values(settings, binding, row, columns)?);
            }
        }
        KeyEffect::of(&first.cascades, key, parents, new)
    };

    // Each update has its own new values.
    let entries_per_effect = if first.new.is_some() { 1 } else { entries.len() };
    let mut effects = Vec::new();
    for key in &first.acting {
        for entries in entries.chunks(entries_per_effect) {
            match effect(*key, entries) {
                Some(effect) => effects.push(effect),
                None => failed.extend([*key]),
            }
        }
    }
    effects
}

/// Returns the indexes of the foreign keys at the next cascade level: those that `effect` triggers
/// by deleting or updating its child rows.
pub(super) fn next_keys(cascades: &Cascades, effect: &KeyEffect) -> Vec<usize> {
    let key = &cascades.keys[effect.key].source;
    let is_triggered =
        |SourceForeignKey { source: next, .. }: &SourceForeignKey| match effect.values {
            None => next.on_delete != KeyAction::None,
            Some(_) => {
                next.on_update != KeyAction::None
                    && next.parent_columns.iter().any(|column| key.columns.contains(column))
            }
        };

    let next = cascades.referring_to(&key.table_id).filter(|(_, next)| is_triggered(next));
    next.map(|(index, _)| index).collect()
}

/// Returns the actions that the foreign key `next` takes at the next cascade level after `effect`.
///
/// `found` lists the rows that `effect` changes, by their values in the columns that `next`
/// references.
pub(super) fn next_effects(
    cascades: &Cascades,
    effect: &KeyEffect,
    next: usize,
    found: Vec<KeyValues>,
) -> Vec<KeyEffect> {
    let Some(values) = &effect.values else {
        return Vec::from_iter(KeyEffect::of(cascades, next, found, None));
    };

    let changed = &cascades.keys[effect.key].source.columns;
    let referenced = &cascades.keys[next].source.parent_columns;
    let updated = |old: KeyValues| {
        // A referenced column takes its new value if `effect` sets it, and otherwise keeps the old one.
        let value = |(column, old): (&CascadeColumn, &String)| {
            let index = changed.iter().position(|changed| changed == column);
            index.and_then(|index| values.get(index).cloned()).unwrap_or_else(|| Some(old.clone()))
        };
        let new: Vec<_> = referenced.iter().zip(&old).map(value).collect();

        if new.iter().zip(&old).all(|(new, old)| new.as_ref() == Some(old)) {
            return None;
        }
        KeyEffect::of(cascades, next, vec![old], Some(new))
    };
    found.into_iter().filter_map(updated).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_connector::Cascade;

    use super::*;
    use crate::write::test_support::{binding, delete, identity, row, settings, shape};

    /// Returns a foreign key from the column `column` of `child` to the column 1 of `parent`.
    fn key(parent: &str, child: &str, column: &str, action: KeyAction) -> SourceForeignKey {
        let columns = |id: &str| vec![CascadeColumn { id: id.to_owned(), name: String::new() }];
        let source = Cascade {
            parent_id: parent.to_owned(),
            table_id: child.to_owned(),
            columns: columns(column),
            parent_columns: columns("1"),
            on_delete: action,
            on_update: action,
            ..Cascade::default()
        };
        SourceForeignKey {
            source,
            mapping_id: child.to_owned(),
            child: shape(child, identity(child)),
        }
    }

    /// Returns the keys from `orders` to `users` and from `notes` to `orders`. `column` is the column
    /// of `orders` that refers to `users`.
    fn chain(column: &str) -> Cascades {
        let keys = vec![
            key("users", "orders", column, KeyAction::Cascade),
            key("orders", "notes", "2", KeyAction::SetNull),
        ];
        Cascades { table_id: "users".to_owned(), keys }
    }

    fn values(value: &str) -> KeyValues {
        vec![value.to_owned()]
    }

    #[test]
    fn deletes_share_one_effect_unless_the_sink_keeps_history() {
        let cascades = Arc::new(chain("2"));
        let entries = ["7", "8"].map(|id| {
            let mut entry = delete(&binding("users"), [id, "0"]);
            entry.parent_change = Some(Box::new(ParentChange {
                cascades: Arc::clone(&cascades),
                acting: vec![0],
                old: row([id, "0"]),
                new: None,
                is_trail: true,
                is_cascade_only: false,
            }));
            entry
        });
        let group = [&entries[0], &entries[1]];
        let first = entries[0].parent_change.as_deref().unwrap();

        let mut failed = HashSet::new();
        let effects = first_effects(&settings(&[]), &group, first, &mut failed);
        assert_eq!(effects.len(), 1);
        assert_eq!(effects[0].parents, [values("7"), values("8")]);
        assert!(failed.is_empty());

        let mut history = settings(&[]);
        history.write_mode = WriteMode::History;
        assert!(first_effects(&history, &group, first, &mut failed).is_empty());
        assert!(failed.contains(&0));
    }

    #[test]
    fn a_deleted_child_triggers_the_keys_that_refer_to_it() {
        let cascades = chain("2");
        let deletion = KeyEffect::of(&cascades, 0, vec![values("7")], None).unwrap();
        assert_eq!(next_keys(&cascades, &deletion), [1]);

        let next = next_effects(&cascades, &deletion, 1, vec![values("70")]);
        assert_eq!(next.len(), 1);
        assert_eq!(next[0].parents, [values("70")]);
        assert_eq!(next[0].values, Some(vec![None]));
    }

    #[test]
    fn an_update_continues_only_through_a_referenced_value_that_changes() {
        let new = Some(vec![Some("8".to_owned())]);
        let update = KeyEffect { key: 0, parents: vec![values("7")], values: new };
        assert!(next_keys(&chain("2"), &update).is_empty());
        assert_eq!(next_keys(&chain("1"), &update), [1]);

        let next = next_effects(&chain("1"), &update, 1, vec![values("7"), values("8")]);
        assert_eq!(next.len(), 1);
        assert_eq!(next[0].parents, [values("7")]);
    }
}
