//! Reads the fields of a value, whether it is a struct with a schema or a map without one.

use highwater_connect_data::Value;

use crate::record::Record;
use crate::record_part::name;

/// The fields of a change event that hold a row.
pub(super) const ROWS: [&str; 2] = ["before", "after"];

pub(super) fn member<'a>(value: &'a Value, field: &str) -> Option<&'a Value> {
    match value {
        Value::Map(map) => map.get(&name(field)),
        Value::Struct(row) => row.get(field),
        _ => None,
    }
}

/// Returns the member at a dot-separated path.
pub(super) fn at_path<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(value, member)
}

/// Returns true if `test` holds for the name and value of some member.
pub(super) fn any_member(value: &Value, mut test: impl FnMut(&str, &Value) -> bool) -> bool {
    match value {
        Value::Map(map) => {
            map.iter().any(|(key, value)| matches!(key, Value::String(key) if test(key, value)))
        }
        Value::Struct(row) => row.entries().any(|(field, value)| test(&field.name, value)),
        _ => false,
    }
}

/// Returns true if the value is a Debezium change event. The check uses field names, because change
/// events may have no schema.
pub(super) fn is_change_event(value: &Value) -> bool {
    let has_object = |field| matches!(member(value, field), Some(Value::Map(_) | Value::Struct(_)));
    matches!(member(value, "op"), Some(Value::String(_)))
        && ["source", "after", "before"].into_iter().any(has_object)
}

/// Returns true if the value is a struct that represents a decimal, a geometry or a schema change.
/// Its fields, such as `value`, must not be mistaken for table columns.
pub(super) fn is_source_structure(value: &Value) -> bool {
    let has = |field| member(value, field).is_some();
    let has_only = |fields: &[&str]| !any_member(value, |name, _| !fields.contains(&name));
    has("scale") && has_only(&["scale", "value"])
        || has("wkb") && has_only(&["wkb", "srid", "x", "y"])
        || ["source", "ddl", "tableChanges"].into_iter().all(has)
}

/// Returns the rows of a change event.
pub(super) fn rows(event: &Value) -> impl Iterator<Item = &Value> {
    ROWS.into_iter().filter_map(|field| member(event, field)).filter(|row| !row.is_null())
}

/// Returns true if the record carries data. Tombstones, heartbeats, DDL and other events without a
/// row do not, and most transforms rightly ignore them.
pub(super) fn has_data(record: &Record) -> bool {
    let value = &record.value.value;
    !value.is_null()
        && !record.topic.starts_with("__debezium-heartbeat")
        && (!is_change_event(value) || rows(value).next().is_some())
}

/// Returns the topic names that a change event could have if each table had its own topic. The
/// result is empty unless the event comes from a topic that all tables share.
pub(crate) fn table_topics(record: &Record) -> Vec<String> {
    let text = |field| match member(member(&record.value.value, "source")?, field)? {
        Value::String(text) => Some(&**text),
        _ => None,
    };
    let [server, db, schema, table] = ["name", "db", "schema", "table"].map(text);
    if server != Some(&*record.topic) || table.is_none() {
        return Vec::new();
    }
    // A topic name has both the database and the schema, or only one of them.
    let forms = [[server, db, schema, table], [server, None, schema.or(db), table]];
    forms.map(|parts| Vec::from_iter(parts.into_iter().flatten()).join(".")).into()
}
