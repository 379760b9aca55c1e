//! Delivers batches of records in the background and retries failed requests. A batch that is
//! rejected or keeps failing is split repeatedly, to find the record that causes it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_connector::{Attempt, ConnectorError, SinkContext, SinkRecord, TopicPartition};
use highwater_net::http::StatusCode;
use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::Instrument as _;

use crate::client::{Client, Request, Response};
use crate::error;
use crate::manual::RecentRequest;
use crate::message::Message;
use crate::outage::Outage;
use crate::queue::{Batch, Queue};
use crate::response::ResponseOutcome;
use crate::retry::{Failures, ReceiverHealth, may_concern_record};
use crate::rotation::RotatingSigner;

/// The interval at which a waiting request checks whether it may be sent.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The pause of each retry slot while the receiver is down. It bounds the rate of retries, however
/// many records wait.
const DOWN_PAUSE: Duration = Duration::from_millis(250);

/// The number of failures after which a batch is split, if a record may be their cause.
const SPLIT_AFTER: u64 = 3;

/// The number of failures after which the notice of a gap is dropped, without other evidence.
const NOTICE_ATTEMPTS: u64 = 20;

/// Runs the deliveries of one task, within its limit on concurrent requests.
pub(crate) struct Engine {
    pub(crate) client: Arc<Client>,
    pub(crate) context: Arc<dyn SinkContext>,
    pub(crate) signer: RotatingSigner,
    /// One permit for each request in flight.
    slots: Semaphore,
    /// A retry also needs one of these, so that slow retries leave slots for new records.
    retry_slots: Semaphore,
    state: Mutex<EngineState>,
}

/// The queue, the running deliveries and the counters, which one lock protects.
pub(crate) struct EngineState {
    pub(crate) queue: Queue,
    /// The batches that are being delivered, keyed by a serial number that each delivery gets when
    /// it starts.
    pub(crate) deliveries: BTreeMap<u64, Delivery>,
    serial: u64,
    health: ReceiverHealth,
    pub(crate) outage: Outage,
    /// The time at which a failed request was last logged.
    last_logged_at: Option<Instant>,
    pub(crate) is_paused: bool,
    /// The time before which the task sends no request, as set by the latest `Retry-After` header.
    not_before: Instant,
    /// The time of the timer that ends the wait of a batch that is not full.
    wake_at: Option<Instant>,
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
    is_in_flight: bool,
    pub(crate) task: JoinHandle<()>,
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl EngineState {
    /// Returns the remaining time for which the receiver's `Retry-After` header forbids sending.
    pub(crate) fn requested_wait(&self) -> Duration {
        self.not_before.saturating_duration_since(Instant::now())
    }

    /// Returns true if a request for these partitions is in flight, or about to be sent for the
    /// first time.
    pub(crate) fn is_sending(&self, partitions: &[TopicPartition]) -> bool {
        let mut deliveries =
            self.deliveries.values().filter(|delivery| partitions.contains(&delivery.partition));
        deliveries
            .any(|delivery| delivery.is_in_flight || delivery.failing.is_none() && self.may_send())
    }

    /// Returns the number of deliveries that have not failed yet.
    fn first_attempts(&self) -> usize {
        self.deliveries.values().filter(|delivery| delivery.failing.is_none()).count()
    }

    fn may_send(&self) -> bool {
        !self.is_paused && self.failure.is_none() && self.requested_wait().is_zero()
    }
}

impl Engine {
    pub(crate) fn new(client: Arc<Client>, context: Arc<dyn SinkContext>) -> Arc<Self> {
        let state = EngineState {
            queue: Queue::new(client.settings.limits),
            deliveries: BTreeMap::new(),
            serial: 0,
            last_logged_at: None,
            health: ReceiverHealth::default(),
            is_paused: false,
            not_before: Instant::now(),
            wake_at: None,
            outage: Outage::default(),
            failure: None,
            delivered: 0,
            rejected: 0,
            retries: 0,
            consecutive_rejections: 0,
        };
        let requests = client.settings.limits.requests;
        let [slots, retry_slots] = [requests, (requests / 2).max(1)].map(Semaphore::new);
        let signer = RotatingSigner::new(client.settings.signer.clone());
        Arc::new(Self { client, context, signer, slots, retry_slots, state: Mutex::new(state) })
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, EngineState> {
        self.state.lock()
    }

    /// Applies `change` to the engine's state. Then starts a delivery for each batch that may be
    /// sent, up to the limit on concurrent requests. Deliveries that have failed do not count.
    pub(crate) fn change(self: &Arc<Self>, change: impl FnOnce(&mut EngineState)) {
        let mut state = self.state();
        change(&mut state);
        let now = Instant::now();
        while state.may_send()
            && state.first_attempts() < self.client.settings.limits.requests
            && let Some(batch) = state.queue.take(now)
        {
            state.serial += 1;
            let serial = state.serial;
            let partition = batch[0].record.from.clone();
            let task = tokio::spawn(Arc::clone(self).run(serial, batch).in_current_span());
            let delivery = Delivery { partition, failing: None, is_in_flight: false, task };
            state.deliveries.insert(serial, delivery);
        }

        if let Some(due) = state.queue.next_due(now)
            && state.wake_at.is_none_or(|wake_at| due < wake_at)
        {
            state.wake_at = Some(due);
            tokio::spawn(Self::wake(Arc::downgrade(self), due));
        }
    }

    /// Starts the deliveries whose wait ends at `due`, unless the task has ended by then.
    async fn wake(engine: Weak<Self>, due: Instant) {
        sleep_until(due).await;
        if let Some(engine) = engine.upgrade() {
            engine.change(|state| state.wake_at = None);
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

    /// Sends a batch until it is delivered, skipped, or returned to the queue to be split.
    async fn deliver(
        self: &Arc<Self>,
        serial: u64,
        batch: &[Arc<Message>],
    ) -> Result<(), ConnectorError> {
        let settings = &self.client.settings;
        let request = Arc::new(Request::new(batch, settings.is_batched()));
        let mut backoff = settings.backoff.clone();
        // A batch that was split continues from the earliest failure of its messages.
        let mut failures =
            Failures::new(batch.iter().map(|message| *message.failed.lock()).min().flatten());
        loop {
            let response = self.attempt(serial, &request, &mut failures).await;
            let is_exhausted = settings.max_attempts.is_some_and(|limit| failures.counted >= limit);
            // A record is suspected after repeated failures that count, or whose status can depend on a record.
            let is_suspect = failures.counted >= SPLIT_AFTER
                || failures.total >= SPLIT_AFTER
                    && !failures.lacks_path()
                    && response.attempt.status.is_some_and(may_concern_record);
            match (response.outcome, response.status, batch) {
                (ResponseOutcome::Delivered, ..) => {
                    let mut state = self.state();
                    state.delivered += batch.len();
                    state.consecutive_rejections = 0;
                }
                // The status warns of the gap in any case.
                _ if request.route.is_notice && self.should_drop_notice(&response, &failures) => {
                    let receiver = &settings.origin;
                    let cause = response.attempt.error;
                    tracing::warn!(
                        receiver,
                        cause,
                        "the receiver did not accept the notice of a gap"
                    );
                }
                (ResponseOutcome::Refused, Some(status), _) => {
                    return Err(error::refused(&settings.origin, status));
                }
                (ResponseOutcome::Rejected, Some(status), [message]) => {
                    self.reject(message, status).await?
                }
                (_, _, [message]) if is_exhausted && !request.route.is_notice => {
                    let count = failures.total;
                    let cause = response.attempt.error.unwrap_or_default();
                    let why = format!(
                        "was not accepted by {} at attempt {count}: {cause}",
                        settings.origin
                    );
                    self.report(&SinkRecord::raw(message.record.clone()), &why).await?;
                }
                // A batch of several messages is halved, to find the record at fault.
                (outcome, _, [_, _, ..])
                    if outcome == ResponseOutcome::Rejected || is_exhausted || is_suspect =>
                {
                    // The other half's success then shows that the receiver works.
                    batch.iter().for_each(|message| *message.failed.lock() = failures.since);
                    self.state().queue.split(batch);
                    return Ok(());
                }
                _ => {
                    self.postpone(serial, response.attempt);
                    sleep(backoff.next_delay()).await;
                    continue;
                }
            }
            self.state().queue.complete(batch);
            return Ok(());
        }
    }

    /// Returns true if the failure of a gap's notice suggests that the receiver lacks its path.
    fn should_drop_notice(&self, response: &Response, failures: &Failures) -> bool {
        if response.outcome != ResponseOutcome::Retry {
            // Some gateways answer an unknown path with 403. Only 401 concerns every request.
            return response.status != Some(StatusCode::UNAUTHORIZED);
        }
        // Failures count only while other requests succeed, which needs a second slot and other records to send.
        // The total number of attempts is therefore limited too.
        let is_bounded = response.status.is_some() || self.client.settings.limits.requests == 1;
        failures.counted >= SPLIT_AFTER || is_bounded && failures.total >= NOTICE_ATTEMPTS
    }

    /// Sends a request once, as soon as a slot is free and the task may send.
    async fn attempt(
        self: &Arc<Self>,
        serial: u64,
        request: &Arc<Request>,
        failures: &mut Failures,
    ) -> Response {
        let retry_slot =
            if failures.total > 0 { self.retry_slots.acquire().await.ok() } else { None };
        if retry_slot.is_some() && self.state().health.is_down() {
            sleep(DOWN_PAUSE).await;
        }

        let _slot = self.slots.acquire().await;
        while !self.begin_request(serial) {
            sleep(CHECK_INTERVAL).await;
        }

        let signer = self.signer.current(&*self.context).await;
        let sent = self.state().health.send();
        let mut response = self.client.send(request, &signer).await;
        self.context.note_attempt(response.attempt.clone(), RecentRequest::content(self, request));
        // Many receivers answer a wrong signature with 400, for which a good record would be skipped.
        if matches!(response.outcome, ResponseOutcome::Rejected | ResponseOutcome::Refused)
            && self.signer.has_replaced(&*self.context, &signer).await
        {
            return Response { outcome: ResponseOutcome::Retry, ..response };
        }

        // A receiver need not have the path of a notice.
        let is_not_found = response.outcome == ResponseOutcome::Refused
            && response.status == Some(StatusCode::NOT_FOUND)
            && !request.route.is_notice;
        let limit = self.client.settings.not_found_limit;
        if failures.awaits_path(is_not_found, Instant::now(), limit) {
            response.outcome = ResponseOutcome::Retry;
        }

        let mut state = self.state();
        match response.outcome {
            ResponseOutcome::Delivered => state.health.succeed(sent),
            ResponseOutcome::Retry => {
                state.health.fail(failures, sent, response.attempt.status);
                let requested = Instant::now() + response.retry_after.unwrap_or_default();
                state.not_before = state.not_before.max(requested);
            }
            ResponseOutcome::Rejected | ResponseOutcome::Refused => {}
        }
        response
    }

    /// Returns false if the task may not send now, or the delivery has been cancelled.
    fn begin_request(&self, serial: u64) -> bool {
        let mut state = self.state();
        let may_send = state.may_send();
        let Some(delivery) = state.deliveries.get_mut(&serial) else { return false };
        delivery.is_in_flight = may_send;
        may_send
    }

    /// Notes that a delivery waits for a retry, and starts another one in its place.
    fn postpone(self: &Arc<Self>, serial: u64, failed: Attempt) {
        let cause = failed.error.unwrap_or_default();
        self.change(|state| {
            state.retries += 1;
            if state
                .last_logged_at
                .is_none_or(|last_logged_at| last_logged_at.elapsed() >= LOG_INTERVAL)
            {
                state.last_logged_at = Some(Instant::now());
                let receiver = &self.client.settings.origin;
                let retries = state.retries;
                tracing::warn!(receiver, retries, cause, "a request failed and will be retried");
            }
            if let Some(Delivery { failing, is_in_flight, .. }) = state.deliveries.get_mut(&serial)
            {
                let since = failing.take().map_or_else(Timestamp::now, |(since, _)| since);
                (*failing, *is_in_flight) = (Some((since, cause)), false);
            }
        });
    }

    /// Reports a rejected record. Fails if too many records in a row were rejected.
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
