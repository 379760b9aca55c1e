//! The statuses of connectors and tasks on other workers: their last report, and whether the worker
//! is still in the group.

use highwater_api::InstanceStatus;
use highwater_connector::remedy::{Advice, RESTART, RESUME};
use highwater_connector::{Finding, Severity, advice};
use serde::Serialize;
use serde_json::json;

use super::impact::Impact;
use super::report::PartReport;
use super::state::State;
use super::trace::{self, StoredError};
use crate::secrets::Redactor;

/// The code with which `highwater doctor` reports a paused or stopped connector.
pub(crate) const NOT_RUNNING: &str = "CONNECTOR_NOT_RUNNING";

const NO_REPORT: &str = "The state is unknown, because its server does not report it";

/// A status as it is stored in the status topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct StoredStatus {
    pub(crate) state: State,
    pub(crate) trace: Option<String>,
    /// The error in the trace. Kafka Connect does not write it.
    pub(crate) error: Option<StoredError>,
    /// The worker that reported the status.
    pub(crate) worker_id: String,
    /// The group generation at the time of the report.
    pub(crate) generation: i64,
    pub(crate) version: Option<String>,
}

/// The location of another worker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Whereabouts {
    /// The worker is in the group, at this URL.
    At(String),
    /// The worker is not in the group.
    Gone,
    /// The group's members are unknown.
    Unknown,
}

/// The status of a connector or task that another worker runs.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct RemoteStatus {
    /// The last reported status.
    pub(crate) stored: StoredStatus,
    /// The location of the worker that reported it.
    pub(crate) worker: Whereabouts,
    /// The whole state. `None` if the worker is dead or silent, or runs a release that shares none.
    pub(crate) report: Option<Box<PartReport>>,
}

/// Highwater's additions to the status of a part that has no report.
#[derive(Serialize)]
struct UnknownState {
    unknown: bool,
    activity: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<StoredError>,
}

impl RemoteStatus {
    /// Returns Kafka Connect's status object, with Highwater's additional fields.
    pub(crate) fn shown(&self) -> InstanceStatus {
        let StoredStatus { state, trace, worker_id, version, .. } = self.stored.clone();
        let ours = match &self.report {
            Some(report) => report.status.highwater.clone(),
            None => json!(UnknownState {
                unknown: true,
                activity: self.activity(),
                error: self.stored.error.clone()
            }),
        };

        InstanceStatus { state: state.into(), worker_id, trace, version, highwater: ours }
    }

    /// Returns true if the task has reported that it waits for its target.
    pub(crate) fn is_stalled(&self) -> bool {
        self.report
            .as_ref()
            .is_some_and(|it| it.status.highwater.get("unconfirmed_since").is_some())
    }

    /// Returns the error's cause, or else the trace's first line.
    fn what(&self) -> Option<String> {
        self.stored.error.as_ref().map(|error| error.what.clone()).or_else(|| self.headline())
    }

    /// Returns the first line of the trace.
    fn headline(&self) -> Option<String> {
        Some(trace::headline(self.stored.trace.as_deref()?))
    }

    /// Returns a status sentence for a connector or task on another worker. The sentence gives the
    /// error, or refers to that worker for details.
    pub(crate) fn activity(&self) -> String {
        let id = &self.stored.worker_id;
        match (&self.worker, self.what()) {
            (Whereabouts::Gone, _) => {
                format!("Worker {id} has left the group; another worker will take over")
            }
            (_, Some(what)) => what,
            (Whereabouts::At(url), None) => format!("{NO_REPORT} (ask {id} with --url {url})"),
            (Whereabouts::Unknown, None) => format!("{NO_REPORT} (ask {id})"),
        }
    }

    /// Returns the doctor's finding for this status, if any. `redactor` masks the connector's
    /// secrets in traces from workers that do not redact them.
    pub(crate) fn finding(
        &self,
        group: &str,
        redactor: &Redactor,
        impact: Impact,
    ) -> Option<Finding> {
        let StoredStatus { state, worker_id, .. } = &self.stored;
        if self.worker == Whereabouts::Gone {
            return Some(self.gone(group, redactor));
        }

        let error = self.stored.error.clone().unwrap_or_else(|| self.foreign_error(redactor));
        let StoredError { code, what, kept, remedy } = error;
        match state {
            State::Failed => Some(Finding::new(
                Severity::Error,
                code,
                format!("on {worker_id}: {what}"),
                format!("{}; kept: {kept}", impact.failed),
                remedy,
            )),
            State::Restarting => Some(Finding::new(
                Severity::Warning,
                code,
                format!("retrying on {worker_id}: {what}"),
                impact.retried,
                remedy,
            )),
            State::Paused | State::Stopped => Some(Finding::new(
                Severity::Warning,
                NOT_RUNNING,
                format!("{}, as reported by {worker_id}", state.name().to_lowercase()),
                impact.paused,
                Advice::from(RESUME),
            )),
            State::Unassigned | State::Running => None,
        }
    }

    /// Builds an error from a record that has only a trace.
    fn foreign_error(&self, redactor: &Redactor) -> StoredError {
        let headline = self.headline().unwrap_or_else(|| "no cause was reported".to_owned());
        StoredError {
            code: "TASK_FAILED_ELSEWHERE".to_owned(),
            what: redactor.text(&headline),
            kept: "the stored position and everything already in the log".to_owned(),
            remedy: advice!("fix the reported error, then {RESTART}"),
        }
    }

    fn gone(&self, group: &str, redactor: &Redactor) -> Finding {
        let StoredStatus { state, worker_id, .. } = &self.stored;
        let why = self.headline().map(|headline| format!(": {}", redactor.text(&headline)));
        Finding::new(
            Severity::Warning,
            "WORKER_GONE",
            format!(
                "the assigned worker {worker_id} is no longer a member of group {group}; the last reported \
                 state was {}{}",
                state.name(),
                why.unwrap_or_default()
            ),
            "this work does not run until another server takes over",
            "nothing yet: the other servers take over automatically; if they do not, check their logs",
        )
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::{ConnectorError, ErrorKind};

    use super::*;
    use crate::status::local::KnownStatus;

    const JAVA: &str = "org.apache.kafka.connect.errors.ConnectException: no login with s3cret word\n\tat a.B.c(D.java:1)";

    fn at() -> Whereabouts {
        Whereabouts::At("https://w2.example:8083".to_owned())
    }

    fn part(state: State, trace: Option<&str>, worker: Whereabouts) -> RemoteStatus {
        let stored = StoredStatus {
            state,
            trace: trace.map(str::to_owned),
            error: None,
            worker_id: "w2.example:8083".to_owned(),
            generation: 3,
            version: None,
        };
        RemoteStatus { stored, worker, report: None }
    }

    fn ours(state: State) -> RemoteStatus {
        let error = ConnectorError::stop("X_1", ErrorKind::Data, "a row is odd", "mend it");
        let mut status = part(state, Some(&error.to_string()), at());
        status.stored.error = serde_json::from_value(crate::status::error_json(&error)).unwrap();
        status
    }

    fn found(part: &RemoteStatus) -> Option<(String, Severity, String)> {
        let finding = part.finding("g", &Redactor::of(["s3cret".to_owned()]), Impact::BY_SOURCE)?;
        Some((finding.code.into_owned(), finding.severity, finding.what))
    }

    #[test]
    fn remote_error_keeps_its_code_and_names_the_worker() {
        let failed = ours(State::Failed);
        let (code, severity, what) = found(&failed).unwrap();
        assert_eq!((code.as_str(), severity), ("X_1", Severity::Error));
        assert_eq!(what, "on w2.example:8083: a row is odd");
        let (code, severity, what) = found(&ours(State::Restarting)).unwrap();
        assert_eq!((code.as_str(), severity), ("X_1", Severity::Warning));
        assert_eq!(what, "retrying on w2.example:8083: a row is odd");
        let (code, _, what) = found(&part(State::Paused, None, at())).unwrap();
        assert_eq!(
            (code.as_str(), what.as_str()),
            (NOT_RUNNING, "paused, as reported by w2.example:8083")
        );
        assert_eq!(found(&part(State::Running, None, at())), None);
    }

    #[test]
    fn java_exception_is_reported_by_its_redacted_first_line() {
        let (code, severity, what) = found(&part(State::Failed, Some(JAVA), at())).unwrap();
        assert_eq!((code.as_str(), severity), ("TASK_FAILED_ELSEWHERE", Severity::Error));
        assert_eq!(
            what,
            "on w2.example:8083: org.apache.kafka.connect.errors.ConnectException: no login with ******** word"
        );
    }

    #[test]
    fn departed_worker_is_reported_in_every_state() {
        for state in [State::Running, State::Failed, State::Paused, State::Unassigned] {
            let (code, severity, what) =
                found(&part(state, Some(JAVA), Whereabouts::Gone)).unwrap();
            assert_eq!((code.as_str(), severity), ("WORKER_GONE", Severity::Warning));
            assert!(what.contains("no longer a member of group g") && what.contains(state.name()));
            assert!(!what.contains("s3cret") && !what.contains("D.java"), "{what}");
        }
        assert_eq!(found(&part(State::Running, None, Whereabouts::Unknown)), None);
    }

    #[test]
    fn remote_status_shows_the_report_and_which_worker_to_ask() {
        let failed = ours(State::Failed);
        let shown = json!(failed.shown());
        assert_eq!(
            (&shown["state"], &shown["worker_id"]),
            (&json!("FAILED"), &json!("w2.example:8083"))
        );
        assert_eq!((&shown["trace"], shown.get("version")), (&json!(failed.stored.trace), None));
        assert_eq!(shown["highwater"]["error"]["code"], "X_1");
        assert_eq!(shown["highwater"]["unknown"], true);
        let says =
            |part: RemoteStatus| part.shown().highwater["activity"].as_str().unwrap().to_owned();
        let runs = says(part(State::Running, None, at()));
        assert!(
            runs.ends_with("(ask w2.example:8083 with --url https://w2.example:8083)"),
            "{runs}"
        );
        assert_eq!(says(failed.clone()), "a row is odd", "the rest stands beside it");
        let java = says(part(State::Failed, Some(JAVA), at()));
        assert!(java.starts_with("org.apache.kafka") && !java.contains("(ask"), "{java}");
        assert!(says(part(State::Running, None, Whereabouts::Gone)).contains("has left the group"));
        assert_eq!(KnownStatus::Remote(failed).restarting().state(), State::Restarting);
    }
}
