//! Formats a Kafka record as one readable line, with terminal control characters escaped.

use std::fmt::Write as _;

use highwater_api::topics::{Record, RecordHeader};
use highwater_cdc::decode::hw_header;
use highwater_connector::{HW_HEADER, Hw};
use highwater_kafka_client::ReadRecord;
use highwater_pipeline_traits::cluster::time_text;
use highwater_pipeline_traits::text::{hex, printable};
use serde_json::{Value, json};

/// Formats a record as text: its offset, timestamp, headers (including the source position), key
/// and value.
pub fn line(topic: &str, partition: i32, record: &ReadRecord) -> String {
    let mut line = format!("{topic}-{partition}@{}", record.offset);
    // Writing to a `String` cannot fail.
    let _ = write!(line, "  {}", time_text(record.timestamp));
    for (name, value) in &record.headers {
        let decoded = (name == HW_HEADER).then(|| Hw::decode(value).ok()).flatten();
        let _ = match decoded {
            Some(hw) => write!(line, "  [{}]", source_position(&hw)),
            None => write!(line, "  {}={}", printable(name.as_bytes()), printable(value)),
        };
    }
    let _ = write!(line, "  key {}", text_or_null(record.key.as_deref()));
    let _ = write!(line, "  value {}", text_or_null(record.value.as_deref()));
    line
}

/// Formats a record as JSON. 64-bit numbers are strings (rule U1).
pub fn object(topic: &str, partition: i32, record: &ReadRecord) -> Value {
    json!(body(topic, partition, record))
}

pub(crate) fn body(topic: &str, partition: i32, record: &ReadRecord) -> Record {
    let (key, key_hex) = text_or_hex(record.key.as_deref());
    let (value, value_hex) = text_or_hex(record.value.as_deref());
    let headers = record.headers.iter().map(|(name, value)| {
        let (value, value_hex) = text_or_hex(Some(value));
        RecordHeader { name: name.clone(), value: value.flatten(), value_hex }
    });
    Record {
        topic: topic.to_owned(),
        partition,
        offset: record.offset.to_string(),
        timestamp: time_text(record.timestamp),
        leader_epoch: record.leader_epoch,
        key,
        key_hex,
        value,
        value_hex,
        headers: headers.collect(),
        source: hw_header(&record.headers).map(|hw| source_position(&hw)),
        ..Default::default()
    }
}

/// Returns bytes as text or null, or else in hexadecimal if they are not UTF-8.
fn text_or_hex(bytes: Option<&[u8]>) -> (Option<Option<String>>, Option<String>) {
    match bytes.map(std::str::from_utf8).transpose() {
        Ok(text) => (Some(text.map(str::to_owned)), None),
        Err(_) => (None, bytes.map(hex)),
    }
}

/// Formats the source database position that a record's `hw` header contains (rule P6).
fn source_position(hw: &Hw) -> String {
    let mut words = Vec::new();
    match &hw.lane {
        Some(lane) => words.push(format!("{lane} {} event {}", hw.position, hw.index)),
        None => words.push(format!("snapshot {} row {}", hw.position, hw.index)),
    }

    if hw.part > 0 {
        words.push(format!("part {}", hw.part));
    }
    if let Some(count) = hw.count {
        words.push(format!("last of {count}"));
    }
    if let Some(xid) = &hw.xid {
        words.push(format!("transaction {xid}"));
    }
    if let Some(time) = hw.commit_time_us {
        words.push(format!("committed {}", time_text(time.div_euclid(1_000))));
    }
    if let Some(version) = hw.table_version {
        words.push(format!("table version {version}"));
    }
    words.push(format!("generation {}", hw.generation));
    printable(words.join(", ").as_bytes())
}

fn text_or_null(bytes: Option<&[u8]>) -> String {
    bytes.map_or_else(|| "null".to_owned(), printable)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use highwater_connector::Generation;

    use super::*;

    fn record() -> ReadRecord {
        let hw = Hw {
            generation: Generation::from_bits(7),
            lane: Some("pg".to_owned()),
            position: "00000000/0000002A".to_owned(),
            index: 3,
            part: 2,
            commit_time_us: Some(1_000_000),
            table_version: Some(1),
            xid: Some("742".to_owned()),
            count: Some(4),
            repeats_from_us: None,
        };
        ReadRecord {
            offset: 17,
            timestamp: 1_500,
            leader_epoch: 0,
            key: Some(Bytes::from_static(b"{\"id\":1}")),
            value: None,
            headers: vec![("hw".to_owned(), hw.encode().into())],
        }
    }

    #[test]
    fn a_record_is_one_readable_line() {
        assert_eq!(
            line("shop", 2, &record()),
            "shop-2@17  1970-01-01T00:00:01.500Z  [pg 00000000/0000002A event 3, part 2, last of 4, \
             transaction 742, committed 1970-01-01T00:00:01.000Z, table version 1, generation \
             0000000000000007]  key {\"id\":1}  value null"
        );
        assert_eq!(object("shop", 2, &record())["offset"], "17");
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(printable(b"a\x1b[2Jb\tc\nd"), "a\\u{1b}[2Jb\\tc\\nd");
        assert_eq!(printable("a\u{202e}b".as_bytes()), "a\\u{202e}b");
        assert_eq!(printable(&[0xff, 0x00]), "0xff00");
        let binary = ReadRecord { value: Some(Bytes::from_static(&[0xff])), ..record() };
        assert_eq!(object("shop", 0, &binary)["value_hex"], "ff");
    }
}
