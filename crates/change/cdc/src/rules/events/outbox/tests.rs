use bytes::Bytes;
use highwater_connector::{ColumnStates, STATES_HEADER};
use serde_json::{Value, json};

use super::message::TrailMessage;
use super::*;
use crate::rules::events::simple::tests::description;

fn parse(setting: &Value) -> Result<Outbox, OutboxMistake> {
    Outbox::new(&members_of(&setting.to_string()).unwrap())
}

fn table_outbox() -> Outbox {
    parse(&json!({"table": "outbox"})).unwrap()
}

fn headers() -> Vec<(String, Bytes)> {
    vec![("hw".to_owned(), r#"{"v":1,"g":"07","lane":"pg","pos":"1","i":0,"tv":1}"#.into())]
}

fn envelope(table: &str, op: &str, after: &Value) -> String {
    json!({"op": op, "after": after, "source": {"schema": "s", "table": table}}).to_string()
}

fn event_with(row: &Value, headers: &[(String, Bytes)]) -> Result<OutboxEvent, String> {
    let value = envelope("outbox", "c", row);
    let change = ChangeEvent::decode(0, None, Some(value.as_bytes()), headers).unwrap();
    table_outbox().event_of_row(&change, None)
}

fn event(row: &Value) -> Result<OutboxEvent, String> {
    event_with(row, &headers())
}

#[test]
fn a_payload_keeps_its_text() {
    let document = r#"{"total": 12345678901234567890.10, "note": null, "items": [1, "a"]}"#;
    for (stored, json, bytes) in [
        (json!(document), document, Some(document)),
        (json!("plain"), r#""plain""#, Some("plain")),
        (json!(""), r#""""#, Some("")),
        (json!(null), "null", None),
    ] {
        let payload = event(&json!({"aggregateid": 7, "payload": stored})).unwrap().payload;
        assert_eq!(payload.to_json(), json);
        assert_eq!(payload.into_bytes(), bytes.map(Bytes::from));
    }
}

#[test]
fn a_binary_payload_is_decoded() {
    let table = description(&[("aggregateid", "integer"), ("payload", "bytea")]);
    let headers = headers();
    for (stored, expected) in [
        (json!(r"\x00ff"), Payload::Binary(vec![0, 255])),
        (json!(r"\x"), Payload::Binary(Vec::new())),
        (json!("AP8="), Payload::Binary(vec![0, 255])),
        (json!("***"), Payload::Text("***".to_owned())),
        (json!(null), Payload::Null),
    ] {
        let value = envelope("outbox", "c", &json!({"aggregateid": 7, "payload": stored}));
        let change = ChangeEvent::decode(0, None, Some(value.as_bytes()), &headers).unwrap();
        let event = table_outbox().event_of_row(&change, Some(&table)).unwrap();
        assert_eq!(event.payload, expected, "{stored}");
    }
}

#[test]
fn the_default_columns_are_found_in_upper_case() {
    let row = json!({"ID": 1, "AGGREGATETYPE": "order", "AGGREGATEID": "7", "PAYLOAD": "{}"});
    let event = event(&row).unwrap();
    assert_eq!([event.id.as_deref(), event.aggregate_id.as_deref()], [Some("1"), Some("7")]);
    assert_eq!(table_outbox().topic(&event, "shop").unwrap(), "outbox.event.order");
}

#[test]
fn a_missing_or_unavailable_value_is_an_error() {
    assert!(event(&json!({"payload": "{}"})).unwrap_err().contains("no column aggregateid"));

    let mut headers = headers();
    let states = ColumnStates { unavailable: vec!["payload".into()], ..ColumnStates::default() };
    headers.push((STATES_HEADER.to_owned(), states.encode().into()));
    let error = event_with(&json!({"aggregateid": 1, "payload": "?"}), &headers).unwrap_err();
    assert!(error.contains("lacks the value of payload"), "{error}");
}

#[test]
fn other_tables_need_a_list_and_the_removal_of_events_is_ignored() {
    let headers = headers();
    for (table, op, lists_tables, is_ignored) in [
        ("outbox", "c", false, false),
        ("outbox", "gap", false, false),
        ("outbox", "u", true, true),
        ("outbox", "d", true, true),
        ("outbox", "t", true, true),
        ("my_outbox", "c", false, true),
        ("orders", "d", true, false),
    ] {
        let value = envelope(table, op, &Value::Null);
        let change = ChangeEvent::decode(0, None, Some(value.as_bytes()), &headers).unwrap();
        assert_eq!(table_outbox().ignores(&change, None, lists_tables), is_ignored, "{table} {op}");
    }
}

#[test]
fn a_value_cannot_name_an_own_topic_or_a_placeholder() {
    let outbox = parse(&json!({"table": "outbox", "topic": "shop.{aggregate_type}"})).unwrap();
    let long = "x".repeat(250);
    for (value, expected) in [
        ("order.v1", Some("shop.order.v1")),
        ("a/b {type}é", Some("shop.a_b__type__")),
        ("schema", None),
        ("state", None),
        ("signals", None),
        ("highwater-state.shop-bus", None),
        ("", None),
        (long.as_str(), None),
    ] {
        let row = json!({"aggregatetype": value, "aggregateid": 1, "payload": "{}"});
        let topic = outbox.topic(&event(&row).unwrap(), "other");
        assert_eq!(topic.ok().as_deref(), expected, "{value}");
    }
}

#[test]
fn a_mistake_names_its_member() {
    for (setting, member) in [
        (json!({}), "table"),
        (json!({"table": "a,b"}), "table"),
        (json!({"table": "a", "messages": "b"}), "messages"),
        (json!({"messages": "a,b"}), "messages"),
        (json!({"table": "a", "payload": " "}), "payload"),
        (json!({"table": "a", "topic": "{aggregate_type}"}), "topic"),
        (json!({"table": "a", "topic": "high{type}"}), "topic"),
        (json!({"table": "a", "topic": "highwater.{type}"}), "topic"),
        (json!({"table": "a", "topic": "events.{route}"}), "topic"),
    ] {
        assert_eq!(parse(&setting).unwrap_err().member, member, "{setting}");
    }
    assert_eq!(members_of(r#"{"tabel":"a"}"#), None);
}

#[test]
fn a_message_is_read_like_a_row_or_is_its_own_payload() {
    let outbox = parse(&json!({"messages": "billing"})).unwrap();
    let message = TrailMessage { prefix: b"billing", content: b"", is_transactional: true };
    for (content, aggregate_type, aggregate_id, payload) in [
        (
            &br#"{"aggregatetype":"order","aggregateid":7,"payload":{"n":1}}"#[..],
            "order",
            Some("7"),
            r#"{"n":1}"#,
        ),
        (&br#"{"aggregateid":"a"}"#[..], "billing", Some("a"), r#"{"aggregateid":"a"}"#),
        (&b"\xff\x00"[..], "billing", None, r#""/wA=""#),
    ] {
        let event = outbox.event_of_message(&TrailMessage { content, ..message }).unwrap().unwrap();
        assert_eq!(event.aggregate_type.as_deref(), Some(aggregate_type));
        assert_eq!(event.aggregate_id.as_deref(), aggregate_id);
        assert_eq!(event.payload.to_json(), payload);
    }

    assert_eq!(outbox.event_of_message(&TrailMessage { prefix: b"other", ..message }), Ok(None));
    assert!(outbox.event_of_message(&TrailMessage { is_transactional: false, ..message }).is_err());
}

#[test]
fn only_the_changes_of_its_table_belong_to_an_outbox() {
    let headers = headers();
    for (table, is_own) in [("outbox", true), ("orders", false)] {
        let value = envelope(table, "c", &Value::Null);
        let change = ChangeEvent::decode(0, None, Some(value.as_bytes()), &headers).unwrap();
        assert_eq!(table_outbox().has_change(&change, None), is_own, "{table}");
    }
}

#[test]
fn an_outbox_of_messages_names_no_table_that_it_does_not_get() {
    let outbox = parse(&json!({"messages": "billing"})).unwrap();
    let headers = headers();
    for (code, lists_tables, name) in [
        (CHANGES_REPLACED, false, Some("outbox")),
        ("SKIPPED", false, None),
        ("SKIPPED", true, Some("s.orders")),
    ] {
        let source = json!({"schema": "s", "table": "orders"});
        let value = json!({"op": "gap", "code": code, "source": source}).to_string();
        let gap = ChangeEvent::decode(0, None, Some(value.as_bytes()), &headers).unwrap();
        assert_eq!(outbox.gap_name(&gap, lists_tables), name, "{code}");
    }
}
