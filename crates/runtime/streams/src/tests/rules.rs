//! Tests that a stream's include and exclude rules select the right records.

use serde_json::{Value, json};

use super::client::{Server, log};
use super::sessions::{pos, rows};
use super::trails::{TRAIL, describe, envelope, hw, orders, record};
use crate::config::StreamsConfig;
use crate::registry::Checker;
use crate::resource::Resource;
use crate::source::log::decode;
use crate::source::schema_cache::SchemaCache;

const CHANGES: [(&str, &str); 7] = [
    ("open", r#""op":"c","after":{"id":1,"state":"open"}"#),
    ("paid", r#""op":"c","after":{"id":2,"state":"paid"}"#),
    ("pays", r#""op":"u","before":{"id":1,"state":"open"},"after":{"id":1,"state":"paid"}"#),
    ("blind", r#""op":"u","after":{"id":1,"state":"paid"}"#),
    ("gone", r#""op":"d","before":{"id":1}"#),
    ("truncate", r#""op":"t""#),
    ("ddl", r#""op":"ddl","ddl":"ALTER""#),
];

fn parse(rules: &Value) -> Result<Resource, Vec<highwater_cdc::rules::fields::Problem>> {
    Resource::parse(&json!({"source": {"trail": TRAIL}, "rules": rules}))
}

fn shown(rules: &[(&str, Value)]) -> String {
    let rules = rules.iter().map(|(action, filter)| json!({"action": action, "filter": filter}));
    let resource = parse(&rules.collect()).unwrap();
    assert_eq!(Resource::parse(&resource.to_json()).as_ref(), Ok(&resource));
    let is_shown =
        |rest| resource.rules.show(&decode(&record(&hw(1, 0), &envelope(rest))).unwrap(), None);
    CHANGES
        .iter()
        .filter(|(_, rest)| is_shown(rest))
        .map(|(name, _)| *name)
        .collect::<Vec<_>>()
        .join(" ")
}

#[test]
fn included_and_not_excluded_records_are_delivered() {
    let orders = json!({"objectNames": ["*.ORDERS"]});
    let others = json!({"objectNames": ["hr.*"]});
    let types = |types: &[&str]| json!({"operationTypes": types});
    assert_eq!(shown(&[("include", others.clone())]), "");
    assert_eq!(shown(&[("exclude", types(&["DML"])), ("include", orders)]), "ddl");
    assert_eq!(
        shown(&[("include", others.clone()), ("include", types(&["DELETE", "DDL"]))]),
        "gone ddl"
    );
    assert_eq!(shown(&[("exclude", others)]).split(' ').count(), CHANGES.len());
    assert_eq!(
        shown(&[("include", json!({"objectNames": ["hr.*"], "operationTypes": ["DDL"]}))]),
        ""
    );
}

#[test]
fn when_is_stored_and_changes_the_contract() {
    let with_when =
        |when: Value| Resource::parse(&json!({"source": {"trail": TRAIL}, "when": when}));
    let resource = with_when(json!({"orders": "insert, update of state"})).unwrap();
    assert_eq!(Resource::parse(&resource.to_json()).as_ref(), Ok(&resource));
    assert_ne!(resource.contract(), with_when(json!({})).unwrap().contract());
    assert!(with_when(json!({"orders": "upsert"})).is_err());
}

#[test]
fn uncertain_match_is_delivered() {
    let open = json!({"columnValues": {"state": ["open"]}});
    assert_eq!(shown(&[("include", open.clone())]), "open pays blind gone truncate ddl");
    assert_eq!(shown(&[("exclude", open)]), "paid pays blind gone truncate ddl");
    assert_eq!(
        shown(&[("include", json!({"columnValues": {"id": ["2"]}}))]),
        "paid blind truncate ddl"
    );
}

#[test]
fn invalid_rule_error_names_its_attribute_path() {
    for (filter, attribute) in [
        (json!({}), "objectNames"),
        (json!({"objectNames": "a"}), "objectNames"),
        (json!({"operationTypes": ["MERGE"]}), "operationTypes"),
        (json!({"columnValues": {"a": 1}}), "columnValues"),
        (json!({"objectNames": ["a"], "tags": ["00"]}), "tags"),
    ] {
        let problems = parse(&json!([{"action": "include", "filter": filter}])).unwrap_err();
        assert_eq!(problems[0].attribute, format!("rules[0].filter.{attribute}"));
    }
    assert!(parse(&json!([{"filter": {"objectNames": ["a"]}}])).is_err());
}

#[tokio::test]
async fn position_is_rejected_after_the_rules_change() {
    let server = Server::with_stream(&rows(1), json!({})).await;
    let first = server.connect("orders").await.data().await;
    let rules = json!({"rules": [{"action": "include", "filter": {"objectNames": ["*"]}}]});
    assert_eq!(server.send("PATCH", "/services/v2/stream/orders", &rules).await.0, 200);
    let (status, error) = server.refused(&format!("orders?begin={}", pos(&first))).await;
    assert_eq!((status, &error["code"]), (409, &json!("contract_changed")));
}

#[test]
fn a_number_is_the_same_however_it_is_written() {
    let ids = |id: &str| json!({"columnValues": {"id": [id.parse::<Value>().unwrap()]}});
    for id in ["2.0", "2e0", "0.2e1", r#""2.00""#] {
        assert_eq!(shown(&[("include", ids(id))]), "paid blind truncate ddl", "{id}");
    }
    assert!(!shown(&[("exclude", ids("2.0"))]).contains("paid"));
    assert!(shown(&[("exclude", ids(r#""2.0000000000000000001""#))]).contains("paid"));
}

#[tokio::test(start_paused = true)]
async fn the_warnings_are_stale_as_soon_as_a_table_changes() {
    let memory = log();
    let schemas = SchemaCache::new(memory.clone());
    let rules = json!([{"action": "include", "filter": {"objectNames": ["*.orders"]}}]);
    let resource = parse(&rules).unwrap();
    let checker = Checker::default();

    checker.warnings(&resource, None, &schemas, &StreamsConfig::new("memory")).await;
    assert!(!checker.is_stale(&resource, &schemas).await);

    describe(&memory, &orders(2));
    assert!(checker.is_stale(&resource, &schemas).await);
}
