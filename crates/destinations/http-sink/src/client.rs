//! The HTTP client that signs and sends the sink's requests.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use highwater_connector::{Attempt, AttemptContent, AttemptedRow, Problem};
use highwater_net::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use highwater_net::http::{HttpError, StatusCode, client_builder};
use jiff::Timestamp;
use percent_encoding::percent_decode_str;
use tokio::time::timeout;

use crate::encode::attempted_row;
use crate::error::status_text;
use crate::message::{Message, Route, hashed_id};
use crate::response::{ResponseOutcome, retry_after};
use crate::settings::{Settings, URL};
use crate::signature::Signer;

/// Maximum number of bytes read from a response body. A connection can be reused only after the
/// whole body is read.
const MAX_BODY_BYTES: usize = 64 << 10;
/// Header values shorter than this are not hidden in a response, because they match ordinary text.
const MIN_SECRET_BYTES: usize = 4;
const BODY_TIMEOUT: Duration = Duration::from_secs(1);

/// The time after which the client closes an idle connection. Many servers close idle connections
/// after 5 s, and a request sent at that moment would fail.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The number of a batch's rows that the list of attempts names.
const NAMED_ROWS: usize = 10;

/// A request's idempotency key and body, which stay the same when the request is retried.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) id: String,
    pub(crate) body: Bytes,
    pub(crate) records: usize,
    /// The rows of the first records.
    pub(crate) rows: Vec<AttemptedRow>,
    pub(crate) route: Route,
}

impl Request {
    pub(crate) fn new(messages: &[Arc<Message>], is_batched: bool) -> Self {
        let named = messages.iter().take(NAMED_ROWS);
        let rows = named.filter_map(|message| row_of(message)).collect();

        // A single message is sent as it is. A batch is a JSON array.
        if let ([message], false) = (messages, is_batched) {
            let Message { id, json, route, .. } = &**message;
            return Self {
                id: id.clone(),
                body: json.clone(),
                records: 1,
                rows,
                route: route.clone(),
            };
        }
        let items: Vec<&[u8]> = messages.iter().map(|message| &*message.json).collect();
        Self {
            id: hashed_id("batch", messages.iter().map(|message| message.id.as_bytes())),
            body: [b"[", items.join(&b',').as_slice(), b"]"].concat().into(),
            records: messages.len(),
            rows,
            // The queue puts only messages with the same route into a batch.
            route: messages.first().map(|first| first.route.clone()).unwrap_or_default(),
        }
    }

    /// Returns the request's content for the list of attempts.
    pub(crate) fn content(&self) -> AttemptContent {
        AttemptContent { rows: self.rows.clone(), body: self.body.clone(), repeater: None }
    }
}

fn row_of(message: &Message) -> Option<AttemptedRow> {
    let mut row = attempted_row(&message.record, message.masked_key.as_deref())?;
    // The record of a key change is an update, although its first request deletes the old key.
    if message.route.is_delete {
        row.operation = "delete";
    }
    Some(row)
}

/// The result of one request.
pub(crate) struct Response {
    pub(crate) outcome: ResponseOutcome,
    /// `None` if no response arrived.
    pub(crate) status: Option<StatusCode>,
    pub(crate) retry_after: Option<Duration>,
    /// The entry for the list of attempts. It has the response's body, which must not reach an error or the log.
    pub(crate) attempt: Attempt,
}

pub(crate) struct Client {
    http: reqwest::Client,
    pub(crate) settings: Arc<Settings>,
    /// The credentials that a response could echo, longest first.
    secrets: Vec<String>,
}

impl Client {
    pub(crate) fn new(settings: Settings) -> Result<Self, Problem> {
        let json = [(CONTENT_TYPE, HeaderValue::from_static("application/json"))];
        let http = client_builder(settings.tls.clone())
            .user_agent(concat!("highwater/", env!("CARGO_PKG_VERSION")))
            .default_headers(HeaderMap::from_iter(json))
            .default_headers(settings.headers.clone())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build()
            .map_err(|error| Problem::new(URL, format!("cannot be used: {}", cause(error))))?;
        Ok(Self { http, secrets: secrets(&settings), settings: Arc::new(settings) })
    }

    /// Sends the request once, without retrying.
    pub(crate) async fn send(&self, request: &Request, signer: &Signer) -> Response {
        self.send_within(request, signer, self.settings.timeout).await
    }

    /// Like [`Self::send`], with another `limit` on the wait for the response.
    pub(crate) async fn send_within(
        &self,
        request: &Request,
        signer: &Signer,
        limit: Duration,
    ) -> Response {
        let at = Timestamp::now();
        let began = Instant::now();
        let sent = self.exchange(request, signer, limit).await;
        let mut attempt = Attempt {
            at: format!("{at:.3}"),
            id: request.id.clone(),
            method: request.route.method(&self.settings).to_string(),
            records: request.records,
            status: sent.as_ref().ok().map(|response| response.status().as_u16()),
            error: sent.as_ref().err().cloned(),
            duration_ms: began.elapsed().as_millis().try_into().unwrap_or(u32::MAX),
            response: String::new(),
        };
        let Ok(response) = sent else {
            return Response {
                outcome: ResponseOutcome::Retry,
                status: None,
                retry_after: None,
                attempt,
            };
        };

        let status = response.status();
        let retry_after = retry_after(response.headers(), SystemTime::now());
        let outcome = match status.as_u16() {
            // A repeated delete finds its row gone.
            404 | 410 if attempt.method == "DELETE" && self.settings.has_key_in_delete_path() => {
                ResponseOutcome::Delivered
            }
            status => self.settings.statuses.outcome_of(status),
        };
        attempt.error = (outcome != ResponseOutcome::Delivered).then(|| status_text(status));
        attempt.response = self.body_text(response).await;
        Response { outcome, status: Some(status), retry_after, attempt }
    }

    async fn exchange(
        &self,
        Request { id, body, route, .. }: &Request,
        signer: &Signer,
        limit: Duration,
    ) -> Result<reqwest::Response, String> {
        let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let method = route.method(&self.settings);
        let url = route.url.as_ref().unwrap_or(&self.settings.url);
        let mut request = self.http.request(method, url.clone()).body(body.clone());
        // As text, a header's value would be limited to ASCII.
        request = request.header("webhook-id", id.as_bytes());
        request = request.header("idempotency-key", id.as_bytes());
        request = request.header("webhook-timestamp", timestamp);
        if let Some(signature) = signer.sign(id, timestamp, body) {
            request = request.header("webhook-signature", signature);
        }
        for (name, value) in &route.headers {
            request = request.header(*name, value.as_bytes());
        }
        let timed_out = |_| format!("no response within {} ms", limit.as_millis());
        timeout(limit, request.send()).await.map_err(timed_out)?.map_err(cause)
    }

    /// Reads as much of a body as the limits allow, and hides the credentials in it.
    async fn body_text(&self, mut response: reqwest::Response) -> String {
        let mut body = Vec::new();
        let read = async {
            while body.len() <= MAX_BODY_BYTES
                && let Ok(Some(chunk)) = response.chunk().await
            {
                body.extend_from_slice(&chunk);
            }
        };
        timeout(BODY_TIMEOUT, read).await.unwrap_or_default();
        let text = String::from_utf8_lossy(&body).into_owned();
        self.secrets.iter().fold(text, |text, secret| text.replace(secret, "********"))
    }
}

/// Returns each word of the extra headers, and the URL's login as it is sent.
fn secrets(Settings { url, headers, .. }: &Settings) -> Vec<String> {
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let mut secrets = Vec::new();
    if let Some(password) = url.password().map(decoded) {
        secrets.extend([
            BASE64_STANDARD.encode(format!("{}:{password}", decoded(url.username()))),
            password,
        ]);
    }
    for value in headers.values() {
        secrets.extend(String::from_utf8_lossy(value.as_bytes()).split(' ').map(str::to_owned));
    }
    secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
    secrets
}

/// Describes an error without the URL.
fn cause(error: reqwest::Error) -> String {
    match HttpError::from(error) {
        HttpError::Connect(cause) => format!("the connection failed: {cause}"),
        HttpError::Handshake(cause) | HttpError::Alert(cause) => format!("TLS failed: {cause}"),
        HttpError::Interrupted(cause) | HttpError::Body(cause) => format!("no response: {cause}"),
        HttpError::ConnectTimeout | HttpError::ResponseTimeout => "timed out".to_owned(),
    }
}
