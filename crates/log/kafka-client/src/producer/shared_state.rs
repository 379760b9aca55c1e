//! State shared by a writer and its sender task: batch queues and acknowledgements.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_protocol::records::Compression;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::ack_order::{AckOrder, InFlightLimits, StoredAt};
use super::batch_queue::{BatchQueue, Producer, Run};
use super::pacer::Pacer;
use crate::{KafkaError, Lease, OutgoingRecord};

/// The kind of record that a writer sends. Data records and offset records are numbered and
/// acknowledged separately.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RecordClass {
    /// Data records passed to `Writer::send`. Their acknowledgements are reported to the caller.
    Records,
    /// Source offset records passed to `Writer::offsets`. That method waits for their
    /// acknowledgements instead of reporting them.
    Offsets,
}

/// A writer's acknowledgement state, batch queues and first failure.
#[derive(Debug)]
pub(super) struct State {
    records: AckOrder,
    offsets: AckOrder,
    pub(super) queues: Vec<BatchQueue>,
    /// The index in `queues` of each topic partition.
    queue_indexes: HashMap<(Arc<str>, i32), usize>,
    /// Index of the batch queue that received the previous record. It is tried first, because
    /// consecutive records usually go to the same partition.
    last: usize,
    batch_limit: usize,
    compression: Compression,
    pacer: Pacer,
    /// The time until which the pacer delays the waiting records. The first record after that time
    /// wakes the sender; without one, they wait for `linger`. A timer would often fire as a record
    /// arrives, and send the batch just before that record joins it.
    delayed_until: Option<Instant>,
    /// The producer id and epoch; `None` until the cluster assigns them.
    pub(super) producer: Option<Producer>,
    /// The latest retriable error that concerns no single queue, such as a failed InitProducerId.
    pub(super) trouble: Option<String>,
    /// If set, the writer sends records only while this lease on a group assignment is valid.
    lease: Option<Lease>,
    /// The writer's first fatal error. Once it is set, no pending record is ever reported as
    /// durable.
    failure: Option<KafkaError>,
}

impl State {
    pub(super) const fn ack_order(&mut self, class: RecordClass) -> &mut AckOrder {
        match class {
            RecordClass::Records => &mut self.records,
            RecordClass::Offsets => &mut self.offsets,
        }
    }

    /// Returns the writer's error, if it has failed.
    pub(super) fn check(&self) -> Result<(), KafkaError> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    /// Fails the writer if a record has been unacknowledged for longer than `time_limit`, or if the
    /// lease on the group assignment has ended.
    pub(super) fn expire(&mut self, now: Instant, time_limit: Duration) {
        if self.lease.as_ref().is_some_and(|lease| !lease.holds()) {
            self.failure.get_or_insert(KafkaError::LeaseEnded);
        }
        let overdue =
            self.records.overdue(now, time_limit).or_else(|| self.offsets.overdue(now, time_limit));
        if let Some(topic) = overdue {
            let topic_queues = self.queues.iter().filter(|queue| queue.topic == topic);
            let trouble = topic_queues.filter_map(|queue| queue.trouble.as_ref()).next();
            let trouble = trouble.or(self.trouble.as_ref());
            let trouble = trouble.map_or_else(String::new, |what| format!(": {what}"));
            let waited = time_limit.as_millis();
            self.fail(&topic, None, format!("not acknowledged within {waited} ms{trouble}"));
        }
    }

    /// Fails the writer. `code` is the cluster's error code, if any.
    pub(super) fn fail(&mut self, topic: &str, code: Option<i16>, detail: String) {
        if self.failure.is_none() {
            tracing::warn!(topic, detail, "the producer failed");
            let topic = topic.to_owned();
            self.failure = Some(KafkaError::Write { topic, code, detail, fatal: true });
        }
    }

    /// Enqueues a record. Returns its sequence number and whether to wake the sender, or `None`
    /// while the in-flight limits are reached.
    pub(super) fn enter(
        &mut self,
        class: RecordClass,
        record: &OutgoingRecord,
        partition: i32,
        now: Instant,
    ) -> Option<(u64, bool)> {
        let sequence = self.ack_order(class).enter(&record.topic, record.size(), now)?;
        // Connectors share the offsets topic, so one connector's setting does not apply to it.
        let codec =
            if class == RecordClass::Records { self.compression } else { Compression::None };
        let at = self.queue_of(&record.topic, partition, codec);
        let starts_batch = self.queues.get_mut(at)?.push(record, class, sequence, now);
        let ends_delay = self.delayed_until.take_if(|until| *until <= now).is_some();
        Some((sequence, starts_batch || ends_delay))
    }

    fn queue_of(&mut self, topic: &Arc<str>, partition: i32, codec: Compression) -> usize {
        let is_last = |last: &BatchQueue| last.partition == partition && last.topic == *topic;
        if !self.queues.get(self.last).is_some_and(is_last) {
            let Self { queues, queue_indexes, batch_limit, .. } = self;
            self.last = *queue_indexes.entry((Arc::clone(topic), partition)).or_insert_with(|| {
                let queue = BatchQueue::new(Arc::clone(topic), partition, *batch_limit);
                queues.push(queue.compressing(codec));
                queues.len() - 1
            });
        }
        self.last
    }

    /// Marks records as acknowledged and stores their offsets. Does nothing once the writer has
    /// failed, because the replacement writer will send those records again.
    pub(super) fn settle(&mut self, runs: &[Run], partition: i32, base_offset: i64) {
        if self.failure.is_some() {
            return;
        }
        let mut offset = base_offset;
        for run in runs {
            for sequence in run.first..run.first + run.count {
                self.ack_order(run.class).store(sequence, StoredAt { partition, offset });
                offset += 1;
            }
        }
    }

    /// Returns true if any partition has been added to the open transaction.
    pub(super) fn has_transaction(&self) -> bool {
        self.queues.iter().any(|queue| queue.enlisted)
    }

    /// Resets the queues for the next transaction. `next` is the new producer id and epoch, if the
    /// coordinator assigned them.
    pub(super) fn end_transaction(&mut self, next: Option<Producer>) {
        let is_new_id = next.zip(self.producer).is_some_and(|(next, last)| next.id != last.id);
        for queue in &mut self.queues {
            queue.enlisted = false;
            if next.is_some() {
                queue.restart_sequence(is_new_id);
            }
        }
        self.producer = next.or(self.producer);
    }

    /// Requests that the partly filled batches of all partitions are sent immediately, without
    /// waiting for the `linger` time.
    pub(super) fn hurry(&mut self) {
        for queue in &mut self.queues {
            queue.hurry();
        }
    }

    /// Calls [`Self::hurry`] if traffic is light and the pacer allows it.
    pub(super) fn hurry_if_idle(&mut self, now: Instant, linger: Duration) {
        self.delayed_until = None;
        if self.queues.iter().all(|queue| queue.is_idle(linger))
            && self.queues.iter().any(BatchQueue::is_lingering)
        {
            match self.pacer.admit(now) {
                Ok(()) => self.hurry(),
                Err(until) => self.delayed_until = Some(until),
            }
        }
    }
}

/// A writer's state, with the notifications between the writer and its sender.
#[derive(Debug)]
pub(super) struct SharedState {
    state: Mutex<State>,
    /// Wakes the writer.
    pub(super) progress: Notify,
    /// Wakes the sender.
    pub(super) work: Notify,
}

impl SharedState {
    pub(super) fn new(
        bounds: InFlightLimits,
        batch_limit: usize,
        compression: Compression,
        lease: Option<Lease>,
    ) -> Self {
        let state = State {
            records: AckOrder::new(bounds),
            offsets: AckOrder::new(bounds),
            queues: Vec::new(),
            queue_indexes: HashMap::new(),
            last: 0,
            batch_limit,
            compression,
            pacer: Pacer::default(),
            delayed_until: None,
            producer: None,
            trouble: None,
            lease,
            failure: None,
        };
        Self { state: Mutex::new(state), progress: Notify::new(), work: Notify::new() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Waits until the sender task signals progress, for at most `at_most`. Returns immediately if
    /// it has signalled since the last call.
    pub(super) async fn progress(&self, at_most: Duration) {
        // A timeout is harmless, because the caller checks the state either way.
        let _ = tokio::time::timeout(at_most, self.progress.notified()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shared() -> SharedState {
        SharedState::new(InFlightLimits { records: 10, bytes: 1000 }, 1000, Compression::None, None)
    }

    fn record(topic: &str) -> OutgoingRecord {
        let topic = Arc::from(topic);
        OutgoingRecord { topic, partition: Some(0), key: None, value: None, headers: Vec::new() }
    }

    fn send(state: &mut State, class: RecordClass) -> u64 {
        state.ack_order(class).enter(&Arc::from("trail"), 1, Instant::now()).unwrap()
    }

    #[test]
    fn nothing_after_a_failure_is_reported() {
        let shared = shared();
        let mut state = shared.state();
        for _ in 0..3 {
            send(&mut state, RecordClass::Records);
        }
        let run = |first| [Run { class: RecordClass::Records, first, count: 1 }];
        state.settle(&run(1), 0, 7);
        state.fail("trail", None, "too large".to_owned());
        state.settle(&run(2), 0, 8);
        let reported: Vec<u64> = state.records.report().iter().map(|ack| ack.sequence).collect();
        assert_eq!(reported, [1]);
        assert!(matches!(state.check(), Err(KafkaError::Write { fatal: true, .. })));
    }

    #[test]
    fn the_first_failure_is_kept() {
        let shared = shared();
        let mut state = shared.state();
        state.fail("trail", None, "first".to_owned());
        state.fail("trail", None, "second".to_owned());
        assert!(state.check().unwrap_err().to_string().contains("first"));
    }

    #[test]
    fn overdue_offset_record_fails_the_writer_with_the_last_error() {
        let shared = shared();
        let mut state = shared.state();
        send(&mut state, RecordClass::Offsets);
        state.trouble = Some("no leader".to_owned());
        state.expire(Instant::now() + Duration::from_secs(2), Duration::from_secs(5));
        assert!(state.check().is_ok());
        state.expire(Instant::now() + Duration::from_secs(6), Duration::from_secs(5));
        assert!(state.check().unwrap_err().to_string().contains("5000 ms: no leader"));
    }

    #[test]
    fn timeout_error_omits_resolved_errors_and_those_of_other_topics() {
        let shared = shared();
        let mut state = shared.state();
        let now = Instant::now();
        for topic in ["trail", "other"] {
            state.enter(RecordClass::Records, &record(topic), 0, now).unwrap();
        }
        let producer = Producer { id: 1, epoch: 0, transactional: false };
        let trail = state.queues.first_mut().unwrap();
        trail.trouble = Some("no leader".to_owned());
        let (sequence, _) = trail.next(producer, now, Duration::ZERO).unwrap().unwrap();
        trail.stored(sequence, now);
        state.queues.get_mut(1).unwrap().trouble = Some("cut".to_owned());
        state.expire(now + Duration::from_secs(6), Duration::from_secs(5));
        assert!(state.check().unwrap_err().to_string().ends_with("within 5000 ms"));
    }

    #[test]
    fn a_delayed_record_is_sent_with_the_first_record_after_the_delay() {
        let bounds = InFlightLimits { records: 99, bytes: 9999 };
        let linger = Duration::from_millis(5);
        let shared = SharedState::new(bounds, 1000, Compression::None, None);
        let mut state = shared.state();
        let now = Instant::now();
        let producer = Producer { id: 1, epoch: 0, transactional: false };
        let wakes_sender = |state: &mut State, now| {
            state.enter(RecordClass::Records, &record("trail"), 0, now).unwrap().1
        };
        let delay = (0..20).find_map(|_| {
            assert!(wakes_sender(&mut state, now));
            state.hurry_if_idle(now, linger);
            state.delayed_until.or_else(|| {
                let (sequence, _) = state.queues[0].next(producer, now, linger).unwrap().unwrap();
                state.queues[0].stored(sequence, now);
                state.hurry_if_idle(now, linger);
                assert_eq!(state.delayed_until, None, "no record waits");
                None
            })
        });
        let until = delay.unwrap();
        assert!(until < now + linger && !state.queues[0].is_ready(now, linger));
        assert!(state.queues[0].is_ready(now, Duration::ZERO), "linger.ms=0 turns the delay off");
        assert!(!wakes_sender(&mut state, now));
        assert!(wakes_sender(&mut state, until));
        state.hurry_if_idle(until, linger);
        assert!(state.queues[0].is_ready(until, linger));
    }

    #[test]
    fn log_offsets_are_consecutive_across_data_and_offset_records() {
        let shared = shared();
        let mut state = shared.state();
        send(&mut state, RecordClass::Records);
        send(&mut state, RecordClass::Offsets);
        send(&mut state, RecordClass::Records);
        let run = |class, first| Run { class, first, count: 1 };
        let runs = [
            run(RecordClass::Records, 1),
            run(RecordClass::Offsets, 1),
            run(RecordClass::Records, 2),
        ];
        state.settle(&runs, 0, 40);
        let offsets: Vec<i64> = state.records.report().iter().map(|ack| ack.offset).collect();
        assert_eq!(offsets, [40, 42]);
    }
}
