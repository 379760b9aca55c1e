//! The record type that transforms operate on.

use std::sync::Arc;

use highwater_connect_data::{Header, SchemaAndValue};

/// A record between a source and its converters, or between the converters and a sink.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The destination topic for a source, or the origin topic for a sink.
    pub topic: Arc<str>,
    /// The partition, or `None` if none has been chosen.
    pub partition: Option<i32>,
    /// The key.
    pub key: SchemaAndValue,
    /// The value.
    pub value: SchemaAndValue,
    /// Timestamp in milliseconds since the Unix epoch.
    pub timestamp: Option<i64>,
    /// The headers, in order. Several may have the same name.
    pub headers: Vec<Header>,
    /// The record's offset in its partition. Set only for sinks.
    pub offset: Option<i64>,
}

impl Record {
    /// Creates an empty record for a topic.
    pub fn new(topic: impl Into<Arc<str>>) -> Self {
        Self {
            topic: topic.into(),
            partition: None,
            key: SchemaAndValue::default(),
            value: SchemaAndValue::default(),
            timestamp: None,
            headers: Vec::new(),
            offset: None,
        }
    }
}
