//! The HTTP client that signs and sends the sink's requests.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use highwater_connector::Problem;
use highwater_net::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use highwater_net::http::{HttpError, StatusCode, client_builder, read_response};
use tokio::time::timeout;

use crate::message::{Message, hashed};
use crate::response::retry_after;
use crate::settings::{Body, Settings, URL};

/// Maximum number of bytes read from a response body. The body is read only so that the connection
/// can be reused.
const MAX_BODY_BYTES: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(1);

/// The time after which the client closes an idle connection. Many servers close idle connections
/// after 5 s, and a request sent at that moment would fail.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// A request's idempotency key and body, which stay the same when the request is retried.
pub(crate) struct Request {
    id: String,
    body: Bytes,
}

impl Request {
    pub(crate) fn new(messages: &[Arc<Message>], body: Body) -> Self {
        if let ([message], Body::Value | Body::Record) = (messages, body) {
            return Self { id: message.id.clone(), body: message.json.clone() };
        }
        let items: Vec<&[u8]> = messages.iter().map(|message| &*message.json).collect();
        Self {
            id: hashed("batch", messages.iter().map(|message| message.id.as_bytes())),
            body: [b"[", items.join(&b',').as_slice(), b"]"].concat().into(),
        }
    }
}

/// A response's status and `Retry-After` delay. The body is discarded, because it could contain
/// secrets or row data from the request.
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) retry_after: Option<Duration>,
}

pub(crate) struct Client {
    http: reqwest::Client,
    pub(crate) settings: Settings,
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
        Ok(Self { http, settings })
    }

    /// Sends the request once, without retrying. If no response arrives, returns a message that
    /// gives the cause.
    pub(crate) async fn post(&self, Request { id, body }: &Request) -> Result<Response, String> {
        let Settings { url, signer, timeout: limit, .. } = &self.settings;
        let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let mut request = self.http.post(url.clone()).body(body.clone());
        request = request.header("webhook-id", id).header("idempotency-key", id);
        request = request.header("webhook-timestamp", timestamp);
        if let Some(signature) = signer.sign(id, timestamp, body) {
            request = request.header("webhook-signature", signature);
        }
        let late = |_| format!("no response within {} ms", limit.as_millis());
        let response = timeout(*limit, request.send()).await.map_err(late)?.map_err(cause)?;
        let status = response.status();
        let retry_after = retry_after(response.headers(), SystemTime::now());
        drop(timeout(BODY_TIMEOUT, read_response(response, MAX_BODY_BYTES)).await);
        Ok(Response { status, retry_after })
    }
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
