//! The request that a transport sends, and its entry in the list of attempts.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_connector::{Attempt, AttemptContent, AttemptedRow, SinkContext};
use jiff::Timestamp;

use crate::addressing::Route;
use crate::encode::attempted_row;
use crate::message::{Message, hashed_id};
use crate::transport::{Limits, Outcome, Transport};

/// The number of a batch's rows that the list of attempts names.
const NAMED_ROWS: usize = 10;

/// One or more events with the same address. A retry has the same ids and the same body.
#[derive(Clone)]
pub struct Request {
    /// The idempotency key of the whole request. Without batches, it is that of the event.
    pub id: String,
    /// The JSON of the event, or a JSON array of the events if the limits allow batches.
    pub body: Bytes,
    /// The events, in the order in which they must arrive.
    pub events: Vec<Event>,
    /// The address, and the kind of the request.
    pub route: Route,
    /// The reason for which the request is sent.
    pub purpose: Purpose,
    /// The rows of the first events.
    rows: Vec<AttemptedRow>,
}

/// One message of a request.
#[derive(Clone)]
pub struct Event {
    /// The idempotency key, which is the same after a retry or a restart.
    pub id: String,
    /// The event's part of [`Request::body`].
    pub json: Bytes,
}

/// The reason for a request. An operator waits for the answer to all but [`Self::Delivery`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// A task delivers records.
    Delivery,
    /// A dead letter or a recent request is sent again, out of order.
    Replay,
    /// The row is made up.
    Sample,
    /// The event has no row, and only tests the receiver.
    Test,
}

/// The result of sending a request once.
pub(crate) struct Sent {
    pub(crate) outcome: Outcome,
    pub(crate) retry_after: Duration,
    /// It has the receiver's text, which must not reach an error or the log.
    pub(crate) attempt: Attempt,
}

impl Request {
    pub(crate) fn new(messages: &[Arc<Message>], limits: Limits, purpose: Purpose) -> Self {
        let named = messages.iter().take(NAMED_ROWS);
        let rows = named.filter_map(|message| row_of(message)).collect();
        // The queue puts only messages with the same address into a batch.
        let route = messages.first().map(|first| first.route.clone()).unwrap_or_default();
        let events = messages.iter().map(|it| Event { id: it.id.clone(), json: it.json.clone() });
        Self { rows, route, ..Self::of_events(events.collect(), limits, purpose) }
    }

    /// Creates a request for the configured target.
    pub(crate) fn of_events(mut events: Vec<Event>, limits: Limits, purpose: Purpose) -> Self {
        let (id, body) = match events.as_slice() {
            [event] if !limits.is_batched() => (event.id.clone(), event.json.clone()),
            _ => {
                let id = hashed_id("batch", events.iter().map(|event| event.id.as_bytes()));
                (id, join_events(&mut events))
            }
        };
        Self { id, body, events, route: Route::default(), purpose, rows: Vec::new() }
    }

    /// Returns the request's content for the list of attempts.
    pub(crate) fn content(&self) -> AttemptContent {
        AttemptContent { rows: self.rows.clone(), body: self.body.clone(), repeater: None }
    }

    /// Sends the request once.
    pub(crate) async fn send(
        &self,
        transport: &dyn Transport,
        context: Option<&dyn SinkContext>,
    ) -> Sent {
        let at = Timestamp::now();
        let began = Instant::now();
        let response = transport.send(self, context).await;
        let latency = response.latency.unwrap_or_else(|| began.elapsed());

        let attempt = Attempt {
            at: format!("{at:.3}"),
            id: self.id.clone(),
            method: response.method,
            records: if self.purpose == Purpose::Test { 0 } else { self.events.len() },
            status: response.status,
            error: (response.outcome != Outcome::Accepted).then_some(response.error),
            duration_ms: latency.as_millis().try_into().unwrap_or(u32::MAX),
            response: response.text,
        };
        Sent { outcome: response.outcome, retry_after: response.retry_after, attempt }
    }
}

/// Returns the events as a JSON array, and makes each a slice of it. The list of attempts keeps recent
/// requests, which would otherwise hold their JSON twice.
fn join_events(events: &mut [Event]) -> Bytes {
    let items: Vec<&[u8]> = events.iter().map(|event| &*event.json).collect();
    let array = Bytes::from([b"[", items.join(&b',').as_slice(), b"]"].concat());

    let mut start = 1;
    for event in events {
        let end = start + event.json.len();
        event.json = array.slice(start..end);
        start = end + 1;
    }
    array
}

fn row_of(message: &Message) -> Option<AttemptedRow> {
    let mut row = attempted_row(&message.record, message.masked_key.as_deref())?;
    // The record of a key change is an update, although its first request deletes the old key.
    if message.route.is_delete {
        row.operation = "delete";
    }
    Some(row)
}
