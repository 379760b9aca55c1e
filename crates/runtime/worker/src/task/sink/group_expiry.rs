//! Lets a sink continue after its consumer group has expired. It would otherwise count as new:
//! `begin=now` would repeat everything since its first start, and a copy would miss deletes.

use std::time::Duration;

use highwater_connector::{Begin, SinkOffsets};
use highwater_kafka_client::KafkaError;
use tokio::time::{Instant, timeout};

use super::poll_loop::RunningSink;
use super::source_moves::{Generations, WebhookMode};
use crate::plan::SinkPipeline;
use crate::storage::OffsetCopy;
use crate::task::shared::Shared;

/// The time between two copies. It bounds the repeats if the group expires after a crash.
const COPY_PAUSE: Duration = Duration::from_secs(10);
const COPY_TIMEOUT: Duration = Duration::from_secs(2);

/// The committed offsets of a task that have no copy yet.
#[derive(Default)]
pub(super) struct UncopiedOffsets {
    is_enabled: bool,
    offsets: SinkOffsets,
    attempted: Option<Instant>,
}

impl UncopiedOffsets {
    pub(super) fn new(is_enabled: bool) -> Self {
        Self { is_enabled, ..Self::default() }
    }

    pub(super) fn add(&mut self, committed: SinkOffsets) {
        if self.is_enabled {
            self.offsets.extend(committed);
        }
    }

    pub(super) fn is_due(&self) -> bool {
        !self.offsets.is_empty() && self.attempted.is_none_or(|at| at.elapsed() >= COPY_PAUSE)
    }
}

/// Returns true for `begin=now` and for a webhook with a mode. Other sinks have a checkpoint in their
/// target, or start over without their group, as in Kafka Connect.
pub(super) fn has_copies(pipeline: &SinkPipeline) -> bool {
    pipeline.sink.begin == Some(Begin::Now) || WebhookMode::of(pipeline).is_some()
}

/// Gives a group the offsets that it has lost, and returns the stored generations. It must precede
/// the task's joining, because Kafka accepts offsets only for an empty group.
pub(crate) async fn restore(
    shared: &Shared,
    pipeline: &SinkPipeline,
) -> Result<Generations, KafkaError> {
    if !has_copies(pipeline) {
        return Ok(Generations::new());
    }
    let group = &pipeline.sink.consumer.group;
    let copies = shared.offsets.stable_offset_copies(&pipeline.name).await?;
    if !copies.is_empty() && !expired(shared, group, &copies).await?.is_empty() {
        commit_copies(shared, pipeline).await?;
    }
    let own = copies.into_iter().filter(|copy| copy.group == *group);
    Ok(own.filter_map(|copy| Some((copy.at, copy.generation?))).collect())
}

async fn commit_copies(shared: &Shared, pipeline: &SinkPipeline) -> Result<(), KafkaError> {
    let sink = &pipeline.name;
    let group = pipeline.sink.consumer.group.as_str();
    // An open transaction may have hidden an operator's reset.
    let mut copies = shared.offsets.offset_copies(sink).await?;
    // The offsets of a topic that is no longer read also expire in a group with members.
    let read = pipeline.partitions(&shared.cluster.admin).await?;
    copies.retain(|copy| read.contains(&copy.at));
    let offsets = expired(shared, group, &copies).await?;
    if !offsets.is_empty() {
        tracing::info!(group, "the group has lost its offsets; the sink continues at their copies");
        // Another task may have restored them, and joined.
        if let Err(error) = shared.cluster.admin.alter_group_offsets(group, &offsets).await
            && !expired(shared, group, &copies).await?.is_empty()
        {
            return Err(error);
        }
    }
    Ok(())
}

/// Returns the copied offsets that the group lacks, unless their topic has been deleted since.
async fn expired(
    shared: &Shared,
    group: &str,
    copies: &[OffsetCopy],
) -> Result<SinkOffsets, KafkaError> {
    let committed = shared.cluster.admin.group_offsets(group).await?;
    let mut offsets = SinkOffsets::new();
    for copy in copies {
        if copy.group == group
            && !committed.contains_key(&copy.at)
            && topic_id(shared, &copy.at.topic).await?.as_ref() == Some(&copy.topic_id)
        {
            offsets.insert(copy.at.clone(), copy.offset);
        }
    }
    Ok(offsets)
}

async fn topic_id(shared: &Shared, topic: &str) -> Result<Option<String>, KafkaError> {
    Ok(shared.cluster.admin.describe_topic(topic).await?.map(|topic| topic.id.to_string()))
}

impl RunningSink {
    /// Copies the newly committed offsets. A failure does not stop the task, which retries later.
    pub(super) async fn copy_offsets(&mut self) {
        let uncopied = &mut self.uncopied;
        let Some(shared) = self.starts.shared.as_ref().filter(|_| !uncopied.offsets.is_empty())
        else {
            return;
        };

        uncopied.attempted = Some(Instant::now());
        let written = write(
            shared,
            &self.context.connector,
            &self.group,
            &uncopied.offsets,
            &self.generations,
        );
        match timeout(COPY_TIMEOUT, Box::pin(written)).await {
            Ok(Ok(())) => uncopied.offsets.clear(),
            _ => tracing::warn!("the copy of the sink's offsets could not be stored"),
        }
    }
}

async fn write(
    shared: &Shared,
    sink: &str,
    group: &str,
    offsets: &SinkOffsets,
    generations: &Generations,
) -> Result<(), KafkaError> {
    let topics = shared.cluster.admin.topics().await?;
    let mut records = Vec::new();
    for (at, &offset) in offsets {
        let Some(topic) = topics.iter().find(|topic| *topic.name == *at.topic) else { continue };
        let topic_id = topic.id.to_string();
        let generation = generations.get(at).copied();
        let copy =
            OffsetCopy { group: group.to_owned(), at: at.clone(), topic_id, offset, generation };
        records.push(shared.offsets.offset_copy_record(sink, &copy));
    }
    shared.journal.write(records).await
}
