//! Sends messages that another crate has built, one page at a time.
//!
//! The engine queues, sends and retries the requests in its own tasks, and [`PageSender`] polls it until
//! all are answered.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_connector::{ConnectorError, LogRecord, SinkContext, TopicPartition};
use tokio::time::{Instant, sleep};

use super::engine::{Engine, EngineState, OnRefusal};
use super::rejections::RejectionCollector;
use crate::addressing::Route;
use crate::message::{Content, Message};
use crate::transport::{Failure, Transport};

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The time without any success after which failing requests end the attempt, so that the status shows
/// their cause.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A message that belongs to no record.
pub struct PageMessage {
    /// The number by which the caller knows the message. It must be unique within the page.
    pub index: usize,
    /// The idempotency key.
    pub id: String,
    /// The body.
    pub json: Bytes,
    /// The address, and the kind of the request.
    pub route: Route,
}

/// A message that the receiver has not accepted.
pub struct PageRefusal {
    /// The message's [`PageMessage::index`].
    pub index: usize,
    /// The cause, without any value of the message.
    pub reason: String,
    /// Whether the message may be good, so that the caller must send it again later.
    pub is_postponed: bool,
}

/// The requests of a task that keeps its own position. Dropping it cancels them.
pub struct PageSender {
    engine: Arc<Engine>,
    rejections: Arc<RejectionCollector>,
}

impl PageSender {
    /// Creates a sender without connecting.
    pub fn new(transport: Arc<dyn Transport>, context: Arc<dyn SinkContext>) -> Self {
        let rejections = Arc::new(RejectionCollector::new(context));
        // A repeated request could overwrite what a later page has sent.
        let allows_repeats = false;
        let engine =
            Engine::new(transport, rejections.clone(), allows_repeats, OnRefusal::Postpone);
        Self { engine, rejections }
    }

    /// Sends the messages in any order, and waits until each is answered. `note_progress` is called after
    /// answers. Returns the messages that were rejected, or that failed while others may succeed.
    ///
    /// # Errors
    /// If the receiver refuses a request, or keeps failing. The sender must then be dropped.
    pub async fn send(
        &mut self,
        page: Vec<PageMessage>,
        note_progress: &(dyn Fn() -> Result<(), ConnectorError> + Sync),
    ) -> Result<Vec<PageRefusal>, ConnectorError> {
        let mut unqueued = page.into_iter();
        let mut remaining = unqueued.len();
        let mut progressed_at = Instant::now();
        while remaining > 0 {
            self.engine.change(|state| {
                while !state.queue.is_full()
                    && let Some(message) = unqueued.next()
                {
                    state.queue.push(message.into_queued());
                }
            });
            sleep(POLL_INTERVAL).await;

            let state = self.engine.state();
            let unanswered = unqueued.len() + state.queue.len();
            if unanswered < remaining {
                note_progress()?;
            }
            // A wait that the receiver has requested is not a stall.
            if unanswered < remaining || !state.requested_wait().is_zero() {
                progressed_at = Instant::now();
            }
            remaining = unanswered;
            self.check_health(&state, progressed_at)?;
        }

        let mut refusals = Vec::new();
        for index in self.rejections.take() {
            let reason = "the receiver has rejected it, as highwater webhook attempts shows";
            refusals.push(PageRefusal { index, reason: reason.to_owned(), is_postponed: false });
        }
        for refusal in self.engine.state().refusals.drain(..) {
            let index = usize::try_from(refusal.message.record.offset).unwrap_or(usize::MAX);
            refusals.push(PageRefusal { index, reason: refusal.error.what, is_postponed: true });
        }
        Ok(refusals)
    }

    /// Fails if the engine has failed, or the requests have stalled.
    fn check_health(
        &self,
        state: &EngineState,
        progressed_at: Instant,
    ) -> Result<(), ConnectorError> {
        if let Some(failure) = state.fatal_error() {
            return Err(failure);
        }
        match state.oldest_failure() {
            Some((_, cause)) if progressed_at.elapsed() >= STALL_TIMEOUT => {
                let transport = &self.engine.transport;
                let what = format!("a request to {} keeps failing: {cause}", transport.receiver());
                Err(transport.error(Failure::Unavailable, what))
            }
            _ => Ok(()),
        }
    }
}

impl Drop for PageSender {
    fn drop(&mut self) {
        self.engine.cancel();
    }
}

impl PageMessage {
    fn into_queued(self) -> Message {
        // The engine reports a rejection with this record, whose offset identifies the message.
        let placeholder = LogRecord {
            from: TopicPartition::new("page", 0),
            offset: i64::try_from(self.index).unwrap_or(i64::MAX),
            timestamp: 0,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let content = Content { id: self.id, json: self.json, masked_key: None };
        // The order keys are distinct, so no message waits for another.
        let order_key = Some(self.index as u64);
        Message { route: self.route, ..Message::new(content, &placeholder, order_key) }
    }
}
