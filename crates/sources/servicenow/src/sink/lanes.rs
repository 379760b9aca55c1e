//! The sink's queue of records that are not yet written. It decides which record may be written
//! next and which offsets may be committed, without I/O.
//!
//! Records with the same partition and ordering key form a lane, and are written in order, one at a
//! time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use highwater_connector::remedy::{Advice, OffsetEdit};
use highwater_connector::{LogRecord, SinkOffsets, SinkRecord, TopicPartition, advice};
use tokio::time::Instant;

use super::settings::Settings;
use super::write::{Operation, Write};

/// Maximum number of queued records. The limit is high because records arrive from one partition at
/// a time, and the queue must hold several partitions to write them in parallel.
pub(super) const MAX_QUEUED_RECORDS: usize = 10_000;
pub(super) const MAX_QUEUED_BYTES: usize = 32 << 20;

/// The identity of a lane: a partition and an ordering key. The records of one lane are written in
/// order, one at a time.
type Lane = (TopicPartition, Bytes);

/// The time at which a partition was assigned to this task.
#[derive(Clone, Copy, Debug)]
pub(super) struct Opened {
    pub(super) at: Instant,
    /// The assignment time in Unix milliseconds, comparable with record timestamps.
    pub(super) millis: i64,
    /// Writes wait until this time, so that requests of the partition's previous owner can finish.
    pub(super) unsettled_until: Instant,
}

#[derive(Debug)]
pub(super) struct Job {
    /// The job's sequence number, which increases in the order in which records were queued.
    pub(super) number: u64,
    pub(super) record: SinkRecord,
    pub(super) write: Result<Write, String>,
    pub(super) opened: Opened,
    lane: Lane,
    /// True if this record may be written before earlier records of its partition are complete.
    ///
    /// If an earlier record then hangs or fails, this record's offset cannot be committed. The
    /// record is then written again after a restart, even after a clean stop.
    may_overtake: bool,
}

impl Job {
    /// Returns true if the record was produced before its partition was assigned to this task. The
    /// previous task may then already have written it to ServiceNow.
    pub(super) const fn may_be_repeat(&self) -> bool {
        self.record.original.timestamp <= self.opened.millis
    }

    pub(super) fn subject(&self) -> String {
        format!("record {} of {}", self.record.original.offset, self.lane.0)
    }

    /// Returns the advice for an error message that tells the operator how to skip this record by
    /// moving the partition's offset.
    pub(super) fn skip(&self) -> Advice {
        let TopicPartition { topic, partition } = &self.lane.0;
        let edit = OffsetEdit::default()
            .partition("kafka_topic", topic)
            .partition("kafka_partition", partition)
            .set("kafka_offset", self.record.original.offset + 1);
        advice!(
            "skip the record, and any earlier record of its partition that was not written: {}",
            edit.allow_skip().action().while_stopped()
        )
    }

    fn bytes(&self) -> usize {
        let LogRecord { key, value, headers, .. } = &self.record.original;
        key.iter().chain(value).chain(headers.iter().map(|header| &header.1)).map(Bytes::len).sum()
    }
}

#[derive(Debug)]
struct PartitionQueue {
    opened: Opened,
    /// The numbers of the partition's incomplete jobs.
    incomplete: BTreeSet<u64>,
    /// The highest sequence number among the partition's jobs that have started.
    begun: u64,
    /// True while the partition's writes are being finished before a stop.
    ///
    /// A queued record may then start only if a later record has already started. This leaves no
    /// unwritten record before a written one, so all written records can be committed.
    is_draining: bool,
}

#[derive(Debug, Default)]
pub(super) struct Lanes {
    partitions: BTreeMap<TopicPartition, PartitionQueue>,
    /// The queued jobs of each lane (a partition and an ordering key), in write order. Only the
    /// first job of a lane can be ready, running or failed.
    lanes: BTreeMap<Lane, VecDeque<Arc<Job>>>,
    ready: BTreeMap<u64, Arc<Job>>,
    /// The number of records queued so far, which numbers the jobs.
    accepted: u64,
    /// The number of incomplete jobs, including running ones.
    pub(super) waiting: usize,
    bytes: usize,
    pub(super) is_paused: bool,
}

impl Lanes {
    pub(super) fn open(&mut self, name: &TopicPartition, opened: Opened) {
        let partition =
            PartitionQueue { opened, incomplete: BTreeSet::new(), begun: 0, is_draining: false };
        self.partitions.insert(name.clone(), partition);
    }

    /// Queues a record. Returns false if the queue is full or the partition is not open.
    pub(super) fn push(&mut self, record: &SinkRecord, settings: &Settings) -> bool {
        let has_room = self.waiting < MAX_QUEUED_RECORDS && self.bytes < MAX_QUEUED_BYTES;
        let Some(partition) = self.partitions.get_mut(&record.original.from).filter(|_| has_room)
        else {
            return false;
        };

        self.accepted += 1;
        let write = Write::of(record, settings);
        let opened = partition.opened;
        partition.incomplete.insert(self.accepted);
        let may_overtake =
            !write.as_ref().is_ok_and(|write| write.is_blind_create(&settings.creates));
        let lane = lane(&record.original, write.as_ref().ok(), settings);
        let job = Arc::new(Job {
            number: self.accepted,
            record: record.clone(),
            write,
            opened,
            lane,
            may_overtake,
        });
        (self.waiting, self.bytes) = (self.waiting + 1, self.bytes + job.bytes());
        let lane = self.lanes.entry(job.lane.clone()).or_default();
        if lane.is_empty() {
            self.ready.insert(job.number, Arc::clone(&job));
        }
        lane.push_back(job);
        true
    }

    /// Removes and returns the oldest job that may start now.
    pub(super) fn begin(&mut self) -> Option<Arc<Job>> {
        let number = self.ready.values().find(|job| self.may_begin(job))?.number;
        let job = self.ready.remove(&number)?;
        let partition = self.partitions.get_mut(&job.lane.0)?;
        partition.begun = partition.begun.max(number);
        Some(job)
    }

    fn may_begin(&self, job: &Job) -> bool {
        let Some(partition) = self.partitions.get(&job.lane.0) else { return false };
        let is_open =
            if partition.is_draining { job.number < partition.begun } else { !self.is_paused };
        is_open && (job.may_overtake || partition.incomplete.first() == Some(&job.number))
    }

    /// Completes a job and makes the next job in the same ordered queue (lane) ready. Does nothing
    /// if the partition was closed meanwhile.
    pub(super) fn complete(&mut self, job: &Job) {
        let Some(lane) = self.lanes.get_mut(&job.lane) else { return };
        if lane.pop_front_if(|first| first.number == job.number).is_none() {
            return;
        }
        (self.waiting, self.bytes) = (self.waiting - 1, self.bytes - job.bytes());
        if let Some(partition) = self.partitions.get_mut(&job.lane.0) {
            partition.incomplete.remove(&job.number);
        }
        match lane.front() {
            Some(next) => drop(self.ready.insert(next.number, Arc::clone(next))),
            None => drop(self.lanes.remove(&job.lane)),
        }
    }

    /// Returns true if a record that is queued after `job`, with the same ordering key, deletes the
    /// row that `write` targets.
    pub(super) fn has_later_delete(&self, job: &Job, write: &Write) -> bool {
        let later = self.lanes.get(&job.lane).into_iter().flatten().flat_map(|later| &later.write);
        later
            .filter(|it| it.operation == Operation::Delete)
            .any(|it| it.id == write.id && it.table == write.table)
    }

    /// Returns the offsets that may be committed: up to the first incomplete record of each
    /// partition.
    pub(super) fn durable(&self, accepted: &SinkOffsets) -> SinkOffsets {
        let mut durable = accepted.clone();
        for first in self.lanes.values().filter_map(VecDeque::front) {
            if let Some(offset) = durable.get_mut(&first.lane.0) {
                *offset = first.record.original.offset.min(*offset);
            }
        }
        durable
    }

    /// Marks the selected partitions as draining. See `PartitionQueue::is_draining`.
    pub(super) fn drain(&mut self, is_selected: impl Fn(&TopicPartition) -> bool) {
        self.partitions
            .iter_mut()
            .for_each(|(name, partition)| partition.is_draining |= is_selected(name));
    }

    pub(super) fn close(&mut self, partitions: &[TopicPartition]) {
        self.partitions.retain(|partition, _| !partitions.contains(partition));
        self.lanes.retain(|lane, _| !partitions.contains(&lane.0));
        self.ready.retain(|_, job| !partitions.contains(&job.lane.0));
        let jobs = self.lanes.values().flatten();
        (self.waiting, self.bytes) = (jobs.clone().count(), jobs.map(|job| job.bytes()).sum());
    }
}

/// Returns a record's lane. With `snow.sink.ordering=key`, the ordering key is the row's identity, or else the
/// record's key, or else its offset, which gives the record a lane of its own.
fn lane(record: &LogRecord, write: Option<&Write>, settings: &Settings) -> Lane {
    if !settings.has_lanes_by_key {
        return (record.from.clone(), Bytes::new());
    }
    let row = write.and_then(|write| write.row(&settings.creates)).cloned().map(Bytes::from);
    let key =
        row.or_else(|| record.key.clone()).unwrap_or_else(|| record.offset.to_string().into());
    (record.from.clone(), key)
}
