//! Debezium's records through the converters.
//!
//! `debezium.jsonl` defines records, and lists what Debezium 3.6.3's CloudEventsConverter, Kafka
//! Connect 4.3's converters and Apicurio 2.6's Avro converter write for them. In those runs, the
//! registry assigned the IDs 1 and 2, and the Oracle provider was built from 3.7's sources.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use highwater_config::KeyType;
use highwater_connect_data::{
    AvroSchema, CLOUD_EVENTS_CONVERTER, Converter, Header, JsonConverter, JsonOptions, Role,
    Schema, SchemaAndValue, Type, converter_keys, idle_options, unknown_options,
};
use serde_json::{Value as Json, json};

use crate::registry::{Answer, MockRegistry};

/// The registry URL in the recorded test cases. It has the same length as the mock registry's URL,
/// so substituting one for the other leaves Avro's length prefixes valid.
const RECORDED_URL: &str = "http://registry.test:1";

fn lines() -> impl Iterator<Item = Json> {
    include_str!("debezium.jsonl").lines().map(|line| serde_json::from_str(line).unwrap())
}

fn read(json: &Json) -> SchemaAndValue {
    let options = JsonOptions { replace_null_with_default: false, ..JsonOptions::default() };
    let text = (!json.is_null()).then(|| json.to_string());
    JsonConverter::new(options).unwrap().to_connect(text.as_deref().map(str::as_bytes)).unwrap()
}

/// Returns a record with newly built schemas.
fn record(name: &str) -> (SchemaAndValue, Vec<Header>) {
    let line = lines().find(|line| line["define"] == name).unwrap();
    let headers = line["headers"].as_object().unwrap().iter();
    let headers = headers.map(|(name, json)| Header { name: (&**name).into(), value: read(json) });
    (read(&line["value"]), headers.collect())
}

async fn write(converter: &Converter, name: &str) -> Result<Option<Vec<u8>>, String> {
    let (SchemaAndValue { schema, value }, headers) = record(name);
    let written = converter.write_with_headers("t", &headers, schema.as_ref(), &value).await;
    written.map(|bytes| bytes.map(Vec::from)).map_err(|error| error.to_string())
}

async fn registry() -> (MockRegistry, String) {
    let answers = vec![Answer::Say(200, r#"{"id":1}"#), Answer::Say(200, r#"{"id":2}"#)];
    let registry = MockRegistry::start(answers, None).await;
    let url = format!("http://127.0.0.1:{:05}", registry.port);
    (registry, url)
}

fn converter(class: &str, options: &[(&str, &str)]) -> Converter {
    let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Converter::new(class, &options.collect(), Role::Value).unwrap()
}

/// Returns the subject and schema of each registration request. Namespaces are made explicit for
/// comparison, because Java omits inherited ones.
fn registered(registry: &MockRegistry) -> Vec<(String, Json)> {
    let parse = |request: &String| {
        let body: Json = serde_json::from_str(request.split_once("\r\n\r\n").unwrap().1).unwrap();
        let schema = serde_json::from_str(body["schema"].as_str().unwrap()).unwrap();
        (request.split('/').nth(2).unwrap().to_owned(), qualified(schema, ""))
    };
    registry.asked.lock().iter().map(parse).collect()
}

/// Adds the explicit namespace to every Avro record and to every reference to a record.
fn qualified(schema: Json, namespace: &str) -> Json {
    match schema {
        Json::String(name) if name.starts_with(char::is_uppercase) && !name.contains('.') => {
            json!(format!("{namespace}.{name}"))
        }
        Json::Array(parts) => parts.into_iter().map(|part| qualified(part, namespace)).collect(),
        Json::Object(mut members) => {
            if members["type"] == "record" {
                members.entry("namespace").or_insert(json!(namespace));
            }
            let own = members.get("namespace").and_then(Json::as_str);
            let own = own.unwrap_or(namespace).to_owned();
            for key in ["type", "fields", "items", "values"] {
                if let Some(part) = members.get_mut(key) {
                    *part = qualified(part.take(), &own);
                }
            }
            members.into()
        }
        other => other,
    }
}

#[tokio::test]
async fn the_output_equals_that_of_the_java_converters() {
    let mut differences = Vec::new();
    for case in lines().filter(|line| line.get("class").is_some()) {
        let (registry, url) = registry().await;
        let text = |key: &str| case[key].as_str().unwrap();
        let options = case["options"].to_string().replace(RECORDED_URL, &url);
        let options: BTreeMap<String, String> = serde_json::from_str(&options).unwrap();
        assert_eq!(unknown_options(&options, ""), []);
        assert!(idle_options(text("class"), &options).is_empty());
        let written = match Converter::new(text("class"), &options, Role::Value) {
            Ok(converter) => {
                let first = write(&converter, text("record")).await;
                // The second record must not reach the registry.
                assert_eq!(write(&converter, text("record")).await, first);
                first
            }
            Err(problems) => Err(format!("{problems:?}")),
        };
        let latin1 = |bytes: &[u8]| bytes.iter().copied().map(char::from).collect::<String>();
        let written = written.map(|bytes| bytes.map(|bytes| latin1(&bytes)));
        let expected = case["base64"].as_str().map(|text| STANDARD.decode(text).unwrap());
        let expected = expected.or_else(|| case["text"].as_str().map(Vec::from));
        let expected = expected.map(|bytes| latin1(&bytes).replace(RECORDED_URL, &url));
        let schemas = case["registered"].as_array().into_iter().flatten().map(|entry| {
            (entry["subject"].as_str().unwrap().to_owned(), qualified(entry["schema"].clone(), ""))
        });
        let expected = (case["fails"] != true).then(|| (expected, schemas.collect::<Vec<_>>()));
        let actual = written.map(|written| (written, registered(&registry)));
        if actual.as_ref().ok() != expected.as_ref() {
            differences.push(format!("{} {options:?}\n{actual:?}\n{expected:?}", case["record"]));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[tokio::test]
async fn avro_keeps_null_in_an_optional_field_with_a_default() {
    let (registry, url) = registry().await;
    let converter = converter("Avro", &[("schema.registry.url", &url)]);
    let bytes = write(&converter, "null with default").await.unwrap().unwrap();
    let avro = AvroSchema::parse(&registered(&registry)[0].1.to_string()).unwrap();
    let text =
        highwater_connect_data::text::java(&avro.decode(&bytes[5..]).unwrap().value).unwrap();
    assert!(text.starts_with("Struct{after=Struct{},"), "{text}");
}

#[tokio::test]
async fn rebuilt_schemas_that_alternate_are_registered_once() {
    let (registry, url) = registry().await;
    let converter = converter("Avro", &[("schema.registry.url", &url)]);
    for (name, id) in [("update", 1), ("types", 2), ("update", 1), ("update", 1), ("types", 2)] {
        assert_eq!(write(&converter, name).await.unwrap().unwrap()[4], id);
    }
    assert_eq!(registered(&registry).len(), 2);
}

#[test]
fn an_invalid_avro_name_is_reported_with_the_setting_that_adjusts_it() {
    let error = |name: &str, field: &str| {
        let schema = Schema::of_fields([(field, Type::Int32.into())]).named(Some(name.into()));
        AvroSchema::of(&schema).unwrap_err().to_string()
    };
    assert!(error("my-db.Value", "id").contains("schema.name.adjustment.mode"));
    assert!(error("db.Value", "1st").contains("field.name.adjustment.mode"));
}

#[tokio::test]
async fn registry_credentials_are_masked_and_never_published() {
    let keys = converter_keys(CLOUD_EVENTS_CONVERTER).unwrap();
    let login = keys.iter().find(|key| key.name == "avro.basic.auth.user.info").unwrap();
    assert_eq!(login.key_type, KeyType::Password);

    let (_registry, url) = registry().await;
    let with_login = url.replace("//", "//ann:secret@");
    let options = [("data.serializer.type", "avro"), ("avro.schema.registry.url", &with_login)];
    let bytes = write(&converter(CLOUD_EVENTS_CONVERTER, &options), "update").await;
    let event: Json = serde_json::from_slice(&bytes.unwrap().unwrap()).unwrap();
    assert_eq!(event["dataschema"], format!("{url}/schemas/ids/1"));
}

#[tokio::test]
async fn cloud_events_only_writes_values() {
    for role in [Role::Key, Role::Header] {
        assert!(Converter::new(CLOUD_EVENTS_CONVERTER, &BTreeMap::new(), role).is_err());
    }
    let error = converter(CLOUD_EVENTS_CONVERTER, &[]).read(Some(&"{}".into())).await.unwrap_err();
    assert!(error.to_string().contains("cannot read"), "{error}");
}
