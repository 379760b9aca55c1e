//! Fuzz targets: one function per parser, run by `testing/fuzz` (rule T5 in
//! `internals/invariants.md`).
//!
//! Each target accepts arbitrary bytes. A panic, or a large allocation for a small input, is a bug.

use bytes::Bytes;
use highwater_cdc::decode::DedupState;
use highwater_cdc::rules::shape::{DestinationShape, ShapeSpec, TableShapeSpec};
use highwater_cdc::rules::{Lineage, Masks, Rules, typed_value, warnings};
use highwater_cdc::sql::{Syntax, tokens};
use highwater_connector::{Column, HW_HEADER, STATES_HEADER, TableDescription};
use highwater_kafka_client::ReadRecord;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::position::query::ConnectionRequest;
use crate::position::token::{self, Sealer};
use crate::registry::store;
use crate::resource::qos::QualityOfService;
use crate::resource::{Resource, is_stream_name, merge};
use crate::source::log::{TopicPartition, decode};

/// A fuzz target's name and function.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// All fuzz targets of this crate.
pub const ENTRIES: &[FuzzEntry] = &[
    ("position-token", token),
    ("position-body", body),
    ("stream-begin", begin),
    ("stream-resource", resource),
    ("stream-patch", patch),
    ("row-condition", row_condition),
    ("sql-tokens", sql_tokens),
    ("stream-record", stored),
    ("trail-record", record),
    ("column-value", column_value),
];

fn token(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let sealer = Sealer::new("stream", &TopicPartition::first("topic"), Uuid::nil());
    // The fuzzer does not know the key, so any token that opens must be a genuine one.
    if let Ok((position, dedup)) = sealer.open(text) {
        assert_eq!(sealer.seal(&position, &dedup), text);
    }
}

/// Fuzzes the decoder for the decrypted content of a resume token.
fn body(input: &[u8]) {
    let Some((position, dedup)) = token::decode(input) else { return };
    let mut body = Vec::new();
    token::write_body(&mut body, &position, &dedup);
    assert_eq!(token::decode(&body), Some((position, dedup.clone())));
    let sealer = Sealer::new("stream", &TopicPartition::first("topic"), Uuid::nil());
    let token = sealer.seal(&position, &dedup);
    if token.len() <= token::MAX_TOKEN_BYTES {
        assert!(matches!(sealer.open(&token), Ok(opened) if opened == (position, dedup)));
    }
}

/// Fuzzes the connection query string: `name=value` pairs joined by `&`.
fn begin(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let pair = |text: &str| {
        let (name, value) = text.split_once('=').unwrap_or((text, ""));
        (name.to_owned(), value.to_owned())
    };
    let pairs: Vec<_> = text.split('&').map(pair).collect();
    let _ = ConnectionRequest::parse(&pairs, QualityOfService::AtMostOnce);
}

fn resource(input: &[u8]) {
    let _ = is_stream_name(&String::from_utf8_lossy(input));
    let Ok(value) = serde_json::from_slice::<Value>(input) else { return };
    round_trip(&value);
}

/// Checks that a valid stream configuration is unchanged after it is serialized to JSON and parsed
/// again.
fn round_trip(value: &Value) {
    let Ok(resource) = Resource::parse(value) else { return };
    let again = Resource::parse(&resource.to_json());
    assert!(matches!(&again, Ok(again) if *again == resource), "{again:?}");
    let _ = resource.contract();
}

/// Fuzzes merge patches. The input is a resource and a patch, one per line.
fn patch(input: &[u8]) {
    let mut lines = input.splitn(2, |byte| *byte == b'\n');
    let mut value = || serde_json::from_slice::<Value>(lines.next().unwrap_or_default()).ok();
    let (Some(mut target), Some(patch)) = (value(), value()) else { return };
    merge(&mut target, &patch);
    round_trip(&target);
}

/// Fuzzes the parser of the stream definitions that are stored in the state topic.
fn stored(input: &[u8]) {
    let _ = store::parse_stream("stream", &read(Some(input), Vec::new()));
}

/// Fuzzes the decoder of change records. The input has the `hw` header on its first line and the
/// `hw.states` header on its second. The rest is the record's value.
fn record(input: &[u8]) {
    let parts: Vec<&[u8]> = input.splitn(3, |byte| *byte == b'\n').collect();
    let mut headers = Vec::new();
    for (name, part) in [HW_HEADER, STATES_HEADER].into_iter().zip(&parts) {
        if !part.is_empty() {
            headers.push((name.to_owned(), Bytes::copy_from_slice(part)));
        }
    }
    let record = read(parts.get(2).copied(), headers);
    let Ok(change) = decode(&record) else { return };
    let _ = (change.qualified_table(), change.table_key(), change.commit_time_us());
    let mut dedup = DedupState::default();
    dedup.advance(&change.hw);
    let _ = dedup.is_duplicate(&change.hw);
}

/// Fuzzes typed values and comparisons. The input is a column type, a line break and a value.
fn column_value(input: &[u8]) {
    let input = String::from_utf8_lossy(input);
    let Some((source_type, text)) = input.split_once('\n') else { return };
    if let Some(typed) = typed_value(source_type, &json!(text).to_string()) {
        assert!(serde_json::from_str::<serde::de::IgnoredAny>(&typed).is_ok(), "{typed}");
    }
    let column = Column { name: "a".into(), source_type: source_type.into(), ..Column::default() };
    let mut lineage = Lineage::default();
    lineage.add(TableDescription { columns: vec![column], ..Default::default() }.into());
    let rules = json!([{"action": "include", "filter": {"where": {"a": {"lt": text}}}}]);
    let _ =
        warnings(&Rules::from_json(&rules).unwrap_or_default(), &Masks::default(), &lineage.all());
}

/// Checks that the tokens of every dialect cover the text exactly.
fn sql_tokens(input: &[u8]) {
    let sql = String::from_utf8_lossy(input);
    for syntax in
        [Syntax::PORTABLE, Syntax::POSTGRES, Syntax::MYSQL, Syntax::ORACLE, Syntax::SQL_SERVER]
    {
        let mut joined = String::new();
        for token in tokens(&sql, syntax) {
            assert!(!token.text.is_empty() && token.value().len() <= token.text.len());
            joined += token.text;
        }
        assert_eq!(joined, sql);
    }
}

/// Fuzzes a destination's `where`: its parser, its type checks and its evaluation.
fn row_condition(input: &[u8]) {
    const ROW: [(&str, &str, &str); 7] = [
        ("a", "text", "x"),
        ("b", "numeric", "-10.50"),
        ("c", "timestamp with time zone", "2026-07-13 04:00:00+00"),
        ("d", "boolean", "true"),
        ("e", "jsonb", r#"{"k": "1"}"#),
        ("f", "text[]", r#"[0:2]={x,NULL,"y \"z"}"#),
        ("g", "character(3)", "x  "),
    ];

    let condition = Some(String::from_utf8_lossy(input).into_owned());
    let rules = TableShapeSpec { condition, ..TableShapeSpec::default() };
    let Ok(shape) = DestinationShape::new(ShapeSpec([("t".into(), rules)].into()), None) else {
        return;
    };

    let columns = ROW.map(|(name, source_type, _)| Column {
        name: name.into(),
        source_type: source_type.into(),
        // An OID marks the column as one of PostgreSQL's.
        type_id: "25:-1".into(),
        ..Column::default()
    });
    let table =
        TableDescription { table: "s.t".into(), columns: columns.into(), ..Default::default() };
    if let Ok(Some(bound)) = shape.bind(&Lineage::default(), &table, &[]) {
        let value = |name: &str| ROW.iter().find(|column| column.0 == name).map(|column| column.2);
        // As in the source, the cast of a JSON member fails if the member is of another type.
        let has_member = bound.tested_columns().contains(&"e");
        let is_decided = bound.matches(value).is_ok();
        assert!(is_decided || has_member, "an accepted condition must decide a valid row");
    }
}

fn read(value: Option<&[u8]>, headers: Vec<(String, Bytes)>) -> ReadRecord {
    ReadRecord {
        offset: 5,
        timestamp: 1_700_000_000_000,
        leader_epoch: 0,
        key: None,
        value: value.map(Bytes::copy_from_slice),
        headers,
    }
}
