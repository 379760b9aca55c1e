//! Detects conditions that keep a running task from making progress, such as a full log, so that
//! its status can report them.

use std::sync::atomic::Ordering;

use highwater_connector::remedy::{Action, Advice, RESTART};
use highwater_connector::{ConnectorError, ErrorKind, advice};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{State, Status, error_json};
use crate::telemetry::TaskMetrics;

/// Error code of a task that is blocked for any reason other than a full log.
pub(crate) const STANDS_STILL: &str = "TASK_STANDS_STILL";

/// Time that a single operation must take before its task is reported as blocked. The limit is well
/// above a normal poll (200 ms) or an fsync on a busy disk (seconds).
const BLOCKED_AFTER: SignedDuration = SignedDuration::from_secs(30);

/// Time that a task must have waited for a full log before the task is reported as blocked by that
/// log.
const LOG_FULL_BLOCKED_AFTER: SignedDuration = SignedDuration::from_secs(1);

/// A sink is reported as waiting once its target has confirmed nothing for this long.
const UNCONFIRMED: SignedDuration = SignedDuration::from_secs(5);

/// Time without a new confirmation after which a sink is reported as waiting for its target.
/// Applies if the target has confirmed records before, and so may only be slow.
const UNCONFIRMED_AFTER_PROGRESS: SignedDuration = SignedDuration::from_secs(15);

/// Time without a confirmed record after which a sink is reported as waiting, if the sink is
/// retrying a failed write.
const UNCONFIRMED_WHILE_FAILING: SignedDuration = SignedDuration::from_secs(1);

/// An error that keeps a task from making progress without failing it, and the time it began.
#[derive(Clone, Debug)]
pub(crate) struct Blocked {
    pub(crate) cause: ConnectorError,
    pub(crate) since: Timestamp,
}

impl Blocked {
    /// Returns the condition that blocks a task. `log_full` is set while the embedded log is full.
    pub(crate) fn of(
        status: &Status,
        meter: &TaskMetrics,
        log_full: Option<&Self>,
        now: Timestamp,
    ) -> Option<Self> {
        if let Some(full) = log_full.filter(|_| waits_for_log(status, meter, now)) {
            return Some(full.clone());
        }
        if !matches!(status.state, State::Running | State::Restarting | State::Unassigned) {
            return None;
        }

        let blocked = |since, kind, what: String, remedy: Advice| Self {
            cause: ConnectorError::stop(STANDS_STILL, kind, what, remedy),
            since,
        };
        let restart = || Advice::from(RESTART);
        let log_stall =
            status.stall.since().zip(status.stall.describe_stall(now)).map(|(since, what)| {
                blocked(since, ErrorKind::Log, what, advice!("check the log: {}", Action::Doctor))
            });
        let blocked_by_target = |since_ms, what: &str| {
            let since = long_wait_start(since_ms, now)?;
            let remedy = match &status.restarts {
                Some(restarts) => restarts.error.remedy.clone(),
                None => advice!("fix the target; the sink continues by itself: {}", Action::Show),
            };
            Some(blocked(since, ErrorKind::Sink, format!("{what} since {since:.0}"), remedy))
        };
        let wait = &meter.target_wait;
        let stalled =
            || blocked_by_target(wait.stalled_since.get(), "the target has confirmed no records");
        let stuck =
            || blocked_by_target(wait.stuck_since.get(), "the target has kept failing one record");
        let hanging = || {
            let since = long_wait_start(meter.last_iteration.get(), now)
                .filter(|_| status.state == State::Running)?;
            let what = format!("the task has been blocked in one operation since {since:.0}");
            Some(blocked(since, ErrorKind::Source, what, restart()))
        };
        log_stall.or_else(stalled).or_else(stuck).or_else(hanging)
    }

    /// Describes why the task is blocked, as a clause for the task's status message.
    pub(crate) fn sentence(&self) -> String {
        let Self { cause: ConnectorError { code, what, remedy, .. }, since } = self;
        if *code == STANDS_STILL {
            return what.clone();
        }
        format!("blocked by {code} since {since:.0}: {what}; {remedy}")
    }

    /// Returns the blocking error as a JSON object with the fields `code`, `what`, `kept`, `do` and
    /// `since`.
    pub(crate) fn json(&self) -> Value {
        let mut json = error_json(&self.cause);
        json["since"] = json!(self.since.to_string());
        json
    }
}

/// Returns the time since which a sink's target has confirmed none of the waiting records, once that
/// is longer than an ordinary write takes.
pub(crate) fn unconfirmed_since(meter: &TaskMetrics, now: Timestamp) -> Option<Timestamp> {
    let since = Timestamp::from_millisecond(meter.target_wait.unconfirmed_since.get()?).ok()?;
    let limit = if meter.target_wait.is_failing.load(Ordering::Relaxed) {
        UNCONFIRMED_WHILE_FAILING
    } else if meter.last_record.get().is_some() {
        UNCONFIRMED_AFTER_PROGRESS
    } else {
        UNCONFIRMED
    };
    (now.duration_since(since) >= limit).then_some(since)
}

/// Returns true if the task is waiting for the log. A source task also counts as waiting while it
/// restarts or opens, because its writes time out while the log is full.
fn waits_for_log(status: &Status, meter: &TaskMetrics, now: Timestamp) -> bool {
    let has_waited = |since| now.duration_since(since) >= LOG_FULL_BLOCKED_AFTER;
    match status.state {
        State::Running => status.stall.since().is_some_and(has_waited),
        State::Restarting => status.error.as_ref().is_some_and(|it| it.kind == ErrorKind::Log),
        State::Unassigned => has_waited(status.since) && !meter.is_sink.load(Ordering::Relaxed),
        _ => false,
    }
}

/// Returns the start time of a wait, if the wait is long enough to be reported.
fn long_wait_start(since_ms: Option<i64>, now: Timestamp) -> Option<Timestamp> {
    let since = Timestamp::from_millisecond(since_ms?).ok()?;
    (now.duration_since(since) >= BLOCKED_AFTER).then_some(since)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entered(state: State, error: Option<ConnectorError>) -> Status {
        let mut status = Status::unassigned();
        status.enter(state, error, "Reading");
        status
    }

    #[test]
    fn a_task_is_blocked_once_its_loop_or_its_sink_has_stalled_for_long() {
        let meter = TaskMetrics::default();
        let now = Timestamp::now();
        let what =
            |state| Blocked::of(&entered(state, None), &meter, None, now).map(|it| it.sentence());
        let ago = |seconds: i64| Some(now.as_millisecond() - seconds * 1_000);
        assert_eq!(what(State::Running), None, "it has not polled yet");
        meter.last_iteration.set(ago(29));
        assert_eq!(what(State::Running), None);
        meter.last_iteration.set(ago(31));
        assert!(what(State::Running).unwrap().contains("blocked in one operation"));
        meter.last_iteration.set(ago(0));
        meter.target_wait.stuck_since.set(ago(31));
        assert!(what(State::Running).unwrap().contains("has kept failing one record"));
        meter.target_wait.stalled_since.set(ago(31));
        for state in [State::Running, State::Restarting, State::Unassigned] {
            assert!(what(state).unwrap().contains("the target has confirmed no records"));
        }
        assert_eq!(what(State::Paused), None);
    }

    #[test]
    fn a_failing_target_is_reported_sooner_than_a_slow_one() {
        let meter = TaskMetrics::default();
        let now = Timestamp::now();
        assert_eq!(unconfirmed_since(&meter, now), None);
        meter.target_wait.begin(now.as_millisecond() - 10_000);
        assert!(unconfirmed_since(&meter, now).is_some());
        meter.note_delivered(1);
        assert_eq!(unconfirmed_since(&meter, now), None);
        meter.target_wait.is_failing.store(true, Ordering::Relaxed);
        assert!(unconfirmed_since(&meter, now).is_some());
    }

    #[test]
    fn a_full_log_blocks_only_tasks_that_wait_for_it() {
        let error = |code, kind| ConnectorError::again(code, kind, "");
        let later = Timestamp::now() + SignedDuration::from_secs(60);
        let full = Blocked { cause: error("LOG_NO_SPACE", ErrorKind::Log), since: later };
        let code = |status: &Status, full| {
            Blocked::of(status, &TaskMetrics::default(), full, later).map(|it| it.cause.code)
        };
        let running = entered(State::Running, None);
        assert_eq!(code(&running, Some(&full)), None);
        running.stall.sent();
        assert_eq!(code(&running, Some(&full)), Some("LOG_NO_SPACE"));
        assert_eq!(code(&running, None), Some(STANDS_STILL));
        let retrying = |kind| entered(State::Restarting, Some(error("X_1", kind)));
        assert_eq!(code(&retrying(ErrorKind::Log), Some(&full)), Some("LOG_NO_SPACE"));
        assert_eq!(code(&retrying(ErrorKind::Source), Some(&full)), None);
    }
}
