//! The webhook's transport: an HTTP client that signs a request and sends it once.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use highwater_connector::{ConnectorError, Problem, SinkContext};
use highwater_event_sink::{
    Cause, Failure, Limits, Outcome, Purpose, Request, Response, RetryPolicy, Transport,
    invalid_setting,
};
use highwater_net::http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use highwater_net::http::{HttpError, client_builder};
use percent_encoding::percent_decode_str;
use reqwest::{Method, Url};
use tokio::time::timeout;

use crate::error::{self, status_text};
use crate::response::retry_after;
use crate::rotation::RotatingSigner;
use crate::routes::OPERATION_HEADER;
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

/// The longest wait for the response to an operator's request, because the REST request waits too.
const MAX_MANUAL_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Client {
    http: reqwest::Client,
    settings: Settings,
    signer: RotatingSigner,
    /// The credentials that a response could echo, longest first.
    secrets: Vec<String>,
}

impl Client {
    pub(crate) fn new(settings: Settings) -> Result<Arc<Self>, ConnectorError> {
        let json = [(CONTENT_TYPE, HeaderValue::from_static("application/json"))];
        let http = client_builder(settings.tls.clone())
            .user_agent(concat!("highwater/", env!("CARGO_PKG_VERSION")))
            .default_headers(HeaderMap::from_iter(json))
            .default_headers(settings.headers.clone())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .build()
            .map_err(|error| Problem::new(URL, format!("cannot be used: {}", cause(error))))
            .map_err(invalid_setting)?;
        let secrets = secrets(&settings.routes.url, &settings.headers);
        let signer = RotatingSigner::new(settings.signer.clone());
        Ok(Arc::new(Self { http, settings, signer, secrets }))
    }

    async fn send_signed(&self, request: &Request, signer: &Signer) -> Response {
        let Settings { routes, statuses, .. } = &self.settings;
        let method = routes.method(&request.route);
        let began = Instant::now();
        let response = match self.exchange(method.clone(), request, signer).await {
            Ok(response) => response,
            Err(why) => {
                let failed = Response::failed(Outcome::Retry(Cause::NoAnswer), why);
                let latency = Some(began.elapsed());
                return Response { method: method.to_string(), latency, ..failed };
            }
        };
        let latency = began.elapsed();

        let status = response.status();
        let outcome = match status.as_u16() {
            // A repeated delete finds its row gone.
            404 | 410 if method == Method::DELETE && routes.has_key_in_delete_path() => {
                Outcome::Accepted
            }
            status => statuses.outcome_of(status),
        };
        Response {
            outcome,
            retry_after: retry_after(response.headers(), SystemTime::now()).unwrap_or_default(),
            error: status_text(status),
            method: method.to_string(),
            status: Some(status.as_u16()),
            text: self.body_text(response).await,
            latency: Some(latency),
        }
    }

    async fn exchange(
        &self,
        method: Method,
        Request { id, body, route, purpose, .. }: &Request,
        signer: &Signer,
    ) -> Result<reqwest::Response, String> {
        let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let mut request = match &route.address.target {
            Some(url) => self.http.request(method, url),
            None => self.http.request(method, self.settings.routes.url.clone()),
        };
        request = request.body(body.clone());
        // As text, a header's value would be limited to ASCII.
        request = request.header("webhook-id", id.as_bytes());
        request = request.header("idempotency-key", id.as_bytes());
        request = request.header("webhook-timestamp", timestamp);
        if let Some(signature) = signer.sign(id, timestamp, body) {
            request = request.header("webhook-signature", signature);
        }
        for (name, value) in &route.address.attributes {
            request = request.header(*name, value.as_bytes());
        }
        request = match purpose {
            Purpose::Delivery => request,
            Purpose::Replay => request.header("highwater-replay", "true"),
            Purpose::Sample => request.header("highwater-sample", "true"),
            Purpose::Test => request.header(OPERATION_HEADER, "test"),
        };

        let mut limit = self.settings.timeout;
        if *purpose != Purpose::Delivery {
            limit = limit.min(MAX_MANUAL_TIMEOUT);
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

#[async_trait]
impl Transport for Client {
    fn receiver(&self) -> &str {
        &self.settings.routes.origin
    }

    fn limits(&self) -> Limits {
        self.settings.limits
    }

    fn retry_policy(&self) -> RetryPolicy {
        self.settings.retry_policy.clone()
    }

    async fn send(&self, request: &Request, context: Option<&dyn SinkContext>) -> Response {
        let Some(context) = context else {
            return self.send_signed(request, &self.settings.signer).await;
        };

        let signer = self.signer.current(context).await;
        let mut response = self.send_signed(request, &signer).await;
        // Many receivers answer a wrong signature with 400, for which a good record would be skipped.
        if matches!(response.outcome, Outcome::Rejected(_) | Outcome::Refused(_))
            && self.signer.has_replaced(context, &signer).await
        {
            response.outcome = Outcome::Retry(Cause::StaleSecret);
        }
        response
    }

    fn error(&self, failure: Failure, what: String) -> ConnectorError {
        error::of_failure(failure, what)
    }
}

/// Returns each word of the extra headers, and the URL's login as it is sent.
fn secrets(url: &Url, headers: &HeaderMap) -> Vec<String> {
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
