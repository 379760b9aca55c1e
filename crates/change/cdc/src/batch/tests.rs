//! Tests the decoder on records in the sources' format, and on damaged ones.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, Dialect, LogRecord, Receipt, STATES_HEADER, SinkContext, SinkRecord,
    TableDescription, TopicPartition,
};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::apply::Cell;
use crate::decode::hw_header;

const UPDATE: &str = concat!(
    r#"{"before":{"id":10},"after":{"id":-1.5e3,"a":"x\"y\\\né"},"source":{"connector":"postgresql","#,
    r#""name":"n","ts_ms":17,"db":"d1","sequence":"[\"11\",\"2\"]","schema":"s","table":"t","lsn":90},"#,
    r#""transaction":{"id":"7:a"},"op":"u","ts_ms":23}"#
);

/// A schema topic that counts its reads.
struct SchemaTopic {
    descriptions: Vec<TableDescription>,
    reads: AtomicUsize,
}

#[async_trait]
impl SinkContext for SchemaTopic {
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
        self.reads.fetch_add(1, Ordering::Relaxed);
        Ok(self.descriptions.clone())
    }
}

/// Describes a version of `s.t`, whose key is its column `id`, if it has one.
fn description(version: u32, names: &[&str]) -> TableDescription {
    let column = |name: &&str| highwater_connector::Column {
        name: (*name).to_owned(),
        key: *name == "id",
        ..Default::default()
    };
    let columns = names.iter().map(column).collect();
    TableDescription { table: "s.t".to_owned(), version, columns, ..TableDescription::default() }
}

fn hw(generation: u8, version: u32) -> bytes::Bytes {
    let mut hw =
        hw_header(&[("hw".to_owned(), r#"{"v":1,"g":"01","pos":"1","i":0}"#.into())]).unwrap();
    hw.generation = format!("{generation:02}").parse().unwrap();
    hw.table_version = Some(version);
    hw.commit_time_us = Some(5);
    let mut header = Vec::new();
    hw.write_with(None, &mut header);
    header.into()
}

fn record(value: &str) -> LogRecord {
    LogRecord {
        from: TopicPartition::new("n", 0),
        offset: 0,
        timestamp: 0,
        key: None,
        value: Some(value.to_owned().into()),
        headers: vec![("hw".to_owned(), hw(1, 1))],
    }
}

fn change_record(op: &str, before: &str, after: &str) -> LogRecord {
    let source = r#"{"connector":"oracle","name":"n","schema":"s","table":"t"}"#;
    record(&format!(r#"{{"before":{before},"after":{after},"source":{source},"op":"{op}"}}"#))
}

/// Returns the result of a future that only reads a [`SchemaTopic`], which never waits.
fn at_once<T>(future: impl Future<Output = T>) -> T {
    let mut context = Context::from_waker(Waker::noop());
    let Poll::Ready(result) = pin!(future).poll(&mut context) else { unreachable!() };
    result
}

/// A decoder with its schema topic.
struct Sink {
    decoder: TrailDecoder,
    topic: SchemaTopic,
}

impl Sink {
    fn new(descriptions: impl Into<Vec<TableDescription>>) -> Self {
        let topic = SchemaTopic { descriptions: descriptions.into(), reads: AtomicUsize::new(0) };
        Self { decoder: TrailDecoder::new("gone"), topic }
    }

    fn with_columns(names: &[&str]) -> Self {
        Self::new([description(1, names)])
    }

    fn decode_similar(&mut self, record: &LogRecord) -> Option<TableChange> {
        self.decoder.decode_similar(record, &hw_header(&record.headers).unwrap())
    }

    fn decode(&mut self, record: &LogRecord) -> Option<TableChange> {
        if let Some(change) = self.decode_similar(record) {
            return Some(change);
        }
        at_once(self.decoder.decode(&self.topic, record)).unwrap().ok()
    }

    /// Returns the rows of a record as `old -> new`, with `_` for a missing value, or their error.
    fn rows(&mut self, record: &LogRecord) -> String {
        let change = self.decode(record).unwrap();
        let rows = match change.rows(|value| value.text) {
            Ok(rows) => rows,
            Err(reason) => return reason.to_owned(),
        };
        let show = |cell| match cell {
            Cell::Missing => "_",
            Cell::Null => "NULL",
            Cell::Text(text) => text,
        };
        let [before, after] = [rows.before, rows.after]
            .map(|row| Vec::from_iter(row.into_iter().flatten().map(show)));
        format!("{} -> {}", before.join(","), after.join(","))
    }
}

#[test]
fn only_rows_times_and_positions_may_differ_from_a_pattern() {
    let is_similar = |from, to| {
        assert!(UPDATE.contains(from), "{from}");
        let mut sink = Sink::with_columns(&["id", "a"]);
        sink.decode(&record(UPDATE)).unwrap();
        sink.decode_similar(&record(&UPDATE.replace(from, to))).is_some()
    };
    for (from, to) in [(r#"{"id":10}"#, "null"), ("17", "42"), ("11", "f0"), ("7:a", "b:3")] {
        assert!(is_similar(from, to), "{to}");
    }
    for (from, to) in [("d1", "d2"), (r#""u""#, r#""d""#), (r#""t""#, r#""a""#), ("90", "9a")] {
        assert!(!is_similar(from, to), "{to}");
    }
}

#[test]
fn the_topic_the_generation_the_version_the_states_and_a_row_id_rule_out_a_pattern() {
    let mut sink = Sink::with_columns(&["id", "a"]);
    sink.decode(&record(UPDATE)).unwrap();
    assert!(sink.decode_similar(&record(UPDATE)).is_some());

    let edits: [fn(&mut LogRecord); 5] = [
        |it| it.from = TopicPartition::new("other", 0),
        |it| it.headers[0].1 = hw(2, 1),
        |it| it.headers[0].1 = hw(1, 2),
        |it| it.headers.push((STATES_HEADER.to_owned(), r#"{"unchanged":["a"]}"#.into())),
        |it| it.key = Some(r#"{"ROWID":"A"}"#.into()),
    ];
    for edit in edits {
        let mut other = record(UPDATE);
        edit(&mut other);
        assert!(sink.decode_similar(&other).is_none(), "{other:?}");
    }
}

#[test]
fn a_generation_has_its_own_descriptions_and_reads_them_once() {
    let first = change_record("c", "null", r#"{"id":1}"#);
    let mut second = first.clone();
    second.headers[0].1 = hw(2, 1);

    let mut sink = Sink::with_columns(&["id"]);
    assert_eq!(sink.rows(&first), " -> 1");
    sink.topic.descriptions = vec![description(1, &["a", "id"])];
    for _ in 0..2 {
        assert_eq!(sink.rows(&second), " -> _,1");
        assert_eq!(sink.rows(&first), " -> 1");
    }
    assert_eq!(sink.topic.reads.into_inner(), 2);
}

#[test]
fn a_bad_row_keeps_its_table() {
    let mut sink = Sink::with_columns(&["id"]);
    for image in ["[]", "[{}]", "1", r#""a""#, r#"{"id":"\ud800"}"#] {
        let bad = change_record("c", "null", image);
        assert_eq!(sink.rows(&bad), "a row image is not a JSON object of valid text", "{image}");
        assert!(sink.decode(&bad).unwrap().table().is_some());
    }
    assert_eq!(sink.rows(&change_record("c", "null", r#"{"b":1}"#)), "column b is not described");
}

#[test]
fn a_writer_finds_the_description_that_follows_a_mark() {
    let mut sink = Sink::new([]);
    let mark = sink.decode(&change_record("t", "null", "null")).unwrap();
    assert_eq!((mark.event(), mark.dialect()), (TableEvent::Truncate, Some(Dialect::Oracle)));

    sink.topic.descriptions = vec![description(1, &["id"]), description(2, &["id"])];
    let named = at_once(Descriptions::default().named_by(&sink.topic, "n", &mark));
    let present = at_once(Descriptions::default().present(&sink.topic, "n", &mark));
    assert_eq!([named, present].map(|found| found.unwrap().unwrap().version), [1, 1]);
}

#[test]
fn only_a_mark_takes_the_newest_version_in_place_of_its_own() {
    let mut sink = Sink::new([description(2, &["id"]), description(3, &["id"])]);
    let mut version_of = |record| {
        let change = sink.decode(&record).unwrap();
        let found = at_once(Descriptions::default().present(&sink.topic, "n", &change));
        found.unwrap().map(|description| description.version)
    };
    assert_eq!(version_of(change_record("t", "null", "null")), Some(3));
    assert_eq!(version_of(change_record("c", "null", r#"{"id":1}"#)), None);
}

#[test]
fn a_record_that_names_no_version_reads_no_description() {
    let mut mark = change_record("t", "null", "null");
    mark.headers[0].1 = r#"{"v":1,"g":"01","pos":"1","i":0}"#.into();

    let mut sink = Sink::with_columns(&["id"]);
    assert!(sink.decode(&mark).unwrap().table().is_none());
    assert_eq!(sink.topic.reads.into_inner(), 0);
}

#[test]
fn the_value_of_an_excluded_column_is_dropped() {
    let mut table = description(1, &["id", "secret", "a"]);
    table.columns[1].id = Some("2".to_owned());
    let hidden = json!([{ "id": "2", "name": "secret", "is_excluded": true }]);
    table.identity.hidden = serde_json::from_value(hidden).unwrap();

    let row = change_record("c", "null", r#"{"id":1,"secret":"x","a":2}"#);
    assert_eq!(Sink::new([table]).rows(&row), " -> 1,2");
}

#[test]
fn a_row_id_is_the_last_column_of_a_table_without_a_key() {
    let mut update = change_record("u", r#"{"a":"x\n"}"#, r#"{"a":null}"#);
    update.key = Some(r#"{"ROWID":"A\/B"}"#.into());
    assert_eq!(Sink::with_columns(&["a"]).rows(&update), "x\n,A/B -> NULL,A/B");
}

#[test]
fn an_update_without_rows_has_its_key_as_the_old_row() {
    let mut update = change_record("u", "null", "null");
    update.key = Some(r#"{"id":7}"#.into());
    assert_eq!(Sink::with_columns(&["id", "a"]).rows(&update), "7,_ -> ");
}

#[test]
fn no_placeholder_remains_in_a_row() {
    let placeholders = [
        "gone",
        r"\\x676f6e65",
        "__debezium_unavailable_value",
        "__cdc_unavailable_value",
        "X19jZGNfdW5hdmFpbGFibGVfdmFsdWU=",
    ];
    for placeholder in placeholders {
        let lacking = format!(r#"{{"id":1,"a":"{placeholder}"}}"#);
        let whole = r#"{"id":1,"a":"x"}"#;
        for (before, after, expected) in
            [(whole, &*lacking, "1,x -> 1,_"), (&*lacking, whole, "1,_ -> 1,x")]
        {
            let mut update = change_record("u", before, after);
            update.headers.push((STATES_HEADER.to_owned(), r#"{"unavailable":["a"]}"#.into()));
            assert_eq!(Sink::with_columns(&["id", "a"]).rows(&update), expected, "{placeholder}");
        }
    }
}

#[test]
fn a_destination_gets_its_own_order_of_columns() {
    let insert = change_record("c", "null", r#"{"id":1,"a":"x","b":2}"#);
    let change = Sink::with_columns(&["id", "a", "b"]).decode(&insert).unwrap();
    let positions = change.table().unwrap().positions(&["b", "other", "a"].map(str::to_owned));

    let rows = change.rows_in(&positions, |value| value.json).unwrap();
    assert_eq!(rows.after.unwrap(), [Cell::Text("2"), Cell::Missing, Cell::Text(r#""x""#)]);
}

proptest! {
    #![proptest_config(highwater_testkit::config(2_000))]

    #[test]
    fn the_cells_are_those_that_serde_wrote(row in prop::collection::btree_map(".*", prop_oneof![
        any::<Option<String>>().prop_map(|text| json!(text)),
        any::<f64>().prop_map(|number| json!(number)),
        any::<bool>().prop_map(|flag| json!(flag)),
    ], 0..5)) {
        let cell = |value: &Value| match value {
            Value::Null => Cell::Null,
            Value::String(text) => Cell::Text((value.to_string(), text.clone())),
            other => Cell::Text((other.to_string(), other.to_string())),
        };
        let expected = Some(row.values().map(cell).collect());

        // The second record of each pair matches the pattern of the first.
        let mut sink = Sink::with_columns(&Vec::from_iter(row.keys().map(String::as_str)));
        for json in [serde_json::to_string(&row)?, serde_json::to_string_pretty(&row)?] {
            let change = sink.decode(&change_record("u", &json, &json)).unwrap();
            let rows = change.rows(|value| (value.json.to_owned(), value.text.to_owned())).unwrap();
            prop_assert_eq!(&rows.before, &expected);
            prop_assert_eq!(&rows.after, &expected);
        }
    }

    #[test]
    fn a_damaged_record_is_decoded_as_if_it_were_the_first(
        at in 0..UPDATE.find("source").unwrap(),
        removed in 0..3_usize,
        inserted in r#"[-0-9a-fntuE.,:" {}\[\\\n]{0,2}|null|true|\\u00e9|"(id|a|b)":(null|"c"|1),"#,
    ) {
        let range = UPDATE.floor_char_boundary(at)..UPDATE.floor_char_boundary(at + removed);
        let mut text = UPDATE.to_owned();
        text.replace_range(range, &inserted);
        let decode_last = |values: &[&str]| {
            let mut sink = Sink::with_columns(&["id", "a"]);
            let last = values.iter().map(|value| sink.decode(&record(value))).collect::<Vec<_>>().pop()??;
            Some(format!("{:?} {:?}", last.operation(), last.rows(|value| value)))
        };
        prop_assert_eq!(decode_last(&[UPDATE, &text]), decode_last(&[&text]));
    }
}
