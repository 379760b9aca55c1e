//! Tests that the record decoders follow the stated value format, and do not panic on any input.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::FutureExt as _;
use highwater_cdc::decode::hw_header;
use highwater_connect_data::{JsonConverter, JsonOptions};
use highwater_connector::{
    ConnectorError, LogRecord, Receipt, SinkContext, SinkRecord, TableDescription, TopicPartition,
};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

use super::ChangeDecoder;
use crate::error::code;
use crate::shared::settings::Settings;

/// A test context that provides the description of one table, with the key `id` and the binary
/// column `a`.
pub(super) struct Log;

#[async_trait]
impl SinkContext for Log {
    fn rewind(&self, _: &TopicPartition, _: i64) {}

    fn request_commit(&self) {}

    async fn report(&self, _: &SinkRecord, error: ConnectorError) -> Result<(), ConnectorError> {
        Err(error)
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    async fn publish(&self, _: &[Receipt]) -> Result<(), ConnectorError> {
        Ok(())
    }

    async fn table_descriptions(&self, _: &str) -> Result<Vec<TableDescription>, ConnectorError> {
        let columns = [("id", "integer"), ("a", "blob")].map(|(name, kind)| {
            json!({ "name": name, "source_type": kind, "json_type": "string", "nullable": true, "key": name == "id" })
        });
        let table = json!({ "table": "s.t", "version": 1, "from_position": "", "from_index": 0, "columns": columns });
        Ok(vec![serde_json::from_value(table).unwrap()])
    }
}

const SETTINGS: [&[(&str, &str)]; 7] = [
    &[],
    &[("write.mode", "history")],
    &[("write.mode", "soft_delete")],
    &[("write.mode", "history"), ("primary.key.mode", "kafka")],
    &[("primary.key.mode", "kafka"), ("delete.enabled", "false")],
    &[("primary.key.mode", "record_value"), ("field.exclude.list", "a")],
    &[("primary.key.fields", "a"), ("insert.mode", "update")],
];

/// Each Connect type, with the logical types that it can have.
const TYPES: [(&str, &[&str]); 5] = [
    ("int32", &["time.Date", "time.Time"]),
    (
        "int64",
        &[
            "time.Date",
            "time.Timestamp",
            "time.MicroTimestamp",
            "time.NanoTimestamp",
            "time.NanoTime",
        ],
    ),
    ("bytes", &["data.Bits", "data.VariableScaleDecimal"]),
    ("string", &["time.IsoDate", "time.ZonedTimestamp", "data.Json"]),
    ("double", &["time.MicroDuration"]),
];

pub(super) fn settings(extra: &[(&str, &str)]) -> Settings {
    let values = extra.iter().chain(&[("connection.url", "postgres://u@h/d")]);
    let values = values.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Settings::new(&crate::shared::settings::keys::highwater().parse(&values, &[]).unwrap(), false)
        .unwrap()
}

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<i32>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        select(vec![i64::MIN, i64::MAX, 0]).prop_map(Value::from),
        r#"__debezium_unavailable_value|([A-Za-z0-9+/]{4}){0,3}|["\\é\x00 Z]{0,4}"#
            .prop_map(Value::from),
    ];
    leaf.prop_recursive(2, 6, 3, |inner| prop::collection::vec(inner, 0..3).prop_map(Value::from))
}

fn row() -> impl Strategy<Value = Value> {
    let fields =
        prop::collection::vec((select(vec!["id", "a", "id", "a", "ROWID", ""]), value()), 0..3);
    prop_oneof![4 => fields.prop_map(Value::from_iter), 1 => Just(Value::Null), 1 => value()]
}

fn envelope() -> impl Strategy<Value = String> {
    let op =
        select(vec!["c", "r", "u", "u", "d", "t", "gap", "snapshot_begin", "snapshot_end", "x"]);
    let connector = select(vec!["postgresql", "mysql", "oracle", ""]);
    (row(), row(), op, connector, value()).prop_map(|(before, after, op, connector, odd)| {
        let source = json!({
            "connector": connector, "name": "n", "db": "s", "schema": "s", "table": "t",
            "lsn": odd, "pos": odd, "ts_ms": odd,
        });
        format!(r#"{{"before":{before},"after":{after},"source":{source},"op":"{op}"}}"#)
    })
}

/// Returns a strategy that generates records with a Connect schema and without a change envelope.
fn typed() -> impl Strategy<Value = String> {
    (select(&TYPES[..]), any::<prop::sample::Index>(), value(), value()).prop_map(
        |((kind, names), name, size, item)| {
            let name = format!("io.debezium.{}", name.get(names));
            let parameters = json!({ "length": size.to_string() });
            let field =
                json!({ "field": "a", "type": kind, "name": name, "parameters": parameters });
            json!({ "schema": { "type": "struct", "fields": [field] }, "payload": { "a": item } })
                .to_string()
        },
    )
}

fn log_record() -> impl Strategy<Value = LogRecord> {
    let text = prop_oneof![6 => envelope(), 2 => typed(), 1 => row().prop_map(|it| it.to_string())];
    let names = || prop::collection::vec(select(vec!["id", "a", "b"]), 0..3);
    let states = prop::option::of((names(), names()));
    (row(), prop::option::weighted(0.9, text), any::<bool>(), states).prop_map(
        |(key, value, has_hw, states)| {
            let hw = r#"{"v":1,"g":"0000000000000001","pos":"1","i":0,"tv":1}"#.to_owned();
            let states =
                states.map(|(a, b)| json!({ "unchanged": a, "unavailable": b }).to_string());
            let headers = [("hw", has_hw.then_some(hw)), ("hw.states", states)];
            let headers = headers
                .into_iter()
                .filter_map(|(name, it)| Some((name.to_owned(), Bytes::from(it?))));
            LogRecord {
                from: TopicPartition::new("n", 0),
                offset: 0,
                timestamp: 0,
                key: Some(key.to_string().into()),
                value: value.map(Bytes::from),
                headers: headers.collect(),
            }
        },
    )
}

/// Converts a log record into the record that the worker would give to the sink. Returns `None` if
/// the converter rejects it.
fn converted(original: LogRecord) -> Option<SinkRecord> {
    if ChangeDecoder::reads_raw(&original) {
        return Some(SinkRecord::raw(original));
    }
    as_values(original)
}

fn as_values(original: LogRecord) -> Option<SinkRecord> {
    let read = |bytes: Option<&[u8]>| {
        let schemas_enable =
            bytes.is_some_and(|it| memchr::memmem::find(it, b"\"payload\"").is_some());
        let converter =
            JsonConverter::new(JsonOptions { schemas_enable, ..JsonOptions::default() });
        converter.unwrap().to_connect(bytes).ok()
    };
    let key = read(original.key.as_deref())?;
    let value = read(original.value.as_deref())?;
    Some(SinkRecord {
        topic: Arc::clone(&original.from.topic),
        original,
        key,
        value,
        headers: Vec::new(),
    })
}

/// Returns an insert whose `hw` header and envelope end with the given members.
fn insert(header_end: &str, envelope_end: &str) -> LogRecord {
    let hw = format!(r#"{{"v":1,"g":"0000000000000001","pos":"1","i":0,"tv":1{header_end}}}"#);
    let source = r#"{"connector":"postgresql","name":"n","schema":"s","table":"t"}"#;
    let value = format!(
        r#"{{"before":null,"after":{{"id":1,"a":"ts_ns"}},"source":{source},"op":"c"{envelope_end}}}"#
    );
    LogRecord {
        from: TopicPartition::new("n", 0),
        offset: 0,
        timestamp: 0,
        key: Some(r#"{"id":1}"#.into()),
        value: Some(value.into()),
        headers: vec![("hw".to_owned(), hw.into())],
    }
}

#[test]
fn each_record_of_a_mixed_trail_is_read_in_its_own_format() {
    let settings = settings(&[]);
    let mut decoder = ChangeDecoder::new(&settings);
    let mut shape_of = |record: SinkRecord| {
        let hw = hw_header(&record.original.headers);
        let decoded = decoder.decode((&settings, &Log), &record, hw.as_ref()).now_or_never();
        decoded.unwrap().unwrap().change.unwrap().shape
    };
    let described = shape_of(SinkRecord::raw(insert("", "")));
    for (header_end, envelope_end, is_source) in [
        (r#","vf":"source""#, "", true),
        (r#","vf":"source""#, r#","ts_ns":1"#, true),
        (r#","vf":"debezium""#, "", false),
        ("", r#","ts_ns":1"#, false),
        ("", "", true),
    ] {
        let record = insert(header_end, envelope_end);
        assert_eq!(ChangeDecoder::reads_raw(&record), is_source, "{record:?}");
        // A sink with transforms receives Connect values in either format.
        for received in [converted(record.clone()), as_values(record.clone())] {
            let is_same_shape = Arc::ptr_eq(&shape_of(received.unwrap()), &described);
            assert_eq!(is_same_shape, is_source, "{record:?}");
        }
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(1_000))]

    #[test]
    fn any_record_is_a_whole_row_or_a_bad_record(
        extra in select(&SETTINGS[..]),
        records in prop::collection::vec(log_record(), 1..6),
    ) {
        let settings = settings(extra);
        let mut decoder = ChangeDecoder::new(&settings);
        for record in records.into_iter().filter_map(converted) {
            let hw = hw_header(&record.original.headers);
            match decoder.decode((&settings, &Log), &record, hw.as_ref()).now_or_never().unwrap() {
                Err(error) => prop_assert_eq!(error.code, code::RECORD),
                Ok(decoded) => {
                    let Some(change) = decoded.change else { continue };
                    let Some(row) = change.action.row() else { continue };
                    prop_assert_eq!(row.len(), change.shape.columns.len());
                    prop_assert_eq!(change.shape.key_text(row).is_empty(), change.shape.record_key.is_empty());
                }
            }
        }
    }
}
