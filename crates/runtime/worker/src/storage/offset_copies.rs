//! Copies of a sink's committed offsets, which outlast the expiry of its consumer group. They are
//! stored with the connector's health, and so are deleted with the connector.

use highwater_connector::{Generation, SourceOffset, SourcePartition, TopicPartition};
use highwater_kafka_client::{KafkaError, OutgoingRecord};

use super::health::owner;
use super::{OffsetTopics, StoredOffset};

const PARTITION: &str = "offset_in";

/// The copy of one committed offset.
pub(crate) struct OffsetCopy {
    pub(crate) group: String,
    pub(crate) at: TopicPartition,
    pub(crate) topic_id: String,
    pub(crate) offset: i64,
    /// The generation of the latest record that a webhook has received.
    pub(crate) generation: Option<Generation>,
}

impl OffsetCopy {
    fn read(stored: &StoredOffset) -> Option<Self> {
        let (topic, partition) = stored.partition.0.get(PARTITION)?.as_str()?.rsplit_once('-')?;
        let value = stored.offset.as_ref()?;
        Some(Self {
            group: value.text("group")?.to_owned(),
            at: TopicPartition::new(topic, partition.parse().ok()?),
            topic_id: value.text("topic_id")?.to_owned(),
            offset: value.number("offset")?,
            generation: value
                .text("generation")
                .and_then(|it| it.parse().ok())
                .map(Generation::from_bits),
        })
    }

    fn key(&self) -> SourcePartition {
        SourcePartition::of(PARTITION, &format!("{}-{}", self.at.topic, self.at.partition))
    }
}

impl OffsetTopics {
    /// Returns a sink's copies without waiting for open transactions, which can hide the newest.
    pub(crate) async fn stable_offset_copies(
        &self,
        sink: &str,
    ) -> Result<Vec<OffsetCopy>, KafkaError> {
        Ok(self
            .stable
            .all_stable(&owner(sink))
            .await?
            .iter()
            .filter_map(OffsetCopy::read)
            .collect())
    }

    pub(crate) async fn offset_copies(&self, sink: &str) -> Result<Vec<OffsetCopy>, KafkaError> {
        Ok(self.all(None, &owner(sink)).await?.iter().filter_map(OffsetCopy::read).collect())
    }

    pub(crate) fn offset_copy_record(&self, sink: &str, copy: &OffsetCopy) -> OutgoingRecord {
        let mut value = SourceOffset::default();
        value.set("group", copy.group.as_str());
        value.set("topic_id", copy.topic_id.as_str());
        value.set("offset", copy.offset);
        if let Some(generation) = copy.generation {
            value.set("generation", generation.bits().to_string());
        }
        self.health_record(sink, &copy.key(), Some(&value))
    }

    /// Returns the records that give each copy the offset that `edit` returns, or remove the copy.
    pub(crate) async fn offset_copy_edits(
        &self,
        sink: &str,
        edit: impl Fn(&OffsetCopy) -> Option<i64>,
    ) -> Result<Vec<OutgoingRecord>, KafkaError> {
        let stored = self.recent(sink).await?;
        let records = stored.iter().filter_map(OffsetCopy::read).map(|copy| match edit(&copy) {
            Some(offset) => {
                let generation = copy.generation.filter(|_| offset == copy.offset);
                self.offset_copy_record(sink, &OffsetCopy { offset, generation, ..copy })
            }
            None => self.health_record(sink, &copy.key(), None),
        });
        Ok(records.collect())
    }
}
