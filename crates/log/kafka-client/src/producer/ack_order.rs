//! Reports acknowledgements in send order.
//!
//! A pure state machine. Acknowledgements arrive in any order. They are reported in send order and
//! without gaps, so a record is reported as durable only when all earlier records are (rule P1).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::Acknowledgement;

/// Limits on unacknowledged records and bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct InFlightLimits {
    pub(super) records: usize,
    pub(super) bytes: usize,
}

/// A record that was sent, with its partition and offset once the broker has acknowledged it.
#[derive(Debug)]
struct SentRecord {
    topic: Arc<str>,
    bytes: usize,
    at: Instant,
    stored: Option<StoredAt>,
}

/// The partition and offset of a stored record.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredAt {
    pub(super) partition: i32,
    pub(super) offset: i64,
}

/// Tracks sent records, so that their acknowledgements are returned to the caller in send order.
#[derive(Debug)]
pub(super) struct AckOrder {
    bounds: InFlightLimits,
    /// Sequence number of the first entry in `sent`.
    first: u64,
    sent: VecDeque<SentRecord>,
    /// Number of leading entries in `sent` that are acknowledged and can be reported.
    reportable: usize,
    waiting_records: usize,
    waiting_bytes: usize,
}

impl AckOrder {
    pub(super) const fn new(bounds: InFlightLimits) -> Self {
        Self {
            bounds,
            first: 1,
            sent: VecDeque::new(),
            reportable: 0,
            waiting_records: 0,
            waiting_bytes: 0,
        }
    }

    /// Returns true if a record of this size may be sent now. One record is always allowed, so that
    /// a record above the byte limit can still be sent.
    fn has_room(&self, bytes: usize) -> bool {
        self.waiting_records == 0
            || (self.waiting_records < self.bounds.records
                && self.waiting_bytes.saturating_add(bytes) <= self.bounds.bytes)
    }

    /// Registers a record to be sent and returns its sequence number, or `None` if there is no
    /// room.
    pub(super) fn enter(&mut self, topic: &Arc<str>, bytes: usize, at: Instant) -> Option<u64> {
        if !self.has_room(bytes) {
            return None;
        }
        let sequence = self.next();
        self.sent.push_back(SentRecord { topic: Arc::clone(topic), bytes, at, stored: None });
        self.waiting_records += 1;
        self.waiting_bytes += bytes;
        Some(sequence)
    }

    /// Returns the sequence number of the next record.
    fn next(&self) -> u64 {
        self.first + self.sent.len() as u64
    }

    fn release(&mut self, bytes: usize) {
        self.waiting_records -= 1;
        self.waiting_bytes -= bytes;
    }

    /// Marks a record as stored. Ignores unknown and already acknowledged records, so nothing is
    /// reported twice.
    pub(super) fn store(&mut self, sequence: u64, place: StoredAt) {
        let Some(index) = sequence.checked_sub(self.first) else { return };
        let Some(sent) = usize::try_from(index).ok().and_then(|index| self.sent.get_mut(index))
        else {
            return;
        };
        if sent.stored.is_some() {
            return;
        }
        sent.stored = Some(place);
        let bytes = sent.bytes;
        self.release(bytes);
        self.advance();
    }

    fn advance(&mut self) {
        while self.sent.get(self.reportable).is_some_and(|sent| sent.stored.is_some()) {
            self.reportable += 1;
        }
    }

    /// Removes and returns the acknowledgements of the oldest records, up to the first record that
    /// is still unacknowledged.
    pub(super) fn report(&mut self) -> Vec<Acknowledgement> {
        let first = self.first;
        self.first += self.reportable as u64;
        let reported = self.sent.drain(..std::mem::take(&mut self.reportable));

        let mut acknowledgements = Vec::with_capacity(reported.len());
        for (sequence, sent) in (first..).zip(reported) {
            acknowledgements.extend(acknowledge(sequence, sent));
        }
        acknowledgements
    }

    /// Returns true if [`Self::report`] would return an acknowledgement.
    pub(super) const fn has_reportable(&self) -> bool {
        self.reportable > 0
    }

    /// Returns true if no record awaits acknowledgement.
    pub(super) const fn is_settled(&self) -> bool {
        self.waiting_records == 0
    }

    /// Returns the topic of the oldest unacknowledged record if it has waited at least `time_limit`.
    pub(super) fn overdue(&self, now: Instant, time_limit: Duration) -> Option<Arc<str>> {
        let oldest = self.sent.get(self.reportable)?;
        (now.saturating_duration_since(oldest.at) >= time_limit).then(|| Arc::clone(&oldest.topic))
    }
}

fn acknowledge(sequence: u64, sent: SentRecord) -> Option<Acknowledgement> {
    let StoredAt { partition, offset } = sent.stored?;
    Some(Acknowledgement { sequence, topic: sent.topic, partition, offset })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ack_order(records: usize, bytes: usize) -> AckOrder {
        AckOrder::new(InFlightLimits { records, bytes })
    }

    fn enter(ack_order: &mut AckOrder, bytes: usize) -> Option<u64> {
        ack_order.enter(&Arc::from("trail"), bytes, Instant::now())
    }

    fn place(offset: i64) -> StoredAt {
        StoredAt { partition: 0, offset }
    }

    #[test]
    fn gap_delays_all_later_acknowledgements() {
        let mut ack_order = ack_order(10, 1000);
        for _ in 0..3 {
            enter(&mut ack_order, 10);
        }
        ack_order.store(2, place(1));
        ack_order.store(3, place(2));
        assert!(!ack_order.has_reportable());
        ack_order.store(1, place(0));
        let offsets: Vec<i64> = ack_order.report().iter().map(|ack| ack.offset).collect();
        assert_eq!(offsets, [0, 1, 2]);
        assert!(ack_order.is_settled());
    }

    #[test]
    fn limits_apply_but_one_oversized_record_is_allowed() {
        let mut ack_order = ack_order(2, 100);
        assert_eq!(enter(&mut ack_order, 1000), Some(1));
        assert_eq!(enter(&mut ack_order, 1), None);
        ack_order.store(1, place(0));
        assert_eq!(enter(&mut ack_order, 60), Some(2));
        assert_eq!(enter(&mut ack_order, 60), None);
        assert_eq!(enter(&mut ack_order, 40), Some(3));
        assert_eq!(enter(&mut ack_order, 0), None);
    }

    #[test]
    fn oldest_unacknowledged_record_determines_the_timeout() {
        let mut ack_order = ack_order(10, 100);
        let start = Instant::now();
        let time_limit = Duration::from_secs(5);
        ack_order.enter(&Arc::from("a"), 1, start);
        ack_order.enter(&Arc::from("b"), 1, start + Duration::from_secs(3));
        assert_eq!(
            ack_order.overdue(start + Duration::from_secs(5), time_limit),
            Some(Arc::from("a"))
        );
        ack_order.store(1, place(0));
        assert_eq!(ack_order.overdue(start + Duration::from_secs(5), time_limit), None);
        assert_eq!(
            ack_order.overdue(start + Duration::from_secs(8), time_limit),
            Some(Arc::from("b"))
        );
    }

    /// One operation in a generated test history.
    #[derive(Clone, Debug)]
    enum Step {
        Send(usize),
        Deliver(prop::sample::Index),
        Report,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0usize..50).prop_map(Step::Send),
            any::<prop::sample::Index>().prop_map(Step::Deliver),
            Just(Step::Report),
        ]
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        /// Checks that acknowledgements are reported once each and in send order, even if they
        /// arrive out of order or twice. Also checks the in-flight limits after every step.
        #[test]
        fn reports_are_in_order_without_gaps_and_once(
            steps in prop::collection::vec(step(), 1..300),
        ) {
            let bounds = InFlightLimits { records: 8, bytes: 120 };
            let mut ack_order = AckOrder::new(bounds);
            let (mut sent, mut delivered, mut reported) = (0u64, std::collections::BTreeSet::new(), 0);
            for step in steps {
                match step {
                    Step::Send(bytes) => if let Some(sequence) = enter(&mut ack_order, bytes) {
                        sent += 1;
                        prop_assert_eq!(sequence, sent);
                    },
                    Step::Deliver(which) if sent > 0 => {
                        let sequence = which.index(sent as usize) as u64 + 1;
                        ack_order.store(sequence, place(sequence as i64));
                        delivered.insert(sequence);
                    }
                    Step::Deliver(_) => {}
                    Step::Report => for ack in ack_order.report() {
                        reported += 1;
                        prop_assert_eq!(ack.sequence, reported);
                        prop_assert_eq!(ack.offset, reported as i64);
                        prop_assert!(delivered.contains(&reported));
                    },
                }
                prop_assert!(ack_order.waiting_records <= bounds.records);
                prop_assert_eq!(ack_order.waiting_records as u64, sent - delivered.len() as u64);
            }
        }
    }
}
