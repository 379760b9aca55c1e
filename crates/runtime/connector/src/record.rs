//! The records that a source task returns.

use std::sync::Arc;

use bytes::Bytes;

use highwater_connect_data::{Header, SchemaAndValue};

use crate::{ColumnStates, Hw, Position};

/// The header that carries the new key on the delete record of a key change.
pub const NEW_KEY_HEADER: &str = "__debezium.newkey";

/// The header that carries the old key on the create record of a key change.
pub const OLD_KEY_HEADER: &str = "__debezium.oldkey";

/// The other key of a row whose primary key changed: the new key on the delete record, or the old
/// key on the create record (rule R3).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OtherKey {
    /// The row's new key.
    New(Bytes),
    /// The row's previous key.
    Old(Bytes),
}

impl OtherKey {
    /// Returns the header's name and value.
    pub fn header(&self) -> (&'static str, Bytes) {
        match self {
            Self::New(key) => (NEW_KEY_HEADER, key.clone()),
            Self::Old(key) => (OLD_KEY_HEADER, key.clone()),
        }
    }
}

/// The purpose of a record, which decides how the worker writes it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecordKind {
    /// A change event, a snapshot row, or a record that signals the beginning or end of a snapshot.
    Event,
    /// A table description (rule R4). The worker waits for its acknowledgement before it sends
    /// more.
    TableDescription,
}

/// A record from a source, with its key and value already serialized. The worker writes these bytes
/// unchanged, unless the `values` field is set.
#[derive(Clone, Debug)]
pub struct SourceRecord {
    /// The record's purpose, which decides how the worker writes it.
    pub kind: RecordKind,
    /// The destination topic.
    pub topic: Arc<str>,
    /// The destination partition, or `None` to choose it by key.
    pub partition: Option<i32>,
    /// Record key, encoded.
    pub key: Option<Bytes>,
    /// Record value, encoded.
    pub value: Option<Bytes>,
    /// The row's new or previous key, if this record is part of a key change. Sent as a header.
    pub other_key: Option<OtherKey>,
    /// Further headers, in order.
    pub headers: Vec<(&'static str, Bytes)>,
    /// The change's position in the source database's log, sent as the `hw` header.
    pub hw: Option<Hw>,
    /// The columns whose values are missing from the row image. If there are any, they are sent as
    /// the `hw.states` header.
    pub states: ColumnStates,
    /// The position from which a restart continues once this record is acknowledged.
    pub position: Arc<dyn Position>,
    /// Whether this record ends a source transaction. A stopping task waits for such a record.
    pub boundary: bool,
    /// The key and value as Kafka Connect data. If set, the worker transforms and serializes them,
    /// and ignores `key` and `value`.
    ///
    /// It must be `None` with [`RecordPath::Direct`](crate::RecordPath::Direct).
    pub values: Option<Box<RecordValues>>,
}

/// The key, value and headers of a [`SourceRecord`] as Kafka Connect data, which transforms can
/// read and change.
#[derive(Clone, Debug)]
pub struct RecordValues {
    /// The record key and its schema.
    pub key: SchemaAndValue,
    /// The record value and its schema.
    pub value: SchemaAndValue,
    /// Headers, in order.
    pub headers: Vec<Header>,
}

/// A record of Connect values, which the worker passes through transforms and converters.
#[derive(Clone, Debug)]
pub struct ValueRecord {
    /// The destination topic, unless a transform changes it.
    pub topic: Arc<str>,
    /// The destination partition, or `None` to choose it by key.
    pub partition: Option<i32>,
    /// The record key and its schema.
    pub key: SchemaAndValue,
    /// The record value and its schema.
    pub value: SchemaAndValue,
    /// Headers, in order.
    pub headers: Vec<Header>,
    /// The event time in milliseconds since the Unix epoch. Only transforms see it, because a
    /// record's timestamp in the log is the time of the append (rule L5).
    pub timestamp: Option<i64>,
    /// The change's position in the source's log, sent as the `hw` header. Transforms do not see
    /// this header.
    pub hw: Option<Hw>,
    /// The position from which a restart continues once this record is acknowledged.
    pub position: Arc<dyn Position>,
    /// Whether this record ends a source transaction. A stopping task waits for such a record.
    pub boundary: bool,
}

/// One item returned by [`SourceTask::poll`](crate::SourceTask::poll).
#[derive(Clone, Debug)]
pub enum SourceItem {
    /// A record to write unchanged.
    Record(SourceRecord),
    /// A record to transform and convert. Requires
    /// [`RecordForm::Values`](crate::RecordForm::Values).
    Values(ValueRecord),
    /// The source advanced to this position without producing a record (rule P1).
    Idle(Arc<dyn Position>),
}
