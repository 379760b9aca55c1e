//! Settings and transforms that the derived JSON Schemas share.

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::transform_subschemas;
use serde_json::{Map, Value, json};

/// A temporary keyword that protects a schema's null from [`omit_nulls`].
const KEEPS_NULL: &str = "x-keeps-null";

/// Returns the settings for the schemas of an OpenAPI 3.1 document.
pub fn openapi_settings() -> SchemaSettings {
    SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into())
}

/// Adds null to the types of a schema. [`omit_nulls`] does not remove this null.
pub fn or_null(mut schema: Schema) -> Schema {
    match schema.get_mut("type") {
        Some(Value::Array(kinds)) => kinds.push("null".into()),
        Some(kind) => *kind = json!([kind, "null"]),
        None => {}
    }
    schema.insert(KEEPS_NULL.to_owned(), true.into());
    schema
}

/// Removes the null that `schemars` allows for each `Option`, so that an optional member can only
/// be omitted.
pub fn omit_nulls(schema: &mut Schema) {
    schema.remove(KEEPS_NULL);
    if let Some(Value::Object(members)) = schema.get_mut("properties") {
        let members = members.values_mut().filter_map(Value::as_object_mut);
        members.filter(|member| !member.contains_key(KEEPS_NULL)).for_each(remove_null);
    }
    transform_subschemas(&mut omit_nulls, schema);
}

fn remove_null(member: &mut Map<String, Value>) {
    let nulls =
        [("type", json!("null")), ("enum", Value::Null), ("anyOf", json!({ "type": "null" }))];
    for (keyword, null) in nulls {
        if let Some(Value::Array(choices)) = member.get_mut(keyword) {
            choices.retain(|choice| *choice != null);
        }
    }

    // A single choice needs no list.
    if let Some([kind]) = member.get("type").and_then(Value::as_array).map(Vec::as_slice) {
        member.insert("type".to_owned(), kind.clone());
    }
    if let Some([Value::Object(only)]) =
        member.get("anyOf").and_then(Value::as_array).map(Vec::as_slice)
    {
        let only = only.clone();
        member.shift_remove("anyOf");
        member.extend(only);
    }
}
