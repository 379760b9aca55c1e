//! Samples the committed offsets of the embedded log's consumer groups.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_broker::Coordinator;
use highwater_kafka_client::{Admin, Bootstrap, GroupOffsets};
use highwater_pipeline_traits::cluster::Cluster;
use highwater_storage::Log;
use parking_lot::Mutex;

use super::pipelines::{Group, GroupProgress};
use super::rates::Rates;
use crate::EmbeddedLog;

/// Maximum number of groups that are sampled. Groups with members come first.
const MAX_GROUPS: usize = 200;

/// Time for one sample of all groups. The groups that remain are left out until the next sample.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The prefix of a sink's default group, which remains when the sink is deleted.
const SINK_PREFIX: &str = "connect-";

#[derive(PartialEq, Eq, Hash)]
struct GroupTopic {
    group: String,
    topic: String,
}

/// The sums over a group's partitions of one topic.
#[derive(Default)]
struct Totals {
    committed: u64,
    lag: u64,
}

pub(super) struct ConsumerGroups {
    coordinator: Coordinator,
    admin: Admin,
    log: Log,
    rates: Mutex<Rates<GroupTopic>>,
    latest: Mutex<Vec<Arc<Group>>>,
}

impl ConsumerGroups {
    pub(super) fn new(embedded: &EmbeddedLog, bootstrap: &Bootstrap) -> Self {
        Self {
            coordinator: embedded.coordinator.clone(),
            admin: Cluster::new(bootstrap).admin,
            log: embedded.log.clone(),
            rates: Mutex::default(),
            latest: Mutex::default(),
        }
    }

    pub(super) fn latest(&self) -> Vec<Arc<Group>> {
        self.latest.lock().clone()
    }

    /// Measures every group except those of this server's sinks, which the overview shows as connectors.
    pub(super) async fn sample(&self, sink_groups: &HashSet<String>) {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        let mut sampled = Vec::new();
        for mut group in self.list(sink_groups) {
            let request = self.admin.group_offsets(&group.name);
            let Ok(answer) = tokio::time::timeout_at(deadline, request).await else { break };
            let Ok(offsets) = answer else { continue };
            group.topics = self.progress(&group.name, &offsets);
            sampled.push(Arc::new(group));
        }
        self.rates.lock().expire(Instant::now());
        *self.latest.lock() = sampled;
    }

    fn list(&self, sink_groups: &HashSet<String>) -> Vec<Group> {
        let registry = self.coordinator.groups();
        let listed = registry.list(&Default::default()).unwrap_or_default().into_iter();
        let names = listed.map(|group| group.group_id).filter(|name| !sink_groups.contains(name));
        let group = |name: String| Group {
            members: registry.describe(0, name.clone()).members.len(),
            name,
            topics: BTreeMap::new(),
        };
        let mut groups: Vec<_> = names.map(group).collect();
        groups.retain(|group| group.members > 0 || !group.name.starts_with(SINK_PREFIX));
        groups.sort_by(|a, b| (a.members == 0, &a.name).cmp(&(b.members == 0, &b.name)));
        groups.truncate(MAX_GROUPS);
        groups
    }

    fn progress(&self, group: &str, offsets: &GroupOffsets) -> BTreeMap<String, GroupProgress> {
        let mut topics = BTreeMap::<&str, Totals>::new();
        for (topic_partition, committed) in offsets {
            let Some(partition) =
                self.log.partition(&topic_partition.topic, topic_partition.partition)
            else {
                continue;
            };
            let watermarks = partition.watermarks_now();
            // Records that retention has deleted do not count as lag.
            let lag =
                watermarks.last_stable_offset.saturating_sub(watermarks.log_start.max(*committed));
            let totals = topics.entry(&*topic_partition.topic).or_default();
            totals.committed =
                totals.committed.saturating_add(u64::try_from(*committed).unwrap_or(0));
            totals.lag = totals.lag.saturating_add(u64::try_from(lag).unwrap_or(0));
        }

        let mut rates = self.rates.lock();
        let now = Instant::now();
        let mut progress = BTreeMap::new();
        for (topic, totals) in topics {
            let key = GroupTopic { group: group.to_owned(), topic: topic.to_owned() };
            let rate = rates.observe(key, totals.committed, now);
            progress.insert(topic.to_owned(), GroupProgress { lag: totals.lag, rate });
        }
        progress
    }
}
