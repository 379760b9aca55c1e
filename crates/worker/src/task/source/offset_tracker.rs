//! What was sent, what is acknowledged, what may be stored and what the source may be told.
//!
//! A pure state machine for rules P1 and P2. It keeps three promises whatever order its inputs
//! come in: an offset to store never lies beyond the acknowledged prefix of what was sent; a
//! position is given out for `committed` only after its offset record was acknowledged; after a
//! failure nothing is given out any more, since the outcome of what was in flight is unknown.
//!
//! Where records and offset share a transaction, the offset covers all of it: none is given out
//! while a record of it is in flight, and `stored` is said once the transaction is committed.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::{Hw, Position, RecordId, SourceOffset, Tail, TailEntry};
use highwater_kafka::Acknowledgement;

/// Offset-only writes are at most one a second (rule P1).
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// The size limit of `hw.tail`, which keeps an offset record under 4 kB (rule P9).
const TAIL_BYTES: usize = 3_000;

/// One record on its way.
#[derive(Debug)]
struct InFlight {
    sequence: u64,
    id: Option<RecordId>,
    commit_time_us: Option<i64>,
    position: Arc<dyn Position>,
}

/// The last record that a partition was given since the offset record before.
#[derive(Debug)]
struct Touched {
    sequence: u64,
    topic: Arc<str>,
    partition: i32,
    offset: i64,
    id: Option<RecordId>,
}

/// An offset record to write.
#[derive(Debug)]
pub(crate) struct Pending {
    /// Its value.
    pub(crate) offset: SourceOffset,
    /// Its header `hw.tail`.
    pub(crate) tail: Tail,
}

/// The log acknowledged something that was not next in line.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the log acknowledged record {acknowledged}, but the next one sent is {expected:?}")]
pub(crate) struct OutOfOrder {
    acknowledged: u64,
    expected: Option<u64>,
}

#[derive(Debug)]
enum Phase {
    /// Nothing is being written.
    Open,
    /// An offset record is on its way; its position is told to the source once it is safe.
    Storing(Option<Arc<dyn Position>>),
    /// An outcome is unknown.
    Failed,
}

/// What an offset record has to cover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cover {
    /// What is acknowledged: what is not is delivered again after a crash.
    Acknowledged,
    /// All that was sent, since it becomes visible with the offset.
    All,
}

/// Decides which source offset is safe to store, and which position the source may be told.
#[derive(Debug)]
pub(crate) struct OffsetTracker {
    cover: Cover,
    phase: Phase,
    in_flight: VecDeque<InFlight>,
    /// Newest acknowledged position that no offset record covers.
    safe: Option<Arc<dyn Position>>,
    /// Newest position that came without a record, behind everything sent.
    idle: Option<Arc<dyn Position>>,
    /// The partition of the newest acknowledged record. Most records repeat it and need no lookup.
    newest: Option<Touched>,
    /// The other partitions that were written since the last offset record.
    touched: HashMap<(Arc<str>, i32), Touched>,
    /// The topic whose entry is never dropped from the tail.
    pinned: Option<String>,
    /// Header of the newest offset record, repeated by offset-only writes.
    tail: Tail,
    stored_at: Instant,
    /// See [`Self::commit_time_us`].
    commit_time_us: Option<i64>,
}

impl OffsetTracker {
    /// A tracker for a run that begins at an offset record with this `tail`.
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
            tail,
            stored_at: now,
            commit_time_us: None,
        }
    }

    /// Keeps this topic's entry when the tail is shortened.
    pub(crate) fn pin(&mut self, topic: &str) {
        self.pinned = Some(topic.to_owned());
    }

    /// A record was given to the writer as number `sequence`.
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

    /// The source moved on to `position` without a record.
    pub(crate) fn idle(&mut self, position: Arc<dyn Position>) {
        self.idle = Some(position);
    }

    /// A record was left out: it counts as acknowledged once all before it is. So its position is that
    /// of the last record before it.
    pub(crate) fn left_out(&mut self, position: Arc<dyn Position>) {
        self.idle = None;
        match self.in_flight.back_mut() {
            Some(last) => last.position = position,
            None => self.safe = Some(position),
        }
    }

    /// The log holds a record, and all that were sent before it.
    ///
    /// # Errors
    /// When it is not the next one; the offset tracker has then failed.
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
                let touched = Touched { sequence, topic: Arc::clone(topic), partition, offset, id };
                self.touched.extend(newest.replace(touched).map(|before| (before.key(), before)));
            }
        }
    }

    /// When the newest acknowledged record was committed at the source, as far as records say it.
    pub(crate) const fn commit_time_us(&self) -> Option<i64> {
        self.commit_time_us
    }

    /// Number of records whose acknowledgement is outstanding.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether an offset record is due: something acknowledged waits since `interval`, or an idle
    /// position does while nothing is in flight.
    pub(crate) fn is_due(&self, now: Instant, interval: Duration) -> bool {
        let waited = now.saturating_duration_since(self.stored_at);
        (self.safe.is_some() && waited >= interval)
            || (self.idle_ready() && waited >= interval.max(IDLE_INTERVAL))
    }

    fn idle_ready(&self) -> bool {
        self.idle.is_some() && self.in_flight.is_empty()
    }

    /// Whether acknowledged records wait for an offset record.
    pub(crate) fn is_waiting(&self) -> bool {
        self.safe.is_some()
    }

    /// Takes the offset that covers the acknowledged prefix, if there is one that is not stored.
    /// [`Self::stored`] or [`Self::failed`] must follow.
    pub(crate) fn store(&mut self) -> Option<Pending> {
        let covers = self.cover == Cover::Acknowledged || self.in_flight.is_empty();
        if !matches!(self.phase, Phase::Open) || !covers {
            return None;
        }
        let idle = if self.idle_ready() { self.idle.take() } else { None };
        let position = idle.or_else(|| self.safe.take())?;
        self.safe = None;
        let offset = position.offset();
        Some(self.begin(offset, Some(position)))
    }

    /// An offset of the connector's own, without a record (an intent, a new slot). Nothing may be
    /// in flight; it replaces what waits to be stored.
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
            self.tail = Tail(touched.into_iter().map(Touched::entry).collect());
        }
        // A tail that an earlier release stored may be too long as well.
        shorten(&mut self.tail, self.pinned.as_deref());
        Pending { offset, tail: self.tail.clone() }
    }

    /// The offset record is safe: returns the position that the source may be told.
    pub(crate) fn stored(&mut self, now: Instant) -> Option<Arc<dyn Position>> {
        let Phase::Storing(position) = &mut self.phase else { return None };
        let position = position.take();
        self.phase = Phase::Open;
        self.stored_at = now;
        position
    }

    /// Whether an outcome is unknown.
    pub(crate) const fn has_failed(&self) -> bool {
        matches!(self.phase, Phase::Failed)
    }

    /// An outcome is unknown: nothing of this offset tracker may be reported as safe any more.
    pub(crate) fn failed(&mut self) {
        self.phase = Phase::Failed;
    }
}

/// Drops the oldest entries that exceed [`TAIL_BYTES`], except those of the pinned topic.
fn shorten(tail: &mut Tail, pinned: Option<&str>) {
    let is_pinned = |entry: &TailEntry| Some(entry.topic.as_str()) == pinned;
    let size = |entry: &TailEntry| serde_json::to_vec(entry).map_or(0, |json| json.len() + 1);
    let mut bytes: usize = tail.0.iter().filter(|entry| is_pinned(entry)).map(size).sum();
    tail.0.reverse();
    tail.0.retain(|entry| {
        if !is_pinned(entry) && bytes < TAIL_BYTES {
            bytes += size(entry);
        }
        is_pinned(entry) || bytes < TAIL_BYTES
    });
    tail.0.reverse();
}

impl Touched {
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
