//! The topics through which a source feeds sinks, and their bounds in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::try_join_all;
use highwater_connector::{Routing, TopicPartition};
use highwater_kafka_client::{KafkaError, OffsetSpec, Subscription};
use jiff::Timestamp;

use crate::plan::{SinkPipeline, reads};
use crate::status::PartitionOffsets;
use crate::storage::Cluster;

/// A fetch returns at least one batch, which is enough for the time of its first record.
const FETCH_BYTES: u32 = 1;

/// The number of partitions that are examined at once.
const CONCURRENCY: usize = 8;

/// The offsets that each partition holds.
pub(super) type Bounds = BTreeMap<TopicPartition, Range<i64>>;

/// The topics that one source writes.
pub(super) struct Feed<'a> {
    pub(super) routing: &'a Routing,
    /// The topics that the source has used. A transform can give them any name.
    pub(super) active: BTreeSet<String>,
}

impl Feed<'_> {
    /// Returns the name of the trail, or the prefix of the per-table topics.
    pub(super) fn name(&self) -> Option<&str> {
        match self.routing {
            Routing::Trail(name) | Routing::Tables(name) => Some(name),
            Routing::Shared(_) => None,
        }
    }

    pub(super) fn trail(&self) -> Option<&str> {
        self.name().filter(|_| matches!(self.routing, Routing::Trail(_)))
    }

    pub(super) fn has(&self, topic: &str) -> bool {
        let is_configured = match self.routing {
            Routing::Trail(trail) => return trail == topic,
            Routing::Tables(prefix) => {
                topic.strip_prefix(prefix.as_str()).is_some_and(|rest| rest.starts_with('.'))
            }
            Routing::Shared(topics) => topics.iter().any(|own| own == topic),
        };
        is_configured || self.active.contains(topic)
    }

    /// Returns true if the sink reads one of these topics.
    pub(super) fn reaches(&self, sink: &SinkPipeline) -> bool {
        if let Subscription::Topics(topics) = &sink.sink.consumer.subscription {
            return topics.iter().any(|topic| self.has(topic));
        }
        let mut known = self.routing.named().iter().chain(&self.active);
        known.any(|topic| self.has(topic) && reads(sink, topic))
    }

    /// Returns the bounds of the partitions from which `sinks` may read the source's records.
    pub(super) async fn bounds(
        &self,
        cluster: &Cluster,
        sinks: &[&Arc<SinkPipeline>],
    ) -> Result<Bounds, KafkaError> {
        let mut bounds = Bounds::new();
        if let Some(trail) = self.trail() {
            let at = TopicPartition::new(trail, 0);
            let start = offset(cluster, &at, OffsetSpec::Earliest).await?;
            let end = offset(cluster, &at, OffsetSpec::Latest).await?;
            bounds.insert(at, start..end);
        } else if !sinks.is_empty() {
            // An operator can reset the active topics, so every topic of these sinks counts.
            let mut partitions = Vec::new();
            for topic in cluster.admin.topics().await? {
                if !topic.internal && sinks.iter().any(|sink| reads(sink, &topic.name)) {
                    let name = topic.name.as_str();
                    partitions
                        .extend((0..topic.partitions).map(|it| TopicPartition::new(name, it)));
                }
            }
            for chunk in partitions.chunks(CONCURRENCY) {
                let found = try_join_all(chunk.iter().map(|at| written_range(cluster, at))).await?;
                bounds.extend(chunk.iter().cloned().zip(found));
            }
        }
        Ok(bounds)
    }
}

async fn offset(
    cluster: &Cluster,
    at: &TopicPartition,
    spec: OffsetSpec,
) -> Result<i64, KafkaError> {
    let listed = cluster.reader.list_offset(&at.topic, at.partition, spec).await?;
    Ok(listed.map_or(0, |listed| listed.offset))
}

/// Returns a partition's offsets up to its high watermark. The last stable offset would be too
/// early, because Apache Kafka makes a transaction visible only some time after its commit.
async fn written_range(cluster: &Cluster, at: &TopicPartition) -> Result<Range<i64>, KafkaError> {
    let stable = offset(cluster, at, OffsetSpec::Latest).await?;
    let fetched = cluster.reader.fetch(&at.topic, at.partition, stable, FETCH_BYTES).await?;
    Ok(fetched.watermarks.log_start..fetched.watermarks.high_watermark)
}

/// Returns the earliest time at which a record after the `confirmed` ones passes its retention time.
pub(super) async fn first_expiry(
    cluster: &Cluster,
    bounds: &Bounds,
    confirmed: &PartitionOffsets,
) -> Result<Option<Timestamp>, KafkaError> {
    let mut waiting = Vec::from_iter(confirmed.clone());
    waiting.retain(|(at, offset)| bounds.get(at).is_some_and(|range| range.contains(offset)));
    let mut times = Vec::new();
    for chunk in waiting.chunks(CONCURRENCY) {
        times
            .extend(try_join_all(chunk.iter().map(|(at, next)| expiry(cluster, at, *next))).await?);
    }
    Ok(times.into_iter().flatten().min())
}

async fn expiry(
    cluster: &Cluster,
    at: &TopicPartition,
    offset: i64,
) -> Result<Option<Timestamp>, KafkaError> {
    let config = cluster.admin.topic_config(&at.topic).await?;
    let deletes = config.get("cleanup.policy").is_none_or(|policy| policy != "compact");
    let retention = config.get("retention.ms").and_then(|text| text.parse::<i64>().ok());
    let Some(retention) = retention.filter(|millis| deletes && *millis >= 0) else {
        return Ok(None);
    };
    let fetched = cluster.reader.fetch(&at.topic, at.partition, offset, FETCH_BYTES).await?;
    let written_at = fetched.records.first().map(|record| record.timestamp);
    Ok(written_at.and_then(|at| Timestamp::from_millisecond(at.saturating_add(retention)).ok()))
}
