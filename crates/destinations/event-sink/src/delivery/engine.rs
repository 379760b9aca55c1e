//! Delivers batches of records in the background and retries failed requests. A batch that is
//! rejected or keeps failing is split repeatedly, to find the record that causes it. [`OnRefusal`] says
//! what follows for that record, unless it is skipped.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_connector::{
    Attempt, ConnectorError, SinkContext, SinkOffsets, SinkProgress, SinkRecord, TopicPartition,
};
use jiff::Timestamp;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::Instrument as _;

use super::outage::{Outage, Requests};
use super::queue::{Batch, Queue};
use super::recent::RecentRequest;
use crate::encode::decode;
use crate::error;
use crate::message::Message;
use crate::request::{Purpose, Request, Sent};
use crate::retry::{Failures, ReceiverHealth};
use crate::transport::{Cause, Failure, Limits, Outcome, RetryPolicy, Transport};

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

/// The time for which a request fails while others succeed, before its table stops.
const STOP_AFTER: Duration = Duration::from_secs(10);

/// The most unanswered messages of a page that are postponed without proof that the receiver works.
const MAX_UNPROVEN: usize = 16;

/// The consequence of a record that the receiver refuses while it accepts others.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnRefusal {
    /// A failing request is retried in the queue, and a rejection ends the task.
    Wait,
    /// The request is retried, and the task moves its table into a lane.
    StopTable,
    /// A failing request ends, because the sender of its page retries it later.
    Postpone,
}

/// A message that the receiver refuses, which the task or the sender of its page must see to.
pub(crate) struct Refusal {
    pub(crate) message: Arc<Message>,
    pub(crate) error: ConnectorError,
    /// Whether the message is a bad record, as opposed to one whose request keeps failing.
    pub(crate) is_rejection: bool,
}

/// Runs the deliveries of one task, within its limit on concurrent requests.
pub(crate) struct Engine {
    pub(super) transport: Arc<dyn Transport>,
    pub(crate) context: Arc<dyn SinkContext>,
    /// Whether an operator may send a recent request again.
    pub(super) allows_repeats: bool,
    on_refusal: OnRefusal,
    limits: Limits,
    policy: RetryPolicy,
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
    deliveries: BTreeMap<u64, Delivery>,
    serial: u64,
    health: ReceiverHealth,
    outage: Outage,
    /// The time at which a failed request was last logged.
    last_logged_at: Option<Instant>,
    pub(crate) is_paused: bool,
    /// The time before which the task sends no request, as the receiver has requested.
    not_before: Instant,
    /// The time of the timer that ends the wait of a batch that is not full.
    wake_at: Option<Instant>,
    /// The error that ends the task.
    pub(crate) failure: Option<ConnectorError>,
    pub(crate) delivered: usize,
    pub(crate) rejected: u64,
    pub(crate) retries: u64,
    pub(crate) refusals: Vec<Refusal>,
    /// The records that were skipped since the last success. A retried one counts once.
    rejected_in_a_row: HashSet<String>,
}

/// The delivery of one batch. Dropping it cancels its request.
struct Delivery {
    first: Arc<Message>,
    /// The time at which the current request first failed, and the cause of its latest failure.
    /// `None` if the request has not failed.
    failing: Option<(Timestamp, String)>,
    is_in_flight: bool,
    task: JoinHandle<()>,
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl EngineState {
    /// Returns the remaining time for which the receiver forbids sending.
    pub(crate) fn requested_wait(&self) -> Duration {
        self.not_before.saturating_duration_since(Instant::now())
    }

    /// Returns true if a request for these partitions is in flight, or about to be sent for the
    /// first time.
    pub(crate) fn is_sending(&self, partitions: &[TopicPartition]) -> bool {
        let mut deliveries =
            self.deliveries.values().filter(|it| partitions.contains(&it.first.record.from));
        deliveries
            .any(|delivery| delivery.is_in_flight || delivery.failing.is_none() && self.may_send())
    }

    /// Returns the error that ends the task, if there is one.
    pub(crate) fn fatal_error(&self) -> Option<ConnectorError> {
        // A delivery that ends normally removes itself first.
        let has_panicked = self.deliveries.values().any(|delivery| delivery.task.is_finished());
        self.failure.clone().or_else(|| has_panicked.then(error::panicked))
    }

    /// Returns the first failure's time and the latest cause, of the request that has failed for longest.
    /// The status of a stopped table reports the requests in its lane.
    pub(crate) fn oldest_failure(&self) -> Option<&(Timestamp, String)> {
        let deliveries = self.deliveries.values().filter(|it| it.first.lane.get().is_none());
        deliveries.filter_map(|delivery| delivery.failing.as_ref()).min()
    }

    /// Returns true if a stopped table's next record may enter its lane. Once no request in the lane
    /// fails, the lane must become empty, so that the table can continue.
    pub(crate) fn lane_has_room(&self, partition: &TopicPartition, table: &str) -> bool {
        let mut failing = self.deliveries.values().filter(|it| it.failing.is_some());
        self.queue.lane_has_room(partition, table)
            && failing.any(|it| it.first.lane.get().is_some_and(|lane| lane == table))
    }

    /// Queues a record's messages. It has none if the rules or the mode exclude it.
    pub(crate) fn enqueue(&mut self, messages: Vec<Message>, lane: Option<&str>) {
        if messages.is_empty() {
            self.outage.note_left_out();
        }
        for message in messages {
            match lane {
                Some(table) => self.queue.push_to_lane(message, table),
                None => self.queue.push(message),
            }
        }
    }

    /// Returns the part of the `accepted` records that the receiver has confirmed.
    pub(crate) fn progress(&mut self, accepted: &SinkOffsets) -> SinkProgress {
        let requests = Requests {
            is_failing: self.oldest_failure().is_some(),
            answered: self.delivered as u64 + self.rejected,
            waiting: self.queue.len(),
        };
        self.outage.progress(self.queue.durable(accepted), &requests)
    }

    /// Drops the messages of these partitions, and cancels their requests.
    pub(crate) fn close(&mut self, partitions: &[TopicPartition]) {
        self.queue.close(partitions);
        self.deliveries.retain(|_, delivery| !partitions.contains(&delivery.first.record.from));
        self.refusals.retain(|refusal| !partitions.contains(&refusal.message.record.from));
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
    pub(crate) fn new(
        transport: Arc<dyn Transport>,
        context: Arc<dyn SinkContext>,
        allows_repeats: bool,
        on_refusal: OnRefusal,
    ) -> Arc<Self> {
        let limits = transport.limits();
        let state = EngineState {
            queue: Queue::new(limits),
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
            refusals: Vec::new(),
            rejected_in_a_row: HashSet::new(),
        };
        Arc::new(Self {
            policy: transport.retry_policy(),
            transport,
            context,
            allows_repeats,
            on_refusal,
            limits,
            slots: Semaphore::new(limits.requests),
            retry_slots: Semaphore::new((limits.requests / 2).max(1)),
            state: Mutex::new(state),
        })
    }

    /// Cancels all requests, and starts no further one.
    pub(crate) fn cancel(&self) {
        let mut state = self.state();
        state.is_paused = true;
        state.deliveries.clear();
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
        // Until the task has stopped a rejected table, its further messages would be rejected too.
        let awaits_task =
            state.refusals.iter().any(|it| it.is_rejection && it.message.lane.get().is_none());
        while !awaits_task
            && state.may_send()
            && state.first_attempts() < self.limits.requests
            && let Some(batch) = state.queue.take(now)
        {
            state.serial += 1;
            let serial = state.serial;
            let first = Arc::clone(&batch[0]);
            let task = tokio::spawn(Arc::clone(self).run(serial, batch).in_current_span());
            let delivery = Delivery { first, failing: None, is_in_flight: false, task };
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
        let request = Arc::new(Request::new(batch, self.limits, Purpose::Delivery));
        let is_notice = request.route.is_notice;
        let receiver = self.transport.receiver();
        let mut backoff = self.policy.backoff.clone();
        // A batch that was split continues from the earliest failure of its messages.
        let mut failures =
            Failures::new(batch.iter().map(|message| *message.failed.lock()).min().flatten());
        let began = Instant::now();
        loop {
            let (outcome, attempt) = self.attempt(serial, &request, &mut failures).await;
            let cause = attempt.error.unwrap_or_default();
            let is_exhausted =
                self.policy.max_attempts.is_some_and(|limit| failures.counted >= limit);
            // A record is suspected after repeated failures that count, or whose cause can depend on a record.
            let is_suspect = failures.counted >= SPLIT_AFTER
                || failures.total >= SPLIT_AFTER
                    && !failures.lacks_target()
                    && outcome.cause().is_some_and(Cause::may_concern_record);
            let is_settled = match (outcome, batch) {
                (Outcome::Accepted, _) => {
                    let mut state = self.state();
                    state.delivered += batch.len();
                    state.rejected_in_a_row.clear();
                    true
                }
                // The status warns of the gap in any case.
                _ if is_notice && self.should_drop_notice(outcome, &failures) => {
                    tracing::warn!(
                        receiver,
                        cause,
                        "the receiver did not accept the notice of a gap"
                    );
                    true
                }
                (Outcome::Refused(_), _) => {
                    let failure = Failure::Refused { status: attempt.status };
                    let what = format!("{receiver} answered {cause}");
                    return Err(self.transport.error(failure, what));
                }
                (Outcome::Rejected(_), [message]) => self.reject(message, &cause).await?,
                (_, [message]) if is_exhausted && !is_notice => {
                    let count = failures.total;
                    let why = format!("was not accepted by {receiver} at attempt {count}: {cause}");
                    self.skip(message, &why).await?
                }
                // A batch of several messages is halved, to find the record at fault.
                (_, [_, _, ..])
                    if matches!(outcome, Outcome::Rejected(_)) || is_exhausted || is_suspect =>
                {
                    // The other half's success then shows that the receiver works.
                    batch.iter().for_each(|message| *message.failed.lock() = failures.since);
                    self.state().queue.split(batch);
                    return Ok(());
                }
                (_, [message]) if is_suspect && !is_notice => {
                    self.suspect(message, &cause, (outcome, &failures), began)
                }
                _ => false,
            };
            if is_settled {
                self.state().queue.complete(batch);
                return Ok(());
            }
            self.postpone(serial, cause);
            sleep(backoff.next_delay()).await;
        }
    }

    /// Handles a message that keeps failing. Returns true if its delivery ends.
    fn suspect(
        &self,
        message: &Arc<Message>,
        cause: &str,
        (outcome, failures): (Outcome, &Failures),
        began: Instant,
    ) -> bool {
        let is_proven = failures.counted >= SPLIT_AFTER;
        let is_refused = match self.on_refusal {
            OnRefusal::Wait => false,
            OnRefusal::StopTable => {
                is_proven && began.elapsed() >= STOP_AFTER && self.can_stop_table(message)
            }
            // The next page, which could prove that the receiver works, follows only after this one.
            OnRefusal::Postpone => {
                is_proven
                    || matches!(outcome.cause(), Some(Cause::Other(_)))
                        && self.state().queue.len() <= MAX_UNPROVEN
            }
        };
        if !is_refused {
            return false;
        }

        let is_postponed = self.on_refusal == OnRefusal::Postpone;
        let request = if is_postponed { "its request" } else { &error::describe(&message.record) };
        let what = format!("{request} keeps failing at {}: {cause}", self.transport.receiver());
        self.refuse(message, self.transport.error(Failure::Unavailable, what), false);
        is_postponed
    }

    /// Returns true for a change in a trail, where its table can wait.
    fn can_stop_table(&self, Message { record, .. }: &Message) -> bool {
        self.on_refusal == OnRefusal::StopTable
            && decode(record).is_some_and(|change| {
                change.table.is_some() && change.server() == Some(&*record.from.topic)
            })
    }

    fn refuse(&self, message: &Arc<Message>, error: ConnectorError, is_rejection: bool) {
        let mut state = self.state();
        state.refusals.retain(|earlier| !Arc::ptr_eq(&earlier.message, message));
        state.refusals.push(Refusal { message: Arc::clone(message), error, is_rejection });
        // The task stops the table when the worker next calls it.
        if self.on_refusal == OnRefusal::StopTable && message.lane.get().is_none() {
            self.context.request_commit();
        }
    }

    /// Returns true if the failure of a gap's notice suggests that the receiver lacks its address.
    fn should_drop_notice(&self, outcome: Outcome, failures: &Failures) -> bool {
        let Outcome::Retry(cause) = outcome else {
            // Some gateways report an unknown address as forbidden. Only a failed login concerns every request.
            return outcome.cause() != Some(Cause::Login);
        };
        // Failures count only while other requests succeed, which needs a second slot and other records to send.
        // The total number of attempts is therefore limited too.
        let is_bounded = cause != Cause::NoAnswer || self.limits.requests == 1;
        failures.counted >= SPLIT_AFTER || is_bounded && failures.total >= NOTICE_ATTEMPTS
    }

    /// Sends a request once, as soon as a slot is free and the task may send.
    async fn attempt(
        self: &Arc<Self>,
        serial: u64,
        request: &Arc<Request>,
        failures: &mut Failures,
    ) -> (Outcome, Attempt) {
        let retry_slot =
            if failures.total > 0 { self.retry_slots.acquire().await.ok() } else { None };
        if retry_slot.is_some() && self.state().health.is_down() {
            sleep(DOWN_PAUSE).await;
        }

        let _slot = self.slots.acquire().await;
        while !self.begin_request(serial) {
            sleep(CHECK_INTERVAL).await;
        }

        let start = self.state().health.send();
        let Sent { mut outcome, retry_after, attempt } =
            request.send(&*self.transport, Some(&*self.context)).await;
        self.context.note_attempt(attempt.clone(), RecentRequest::content(self, request));
        // Such a failure says nothing about the receiver or the record, so it does not count.
        if outcome == Outcome::Retry(Cause::StaleSecret) {
            return (outcome, attempt);
        }

        // A receiver need not have the address of a notice.
        let is_missing =
            outcome == Outcome::Refused(Cause::MissingTarget) && !request.route.is_notice;
        if failures.awaits_target(is_missing, Instant::now(), self.policy.missing_target_limit) {
            outcome = Outcome::Retry(Cause::MissingTarget);
        }

        let mut state = self.state();
        match outcome {
            Outcome::Accepted => state.health.succeed(start),
            Outcome::Retry(cause) => {
                state.health.fail(failures, start, cause);
                state.not_before = state.not_before.max(Instant::now() + retry_after);
            }
            Outcome::Rejected(_) | Outcome::Refused(_) => {}
        }
        (outcome, attempt)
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
    fn postpone(self: &Arc<Self>, serial: u64, cause: String) {
        self.change(|state| {
            state.retries += 1;
            if state
                .last_logged_at
                .is_none_or(|last_logged_at| last_logged_at.elapsed() >= LOG_INTERVAL)
            {
                state.last_logged_at = Some(Instant::now());
                let receiver = self.transport.receiver();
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

    /// Skips a rejected record as [`Self::skip`] does. Fails if too many records in a row were skipped.
    async fn reject(&self, message: &Arc<Message>, cause: &str) -> Result<bool, ConnectorError> {
        let receiver = self.transport.receiver();
        // A page's message has a new id at each retry, but its address belongs to it alone.
        let address = message.route.address.target.as_deref();
        let name =
            address.filter(|_| self.on_refusal == OnRefusal::Postpone).unwrap_or(&message.id);
        if let Some(limit) = self.policy.max_rejections {
            let mut state = self.state();
            state.rejected_in_a_row.insert(name.to_owned());
            let count = state.rejected_in_a_row.len() as u64;
            if count > limit {
                let what = format!(
                    "{receiver} rejected {count} records in a row, the last with {cause}, so the cause \
                     is probably not in the records"
                );
                return Err(self.transport.error(Failure::RejectsAll, what));
            }
        }

        let is_skipped =
            self.skip(message, &format!("was rejected by {receiver} with {cause}")).await?;
        if !is_skipped {
            self.state().rejected_in_a_row.remove(name);
        }
        Ok(is_skipped)
    }

    /// Skips a bad record if that is tolerated. Returns false if its table stops instead.
    async fn skip(&self, message: &Arc<Message>, why: &str) -> Result<bool, ConnectorError> {
        let Err(error) = self.report(&SinkRecord::raw(message.record.clone()), why).await else {
            return Ok(true);
        };
        // Any other error is a failure of the dead-letter topic.
        let is_own = error.code == self.transport.error(Failure::BadRecord, String::new()).code;
        if !is_own || !self.can_stop_table(message) {
            return Err(error);
        }
        self.refuse(message, error, true);
        Ok(false)
    }

    /// Applies `errors.tolerance` to a record that cannot be delivered.
    pub(crate) async fn report(
        &self,
        record: &SinkRecord,
        why: &str,
    ) -> Result<(), ConnectorError> {
        let error = error::bad_record(&*self.transport, &record.original, why);
        self.context.report(record, error).await?;
        self.state().rejected += 1;
        Ok(())
    }
}
