//! The status of a connector and its tasks. Each status has a state, such as RUNNING, and one
//! sentence that says whether progress is being made.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_api::{InstanceStatus, TaskStatus};
use highwater_cdc::source::CodedWarning;
use highwater_connector::{ConnectorError, Fact, Generation, Hold, SourceOffset, StaleTable};
use highwater_transforms::Chain;
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use super::barriers::Barriers;
use super::blocked::Blocked;
use super::remote::RemoteStatus;
use super::stall::StallDetector;
use super::state::State;

/// The member of a status that describes the data which the source retains.
const HOLD: &str = "hold";

/// The latest measurement of the data, such as WAL, that a source system retains until the
/// connector has read it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Held {
    /// The time of the query.
    pub(crate) seen: Timestamp,
    /// The source's report, or the error of the query.
    pub(crate) hold: Result<Option<Hold>, String>,
}

impl Held {
    /// Creates a measurement of a source's retained data from the query result `hold`, timestamped
    /// now.
    pub(crate) fn now(hold: Result<Option<Hold>, String>) -> Self {
        Self { seen: Timestamp::now(), hold }
    }

    fn json(&self) -> Value {
        let seen = self.seen.to_string();
        match &self.hold {
            Ok(None) => Value::Null,
            Ok(Some(hold)) => hold.remedy.set_in(json!({
                "says": hold.says,
                "by_hand": hold.by_hand,
                "pressing": hold.pressing,
                "facts": facts_json(&hold.facts),
                "seen": seen,
            })),
            Err(why) => json!({
                "says": format!("the data that the source retains for this connector is unknown: {why}"),
                "seen": seen,
            }),
        }
    }
}

fn facts_json(facts: &[Fact]) -> Value {
    facts
        .iter()
        .map(|(name, value)| ((*name).to_owned(), json!(value)))
        .collect::<Map<_, _>>()
        .into()
}

/// The status of a connector instance or task, as this worker knows it.
#[derive(Clone, Debug)]
pub(crate) enum KnownStatus {
    /// The connector instance or task is assigned to this worker.
    Here(Box<Status>),
    /// The connector instance or task runs on another worker, which last reported this status.
    Remote(RemoteStatus),
}

impl KnownStatus {
    pub(crate) fn state(&self) -> State {
        match self {
            Self::Here(status) => status.state,
            Self::Remote(part) => part.stored.state,
        }
    }

    /// Returns the status if it is local.
    pub(crate) fn here(&self) -> Option<&Status> {
        match self {
            Self::Here(status) => Some(status),
            Self::Remote(_) => None,
        }
    }

    /// Returns the status if another worker reported it.
    pub(crate) const fn remote(&self) -> Option<&RemoteStatus> {
        match self {
            Self::Here(_) => None,
            Self::Remote(part) => Some(part),
        }
    }

    /// Returns the status with its state set to RESTARTING.
    pub(crate) fn restarting(mut self) -> Self {
        match &mut self {
            Self::Here(status) => status.state = State::Restarting,
            Self::Remote(part) => part.stored.state = State::Restarting,
        }
        self
    }

    fn shown(&self, worker_id: &str, version: Option<&str>) -> InstanceStatus {
        match self {
            Self::Here(status) => status.shown(worker_id, version),
            Self::Remote(part) => part.shown(),
        }
    }
}

/// The statuses of a connector instance and of its tasks, by task ID.
#[derive(Clone, Debug)]
pub(crate) struct ConnectorStatus {
    pub(crate) connector: KnownStatus,
    pub(crate) tasks: BTreeMap<u32, KnownStatus>,
}

impl ConnectorStatus {
    /// Returns the first state other than RUNNING among the connector and its tasks. Otherwise
    /// returns RUNNING, or UNASSIGNED if there are no tasks.
    pub(crate) fn state(&self) -> State {
        let mut states =
            [&self.connector].into_iter().chain(self.tasks.values()).map(KnownStatus::state);
        let otherwise = if self.tasks.is_empty() { State::Unassigned } else { State::Running };
        states.find(|state| *state != State::Running).unwrap_or(otherwise)
    }

    /// Returns the `connector` object of Kafka Connect's status response.
    ///
    /// The object includes the data, such as WAL, that the source retains. If the connector has no
    /// such measurement, a task's measurement is used.
    pub(crate) fn shown_connector(&self, worker_id: &str, version: Option<&str>) -> InstanceStatus {
        let mut connector = self.connector.shown(worker_id, version);
        let mut tasks = self.tasks.values().map(|task| task.shown(worker_id, version).highwater);

        if let Some(own) = connector.highwater.as_object_mut()
            && !own.contains_key(HOLD)
            && let Some(hold) = tasks.find_map(|task| task.get(HOLD).cloned())
        {
            own.insert(HOLD.to_owned(), hold);
        }
        connector
    }

    /// Returns false if another server runs the connector or a task, and has sent no current report.
    pub(crate) fn is_known(&self) -> bool {
        let parts = self.tasks.values().chain([&self.connector]);
        parts.filter_map(KnownStatus::remote).all(|part| part.report.is_some())
    }

    /// Returns the `tasks` array of Kafka Connect's status.
    pub(crate) fn shown_tasks(&self, worker_id: &str, version: Option<&str>) -> Vec<TaskStatus> {
        self.tasks.keys().filter_map(|id| self.shown_task(*id, worker_id, version)).collect()
    }

    /// Returns Kafka Connect's status object for one task, or `None` if the task does not exist.
    pub(crate) fn shown_task(
        &self,
        id: u32,
        worker_id: &str,
        version: Option<&str>,
    ) -> Option<TaskStatus> {
        Some(TaskStatus::new(id, self.tasks.get(&id)?.shown(worker_id, version)))
    }
}

/// The recent failures of a task that was restarted and may fail again.
#[derive(Clone, Debug)]
pub(crate) struct Restarts {
    pub(crate) count: u32,
    /// The last error.
    pub(crate) error: ConnectorError,
}

/// The status of a connector instance or task on this worker.
#[derive(Clone, Debug)]
pub(crate) struct Status {
    pub(crate) state: State,
    /// The error, while the task has failed or is waiting for a retry.
    pub(crate) error: Option<ConnectorError>,
    /// The task's recent failures. They are kept until the task has recovered, so that a recurring
    /// error stays visible while the task runs briefly between failures.
    pub(crate) restarts: Option<Restarts>,
    /// One sentence that says whether the connector or task makes progress, and if not, why.
    pub(crate) activity: String,
    /// Detects that the log has stopped accepting the task's records.
    pub(crate) stall: StallDetector,
    /// The reason why the task makes no progress. The reader of the status computes this field,
    /// because a blocked task cannot update its own status.
    pub(crate) blocked: Option<Blocked>,
    /// The time since which a sink has waited for its target to confirm any record. The reader of
    /// the status computes this field.
    pub(crate) unconfirmed_since: Option<Timestamp>,
    /// The transforms of the task's latest run, which collect their own warnings.
    pub(crate) transforms: Vec<Arc<Chain>>,
    /// A sink's own warnings about its settings.
    pub(crate) setting_warnings: Vec<CodedWarning>,
    /// The named values, such as counts, on which the `activity` sentence is based.
    pub(crate) facts: Vec<Fact>,
    /// The source tables whose downstream copies no longer match the source. They stay listed while
    /// the task is not running.
    pub(crate) stale_tables: Vec<StaleTable>,
    /// The requests of callers that wait until the source task has written all changes committed so
    /// far.
    pub(crate) barriers: Barriers,
    /// The data that the source retains for the connector or task. `None` before the first query.
    pub(crate) held: Option<Held>,
    /// The time at which the current state was entered.
    pub(crate) since: Timestamp,
    /// The time of the last record that the log acknowledged or the target confirmed, since the
    /// server started.
    pub(crate) last_record: Option<Timestamp>,
    /// The newest offset stored since the server started.
    pub(crate) position: Option<SourceOffset>,
    /// The generation id in the task's records. The id changes when records are deliberately
    /// replayed, so that consumers do not drop them as duplicates.
    pub(crate) generation: Option<Generation>,
}

impl Status {
    /// Returns the status of a connector or task that this worker has stopped running, for use
    /// until another worker reports a status.
    pub(crate) fn released() -> Self {
        let activity =
            "Released by this server; no other server has reported taking over".to_owned();
        Self { activity, ..Self::unassigned() }
    }

    /// Returns the status of work that has not started yet.
    pub(crate) fn unassigned() -> Self {
        Self {
            state: State::Unassigned,
            error: None,
            restarts: None,
            activity: "Not started yet".to_owned(),
            stall: StallDetector::default(),
            blocked: None,
            unconfirmed_since: None,
            transforms: Vec::new(),
            setting_warnings: Vec::new(),
            facts: Vec::new(),
            stale_tables: Vec::new(),
            barriers: Barriers::new(),
            held: None,
            since: Timestamp::now(),
            last_record: None,
            position: None,
            generation: None,
        }
    }

    /// Sets the state, error and activity. `since` changes only if the state does.
    pub(crate) fn enter(
        &mut self,
        state: State,
        error: Option<ConnectorError>,
        activity: impl Into<String>,
    ) {
        if self.state != state {
            self.since = Timestamp::now();
            self.facts.clear();
            // The retention reported while running does not apply once the task has stopped.
            if !matches!(state, State::Running | State::Restarting) {
                self.held = None;
            }
        }

        if state != State::Running {
            self.stall = StallDetector::default();
        }
        if !matches!(state, State::Running | State::Restarting) {
            self.restarts = None;
        }
        (self.state, self.error) = (state, error);
        self.activity = activity.into();
    }

    /// Returns Kafka Connect's status object, with Highwater's additional fields.
    pub(crate) fn shown(&self, worker_id: &str, version: Option<&str>) -> InstanceStatus {
        InstanceStatus {
            state: self.state.into(),
            worker_id: worker_id.to_owned(),
            trace: self.trace(),
            version: version.map(str::to_owned),
            highwater: self.highwater_fields(),
        }
    }

    /// Returns the error as text, if there is one.
    pub(crate) fn trace(&self) -> Option<String> {
        self.error.as_ref().map(ToString::to_string)
    }

    /// Returns the activity sentence, extended by any blocking condition and repeated restarts.
    pub(crate) fn full_activity(&self) -> String {
        // While the target confirms nothing, even a single failure is the best explanation.
        let is_waiting = self.blocked.is_some() || self.unconfirmed_since.is_some();
        let restarts = self
            .restarts
            .as_ref()
            .filter(|it| (it.count > 1 || is_waiting) && self.error.is_none());
        let restarts = restarts.map(|Restarts { count, error }| match count {
            0 | 1 => format!("restarted after {}: {}", error.code, error.what),
            _ => format!(
                "restarted {count} times in a row, last after {}: {}",
                error.code, error.what
            ),
        });
        let unconfirmed = |since| format!("the target has confirmed no records since {since:.0}");
        let cause = self.blocked.as_ref().map(Blocked::sentence);
        let cause = cause.or_else(|| self.unconfirmed_since.map(unconfirmed));
        let parts = [Some(self.activity.clone()), cause, restarts];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }

    /// Returns the warnings about configured transforms that have no effect on the task's records.
    pub(crate) fn transform_warnings(&self) -> BTreeSet<String> {
        self.transforms.iter().flat_map(|chain| chain.warnings()).collect()
    }

    /// Returns the named values in the task's status, with the warnings about its settings added.
    fn all_facts(&self) -> Vec<Fact> {
        let mut facts = self.facts.clone();
        let of_transforms = self.transform_warnings().into_iter();
        let of_transforms =
            of_transforms.map(|it| CodedWarning::general("TRANSFORM_WITHOUT_EFFECT", it));
        for warning in self.setting_warnings.iter().cloned().chain(of_transforms) {
            warning.report(&mut facts);
        }
        facts
    }

    /// Returns the fields of the `highwater` member, which Kafka Connect does not have.
    fn highwater_fields(&self) -> Value {
        let facts = self.all_facts();
        let mut fields =
            json!({ "activity": self.full_activity(), "since": self.since.to_string() });
        let extra = [
            ("last_record", self.last_record.map(|time| json!(time.to_string()))),
            ("position", self.position.as_ref().map(|position| json!(position.to_string()))),
            ("generation", self.generation.map(|generation| json!(generation.to_string()))),
            ("error", self.error.as_ref().map(error_json)),
            ("blocked", self.blocked.as_ref().map(Blocked::json)),
            ("unconfirmed_since", self.unconfirmed_since.map(|time| json!(time.to_string()))),
            ("restarts", self.restarts.as_ref().map(|it| json!(it.count))),
            ("facts", (!facts.is_empty()).then(|| facts_json(&facts))),
            (
                "stale_tables",
                (!self.stale_tables.is_empty()).then(|| stale_json(&self.stale_tables)),
            ),
            (HOLD, self.held.as_ref().map(Held::json)),
        ];
        if let Value::Object(object) = &mut fields {
            object.extend(
                extra.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))),
            );
        }
        fields
    }
}

/// Returns each table's `table` and `reason` as JSON.
fn stale_json(tables: &[StaleTable]) -> Value {
    tables.iter().map(|stale| json!({ "table": stale.table, "reason": stale.reason })).collect()
}

/// Returns an error as a JSON object with the fields `code`, `what` (the problem), `kept` (the data
/// that was not lost) and `do` (the remedy).
pub(crate) fn error_json(error: &ConnectorError) -> Value {
    error.remedy.set_in(json!({ "code": error.code, "what": error.what, "kept": error.kept }))
}

#[cfg(test)]
mod tests {
    use highwater_connector::ErrorKind;

    use super::*;

    fn entered(state: State, error: Option<ConnectorError>) -> Status {
        let mut status = Status::unassigned();
        status.enter(state, error, "Reads");
        status
    }

    #[test]
    fn status_has_kafka_connects_fields_and_a_highwater_member() {
        let task = || KnownStatus::Here(entered(State::Running, None).into());
        let tasks = [(0, task()), (1, task())].into();
        let status = ConnectorStatus { connector: task(), tasks };
        let tasks = status.shown_tasks("w:1", Some("0.1.0"));
        assert_eq!((tasks.len(), tasks[1].id), (2, 1));
        let task = json!(tasks[0]);
        assert_eq!((&task["id"], &task["state"]), (&json!(0), &json!("RUNNING")));
        assert_eq!((&task["worker_id"], &task["version"]), (&json!("w:1"), &json!("0.1.0")));
        assert_eq!(task.get("trace"), None);
        assert_eq!(task["highwater"]["activity"], "Reads");
        assert_eq!(status.shown_task(2, "w:1", None), None);
    }

    #[test]
    fn only_the_failed_task_has_a_trace_with_all_error_fields() {
        let error = ConnectorError::stop("X_1", ErrorKind::Data, "a row is odd", "mend it");
        let running = || entered(State::Running, None);
        let failed = KnownStatus::Here(entered(State::Failed, Some(error)).into());
        let tasks = [(0, KnownStatus::Here(running().into())), (1, failed)].into();
        let status = ConnectorStatus { connector: KnownStatus::Here(running().into()), tasks };
        assert_eq!(status.shown_connector("w", None).trace, None);
        let tasks = json!(status.shown_tasks("w", None));
        assert_eq!(tasks[0].get("trace"), None);
        let trace = tasks[1]["trace"].as_str().unwrap();
        for part in ["X_1", "a row is odd", "Kept: ", "Do: mend it"] {
            assert!(trace.contains(part), "{part} is missing in {trace}");
        }
        assert_eq!(tasks[1]["highwater"]["error"]["code"], "X_1");
    }

    #[test]
    fn retained_data_or_the_query_error_is_shown() {
        let mut status = entered(State::Stopped, None);
        assert_eq!(status.highwater_fields().get("hold"), None, "not asked yet");
        let hold = Hold {
            says: "slot a holds 7 bytes".to_owned(),
            remedy: "resume".into(),
            by_hand: "drop slot a".to_owned(),
            pressing: false,
            facts: vec![("held_bytes", "7".to_owned())],
        };
        status.held = Some(Held::now(Ok(Some(hold))));
        assert_eq!(status.highwater_fields()["hold"]["facts"]["held_bytes"], "7");
        assert_eq!(status.highwater_fields()["hold"]["by_hand"], "drop slot a");
        status.held = Some(Held::now(Ok(None)));
        assert_eq!(status.highwater_fields()["hold"], Value::Null);
        status.held = Some(Held::now(Err("it is away".to_owned())));
        assert!(
            status.highwater_fields()["hold"]["says"]
                .as_str()
                .unwrap()
                .ends_with("unknown: it is away")
        );
        let tasks = [(0, KnownStatus::Here(status.clone().into()))].into();
        let of_task =
            ConnectorStatus { connector: KnownStatus::Here(Status::unassigned().into()), tasks };
        let shown = json!(of_task.shown_connector("w", None));
        assert!(shown["highwater"]["hold"].is_object(), "what is kept for the task: {shown}");
        status.enter(State::Unassigned, None, "Opening the source");
        assert_eq!(status.held, None, "what was kept while it stood still");
    }

    #[test]
    fn since_changes_with_the_state_only() {
        let mut status = Status::unassigned();
        status.since = Timestamp::UNIX_EPOCH;
        status.enter(State::Unassigned, None, "Still not");
        assert_eq!(status.since, Timestamp::UNIX_EPOCH);
        status.enter(State::Stopped, None, "Stopped");
        assert_ne!(status.since, Timestamp::UNIX_EPOCH);
    }
}
