//! Sends authenticated requests to a REST catalog.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_net::http::header::{AUTHORIZATION, CONTENT_TYPE};
use highwater_net::http::{Method, Request, StatusCode};
use highwater_net::{Backoff, Jitter};
use http::HeaderMap;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::login::{AccessToken, Login, is_transient};
use crate::error::{Error, Result};
use crate::storage::{Http, S3, block_on, is_throttled};

/// Short failures are retried here. After a longer one, the worker restarts the task.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3);
const FIRST_BACKOFF: Duration = Duration::from_millis(200);
const MAX_MESSAGE_CHARS: usize = 400;

pub(super) struct RestClient {
    http: Http,
    login: Login,
    headers: HeaderMap,
    signer: Arc<S3>,
    token: Mutex<Option<AccessToken>>,
}

/// A response that is not a transient failure.
pub(super) struct Reply {
    pub(super) status: StatusCode,
    body: Result<Bytes>,
}

impl Reply {
    /// Returns the body, or the error of a rejected request.
    pub(super) fn success(self) -> Result<Bytes> {
        self.body
    }

    /// Adds advice to the error of a rejected request.
    pub(super) fn with_hint(mut self, hint: &str) -> Self {
        if let Err(Error::Rejected(what)) = &mut self.body {
            *what += &format!("; {hint}");
        }
        self
    }

    pub(super) fn json<T: DeserializeOwned>(self) -> Result<T> {
        // The parser's message could quote storage credentials from the response.
        let unexpected =
            |_| Error::Rejected("the response is not that of an Iceberg REST catalog".to_owned());
        serde_json::from_slice(&self.body?).map_err(unexpected)
    }
}

impl RestClient {
    pub(super) fn new(http: Http, login: Login, headers: HeaderMap, signer: Arc<S3>) -> Self {
        Self { http, login, headers, signer, token: Mutex::default() }
    }

    pub(super) fn is_signed(&self) -> bool {
        matches!(self.login, Login::SigV4 { .. })
    }

    /// Sends a request that is safe to repeat.
    pub(super) fn send(&self, method: &Method, url: &str, body: Option<&Value>) -> Result<Reply> {
        let started = Instant::now();
        let mut backoff = Backoff::new(FIRST_BACKOFF, RETRY_TIMEOUT).with_jitter(Jitter::Half);
        loop {
            match self.send_once(method, url, body) {
                Err(Error::Unavailable(_)) if started.elapsed() < RETRY_TIMEOUT => {
                    std::thread::sleep(backoff.next_delay())
                }
                outcome => return outcome,
            }
        }
    }

    /// Sends a request, and repeats it only if the catalog rejects an OAuth2 token.
    pub(super) fn send_once(
        &self,
        method: &Method,
        url: &str,
        body: Option<&Value>,
    ) -> Result<Reply> {
        let reply = self.exchange(method, url, body)?;
        // Iceberg uses 419 for an expired token. `take` discards the cached token, so that a new one is fetched.
        if matches!(reply.status.as_u16(), 401 | 419) && self.token.lock().take().is_some() {
            return self.exchange(method, url, body);
        }
        Ok(reply)
    }

    fn exchange(&self, method: &Method, url: &str, body: Option<&Value>) -> Result<Reply> {
        let mut request =
            Request::builder().method(method).uri(url).header(CONTENT_TYPE, "application/json");
        let mut secret = self.bearer_token()?;
        if let Some(token) = &secret {
            request = request.header(AUTHORIZATION, format!("Bearer {token}").into_bytes());
        }

        let mut request = request.body(body.map(Value::to_string).unwrap_or_default().into())?;
        request.headers_mut().extend(self.headers.clone());
        if let Login::SigV4 { service } = &self.login {
            request = block_on(self.signer.sign(service, request))?;
            let token = request.headers().get("x-amz-security-token");
            secret = token.and_then(|token| token.to_str().ok()).map(str::to_owned);
        }

        let response = block_on(self.http.send(request))?;
        let status = response.status();
        if status.is_success() {
            return Ok(Reply { status, body: Ok(response.into_body()) });
        }

        let mut what = format!("the catalog responded to {method} {url} with {status}");
        let headers =
            self.headers.values().filter(|value| value.is_sensitive() && !value.is_empty());
        let secrets = headers.filter_map(|value| value.to_str().ok()).chain(secret.as_deref());
        if let Some(message) = error_message(response.body(), secrets) {
            what += &format!(": {message}");
        }
        if is_transient(status) || is_throttled(&response) {
            return Err(Error::Unavailable(what));
        }
        Ok(Reply { status, body: Err(Error::Rejected(what)) })
    }

    fn bearer_token(&self) -> Result<Option<String>> {
        match &self.login {
            Login::Anonymous | Login::SigV4 { .. } => Ok(None),
            Login::Token(token) => Ok(Some(token.clone())),
            Login::OAuth2(oauth2) => {
                let mut cached = self.token.lock();
                if cached.as_ref().is_none_or(|token| token.renew_at <= Instant::now()) {
                    *cached = Some(oauth2.fetch_token(&self.http)?);
                }
                Ok(cached.as_ref().map(|token| token.value.clone()))
            }
        }
    }
}

/// Returns the first line of the catalog's explanation, without the request's secret.
fn error_message<'a>(body: &[u8], secrets: impl Iterator<Item = &'a str>) -> Option<String> {
    let body: Value = serde_json::from_slice(body).ok()?;
    let message = body["error"]["message"].as_str().or(body["message"].as_str())?;
    let message =
        secrets.fold(message.to_owned(), |message, secret| message.replace(secret, "[hidden]"));
    Some(message.chars().take_while(|next| !next.is_control()).take(MAX_MESSAGE_CHARS).collect())
}
