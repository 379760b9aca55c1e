//! Converts a source's record into a log record, and builds the errors for records that cannot be
//! written.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use highwater_connector::remedy::{Action, RESTART_CONNECTOR};
use highwater_connector::text::row_data;
use highwater_connector::{
    ConnectorError, ErrorKind, HW_HEADER, Hw, OtherKey, Position, STATES_HEADER, SourceRecord,
    ValueFormat, advice,
};
use highwater_kafka_client::OutgoingRecord;

use crate::config::keys;

/// Bytes that a record needs in addition to its key, value and headers: lengths, deltas and the
/// batch header.
const RECORD_OVERHEAD: usize = 128;

const USUAL_HW_BYTES: usize = 256;

/// Error code for a record without a key, which a compacted topic rejects.
pub(crate) const WITHOUT_KEY: &str = "RECORD_WITHOUT_KEY";

/// The size limits of a record, from the connector and from the topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RecordLimit {
    /// The connector's limit, in bytes.
    pub(crate) connector: usize,
    /// The topic's `max.message.bytes`, if the broker reports it.
    pub(crate) topic: Option<usize>,
}

impl RecordLimit {
    pub(crate) fn admits(&self, size: usize) -> bool {
        size <= self.connector && self.topic.is_none_or(|topic| size + RECORD_OVERHEAD <= topic)
    }
}

/// A log record, with the `hw` header and position that the offset tracker needs.
pub(crate) type Prepared = (OutgoingRecord, Option<Hw>, Arc<dyn Position>);

/// Buffers that are reused for the headers of successive records.
#[derive(Default)]
pub(crate) struct HeaderBuffers {
    list: Vec<(Cow<'static, str>, Bytes)>,
    hw: BytesMut,
    /// The format that each `hw` header states.
    pub(super) value_format: Option<ValueFormat>,
}

impl HeaderBuffers {
    /// Converts a source's record into a log record.
    #[inline]
    pub(crate) fn prepare(&mut self, record: SourceRecord) -> Prepared {
        let SourceRecord { topic, partition, key, value, other_key, hw, states, position, .. } =
            record;
        let mut headers = std::mem::take(&mut self.list);
        if let Some(hw) = &hw {
            headers.push(self.hw(hw));
        }
        if !states.is_empty() {
            headers.push((STATES_HEADER.into(), Bytes::from(states.encode())));
        }
        if let Some((name, key)) = other_key.as_ref().map(OtherKey::header) {
            headers.push((name.into(), key));
        }
        headers.extend(record.headers.into_iter().map(|(name, value)| (name.into(), value)));
        (OutgoingRecord { topic, partition, key, value, headers }, hw, position)
    }

    /// Encodes a record's `hw` header.
    #[inline]
    pub(super) fn hw(&mut self, hw: &Hw) -> (Cow<'static, str>, Bytes) {
        self.hw.reserve(USUAL_HW_BYTES);
        hw.write_with(self.value_format, &mut self.hw);
        (HW_HEADER.into(), self.hw.split().freeze())
    }

    /// Reclaims the header buffer of a record that was sent.
    pub(crate) fn recycle(&mut self, mut sent: OutgoingRecord) {
        sent.headers.clear();
        self.list = sent.headers;
    }
}

pub(crate) fn size_of(record: &OutgoingRecord) -> usize {
    let bytes = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers: usize = record.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    bytes(&record.key) + bytes(&record.value) + headers
}

/// Returns the error for an oversized record. The message names the record's table or position, its
/// key and its size. It also gives the size limits of the connector and of the topic.
pub(crate) fn too_large(
    record: &OutgoingRecord,
    size: usize,
    limit: &RecordLimit,
    position: &dyn Position,
) -> ConnectorError {
    let topic_limit = limit.topic.map_or_else(|| "unknown".to_owned(), |topic| topic.to_string());
    let show_key = |key: &[u8]| row_data(format_args!("{:.200}", String::from_utf8_lossy(key)));
    let key = record.key.as_deref().map_or("none".into(), show_key);
    let topic = &record.topic;
    let setting = keys::MAX_RECORD;
    // The record's positions and times can have more digits at the next attempt.
    let wanted = size + 1_024;
    let next_step = match limit.connector < wanted {
        true => Action::set(setting, wanted),
        false => Action::Restart,
    };
    let topic_bytes = limit.topic.unwrap_or(0).max(wanted + RECORD_OVERHEAD);
    let raise = Action::set_topic(topic, "max.message.bytes", topic_bytes);
    ConnectorError::stop(
        "RECORD_TOO_LARGE",
        ErrorKind::Data,
        format!(
            "{} with key {key} produces a record of {size} bytes; the connector's {setting} is {}, topic \
             {topic}'s max.message.bytes is {topic_limit}",
            subject(record, position),
            limit.connector
        ),
        advice!("to deliver the row: {raise}; {next_step}"),
    )
}

/// Returns the error for a record that has no key and so cannot be written to a compacted topic.
pub(crate) fn without_key(record: &OutgoingRecord, position: &dyn Position) -> ConnectorError {
    let topic = &record.topic;
    ConnectorError::stop(
        WITHOUT_KEY,
        ErrorKind::Data,
        format!(
            "{} has no key (a TRUNCATE, or data without a key), but topic {topic} is compacted",
            subject(record, position)
        ),
        advice!(
            "set cleanup.policy=delete on topic {topic}, or exclude the table from capture, then {RESTART_CONNECTOR}"
        ),
    )
}

/// Describes a record for an error message. Uses the table name in the change event if there is
/// one, and otherwise the source offset.
fn subject(record: &OutgoingRecord, position: &dyn Position) -> String {
    match table_of(record) {
        Some(table) => format!("a row of table {table}"),
        None => format!("the record that ends at source offset {}", row_data(position.offset())),
    }
}

pub(crate) fn table_of(record: &OutgoingRecord) -> Option<String> {
    #[derive(serde::Deserialize)]
    struct Envelope {
        source: Source,
    }
    #[derive(serde::Deserialize)]
    struct Source {
        #[serde(default)]
        schema: Option<String>,
        table: String,
    }
    let Envelope { source } = serde_json::from_slice(record.value.as_deref()?).ok()?;
    Some(match source {
        Source { schema: Some(schema), table } => format!("{schema}.{table}"),
        Source { schema: None, table } => table,
    })
}

#[cfg(test)]
mod tests {
    use highwater_connector::SourceOffset;

    use super::*;

    fn record(value: &'static str) -> OutgoingRecord {
        OutgoingRecord {
            topic: "lines".into(),
            partition: None,
            key: None,
            value: Some(value.into()),
            headers: Vec::new(),
        }
    }

    #[test]
    fn error_names_the_table_or_else_the_source_offset() {
        let mut position = SourceOffset::default();
        position.set("position", 20);
        let limit = RecordLimit { connector: 3, topic: None };
        let row = record(r#"{"source":{"schema":"public","table":"files"}}"#);
        let said = too_large(&row, 9, &limit, &position).what;
        assert!(said.starts_with("a row of table public.files with key none"), "{said}");
        let line = record("a line");
        let place = r#"the record that ends at source offset ⟦⟦{"position":20}⟧⟧"#;
        let said = too_large(&line, 9, &limit, &position).what;
        assert!(said.starts_with(&format!("{place} with key none")), "{said}");
        assert!(without_key(&line, &position).what.starts_with(place));
    }
}
