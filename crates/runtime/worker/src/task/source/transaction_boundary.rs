//! Decides where the Kafka transactions of an exactly-once task end. Performs no I/O.
//!
//! A source transaction is not split across Kafka transactions. If a poll leaves one open, the
//! commit waits for its end, unless the Kafka transaction would time out.

use std::time::{Duration, Instant};

use crate::config::Boundary;

/// Tracks the open Kafka transaction, and decides when to commit it.
#[derive(Debug)]
pub(crate) struct Boundaries {
    boundary: Boundary,
    /// The Kafka transaction timeout.
    timeout: Duration,
    began: Option<Instant>,
}

impl Boundaries {
    pub(crate) const fn new(boundary: Boundary, timeout: Duration) -> Self {
        Self { boundary, timeout, began: None }
    }

    /// Notes that a record is about to be sent, which begins a transaction if none is open.
    pub(crate) fn note_send(&mut self, now: Instant) {
        self.began.get_or_insert(now);
    }

    /// Notes that the transaction has ended.
    pub(crate) const fn ended(&mut self) {
        self.began = None;
    }

    pub(crate) const fn is_open(&self) -> bool {
        self.began.is_some()
    }

    /// Returns true if the Kafka transaction must be committed after the current record. `is_last`
    /// is true if the record ends a source transaction.
    pub(crate) fn ends_at_record(&self, is_last: bool) -> bool {
        is_last && self.is_open() && self.boundary == Boundary::Connector
    }

    /// Returns true if the Kafka transaction must be committed after the current poll.
    pub(crate) fn ends_at_poll(&self, now: Instant, in_transaction: bool) -> bool {
        let Some(began) = self.began else { return false };
        let open_for = now.saturating_duration_since(began);
        let due = match self.boundary {
            Boundary::Poll => true,
            Boundary::Interval(interval) => open_for >= interval,
            Boundary::Connector => return false,
        };
        // Leave half of the timeout for the commit itself.
        open_for >= self.timeout / 2 || (due && !in_transaction)
    }

    /// Returns true if a stopping task should commit its open Kafka transaction. With
    /// `transaction.boundary=connector`, returns false in the middle of a source transaction.
    pub(crate) fn ends_at_stop(&self, in_transaction: bool) -> bool {
        self.boundary != Boundary::Connector || !in_transaction
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const TIMEOUT: Duration = Duration::from_secs(60);

    fn open(boundary: Boundary) -> (Boundaries, Instant) {
        let mut boundaries = Boundaries::new(boundary, TIMEOUT);
        let now = Instant::now();
        boundaries.note_send(now);
        (boundaries, now)
    }

    #[test]
    fn a_poll_ends_the_transaction_unless_the_source_is_inside_one() {
        let (mut poll, now) = open(Boundary::Poll);
        assert!(poll.ends_at_poll(now, false));
        assert!(!poll.ends_at_poll(now + 29 * SECOND, true));
        assert!(!poll.ends_at_record(true));
        poll.ended();
        assert!(!poll.ends_at_poll(now, false), "nothing is open");
    }

    #[test]
    fn transaction_near_its_timeout_ends_inside_a_source_transaction() {
        for boundary in [Boundary::Poll, Boundary::Interval(300 * SECOND)] {
            let (boundaries, now) = open(boundary);
            assert!(boundaries.ends_at_poll(now + 30 * SECOND, true), "{boundary:?}");
        }
    }

    #[test]
    fn interval_boundary_commits_at_the_first_poll_after_it() {
        let (mut interval, now) = open(Boundary::Interval(10 * SECOND));
        interval.note_send(now + 9 * SECOND);
        assert!(!interval.ends_at_poll(now + 9 * SECOND, false));
        assert!(interval.ends_at_poll(now + 10 * SECOND, false));
        assert!(!interval.ends_at_poll(now + 10 * SECOND, true));
    }

    #[test]
    fn connector_boundary_commits_only_at_source_transaction_ends() {
        let (connector, now) = open(Boundary::Connector);
        assert!(connector.ends_at_record(true) && !connector.ends_at_record(false));
        assert!(!connector.ends_at_poll(now + 59 * SECOND, false));
        assert!(connector.ends_at_stop(false) && !connector.ends_at_stop(true));
        assert!(open(Boundary::Poll).0.ends_at_stop(true));
    }
}
