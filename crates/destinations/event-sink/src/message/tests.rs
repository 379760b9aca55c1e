use highwater_connect_data::JsonOptions;
use highwater_connector::TopicPartition;

use super::*;
use crate::encode::decode;

const STREAMED: &str = r#"{"v":1,"g":"07","lane":"pg","pos":"0/1A","i":4,"tv":1}"#;
const SNAPSHOT: &str = r#"{"v":1,"g":"07","pos":"0/1A","i":4,"tv":1}"#;
const SERVICENOW: &str = r#"{"v":1,"g":"07","pos":"12/ab","i":0,"rf":5}"#;
const KEY: &str = r#"{"id":1}"#;

/// Builds a log record. An empty string stands for null.
fn record(hw: &str, key: &str, value: &str) -> LogRecord {
    let bytes = |text: &str| (!text.is_empty()).then(|| Bytes::from(text.to_owned()));
    let headers = bytes(hw).map(|hw| ("hw".to_owned(), hw)).into_iter().collect();
    let from = TopicPartition::new("shop", 0);
    LogRecord { from, offset: 5, timestamp: 9, key: bytes(key), value: bytes(value), headers }
}

fn message(record: LogRecord, topic_id: &str) -> Message {
    let converter = JsonConverter::new(JsonOptions::default()).unwrap();
    let raw = SinkRecord::raw(record.clone());
    let change = decode(&record);
    let content = Content::new((&raw, true), change.as_ref(), topic_id, Format::Record, &converter);
    Message::new(content.unwrap(), &record, order_key(&record, change.as_ref()))
}

fn change(op: &str, table: &str, before: &str) -> String {
    format!(r#"{{"op":"{op}","before":{before},"source":{{"schema":"s","table":"{table}"}}}}"#)
}

#[test]
fn an_id_survives_a_repeat_only_where_the_source_has_a_stable_identity() {
    for (hw, is_stable) in [(STREAMED, true), (SERVICENOW, true), (SNAPSHOT, false), ("", false)] {
        let first = record(hw, KEY, "{}");
        let id = message(first.clone(), "a").id;
        assert_eq!(message(first.clone(), "a").id, id);
        for (again, topic_id) in [
            (LogRecord { offset: 6, ..first.clone() }, "a"),
            (LogRecord { timestamp: 10, ..first.clone() }, "a"),
            (LogRecord { from: TopicPartition::new("shop", 1), ..first.clone() }, "a"),
            (first, "b"),
        ] {
            assert_eq!(message(again, topic_id).id == id, is_stable, "{hw}");
        }
    }
}

#[test]
fn each_part_of_the_identity_changes_the_id() {
    let id = |hw: &str| message(record(hw, KEY, "{}"), "a").id;
    for (old, new) in
        [("07", "08"), ("pg", "p2"), ("1A", "1B"), (":4", ":5"), (":4", r#":4,"part":1"#)]
    {
        assert_ne!(id(&STREAMED.replace(old, new)), id(STREAMED), "{new}");
    }
}

/// Checks that idempotency keys do not change between releases, because receivers store them.
#[test]
fn ids_are_fixed() {
    let ids = [STREAMED, ""].map(|hw| message(record(hw, KEY, "{}"), "a").id);
    assert_eq!(ids, ["msg_slkZKdHa-nYrV2NtM8UnFQ7P", "msg_hW6xQ2lxgzA3BPcHB4HUT6KZ"]);
}

#[test]
fn only_a_change_of_one_known_row_may_overtake() {
    let order = |key, value: &str| message(record(STREAMED, key, value), "a").order_key;
    let row = order(KEY, &change("c", "t", "null"));
    assert!(row.is_some());
    for (op, before) in [("u", "null"), ("u", r#"{"a":2,"id":1}"#), ("d", KEY), ("r", "null")] {
        assert_eq!(order(KEY, &change(op, "t", before)), row, "{op} {before}");
    }

    let wrapped = |json: &str| format!(r#"{{"schema":{{}},"payload":{json}}}"#);
    assert_eq!(order(KEY, &wrapped(&change("c", "t", "null"))), row);
    for other in
        [order(KEY, &change("c", "u", "null")), order("{\"id\":2}", &change("c", "t", "null"))]
    {
        assert!(other.is_some() && other != row);
    }

    for (key, value) in [
        (KEY, change("u", "t", r#"{"id":2}"#)),
        (KEY, change("u", "t", r#"{"a":2}"#)),
        (KEY, change("gap", "t", "null")),
        (KEY, String::new()),
        (KEY, "\0avro".to_owned()),
        ("", change("c", "t", "null")),
        ("", change("t", "t", "null")),
    ] {
        assert_eq!(order(key, &value), None, "{key} {value}");
    }
}

#[test]
fn other_records_are_ordered_by_their_key() {
    let order = |key, value| message(record("", key, value), "a").order_key;
    assert!(order("a", "{}").is_some() && order("a", "{}") == order("a", ""));
    assert_ne!(order("a", "{}"), order("b", "{}"));
    assert_eq!(order("", "{}"), None);
}

#[test]
fn only_json_objects_bypass_the_converters() {
    for (key, value, expected) in [
        (KEY, "{}", true),
        ("", " {}\n", true),
        (KEY, "", true),
        ("1234", "{}", false),
        (KEY, r#"{},"id":"x""#, false),
        (KEY, "\0{}", false),
    ] {
        assert_eq!(is_json(&record("", key, value)), expected, "{key} {value}");
    }
}
