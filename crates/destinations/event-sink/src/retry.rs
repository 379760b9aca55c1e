//! Decides whether a failed attempt is the record's fault or the receiver's. No I/O.

use std::time::Duration;

use tokio::time::Instant;

use crate::transport::Cause;

/// The number of consecutive failures after which the receiver counts as down.
const DOWN_AFTER: u64 = 64;

/// A logical time, which orders the attempts and failures of one task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) struct Moment(u64);

/// The results of all requests of one task.
#[derive(Default)]
pub(crate) struct ReceiverHealth {
    now: Moment,
    /// The start of the newest attempt that was accepted.
    accepted: Moment,
    /// The latest failure of records that had not failed before.
    new_failure: Moment,
    consecutive_failures: u64,
}

/// The start of one attempt.
#[derive(Clone, Copy)]
pub(crate) struct AttemptStart {
    at: Moment,
    /// The start of the newest attempt that had been accepted by then.
    accepted: Moment,
}

/// The failed attempts of one request.
#[derive(Default)]
pub(crate) struct Failures {
    /// The first failure of these records since the receiver last proved to work.
    pub(crate) since: Option<Moment>,
    /// The answer that this request got while the receiver accepted others.
    own_cause: Option<Cause>,
    pub(crate) total: u64,
    /// The failures that count toward the limit of attempts.
    pub(crate) counted: u64,
    /// The time since which every answer has been a refusal for a missing target.
    missing_since: Option<Instant>,
}

impl Failures {
    /// Starts to count the failures of a request. `since` is the failure of the batch from which it was split.
    pub(crate) fn new(since: Option<Moment>) -> Self {
        Self { since, ..Self::default() }
    }

    /// Notes an answer. Returns true if the target has been missing for less than `limit`, as during a deployment.
    pub(crate) fn awaits_target(
        &mut self,
        is_missing: bool,
        now: Instant,
        limit: Duration,
    ) -> bool {
        if !is_missing {
            self.missing_since = None;
            return false;
        }

        now - *self.missing_since.get_or_insert(now) < limit
    }

    /// Returns true if the latest answer was such a refusal, which is not the record's fault.
    pub(crate) const fn lacks_target(&self) -> bool {
        self.missing_since.is_some()
    }
}

impl ReceiverHealth {
    const fn tick(&mut self) -> Moment {
        self.now.0 += 1;
        self.now
    }

    pub(crate) const fn send(&mut self) -> AttemptStart {
        AttemptStart { at: self.tick(), accepted: self.accepted }
    }

    pub(crate) fn succeed(&mut self, sent: AttemptStart) {
        self.accepted = self.accepted.max(sent.at);
        self.consecutive_failures = 0;
    }

    /// Notes a failed attempt. It counts if another request was sent and accepted between an earlier
    /// failure and this attempt. A success that merely overlaps proves nothing, because an outage can
    /// begin or end among concurrent requests.
    ///
    /// On a quiet topic, repeats of a counted answer count until a new request fails too.
    pub(crate) fn fail(&mut self, request: &mut Failures, sent: AttemptStart, cause: Cause) {
        let now = self.tick();
        let has_accepted_another = request.since.is_some_and(|since| sent.accepted > since);
        self.consecutive_failures += 1;
        if request.since.is_none() {
            (request.since, self.new_failure) = (Some(now), now);
        }
        if has_accepted_another {
            request.since = Some(now);
            request.own_cause = cause.may_concern_record().then_some(cause);
        }
        // If any request has begun to fail since the last accepted one was sent, the receiver may be at fault.
        let may_be_outage = self.new_failure > self.accepted;
        let is_repeat = request.own_cause == Some(cause) && !may_be_outage;
        // Neither a missing target nor throttling is the record's fault.
        if !request.lacks_target() {
            request.counted +=
                u64::from(has_accepted_another && cause != Cause::Throttled || is_repeat);
        }
        request.total += 1;
    }

    pub(crate) const fn is_down(&self) -> bool {
        self.consecutive_failures >= DOWN_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_target_is_retried_until_it_has_lasted_for_the_limit() {
        let start = Instant::now();
        let mut request = Failures::default();
        assert!(!request.awaits_target(true, start, Duration::ZERO));

        for (minute, is_missing, awaits) in
            [(9, true, true), (9, false, false), (11, true, true), (21, true, false)]
        {
            let now = start + Duration::from_mins(minute);
            assert_eq!(
                request.awaits_target(is_missing, now, Duration::from_mins(10)),
                awaits,
                "{minute}"
            );
        }
    }

    #[test]
    fn attempts_count_only_while_the_receiver_accepts_other_requests() {
        // x: the request fails. +: another one succeeds. -: a new one fails.
        // ( and ): another one is sent and accepted. [ and ]: the request is sent and fails.
        for (history, cause, counted) in [
            ("xxxx", Cause::Other(500), 0),
            ("xxx+xx", Cause::Other(500), 2),
            ("x+x-xxx", Cause::Other(500), 1),
            ("x+x-x+xx", Cause::Other(500), 3),
            ("x+xxx", Cause::Unavailable, 1),
            ("x+xx+xx", Cause::NoAnswer, 2),
            ("x+x+x", Cause::Throttled, 0),
            ("([)]xxx", Cause::Other(500), 0),
            ("(x)xxx", Cause::Other(500), 0),
            ("x[+]", Cause::NoAnswer, 0),
            ("x(x)xx", Cause::Other(500), 2),
        ] {
            let mut health = ReceiverHealth::default();
            let mut own = health.send();
            let mut other = health.send();
            health.succeed(other);
            let mut request = Failures::default();
            for event in history.chars() {
                match event {
                    'x' | '[' => own = health.send(),
                    '+' | '-' | '(' => other = health.send(),
                    _ => {}
                }
                match event {
                    'x' | ']' => health.fail(&mut request, own, cause),
                    '+' | ')' => health.succeed(other),
                    '-' => health.fail(&mut Failures::default(), other, cause),
                    _ => {}
                }
            }
            assert_eq!(request.counted, counted, "{history} {cause:?}");
        }
    }
}
