//! Sends whole documents that another crate has built, through the webhook's own engine.
//!
//! A document is the whole JSON of one key, which each write replaces. The engine queues, sends and
//! retries the requests in its own tasks, and [`DocumentSender`] polls it until all are answered.
//!
//! `settings` has the keys that apply to documents. `context` gives the engine the worker's services, and
//! collects its rejections.

mod context;
mod settings;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_connector::{
    Attempt, AttemptContent, ConnectorError, LogRecord, SampleRow, SinkContext, TopicPartition,
    name_parts,
};
use highwater_net::http::percent_encode;
use jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, sleep};

use self::context::RejectionCollector;
pub use self::settings::{DOCUMENT_KEYS, DocumentSettings};
use crate::client::Client;
use crate::engine::{Engine, EngineState};
use crate::error;
use crate::manual::{self, ManualSender};
use crate::message::{Message, Route, hashed_id};
use crate::path::PathValues;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The time without any success after which failing requests end the attempt, so that the status shows
/// their cause.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the reason why the server must not contact a URL.
pub type UrlCheck = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// One document, or its removal.
pub struct DocumentWrite<'a> {
    /// The name and the text of each column of the key.
    pub key: Vec<(&'a str, String)>,
    /// The document's JSON. `None` deletes it.
    pub document: Option<&'a str>,
}

/// The requests that an operator causes. They fail only if a setting or the sample is invalid.
impl DocumentSettings {
    /// Sends the signed request that has no document.
    pub async fn send_test(&self, check_url: &UrlCheck) -> Result<Attempt, ConnectorError> {
        let settings = self.read(check_url).map_err(error::invalid)?;
        Ok(ManualSender::new(settings)?.send_test().await)
    }

    /// Sends a made-up row as a whole document.
    pub async fn send_sample(
        &self,
        check_url: &UrlCheck,
        sample: &SampleRow,
    ) -> Result<(Attempt, AttemptContent), ConnectorError> {
        let settings = self.read(check_url).map_err(error::invalid)?;
        manual::send_sample(settings, sample).await
    }
}

/// The requests of one task. Dropping it cancels them.
pub struct DocumentSender {
    engine: Arc<Engine>,
    rejections: Arc<RejectionCollector>,
    trail: TopicPartition,
    check_url: UrlCheck,
    /// The trail and the sender's start time. With `serial`, it gives each request its own idempotency
    /// key. A hash of the content would repeat when a document returns to an earlier content.
    id_seed: String,
    /// The number of messages built so far.
    serial: u64,
}

impl DocumentSender {
    /// Creates a sender without connecting.
    ///
    /// # Errors
    /// If a setting is invalid.
    pub fn new(
        settings: &DocumentSettings,
        trail: &str,
        context: Arc<dyn SinkContext>,
        check_url: UrlCheck,
    ) -> Result<Self, ConnectorError> {
        let client = settings.read(&check_url).and_then(Client::new).map_err(error::invalid)?;
        let rejections = Arc::new(RejectionCollector::new(context));
        Ok(Self {
            engine: Engine::new(Arc::new(client), rejections.clone()),
            rejections,
            trail: TopicPartition::new(trail, 0),
            check_url,
            id_seed: format!("{trail}/{}", Timestamp::now()),
            serial: 0,
        })
    }

    /// Sends writes with distinct keys, and waits until each is answered. `note_progress` is called after
    /// answers. Returns the reason for each rejected write, by its index in `writes`.
    ///
    /// # Errors
    /// If the receiver refuses the sink, or keeps failing. The sender must then be dropped.
    pub async fn send(
        &mut self,
        table: &str,
        writes: &[DocumentWrite<'_>],
        note_progress: &(dyn Fn() -> Result<(), ConnectorError> + Sync),
    ) -> Result<BTreeMap<usize, String>, ConnectorError> {
        let mut rejected = BTreeMap::new();
        let mut messages = Vec::new();
        for (index, write) in writes.iter().enumerate() {
            match self.message(table, index, write) {
                Ok(message) if message.route.deletes_collection => {
                    let subject = format!("a document of {table}");
                    let columns: Vec<_> = write.key.iter().map(|(name, _)| *name).collect();
                    let settings = &self.engine.client.settings;
                    return Err(error::deletes_collection(settings, &subject, &columns));
                }
                Ok(message) => messages.push(message),
                Err(why) if write.document.is_some() => {
                    rejected.insert(index, format!("it {why}"));
                }
                // A key that has no valid URL was never written, so there is nothing to delete.
                Err(_) => {}
            }
        }

        self.deliver(messages, note_progress).await?;
        for index in self.rejections.take() {
            let reason = "the receiver has rejected it, as highwater webhook attempts shows";
            rejected.insert(index, reason.to_owned());
        }
        Ok(rejected)
    }

    /// Queues the messages as the engine has room, and waits until all are answered.
    async fn deliver(
        &self,
        messages: Vec<Message>,
        note_progress: &(dyn Fn() -> Result<(), ConnectorError> + Sync),
    ) -> Result<(), ConnectorError> {
        let mut unqueued = messages.into_iter();
        let mut remaining = unqueued.len();
        let mut progressed_at = Instant::now();
        while remaining > 0 {
            self.engine.change(|state| {
                while !state.queue.is_full()
                    && let Some(message) = unqueued.next()
                {
                    state.queue.push(message);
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
        Ok(())
    }

    /// Fails if the engine has failed, a delivery has panicked, or the requests have stalled.
    fn check_health(
        &self,
        state: &EngineState,
        progressed_at: Instant,
    ) -> Result<(), ConnectorError> {
        if let Some(failure) = &state.failure {
            return Err(failure.clone());
        }
        // A delivery that ends normally removes itself first.
        if state.deliveries.values().any(|delivery| delivery.task.is_finished()) {
            return Err(error::panicked());
        }

        // The minimum is the request that has failed for the longest time.
        match state.deliveries.values().filter_map(|delivery| delivery.failing.as_ref()).min() {
            Some((_, cause)) if progressed_at.elapsed() >= STALL_TIMEOUT => {
                let origin = &self.engine.client.settings.origin;
                Err(error::unavailable(format!("a request to {origin} keeps failing: {cause}")))
            }
            _ => Ok(()),
        }
    }

    /// Builds the request of one write. The error is a predicate, such as "has no path".
    fn message(
        &mut self,
        table: &str,
        index: usize,
        write: &DocumentWrite<'_>,
    ) -> Result<Message, String> {
        let is_delete = write.document.is_none();
        let (base, path) = self.engine.client.settings.target(is_delete);
        // The key's JSON is built as text, which keeps its columns in order.
        let columns: Vec<_> = write
            .key
            .iter()
            .map(|(name, text)| format!("{}:{}", json!(name), json!(text)))
            .collect();
        let key = format!("{{{}}}", columns.join(","));
        let values = PathValues {
            topic: &self.trail.topic,
            table: name_parts(table),
            key: serde_json::from_str(&key).ok(),
        };
        let url = path.ok_or("has no path")?.url(base, &values)?;
        (self.check_url)(url.as_str()).map_err(|why| format!("has a URL that {why}"))?;
        let deletes_collection =
            is_delete && self.engine.client.settings.deletes_collection(values.key.as_ref());

        let operation = if is_delete { "delete" } else { "upsert" };
        let headers = vec![
            ("highwater-operation", operation.to_owned()),
            ("highwater-table", percent_encode(table)),
        ];
        self.serial += 1;
        Ok(Message {
            id: hashed_id("doc", [self.id_seed.as_bytes(), self.serial.to_be_bytes().as_slice()]),
            // The writes have distinct keys, so none waits for another.
            order_key: Some(self.serial),
            json: Bytes::copy_from_slice(write.document.unwrap_or("{}").as_bytes()),
            route: Route {
                is_delete,
                deletes_collection,
                is_notice: false,
                url: Some(url),
                headers,
            },
            masked_key: None,
            // The engine reports a rejection with this record, whose offset identifies the write.
            record: LogRecord {
                from: self.trail.clone(),
                offset: i64::try_from(index).unwrap_or(i64::MAX),
                timestamp: 0,
                key: None,
                value: None,
                headers: Vec::new(),
            },
            failed: Mutex::default(),
        })
    }
}

impl Drop for DocumentSender {
    fn drop(&mut self) {
        let mut state = self.engine.state();
        state.is_paused = true;
        state.deliveries.clear();
    }
}
