//! Tracks the barriers requested of one source task. A barrier waits until the task has written all
//! changes that were committed before the request.
//!
//! The requests are kept in memory across task restarts, but are lost when the server restarts. A
//! caller that presents an unknown ticket (request identifier) gets a new barrier. The new barrier
//! is later, so it also waits for all changes of the lost request.

use std::sync::Arc;

use highwater_connector::StaleTable;
use jiff::Timestamp;
use tokio::sync::watch;

/// The result of a barrier, which is a request to wait until a source task has written all changes
/// committed so far.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum BarrierEnd {
    /// The log has acknowledged all changes that were committed before the barrier was requested.
    Passed {
        /// The offset after the last record that the task has written to its change topic since it
        /// last started. `None` if there is no such record.
        trail_end: Option<i64>,
        stale_tables: Vec<StaleTable>,
    },
    /// The source connector does not support barriers.
    Unsupported,
}

/// The result of a barrier, with its times.
#[derive(Clone, Debug)]
pub(crate) struct BarrierAnswer {
    /// The barrier covers the changes that were committed before this time.
    pub(crate) began: Timestamp,
    pub(crate) ended: Timestamp,
    pub(crate) end: BarrierEnd,
}

#[derive(Debug)]
struct Progress {
    /// A random number that distinguishes this task's tickets from those of other tasks and servers.
    issuer: u64,
    /// The sequence number of the newest barrier request. Requests are numbered from 1.
    requested: u64,
    /// The sequence number of the newest barrier request that is complete. `answer` holds its result.
    answered: u64,
    answer: Option<BarrierAnswer>,
    /// The time at which the task passed its newest barrier to the source.
    began: Timestamp,
    /// The time since which a request has waited without any answer.
    waiting_since: Option<Timestamp>,
}

/// An identifier of one barrier request (a wait for a source task to catch up). A caller presents
/// the ticket to continue waiting for the same request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Ticket {
    issuer: u64,
    number: u64,
}

impl Ticket {
    /// Parses a ticket from its `Display` form, `ISSUER-NUMBER`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (issuer, number) = text.split_once('-')?;
        Some(Self { issuer: u64::from_str_radix(issuer, 16).ok()?, number: number.parse().ok()? })
    }
}

impl std::fmt::Display for Ticket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}-{}", self.issuer, self.number)
    }
}

/// The pending requests to wait until a source task has caught up (barriers), and the latest
/// result. Clones share this state.
#[derive(Clone, Debug)]
pub(crate) struct Barriers(Arc<watch::Sender<Progress>>);

impl Barriers {
    pub(crate) fn new() -> Self {
        let progress = Progress {
            issuer: rand::random(),
            requested: 0,
            answered: 0,
            answer: None,
            began: Timestamp::now(),
            waiting_since: None,
        };
        Self(Arc::new(watch::Sender::new(progress)))
    }

    /// Returns the ticket `earlier` if this task issued it. Otherwise requests a new barrier and
    /// returns the new ticket.
    pub(crate) fn request(&self, earlier: Option<Ticket>) -> Ticket {
        let mut ticket = Ticket { issuer: 0, number: 0 };
        self.0.send_modify(|progress| {
            let is_known = |ticket: &Ticket| {
                ticket.issuer == progress.issuer
                    && (1..=progress.requested).contains(&ticket.number)
            };
            ticket = earlier.filter(is_known).unwrap_or_else(|| {
                progress.requested += 1;
                progress.waiting_since.get_or_insert_with(Timestamp::now);
                Ticket { issuer: progress.issuer, number: progress.requested }
            });
        });
        ticket
    }

    /// Returns the sequence number of the newest request to wait for the source (a barrier
    /// request). Returns `None` if that request is already complete.
    pub(crate) fn unanswered(&self) -> Option<u64> {
        let progress = self.0.borrow();
        (progress.requested > progress.answered).then_some(progress.requested)
    }

    /// Completes all barrier requests up to sequence number `number` with the result `end`.
    pub(crate) fn answer(&self, number: u64, end: BarrierEnd) {
        let ended = Timestamp::now();
        self.0.send_modify(|progress| {
            progress.answered = number;
            progress.answer = Some(BarrierAnswer { began: progress.began, ended, end });
            progress.waiting_since = (progress.requested > number).then_some(ended);
        });
    }

    /// Notes that the task passes a barrier to its source now.
    pub(crate) fn begin(&self) {
        self.0.send_modify(|progress| progress.began = Timestamp::now());
    }

    pub(crate) fn last_answer(&self) -> Option<BarrierAnswer> {
        self.0.borrow().answer.clone()
    }

    pub(crate) fn waiting_since(&self) -> Option<Timestamp> {
        self.0.borrow().waiting_since
    }

    /// Waits until the barrier request of `ticket` is complete, and returns its result. The ticket
    /// must have been issued by this task.
    pub(crate) async fn end_of(&self, ticket: Ticket) -> Option<BarrierEnd> {
        let mut changes = self.0.subscribe();
        let progress =
            changes.wait_for(|progress| progress.answered >= ticket.number).await.ok()?;
        progress.answer.as_ref().map(|answer| answer.end.clone())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn a_barrier_that_began_earlier_does_not_answer_a_request() {
        let barriers = Barriers::new();
        let first = barriers.request(None);
        let begun = barriers.unanswered().unwrap();
        let second = barriers.request(None);
        barriers.answer(begun, BarrierEnd::Unsupported);
        assert!(barriers.end_of(first).now_or_never().is_some());
        assert!(barriers.end_of(second).now_or_never().is_none());
        assert_eq!(barriers.unanswered(), Some(2));
    }

    #[test]
    fn a_ticket_of_another_task_begins_a_new_barrier() {
        let barriers = Barriers::new();
        let other = Barriers::new();
        let own = barriers.request(None);
        barriers.answer(1, BarrierEnd::Unsupported);
        assert_eq!(barriers.request(Ticket::parse(&own.to_string())), own);
        assert_eq!(barriers.unanswered(), None);
        let renewed = barriers.request(Some(other.request(None)));
        assert!(barriers.end_of(renewed).now_or_never().is_none());
    }
}
