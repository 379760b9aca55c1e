//! Derives a connector's one-word state and a one-sentence explanation from its status (rule U4).
//! No I/O.

use highwater_api::overview::ConnectorHealth as State;
use highwater_api::{ConnectorState, Received};
use highwater_pipeline_traits::units;
use highwater_worker::ConnectorSummary;
use jiff::Timestamp;

use super::history::Trend;
use crate::detailed_status::{ConnectorPart, DetailedStatus, ReportedError};

/// Time without a delivered record after which a running connector counts as idle, in milliseconds.
const RECENT_MS: i64 = 15_000;

/// A source connector's last measured lag is ignored if the connector has delivered no record for
/// this many milliseconds. A connector that really has a backlog delivers continuously.
const BUSY_MS: i64 = 4_000;

/// Lag at which a connector or stream counts as behind, in seconds.
pub(super) const BEHIND_SECONDS: f64 = 10.0;

/// A connector's state, with the reason.
#[derive(Clone, Debug)]
pub(super) struct ConnectorAssessment {
    pub(super) state: State,
    pub(super) sentence: String,
    pub(super) since: Option<String>,
    /// The error that caused the state.
    pub(super) error: Option<Received<ReportedError>>,
}

/// Returns the current lag in seconds. A source's last measured lag is ignored once the source
/// stops delivering records.
pub(super) fn lag_seconds(
    connector: &ConnectorSummary,
    status: &DetailedStatus,
    now: Timestamp,
) -> Option<f64> {
    let is_current = |lag: &f64| {
        let limit_ms = if *lag < BEHIND_SECONDS { RECENT_MS } else { BUSY_MS };
        status.is_sink() || has_delivered(connector, limit_ms, now)
    };

    let measured = connector.lag_ms.map(|ms| ms.max(0) as f64 / 1e3).filter(is_current);
    let reported = status.task_facts("lag_seconds").filter_map(|it| it.parse().ok());
    measured.or_else(|| reported.reduce(f64::max))
}

/// Returns the warning of a sink whose unconfirmed records retention has deleted.
pub(super) fn loss(status: &DetailedStatus) -> Option<String> {
    let count = status.connector.fact("records_lost")?;
    Some(format!(
        "retention has deleted up to {count} records that the destination has not confirmed"
    ))
}

/// Returns the time at which a sink last skipped a record, in Unix milliseconds. Returns `None` if
/// the sink wrote a record after that time, or within the last [`RECENT_MS`] milliseconds.
fn only_skipping_at(connector: &ConnectorSummary, now: Timestamp) -> Option<i64> {
    let has_later_write = |skipped: &i64| {
        let from = (*skipped).min(now.as_millisecond() - RECENT_MS);
        connector.last_written_ms.is_some_and(|written| written >= from)
    };
    connector.last_skipped_ms.filter(|skipped| !has_later_write(skipped))
}

/// Returns the assessment of a sink that skips bad records and delivers none. Skipping does not
/// count as progress (rule U7).
fn assess_skipping(
    connector: &ConnectorSummary,
    task: &ConnectorPart,
    now: Timestamp,
) -> Option<ConnectorAssessment> {
    let is_recent = now.as_millisecond() - only_skipping_at(connector, now)? < RECENT_MS;
    let sentence =
        format!("Skipping bad records and delivering none; {} skipped so far", connector.skipped);
    let state = if is_recent { State::Waiting } else { State::Idle };
    Some(ConnectorAssessment { sentence, ..assess_part(state, task) })
}

fn has_delivered(connector: &ConnectorSummary, within_ms: i64, now: Timestamp) -> bool {
    connector.last_record_ms.is_some_and(|at| now.as_millisecond() - at < within_ms)
}

/// Determines a connector's overall state and its explanation, from the worst state among the
/// connector and its tasks.
pub(super) fn decide(
    connector: &ConnectorSummary,
    status: &DetailedStatus,
    trend: Trend,
    now: Timestamp,
) -> ConnectorAssessment {
    let DetailedStatus { connector: own_part, tasks, .. } = status;
    // The smallest state is the worst. A task wins a tie with the connector, because it has the details.
    let troubled =
        tasks.iter().chain([own_part]).filter_map(|part| Some((abnormal_state(part)?, part)));
    if let Some((state, part)) = troubled.min_by_key(|(state, _)| state.clone()) {
        let mut assessment = assess_part(state, part);
        if let Some(id) = part.id
            && tasks.len() > 1
        {
            assessment.sentence = format!("Task {id}: {}", assessment.sentence);
        }
        return assessment;
    }

    let Some(first_task) = tasks.first() else { return assess_part(State::Waiting, own_part) };

    if let Some(task) = tasks.iter().find(|task| task.fact("filling").is_some()) {
        let sentence = "Copying the existing rows as the source reads them".to_owned();
        return ConnectorAssessment { sentence, ..assess_part(State::Snapshot, task) };
    }

    if let Some(task) = tasks.iter().find(|task| has_snapshot(task)) {
        return assess_part(State::Snapshot, task);
    }

    // There is no count while the state of a part is unknown.
    if connector.records.is_none() {
        return assess_part(State::Remote, first_task);
    }

    if let Some(skipping) = assess_skipping(connector, first_task, now) {
        return skipping;
    }

    if let Some(since) = own_part.fact("silent_since") {
        let assessment = assess_part(State::Waiting, first_task);
        let sentence = format!(
            "The source has sent nothing since {since}, and has not proved that it has nothing to send. {}",
            assessment.sentence
        );
        return ConnectorAssessment { sentence, since: Some(since.to_owned()), ..assessment };
    }

    if !has_delivered(connector, RECENT_MS, now) {
        let last = connector.last_record_ms.and_then(|at| Timestamp::from_millisecond(at).ok());
        let mut assessment = assess_part(State::Idle, first_task);
        if let Some(last) = last {
            assessment.since = Some(last.to_string());
        }
        return assessment;
    }

    assess_delivery(trend, lag_seconds(connector, status, now), lag_limit(status))
}

fn has_snapshot(task: &ConnectorPart) -> bool {
    task.fact("snapshot_table").is_some() || task.fact("snapshot_paused").is_some()
}

/// Returns the state of a connector or task that is failed, stopped, paused, blocked or waiting.
/// Returns `None` if it runs normally.
fn abnormal_state(part: &ConnectorPart) -> Option<State> {
    let details = &part.details;
    let code = details.error.as_ref().and_then(|error| error.body.code.as_deref());

    match part.state.as_ref()? {
        ConnectorState::Failed => Some(State::Failed),
        ConnectorState::Stopped => Some(State::Stopped),
        ConnectorState::Paused => Some(State::Paused),
        _ if details.unknown => Some(State::Remote),
        _ if details.blocked.is_some() || code == Some("LOG_NO_SPACE") => Some(State::Blocked),
        _ if details.unconfirmed_since.is_none() && part.runs_steadily() => None,
        _ => Some(State::Waiting),
    }
}

/// Explains a `state` with the error or the activity of a connector or task.
fn assess_part(state: State, part: &ConnectorPart) -> ConnectorAssessment {
    let details = &part.details;
    let activity = details.activity.as_deref();
    let error = details.blocked.as_ref().or(details.error.as_ref());
    let cause = error.map(|error| error.body.clone()).unwrap_or_default();

    let sentence = match (&state, cause.what.as_deref()) {
        // The activity has the reason, such as the target's last error, and ends with the cause.
        (State::Blocked, Some(what)) if cause.code.as_deref() == Some("TASK_STANDS_STILL") => {
            match details.error.as_ref().and_then(|error| error.body.what.as_deref()) {
                Some(reason) => capitalized(&format!("{what}: {reason}")),
                None => capitalized(activity.unwrap_or(what)),
            }
        }
        (State::Failed | State::Blocked, Some(what)) => capitalized(what),
        (State::Waiting, Some(what)) => format!("Retrying: {what}"),
        _ => capitalized(activity.unwrap_or("The state is unknown")),
    };

    let since =
        cause.since.as_ref().or(details.unconfirmed_since.as_ref()).or(details.since.as_ref());
    ConnectorAssessment { state, sentence, since: since.cloned(), error: error.cloned() }
}

/// Returns the lag at which a connector is behind. The pause between a source's polls is no backlog.
fn lag_limit(status: &DetailedStatus) -> f64 {
    let expected = status.task_facts("expected_lag_seconds").filter_map(|it| it.parse().ok());
    BEHIND_SECONDS + expected.fold(0.0, f64::max)
}

/// Assesses a connector that delivers records. It is behind if its `lag` has reached `limit`, both in seconds.
fn assess_delivery(trend: Trend, lag: Option<f64>, limit: f64) -> ConnectorAssessment {
    let pace =
        trend.rate.filter(|rate| *rate > 0.0).map(|rate| format!(" at {}", units::rate(rate)));
    let behind = lag.map(|lag| format!(", {} behind", units::duration(lag)));
    let (state, outlook) = match (lag.filter(|lag| *lag >= limit), trend.lag_slope) {
        (None, _) => (State::Moving, String::new()),
        (Some(lag), Some(slope)) if slope < -0.01 => {
            (State::CatchingUp, format!("; caught up in about {}", units::duration(lag / -slope)))
        }
        (Some(_), Some(_)) => (State::Behind, "; the lag is not shrinking".to_owned()),
        (Some(_), None) => (State::Behind, "; the trend is not known yet".to_owned()),
    };

    let pace = pace.unwrap_or_default();
    let behind = behind.unwrap_or_default();
    let sentence = format!("Delivering records{pace}{behind}{outlook}");
    ConnectorAssessment { state, sentence, since: None, error: None }
}

/// Capitalizes a plain first word. Names such as `public.orders` keep their spelling.
fn capitalized(text: &str) -> String {
    let is_word = text.split(' ').next().is_some_and(|it| it.chars().all(char::is_alphabetic));
    match text.split_at_checked(1).filter(|_| is_word) {
        Some((first, rest)) => first.to_ascii_uppercase() + rest,
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const NOW: Timestamp = Timestamp::constant(1_000, 0);

    fn part(state: &str, own: Value) -> Value {
        json!({ "id": 1, "state": state, "highwater": own })
    }

    fn running() -> Value {
        part("RUNNING", json!({ "activity": "streaming from slot s" }))
    }

    fn connector(state: &str, tasks: &[Value]) -> ConnectorSummary {
        let status = json!({ "type": "source", "connector": { "state": state }, "tasks": tasks });
        ConnectorSummary { status, records: Some(7), ..ConnectorSummary::default() }
    }

    fn assess(connector: &ConnectorSummary, trend: Trend, now: Timestamp) -> ConnectorAssessment {
        decide(connector, &DetailedStatus::of(&connector.status), trend, now)
    }

    #[test]
    fn a_connector_has_the_state_of_its_worst_part() {
        let error = json!({ "code": "LOG_NO_SPACE", "what": "the log is full" });
        let cases = [
            ("RUNNING", running(), State::Idle),
            ("RUNNING", part("FAILED", json!({})), State::Failed),
            ("PAUSED", part("FAILED", json!({})), State::Failed),
            ("FAILED", running(), State::Failed),
            ("RUNNING", part("RUNNING", json!({ "blocked": error })), State::Blocked),
            ("RUNNING", part("RESTARTING", json!({ "error": error })), State::Blocked),
            ("RUNNING", part("RESTARTING", json!({})), State::Waiting),
            ("RUNNING", part("UNASSIGNED", json!({})), State::Waiting),
            ("RUNNING", part("RUNNING", json!({ "restarts": 1 })), State::Idle),
            ("RUNNING", part("RUNNING", json!({ "restarts": 2 })), State::Waiting),
            ("RUNNING", part("RUNNING", json!({ "unconfirmed_since": "then" })), State::Waiting),
            ("PAUSED", part("PAUSED", json!({})), State::Paused),
            (
                "RUNNING",
                part("RUNNING", json!({ "facts": { "snapshot_table": "t" } })),
                State::Snapshot,
            ),
        ];
        for (state, task, expected) in cases {
            let verdict =
                assess(&connector(state, &[running(), task.clone()]), Trend::default(), NOW);
            assert_eq!(verdict.state, expected, "{state} {task}");
        }

        let state = |connector| assess(&connector, Trend::default(), NOW).state;
        assert_eq!(state(connector("STOPPED", &[])), State::Stopped);
        assert_eq!(state(connector("RUNNING", &[])), State::Waiting);
        let remote = ConnectorSummary { records: None, ..connector("RUNNING", &[running()]) };
        assert_eq!(state(remote), State::Remote);
    }

    #[test]
    fn the_pause_between_polls_is_no_backlog() {
        for (lag, state) in [("25", State::Moving), ("41", State::Behind)] {
            let own = json!({ "facts": { "lag_seconds": lag, "expected_lag_seconds": "31" } });
            let mut source = connector("RUNNING", &[part("RUNNING", own)]);
            source.last_record_ms = Some(NOW.as_millisecond());
            assert_eq!(assess(&source, Trend::default(), NOW).state, state);
        }
    }

    #[test]
    fn a_silent_source_is_not_idle() {
        let mut silent = connector("RUNNING", &[running()]);
        silent.status["connector"]["highwater"] = json!({ "facts": { "silent_since": "then" } });
        let verdict = assess(&silent, Trend::default(), NOW);
        assert_eq!((verdict.state, verdict.since.as_deref()), (State::Waiting, Some("then")));
    }

    #[test]
    fn skipped_records_are_not_progress() {
        for (skipped_ago, written_ago, state, is_reported) in [
            (100, None, State::Waiting, true),
            (100, Some(60_000), State::Waiting, true),
            (30_000, Some(60_000), State::Idle, true),
            (100, Some(200), State::Moving, false),
            (60_000, Some(30_000), State::Idle, false),
        ] {
            let time = |ago: i64| NOW.as_millisecond() - ago;
            let connector = ConnectorSummary {
                last_record_ms: Some(time(skipped_ago)).max(written_ago.map(time)),
                last_skipped_ms: Some(time(skipped_ago)),
                last_written_ms: written_ago.map(time),
                ..connector("RUNNING", &[running()])
            };
            let found = assess(&connector, Trend::default(), NOW);
            assert_eq!((found.state, found.sentence.starts_with("Skipping")), (state, is_reported));
        }
    }

    #[test]
    fn a_failure_names_its_task_cause_and_time() {
        let error = json!({ "code": "X", "what": "public.t is gone" });
        let failed = part("FAILED", json!({ "error": error, "since": "then" }));
        let verdict = assess(&connector("RUNNING", &[running(), failed]), Trend::default(), NOW);
        assert_eq!(verdict.sentence, "Task 1: public.t is gone");
        assert_eq!((verdict.since.as_deref(), verdict.error.unwrap().json), (Some("then"), error));
    }

    #[test]
    fn lag_counts_only_while_records_flow() {
        let decided = |age_ms, lag_ms, lag_slope| {
            let connector = ConnectorSummary {
                last_record_ms: Some(NOW.as_millisecond() - age_ms),
                lag_ms: Some(lag_ms),
                ..connector("RUNNING", &[running()])
            };
            let verdict = assess(&connector, Trend { rate: Some(1204.0), lag_slope }, NOW);
            let status = DetailedStatus::of(&connector.status);
            (verdict.state, verdict.sentence, lag_seconds(&connector, &status, NOW))
        };
        let text = |rest| format!("Delivering records at 1,204/s, {rest}");
        assert_eq!(decided(100, 40, None), (State::Moving, text("40 ms behind"), Some(0.04)));
        assert_eq!(
            decided(100, 600_000, Some(-2.0)),
            (State::CatchingUp, text("10 min behind; caught up in about 5 min"), Some(600.0))
        );
        assert_eq!(decided(100, 600_000, Some(0.5)).0, State::Behind);
        assert_eq!(decided(100, 600_000, None).0, State::Behind);
        assert_eq!(decided(BUSY_MS, 600_000, Some(0.0)).0, State::Moving);
        assert_eq!(
            decided(RECENT_MS, 600_000, None),
            (State::Idle, "Streaming from slot s".into(), None)
        );
    }
}
