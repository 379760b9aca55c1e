//! Delivers batches of records in the background and retries failed requests. A rejected batch is
//! split repeatedly to find the record that the receiver rejects.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, SinkContext, SinkRecord, TopicPartition};
use highwater_net::http::StatusCode;
use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tracing::Instrument as _;

use crate::client::{Client, Request, Response};
use crate::error;
use crate::message::Message;
use crate::queue::{Batch, Queue};
use crate::response::ResponseOutcome;

/// The interval at which a waiting request checks whether it may be sent.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct Engine {
    pub(crate) client: Arc<Client>,
    pub(crate) context: Arc<dyn SinkContext>,
    state: Mutex<State>,
}

pub(crate) struct State {
    pub(crate) queue: Queue,
    /// The batches that are being delivered, keyed by a serial number that each delivery gets when
    /// it starts.
    pub(crate) deliveries: BTreeMap<u64, Delivery>,
    serial: u64,
    pub(crate) is_paused: bool,
    /// The time before which the task sends no request, as set by the latest `Retry-After` header.
    not_before: Instant,
    /// The error that ends the task.
    pub(crate) failure: Option<ConnectorError>,
    pub(crate) delivered: usize,
    pub(crate) rejected: u64,
    pub(crate) retries: u64,
    consecutive_rejections: u64,
}

/// The delivery of one batch. Dropping it cancels its request.
pub(crate) struct Delivery {
    pub(crate) partition: TopicPartition,
    /// The time at which the current request first failed, and the cause of its latest failure.
    /// `None` if the request has not failed.
    pub(crate) failing: Option<(Timestamp, String)>,
    pub(crate) is_waiting: bool,
    pub(crate) task: JoinHandle<()>,
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl State {
    /// Returns the remaining time for which the receiver's `Retry-After` header forbids sending.
    pub(crate) fn requested_wait(&self) -> Duration {
        self.not_before.saturating_duration_since(Instant::now())
    }

    fn may_send(&self) -> bool {
        !self.is_paused && self.failure.is_none() && self.requested_wait().is_zero()
    }
}

impl Engine {
    pub(crate) fn new(client: Arc<Client>, context: Arc<dyn SinkContext>) -> Arc<Self> {
        let state = State {
            queue: Queue::new(client.settings.limits),
            deliveries: BTreeMap::new(),
            serial: 0,
            is_paused: false,
            not_before: Instant::now(),
            failure: None,
            delivered: 0,
            rejected: 0,
            retries: 0,
            consecutive_rejections: 0,
        };
        Arc::new(Self { client, context, state: Mutex::new(state) })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Applies `change` to the engine's state. Then starts a delivery for each batch that may be
    /// sent, up to the limit on concurrent requests.
    pub(crate) fn change(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        change(&mut state);
        while state.may_send()
            && state.deliveries.len() < self.client.settings.limits.requests
            && let Some(batch) = state.queue.take()
        {
            state.serial += 1;
            let (serial, partition) = (state.serial, batch[0].record.from.clone());
            let task = tokio::spawn(Arc::clone(self).run(serial, batch).in_current_span());
            let delivery = Delivery { partition, failing: None, is_waiting: false, task };
            state.deliveries.insert(serial, delivery);
        }
    }

    async fn run(self: Arc<Self>, serial: u64, batch: Batch) {
        let failure = self.deliver(serial, &batch).await.err();
        self.change(|state| {
            // A delivery that was cancelled no longer concerns this task.
            if state.deliveries.remove(&serial).is_some() {
                state.failure = state.failure.take().or(failure);
            }
        });
    }

    /// Sends a batch. If the receiver rejects it, splits it in half and repeats until the rejected
    /// record is isolated. The halves are sent one after the other, to keep the records in order.
    async fn deliver(&self, serial: u64, batch: &[Arc<Message>]) -> Result<(), ConnectorError> {
        let settings = &self.client.settings;
        let mut parts = vec![batch];
        while let Some(part) = parts.pop() {
            let status = self.send(serial, &Request::new(part, settings.body)).await;
            match (settings.statuses.verdict(status.as_u16()), part) {
                (ResponseOutcome::Delivered, _) => {
                    let mut state = self.state();
                    state.queue.complete(part);
                    state.delivered += part.len();
                    state.consecutive_rejections = 0;
                }
                (ResponseOutcome::Rejected, [message]) => {
                    self.reject(message, status).await?;
                    self.state().queue.complete(part);
                }
                (ResponseOutcome::Rejected, _) => {
                    let (first, second) = part.split_at(part.len() / 2);
                    parts.extend([second, first]);
                }
                _ => return Err(error::refused(&settings.origin, status)),
            }
        }
        Ok(())
    }

    /// Sends a request, retrying it until the response has a status that is not retriable. Returns
    /// that status.
    async fn send(&self, serial: u64, request: &Request) -> StatusCode {
        let settings = &self.client.settings;
        let (mut backoff, mut due) = (settings.backoff.clone(), Instant::now());
        loop {
            self.wait(serial, due).await;
            let (cause, retry_after) = match self.client.post(request).await {
                Ok(Response { status, retry_after }) => {
                    if settings.statuses.verdict(status.as_u16()) != ResponseOutcome::Retry {
                        self.state().deliveries.entry(serial).and_modify(|it| it.failing = None);
                        return status;
                    }
                    (error::status_text(status), retry_after)
                }
                Err(cause) => (cause, None),
            };
            let (now, delay) = (Instant::now(), backoff.next_delay());
            if backoff.attempts().is_power_of_two() {
                let (receiver, attempt) = (&settings.origin, backoff.attempts());
                tracing::warn!(receiver, attempt, cause, "a request failed and will be retried");
            }
            due = now + delay;
            let mut state = self.state();
            state.retries += 1;
            state.not_before = state.not_before.max(now + retry_after.unwrap_or_default());
            if let Some(Delivery { failing, .. }) = state.deliveries.get_mut(&serial) {
                *failing = Some((failing.take().map_or_else(Timestamp::now, |it| it.0), cause));
            }
        }
    }

    /// Waits until the time `due`, and until the task is allowed to send. Never completes if the
    /// delivery numbered `serial` has been cancelled.
    async fn wait(&self, serial: u64, due: Instant) {
        loop {
            let left = due.saturating_duration_since(Instant::now());
            {
                let mut state = self.state();
                let is_ready = left.is_zero() && state.may_send();
                if let Some(delivery) = state.deliveries.get_mut(&serial) {
                    delivery.is_waiting = !is_ready;
                    if is_ready {
                        return;
                    }
                }
            }
            sleep(if left.is_zero() { CHECK_INTERVAL } else { left }).await;
        }
    }

    async fn reject(&self, message: &Message, status: StatusCode) -> Result<(), ConnectorError> {
        let settings = &self.client.settings;
        let count = {
            let mut state = self.state();
            state.consecutive_rejections += 1;
            state.consecutive_rejections
        };
        if count > settings.max_rejections {
            return Err(error::rejects_all(&settings.origin, status, count));
        }
        let why =
            format!("was rejected by {} with {}", settings.origin, error::status_text(status));
        self.report(&SinkRecord::raw(message.record.clone()), &why).await
    }

    /// Applies `errors.tolerance` to a record that cannot be delivered.
    pub(crate) async fn report(
        &self,
        record: &SinkRecord,
        why: &str,
    ) -> Result<(), ConnectorError> {
        self.context.report(record, error::bad_record(&record.original, why)).await?;
        self.state().rejected += 1;
        Ok(())
    }
}
