//! Sends JSON to OpenSearch or Meilisearch, and classifies the responses.
//!
//! A failed connection or a denial of access is an error at once. Any other status is a `Reply`,
//! which the caller inspects. Errors must not show a password or an unmarked row value, although a
//! server's message can quote both.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use highwater_connector::text::row_data;
use highwater_connector::{ConnectorError, ErrorKind, Problem};
use highwater_net::Backoff;
use highwater_net::http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use highwater_net::http::{self, HttpError, StatusCode};
use highwater_net::tls::rustls::RootCertStore;
use highwater_net::tls::{ClientTls, Verification, client_config};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{ERRORS, KEPT};
use crate::Result;
use crate::kind::{Access, PASSWORD};

pub use highwater_net::http::Method;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(2);
/// Meilisearch closes a connection after 5 idle seconds, which would fail a request sent at that
/// moment.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_RESPONSE_BYTES: usize = 128 << 20;
const MAX_MESSAGE_CHARS: usize = 400;
const MAX_BUSY_RETRIES: u32 = 6;

/// The body of a request.
pub enum Body {
    /// No body.
    Empty,
    /// One JSON value.
    Json(String),
    /// JSON values, each followed by a line break.
    Lines(String),
}

impl From<Value> for Body {
    fn from(value: Value) -> Self {
        Self::Json(value.to_string())
    }
}

/// A server's description of an error. Its message can quote a document.
#[derive(Clone, Debug, Default)]
pub struct Cause {
    /// The server's code, such as `index_not_found`. Empty if it gave none.
    pub code: String,
    /// The server's sentence.
    pub message: String,
}

impl Cause {
    /// Reads the error object of either server, or of a gateway in front of it.
    pub fn of(error: &Value) -> Self {
        let message = error["reason"].as_str().or(error["message"].as_str()).or(error.as_str());
        Self {
            code: error["code"].as_str().or(error["type"].as_str()).unwrap_or_default().to_owned(),
            message: message.unwrap_or_default().to_owned(),
        }
    }

    /// Returns a text for an error message.
    pub fn summary(&self) -> String {
        let message: String = self.message.chars().take(MAX_MESSAGE_CHARS).collect();
        format!("{} {}", self.code, row_data(&message)).trim().to_owned()
    }
}

/// A response with any status other than a denial of access.
pub struct Reply {
    status: StatusCode,
    body: Bytes,
    /// The start of a sentence that names the server and the request.
    subject: String,
    /// The password of the request, which some gateways quote in their errors.
    password: Option<String>,
}

impl Reply {
    /// Returns true if the server has accepted the request.
    pub fn is_success(&self) -> bool {
        self.status.is_success()
    }

    /// Returns true if the request itself is invalid, so that a retry cannot help.
    pub fn is_bad_request(&self) -> bool {
        self.status == StatusCode::BAD_REQUEST
    }

    /// Returns true if the request exceeds the server's limit, or the response exceeds Highwater's.
    pub fn is_too_large(&self) -> bool {
        self.status == StatusCode::PAYLOAD_TOO_LARGE
    }

    /// Returns the error in the body.
    pub fn cause(&self) -> Cause {
        let body: Value = serde_json::from_slice(&self.body).unwrap_or_default();
        Cause::of(body.get("error").unwrap_or(&body))
    }

    /// Returns the error for a response that the caller cannot handle.
    pub fn failure(&self) -> ConnectorError {
        // The summary truncates the message, after which a part of the password would not be found.
        let Cause { code, message } = self.cause();
        let cause =
            Cause { code: self.without_password(&code), message: self.without_password(&message) };
        let what = format!("{} with {} {}", self.subject, self.status, cause.summary());
        ERRORS.interrupted(what.trim_end())
    }

    fn without_password(&self, text: &str) -> String {
        match self.password.as_deref() {
            None | Some("") => text.to_owned(),
            Some(password) => text.replace(password, "(hidden)"),
        }
    }

    /// Parses the body.
    ///
    /// # Errors
    /// If the request has failed, or the body has another form.
    pub fn parse<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        if !self.is_success() {
            return Err(self.failure());
        }
        // The parser's message could quote a document.
        serde_json::from_slice(&self.body)
            .map_err(|_| ERRORS.interrupted(format!("{} with an unexpected body", self.subject)))
    }

    /// Parses the body, or returns `None` if the server lacks the index or document.
    ///
    /// # Errors
    /// As for [`Self::parse`].
    pub fn parse_if_found<'a, T: Deserialize<'a>>(&'a self) -> Result<Option<T>> {
        // A proxy's page proves nothing about the server's data.
        let is_json = self.body.starts_with(b"{");
        if self.status == StatusCode::NOT_FOUND && is_json {
            return Ok(None);
        }
        self.parse().map(Some)
    }
}

/// The HTTP API of one server. It connects when it is first used.
pub struct Api {
    product: &'static str,
    access: Access,
    authorization: Option<HeaderValue>,
    /// The connection pool. `None` before the first request, and after it has been discarded.
    client: Mutex<Option<reqwest::Client>>,
}

impl Clone for Api {
    // Connections belong to the runtime that has opened them, so a clone gets its own.
    fn clone(&self) -> Self {
        Self {
            product: self.product,
            access: self.access.clone(),
            authorization: self.authorization.clone(),
            client: Mutex::default(),
        }
    }
}

impl Api {
    /// Describes a server. `authorization` is the value of that header.
    ///
    /// # Errors
    /// If a header cannot carry the value.
    pub fn new(
        product: &'static str,
        access: Access,
        authorization: Option<String>,
    ) -> Result<Self, Problem> {
        let mut authorization = authorization
            .map(|text| HeaderValue::from_bytes(text.as_bytes()))
            .transpose()
            .map_err(|_| Problem::new(PASSWORD, "must not contain control characters"))?;
        if let Some(value) = &mut authorization {
            value.set_sensitive(true);
        }
        Ok(Self { product, access, authorization, client: Mutex::default() })
    }

    /// Sends a GET request.
    ///
    /// # Errors
    /// As for [`Self::send`].
    pub async fn get(&self, path: &str) -> Result<Reply> {
        self.send(Method::GET, path, Body::Empty).await
    }

    /// Sends a request that must succeed, and parses its response.
    ///
    /// # Errors
    /// As for [`Self::send`] and [`Reply::parse`].
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Body,
    ) -> Result<T> {
        self.send(method, path, body).await?.parse()
    }

    /// Sends a request, and repeats it a few times while the server is too busy to accept it.
    ///
    /// # Errors
    /// If no response arrives, or the server denies access.
    pub async fn send(&self, method: Method, path: &str, body: Body) -> Result<Reply> {
        let body = match body {
            Body::Empty => None,
            Body::Json(text) => Some(("application/json", Bytes::from(text))),
            Body::Lines(text) => Some(("application/x-ndjson", Bytes::from(text))),
        };

        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
        loop {
            let reply = self.exchange(&method, path, body.clone()).await?;
            match reply.status {
                StatusCode::TOO_MANY_REQUESTS if backoff.attempts() < MAX_BUSY_RETRIES => {
                    backoff.wait().await;
                }
                // OpenSearch also answers 403 for a read-only index, which is no denial of access.
                StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN
                    if reply.cause().code != "cluster_block_exception" =>
                {
                    return Err(access_denied(reply.failure().what));
                }
                _ => return Ok(reply),
            }
        }
    }

    /// Sends one request. `body` has the content type and the content.
    async fn exchange(
        &self,
        method: &Method,
        path: &str,
        body: Option<(&'static str, Bytes)>,
    ) -> Result<Reply> {
        let url = self.access.http_url();
        let mut request = self.client()?.request(method.clone(), format!("{url}{path}"));
        if let Some(value) = &self.authorization {
            request = request.header(AUTHORIZATION, value.clone());
        }
        let has_body = body.is_some();
        if let Some((content_type, bytes)) = body {
            request = request.header(CONTENT_TYPE, content_type).body(bytes);
        }

        let response = request.send().await.map_err(|error| self.transport_error(error))?;
        let response = http::read_response(response, MAX_RESPONSE_BYTES).await;
        let (status, body) = match response.map_err(|error| self.transport_error(error))? {
            Some(response) => (response.status(), response.into_body()),
            // The response exceeds the limit. As for a request that is too large, the caller must
            // ask for less.
            None => (StatusCode::PAYLOAD_TOO_LARGE, Bytes::new()),
        };
        // Meilisearch can reject a request before it has read the body. It then keeps the
        // connection open, but answers no further request on it, so the pool is discarded.
        if has_body && !status.is_success() {
            *self.pool() = None;
        }

        let subject = format!("{} at {url} answered {method} {}", self.product, route(path));
        Ok(Reply { status, body, subject, password: self.access.password.clone() })
    }

    fn pool(&self) -> MutexGuard<'_, Option<reqwest::Client>> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn client(&self) -> Result<reqwest::Client> {
        if let Some(client) = &*self.pool() {
            return Ok(client.clone());
        }

        let tls = match self.access.tls.as_ref().map(ClientTls::config) {
            Some(config) => config,
            // The builder needs TLS settings even for an `http` URL. These trust no server.
            None => client_config(Verification::Full(RootCertStore::empty()), None)
                .map_err(|error| error.to_string()),
        };
        let client = http::client_builder(tls.map_err(|reason| ERRORS.interrupted(reason))?)
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(RESPONSE_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build()
            .map_err(|error| self.transport_error(error))?;
        Ok(self.pool().insert(client).clone())
    }

    fn transport_error(&self, error: reqwest::Error) -> ConnectorError {
        const TLS_ADVICE: &str = "check that the server uses TLS, and that store.tls.ca has the \
                                  authority of its certificate";
        const ADVICE: &str = "check that the server runs at this URL";

        let (reason, advice) = match HttpError::from(error) {
            HttpError::Handshake(reason) | HttpError::Alert(reason) => (reason, TLS_ADVICE),
            HttpError::Connect(reason)
            | HttpError::Interrupted(reason)
            | HttpError::Body(reason) => (reason, ADVICE),
            HttpError::ConnectTimeout | HttpError::ResponseTimeout => {
                ("timed out".to_owned(), ADVICE)
            }
        };
        let url = self.access.http_url();
        let what = format!("{} at {url} did not answer: {reason}", self.product);
        ConnectorError { remedy: advice.into(), ..ERRORS.interrupted(what) }
    }
}

/// Returns the error for a rejected login or a missing privilege.
pub fn access_denied(what: String) -> ConnectorError {
    let remedy = "correct the destination's password or API key, or grant the missing privilege";
    let error = ConnectorError::again(super::ACCESS_DENIED, ErrorKind::Sink, what).keeping(KEPT);
    ConnectorError { remedy: remedy.into(), ..error }
}

/// Returns the first three segments of a path, for messages. The rest can have a row's key.
fn route(path: &str) -> &str {
    let path = path.split_once('?').map_or(path, |(path, _)| path);
    path.match_indices('/').nth(3).map_or(path, |(at, _)| &path[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply(status: u16, body: &'static str) -> Reply {
        let status = StatusCode::from_u16(status).unwrap();
        Reply { status, body: body.into(), subject: "it answered".to_owned(), password: None }
    }

    #[test]
    fn a_route_has_no_document_id() {
        assert_eq!(route("/indexes/a/documents/secret?fields=b"), "/indexes/a/documents");
        assert_eq!(route("/a/_bulk?require_alias=true"), "/a/_bulk");
    }

    #[test]
    fn only_the_server_can_say_that_something_is_missing() {
        let missing = reply(404, r#"{"code":"index_not_found","type":"invalid_request"}"#);
        assert_eq!(missing.cause().code, "index_not_found");
        assert_eq!(missing.parse_if_found::<Value>().unwrap(), None);
        assert!(reply(404, "<html>").parse_if_found::<Value>().is_err());
    }

    #[test]
    fn no_part_of_a_quoted_password_is_shown() {
        let message = format!("{}hush-hush", "x".repeat(MAX_MESSAGE_CHARS - 4));
        let body = serde_json::json!({ "message": message }).to_string().into();
        let reply = Reply { body, password: Some("hush-hush".to_owned()), ..reply(502, "") };
        let what = reply.failure().what;
        assert!(what.contains("xxx") && !what.contains("hush"), "{what}");
    }

    #[test]
    fn an_unexpected_body_is_not_quoted() {
        let error = reply(200, r#""secret""#).parse::<u8>().unwrap_err();
        assert_eq!(error.what, "it answered with an unexpected body");
    }
}
