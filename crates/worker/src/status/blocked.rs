//! The conditions that block a running task (rule U4).

use highwater_connector::{CONNECTOR_NAME, ConnectorError, ErrorKind};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{State, Status, error_json};
use crate::telemetry::TaskMetrics;

/// The code of every cause but a full log.
pub(crate) const STANDS_STILL: &str = "TASK_STANDS_STILL";

/// A task is blocked if one operation takes this long. A poll takes 200 ms, and a sync of a busy disk
/// takes seconds.
const STILL: SignedDuration = SignedDuration::from_secs(30);

/// A full log is the cause once a task has waited for it this long.
const WAITED: SignedDuration = SignedDuration::from_secs(1);

/// A condition that blocks work and has not ended it.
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
        if status.state != State::Running {
            return None;
        }
        let still = |since, kind, what: String, remedy: String| Self {
            cause: ConnectorError::stop(STANDS_STILL, kind, what, remedy),
            since,
        };
        let restart = || format!("highwater connector restart {CONNECTOR_NAME}");
        let silent = status.stall.since().zip(status.stall.silence(now)).map(|(since, what)| {
            still(since, ErrorKind::Log, what, "check the log: highwater doctor".to_owned())
        });
        let refused = || {
            let since = lasting(meter.refused_since.get(), now)?;
            let what = format!("the sink has accepted no records since {since:.0}");
            let remedy =
                format!("check the sink's system: highwater connector show {CONNECTOR_NAME}");
            Some(still(since, ErrorKind::Sink, what, remedy))
        };
        let hanging = || {
            let since = lasting(meter.turned.get(), now)?;
            let what = format!("the task has been blocked in one operation since {since:.0}");
            Some(still(since, ErrorKind::Source, what, restart()))
        };
        silent.or_else(refused).or_else(hanging)
    }

    /// Returns the clause for a status sentence.
    pub(crate) fn sentence(&self) -> String {
        let Self { cause: ConnectorError { code, what, remedy, .. }, since } = self;
        if *code == STANDS_STILL {
            return what.clone();
        }
        format!("blocked by {code} since {since:.0}: {what}; {remedy}")
    }

    /// Returns `code`, `what`, `kept`, `do` and `since`.
    pub(crate) fn json(&self) -> Value {
        let mut json = error_json(&self.cause);
        json["since"] = json!(self.since.to_string());
        json
    }
}

/// A source's writes time out while the log is full, so it also waits while it restarts or opens.
fn waits_for_log(status: &Status, meter: &TaskMetrics, now: Timestamp) -> bool {
    let has_waited = |since| now.duration_since(since) >= WAITED;
    match status.state {
        State::Running => status.stall.since().is_some_and(has_waited),
        State::Restarting => status.error.as_ref().is_some_and(|it| it.kind == ErrorKind::Log),
        State::Unassigned => {
            has_waited(status.since) && !meter.is_sink.load(std::sync::atomic::Ordering::Relaxed)
        }
        _ => false,
    }
}

fn lasting(since_ms: Option<i64>, now: Timestamp) -> Option<Timestamp> {
    let since = Timestamp::from_millisecond(since_ms?).ok()?;
    (now.duration_since(since) >= STILL).then_some(since)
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
        let (meter, now) = (TaskMetrics::default(), Timestamp::now());
        let what =
            |state| Blocked::of(&entered(state, None), &meter, None, now).map(|it| it.sentence());
        let ago = |seconds: i64| Some(now.as_millisecond() - seconds * 1_000);
        assert_eq!(what(State::Running), None, "it has not polled yet");
        meter.turned.set(ago(29));
        assert_eq!(what(State::Running), None);
        meter.turned.set(ago(31));
        assert!(what(State::Running).unwrap().contains("blocked in one operation"));
        meter.turned.set(ago(0));
        meter.refused_since.set(ago(31));
        assert!(what(State::Running).unwrap().contains("the sink has accepted no records"));
        assert_eq!(what(State::Paused), None);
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
