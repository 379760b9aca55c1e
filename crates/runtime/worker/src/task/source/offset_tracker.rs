//! Tracks sent and acknowledged records, and decides which offset may be stored and which position
//! may be confirmed to the source.
//!
//! This is a state machine that performs no I/O. For any order of inputs, it guarantees:
//! - An offset to store is never beyond the acknowledged prefix of the sent records.
//! - A position is returned for `committed` only after its offset record was acknowledged.
//! - After a failure nothing more is returned, because the outcome of the records in flight is
//!   unknown.
//!
//! If records and offset share a transaction, the offset covers all its records. No offset is
//! returned while one of them is in flight, and `stored` is called after the commit.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::{Hw, Position, RecordId, SourceOffset, Tail, TailEntry};
use highwater_kafka_client::Acknowledgement;

/// Minimum time between offset writes when the source advances without producing records.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum size in bytes of the `hw.tail` header, which lists the last record written to each
/// partition. The limit keeps an offset record under 4 kB.
const MAX_TAIL_BYTES: usize = 3_000;

/// A record that was sent and is not acknowledged yet.
#[derive(Debug)]
struct InFlight {
    sequence: u64,
    id: Option<RecordId>,
    commit_time_us: Option<i64>,
    position: Arc<dyn Position>,
}

/// The last record written to a partition since the previous offset record.
#[derive(Debug)]
struct LastWritten {
    sequence: u64,
    topic: Arc<str>,
    partition: i32,
    offset: i64,
    id: Option<RecordId>,
}

/// The contents of a record that is about to be written to the offsets topic.
#[derive(Debug)]
pub(crate) struct Pending {
    /// The source offset to store, which becomes the value of the offset record.
    pub(crate) offset: SourceOffset,
    /// The last record written to each partition. The list is stored in the offset record's
    /// `hw.tail` header.
    pub(crate) tail: Tail,
}

/// The error for an acknowledgement that is not for the oldest record in flight.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log acknowledged record {acknowledged}, but the next one sent is {expected:?}")]
pub(crate) struct OutOfOrder {
    acknowledged: u64,
    expected: Option<u64>,
}

#[derive(Debug)]
enum Phase {
    /// No offset record is being written.
    Open,
    /// An offset record is being written. Holds the position to confirm to the source once that
    /// record is stored.
    Storing(Option<Arc<dyn Position>>),
    /// The outcome of a write is unknown.
    Failed,
}

/// The rule for which source offset may be stored: that of the last acknowledged record, or that of
/// the last sent record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cover {
    /// The offset covers only acknowledged records. Unacknowledged records are delivered again
    /// after a crash.
    Acknowledged,
    /// The offset covers all sent records, because one transaction commits the records and the
    /// offset together.
    All,
}

/// A state machine that decides which source offset is safe to store, and when the stored position
/// may be confirmed to the source system.
#[derive(Debug)]
pub(crate) struct OffsetTracker {
    cover: Cover,
    phase: Phase,
    in_flight: VecDeque<InFlight>,
    /// The source position of the newest acknowledged record, if that position has not been stored
    /// yet.
    safe: Option<Arc<dyn Position>>,
    /// The newest position that the source reported without a record, such as a heartbeat. It is
    /// later than all sent records.
    idle: Option<Arc<dyn Position>>,
    /// The topic partition of the newest acknowledged record. It is cached to avoid a map lookup,
    /// because consecutive records usually share a partition.
    newest: Option<LastWritten>,
    /// The last record of each partition written since the previous offset record, by topic and
    /// partition. The most recently written partition is kept in `newest`.
    touched: HashMap<(Arc<str>, i32), LastWritten>,
    /// The topic whose entry is always kept when the `hw.tail` header (the last record of each
    /// partition) is truncated to its size limit.
    pinned: Option<String>,
    /// The Kafka offset just after the last record in the source's change topic (`pinned`). It is
    /// updated only when the tracker begins to store a source offset.
    pinned_end: Option<i64>,
    /// The `hw.tail` header (the last record of each partition) of the newest offset record. It is
    /// reused if the next offset is stored without new records.
    tail: Tail,
    stored_at: Instant,
    /// The source commit time of the newest acknowledged record that has one, in microseconds. See
    /// [`Self::commit_time_us`].
    commit_time_us: Option<i64>,
}

impl OffsetTracker {
    /// Creates a tracker for a starting task. `tail` is the `hw.tail` header (the last record of
    /// each partition) of the stored offset record.
    pub(crate) fn new(cover: Cover, tail: Tail, now: Instant) -> Self {
        Self {
            cover,
            phase: Phase::Open,
            in_flight: VecDeque::new(),
            safe: None,
            idle: None,
            newest: None,
            touched: HashMap::new(),
            pinned: None,
            pinned_end: None,
            tail,
            stored_at: now,
            commit_time_us: None,
        }
    }

    /// Ensures that the entry for `topic` is kept when the `hw.tail` header (the last record of
    /// each partition) is truncated to its size limit.
    pub(crate) fn pin(&mut self, topic: &str) {
        self.pinned = Some(topic.to_owned());
    }

    /// Returns the Kafka offset just after the last record in the topic passed to [`Self::pin`].
    /// The value is updated only when the tracker begins to store a source offset.
    pub(crate) const fn pinned_end(&self) -> Option<i64> {
        self.pinned_end
    }

    /// Notes that a record was passed to the writer as number `sequence`.
    pub(crate) fn sent(&mut self, sequence: u64, hw: Option<Hw>, position: Arc<dyn Position>) {
        self.idle = None;
        let commit_time_us = hw.as_ref().and_then(|hw| hw.commit_time_us);
        let id = hw.map(|Hw { generation, position, index, part, .. }| RecordId {
            generation,
            position,
            index,
            part,
        });
        self.in_flight.push_back(InFlight { sequence, id, commit_time_us, position });
    }

    /// Notes that the source advanced to `position` without a record.
    pub(crate) fn idle(&mut self, position: Arc<dyn Position>) {
        self.idle = Some(position);
    }

    /// Records that the source record at `position` was skipped. The position can be stored once
    /// all earlier records are acknowledged.
    pub(crate) fn note_skipped(&mut self, position: Arc<dyn Position>) {
        self.idle = None;
        match self.in_flight.back_mut() {
            Some(last) => last.position = position,
            None => self.safe = Some(position),
        }
    }

    /// Notes that the log has acknowledged a record, and so all records before it.
    ///
    /// # Errors
    /// The record is not the oldest in flight. The tracker has then failed.
    pub(crate) fn acknowledged(&mut self, ack: &Acknowledgement) -> Result<(), OutOfOrder> {
        match self.in_flight.pop_front() {
            Some(next) if next.sequence == ack.sequence => {
                self.commit_time_us = next.commit_time_us.or(self.commit_time_us);
                self.touch(ack, next.id);
                self.safe = Some(next.position);
                Ok(())
            }
            other => {
                self.phase = Phase::Failed;
                let expected = other.map(|next| next.sequence);
                Err(OutOfOrder { acknowledged: ack.sequence, expected })
            }
        }
    }

    fn touch(&mut self, ack: &Acknowledgement, id: Option<RecordId>) {
        let &Acknowledgement { sequence, ref topic, partition, offset } = ack;
        match &mut self.newest {
            Some(newest) if newest.partition == partition && newest.topic == *topic => {
                (newest.sequence, newest.offset, newest.id) = (sequence, offset, id);
            }
            newest => {
                let touched =
                    LastWritten { sequence, topic: Arc::clone(topic), partition, offset, id };
                // Cache this partition, and move the previously cached one to the map.
                self.touched.extend(newest.replace(touched).map(|before| (before.key(), before)));
            }
        }
    }

    /// Returns the source commit time of the newest acknowledged record that has one, in
    /// microseconds.
    pub(crate) const fn commit_time_us(&self) -> Option<i64> {
        self.commit_time_us
    }

    /// Returns the number of unacknowledged records.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns true if an offset record should be written now.
    ///
    /// `interval` must have elapsed since the last offset was stored, and there must be a new
    /// position to store. A position that came without a record also waits for [`IDLE_INTERVAL`]
    /// and for all records in flight.
    pub(crate) fn is_due(&self, now: Instant, interval: Duration) -> bool {
        let waited = now.saturating_duration_since(self.stored_at);
        (self.safe.is_some() && waited >= interval)
            || (self.is_idle_ready() && waited >= interval.max(IDLE_INTERVAL))
    }

    fn is_idle_ready(&self) -> bool {
        self.idle.is_some() && self.in_flight.is_empty()
    }

    /// Returns true if the log has acknowledged records whose source offset has not been stored
    /// yet.
    pub(crate) fn is_waiting(&self) -> bool {
        self.safe.is_some()
    }

    /// Begins storing the source offset up to which all records are acknowledged. Returns `None` if
    /// there is nothing new to store.
    ///
    /// The caller must write the offset, then call [`Self::stored`] or [`Self::failed`].
    pub(crate) fn store(&mut self) -> Option<Pending> {
        let is_covered = self.cover == Cover::Acknowledged || self.in_flight.is_empty();
        if !matches!(self.phase, Phase::Open) || !is_covered {
            return None;
        }
        let idle = if self.is_idle_ready() { self.idle.take() } else { None };
        let position = idle.or_else(|| self.safe.take())?;
        self.safe = None;
        let offset = position.offset();
        Some(self.begin(offset, Some(position)))
    }

    /// Begins storing an offset that the connector supplies without a record, such as the position
    /// of a new replication slot.
    ///
    /// This offset replaces any position that is waiting to be stored. Returns `None` if a record
    /// or another offset is in flight.
    pub(crate) fn store_explicit(&mut self, offset: SourceOffset) -> Option<Pending> {
        if !matches!(self.phase, Phase::Open) || !self.in_flight.is_empty() {
            return None;
        }
        (self.safe, self.idle) = (None, None);
        Some(self.begin(offset, None))
    }

    fn begin(&mut self, offset: SourceOffset, position: Option<Arc<dyn Position>>) -> Pending {
        self.phase = Phase::Storing(position);
        if let Some(newest) = self.newest.take() {
            self.touched.insert(newest.key(), newest);
            let mut touched: Vec<_> = self.touched.drain().map(|(_, touched)| touched).collect();
            touched.sort_unstable_by_key(|touched| touched.sequence);

            // The pinned topic keeps its entry while only other topics are written. Without that
            // entry, the next start cannot check whether the trail ends at this offset.
            self.tail.0.retain(|entry| {
                Some(&entry.topic) == self.pinned.as_ref()
                    && touched.iter().all(|touched| *touched.topic != *entry.topic)
            });
            self.tail.0.extend(touched.into_iter().map(LastWritten::entry));
        }
        // A tail that an earlier release stored may be too long as well.
        truncate_tail(&mut self.tail, self.pinned.as_deref());
        let Tail(entries) = &self.tail;
        let pinned = entries.iter().find(|entry| Some(&entry.topic) == self.pinned.as_ref());
        self.pinned_end = pinned.map(|entry| entry.offset + 1).or(self.pinned_end);
        Pending { offset, tail: self.tail.clone() }
    }

    /// Records that the source offset is now durably stored. Returns the position to confirm to the
    /// source system.
    pub(crate) fn stored(&mut self, now: Instant) -> Option<Arc<dyn Position>> {
        let Phase::Storing(position) = &mut self.phase else { return None };
        let position = position.take();
        self.phase = Phase::Open;
        self.stored_at = now;
        position
    }

    /// Returns true if the outcome of a write is unknown.
    pub(crate) const fn has_failed(&self) -> bool {
        matches!(self.phase, Phase::Failed)
    }

    /// Notes that the outcome of a write is unknown. The tracker reports nothing as safe from then
    /// on.
    pub(crate) fn failed(&mut self) {
        self.phase = Phase::Failed;
    }
}

/// Drops the oldest entries of `tail` to fit it into [`MAX_TAIL_BYTES`]. Entries of the topic `pinned`
/// are always kept.
fn truncate_tail(tail: &mut Tail, pinned: Option<&str>) {
    let is_pinned = |entry: &TailEntry| Some(entry.topic.as_str()) == pinned;
    let size = |entry: &TailEntry| serde_json::to_vec(entry).map_or(0, |json| json.len() + 1);
    let mut bytes: usize = tail.0.iter().filter(|entry| is_pinned(entry)).map(size).sum();
    // Count from the newest entry, so that the oldest ones exceed the limit.
    tail.0.reverse();
    tail.0.retain(|entry| {
        if !is_pinned(entry) && bytes < MAX_TAIL_BYTES {
            bytes += size(entry);
        }
        is_pinned(entry) || bytes < MAX_TAIL_BYTES
    });
    tail.0.reverse();
}

impl LastWritten {
    fn key(&self) -> (Arc<str>, i32) {
        (Arc::clone(&self.topic), self.partition)
    }

    fn entry(self) -> TailEntry {
        let id = self.id.map(|id| id.to_string()).unwrap_or_default();
        TailEntry {
            topic: self.topic.as_ref().to_owned(),
            partition: self.partition,
            offset: self.offset,
            id,
        }
    }
}

#[cfg(test)]
mod tests;
