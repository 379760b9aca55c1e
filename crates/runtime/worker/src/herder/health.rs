//! The worker's health check, `GET /health`. It reports whether configuration changes can proceed,
//! whether the log responds, and which tasks make no progress.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Map, Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::state::{ConfigLog, ConnectorRegistry, Peers, Runners, WorkerState};
use crate::distributed::{LocalAssignment, Work};
use crate::status::{Blocked, RemoteStatus, State, Status, Whereabouts};
use crate::task::Shared;

/// Time for which the result of a log probe is cached, so that frequent checks add no load.
const PROBE_CACHE_TIME: Duration = Duration::from_secs(1);

/// Maximum number of tasks in each list of the health report, such as the list of failed tasks.
const MAX_LISTED_TASKS: usize = 100;

/// The result of the worker's health check.
pub(crate) enum Health {
    Healthy,
    /// The worker is unhealthy for this reason.
    Stuck(String),
}

/// The member `highwater` of the health report.
#[derive(Serialize)]
pub(crate) struct WorkerSummary<'a> {
    #[serde(flatten)]
    own_tasks: Value,
    worker_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    blocked: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    others: Option<Value>,
}

/// The time and result of a probe of the log.
type LogProbe = (Instant, Result<(), String>);

/// Checks and summarizes the worker's health.
pub(crate) struct HealthCheck {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    runners: Arc<Runners>,
    peers: Arc<Peers>,
    config_log: Arc<ConfigLog>,
    last_probe: Mutex<Option<LogProbe>>,
}

impl HealthCheck {
    pub(crate) fn new(state: &WorkerState) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            runners: Arc::clone(&state.runners),
            peers: Arc::clone(&state.peers),
            config_log: Arc::clone(&state.config_log),
            last_probe: Default::default(),
        }
    }

    /// Checks the worker's health within `health_timeout`.
    pub(crate) async fn check(&self) -> Health {
        let limit = self.shared.worker.health_timeout;
        let seconds = limit.as_secs_f64();
        let change_lock = async {
            let change_lock = timeout(limit, self.config_log.pause_changes()).await;
            change_lock
                .map(drop)
                .map_err(|_| format!("a connector change has been running for {seconds} s"))
        };
        let log = async {
            let asked = timeout(limit, self.probe_log(limit)).await;
            asked.unwrap_or_else(|_| Err("the log did not respond".to_owned()))
        };
        let (change_lock, log) = tokio::join!(change_lock, log);
        let has_assignment = match *self.shared.assignment() {
            LocalAssignment::Out => Err(format!(
                "the worker has no assignment from group {}",
                self.shared.worker.group_id
            )),
            LocalAssignment::Alone | LocalAssignment::In(_) => Ok(()),
        };
        let failures: Vec<String> =
            [change_lock, log, has_assignment].into_iter().filter_map(Result::err).collect();
        if failures.is_empty() { Health::Healthy } else { Health::Stuck(failures.join("; ")) }
    }

    /// Requests the end offset of the configuration topic, unless a recent result is cached.
    async fn probe_log(&self, limit: Duration) -> Result<(), String> {
        let mut last = self.last_probe.lock().await;
        if let Some((at, answer)) = &*last
            && at.elapsed() < PROBE_CACHE_TIME
        {
            return answer.clone();
        }

        let topic = &self.shared.worker.configs_topic;
        let spec = highwater_kafka_client::OffsetSpec::Latest;
        let asked = timeout(limit, self.shared.cluster.reader.list_offset(topic, 0, spec)).await;
        let answer = match asked {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(format!("the worker cannot read topic {topic}: {error}")),
            Err(_) => Err(format!("the log did not return the end offset of topic {topic}")),
        };
        *last = Some((Instant::now(), answer.clone()));
        answer
    }

    /// Returns the error of a full log. The worker stays healthy, because a probe that restarted it
    /// would free no space.
    pub(crate) fn log_full(&self) -> Option<Blocked> {
        self.runners.log_full.lock().clone()
    }

    /// Summarizes this worker's tasks and, separately, the tasks that other workers have reported.
    pub(crate) fn summary(&self, log_full: Option<&Blocked>) -> WorkerSummary<'_> {
        let is_alone = matches!(*self.shared.assignment(), LocalAssignment::Alone);
        WorkerSummary {
            own_tasks: self.own_tasks(),
            worker_id: &self.shared.worker.worker_id,
            blocked: log_full.map(Blocked::json),
            others: (!is_alone).then(|| others(&self.remote_tasks())),
        }
    }

    /// Summarizes this worker's tasks: the count in each state, the failed tasks and the blocked tasks.
    fn own_tasks(&self) -> Value {
        let statuses = self.runners.tasks();
        let tasks = statuses.iter().flat_map(|(name, tasks)| {
            tasks.iter().map(move |(id, status)| (name.as_str(), *id, status))
        });
        let mut counts = Map::new();
        let mut failed = Vec::new();
        let mut stalled = Vec::new();
        for (name, id, status) in tasks {
            let count = counts.get(status.state.name()).and_then(Value::as_u64).unwrap_or(0);
            counts.insert(status.state.name().to_owned(), json!(count + 1));
            if status.state == State::Failed {
                failed.push(own_task_entry(name, id, status, &status.activity));
            }
            if let Some(blocked) = &status.blocked {
                let what = format!("{}: {}", blocked.cause.what, status.activity);
                let mut entry = own_task_entry(name, id, status, &what);
                entry["code"] = json!(blocked.cause.code);
                stalled.push(entry);
            }
        }

        failed.truncate(MAX_LISTED_TASKS);
        stalled.truncate(MAX_LISTED_TASKS);
        json!({ "tasks": counts, "failed": failed, "still": stalled })
    }

    /// Returns the tasks of existing connectors that are not assigned to this worker.
    fn remote_tasks(&self) -> Vec<(String, u32, RemoteStatus)> {
        let configs = self.registry.configs();
        let assignment = self.shared.assignment();
        let statuses = self.shared.statuses.borrow();
        let tasks = statuses.iter().filter_map(|(work, stored)| match work {
            Work::Task(name, id) if !assignment.has(work) => {
                configs.properties(name)?;
                Some((name.clone(), *id, self.peers.remote_status(work, stored, &assignment)))
            }
            Work::Task(..) | Work::Connector(_) => None,
        });
        tasks.collect()
    }
}

/// Summarizes other workers' tasks: the count in each state, the failed tasks, and the tasks whose
/// worker has left.
fn others(tasks: &[(String, u32, RemoteStatus)]) -> Value {
    let mut counts = BTreeMap::new();
    let mut failed = Vec::new();
    let mut gone = Vec::new();
    for (name, id, part) in tasks {
        let state = part.stored.state;

        if part.worker == Whereabouts::Gone {
            gone.push(remote_task_entry(name, *id, part));
            continue;
        }
        *counts.entry(state.name()).or_insert(0_u32) += 1;
        if state == State::Failed {
            failed.push(remote_task_entry(name, *id, part));
        }
    }

    failed.truncate(MAX_LISTED_TASKS);
    gone.truncate(MAX_LISTED_TASKS);
    json!({ "tasks": counts, "failed": failed, "gone": gone })
}

fn own_task_entry(connector: &str, id: u32, status: &Status, what: &str) -> Value {
    json!({ "connector": connector, "task": id, "what": what, "since": status.since.to_string() })
}

fn remote_task_entry(connector: &str, id: u32, status: &RemoteStatus) -> Value {
    json!({
        "connector": connector,
        "task": id,
        "worker_id": status.stored.worker_id,
        "what": status.activity()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{Rig, herder_on};
    use crate::status::StoredStatus;

    #[test]
    fn remote_tasks_are_counted_only_while_their_worker_is_in_the_group() {
        let part = |state, worker| RemoteStatus {
            stored: StoredStatus {
                state,
                trace: (state == State::Failed).then(|| "odd".to_owned()),
                error: None,
                worker_id: "b:1".to_owned(),
                generation: 1,
                version: None,
            },
            worker,
            report: None,
        };
        let at = || Whereabouts::At("http://b:1".to_owned());
        let tasks = [
            ("a".to_owned(), 0, part(State::Running, at())),
            ("a".to_owned(), 1, part(State::Failed, at())),
            ("b".to_owned(), 0, part(State::Running, Whereabouts::Gone)),
        ];
        let others = others(&tasks);
        assert_eq!(others["tasks"], json!({ "RUNNING": 1, "FAILED": 1 }));
        let failed = &others["failed"][0];
        let gone = &others["gone"][0];
        assert_eq!((&failed["task"], &failed["worker_id"]), (&json!(1), &json!("b:1")));
        assert_eq!((&gone["connector"], &gone["worker_id"]), (&json!("b"), &json!("b:1")));
    }

    #[tokio::test]
    async fn a_change_that_hangs_makes_the_worker_unhealthy() {
        let mut log = Rig::start(1).await;
        log.config.health_timeout = Duration::from_millis(20);
        let herder = herder_on(&log).await;

        let _hanging_change = herder.config_log.pause_changes().await;
        let Health::Stuck(reason) = herder.health.check().await else { panic!("healthy") };
        assert!(reason.contains("a connector change has been running"), "{reason}");
    }
}
