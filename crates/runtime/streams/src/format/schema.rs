//! JSON Schema records (draft 4), which describe the structure of the records that follow.

use highwater_cdc::rules::ANY_JSON;
use highwater_connector::TableDescription;
use serde_json::{Map, Value, json};

use super::data_record::SCHEMA_CHANGE;
use crate::resource::encoding::Encoding;
use crate::resource::metafields::Meta;

const DRAFT: &str = "http://json-schema.org/draft-04/schema#";

/// The name and JSON type of each data record member that a stream's configuration cannot rename.
const FIXED_MEMBERS: [(&str, &str); 4] = [
    ("opOrdinal", "integer"),
    ("headless", "boolean"),
    ("unfinished", "boolean"),
    ("_truncated", "object"),
];

/// Returns the schemas of the record types that belong to no table.
pub(crate) fn preamble(stream: &str, encoding: &Encoding) -> Vec<Value> {
    vec![
        stream_metadata(stream, encoding),
        object_metadata(stream, encoding),
        ddl(stream, encoding),
    ]
}

fn stream_metadata(stream: &str, encoding: &Encoding) -> Value {
    let mut properties = Map::new();
    properties.insert(op_type(encoding), json!({"enum": ["STREAM_METADATA"]}));
    for part in ["producer", "source", "begin"] {
        properties.insert(part.to_owned(), json!({"type": "object"}));
    }
    for (name, kind) in [
        ("contract", "string"),
        ("shard", "string"),
        ("omits_nulls", "boolean"),
        ("filters", "array"),
    ] {
        properties.insert(name.to_owned(), json!({"type": kind}));
    }
    let required = json!([op_type(encoding), "producer", "source"]);
    schema(&format!("{stream}/stream-metadata"), "Stream metadata", properties, required)
}

fn object_metadata(stream: &str, encoding: &Encoding) -> Value {
    let column = json!({
        "type": "object",
        "properties": {
            "type": {"type": "string"},
            "null": {"type": "boolean"},
            "key": {"type": "boolean"},
            "ordinal": {"type": "integer"},
            "source_type": {"type": "string"},
            "id": {"type": "string"},
        },
        "required": ["type", "null", "key"],
    });
    let table = encoding.meta_fields.name_or_default(Meta::QualifiedTable);
    let mut properties = Map::new();
    properties.insert(op_type(encoding), json!({"enum": ["OBJECT_METADATA"]}));
    properties.insert(table.to_owned(), json!({"type": "string"}));
    properties.insert("version".to_owned(), json!({"type": "integer"}));
    properties.insert("table_id".to_owned(), json!({"type": "string"}));
    let columns = json!({"type": "object", "additionalProperties": column});
    properties.insert("columns".to_owned(), columns);
    let required = json!([op_type(encoding), table, "columns"]);
    schema(&format!("{stream}/object-metadata"), "Object metadata", properties, required)
}

fn ddl(stream: &str, encoding: &Encoding) -> Value {
    let mut properties = meta(encoding, &[&encoding.operation_strings.ddl]);
    properties.insert("ddl".to_owned(), json!({"type": ["string", "null"]}));
    properties.insert("ddl_inferred".to_owned(), json!({"type": "boolean"}));
    properties.insert(SCHEMA_CHANGE.to_owned(), schema_change());
    properties.extend(constants(encoding));
    schema(&format!("{stream}/ddl"), "DDL", properties, json!(["ddl"]))
}

/// Returns the JSON Schema of a DDL record's `schema_change` member. Later releases may add actions
/// and members to `schema_change`.
fn schema_change() -> Value {
    let text = json!({"type": "string"});
    let flag = json!({"type": "boolean"});
    let id = json!({"type": ["string", "null"]});
    let names = json!({"type": ["string", "array"]});
    let list = |required: &[&str], properties: Value| json!({"type": "array", "items": {"type": "object", "properties": properties, "required": required}});
    let parents = list(&["table"], json!({"table": text, "id": id, "bounds": {"type": "object"}}));
    let column =
        json!({"id": id, "name": text, "source_type": text, "nullable": flag, "key": flag});
    let action = json!({
        "action": text, "id": id, "name": text, "from": names, "to": names, "source_type": text,
        "nullable": flag, "reason": text, "parents": parents,
    });
    json!({
        "type": "object",
        "properties": {
            "table": text,
            "table_id": id,
            "version": {"type": "integer"},
            "columns": list(&["name", "source_type", "nullable", "key"], column),
            "parents": parents,
            "actions": list(&["action"], action),
        },
        "required": ["table", "version", "columns", "actions"],
    })
}

/// Returns the schema of the records of one table version.
pub(crate) fn table(stream: &str, encoding: &Encoding, table: &TableDescription) -> Value {
    let mut properties = row_members(encoding);
    let columns: Map<String, Value> = table
        .columns
        .iter()
        .map(|column| (column.name.clone(), column_type(encoding, &column.json_type)))
        .collect();
    for image in [&encoding.before_image_name, &encoding.after_image_name] {
        if encoding.has_images() {
            properties.insert(image.clone(), json!({"$ref": "#/definitions/row"}));
        } else {
            let members =
                columns.iter().map(|(name, it)| (encoding.member(image, name), it.clone()));
            properties.extend(members);
        }
    }

    let id = format!("{stream}/table/{}/{}", table.table, table.version);
    let mut schema = schema(&id, &table.table, properties, json!(required(encoding)));
    schema["definitions"] = json!({
        "row": {"type": "object", "properties": columns, "additionalProperties": false},
    });
    schema
}

/// Returns the properties that any row record may have besides its columns.
fn row_members(encoding: &Encoding) -> Map<String, Value> {
    let labels = &encoding.operation_strings;
    let mut properties =
        meta(encoding, &[&labels.insert, &labels.update, &labels.delete, &labels.truncate]);
    properties.insert("snapshot".to_owned(), json!({"type": "boolean"}));
    properties.insert("late".to_owned(), json!({"type": "boolean"}));
    properties.insert("key_change".to_owned(), json!({"type": ["object", "string"]}));
    for list in ["unchanged", "unavailable", "withheld", "masked"] {
        properties.insert(list.to_owned(), json!({"type": "array", "items": {"type": "string"}}));
    }
    properties.extend(constants(encoding));
    properties
}

/// Returns the JSON Schema of each record type, keyed by name. The schemas do not describe the
/// columns of any particular table.
pub(crate) fn families(encoding: &Encoding) -> Map<String, Value> {
    let text = json!({"type": "string"});
    let number = json!({"type": "integer"});
    let name = |meta| encoding.meta_fields.name_or_default(meta);
    // Builds the schema of a record type that the server generates, from its `op_type` labels.
    let generated = |labels: &[&str], mut properties: Value| {
        properties[op_type(encoding)] = json!({"enum": labels});
        json!({"type": "object", "properties": properties, "required": [op_type(encoding)]})
    };
    let commit =
        json!({name(Meta::Csn): text, "count": number, "total": {"type": ["integer", "null"]}});
    let nullable = json!({"type": ["object", "null"]});
    let heartbeat = json!({
        name(Meta::Pos): text, "time": text, "lag": text, "held_back": text,
        "held_by": nullable, "oldest": nullable, "capture": nullable,
    });
    let chunk = json!({"index": number, "last": {"type": "boolean"}, "text": text});
    let gap = json!({
        "code": text, "what": text, "after_offset": text, "until_offset": text,
        name(Meta::QualifiedTable): text, name(Meta::Pos): text, name(Meta::Csn): text,
        "key": {"type": ["object", "string"]},
    });
    let error =
        json!({"code": text, "what": text, "do": text, "close_code": number, "retry": text});
    let families = [
        ("row", any_row(encoding)),
        ("ddl", ddl("", encoding)),
        (
            "snapshot",
            json!({"type": "object", "properties": meta(encoding, &["SNAPSHOT_BEGIN", "SNAPSHOT_END"]), "required": ["point"]}),
        ),
        ("commit", generated(&["COMMIT"], commit)),
        ("heartbeat", generated(&["CAUGHT_UP", "HEARTBEAT"], heartbeat)),
        ("chunk", generated(&["CHUNK"], chunk)),
        ("gap", generated(&["GAP"], gap)),
        ("error", generated(&["ERROR"], error)),
        ("streamMetadata", stream_metadata("", encoding)),
        ("objectMetadata", object_metadata("", encoding)),
        (
            "jsonSchema",
            json!({"type": "object", "required": ["id", "$schema", "type", "properties"]}),
        ),
    ];
    let without_id = |(name, mut schema): (&str, Value)| {
        if let Some(members) = schema.as_object_mut() {
            members.retain(|member, _| member != "id" && member != "$schema");
        }
        (name.to_owned(), schema)
    };
    families.into_iter().map(without_id).collect()
}

fn any_row(encoding: &Encoding) -> Value {
    let mut properties = row_members(encoding);
    for image in [&encoding.before_image_name, &encoding.after_image_name] {
        properties.insert(image.clone(), json!({"type": "object"}));
    }
    // A tombstone whose delete was compacted away does not name its table.
    let required =
        [Meta::OpType, Meta::Pos].into_iter().filter_map(|it| encoding.meta_fields.name(it));
    json!({
        "type": "object",
        "properties": properties,
        "required": required.collect::<Vec<_>>(),
        "additionalProperties": !encoding.has_images(),
    })
}

/// Returns the schema of a column value. A number that JSON cannot represent, such as `NaN`,
/// appears as a string.
fn column_type(encoding: &Encoding, json_type: &str) -> Value {
    match json_type {
        _ if encoding.treat_all_columns_as_strings => json!({"type": ["string", "null"]}),
        "number" => json!({"type": ["number", "string", "null"]}),
        "array" if encoding.typed_values => json!({"type": ["array", "string", "null"]}),
        ANY_JSON => json!({}),
        other => json!({"type": [other, "null"]}),
    }
}

/// Returns the schemas of the metadata fields that any data record may have.
fn meta(encoding: &Encoding, labels: &[&str]) -> Map<String, Value> {
    [
        (Meta::OpType, json!({"enum": labels})),
        (Meta::QualifiedTable, json!({"type": "string"})),
        (Meta::OpTs, json!({"type": "string", "format": "date-time"})),
        (Meta::Pos, json!({"type": "string"})),
        (Meta::Xid, json!({"type": "string"})),
        (Meta::Csn, json!({"type": "string"})),
        (Meta::OpSeqno, json!({"type": "integer"})),
        (Meta::TransInd, json!({"enum": ["B", "M", "E", "W"]})),
        (Meta::RecordId, json!({"type": "string"})),
        (Meta::PrimaryKeys, json!({"type": "array", "items": {"type": "string"}})),
        (Meta::Catalog, json!({"type": "string"})),
        (Meta::Schema, json!({"type": "string"})),
        (Meta::Table, json!({"type": "string"})),
        (Meta::CurrentTs, json!({"type": "string", "format": "date-time"})),
        (Meta::CurrentTsMicroSecs, json!({"type": "integer"})),
        (Meta::OpTsMicroSecs, json!({"type": "integer"})),
    ]
    .into_iter()
    .filter_map(|(kind, schema)| Some((encoding.meta_fields.name(kind)?.to_owned(), schema)))
    .chain(FIXED_MEMBERS.map(|(name, kind)| (name.to_owned(), json!({"type": kind}))))
    .collect()
}

/// Returns the names of the JSON members that every row record has, for the `required` list of its
/// JSON Schema.
fn required(encoding: &Encoding) -> Vec<&str> {
    [Meta::OpType, Meta::QualifiedTable, Meta::Pos, Meta::RecordId]
        .into_iter()
        .filter_map(|kind| encoding.meta_fields.name(kind))
        .collect()
}

fn constants(encoding: &Encoding) -> impl Iterator<Item = (String, Value)> {
    encoding.static_fields.iter().map(|(name, value)| (name.clone(), json!({"enum": [value]})))
}

fn op_type(encoding: &Encoding) -> String {
    encoding.meta_fields.name_or_default(Meta::OpType).to_owned()
}

fn schema(id: &str, title: &str, properties: Map<String, Value>, required: Value) -> Value {
    json!({
        "id": format!("/services/v2/stream/{id}"),
        "title": title,
        "$schema": DRAFT,
        "type": "object",
        "properties": properties,
        "required": required,
        "additionalProperties": false,
    })
}
