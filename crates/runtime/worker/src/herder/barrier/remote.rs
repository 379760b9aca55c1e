//! Passes barriers between a sink and a source that run on different servers.
//!
//! They travel through the log, because a sink has no login for another server's API.

use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::{BarrierState, BarrierWaiter};
use crate::distributed::Work;
use crate::herder::Refusal;
use crate::status::{BarrierEnd, Ticket};
use crate::storage::{BarrierReply, BarrierRequest};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The time after which a request is written again. Deleting its source deletes it too.
const REPEAT_AFTER: Duration = Duration::from_secs(30);

/// The time for answering the requests to one source.
const TIMEOUT: Duration = Duration::from_secs(10);

type Tickets = BTreeMap<BarrierRequest, Ticket>;

/// Answers the requests to this server's sources, until the worker is dropped.
pub(crate) async fn answer_barriers(barriers: Weak<BarrierWaiter>) {
    let mut waiting = BTreeMap::<String, Tickets>::new();
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(barriers) = barriers.upgrade() else { return };
        let mut sources = barriers.registry.names();
        sources.retain(|name| !barriers.runs_elsewhere(name) && barriers.routing(name).is_ok());
        waiting.retain(|name, _| sources.contains(name));
        for source in sources {
            let tickets = waiting.entry(source.clone()).or_default();
            let answer = Box::pin(barriers.answer_sinks(&source, tickets));
            if let Ok(Err(refusal)) = timeout(TIMEOUT, answer).await {
                tracing::debug!(source, error = refusal.message(), "a barrier was not answered");
            }
        }
    }
}

impl BarrierWaiter {
    pub(super) fn runs_elsewhere(&self, source: &str) -> bool {
        self.shared.worker.sharing.is_some()
            && !self.shared.assignment().has(&Work::Task(source.to_owned(), 0))
    }

    /// Waits for the reply of the server that runs `source`, which may become this one.
    pub(super) async fn remote_barrier(
        &self,
        source: &str,
        sink: &str,
    ) -> Result<BarrierReply, Refusal> {
        let request = BarrierRequest::new(source, sink);
        let offsets = &self.shared.offsets;
        let mut written = None::<Instant>;
        loop {
            self.routing(source)?;
            if written.is_none_or(|at| at.elapsed() >= REPEAT_AFTER) {
                let record = offsets.barrier_request_record(&request);
                self.shared.journal.write(vec![record]).await.map_err(Refusal::Unread)?;
                written = Some(Instant::now());
            }
            sleep(POLL_INTERVAL).await;
            if let Some(reply) = offsets.barrier_reply(&request).await.map_err(Refusal::Unread)? {
                return Ok(reply);
            }
        }
    }

    /// Starts a barrier for each new request, and replies to those whose barrier has ended.
    async fn answer_sinks(&self, source: &str, tickets: &mut Tickets) -> Result<(), Refusal> {
        let Some(task) = self.first_task(source)? else { return Ok(()) };
        let requests =
            self.shared.offsets.unanswered_barriers(source).await.map_err(Refusal::Unread)?;
        tickets.retain(|request, _| requests.contains(request));
        for request in requests {
            let ticket = task.barriers.request(tickets.get(&request).copied());
            tickets.insert(request.clone(), ticket);
            let trail_end = match task.barriers.end_of(ticket).now_or_never().flatten() {
                None => continue,
                Some(BarrierEnd::Unsupported) => None,
                Some(end) => match self.state_after(source, self.routing(source)?, end).await? {
                    BarrierState::Reached { trail, .. } => trail.map(|end| end.offset),
                    BarrierState::Waiting { .. } => continue,
                },
            };
            let reply = BarrierReply { trail_end };
            let record = self.shared.offsets.barrier_reply_record(&request, reply);
            self.shared.journal.write(vec![record]).await.map_err(Refusal::Unread)?;
        }
        Ok(())
    }
}
