//! Lets the sinks of a trail drive its retention on the embedded log, for
//! `trail.retention.policy=readers`.
//!
//! While there is space, unconfirmed records outlive the retention time. When space runs short, the
//! records that every sink has confirmed are deleted early, unless anything else reads the trail.

use std::time::{Duration, Instant};

use highwater_broker::Coordinator;
use highwater_connector::{TopicPartition, schema_topic};
use highwater_kafka_client::{Admin, Bootstrap, KafkaError};
use highwater_pipeline_traits::cluster::Cluster;
use highwater_storage::{Log, LogError, Partition, Usage, now_ms};
use highwater_streams::Streams;
use highwater_worker::{TrailReaders, Worker};
use tokio::task::spawn_blocking;

use crate::EmbeddedLog;

/// The time between two checks of the log's size.
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// The time between two reads of the sinks' offsets while nothing can or must be freed. An outdated
/// offset only keeps more.
const READ_PAUSE: Duration = Duration::from_secs(2);

/// The time without a deletion after which the offsets are read only every [`READ_PAUSE`], although space is short.
const FREEING_TIME: Duration = Duration::from_secs(30);

/// The time after which a log that was short of space is again expected to hold a whole baseline.
const CROWDED_TIME: Duration = Duration::from_hours(1);

/// The size up to which a trail is never freed early, because its history is worth more than its space.
const MIN_TRAIL_BYTES: u64 = 1 << 20;

/// A level of disk use: a share of the log's size limit, or an amount of free space on its volume.
struct Threshold {
    percent: u64,
    free_bytes: u64,
}

/// Freeing starts before the log gives up expired records that are unconfirmed, at 90 %.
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
            partition.extend_retention(Some(0));
        }
    }
}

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

    /// Keeps the records that sinks still need, and frees confirmed ones while space is short.
    pub(crate) async fn follow(self) {
        let mut read_at = None::<Instant>;
        let mut crowded_at = None::<Instant>;
        let mut freed_at = None::<Instant>;
        loop {
            tokio::time::sleep(CHECK_PAUSE).await;
            let log = self.log.clone();
            let Ok(is_short_of_space) =
                spawn_blocking(move || START.is_exceeded(&log.usage())).await
            else {
                return;
            };

            crowded_at = is_short_of_space.then(Instant::now).or(crowded_at);
            self.worker.set_log_crowded(crowded_at.is_some_and(|at| at.elapsed() < CROWDED_TIME));
            let is_freeing =
                is_short_of_space && freed_at.is_none_or(|at| at.elapsed() < FREEING_TIME);
            if !is_freeing && read_at.is_some_and(|at| at.elapsed() < READ_PAUSE) {
                continue;
            }

            read_at = Some(Instant::now());
            let Ok(trails) = self.worker.trail_readers().await else { continue };
            self.protect_unconfirmed(&trails);
            if !is_short_of_space {
                freed_at = None;
            } else if Box::pin(self.free(trails)).await || freed_at.is_none() {
                freed_at = Some(Instant::now());
            }
        }
    }

    /// Lets each trail's unconfirmed records outlive the retention time, and ends that for all other topics. The
    /// retention size still applies, and so does the time while the log is nearly full.
    fn protect_unconfirmed(&self, trails: &[TrailReaders]) {
        for topic in self.log.topics() {
            let trail = trails.iter().find(|trail| trail.topic == topic.name);
            if let Some(partition) = self.log.partition(&topic.name, 0) {
                partition.extend_retention(trail.and_then(|trail| trail.needed_from));
            }
        }
    }

    /// Deletes confirmed records. Returns true if there were any.
    async fn free(&self, trails: Vec<TrailReaders>) -> bool {
        if self.freeable(trails).await.is_empty() {
            return false;
        }
        // The decision is repeated under the lock, so that no sink is added or moved back before the
        // deletion.
        let work = async {
            let trails = self.freeable(self.worker.trail_readers().await.unwrap_or_default()).await;
            let log = self.log.clone();
            spawn_blocking(move || delete_confirmed(&log, &trails)).await.unwrap_or(false)
        };
        self.worker.while_unchanged(work).await.unwrap_or(false)
    }

    /// Returns the trails that have confirmed records, and no readers but their sinks.
    async fn freeable(&self, trails: Vec<TrailReaders>) -> Vec<TrailReaders> {
        let mut freeable = Vec::new();
        for trail in trails {
            let has_confirmed = self.log.partition(&trail.topic, 0).is_some_and(|it| {
                it.size() > MIN_TRAIL_BYTES
                    && trail.needed_from > Some(it.watermarks_now().log_start)
            });
            if has_confirmed && matches!(self.has_other_reader(&trail).await, Ok(false)) {
                freeable.push(trail);
            }
        }
        freeable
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

/// Deletes the oldest confirmed records until there is enough space, from the largest trail first.
/// Returns true if a trail's start has advanced. Blocks on disk I/O.
fn delete_confirmed(log: &Log, trails: &[TrailReaders]) -> bool {
    let of_trail = |trail: &TrailReaders| log.partition(&trail.topic, 0).zip(trail.needed_from);
    let mut partitions: Vec<_> = trails.iter().filter_map(of_trail).collect();
    partitions.sort_by_cached_key(|(partition, _)| std::cmp::Reverse(partition.size()));
    let mut has_freed = false;
    for (partition, confirmed) in partitions {
        // A quarter of the confirmed records goes in each step, so that recent history stays.
        for parts in [4, 3, 2, 1] {
            if !STOP.is_exceeded(&log.usage()) {
                return has_freed;
            }
            // The log reports a failure of its disk or its archive itself.
            has_freed |= delete_part(&partition, confirmed, parts).unwrap_or(false);
        }
    }
    has_freed
}

/// Deletes the oldest of `parts` equal parts of the records before `confirmed`. Returns true if the start has advanced.
fn delete_part(partition: &Partition, confirmed: i64, parts: i64) -> Result<bool, LogError> {
    let bounds = partition.watermarks_now();
    // An offset after the end belongs to an earlier topic of this name.
    if confirmed <= bounds.log_start || confirmed > bounds.last_stable_offset {
        return Ok(false);
    }
    let before = bounds.log_start + (confirmed - bounds.log_start) / parts;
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
