//! Repeats a table's schema change on a row that was stored outside the table at the time, such as a
//! row that waits because of a unique index.

use std::collections::BTreeMap;

use super::mapping::{MappedColumn, TableMapping};
use crate::shared::sql::whole_row::NamedValues;
use crate::shared::types::{ColumnType, Engine, SqlType};

/// The effect of a schema change on each row of a target table.
pub(crate) struct RowMigration {
    /// The new name of each column that remains, by its old name.
    names: BTreeMap<String, String>,
    /// The values that the change has given to all existing rows.
    pub(crate) added: NamedValues,
}

impl RowMigration {
    /// Compares two mappings of one table. `dropped` has the ids of the columns that the source has
    /// dropped. Returns `None` if only the source knows a row's new values or key.
    pub(crate) fn between(
        engine: Engine,
        old: &TableMapping,
        new: &TableMapping,
        dropped: &[String],
    ) -> Option<Self> {
        if old.key != new.key || old.marker != new.marker || new.is_dropped {
            return None;
        }

        let mut names = BTreeMap::new();
        for column in &old.columns {
            let successor = match column.id() {
                Some(id) if new.column(id).is_none() && dropped.iter().any(|it| it == id) => {
                    continue;
                }
                Some(id) => new.column(id)?,
                None => {
                    new.columns.iter().find(|it| it.name == column.name && it.id().is_none())?
                }
            };
            if !keeps_text(engine, column, successor) {
                return None;
            }
            names.insert(column.name.clone(), successor.name.clone());
        }

        // An explicit NULL keeps a default that the column gets later out of the row.
        let is_new = |id| old.column(id).is_none() && new.delivered_column(id).is_some();
        let added = new.columns.iter().filter(|column| column.id().is_some_and(is_new));
        Some(Self { names, added: added.map(|column| (column.name.clone(), None)).collect() })
    }

    /// Returns the values of the remaining columns, under their new names.
    pub(crate) fn renamed(&self, values: NamedValues) -> NamedValues {
        let rename = |(name, value)| Some((self.names.get(&name)?.clone(), value));
        values.into_iter().filter_map(rename).collect()
    }

    /// Returns a whole row as it is after the change.
    pub(crate) fn row(&self, values: NamedValues) -> NamedValues {
        self.renamed(values).into_iter().chain(self.added.clone()).collect()
    }
}

/// Returns true if every value has the same text in both columns' types.
fn keeps_text(engine: Engine, old: &MappedColumn, new: &MappedColumn) -> bool {
    let types = [&old.declared, &new.declared];
    match types.map(|declared| ColumnType::parse(engine.into(), declared).kind) {
        _ if old.declared == new.declared => true,
        [SqlType::Integer(_), SqlType::Integer(_)] => true,
        [SqlType::Text(_), SqlType::Text(_)] => {
            // A fixed-length type pads its values.
            !types.iter().any(|it| it.starts_with("char(") || it.starts_with("character("))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Parses columns of the form `ID NAME TYPE`.
    fn mapping(columns: &str) -> TableMapping {
        let column = |text: &str| {
            let [id, name, declared] = Vec::from_iter(text.split(' ')).try_into().unwrap();
            let holds =
                json!({ "id": id, "name": name, "declared": declared, "state": "delivered" });
            json!({ "name": name, "declared": declared, "holds": holds })
        };
        let columns: Vec<_> = columns.split(", ").map(column).collect();
        serde_json::from_value(json!({ "columns": columns })).unwrap()
    }

    #[test]
    fn values_follow_column_ids_or_are_unknown() {
        let old = mapping("1 a integer, 2 b text");
        for (new, dropped, expected) in [
            ("1 b bigint, 2 a text", "", json!({ "b": "7", "a": "x" })),
            ("1 a integer, 3 b text", "2", json!({ "a": "7", "b": null })),
            ("1 a integer, 3 b text", "", Value::Null),
            ("1 a boolean, 2 b text", "", Value::Null),
            ("1 a integer, 2 b character(3)", "", Value::Null),
        ] {
            let row = serde_json::from_value(json!({ "a": "7", "b": "x" })).unwrap();
            let migration =
                RowMigration::between(Engine::Postgres, &old, &mapping(new), &[dropped.to_owned()]);
            assert_eq!(json!(migration.map(|it| it.row(row))), expected, "{new}");
        }
    }
}
