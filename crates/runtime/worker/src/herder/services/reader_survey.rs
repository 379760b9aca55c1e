//! Tells a source about the readers of its trail: whether they apply a new column's default, and how
//! far they have read.
//!
//! A column with a default changes every row without a logged change. The source need not read the
//! table again if every reader applies the default itself. Only some sinks do, so a data stream, a
//! Kafka client or any doubt makes the answer "no".

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::TopicPartition;
use highwater_kafka_client::KafkaError;
use tokio::time::{Instant, sleep, timeout};

use super::baselines::BaselineFinder;
use crate::herder::state::{ConnectorRegistry, StatusView, WorkerState};
use crate::plan::{SinkPipeline, may_read, reads};
use crate::status::State;
use crate::task::{ReaderFacts, Shared};

/// The time for finding a trail's readers, during which its source delivers nothing. A shared cluster
/// can have thousands of groups.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The time that a starting server gets to load its streams.
const STREAMS_WAIT: Duration = Duration::from_secs(2);

/// Finds the sinks, data streams and consumer groups that read a trail.
pub(crate) struct ReaderSurvey {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    statuses: Arc<StatusView>,
    baselines: Arc<BaselineFinder>,
}

impl ReaderSurvey {
    pub(crate) fn new(state: &WorkerState, baselines: &Arc<BaselineFinder>) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            statuses: Arc::clone(&state.statuses),
            baselines: Arc::clone(baselines),
        }
    }

    /// Returns true if the trail's only known readers are sinks that apply defaults.
    async fn all_readers_apply_defaults(&self, trail: &str) -> bool {
        let mut own_groups = BTreeSet::new();
        for name in self.registry.names() {
            let Ok(plan) = self.registry.plan(&name) else {
                if self.registry.properties(&name).is_ok_and(|invalid| may_read(&invalid, trail)) {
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
        !self.may_have_stream(trail).await
            && matches!(self.has_other_group(trail, &own_groups).await, Ok(false))
    }

    /// Returns true if a data stream reads the trail, or if the streams have not been loaded.
    async fn may_have_stream(&self, trail: &str) -> bool {
        // The server sets this function once it has loaded its streams.
        let stream_check = &self.shared.stream_check;
        let began = Instant::now();
        while stream_check.get().is_none() && began.elapsed() < STREAMS_WAIT {
            sleep(STREAMS_WAIT / 100).await;
        }
        stream_check.get().and_then(std::sync::Weak::upgrade).is_none_or(|check| check(trail))
    }

    /// Returns true if a Kafka client's group has an offset or a member on the trail.
    async fn has_other_group(
        &self,
        trail: &str,
        own_groups: &BTreeSet<String>,
    ) -> Result<bool, KafkaError> {
        let shared = &self.shared;
        let partition = TopicPartition::new(trail, 0);
        let admin = &shared.cluster.admin;
        for group in Box::pin(admin.groups()).await?.difference(own_groups) {
            // An offset that a deleted sink has left, and that has not moved since, is not a reader's.
            if let Some(offset) = Box::pin(admin.group_offsets(group)).await?.get(&partition)
                && Box::pin(shared.offsets.deleted_sink_offset(group, trail)).await?
                    != Some(*offset)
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
}

#[async_trait]
impl ReaderFacts for ReaderSurvey {
    async fn readers_apply_defaults(&self, topic: &str) -> bool {
        timeout(CHECK_TIMEOUT, self.all_readers_apply_defaults(topic)).await.unwrap_or(false)
    }

    /// Requests a repair of `table` for a sink that has met a default which it cannot apply.
    async fn replace_default(&self, sink: &str, topic: &str, offset: i64, table: &str) {
        let Ok(plan) = self.registry.plan(sink) else { return };
        if plan.sink().is_some_and(|pipeline| !applies_defaults(pipeline)) {
            self.baselines.request_default(sink, topic, offset, table).await;
        }
    }

    fn topics_of_other_sources(&self, connector: &str) -> BTreeSet<String> {
        let mut others = self.registry.names();
        // Only the plan of a source has topics.
        others.retain(|name| {
            name != connector && self.registry.plan(name).is_ok_and(|it| it.topics.is_some())
        });
        others.iter().flat_map(|name| self.shared.active_topics.of(name)).collect()
    }

    /// Returns the offset in `topic` of each running sink that has a reading task on this worker.
    fn sink_positions(&self, topic: &str) -> BTreeMap<String, i64> {
        let partition = TopicPartition::new(topic, 0);
        let mut positions = BTreeMap::new();
        for sink in self.registry.sinks().iter().filter(|sink| reads(sink, topic)) {
            let state = self.statuses.status(&sink.name).map(|status| status.state());
            if !matches!(state, Ok(State::Running)) {
                continue;
            }
            for meter in (0..).map_while(|task| self.shared.meters.of(&sink.name, task)) {
                // A task that is starting, or whose target is failing, does not count as reading.
                let is_blocked = meter.is_starting.load(Ordering::Acquire)
                    || meter.target_wait.is_failing.load(Ordering::Relaxed);
                let position = meter.accepted.lock().get(&partition).copied();
                if !is_blocked && let Some(position) = position {
                    positions.insert(sink.name.clone(), position);
                }
            }
        }
        positions
    }
}

/// A transform would not see the default, so a sink that has one needs the rows themselves.
fn applies_defaults(sink: &SinkPipeline) -> bool {
    sink.connector.applies_defaults(&sink.config) && !sink.conversion.has_transforms()
}
