//! Tells a source about the readers of its trail: whether they apply a new column's default, and how
//! far they have read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::TopicPartition;
use highwater_kafka::KafkaError;
use tokio::time::{Instant, sleep, timeout};

use super::retention::may_read;
use super::{reads, sinks};
use crate::Worker;
use crate::herder::Herder;
use crate::plan::SinkPipeline;
use crate::status::State;
use crate::task::{ReaderFacts, StreamCheck};

/// The time for finding a trail's readers, during which its source delivers nothing. A shared cluster
/// can have thousands of groups.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The time that a starting server gets to load its streams.
const STREAMS_WAIT: Duration = Duration::from_secs(2);

impl Worker {
    /// Tells the worker how to find out whether a data stream may read a topic. Until then, the worker
    /// assumes that every topic has one.
    pub fn set_stream_check(&self, has_stream: impl Fn(&str) -> bool + Send + Sync + 'static) {
        let check: Arc<StreamCheck> = Arc::new(has_stream);
        self.herder.shared.stream_check.get_or_init(|| Arc::downgrade(&check));
        // The streams refer to the worker, so a reference in its state would keep both alive.
        self.herder.until_shutdown(async move {
            let _kept = check;
            std::future::pending::<()>().await;
        });
    }
}

#[async_trait]
impl ReaderFacts for Herder {
    async fn readers_apply_defaults(&self, topic: &str) -> bool {
        timeout(CHECK_TIMEOUT, all_readers_apply_defaults(self, topic)).await.unwrap_or(false)
    }

    async fn replace_default(&self, sink: &str, topic: &str, offset: i64, table: &str) {
        if self.plan(sink).is_ok_and(|plan| plan.sink().is_some_and(|it| !applies_defaults(it))) {
            self.request_default(sink, topic, offset, table).await;
        }
    }

    fn topics_of_other_sources(&self, connector: &str) -> BTreeSet<String> {
        let mut others = self.names();
        others.retain(|name| {
            name != connector && self.plan(name).is_ok_and(|it| it.topics.is_some())
        });
        others.iter().flat_map(|name| self.shared.active_topics.of(name)).collect()
    }

    fn sink_positions(&self, topic: &str) -> BTreeMap<String, i64> {
        positions(self, topic)
    }
}

fn applies_defaults(sink: &SinkPipeline) -> bool {
    sink.connector.applies_defaults(&sink.config) && !sink.conversion.has_transforms()
}

/// Returns true if the trail's only known readers are sinks that apply defaults.
async fn all_readers_apply_defaults(herder: &Herder, trail: &str) -> bool {
    let mut own_groups = BTreeSet::new();
    for name in herder.names() {
        let Ok(plan) = herder.plan(&name) else {
            if herder.properties(&name).is_ok_and(|invalid| may_read(&invalid, trail)) {
                return false;
            }
            continue;
        };
        let Some(sink) = plan.sink() else { continue };
        own_groups.insert(sink.sink.consumer.group.clone());
        if reads(sink, trail) && !applies_defaults(sink) {
            return false;
        }
    }
    !has_stream(herder, trail).await
        && matches!(has_other_group(herder, trail, &own_groups).await, Ok(false))
}

async fn has_stream(herder: &Herder, trail: &str) -> bool {
    let slot = &herder.shared.stream_check;
    let began = Instant::now();
    while slot.get().is_none() && began.elapsed() < STREAMS_WAIT {
        sleep(STREAMS_WAIT / 100).await;
    }
    slot.get().and_then(std::sync::Weak::upgrade).is_none_or(|has_stream| has_stream(trail))
}

/// Returns true if a Kafka client's group has an offset or a member on the trail.
async fn has_other_group(
    herder: &Herder,
    trail: &str,
    own_groups: &BTreeSet<String>,
) -> Result<bool, KafkaError> {
    let shared = &herder.shared;
    let partition = TopicPartition::new(trail, 0);
    let admin = &shared.cluster.admin;
    for group in Box::pin(admin.groups()).await?.difference(own_groups) {
        if let Some(offset) = Box::pin(admin.group_offsets(group)).await?.get(&partition)
            && Box::pin(shared.offsets.deleted_sink_offset(group, trail)).await? != Some(*offset)
        {
            return Ok(true);
        }
        let members = Box::pin(admin.describe_group(group)).await?.map(|group| group.members);
        if members.iter().flatten().any(|member| member.partitions.contains(&partition)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the next offset of each sink that is reading the trail on this server, by sink name.
fn positions(herder: &Herder, trail: &str) -> BTreeMap<String, i64> {
    let partition = TopicPartition::new(trail, 0);
    let mut positions = BTreeMap::new();
    for sink in sinks(herder).iter().filter(|sink| reads(sink, trail)) {
        if !herder.status(&sink.name).is_ok_and(|status| status.state() == State::Running) {
            continue;
        }
        for meter in (0..).map_while(|task| herder.shared.meters.of(&sink.name, task)) {
            let is_blocked = meter.is_starting.load(Ordering::Acquire)
                || meter.target_wait.is_failing.load(Ordering::Relaxed);
            let position = meter.accepted.lock().get(&partition).copied().filter(|_| !is_blocked);
            positions.extend(position.map(|position| (sink.name.clone(), position)));
        }
    }
    positions
}
