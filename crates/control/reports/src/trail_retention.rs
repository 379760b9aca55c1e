//! Lets the readers of a trail drive its retention on the embedded log (rule R20). Uses `overview`.
//!
//! Retention spares undelivered events, so a full log makes the sources wait. Only if a waiting source's WAL
//! exceeds its budget are the oldest records deleted regardless.
//!
//! With `trail.retention.policy=readers`, a copy's unconfirmed records also outlive the retention time while
//! there is space. When space runs short, the records that every sink has confirmed are deleted early, unless
//! anything else reads the trail.

mod backlog;

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_api::ConnectorState;
use highwater_api::overview::ConnectorHealth;
use highwater_broker::Coordinator;
use highwater_connector::{TopicPartition, schema_topic};
use highwater_kafka_client::{Admin, Bootstrap, KafkaError};
use highwater_pipeline_traits::cluster::Cluster;
use highwater_storage::{Log, LogError, Partition, Usage, now_ms};
use highwater_streams::Streams;
use highwater_worker::{Keep, TrailReaders, Worker};
use tokio::task::spawn_blocking;

use crate::EmbeddedLog;
use crate::detailed_status::DetailedStatus;
use crate::overview::crowding::{CrowdingReaders, Reader};
use crate::overview::delay_of;
use backlog::{Backlog, Standstills};

/// The time between two checks of the log's size.
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// The time between two reads of the sinks' offsets while nothing can or must be freed. An outdated
/// offset only keeps more.
const READ_PAUSE: Duration = Duration::from_secs(2);

/// The time between two measurements of the WAL of the sources that wait for the log.
const WAL_PAUSE: Duration = Duration::from_secs(5);

/// The time without a deletion after which the offsets are read only every [`READ_PAUSE`], although space is short.
const FREEING_TIME: Duration = Duration::from_secs(30);

/// The time after which a log that was short of space is again expected to hold a whole baseline.
const CROWDED_TIME: Duration = Duration::from_hours(1);

/// The size up to which a trail is never freed early, because its history is worth more than its space.
/// A smaller backlog never counts as stalled.
const MIN_TRAIL_BYTES: u64 = 1 << 20;

/// A level of disk use: a share of the log's size limit, or an amount of free space on its volume.
struct Threshold {
    percent: u64,
    free_bytes: u64,
}

/// Freeing starts before the log deletes expired records that a copy has not confirmed, at 90 %.
const START: Threshold = Threshold { percent: 85, free_bytes: 64 << 20 };
const STOP: Threshold = Threshold { percent: 70, free_bytes: 96 << 20 };

impl Threshold {
    fn is_exceeded(&self, usage: &Usage) -> bool {
        usage.full.is_some()
            || usage.limit_bytes.is_some_and(|limit| usage.held_bytes > limit / 100 * self.percent)
            || usage
                .volume
                .is_some_and(|it| it.total > 0 && it.free < self.free_bytes.min(it.total / 4))
    }
}

/// Suspends the expiry of every trail until the sinks' offsets are known. After a long outage,
/// retention would otherwise delete their records before they start.
pub fn suspend_expiry(log: &Log) {
    for topic in log.topics().iter().filter(|it| log.topic(&schema_topic(&it.name)).is_some()) {
        if let Some(partition) = log.partition(&topic.name, 0) {
            partition.spare(Some(0));
        }
    }
}

/// A trail with the backlogs of its sinks and of its listed stream consumers.
struct Trail {
    readers: TrailReaders,
    partition: Arc<Partition>,
    backlogs: Vec<Backlog>,
}

impl Trail {
    /// Returns the first offset that one of the chosen readers needs.
    fn needed_from(&self, is_chosen: impl Fn(&Backlog) -> bool) -> Option<i64> {
        self.backlogs.iter().filter(|it| is_chosen(it)).map(|it| it.from).min()
    }

    /// Returns the first offset that any reader needs, or for which a table of a copy waits.
    fn unconfirmed_from(&self) -> Option<i64> {
        let waiting = self.readers.sinks.iter().filter_map(|sink| sink.waiting_from);
        waiting.chain(self.needed_from(|_| true)).min()
    }
}

/// The records of a partition that may be deleted, which are those before an offset.
type Deletable = (Arc<Partition>, i64);

pub(crate) struct TrailRetention {
    log: Log,
    coordinator: Coordinator,
    admin: Admin,
    worker: Worker,
    streams: Streams,
}

impl TrailRetention {
    pub(crate) fn new(
        embedded: &EmbeddedLog,
        worker: &Worker,
        streams: &Streams,
        bootstrap: &Bootstrap,
    ) -> Self {
        Self {
            log: embedded.log.clone(),
            coordinator: embedded.coordinator.clone(),
            admin: Cluster::new(bootstrap).admin,
            worker: worker.clone(),
            streams: streams.clone(),
        }
    }

    /// Keeps the records that readers still need, frees others while space is short, and reports the readers
    /// that fill the log to `crowding`.
    pub(crate) async fn follow(self, crowding: CrowdingReaders) {
        let mut read_at = None::<Instant>;
        let mut crowded_at = None::<Instant>;
        let mut freed_at = None::<Instant>;
        let mut wal_measured_at = None::<Instant>;
        let mut standstills = Standstills::default();
        loop {
            tokio::time::sleep(CHECK_PAUSE).await;
            let log = self.log.clone();
            let Ok(usage) = spawn_blocking(move || log.usage()).await else { return };
            let is_short_of_space = START.is_exceeded(&usage);

            crowded_at = is_short_of_space.then(Instant::now).or(crowded_at);
            self.worker.set_log_crowded(crowded_at.is_some_and(|at| at.elapsed() < CROWDED_TIME));
            let is_freeing =
                is_short_of_space && freed_at.is_none_or(|at| at.elapsed() < FREEING_TIME);
            if !is_freeing && read_at.is_some_and(|at| at.elapsed() < READ_PAUSE) {
                continue;
            }

            let mut endangered = None;
            if usage.full.is_some() && wal_measured_at.is_none_or(|at| at.elapsed() >= WAL_PAUSE) {
                endangered = Box::pin(self.endangered_source()).await;
                wal_measured_at = Some(Instant::now());
            }

            read_at = Some(Instant::now());
            let Ok(readers) = self.worker.trail_readers().await else { continue };
            let trails = self.measure(readers, &mut standstills);
            self.protect_unconfirmed(&trails);
            let backlogs = trails.iter().flat_map(|trail| &trail.backlogs);
            let filling = backlogs.filter(|it| it.fills_log(&usage));
            crowding.replace(filling.map(|it| it.reader.clone()).collect());

            if !is_short_of_space {
                freed_at = None;
            } else if Box::pin(self.free(&trails)).await || freed_at.is_none() {
                freed_at = Some(Instant::now());
            } else if let Some(source) = endangered {
                self.give_up_oldest(&trails, &usage, &source).await;
            }
        }
    }

    /// Adds the listed stream consumers to each trail's sinks, and measures the backlogs of both.
    fn measure(&self, all: Vec<TrailReaders>, standstills: &mut Standstills) -> Vec<Trail> {
        let consumers = self.streams.listed_consumers();
        let earlier = std::mem::take(standstills);
        let mut trails = Vec::new();
        for readers in all {
            let Some(partition) = self.log.partition(&readers.topic, 0) else { continue };
            let sinks = readers.sinks.iter();
            let sinks = sinks.map(|it| (Reader::Sink(it.name.clone()), it.needed_from, it.keep));
            let listed = consumers.iter().filter(|it| it.topic == readers.topic).map(|it| {
                let reader = Reader::Consumer { stream: it.stream.clone(), name: it.name.clone() };
                let keep = if it.is_always_kept { Keep::Always } else { Keep::WithinBudget };
                (reader, it.needed_from, keep)
            });

            let mut backlogs = Vec::new();
            for (reader, from, keep) in sinks.chain(listed) {
                let bytes = bytes_from(&partition, from);
                let key = (readers.topic.clone(), reader.clone());
                let is_stalled = bytes > MIN_TRAIL_BYTES
                    && (standstills.observe(&earlier, key, from, Instant::now())
                        || self.is_inactive(&reader));
                backlogs.push(Backlog { reader, from, keep, bytes, is_stalled });
            }
            trails.push(Trail { readers, partition, backlogs });
        }
        trails
    }

    /// Returns true for a sink that an operator has paused or stopped.
    fn is_inactive(&self, reader: &Reader) -> bool {
        let Reader::Sink(name) = reader else { return false };
        let Some(sink) = self.worker.summary(name) else { return false };
        let status = DetailedStatus::of(&sink.status);
        status.connector.state.as_ref().is_some_and(ConnectorState::is_inactive)
    }

    /// Tells the log which records of each trail its readers need, and ends that for all other topics.
    fn protect_unconfirmed(&self, trails: &[Trail]) {
        for topic in self.log.topics() {
            let Some(partition) = self.log.partition(&topic.name, 0) else { continue };
            let trail = trails.iter().find(|trail| trail.readers.topic == topic.name);
            // The extension comes first, so that no record is unprotected when `suspend_expiry` ends.
            let following = trail.filter(|trail| trail.readers.follows_readers);
            partition.extend_retention(following.and_then(Trail::unconfirmed_from));
            partition
                .spare(trail.and_then(|trail| trail.needed_from(|it| it.keep != Keep::Retention)));
        }
    }

    /// Returns the name of a source that waits for the log, and whose WAL exceeds its budget.
    async fn endangered_source(&self) -> Option<String> {
        for connector in self.worker.summaries() {
            let is_blocked = delay_of(&connector) == Some(ConnectorHealth::Blocked.to_string());
            if is_blocked && self.worker.exceeds_wal_budget(&connector.name).await {
                return Some(connector.name);
            }
        }
        None
    }

    /// Deletes the oldest records of the largest trails, up to the first reader that must not be given up.
    /// Each reader that loses records reports its gap when it continues.
    async fn give_up_oldest(&self, trails: &[Trail], usage: &Usage, source: &str) {
        let largest = trails.iter().map(|trail| trail.partition.size()).max().unwrap_or(0);
        let mut deletable = Vec::new();
        // A much smaller trail would lose its records without ending the danger.
        for trail in
            trails.iter().filter(|it| it.partition.size() > MIN_TRAIL_BYTES.max(largest / 2))
        {
            let end = trail.partition.watermarks_now().last_stable_offset;
            let kept_from = trail.needed_from(|it| !it.may_be_given_up(usage));
            deletable.push((Arc::clone(&trail.partition), kept_from.unwrap_or(end)));
        }

        if self.delete(deletable).await {
            tracing::warn!(
                source,
                "the log is full and the source's WAL exceeds trail.wal.budget.bytes, so the oldest records \
                 were deleted although a reader may need them"
            );
        }
    }

    /// Deletes confirmed records. Returns true if there were any.
    async fn free(&self, trails: &[Trail]) -> bool {
        if self.confirmed(trails.iter().map(|it| it.readers.clone()).collect()).await.is_empty() {
            return false;
        }
        // The decision is repeated under the lock, so that no sink is added or moved back before the
        // deletion.
        let work = async {
            let trails = self.worker.trail_readers().await.unwrap_or_default();
            self.delete(self.confirmed(trails).await).await
        };
        self.worker.while_unchanged(work).await.unwrap_or(false)
    }

    async fn delete(&self, deletable: Vec<Deletable>) -> bool {
        let log = self.log.clone();
        spawn_blocking(move || delete_oldest(&log, deletable)).await.unwrap_or(false)
    }

    /// Returns the confirmed records of the trails that follow their sinks, and have no other readers.
    async fn confirmed(&self, trails: Vec<TrailReaders>) -> Vec<Deletable> {
        let mut deletable = Vec::new();
        for trail in trails {
            let needed_from = trail.sinks.iter().map(|sink| sink.needed_from).min();
            if let Some((partition, before)) = self.log.partition(&trail.topic, 0).zip(needed_from)
                && trail.follows_readers
                && partition.size() > MIN_TRAIL_BYTES
                && before > partition.watermarks_now().log_start
                && matches!(self.has_other_reader(&trail).await, Ok(false))
            {
                deletable.push((partition, before));
            }
        }
        deletable
    }

    /// Returns true if a stream, a hold or a group that is no sink's reads the trail, or may.
    async fn has_other_reader(&self, trail: &TrailReaders) -> Result<bool, KafkaError> {
        let topic = trail.topic.as_str();
        let is_held = self.log.topic(topic).is_none_or(|info| {
            info.config.holds.iter().any(|hold| hold.holds(0, now_ms()).is_some())
        });
        if is_held
            || self
                .streams
                .statuses()
                .iter()
                .any(|it| it.topic.as_ref().is_none_or(|it| it == topic))
        {
            return Ok(true);
        }

        let Ok(groups) = self.coordinator.groups().list(&Default::default()) else {
            return Ok(true);
        };

        let partition = TopicPartition::new(topic, 0);
        for group in groups.iter().map(|it| &it.group_id).filter(|it| !trail.groups.contains(*it)) {
            if let Some(offset) = self.admin.group_offsets(group).await?.get(&partition)
                && !self.worker.is_left_by_deleted_sink(group, topic, *offset).await
            {
                return Ok(true);
            }
            let members = self.admin.describe_group(group).await?.map(|it| it.members);
            if members.iter().flatten().any(|member| member.partitions.contains(&partition)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Estimates the size of the records from an offset on, as if all records were equally large.
fn bytes_from(partition: &Partition, from: i64) -> u64 {
    let bounds = partition.watermarks_now();
    let all = bounds.last_stable_offset - bounds.log_start;
    let unread = (bounds.last_stable_offset - from).min(all).max(0);
    (partition.size() as f64 * unread as f64 / all.max(1) as f64) as u64
}

/// Deletes the oldest records until there is enough space, from the largest trail first.
/// Returns true if a trail's start has advanced. Blocks on disk I/O.
fn delete_oldest(log: &Log, mut deletable: Vec<Deletable>) -> bool {
    deletable.sort_by_cached_key(|(partition, _)| std::cmp::Reverse(partition.size()));
    let mut has_freed = false;
    for (partition, end) in deletable {
        // A quarter of the records goes in each step, so that recent history stays.
        for parts in [4, 3, 2, 1] {
            if !STOP.is_exceeded(&log.usage()) {
                return has_freed;
            }
            // The log reports a failure of its disk or its archive itself.
            has_freed |= delete_part(&partition, end, parts).unwrap_or(false);
        }
    }
    has_freed
}

/// Deletes the oldest of `parts` equal parts of the records before `end`. Returns true if the start has advanced.
fn delete_part(partition: &Partition, end: i64, parts: i64) -> Result<bool, LogError> {
    let bounds = partition.watermarks_now();
    // An offset after the last one belongs to an earlier topic of this name.
    if end <= bounds.log_start || end > bounds.last_stable_offset {
        return Ok(false);
    }
    let before = bounds.log_start + (end - bounds.log_start) / parts;
    // Only closed segments free space.
    if before == bounds.last_stable_offset {
        partition.roll()?;
    }
    Ok(partition.delete_records(before)? > bounds.log_start)
}

#[cfg(test)]
mod tests {
    use highwater_storage::Volume;

    use super::*;

    #[test]
    fn space_is_short_near_the_limit_or_the_end_of_the_volume() {
        let usage = |held_bytes, total, free| Usage {
            held_bytes,
            limit_bytes: Some(1000),
            volume: Some(Volume { total, free, free_inodes: None }),
            full: None,
        };
        for (usage, expected) in [
            (usage(700, 1 << 40, 1 << 30), [false, false]),
            (usage(850, 1 << 40, 1 << 30), [false, true]),
            (usage(851, 1 << 40, 1 << 30), [true, true]),
            (usage(0, 1 << 40, 1 << 20), [true, true]),
            (usage(0, 64 << 20, 32 << 20), [false, false]),
        ] {
            assert_eq!([START, STOP].map(|it| it.is_exceeded(&usage)), expected, "{usage:?}");
        }
    }
}
