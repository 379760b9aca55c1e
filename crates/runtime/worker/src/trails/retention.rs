//! Reports how far the sinks have confirmed each trail whose retention follows its readers.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use highwater_connector::{ConnectorError, TopicPartition};

use super::trail_of;
use crate::Worker;
use crate::config::keys::follows_readers;
use crate::plan::{may_read, reads};
use crate::storage::log_error;

/// The keys that name a source's trail. The first is Oracle's.
const PREFIX_KEYS: [&str; 2] = ["cdc.topic.prefix", "topic.prefix"];

/// A trail with `trail.retention.policy=readers`, and the progress of its sinks.
#[derive(Clone, Debug)]
pub struct TrailReaders {
    /// The trail's topic.
    pub topic: String,
    /// The first offset that a sink may still need. `None` if the trail has no sink.
    pub needed_from: Option<i64>,
    /// The consumer groups of its sinks.
    pub groups: BTreeSet<String>,
}

impl Worker {
    /// Returns the trails whose retention follows their readers.
    ///
    /// # Errors
    /// The offsets of a sink cannot be read.
    pub async fn trail_readers(&self) -> Result<Vec<TrailReaders>, ConnectorError> {
        let herder = &*self.herder;
        let mut trails = Vec::new();
        let mut invalid = Vec::new();
        for name in herder.registry.names() {
            let Ok(properties) = herder.registry.properties(&name) else { continue };
            let plan = herder.registry.plan(&name).ok();
            // A missing secret makes a plan invalid, and must not end the protection of records.
            let topic = match &plan {
                Some(plan) => trail_of(plan).map(str::to_owned),
                None => PREFIX_KEYS.iter().find_map(|key| properties.get(*key)).cloned(),
            };
            if let Some(topic) = topic
                && follows_readers(&properties)
            {
                trails.push(TrailReaders { topic, needed_from: None, groups: BTreeSet::new() });
            } else if plan.is_none() {
                invalid.push(properties);
            }
        }

        let sinks = herder.registry.sinks();
        for trail in &mut trails {
            let is_unknown = invalid.iter().any(|sink| may_read(sink, &trail.topic));
            // Each entry is an offset that a sink may still need. 0 keeps the whole trail.
            let mut needed = Vec::from_iter(is_unknown.then_some(0));
            for sink in sinks.iter().filter(|sink| reads(sink, &trail.topic)) {
                let group = &sink.sink.consumer.group;
                // The flag is read first, because it is cleared after the start's commit.
                let partition = TopicPartition::new(trail.topic.as_str(), 0);
                let mut is_open = false;
                for meter in (0..).map_while(|task| herder.shared.meters.of(&sink.name, task)) {
                    needed.extend(meter.is_starting.load(Ordering::Acquire).then_some(0));
                    if let Some(checkpoint) = meter.confirmed.lock().get(&partition) {
                        is_open = true;
                        needed.extend(*checkpoint);
                    }
                }

                // The target's checkpoint is unknown until a task has read it.
                needed.extend((!is_open).then_some(0));
                let offsets = Box::pin(herder.shared.cluster.admin.group_offsets(group)).await;
                let offsets = offsets.map_err(|error| log_error(&error))?;
                needed.push(offsets.get(&partition).copied().unwrap_or(0));
                trail.groups.insert(group.clone());
            }
            trail.needed_from = needed.into_iter().min();
        }
        Ok(trails)
    }

    /// Runs `work` while no connector is created or changed, and no offset is moved. Returns `None`
    /// if this worker is not the leader.
    pub async fn while_unchanged<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let _guard = self.herder.config_log.lock_changes().await.ok()?;
        Some(work.await)
    }

    /// Returns true if a deleted sink has left this offset of its group in a trail.
    pub async fn is_left_by_deleted_sink(&self, group: &str, trail: &str, offset: i64) -> bool {
        let left = Box::pin(self.herder.shared.offsets.deleted_sink_offset(group, trail)).await;
        left.is_ok_and(|left| left == Some(offset))
    }

    /// Tells the worker whether the log may lack the space for a whole baseline. New sinks then read
    /// their baselines while the source writes them.
    pub fn set_log_crowded(&self, is_crowded: bool) {
        self.herder.shared.is_log_crowded.store(is_crowded, Ordering::Relaxed);
    }
}
