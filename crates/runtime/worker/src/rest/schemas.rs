//! Derives the schemas of Kafka Connect's bodies for `GET /openapi.json` (JSON Schema, draft 2020-12).

use std::collections::BTreeMap;

use highwater_api::connect_schemas;
use highwater_api::schema::{omit_nulls, openapi_settings};
use schemars::JsonSchema;
use serde_json::{Map, Value, json};

use super::bodies::{
    ActiveTopics, ConnectorList, Definition, ErrorBody, HealthReport, LoggerLevel, Message,
    PluginInfo, Released, TaskInfo, ValidationResult, WorkerInfo,
};
use super::connectors::Create;
use super::offsets::Offsets;

const DEFINITIONS_PATH: &str = "#/components/schemas/";

/// An OpenAPI document.
#[derive(JsonSchema)]
#[allow(dead_code, reason = "the document is built as JSON")]
struct Document {
    openapi: Value,
    info: Value,
    paths: Value,
}

/// Defined by the connector's source.
#[derive(JsonSchema)]
#[allow(dead_code, reason = "the worker passes it on without reading it")]
struct OfSource(Map<String, Value>);

/// The new level of a logger.
#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
#[allow(dead_code, reason = "the handler reads any flat object, as Kafka Connect does")]
struct Level {
    level: String,
}

/// Returns all schemas by name.
pub(crate) fn all() -> Value {
    let mut generator = openapi_settings().with_transform(omit_nulls).into_generator();

    // The generator keeps the definition of each type that it visits, and of the types in it.
    generator.subschema_for::<ErrorBody>();
    generator.subschema_for::<WorkerInfo>();
    generator.subschema_for::<HealthReport>();
    generator.subschema_for::<Document>();
    generator.subschema_for::<Create>();
    generator.subschema_for::<ConnectorList>();
    generator.subschema_for::<Released>();
    generator.subschema_for::<Offsets>();
    generator.subschema_for::<OfSource>();
    generator.subschema_for::<Message>();
    generator.subschema_for::<ValidationResult>();
    generator.subschema_for::<Level>();

    // Lists and maps have no names of their own.
    let collections = [
        ("Tasks", generator.subschema_for::<Vec<TaskInfo>>()),
        ("Topics", generator.subschema_for::<BTreeMap<String, ActiveTopics>>()),
        ("Plugins", generator.subschema_for::<Vec<PluginInfo>>()),
        ("Definitions", generator.subschema_for::<Vec<Definition>>()),
        ("Loggers", generator.subschema_for::<BTreeMap<String, LoggerLevel>>()),
        ("Names", generator.subschema_for::<Vec<String>>()),
    ];

    let mut all = connect_schemas();
    for (name, schema) in generator.take_definitions(true) {
        all[name] = schema;
    }
    for (name, schema) in collections {
        all[name] = json!(schema);
    }
    all
}

/// Returns a `$ref` to a named schema.
pub(crate) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("{DEFINITIONS_PATH}{name}") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_schema_requires_its_members_and_forbids_others() {
        let all = all();
        for (name, required) in [
            ("Health", json!(["status", "message"])),
            ("NewConnector", json!(["config"])),
            ("WantedOffsets", json!(["offsets"])),
            ("OffsetEntry", json!(["partition"])),
            ("PluginInfo", json!(["class", "type"])),
        ] {
            assert_eq!(all[name]["required"], required, "{name}");
            assert_eq!(all[name]["additionalProperties"], json!(false), "{name}");
        }
    }

    #[test]
    fn a_member_may_be_null_or_absent_independently() {
        let all = all();
        assert_eq!(all["Released"]["required"], json!(["released"]));
        assert_eq!(all["Released"]["properties"]["released"]["type"], json!(["string", "null"]));
        assert_eq!(all["Health"]["properties"]["highwater"]["type"], "object");
    }

    #[test]
    fn every_referenced_schema_exists() {
        let all = all();
        let text = all.to_string();
        let mut names = text.split("#/components/schemas/").skip(1);
        assert!(names.all(|rest| {
            let name = rest.split('"').next().unwrap();
            all.get(name).is_some()
        }));
    }
}
