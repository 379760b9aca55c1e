//! Change events in the form that is the same for every database.

use highwater_connector::{Hw, OtherKey, SourceRecord};
use serde_json::Value;

use crate::{KEY, Row};

/// The `op` of the envelope, or a tombstone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Op {
    Create,
    Update,
    Delete,
    Tombstone,
    Truncate,
    Ddl,
    Read,
    SnapshotBegin,
    SnapshotEnd,
    /// The tombstone of a key that a second read did not find.
    Vanished,
    /// The `TRUNCATE` that precedes the second read of a table without a key, on its own topic.
    SnapshotTruncate,
}

impl Op {
    fn of(envelope: &Value, is_in_snapshot: bool) -> Self {
        match envelope["op"].as_str() {
            Some("t") if is_in_snapshot => Self::SnapshotTruncate,
            None if is_in_snapshot && envelope.is_null() => Self::Vanished,
            Some("c") => Self::Create,
            Some("u") => Self::Update,
            Some("d") => Self::Delete,
            Some("t") => Self::Truncate,
            Some("ddl") => Self::Ddl,
            Some("r") => Self::Read,
            Some("snapshot_begin") => Self::SnapshotBegin,
            Some("snapshot_end") => Self::SnapshotEnd,
            _ if envelope.is_null() => Self::Tombstone,
            _ => panic!("unknown operation in {envelope}"),
        }
    }

    pub(crate) fn is_snapshot(self) -> bool {
        matches!(
            self,
            Self::Read
                | Self::SnapshotBegin
                | Self::SnapshotEnd
                | Self::Vanished
                | Self::SnapshotTruncate
        )
    }
}

/// The content of a record. Names are in lower case.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Event {
    pub(crate) op: Op,
    pub(crate) table: String,
    /// The record key.
    pub(crate) key: Option<u32>,
    /// The other key of a key change: from the before image on a trail, from a header on table topics.
    pub(crate) other_key: Option<u32>,
    pub(crate) after: Option<Row>,
}

impl Event {
    pub(crate) fn new(op: Op, table: &str, key: Option<u32>, after: Option<Row>) -> Self {
        Self { op, table: table.to_owned(), key, other_key: None, after }
    }

    /// Decodes a record of a trail or of a table's topic.
    pub(crate) fn decode(record: &SourceRecord) -> Self {
        let envelope = record.value.as_deref().map_or(Value::Null, json);
        let table = envelope["source"]["table"].as_str().unwrap_or(&record.topic);
        let key = record.key.as_deref().and_then(|key| key_of(&json(key)));
        let other_key = match &record.other_key {
            Some(OtherKey::New(other) | OtherKey::Old(other)) => key_of(&json(other)),
            None => key_of(&envelope["before"]).filter(|before| Some(*before) != key),
        };
        let is_in_snapshot = record.hw.as_ref().is_some_and(|hw| hw.lane.is_none());
        let (op, after) = (Op::of(&envelope, is_in_snapshot), row(&envelope["after"]));
        Self { op, table: unqualified(table), key, other_key, after }
    }
}

/// An event as the source delivered it.
#[derive(Clone, Debug)]
pub(crate) struct Delivered {
    pub(crate) event: Event,
    pub(crate) hw: Hw,
    pub(crate) topic: String,
    /// The envelope's `source.snapshot`, such as `last`.
    pub(crate) mark: Option<String>,
}

impl Delivered {
    pub(crate) fn decode(record: &SourceRecord) -> Self {
        let envelope = record.value.as_deref().map_or(Value::Null, json);
        Self {
            event: Event::decode(record),
            hw: record.hw.clone().expect("an event has an hw header"),
            topic: record.topic.to_string(),
            mark: envelope["source"]["snapshot"].as_str().map(str::to_owned),
        }
    }
}

/// Returns the last part of a table or topic name, in lower case.
pub(crate) fn unqualified(name: &str) -> String {
    name.rsplit('.').next().unwrap_or(name).to_lowercase()
}

/// Returns the key of a row.
pub(crate) fn id(row: &Row) -> Option<u32> {
    row.get(KEY)?.as_ref()?.parse().ok()
}

fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).expect("keys and values are JSON")
}

fn key_of(image: &Value) -> Option<u32> {
    id(&row(image)?)
}

fn row(image: &Value) -> Option<Row> {
    let text = |value: &Value| match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()),
        other => Some(other.to_string()),
    };
    let cells = image.as_object()?.iter();
    Some(cells.map(|(column, value)| (column.to_lowercase(), text(value))).collect())
}
