//! Waits until a source has written everything that was committed before a request (rule U7).

use std::time::Duration;

use highwater_connector::text::shell_word;
use highwater_connector::{ConnectorError, ErrorKind, Routing, StaleTable};
use highwater_kafka::OffsetSpec;
use tokio::time::{Instant, sleep, timeout};

use super::{Herder, Refusal};
use crate::status::{BarrierEnd, NOT_RUNNING, State, Status, Ticket};
use crate::storage::TargetState;

/// The longest wait of one request. It is short, so that proxies and a shutdown do not cut it off.
const WAIT: Duration = Duration::from_secs(5);

/// The interval at which a waiting request checks that the task can still answer.
const STATE_INTERVAL: Duration = Duration::from_millis(200);

/// The end of a trail at a barrier.
pub(crate) struct TrailEnd {
    pub(crate) topic: String,
    pub(crate) offset: i64,
}

/// The state of a barrier at the end of one request.
pub(crate) enum BarrierState {
    Reached {
        /// `None` for a source that writes no trail.
        trail: Option<TrailEnd>,
        stale_tables: Vec<StaleTable>,
    },
    Waiting {
        /// `None` while the task is not on this worker.
        ticket: Option<Ticket>,
        activity: String,
    },
}

impl Herder {
    /// Requests a barrier, or continues to wait for that of `ticket`.
    ///
    /// # Errors
    /// The connector does not exist, has no barriers, is paused or stopped, or has failed.
    pub(crate) async fn barrier(
        &self,
        name: &str,
        mut ticket: Option<Ticket>,
    ) -> Result<BarrierState, Refusal> {
        // A follower may not have read a pause or resume that the leader has acknowledged.
        if !self.leads() {
            self.read_configs().await.map_err(Refusal::Unread)?;
        }
        let deadline = Instant::now() + WAIT.min(self.config.request_timeout / 2);
        loop {
            let routing = self.barrier_routing(name)?;
            let task = self.barrier_task(name)?;
            if let Some(Status { barriers, .. }) = &task {
                let own = *ticket.insert(barriers.request(ticket));
                if let Ok(Some(end)) = timeout(STATE_INTERVAL, barriers.end_of(own)).await {
                    return self.reached(name, routing, end).await;
                }
            } else {
                sleep(STATE_INTERVAL).await;
            }
            if Instant::now() >= deadline {
                let activity =
                    task.map_or_else(|| "The task has not started".to_owned(), |task| task.says());
                return Ok(BarrierState::Waiting { ticket, activity });
            }
        }
    }

    /// Returns the routing of a source that is meant to run and has one reader.
    fn barrier_routing(&self, name: &str) -> Result<Routing, Refusal> {
        self.properties(name)?;
        let plan = self.plan(name).map_err(Refusal::Invalid)?;
        let [reader] = plan.readers()[..] else { return Err(unsupported(name)) };
        let state = match self.configs().target(name) {
            TargetState::Started => return Ok(reader.topics.routing.clone()),
            TargetState::Paused => "paused",
            TargetState::Stopped => "stopped",
        };
        let what = format!("connector {name} is {state}, so it cannot reach a barrier");
        let remedy = format!("highwater connector resume {}", shell_word(name));
        Err(rejected(NOT_RUNNING, what, remedy))
    }

    /// Returns the status of a connector's task, if it is on this worker. A failure is an error.
    fn barrier_task(&self, name: &str) -> Result<Option<Status>, Refusal> {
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

    async fn reached(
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
        "BARRIER_UNSUPPORTED",
        what,
        "watch the connector's lag with highwater status".to_owned(),
    )
}

fn rejected(code: &'static str, what: String, remedy: String) -> Refusal {
    let error = ConnectorError::stop(code, ErrorKind::Source, what, remedy);
    Refusal::Connector(error.keeping("everything: nothing was changed"))
}
