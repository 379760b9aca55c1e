//! Tests the record writer with an in-memory log.

use std::sync::Arc;

use highwater_connector::{ColumnStates, Generation, OtherKey, Tail};

use super::*;
use crate::task::topics::TopicFacts;
use crate::test_support::source::MemoryWriter;

fn record(kind: RecordKind, value: &str) -> SourceRecord {
    let mut position = SourceOffset::default();
    position.set("at", value);
    SourceRecord {
        kind,
        topic: "shop".into(),
        partition: Some(0),
        key: Some(Bytes::from_static(br#"{"id":7}"#)),
        value: Some(Bytes::from(value.to_owned())),
        other_key: None,
        headers: Vec::new(),
        hw: None,
        states: ColumnStates::default(),
        position: Arc::new(position),
        boundary: true,
        values: None,
    }
}

fn record_writer(writer: &MemoryWriter, limit: usize, facts: TopicFacts) -> RecordWriter {
    let slot = OffsetSlot {
        topic: "offsets".to_owned(),
        key: Bytes::from_static(b"k"),
        mark: GenerationMark { generation: Generation::from_bits(1), fingerprint: String::new() },
    };

    let topics = TaskTopics::fixed([("shop".into(), facts)]);
    let writer = Box::new(writer.clone());
    let sending = ProducerSettings::up_to(limit);
    RecordWriter::new(writer, Contract::AtLeastOnce, Tail::default(), slot, sending, topics)
}

const WIDE: usize = 1 << 20;
const FREE: TopicFacts = TopicFacts { max_message_bytes: None, compacted: false };

#[tokio::test]
async fn table_description_is_acknowledged_before_later_records_are_sent() {
    let writer = MemoryWriter::default();
    let mut record_writer = record_writer(&writer, WIDE, FREE);
    writer.0.lock().unwrap().held = true;

    let description = record_writer.accept(record(RecordKind::TableDescription, "t"));
    let waited = tokio::time::timeout(Duration::from_millis(20), description).await;
    assert!(waited.is_err(), "it went on while the description was in flight");
}

#[tokio::test]
async fn table_description_is_not_sent_while_an_earlier_record_is_in_flight() {
    let writer = MemoryWriter::default();
    let mut record_writer = record_writer(&writer, WIDE, FREE);
    writer.0.lock().unwrap().held = true;
    record_writer.accept(record(RecordKind::Event, "ddl")).await.unwrap();

    let description = record_writer.accept(record(RecordKind::TableDescription, "t"));
    assert!(tokio::time::timeout(Duration::from_millis(20), description).await.is_err());
    assert_eq!(record_writer.tracker.in_flight(), 1);
}

#[tokio::test]
async fn record_above_the_connectors_limit_fails_with_details() {
    let writer = MemoryWriter::default();
    let facts = TopicFacts { max_message_bytes: Some(1_000), ..FREE };
    let mut record_writer = record_writer(&writer, 60, facts);
    let value =
        format!(r#"{{"source":{{"schema":"public","table":"orders"}},"after":"{:80}"}}"#, "");
    let error = record_writer.accept(record(RecordKind::Event, &value)).await.unwrap_err();
    let size = (value.len() + 8).to_string();
    for part in [
        "RECORD_TOO_LARGE",
        "public.orders",
        r#"{"id":7}"#,
        &size,
        "is 60",
        "max.message.bytes is 1000",
    ] {
        assert!(error.to_string().contains(part), "{part} is missing in {error}");
    }
    assert!(writer.0.lock().unwrap().records.is_empty(), "it was sent all the same");
}

#[tokio::test]
async fn record_above_the_topics_limit_fails() {
    let facts = TopicFacts { max_message_bytes: Some(200), ..FREE };
    let mut record_writer = record_writer(&MemoryWriter::default(), 10_000, facts);
    record_writer.accept(record(RecordKind::Event, &"x".repeat(60))).await.unwrap();
    let error =
        record_writer.accept(record(RecordKind::Event, &"x".repeat(190))).await.unwrap_err();
    assert_eq!(error.code, "RECORD_TOO_LARGE");
}

#[tokio::test]
async fn keyless_record_for_a_compacted_topic_fails() {
    let writer = MemoryWriter::default();
    let mut record_writer = record_writer(&writer, WIDE, TopicFacts { compacted: true, ..FREE });
    record_writer.accept(record(RecordKind::Event, "a")).await.unwrap();
    let truncated = r#"{"source":{"schema":"public","table":"orders"},"op":"t"}"#;
    let keyless = SourceRecord { key: None, ..record(RecordKind::Event, truncated) };
    let error = record_writer.accept(keyless).await.unwrap_err();
    assert_eq!(error.code, "RECORD_WITHOUT_KEY");
    assert!(error.what.contains("public.orders") && error.what.contains("topic shop"), "{error}");
    assert_eq!(writer.0.lock().unwrap().records.len(), 1);
}

#[tokio::test]
async fn the_other_key_of_a_row_goes_into_a_header() {
    let writer = MemoryWriter::default();
    let mut record_writer = record_writer(&writer, WIDE, FREE);
    let other_key = Some(OtherKey::New(Bytes::from_static(br#"{"id":8}"#)));
    record_writer
        .accept(SourceRecord { other_key, ..record(RecordKind::Event, "d") })
        .await
        .unwrap();
    let memory = writer.0.lock().unwrap();
    let header = ("__debezium.newkey".into(), Bytes::from_static(br#"{"id":8}"#));
    assert_eq!(memory.records[0].headers, [header]);
}

#[tokio::test]
async fn source_specific_headers_follow_the_common_ones() {
    let writer = MemoryWriter::default();
    let mut record_writer = record_writer(&writer, WIDE, FREE);
    let other_key = Some(OtherKey::Old(Bytes::from_static(b"k")));
    let headers = vec![("cdc.scn", "42".into()), ("cdc.xid", "1.2.3".into())];
    let event = SourceRecord { other_key, headers, ..record(RecordKind::Event, "d") };
    record_writer.accept(event).await.unwrap();
    let memory = writer.0.lock().unwrap();
    let headers: Vec<(&str, &[u8])> =
        memory.records[0].headers.iter().map(|(name, value)| (&**name, &**value)).collect();
    let expected: [(&str, &[u8]); 3] =
        [("__debezium.oldkey", b"k"), ("cdc.scn", b"42"), ("cdc.xid", b"1.2.3")];
    assert_eq!(headers, expected);
}

#[tokio::test]
async fn explicit_offset_waits_for_records_in_flight() {
    let writer = MemoryWriter::default();
    let mut record_writer = record_writer(&writer, WIDE, FREE);
    record_writer.accept(record(RecordKind::Event, "a")).await.unwrap();
    record_writer.store_explicit(SourceOffset::default()).await.unwrap();
    let memory = writer.0.lock().unwrap();
    assert_eq!(memory.offsets[0].0, 1, "the offset record went before the record");
}

#[tokio::test]
async fn no_offset_is_stored_after_a_failed_offset_write() {
    let writer = MemoryWriter::default();
    let mut record_writer = record_writer(&writer, WIDE, FREE);
    record_writer.accept(record(RecordKind::Event, "a")).await.unwrap();
    record_writer.settle().await.unwrap();
    writer.0.lock().unwrap().offsets_fail = true;
    let error = record_writer.store().await.unwrap_err();
    assert_eq!(
        (error.code, error.retry),
        ("LOG_WRITE_FAILED", highwater_connector::Retry::Backoff)
    );

    writer.0.lock().unwrap().offsets_fail = false;
    record_writer.accept(record(RecordKind::Event, "b")).await.unwrap();
    record_writer.settle().await.unwrap();
    assert!(record_writer.store().await.unwrap().is_none());
    assert!(record_writer.stored().is_none());
    assert!(record_writer.store_explicit(SourceOffset::default()).await.is_err());
}
