//! Tracks the tables that have only gained columns since their last snapshot mark. No I/O.
//!
//! A source reads such a table again, without snapshot marks, to send the new values. A read normally
//! warns that the receiver may keep rows that no longer match `where`. This read does not, if `where`
//! tests none of the new columns. A restart forgets the tables, which only causes a needless warning.

use std::collections::HashMap;

use highwater_cdc::decode::{ChangeEvent, Image, Operation, key_columns};
use highwater_cdc::schema::SchemaAction;

/// The value of a key column. Integers are compared as numbers, because as text 10 precedes 9.
#[derive(PartialEq, PartialOrd)]
enum KeyValue {
    Integer(i128),
    Json(String),
}

/// Returns no values for a row without a key.
fn key_values(key: &[u8]) -> Vec<KeyValue> {
    let Some(Image(columns)) = key_columns(key).and_then(Image::parse) else { return Vec::new() };
    columns
        .into_iter()
        .map(|(_, json)| match json.parse::<i128>() {
            Ok(number) => KeyValue::Integer(number),
            Err(_) => KeyValue::Json(json.to_owned()),
        })
        .collect()
}

/// What has happened to a table since its last snapshot mark.
enum Alteration {
    Added {
        names: Vec<String>,
        /// The key of the last row that was read since the last addition.
        last_key: Option<Vec<KeyValue>>,
    },
    /// Existing values may have changed without a record.
    Other,
}

#[derive(Default)]
pub(in crate::encode) struct NewColumns(HashMap<String, Alteration>);

impl NewColumns {
    pub(super) fn note(&mut self, table: &str, change: &ChangeEvent<'_>) {
        match change.operation {
            Operation::SnapshotBegin | Operation::SnapshotEnd => _ = self.0.remove(table),
            Operation::Gap => _ = self.0.insert(table.to_owned(), Alteration::Other),
            Operation::SnapshotRow => self.note_row(table, change.key.unwrap_or_default()),
            Operation::Ddl => {
                let schema_change = change.schema_change().ok().flatten();
                for action in schema_change.into_iter().flat_map(|it| it.actions) {
                    self.note_action(table, action);
                }
            }
            _ => {}
        }
    }

    /// Forgets the new columns when their read is over. That read has no end mark, but its keys ascend,
    /// so a key that does not ascend belongs to a later read.
    fn note_row(&mut self, table: &str, key: &[u8]) {
        let Some(Alteration::Added { last_key, .. }) = self.0.get_mut(table) else { return };
        let key = key_values(key);
        if last_key.as_ref().is_some_and(|last| key <= *last) {
            self.0.remove(table);
        } else {
            *last_key = Some(key);
        }
    }

    fn note_action(&mut self, table: &str, action: SchemaAction) {
        match action {
            SchemaAction::TableCreated | SchemaAction::NullabilityChanged { .. } => {}
            SchemaAction::ColumnAdded { name, .. } => {
                let first = Alteration::Added { names: Vec::new(), last_key: None };
                let known = self.0.entry(table.to_owned()).or_insert(first);
                if let Alteration::Added { names, last_key } = known {
                    names.push(name);
                    *last_key = None;
                }
            }
            _ => _ = self.0.insert(table.to_owned(), Alteration::Other),
        }
    }

    /// Returns true if the table has gained columns, none of which is `tested`, and has no other change.
    pub(in crate::encode) fn are_untested(&self, table: &str, tested: &[&str]) -> bool {
        matches!(self.0.get(table), Some(Alteration::Added { names, .. })
            if names.iter().all(|name| !tested.contains(&name.as_str())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(name: &str) -> SchemaAction {
        SchemaAction::ColumnAdded { id: None, name: name.into(), source_type: "int".into() }
    }

    #[test]
    fn a_new_column_explains_only_one_read() {
        let mut columns = NewColumns::default();
        for name in ["note", "remark"] {
            columns.note_action("s.t", added(name));
            columns.note_row("s.t", br#"{"id":"a"}"#);
            columns.note_row("s.t", br#"{"id":"b"}"#);
            assert!(columns.are_untested("s.t", &["tenant"]));
        }

        columns.note_row("s.t", br#"{"id":"b"}"#);
        assert!(!columns.are_untested("s.t", &["tenant"]));
    }

    #[test]
    fn integer_keys_ascend_as_numbers() {
        let mut columns = NewColumns::default();
        columns.note_action("s.t", added("note"));
        for id in [-2, -1, 9, 10, 100] {
            columns.note_row("s.t", format!(r#"{{"id":{id}}}"#).as_bytes());
            assert!(columns.are_untested("s.t", &["tenant"]), "{id}");
        }

        columns.note_row("s.t", br#"{"id":9}"#);
        assert!(!columns.are_untested("s.t", &["tenant"]));
    }

    #[test]
    fn a_key_with_a_schema_is_compared_by_its_columns() {
        let nine = key_values(br#"{"schema":{},"payload":{"id":9}}"#);
        assert!(nine < key_values(br#"{"schema":{},"payload":{"id":10}}"#));
    }

    #[test]
    fn only_the_addition_of_untested_columns_explains_a_read() {
        let dropped = SchemaAction::ColumnDropped { id: None, name: "tenant".into() };
        for (actions, expected) in [
            (vec![], false),
            (vec![added("note")], true),
            (vec![added("note"), added("tenant")], false),
            (vec![dropped, added("note")], false),
        ] {
            let mut columns = NewColumns::default();
            for action in actions {
                columns.note_action("s.t", action);
            }
            assert_eq!(columns.are_untested("s.t", &["tenant"]), expected);
        }
    }
}
