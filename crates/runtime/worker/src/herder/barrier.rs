//! Handles barrier requests. A barrier request waits until a source connector has written every
//! change that its database committed before the request.

mod remote;

pub(crate) use remote::answer_barriers;

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::remedy::{Action, Advice};
use highwater_connector::{ConnectorError, ErrorKind, Routing, StaleTable, advice};
use highwater_kafka_client::OffsetSpec;
use tokio::time::{Instant, sleep, timeout};

use super::Refusal;
use super::state::{ConfigLog, ConnectorRegistry, Runners, WorkerState};
use crate::status::{BarrierEnd, NOT_RUNNING, State, Status, Ticket};
use crate::storage::TargetState;
use crate::task::Shared;

/// Maximum time that one HTTP request waits for a source to catch up. The time is short, so that a
/// proxy or a shutdown does not interrupt the request.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Interval at which a request that waits for a source to catch up checks whether the connector was
/// paused, stopped or has failed.
const STATE_INTERVAL: Duration = Duration::from_millis(200);

pub(super) const UNSUPPORTED: &str = "BARRIER_UNSUPPORTED";

/// The name and end offset of a source's change topic, taken after the source has caught up with a
/// barrier request.
pub(crate) struct TrailEnd {
    pub(crate) topic: String,
    pub(crate) offset: i64,
}

/// The response to a barrier request: whether the source has written all changes that were
/// committed before the request.
pub(crate) enum BarrierState {
    Reached {
        /// The end of the source's trail (its single change topic). `None` if the source writes no
        /// trail.
        trail: Option<TrailEnd>,
        stale_tables: Vec<StaleTable>,
    },
    Waiting {
        /// The identifier of this barrier request, which the caller sends again to continue
        /// waiting. `None` while the task is not on this worker.
        ticket: Option<Ticket>,
        activity: String,
    },
}

/// Waits for the barriers of sources, on this server or another.
pub(crate) struct BarrierWaiter {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    runners: Arc<Runners>,
    config_log: Arc<ConfigLog>,
}

impl BarrierWaiter {
    pub(crate) fn new(state: &WorkerState) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            runners: Arc::clone(&state.runners),
            config_log: Arc::clone(&state.config_log),
        }
    }

    /// Waits briefly until a source has written all changes committed before the request (a
    /// barrier). With a `ticket`, continues to wait for that earlier request.
    ///
    /// # Errors
    /// The connector does not exist, does not support barriers, is paused or stopped, or has
    /// failed.
    pub(crate) async fn wait(
        &self,
        name: &str,
        mut ticket: Option<Ticket>,
    ) -> Result<BarrierState, Refusal> {
        // A follower may not have read a pause or resume that the leader has acknowledged.
        if !self.shared.leads() {
            self.config_log.catch_up().await.map_err(Refusal::Unread)?;
        }

        let deadline = Instant::now() + MAX_WAIT.min(self.shared.worker.request_timeout / 2);
        loop {
            let routing = self.routing(name)?;
            let task = self.first_task(name)?;
            if let Some(Status { barriers, .. }) = &task {
                // The ticket is kept, so that the next round waits for the same barrier.
                let current = *ticket.insert(barriers.request(ticket));
                if let Ok(Some(end)) = timeout(STATE_INTERVAL, barriers.end_of(current)).await {
                    return self.state_after(name, routing, end).await;
                }
            } else {
                sleep(STATE_INTERVAL).await;
            }
            if Instant::now() >= deadline {
                let activity = task.map_or_else(
                    || "The task has not started".to_owned(),
                    |task| task.full_activity(),
                );
                return Ok(BarrierState::Waiting { ticket, activity });
            }
        }
    }

    /// Returns the trail's end at a new barrier, or `None` if the source has no barriers.
    pub(crate) async fn wait_for_trail_end(
        &self,
        source: &str,
        sink: &str,
    ) -> Result<Option<i64>, Refusal> {
        let mut pending_ticket = None;
        while !self.runs_elsewhere(source) {
            match Box::pin(self.wait(source, pending_ticket)).await? {
                BarrierState::Reached { trail, .. } => return Ok(trail.map(|end| end.offset)),
                BarrierState::Waiting { ticket, .. } => pending_ticket = ticket,
            }
        }
        Ok(Box::pin(self.remote_barrier(source, sink)).await?.trail_end)
    }

    /// Returns the topic routing of a source connector. Fails if the connector is paused or
    /// stopped, or does not read exactly one source partition.
    fn routing(&self, name: &str) -> Result<Routing, Refusal> {
        self.registry.properties(name)?;
        let plan = self.registry.plan(name).map_err(Refusal::Invalid)?;
        let [reader] = plan.readers()[..] else { return Err(unsupported(name)) };
        let state = match self.registry.configs().target(name) {
            TargetState::Started => return Ok(reader.topics.routing.clone()),
            TargetState::Paused => "paused",
            TargetState::Stopped => "stopped",
        };
        let what = format!("connector {name} is {state}, so it cannot reach a barrier");
        Err(rejected(NOT_RUNNING, what, Action::Resume.of(name)))
    }

    /// Returns the status of a connector's first task, if the task is on this worker. Returns an
    /// error if the task or the connector has failed.
    fn first_task(&self, name: &str) -> Result<Option<Status>, Refusal> {
        let Some((connector, mut tasks)) = self.runners.statuses(name).0 else { return Ok(None) };
        let task = tasks.remove(&0);
        let failed = task.iter().chain([&connector]).find(|part| part.state == State::Failed);
        match failed.and_then(|part| part.error.clone()) {
            Some(error) => {
                let what = format!("connector {name} has failed: {}", error.what);
                Err(Refusal::Connector(ConnectorError { what, ..error }))
            }
            None => Ok(task),
        }
    }

    async fn state_after(
        &self,
        name: &str,
        routing: Routing,
        end: BarrierEnd,
    ) -> Result<BarrierState, Refusal> {
        let BarrierEnd::Passed { trail_end, stale_tables } = end else {
            return Err(unsupported(name));
        };
        let Routing::Trail(topic) = routing else {
            return Ok(BarrierState::Reached { trail: None, stale_tables });
        };
        let listed = self.shared.cluster.reader.list_offset(&topic, 0, OffsetSpec::Latest).await;
        // The log's end includes the records of earlier runs. The task's own end counts too, because
        // Apache Kafka makes a transaction visible only some time after its commit.
        let listed = listed.map_err(Refusal::Unread)?.map(|listed| listed.offset);
        let offset = listed.max(trail_end).unwrap_or(0);
        Ok(BarrierState::Reached { trail: Some(TrailEnd { topic, offset }), stale_tables })
    }
}

fn unsupported(name: &str) -> Refusal {
    let what = format!(
        "connector {name} has no barriers; only a PostgreSQL, MySQL or SQL Server source with one \
         database or server has them"
    );
    rejected(
        UNSUPPORTED,
        what,
        advice!("watch the connector's lag with <command>highwater status</command>"),
    )
}

fn rejected(code: &'static str, what: String, remedy: Advice) -> Refusal {
    let error = ConnectorError::stop(code, ErrorKind::Source, what, remedy);
    Refusal::Connector(error.keeping("everything: nothing was changed"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, herder_with_sink};

    #[tokio::test]
    async fn a_sink_has_no_barriers() {
        let (_log, herder) = herder_with_sink(TargetState::Started).await;
        let answer = Box::pin(herder.barriers.wait(SINK, None)).await;
        assert!(matches!(answer, Err(Refusal::Connector(error)) if error.code == UNSUPPORTED));
    }
}
