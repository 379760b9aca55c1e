//! Handles barrier requests. A barrier request waits until a source connector has written every
//! change that its database committed before the request.

mod for_sinks;
mod remote;

use std::time::Duration;

use highwater_connector::text::shell_word;
use highwater_connector::{ConnectorError, ErrorKind, Routing, StaleTable};
use highwater_kafka::OffsetSpec;
use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::remote::answer_barriers;
use super::{Herder, Refusal};
use crate::status::{BarrierEnd, NOT_RUNNING, State, Status, Ticket};
use crate::storage::TargetState;

/// Maximum time that one HTTP request waits for a source to catch up. The time is short, so that a
/// proxy or a shutdown does not interrupt the request.
const MAX_WAIT: Duration = Duration::from_secs(5);

/// Interval at which a request that waits for a source to catch up checks whether the connector was
/// paused, stopped or has failed.
const STATE_INTERVAL: Duration = Duration::from_millis(200);

const UNSUPPORTED: &str = "BARRIER_UNSUPPORTED";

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

impl Herder {
    /// Waits briefly until a source has written all changes committed before the request (a
    /// barrier). With a `ticket`, continues to wait for that earlier request.
    ///
    /// # Errors
    /// The connector does not exist, does not support barriers, is paused or stopped, or has
    /// failed.
    pub(crate) async fn barrier(
        &self,
        name: &str,
        mut ticket: Option<Ticket>,
    ) -> Result<BarrierState, Refusal> {
        // A follower may not have read a pause or resume that the leader has acknowledged.
        if !self.leads() {
            self.read_configs().await.map_err(Refusal::Unread)?;
        }

        let deadline = Instant::now() + MAX_WAIT.min(self.config.request_timeout / 2);
        loop {
            let routing = self.barrier_routing(name)?;
            let task = self.barrier_task(name)?;
            if let Some(Status { barriers, .. }) = &task {
                // The ticket is kept, so that the next round waits for the same barrier.
                let current = *ticket.insert(barriers.request(ticket));
                if let Ok(Some(end)) = timeout(STATE_INTERVAL, barriers.end_of(current)).await {
                    return self.reached(name, routing, end).await;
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

    /// Returns the topic routing of a source connector. Fails if the connector is paused or
    /// stopped, or does not read exactly one source partition.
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

    /// Returns the status of a connector's first task, if the task is on this worker. Returns an
    /// error if the task or the connector has failed.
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
    rejected(UNSUPPORTED, what, "watch the connector's lag with highwater status".to_owned())
}

fn rejected(code: &'static str, what: String, remedy: String) -> Refusal {
    let error = ConnectorError::stop(code, ErrorKind::Source, what, remedy);
    Refusal::Connector(error.keeping("everything: nothing was changed"))
}
