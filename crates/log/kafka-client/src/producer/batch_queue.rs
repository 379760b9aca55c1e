//! The batches of one partition: filling, waiting or in flight.
//!
//! A pure state machine for an idempotent producer (KIP-98). Each batch carries the sequence number
//! of its first record. The broker accepts batches only in sequence and recognizes duplicates. A
//! batch with an unknown outcome is therefore resent unchanged, and no later batch is sent while a
//! failed one is pending.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_protocol::records::{
    Batch, BatchBuilder, BatchError, Compression, DECOMPRESSED_MAX, Record,
};

use super::shared_state::RecordClass;
use crate::OutgoingRecord;

/// Maximum number of batches in flight per partition, counted from the oldest unacknowledged batch.
///
/// A broker can recognize only a producer's last five batches as duplicates (KIP-98).
const IN_FLIGHT: usize = 5;

/// Extra bytes reserved in a batch's buffer for the length fields of its last record, which
/// [`OutgoingRecord::size`] does not count.
const FRAMING: usize = 1 << 10;

/// If no batch of a partition was acknowledged for this long, the next batch is sent alone.
///
/// The broker may have forgotten the producer and would then accept any sequence number. With two
/// batches in flight, it could reject the first and store the second.
const PRODUCER_STATE_TTL: Duration = Duration::from_secs(60);

/// A writer with little traffic sends batches immediately if its `linger` setting is at most this
/// long. A longer setting is always honoured, because the user chose it to reduce requests.
const SKIPPED_LINGER: Duration = Duration::from_millis(5);

/// A batch is sent without waiting for `linger` only while fewer than this many batches are in
/// flight.
///
/// With two, the second batch reaches the broker during the first one's fsync, so the next fsync
/// can start immediately.
const EAGER_BATCHES: usize = 2;

/// If the previous batch had at least this many bytes, traffic is heavy and the next batch waits
/// for `linger` to collect more records.
const HEAVY_BYTES: usize = 32 << 10;

/// Time for which the last batch's size is used to predict the next one's.
const RECENT: Duration = Duration::from_millis(100);

/// The zstd level. Change records repeat so much that higher levels save little.
const ZSTD_LEVEL: i32 = 1;

/// The producer id and epoch assigned by the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Producer {
    pub(super) id: i64,
    pub(super) epoch: i16,
    /// Whether the producer's batches belong to transactions.
    pub(super) transactional: bool,
}

impl Producer {
    /// Finishes a batch with this producer's id and epoch and the given sequence number.
    fn seal(
        self,
        batch: BatchBuilder,
        sequence: i32,
        codec: Compression,
    ) -> Result<Bytes, BatchError> {
        let batch = batch.producer(self.id, self.epoch, sequence);
        let batch = if self.transactional { batch.transactional() } else { batch };
        // A codec can enlarge a record beyond a limit, and a single record cannot be split.
        let plain =
            (codec != Compression::None && batch.record_count() == 1).then(|| batch.clone());
        let level = (codec == Compression::Zstd).then_some(ZSTD_LEVEL);
        let bytes = batch.compression(codec, level).build()?;
        plain.filter(|plain| plain.size() <= bytes.len()).map_or(Ok(bytes), BatchBuilder::build)
    }
}

/// A range of consecutively numbered records in a batch. They are either all data records or all
/// offset records.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Run {
    pub(super) class: RecordClass,
    pub(super) first: u64,
    pub(super) count: u64,
}

/// A batch that still accepts records and has no sequence number yet.
#[derive(Debug)]
struct Filling {
    builder: BatchBuilder,
    runs: Vec<Run>,
    /// Timestamp of the batch's records, in milliseconds since the Unix epoch. The embedded log
    /// relies on all records having the same one (rule L3).
    time: i64,
    began: Instant,
}

/// An encoded batch, which every retry resends unchanged.
#[derive(Debug)]
struct Sealed {
    sequence: i32,
    bytes: Bytes,
    /// The batch's size before compression.
    size: usize,
    runs: Vec<Run>,
    /// Whether the batch is in flight or already stored.
    sent: bool,
    stored: bool,
}

/// The queue of batches for one partition.
#[derive(Debug)]
pub(super) struct BatchQueue {
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    /// Maximum batch size in bytes before compression, unless a single record is larger.
    limit: usize,
    compression: Compression,
    /// The size before compression of the last batch that was sent.
    last_size: usize,
    filling: VecDeque<Filling>,
    sealed: VecDeque<Sealed>,
    /// Sequence number of the next batch.
    sequence: i32,
    in_flight: usize,
    /// True after a batch has failed. Sending pauses until all in-flight batches have completed.
    is_draining: bool,
    stored_at: Option<Instant>,
    /// Offset of an acknowledged batch that precedes all unacknowledged ones. If the writer must
    /// search the partition for a batch with an unknown outcome, it starts at this offset.
    pub(super) search_from: Option<i64>,
    /// True if partly filled batches must be sent immediately, without waiting for the `linger`
    /// time.
    hurried: bool,
    /// Whether the partition has been added to the open transaction.
    pub(super) enlisted: bool,
    /// True if this partition has ever received records that store source offsets. It is then added
    /// to every transaction in advance, because each transaction ends with such a record.
    has_offset_records: bool,
    /// The latest retriable error for this partition. It is included in the error message if
    /// delivery times out.
    pub(super) trouble: Option<String>,
}

impl BatchQueue {
    pub(super) fn new(topic: Arc<str>, partition: i32, limit: usize) -> Self {
        Self {
            topic,
            partition,
            limit,
            compression: Compression::None,
            last_size: 0,
            filling: VecDeque::new(),
            sealed: VecDeque::new(),
            sequence: 0,
            in_flight: 0,
            is_draining: false,
            stored_at: None,
            search_from: None,
            hurried: false,
            enlisted: false,
            has_offset_records: false,
            trouble: None,
        }
    }

    /// Makes the queue compress its batches.
    pub(super) fn compressing(self, compression: Compression) -> Self {
        Self { compression, ..self }
    }

    /// Appends a record. Returns true if this started a new batch, so the sender must be woken.
    pub(super) fn push(
        &mut self,
        record: &OutgoingRecord,
        class: RecordClass,
        sequence: u64,
        now: Instant,
    ) -> bool {
        self.has_offset_records |= class == RecordClass::Offsets;
        let size = record.size();
        let fits = |filling: &Filling| filling.builder.size() + size <= self.limit;
        let fits = self.filling.back().is_some_and(fits);
        if !fits {
            let mut filling = Filling::new(now);
            // A batch is likely to be as large as the previous one, and growing would copy it.
            let is_recent =
                self.stored_at.is_some_and(|at| now.saturating_duration_since(at) < RECENT);
            let last_sent_size = if is_recent { self.last_size } else { 0 };
            let previous = self.filling.back().map_or(last_sent_size, |full| full.builder.size());
            filling.builder.reserve((2 * previous).min(self.limit + FRAMING));
            self.filling.push_back(filling);
        }

        if let Some(filling) = self.filling.back_mut() {
            filling.push(record, class, sequence);
        }
        !fits
    }

    /// Requests that partly filled batches are sent immediately, without waiting for the `linger`
    /// time.
    pub(super) fn hurry(&mut self) {
        self.hurried = !self.filling.is_empty();
    }

    /// Returns true if a partly filled batch waits for its `linger` time.
    pub(super) fn is_lingering(&self) -> bool {
        !self.hurried && !self.filling.is_empty()
    }

    /// Returns true if the next batch should be sent without waiting for `linger`, because traffic
    /// is light and few batches are in flight.
    pub(super) fn is_idle(&self, linger: Duration) -> bool {
        let is_light = self.filling.is_empty() || self.last_size < HEAVY_BYTES;
        linger <= SKIPPED_LINGER && self.sealed.len() < EAGER_BATCHES && is_light
    }

    /// Resets the batch sequence number to 0 after the producer epoch has changed. No batch may be
    /// waiting or in flight.
    pub(super) fn restart_sequence(&mut self, is_new_id: bool) {
        self.sequence = 0;
        // A broker accepts any first sequence number from an unknown producer id; see `PRODUCER_STATE_TTL`.
        if is_new_id {
            self.stored_at = None;
        }
    }

    /// Returns true if any batch is waiting or in flight.
    pub(super) fn is_busy(&self) -> bool {
        !self.filling.is_empty() || !self.sealed.is_empty()
    }

    /// Returns true if the partition must be added to the open transaction: it has records to send
    /// or expects offset records.
    pub(super) fn needs_enlisting(&self) -> bool {
        !self.enlisted && (self.is_busy() || self.has_offset_records)
    }

    /// Returns the time at which the oldest partly filled batch must be sent, or `None` if there is
    /// no such batch.
    pub(super) fn due(&self, linger: Duration) -> Option<Instant> {
        let first = self.filling.front()?;
        let is_immediate = self.hurried || self.filling.len() > 1;
        Some(if is_immediate { first.began } else { first.began + linger })
    }

    /// Returns true if the in-flight window allows another batch.
    fn has_room(&self, now: Instant) -> bool {
        let is_known_to_broker =
            self.stored_at.is_some_and(|at| now.saturating_duration_since(at) < PRODUCER_STATE_TTL);
        // Stored batches after an unacknowledged one count too, because they occupy the broker's
        // window.
        let next = self.sealed.iter().position(|batch| !batch.sent).unwrap_or(self.sealed.len());
        !self.is_draining && if is_known_to_broker { next < IN_FLIGHT } else { self.in_flight == 0 }
    }

    /// Returns true if [`Self::next`] would return a batch.
    pub(super) fn is_ready(&self, now: Instant, linger: Duration) -> bool {
        let has_unsent = self.sealed.iter().any(|batch| !batch.sent);
        self.has_room(now) && (has_unsent || self.due(linger).is_some_and(|due| due <= now))
    }

    /// Returns the next batch to send, with its sequence number.
    ///
    /// # Errors
    /// Fails if the batch cannot be encoded.
    pub(super) fn next(
        &mut self,
        producer: Producer,
        now: Instant,
        linger: Duration,
    ) -> Result<Option<(i32, Bytes)>, BatchError> {
        if !self.is_ready(now, linger) {
            return Ok(None);
        }

        if self.sealed.iter().all(|batch| batch.sent)
            && let Some(filling) = self.filling.pop_front()
        {
            self.hurried &= !self.filling.is_empty();
            let batch = filling.seal(producer, self.sequence, self.compression)?;
            self.sequence = advance_sequence(self.sequence, batch.records());
            self.last_size = batch.size;
            self.sealed.push_back(batch);
        }

        let Some(batch) = self.sealed.iter_mut().find(|batch| !batch.sent) else { return Ok(None) };
        batch.sent = true;
        self.in_flight += 1;
        Ok(Some((batch.sequence, batch.bytes.clone())))
    }

    /// Marks the batch with this sequence number as stored by the broker. Returns the ranges of
    /// records in the batch, or nothing if it was already marked.
    pub(super) fn stored(&mut self, sequence: i32, now: Instant) -> Vec<Run> {
        let Some(batch) = self.take_in_flight(sequence) else { return Vec::new() };
        batch.stored = true;
        let runs = std::mem::take(&mut batch.runs);
        self.stored_at = Some(now);
        self.trouble = None;
        while self.sealed.front().is_some_and(|batch| batch.stored) {
            self.sealed.pop_front();
        }
        self.resend_when_drained();
        runs
    }

    /// Marks a batch for a retry after a retriable error or an unknown outcome. Later
    /// unacknowledged batches are resent too.
    pub(super) fn failed(&mut self, sequence: i32) {
        self.take_in_flight(sequence);
        self.is_draining = true;
        self.resend_when_drained();
    }

    /// Puts back a batch that [`Self::next`] returned but that was not sent.
    pub(super) fn unsent(&mut self, sequence: i32) {
        if let Some(batch) = self.take_in_flight(sequence) {
            batch.sent = false;
        }
    }

    /// Splits a batch that the broker rejected as too large, and retries both halves. All records
    /// keep their sequence numbers. Returns false if the batch has only one record.
    ///
    /// # Errors
    /// Fails if a half cannot be encoded.
    pub(super) fn halve(&mut self, sequence: i32) -> Result<bool, BatchError> {
        let is_rejected_batch = |batch: &Sealed| batch.sequence == sequence && !batch.stored;
        let Some(at) = self.sealed.iter().position(is_rejected_batch) else { return Ok(true) };
        let Some(batch) = self.sealed.get(at).filter(|batch| batch.records() > 1) else {
            return Ok(false);
        };
        let halves = batch.halves()?;
        self.limit = self.limit.min(batch.size / 2);
        self.sealed.remove(at);
        for half in halves.into_iter().rev() {
            self.sealed.insert(at, half);
        }
        self.failed(sequence);
        Ok(true)
    }

    /// Returns true if a batch before `sequence` is still unacknowledged. An out-of-order error for
    /// the batch at `sequence` is then expected.
    pub(super) fn has_earlier_unacknowledged(&self, sequence: i32) -> bool {
        self.sealed.front().is_some_and(|first| first.sequence != sequence)
    }

    /// Returns true if no batch is in flight.
    pub(super) const fn has_none_in_flight(&self) -> bool {
        self.in_flight == 0
    }

    /// Finds the in-flight batch with this sequence number, and stops counting it as in flight.
    fn take_in_flight(&mut self, sequence: i32) -> Option<&mut Sealed> {
        let in_flight = |batch: &&mut Sealed| batch.sequence == sequence && batch.sent;
        let batch = self.sealed.iter_mut().find(in_flight).filter(|batch| !batch.stored)?;
        self.in_flight = self.in_flight.saturating_sub(1);
        Some(batch)
    }

    /// Marks all unacknowledged batches for resending, if a batch has failed and no request is
    /// still in flight. The first batch is then resent on its own.
    fn resend_when_drained(&mut self) {
        if self.is_draining && self.in_flight == 0 {
            self.is_draining = false;
            self.stored_at = None;
            for batch in self.sealed.iter_mut().filter(|batch| !batch.stored) {
                batch.sent = false;
            }
        }
    }
}

impl Filling {
    fn new(now: Instant) -> Self {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        let time = since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX));
        let builder = BatchBuilder::new(Compression::None);
        Self { builder, runs: Vec::new(), time, began: now }
    }

    fn push(&mut self, record: &OutgoingRecord, class: RecordClass, sequence: u64) {
        let headers =
            record.headers.iter().map(|(name, value)| (name.as_bytes(), Some(value.as_ref())));
        let OutgoingRecord { key, value, .. } = record;
        self.builder.push_parts(self.time, key.as_deref(), value.as_deref(), headers);
        match self.runs.last_mut() {
            Some(run) if run.class == class && run.first + run.count == sequence => run.count += 1,
            _ => self.runs.push(Run { class, first: sequence, count: 1 }),
        }
    }

    fn seal(
        self,
        producer: Producer,
        sequence: i32,
        codec: Compression,
    ) -> Result<Sealed, BatchError> {
        let size = self.builder.size();
        let bytes = producer.seal(self.builder, sequence, codec)?;
        Ok(Sealed { sequence, bytes, size, runs: self.runs, sent: false, stored: false })
    }
}

impl Sealed {
    fn records(&self) -> u64 {
        self.runs.iter().map(|run| run.count).sum()
    }

    fn halves(&self) -> Result<[Self; 2], BatchError> {
        let batch = Batch::parse(&self.bytes)?;
        let producer = Producer {
            id: batch.header.producer_id,
            epoch: batch.header.producer_epoch,
            transactional: batch.header.is_transactional(),
        };
        let records = batch.records(DECOMPRESSED_MAX)?.collect::<Result<Vec<_>, _>>()?;
        let codec = batch.header.compression()?;
        let (first, second) = records.split_at(records.len() / 2);
        let second_sequence = advance_sequence(self.sequence, first.len() as u64);
        let [before, rest] = split(&self.runs, first.len() as u64);
        Ok([
            Self::from_records(first, before, producer, self.sequence, codec)?,
            Self::from_records(second, rest, producer, second_sequence, codec)?,
        ])
    }

    /// Encodes `records` as a new batch that replaces part of an in-flight batch.
    fn from_records(
        records: &[Record],
        runs: Vec<Run>,
        producer: Producer,
        sequence: i32,
        codec: Compression,
    ) -> Result<Self, BatchError> {
        let mut builder = BatchBuilder::new(Compression::None);
        for Record { timestamp, key, value, headers, .. } in records {
            builder.push(*timestamp, key.as_deref(), value.as_deref(), headers);
        }
        let size = builder.size();
        let bytes = producer.seal(builder, sequence, codec)?;
        Ok(Self { sequence, bytes, size, runs, sent: true, stored: false })
    }
}

/// Splits `runs` into the first `count` records and the rest.
fn split(runs: &[Run], count: u64) -> [Vec<Run>; 2] {
    let mut before = Vec::new();
    let mut rest = Vec::new();
    let mut left = count;
    for Run { class, first, count } in runs.iter().cloned() {
        let taken = count.min(left);
        left -= taken;
        if taken > 0 {
            before.push(Run { class, first, count: taken });
        }
        if taken < count {
            rest.push(Run { class, first: first + taken, count: count - taken });
        }
    }
    [before, rest]
}

/// Advances a sequence number by `records`, wrapping to 0 after `i32::MAX`.
fn advance_sequence(sequence: i32, records: u64) -> i32 {
    const NUMBERS: u64 = 1 << 31;
    i32::try_from((sequence.unsigned_abs() as u64 + records) % NUMBERS).unwrap_or(0)
}

#[cfg(test)]
mod tests;
