//! The HTTP transport to an instance, with TLS, proxy and gzip support.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connector::{AllowedPaths, Config, Problem};
use highwater_net::http::{client_builder, read_response};
use http::{Request, Response};

use crate::{keys, tls};

/// Idle timeout of pooled HTTP connections. It is short so that a request is not sent on a
/// connection that the server is closing. The outcome of such a request would be unknown.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a request received no response.
#[derive(Clone, Debug)]
pub enum Unanswered {
    /// The request was not sent, for this reason.
    Unsent(String),
    /// The connection failed, and the request may have arrived.
    Cut(String),
    /// The response exceeds the size limit.
    TooLarge,
}

/// A transport that sends a request to an instance once, without retries.
#[async_trait]
pub trait Transport: Send + Sync {
    /// Returns the response with its complete body, whatever its status. The caller applies the
    /// timeout.
    ///
    /// # Errors
    /// Fails if no complete response is received.
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Unanswered>;
}

/// The HTTP transport. It stores no cookies, so that requests do not share a ServiceNow session.
///
/// ServiceNow queues the requests of one session and can answer them with status 202 (support
/// article KB3047080).
pub(crate) struct Http {
    client: reqwest::Client,
    max_bytes: usize,
}

impl Http {
    pub(crate) fn new(config: &Config, allowed: &AllowedPaths) -> Result<Self, Problem> {
        let builder = client_builder(tls::client_config(config, allowed)?)
            .connect_timeout(config.millis(keys::CONNECT_TIMEOUT))
            .user_agent(config.text(keys::USER_AGENT).as_bytes())
            .gzip(true)
            .pool_idle_timeout(IDLE_TIMEOUT);
        let builder = proxy(config)?.into_iter().fold(builder, reqwest::ClientBuilder::proxy);
        let client =
            builder.build().map_err(|error| Problem::new(keys::USER_AGENT, causes(error)))?;
        Ok(Self { client, max_bytes: keys::count(config, keys::MAX_RESPONSE_BYTES) })
    }
}

fn proxy(config: &Config) -> Result<Option<reqwest::Proxy>, Problem> {
    let Some(url) = config.given(keys::PROXY_URL) else { return Ok(None) };
    let proxy =
        reqwest::Proxy::all(url).map_err(|error| Problem::new(keys::PROXY_URL, causes(error)))?;
    Ok(Some(match config.given(keys::PROXY_USERNAME) {
        Some(user) => proxy.basic_auth(user, config.text(keys::PROXY_PASSWORD)),
        None => proxy,
    }))
}

#[async_trait]
impl Transport for Http {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Unanswered> {
        let request = request.try_into().map_err(unanswered)?;
        let response = self.client.execute(request).await.map_err(unanswered)?;
        let response = read_response(response, self.max_bytes).await.map_err(unanswered)?;
        response.ok_or(Unanswered::TooLarge)
    }
}

fn unanswered(error: reqwest::Error) -> Unanswered {
    let is_unsent = error.is_connect() || error.is_builder();
    if is_unsent { Unanswered::Unsent(causes(error)) } else { Unanswered::Cut(causes(error)) }
}

/// Formats an error with its whole chain of causes, because only the root cause is specific.
fn causes(error: reqwest::Error) -> String {
    let error = error.without_url();
    highwater_net::http::causes(&error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
