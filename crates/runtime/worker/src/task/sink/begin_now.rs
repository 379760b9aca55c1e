//! Resolves `begin=now` to fixed offsets at a sink's first start. Times would not do, because producers
//! choose the timestamps of their records.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use highwater_connector::{Begin, TopicPartition};
use highwater_kafka_client::{KafkaError, OffsetSpec, Subscription, TopicDescription};

use super::poll_loop::RunningSink;
use crate::storage::{Cluster, TopicEnds};
use crate::task::shared::Shared;

impl RunningSink {
    /// Loads the ends of the topics that the sink begins "now", and stores those that are new.
    pub(crate) async fn resolve_begin_now(
        &mut self,
        shared: &Shared,
        subscription: &Subscription,
    ) -> Result<(), KafkaError> {
        let Subscription::Topics(topics) = subscription else { return Ok(()) };
        let mut present = BTreeMap::new();
        for topic in topics {
            let sink_default = || self.task.begin(&TopicPartition::new(topic.as_str(), 0));
            let begin = self.starts.configured.unwrap_or_else(sink_default);
            // An outbox's messages have no snapshot, so they begin now in that case too.
            if begin == Begin::Now || (begin == Begin::Snapshot && self.outbox_prefix.is_some()) {
                present.insert(topic.clone(), TopicEnds::default());
            }
        }

        if present.is_empty() {
            return Ok(());
        }

        // The ends are measured first, because the stored ones can take seconds to read.
        for topic in shared.cluster.admin.topics().await? {
            if let Some(ends) = present.get_mut(&topic.name) {
                *ends = measure(&shared.cluster, &topic).await?;
            }
        }

        let sink = &self.context.connector;
        let group = &self.group;
        let mut stored = shared.offsets.topic_ends(sink, group).await?;
        let mut records = Vec::new();
        for (topic, ends) in present {
            stored.entry(topic).or_insert_with_key(|topic| {
                records.push(shared.offsets.topic_ends_record(sink, group, topic, &ends));
                ends
            });
        }

        if !records.is_empty() {
            shared.journal.write(records).await?;
        }
        self.starts.first_ends = stored;
        Ok(())
    }
}

async fn measure(cluster: &Cluster, topic: &TopicDescription) -> Result<TopicEnds, KafkaError> {
    let end = |partition| cluster.reader.list_offset(&topic.name, partition, OffsetSpec::Latest);
    let ends = try_join_all((0..topic.partitions).map(end)).await?;
    let offsets = ends.into_iter().map(|end| end.map_or(0, |end| end.offset)).collect();
    Ok(TopicEnds { topic_id: topic.id.to_string(), offsets })
}
