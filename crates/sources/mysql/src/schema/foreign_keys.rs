//! Applies logged DDL statements to the foreign keys of a table definition.

use super::Definition;
use super::alter::is_same_name;
use crate::binlog::statement::{Alteration, Effect, ForeignKey};
use crate::name::TableName;

/// Applies `renames`, pairs of an old and a new name, to the names in `columns`. All renames apply
/// at once, so two names can be swapped.
pub(crate) fn rename_columns<'a>(
    columns: &mut [String],
    renames: impl Iterator<Item = (&'a String, &'a String)>,
) {
    let renames: Vec<_> = renames.collect();
    for column in columns {
        if let Some((_, to)) = renames.iter().find(|(from, _)| is_same_name(from, column)) {
            column.clone_from(to);
        }
    }
}

impl Definition {
    /// Returns this table's foreign keys after a statement that alters the table.
    pub(super) fn keys_after(&self, alteration: &Alteration) -> Vec<ForeignKey> {
        let is_dropped = |key: &ForeignKey| {
            alteration.dropped_keys.iter().any(|name| {
                // The server names a key `TABLE_ibfk_N`.
                is_same_name(name, &key.name) || key.name.is_empty() && name.contains("_ibfk_")
            })
        };
        let mut keys = self.foreign_keys.clone();
        keys.retain(|key| !is_dropped(key));
        keys.iter_mut().for_each(|key| rename_columns(&mut key.columns, alteration.renames()));
        keys.extend(alteration.added_keys.iter().cloned());
        keys
    }

    /// Undoes the changes of `alteration` to this table's foreign keys. A dropped key is not restored.
    pub(super) fn undo_keys(&mut self, alteration: &Alteration) {
        self.foreign_keys.retain(|key| {
            let has_columns = |added: &ForeignKey| {
                added.columns.len() == key.columns.len()
                    && added.columns.iter().zip(&key.columns).all(|(a, b)| is_same_name(a, b))
            };
            !alteration.added_keys.iter().any(has_columns)
        });
        for key in &mut self.foreign_keys {
            rename_columns(&mut key.columns, alteration.renames().map(|(from, to)| (to, from)));
        }
    }

    /// Returns this table's foreign keys, with each column renamed to the name that it has in the
    /// definition `other`.
    pub(super) fn keys_in(&self, other: &Self) -> Vec<ForeignKey> {
        let translate = |key: &ForeignKey| {
            let columns = key.columns.iter().map(|name| self.name_in(other, name));
            Some(ForeignKey { columns: columns.collect::<Option<_>>()?, ..key.clone() })
        };
        self.foreign_keys.iter().filter_map(translate).collect()
    }

    /// Updates the foreign keys that refer to `parent` when a statement renames it or its columns.
    pub(crate) fn follow_parent(&mut self, parent: &TableName, effect: &Effect) {
        for key in self.foreign_keys.iter_mut().filter(|key| key.parent == *parent) {
            match effect {
                Effect::RenameTo(to) => key.parent = to.clone(),
                Effect::Alter(alteration) => {
                    rename_columns(&mut key.parent_columns, alteration.renames());
                }
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::KeyAction;

    use super::super::alter::tests::{alteration, table};
    use super::*;

    #[test]
    fn keys_with_an_action_follow_the_statements() {
        let child = table(
            "a INT, b INT, FOREIGN KEY (a) REFERENCES p (x) ON DELETE NO ACTION, \
             CONSTRAINT `f k` FOREIGN KEY i (a, b) REFERENCES e.p (x, y) MATCH FULL \
             ON UPDATE SET NULL ON DELETE CASCADE, c INT COMMENT 'ON DELETE CASCADE'",
        );
        let altered = |table: &Definition, clauses: &str| {
            table.altered(&alteration(&format!("ALTER TABLE t {clauses}")), "").unwrap()
        };
        let mut renamed = altered(&child, "RENAME COLUMN a TO b, RENAME COLUMN b TO a");
        let parent = TableName::new("e", "p");
        let moved = TableName::new("e", "q");
        renamed.follow_parent(&parent, &Effect::Alter(alteration("ALTER TABLE p CHANGE X z INT")));
        renamed.follow_parent(&parent, &Effect::RenameTo(moved.clone()));
        let expected = ForeignKey {
            name: "f k".to_owned(),
            parent: moved,
            columns: vec!["b".to_owned(), "a".to_owned()],
            parent_columns: vec!["z".to_owned(), "y".to_owned()],
            on_delete: KeyAction::Cascade,
            on_update: KeyAction::SetNull,
        };
        assert_eq!((renamed.columns.len(), &renamed.foreign_keys[..]), (3, &[expected][..]));
        assert_eq!(altered(&renamed, "DROP FOREIGN KEY `F K`").foreign_keys, []);
    }
}
