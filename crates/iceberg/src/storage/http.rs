//! The HTTP client that carries every request of this crate, and checks its URL first.

use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use highwater_net::http::{Request, Response, causes, client_builder, read_response};
use highwater_net::tls::ClientConfig;
use tokio::runtime::{Builder, Runtime};

use super::{MAX_READ_BYTES, too_large};
use crate::error::{Error, Result};

/// Many servers close an idle connection after 5 s, and a request sent at that moment would fail.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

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
}

impl Http {
    pub(crate) fn new(tls: ClientConfig, check_url: UrlCheck, timeout: Duration) -> Result<Self> {
        let client = client_builder(tls)
            .user_agent(concat!("highwater/", env!("CARGO_PKG_VERSION")))
            .pool_idle_timeout(IDLE_TIMEOUT)
            .timeout(timeout)
            .build()
            .map_err(|error| Error::Rejected(root_cause(error)))?;
        Ok(Self { client, check_url, timeout })
    }

    /// Sends a request once. After [`Error::Rejected`], nothing was sent.
    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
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

fn root_cause(error: reqwest::Error) -> String {
    causes(&error.without_url()).last().map(ToString::to_string).unwrap_or_default()
}

/// Normalizes a URL to which paths are appended. The result is safe to print.
pub(crate) fn base_url(text: &str) -> Result<String, &'static str> {
    let url = reqwest::Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or("must begin with https:// or http://")?;
    if url.authority().contains('@') || url.query().or(url.fragment()).is_some() {
        return Err("must not have a user, password, query or fragment");
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}
