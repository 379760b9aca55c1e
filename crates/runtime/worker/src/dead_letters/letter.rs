//! A dead letter, and the header that holds its cause. No I/O.

use std::fmt;

use bytes::Bytes;
use highwater_cdc::decode::{ChangeEvent, key_columns};
use highwater_connector::{LogRecord, TopicPartition};
use highwater_kafka_client::ReadRecord;
use serde::{Deserialize, Serialize};

/// The last header of each dead letter of a sink. It holds a [`StoredCause`] as JSON.
pub(crate) const CAUSE_HEADER: &str = "hw.dead_letter";

/// The prefix of Kafka Connect's optional context headers.
pub(crate) const CONTEXT_PREFIX: &str = "__connect.errors.";

const VERSION: u8 = 1;
const MAX_CAUSE_BYTES: usize = 4096;

/// The place of a letter in the dead-letter topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct LetterId {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
}

impl LetterId {
    /// Parses `OFFSET` or `PARTITION:OFFSET`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (partition, offset) = text.split_once(':').unwrap_or(("0", text));
        let id = Self { partition: partition.parse().ok()?, offset: offset.parse().ok()? };
        (id.partition >= 0 && id.offset >= 0).then_some(id)
    }

    pub(crate) const fn next(self) -> Self {
        Self { offset: self.offset.saturating_add(1), ..self }
    }
}

impl fmt::Display for LetterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.partition {
            0 => write!(f, "{}", self.offset),
            partition => write!(f, "{partition}:{}", self.offset),
        }
    }
}

/// The place of the record that became a dead letter.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    /// Tells records apart that have the same offset in a recreated or restored topic.
    pub(crate) timestamp: i64,
}

impl Origin {
    pub(crate) fn of(LogRecord { from, offset, timestamp, .. }: &LogRecord) -> Self {
        let topic = from.topic.to_string();
        let partition = from.partition;
        Self { topic, partition, offset: *offset, timestamp: *timestamp }
    }
}

/// The content of [`CAUSE_HEADER`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StoredCause {
    v: u8,
    pub(crate) connector: String,
    pub(crate) code: String,
    pub(crate) what: String,
    pub(crate) origin: Origin,
}

impl StoredCause {
    pub(crate) fn new(connector: &str, code: &str, what: &str, origin: Origin) -> Self {
        let what = what[..what.floor_char_boundary(MAX_CAUSE_BYTES)].to_owned();
        Self { v: VERSION, connector: connector.to_owned(), code: code.to_owned(), what, origin }
    }

    pub(crate) fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// Reads the cause. Letters of earlier releases have at most Kafka Connect's headers.
    fn read(record: &ReadRecord) -> Option<Self> {
        // A record that has failed in several sinks has each one's headers.
        let header = |wanted: &str| {
            let (_, value) = record.headers.iter().rfind(|(name, _)| name == wanted)?;
            str::from_utf8(value).ok()
        };
        if let Some(json) = header(CAUSE_HEADER) {
            return serde_json::from_str(json).ok().filter(|cause: &Self| cause.v == VERSION);
        }

        let context = |name| header(&format!("{CONTEXT_PREFIX}{name}"));
        let origin = Origin {
            topic: context("topic")?.to_owned(),
            partition: context("partition")?.parse().ok()?,
            offset: context("offset")?.parse().ok()?,
            timestamp: record.timestamp,
        };
        let code = context("exception.class.name")?;
        let what = context("exception.message")?;
        Some(Self::new(context("connector.name")?, code, what, origin))
    }
}

/// A record of a dead-letter topic.
pub(crate) struct Letter {
    pub(crate) id: LetterId,
    /// An offset from which there is no other letter of the same connector before this one.
    pub(crate) span_start: i64,
    pub(crate) is_resolved: bool,
    /// `None` if the writer stored no cause.
    pub(crate) cause: Option<StoredCause>,
    pub(crate) record: ReadRecord,
}

impl Letter {
    pub(crate) fn read(partition: i32, record: ReadRecord) -> Self {
        let id = LetterId { partition, offset: record.offset };
        let cause = StoredCause::read(&record);
        Self { id, span_start: id.offset, is_resolved: false, cause, record }
    }

    /// Returns the record as the sink read it.
    pub(crate) fn original(&self) -> Option<LogRecord> {
        let Origin { topic, partition, offset, timestamp } = self.cause.as_ref()?.origin.clone();
        let ReadRecord { key, value, mut headers, .. } = self.record.clone();
        // The cause can quote values that the sink's masks hide.
        headers.retain(|(name, _)| name != CAUSE_HEADER && !name.starts_with(CONTEXT_PREFIX));
        let from = TopicPartition::new(topic.as_str(), partition);
        Some(LogRecord { from, offset, timestamp, key, value, headers })
    }

    /// Decodes the record, if it is a database change in JSON.
    pub(crate) fn change(&self) -> Option<ChangeEvent<'_>> {
        let ReadRecord { offset, key, value, headers, .. } = &self.record;
        // A value has the same `schema` wrapper as a key.
        let unwrapped = |value| key_columns(value).map_or(value, |json| json.get().as_bytes());
        ChangeEvent::decode(*offset, key.as_deref(), value.as_deref().map(unwrapped), headers).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_a_cause_is_fixed() {
        let origin = Origin { topic: "shop".to_owned(), partition: 2, offset: 7, timestamp: 9 };
        let cause = StoredCause::new("hook", "X_1", "odd", origin);
        let stored = r#"{"v":1,"connector":"hook","code":"X_1","what":"odd","origin":{"topic":"shop","partition":2,"offset":7,"timestamp":9}}"#;
        assert_eq!(cause.encode(), stored);
        assert_eq!(serde_json::from_str::<StoredCause>(stored).unwrap(), cause);
    }
}
