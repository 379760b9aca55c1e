//! Combines requests that are waiting at the same time into one request to ServiceNow's Batch API.
//!
//! The Batch API runs the remaining requests even if one fails. This cannot reorder writes, because
//! a batch never contains two records that must stay in order.

use std::sync::Arc;

use base64::prelude::*;
use bytes::Bytes;
use http::{Method, Response};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::answer::{Answer, Fault, malformed_response};
use crate::call::{Call, JSON};
use crate::client::{Client, RequestPermit};
use crate::error::Error;

/// Maximum body size of a request in a batch, in bytes, so that 100 requests stay below the Batch
/// API's 5 MB limit. Larger requests are sent alone.
const MAX_BATCHED_BODY_BYTES: usize = 32 << 10;

type QueuedCall = (Call, oneshot::Sender<Result<Answer, Fault>>);

pub(super) struct Batcher {
    client: Arc<Client>,
    size: usize,
    items: mpsc::Sender<QueuedCall>,
    /// The background task that groups requests into batches. Dropping it also aborts the batches
    /// in flight.
    _gatherer: JoinSet<()>,
}

impl Batcher {
    pub(super) fn start(client: Arc<Client>, size: usize, in_flight: usize) -> Self {
        let (items, waiting) = mpsc::channel(size * in_flight);
        let mut gatherer = JoinSet::new();
        gatherer.spawn(gather(Arc::clone(&client), waiting, size));
        Self { client, size, items, _gatherer: gatherer }
    }

    /// Sends a request once, without retries. If possible, the request is combined with others in
    /// one Batch API call.
    pub(super) async fn ask(&self, call: &Call) -> Result<Answer, Fault> {
        if self.size == 1 || call.body.len() > MAX_BATCHED_BODY_BYTES {
            return self.client.ask(call).await;
        }
        let (answer, answered) = oneshot::channel();
        // If the send fails, the reply channel is dropped too, which the next line reports.
        let _ = self.items.send((call.clone(), answer)).await;
        answered.await.unwrap_or(Err(Fault::Fatal(Error::Panicked)))
    }
}

async fn gather(client: Arc<Client>, mut waiting: mpsc::Receiver<QueuedCall>, size: usize) {
    let mut running_batches = JoinSet::new();
    while let Some(first) = waiting.recv().await {
        // Requests accumulate during the wait for a permit, and then form one batch.
        let permit = client.acquire_permit().await;
        let items = [first].into_iter().chain(std::iter::from_fn(|| waiting.try_recv().ok()));
        // A request whose caller is gone belongs to a partition that has moved to another task.
        let items = items.filter(|(_, answer)| !answer.is_closed()).take(size).collect();
        running_batches.spawn(send(Arc::clone(&client), permit, items));
        // Discard the handles of finished batches.
        while running_batches.try_join_next().is_some() {}
    }
}

async fn send(client: Arc<Client>, permit: RequestPermit, items: Vec<QueuedCall>) {
    let (calls, waiting): (Vec<_>, Vec<_>) = items.into_iter().unzip();
    let outcomes = match &calls[..] {
        [] => return,
        [alone] => vec![client.send_with_permit(&permit, alone).await],
        _ => {
            let body = body(client.send_with_permit(&permit, &batch(&calls)).await);
            let credential = client.last_credential().await;
            let outcome =
                |id| client.classify(item(body.as_ref().map_err(Fault::clone)?, id)?, &credential);
            (0..calls.len()).map(outcome).collect()
        }
    };
    waiting.into_iter().zip(outcomes).for_each(|(answer, outcome)| drop(answer.send(outcome)));
}

fn batch(calls: &[Call]) -> Call {
    let headers = ["Accept", "Content-Type"].map(|name| json!({ "name": name, "value": JSON }));
    let request = |(id, Call { method, target, body }): (usize, &Call)| {
        let id = id.to_string();
        let body = BASE64_STANDARD.encode(body);
        json!({ "id": id, "method": method.as_str(), "url": target, "headers": headers, "body": body })
    };
    let requests: Value = calls.iter().enumerate().map(request).collect();
    Call::new(Method::POST, "v1/batch")
        .with_body(json!({ "batch_request_id": "1", "rest_requests": requests }))
}

fn body(outcome: Result<Answer, Fault>) -> Result<Value, Fault> {
    match outcome {
        // The batch itself was rejected, which says nothing about its rows.
        Err(Fault::Refused(refusal)) => Err(Fault::Fatal(Error::Refused(refusal))),
        outcome => serde_json::from_slice(&outcome?.body).map_err(|_| malformed_response()),
    }
}

/// Extracts the response to one request from a batch response.
pub(crate) fn item(body: &Value, id: usize) -> Result<Response<Bytes>, Fault> {
    let id = id.to_string();
    let list = |name: &str| body[name].as_array().into_iter().flatten();
    match list("serviced_requests").find(|item| item["id"] == id) {
        Some(item) => response(item).ok_or_else(malformed_response),
        None if list("unserviced_requests").any(|other| *other == id) => {
            Err(Fault::NotDone("the batch timed out before this request was processed".to_owned()))
        }
        None => Err(malformed_response()),
    }
}

fn response(item: &Value) -> Option<Response<Bytes>> {
    let mut response =
        Response::builder().status(u16::try_from(item["status_code"].as_u64()?).ok()?);
    for header in item["headers"].as_array().into_iter().flatten() {
        response = response.header(header["name"].as_str()?, header["value"].as_str()?.as_bytes());
    }
    response
        .body(BASE64_STANDARD.decode(item["body"].as_str().unwrap_or_default()).ok()?.into())
        .ok()
}
