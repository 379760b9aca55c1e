//! Tests of how the sink converts records into requests, including its handling of system columns
//! and nulls.
//!
//! That handling is invariant I18 in `testing/lint/docs/promises.md`.

use highwater_servicenow_sim::row;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Map, Value, json};

use crate::sink_rig::{Sink, id};
use crate::world::{World, holds};

/// Writes a record through the sink. Returns the resulting request as `METHOD table/id body`, or
/// the reason why the record was rejected. The test row's ID is shown as `A`.
async fn request(keys: &str, record: &Value) -> String {
    let world = World::new(1);
    for id in [&*id(1), "global"] {
        world.instance().write("incident", id, row([]), 0);
    }
    let keys: String = keys.split_whitespace().map(|key| format!("snow.sink.{key};")).collect();
    let mut sink = Sink::new(&world, &keys);
    sink.produce(0, record);
    if let Err(error) = sink.finish().await {
        return error.what;
    }
    let last = world.requests("").pop().unwrap();
    let line = last.line.split('?').next().unwrap().replace("/api/now/table/", "");
    format!("{line} {}", last.body).replace(&id(1), "A")
}

#[tokio::test(start_paused = true)]
async fn operation_table_and_id_follow_the_configuration() {
    let (a, b) = (id(1), id(2));
    let headed = |name: &str, text| json!({"key": a, "value": {}, "headers": {name: text}});
    let cases = [
        ("invalid.key.behavior=create", json!({"key": "order-7", "value": {}}), "POST incident {}"),
        ("", json!({"key": "order-7", "value": {"sys_id": a}}), "PATCH incident/A"),
        ("", json!({"key": "INC0010001", "value": {}}), "key is not a sys_id"),
        ("", json!({"key": a[1..], "value": {}}), "key is not a sys_id"),
        ("", json!({"key": format!("\"{a}\""), "value": {}}), "key is not a sys_id"),
        ("", json!({"key": {"payload": a}, "value": {}}), "key is not a sys_id"),
        ("", json!({"key": {"id": a}, "value": {}}), "key is not a sys_id"),
        ("", json!({"key": [a], "value": {}}), "key is not a sys_id"),
        ("", json!({"value": {}, "headers": {"snow.sysId": a}}), "misspelling of snow.sys_id"),
        ("", json!({"key": a, "headers": {"Snow.Operation": "PATCH"}}), "misspelling"),
        ("", json!({"key": {"sysId": a}, "value": {}}), "seems to hold a row ID"),
        ("unknown.field.behavior=drop", json!({"value": {"SYS_ID": a}}), "seems to hold a row ID"),
        ("field.rename=id:sys_id", json!({"value": {"id": a}}), "seems to hold a row ID"),
        ("not.found.behavior=create", json!({"value": {"sys_id": "INC1"}}), "HTTP 404"),
        ("", json!({"key": a, "headers": {"snow.operation": "upsert"}}), "not a struct"),
        (
            "",
            json!({"key": a, "value": {}, "headers": {"snow.operation": null}}),
            "PATCH incident/A",
        ),
        (
            "sys.id.precedence=key",
            json!({"value": {"sys_id": a}, "headers": {"snow.sys_id": b}}),
            "conflicting sys_id values",
        ),
        ("", json!({"key": a.to_uppercase(), "value": {}}), "PATCH incident/A {}"),
        ("", json!({"key": {"sys_id": a}}), "DELETE incident/A"),
        ("update.method=PUT", json!({"value": {"sys_id": "global"}}), "PUT incident/global {}"),
        ("", json!({"value": {}, "headers": {"snow.sys_id": a}}), "PATCH incident/A"),
        ("", json!({}), "requires a sys_id"),
        ("", json!({"value": {"sys_id": "../sys_user/1"}}), "is not a valid sys_id"),
        ("", json!({"value": {"sys_id": 7}}), "is not a string"),
        ("", json!({"value": "words"}), "not a struct"),
        ("", json!({"key": b, "value": {"sys_id": a}}), "conflicting sys_id values"),
        ("sys.id.precedence=value", json!({"key": b, "value": {"sys_id": a}}), "PATCH incident/A"),
        ("operation.mode=header", headed("snow.operation", "delete"), "DELETE incident/A"),
        ("operation.mode=header", headed("snow.operation", "merge"), "not a valid operation"),
        (
            "operation.mode=header operation.header.required=true",
            headed("snow.source.operation", "UPSERT"),
            "is missing",
        ),
        ("operation.mode=fixed operation.fixed=create", headed("other", "x"), "POST incident {}"),
        (
            "routing.mode=topic_map topic.tickets.table=problem",
            json!({"value": {}}),
            "POST problem",
        ),
        (
            "routing.mode=header table.allowlist=incident",
            headed("snow.table", "incident"),
            "PATCH incident/A",
        ),
        (
            "routing.mode=header table.allowlist=incident",
            headed("snow.table", "sys_user"),
            "does not name a table",
        ),
    ];
    for (keys, record, expected) in cases {
        let request = request(keys, &record).await;
        assert!(request.contains(expected), "{keys} {record}: {request}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_operation_header_takes_precedence_in_every_mode() {
    let a = id(1);
    let record = |key: Option<&str>, value: Option<Value>, operation: &str| {
        let mut record = json!({"headers": {"snow.operation": operation}});
        key.inspect(|key| record["key"] = json!(key));
        value.inspect(|value| record["value"] = value.clone());
        record
    };
    let delete = record(Some(&a), Some(json!({})), "DELETE");
    let cases = [
        (delete.clone(), "DELETE incident/A"),
        (record(Some(&a), Some(json!({})), "put"), "PUT incident/A"),
        (record(Some(&a), None, "PATCH"), "not a struct"),
        (record(None, Some(json!({})), "UPDATE"), "requires a sys_id"),
        (record(Some(&a), None, "merge"), "not a valid operation"),
        (record(Some(&a), None, ""), "header snow.operation"),
    ];
    for keys in ["", "operation.mode=header", "operation.mode=fixed operation.fixed=create"] {
        for (record, expected) in &cases {
            let request = request(keys, record).await;
            assert!(request.contains(expected), "{keys} {record}: {request}");
        }
    }
    assert_eq!(request("operation.header=", &delete).await, "PATCH incident/A {}");
    // A sink that opens a ticket for each rejected DELETE must not delete the row.
    let mut report = delete;
    report["headers"]["snow.source.offset"] = json!("7");
    let ticket = request("operation.mode=fixed operation.fixed=create", &report).await;
    assert_eq!(ticket, "POST incident {}");
}

#[tokio::test(start_paused = true)]
async fn fields_become_columns_as_configured() {
    let cases = [
        ("field.rename=on:active", json!({"on": true}), r#"{"active":"true"}"#),
        ("field.rename=on:active", json!({"on": true, "active": false}), "two fields"),
        ("field.denylist=state", json!({"state": 1, "priority": 2}), r#"{"priority":"2"}"#),
        ("", json!({"due": {"date": "x"}}), "is nested"),
        (
            "nested.behavior=flatten",
            json!({"due": {"date": "x"}, "sys": {"id": "y"}}),
            r#"{"due_date":"x"}"#,
        ),
        ("nested.behavior=stringify", json!({"description": [1]}), r#"{"description":"[1]"}"#),
        ("", json!({"colour": 1}), "incident has no column colour"),
        ("unknown.field.behavior=drop", json!({"colour": 1}), "no fields left"),
        ("unknown.field.behavior=drop", json!({"colour": 1, "state": 2}), r#"{"state":"2"}"#),
        (
            "operation.mode=fixed operation.fixed=create create.identity=derived field.allowlist=sys_id",
            json!({"sys_id": "global"}),
            "PATCH incident/global",
        ),
        ("unknown.field.behavior=passthrough", json!({"colour": 1}), r#"{"colour":"1"}"#),
        ("table=incidnet", json!({"state": 1}), "Invalid table"),
    ];
    for (keys, value, expected) in cases {
        let request = request(keys, &json!({"value": value})).await;
        assert!(request.contains(expected), "{keys} {value}: {request}");
    }
}

#[test]
fn i18_reserved_columns_are_sent_only_when_allowed_and_nulls_as_configured() {
    const NAMES: &[&str] = &[
        "sys_id",
        "sys_created_on",
        "sys_updated_on",
        "sys_mod_count",
        "sys_created_by",
        "sys_updated_by",
        "snow.operation",
        "snow.table",
        "snow.sys_id",
        "number",
        "category",
        "description",
    ];
    let fields = prop::collection::btree_map(select(NAMES), prop::option::of("[a-z]{0,3}"), 0..12);
    let allowed = prop_oneof![Just(Vec::new()), subsequence(NAMES, 1..9)];
    holds(18, (fields, allowed, "omit|clear|reject"), async |(mut fields, allowed, nulls)| {
        let fixed = "sys.id.precedence=key unknown.field.behavior=passthrough";
        let keys = format!("{fixed} null.behavior={nulls} field.allowlist={}", allowed.join(","));
        let request = request(&keys, &json!({"key": id(1), "value": fields})).await;
        fields.retain(|name, _| {
            if allowed.is_empty() { !name.starts_with('s') } else { allowed.contains(name) }
        });
        if nulls == "reject" && fields.values().any(Option::is_none) {
            prop_assert!(request.contains(" is null"), "{request}");
            return Ok(());
        }
        fields.retain(|_, value| value.is_some() || nulls == "clear");
        let body = Map::from_iter(
            fields.into_iter().map(|(name, it)| (name.into(), it.unwrap_or_default().into())),
        );
        prop_assert_eq!(request, format!("PATCH incident/A {}", json!(body)));
        Ok(())
    });
}
