//! The way to an instance: HTTP, with TLS, a proxy and gzip.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connector::{AllowedPaths, Config, Problem};
use highwater_net::http::{client_builder, read_response};
use http::{Request, Response};

use crate::{keys, tls};

/// A connection that the other side closes just as it is used leaves an unknown outcome, so none is kept for long.
const IDLE: Duration = Duration::from_secs(10);

/// Why a request has no answer.
#[derive(Clone, Debug)]
pub enum Unanswered {
    /// Nothing of it was sent, for this reason.
    Unsent(String),
    /// It may have arrived.
    Cut(String),
    /// The answer is above its bound.
    TooLarge,
}

/// Carries a request to an instance, once.
#[async_trait]
pub trait Transport: Send + Sync {
    /// The answer, whatever its status, with its whole body. The caller bounds the time.
    ///
    /// # Errors
    /// When there is none.
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Unanswered>;
}

/// It keeps no cookies: requests of one session queue up, and are answered 202 (KB3047080).
pub(crate) struct Http {
    client: reqwest::Client,
    max_bytes: usize,
}

impl Http {
    pub(crate) fn new(config: &Config, allowed: &AllowedPaths) -> Result<Self, Problem> {
        let builder = client_builder(tls::client_config(config, allowed)?)
            .connect_timeout(config.millis(keys::CONNECT_TIMEOUT))
            .user_agent(config.text(keys::USER_AGENT))
            .gzip(true)
            .pool_idle_timeout(IDLE);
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

/// Joins the whole chain, because only the root cause is specific.
fn causes(error: reqwest::Error) -> String {
    let error = error.without_url();
    highwater_net::http::causes(&error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
