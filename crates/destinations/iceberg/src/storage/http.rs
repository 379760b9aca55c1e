//! The HTTP client that carries every request of this crate, and checks its URL first.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use highwater_net::http::{Request, Response, causes, client_builder, read_response};
use highwater_net::tls::ClientConfig;
use highwater_net::{Backoff, Jitter};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, sleep_until};

use super::{MAX_READ_BYTES, too_large};
use crate::error::{Error, Result};

/// Many servers close an idle connection after 5 s, and a request sent at that moment would fail.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

/// The number of times that a throttled request is sent.
const THROTTLED_SENDS: usize = 6;
const FIRST_PAUSE: Duration = Duration::from_millis(200);
/// Limits `Retry-After`, because a signed request is valid for only five minutes.
const MAX_PAUSE: Duration = Duration::from_secs(120);

/// Waits for requests on the calling thread, which must not be running asynchronous tasks.
pub(crate) fn block_on<T>(requests: impl Future<Output = Result<T>>) -> Result<T> {
    // With a runtime of its own, a commit can finish while the server's runtime shuts down.
    static RUNTIME: LazyLock<Result<Runtime>> = LazyLock::new(|| {
        Ok(Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("iceberg-http")
            .enable_all()
            .build()?)
    });
    RUNTIME.as_ref().map_err(Error::clone)?.block_on(requests)
}

/// Checks a URL against the operator's allow-list. The error completes "the URL …".
pub(crate) type UrlCheck = Arc<dyn Fn(&reqwest::Url) -> Result<(), String> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct Http {
    client: reqwest::Client,
    check_url: UrlCheck,
    timeout: Duration,
    /// For each server that has throttled a request, the time until which no request is sent to it.
    pauses: Arc<Mutex<BTreeMap<String, Instant>>>,
}

impl Http {
    pub(crate) fn new(tls: ClientConfig, check_url: UrlCheck, timeout: Duration) -> Result<Self> {
        let client = client_builder(tls)
            .user_agent(concat!("highwater/", env!("CARGO_PKG_VERSION")))
            .pool_idle_timeout(IDLE_TIMEOUT)
            .timeout(timeout)
            .build()
            .map_err(|error| Error::Rejected(root_cause(error)))?;
        Ok(Self { client, check_url, timeout, pauses: Arc::default() })
    }

    /// Sends a request, and retries only while it is throttled, because it then had no effect. After
    /// [`Error::Rejected`], nothing was sent.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let server = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let mut backoff = Backoff::new(FIRST_PAUSE, MAX_PAUSE).with_jitter(Jitter::Half);
        let started = Instant::now();
        let pause = self.pauses.lock().get(&server).copied();
        if let Some(end) = pause.filter(|end| *end > started) {
            sleep_until(end).await;
        }

        let mut sends = 0;
        loop {
            let response = self.send_once(request.clone()).await?;
            sends += 1;
            let should_retry = is_throttled(&response);
            let backoff_delay = should_retry.then(|| backoff.next_delay());
            // The wait also precedes a failure, because a restarted task would not know of it.
            if let Some(pause) = retry_after(&response, jiff::Timestamp::now()).max(backoff_delay) {
                let end = Instant::now() + pause;
                self.pauses
                    .lock()
                    .entry(server.clone())
                    .and_modify(|it| *it = end.max(*it))
                    .or_insert(end);
                sleep_until(end).await;
            }

            if !should_retry || sends == THROTTLED_SENDS || started.elapsed() >= MAX_PAUSE {
                return Ok(response);
            }
        }
    }

    async fn send_once(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let request = reqwest::Request::try_from(request)
            .map_err(|error| Error::Rejected(root_cause(error)))?;
        let origin = request.url().origin().ascii_serialization();
        (self.check_url)(request.url())
            .map_err(|why| Error::Rejected(format!("the request to {origin} {why}")))?;
        let failed = |error: reqwest::Error| {
            Error::Unavailable(if error.is_timeout() {
                format!("{origin} did not respond within {} ms", self.timeout.as_millis())
            } else {
                format!("the request to {origin} failed: {}", root_cause(error))
            })
        };
        let response = self.client.execute(request).await.map_err(failed)?;
        read_response(response, MAX_READ_BYTES).await.map_err(failed)?.ok_or_else(too_large)
    }
}

impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http").finish_non_exhaustive()
    }
}

/// AWS throttles with status 400, and names the cause in a header or in the body.
pub(crate) fn is_throttled(response: &Response<Bytes>) -> bool {
    if response.status() != 400 {
        return response.status() == 429;
    }
    let header = response.headers().get("x-amzn-errortype").and_then(|kind| kind.to_str().ok());
    let body: serde_json::Value = serde_json::from_slice(response.body()).unwrap_or_default();
    let kinds = [header, body["__type"].as_str(), body["error"]["type"].as_str()];
    kinds.into_iter().flatten().any(|kind| kind.contains("Throttl"))
}

fn retry_after(response: &Response<Bytes>, now: jiff::Timestamp) -> Option<Duration> {
    let header = response.headers().get("retry-after").filter(|_| !response.status().is_success());
    let text = header?.to_str().ok()?.trim();
    let pause = text.parse().ok().map(Duration::from_secs).or_else(|| {
        let end = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        end.duration_since(now).try_into().ok()
    });
    Some(pause?.min(MAX_PAUSE))
}

fn root_cause(error: reqwest::Error) -> String {
    causes(&error.without_url()).last().map(ToString::to_string).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttling_is_read_from_the_type_of_an_error() {
        for (body, expected) in [
            (r#"{"__type": "ThrottlingException"}"#, true),
            (r#"{"error": {"type": "ThrottlingException"}}"#, true),
            (r#"{"error": {"message": "no table Throttles"}}"#, false),
        ] {
            let response = Response::builder().status(400).body(Bytes::from(body)).unwrap();
            assert_eq!(is_throttled(&response), expected, "{body}");
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_and_is_limited() {
        let dated = "Thu, 01 Jan 1970 00:00:09 GMT";
        for (text, seconds) in [("7", Some(7)), (dated, Some(9)), ("9999", Some(120)), ("-1", None)]
        {
            let response =
                Response::builder().status(503).header("Retry-After", text).body(Bytes::new());
            let pause = retry_after(&response.unwrap(), jiff::Timestamp::UNIX_EPOCH);
            assert_eq!(pause, seconds.map(Duration::from_secs), "{text}");
        }
    }
}
