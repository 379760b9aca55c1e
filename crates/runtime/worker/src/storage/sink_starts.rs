//! The snapshots from which sinks have started, stored in the worker's offsets topic.
//!
//! Like the history of moves, each is the offset of a fictitious connector. It is named after the
//! sink's consumer group, because it belongs to that group's offsets.

use highwater_connector::{SourceOffset, SourcePartition};
use highwater_kafka_client::{KafkaError, OutgoingRecord};

use super::{OffsetTopics, offset_store};

const DELETED: &str = "deleted_on";

/// The part of a trail that holds a sink's first snapshots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SinkStart {
    pub(crate) topic_id: String,
    pub(crate) from: i64,
    pub(crate) until: i64,
    /// Whether the sink needed snapshots, but started with only the retained history.
    pub(crate) is_incomplete: bool,
    /// Whether the sink has read its snapshots while the source wrote them.
    pub(crate) is_fill: bool,
    /// The offset before which an outbox's messages are older than the sink.
    pub(crate) messages_from: i64,
}

impl SinkStart {
    fn read(stored: &SourceOffset) -> Option<Self> {
        let topic_id = stored.text("topic_id")?.to_owned();
        Some(Self {
            topic_id,
            from: stored.number("from")?,
            until: stored.number("until")?,
            is_incomplete: stored.number("incomplete") == Some(1),
            is_fill: stored.number("fill") == Some(1),
            messages_from: stored.number("messages_from").unwrap_or(0),
        })
    }

    fn write(&self) -> SourceOffset {
        let mut stored = SourceOffset::default();
        stored.set("v", 1);
        stored.set("topic_id", self.topic_id.as_str());
        stored.set("from", self.from);
        stored.set("until", self.until);
        if self.is_incomplete {
            stored.set("incomplete", 1);
        }
        if self.is_fill {
            stored.set("fill", 1);
        }
        if self.messages_from > 0 {
            stored.set("messages_from", self.messages_from);
        }
        stored
    }
}

fn owner(group: &str) -> String {
    format!("{group}\thighwater-start")
}

impl OffsetTopics {
    /// Returns the offset that a consumer group had in a trail when its sink was last deleted.
    pub(crate) async fn deleted_sink_offset(
        &self,
        group: &str,
        topic: &str,
    ) -> Result<Option<i64>, KafkaError> {
        let stored =
            self.stable.find_stable(&owner(group), &SourcePartition::of(DELETED, topic)).await?;
        Ok(stored.and_then(|stored| stored.offset?.number("offset")))
    }

    /// Returns the record that stores the offset of a deleted sink.
    pub(crate) fn deleted_sink_record(
        &self,
        group: &str,
        topic: &str,
        offset: i64,
    ) -> OutgoingRecord {
        let key = offset_store::key(&owner(group), &SourcePartition::of(DELETED, topic));
        let mut value = SourceOffset::default();
        value.set("offset", offset);
        offset_store::edited_record(self.write_topic(None), &key, Some(&value), "")
    }

    /// Returns the start of a sink's consumer group in a trail. It does not wait for open
    /// transactions, so a writer must call [`Self::await_sink_start`] before it uses a new start.
    pub(crate) async fn sink_start(
        &self,
        group: &str,
        topic: &str,
    ) -> Result<Option<SinkStart>, KafkaError> {
        let stored =
            self.stable.find_stable(&owner(group), &SourcePartition::of("topic", topic)).await?;
        Ok(stored.and_then(|stored| SinkStart::read(&stored.offset?)))
    }

    /// Waits until no open transaction hides a start that was just written.
    pub(crate) async fn await_sink_start(&self, group: &str) -> Result<(), KafkaError> {
        self.all(None, &owner(group)).await.map(drop)
    }

    /// Returns the record that stores or removes a start.
    pub(crate) fn sink_start_record(
        &self,
        group: &str,
        topic: &str,
        start: Option<&SinkStart>,
    ) -> OutgoingRecord {
        let key = offset_store::key(&owner(group), &SourcePartition::of("topic", topic));
        let value = start.map(SinkStart::write);
        offset_store::edited_record(self.write_topic(None), &key, value.as_ref(), "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_stable() {
        let stored = serde_json::from_str(r#"{"v":1,"topic_id":"a","from":7,"until":19}"#).unwrap();
        let start = SinkStart {
            topic_id: "a".to_owned(),
            from: 7,
            until: 19,
            is_incomplete: false,
            is_fill: false,
            messages_from: 0,
        };
        assert_eq!(start.write(), stored);
        assert_eq!(SinkStart::read(&stored), Some(start.clone()));

        let of_outbox = SinkStart { messages_from: 30, ..start };
        assert_eq!(SinkStart::read(&of_outbox.write()), Some(of_outbox));
    }
}
