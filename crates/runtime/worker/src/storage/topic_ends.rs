//! The ends that a sink's topics had when it first started with `begin=now`.
//!
//! The group's offsets cannot hold them, because a topic or partition may not exist yet. They are
//! stored with the connector's health, and so are deleted with the connector.

use std::collections::BTreeMap;

use highwater_connector::{SourceOffset, SourcePartition};
use highwater_kafka_client::{KafkaError, OutgoingRecord};
use serde_json::Value;

use super::{OffsetTopics, StoredOffset};

const TOPIC: &str = "ends_of";

/// The end offsets of one topic. The default describes a topic that does not exist.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct TopicEnds {
    pub(crate) topic_id: String,
    /// The end of each partition, in order.
    pub(crate) offsets: Vec<i64>,
}

impl TopicEnds {
    /// Returns a partition's end, or `None` if the partition or its topic was created later.
    pub(crate) fn of(&self, topic_id: &str, partition: i32) -> Option<i64> {
        let end = self.offsets.get(usize::try_from(partition).ok()?)?;
        (self.topic_id == topic_id).then_some(*end)
    }

    fn read(stored: &SourceOffset) -> Option<Self> {
        let offsets = stored.0.get("offsets")?.as_array()?.iter().map(Value::as_i64);
        Some(Self {
            topic_id: stored.text("topic_id")?.to_owned(),
            offsets: offsets.collect::<Option<_>>()?,
        })
    }
}

fn topic_of(stored: &StoredOffset) -> Option<&str> {
    stored.offset.as_ref().and(stored.partition.0.get(TOPIC)?.as_str())
}

impl OffsetTopics {
    /// Returns the ends that a sink has stored under its present consumer group, by topic.
    pub(crate) async fn topic_ends(
        &self,
        sink: &str,
        group: &str,
    ) -> Result<BTreeMap<String, TopicEnds>, KafkaError> {
        let entry = |stored: &StoredOffset| {
            let value = stored.offset.as_ref().filter(|it| it.text("group") == Some(group))?;
            Some((topic_of(stored)?.to_owned(), TopicEnds::read(value)?))
        };
        Ok(self.recent(sink).await?.iter().filter_map(entry).collect())
    }

    pub(crate) fn topic_ends_record(
        &self,
        sink: &str,
        group: &str,
        topic: &str,
        ends: &TopicEnds,
    ) -> OutgoingRecord {
        let mut value = SourceOffset::default();
        value.set("group", group);
        value.set("topic_id", ends.topic_id.as_str());
        value.set("offsets", ends.offsets.clone());
        self.health_record(sink, &SourcePartition::of(TOPIC, topic), Some(&value))
    }

    /// Returns the tombstones for the ends of the chosen topics. `begin=now` then applies again at the
    /// sink's next start.
    pub(crate) async fn topic_ends_removals(
        &self,
        sink: &str,
        is_chosen: impl Fn(&str) -> bool,
    ) -> Result<Vec<OutgoingRecord>, KafkaError> {
        let stored = self.recent(sink).await?;
        let chosen = stored.iter().filter(|stored| topic_of(stored).is_some_and(&is_chosen));
        Ok(chosen.map(|stored| self.health_record(sink, &stored.partition, None)).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_topic_or_partition_has_no_stored_end() {
        let stored = serde_json::from_str(r#"{"topic_id":"a","offsets":[4,7]}"#).unwrap();
        let ends = TopicEnds::read(&stored).unwrap();
        assert_eq!([ends.of("a", 1), ends.of("a", 2), ends.of("b", 1)], [Some(7), None, None]);
        assert_eq!(TopicEnds::default().of("a", 0), None);
    }
}
