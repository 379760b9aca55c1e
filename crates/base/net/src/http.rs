//! HTTP/1.1 clients built on `reqwest`.
//!
//! `reqwest` changes every request in two ways. It adds `Accept: */*` if there is no `Accept`
//! header. It also resolves the path segments `.` and `..`, even if they are percent-encoded.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
pub use http::{Method, Request, Response, StatusCode, Uri, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tower::util::MapResponseLayer;

use crate::tls::{self, ClientConfig, Verification, rustls};

/// Percent-encodes all but the unreserved characters of RFC 3986, for a path segment, a query
/// parameter or a form field.
pub fn percent_encode(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Returns a builder for a client that follows no redirects, never retries, ignores proxy
/// environment variables and does not ask for compression.
pub fn client_builder(tls: ClientConfig) -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(reqwest::redirect::Policy::none())
        .retry(reqwest::retry::never())
        .no_proxy()
        .no_gzip()
}

/// Reads a whole response. Returns `None` if its body is longer than `limit` bytes.
///
/// # Errors
/// If the connection fails before the end of the body.
pub async fn read_response(
    mut response: reqwest::Response,
    limit: usize,
) -> reqwest::Result<Option<Response<Bytes>>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > limit {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(Response::from(response).map(|_| body.into())))
}

/// Normalizes a URL to which paths are appended. The result is safe to print.
///
/// # Errors
/// Returns the rest of a sentence that begins with the URL's name.
pub fn base_url(text: &str) -> Result<String, &'static str> {
    let url = reqwest::Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or("must begin with https:// or http://")?;
    if url.authority().contains('@') || url.query().or(url.fragment()).is_some() {
        return Err("must not have a user, password, query or fragment");
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

/// Iterates over an error and its causes, outermost first.
pub fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// The reason that [`Client::send`] got no complete response. A variant's string describes the root
/// cause, and never contains the URL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HttpError {
    /// The URL is invalid, or name resolution or the TCP connection failed. Nothing was sent.
    Connect(String),
    /// The connection was not ready within [`Client::connect_timeout`]. Nothing was sent.
    ConnectTimeout,
    /// The TLS handshake failed. Nothing was sent.
    Handshake(String),
    /// The server sent a TLS alert instead of a response. This is how a TLS 1.3 server rejects a
    /// client certificate.
    Alert(String),
    /// The connection failed before the response began. The request may have arrived.
    Interrupted(String),
    /// The response was not complete within [`Client::response_timeout`].
    ResponseTimeout,
    /// The response body was truncated or exceeded [`Client::max_response_bytes`].
    Body(String),
}

impl From<reqwest::Error> for HttpError {
    fn from(error: reqwest::Error) -> Self {
        let error = error.without_url();
        let text = root_cause(&error);
        if error.is_connect() || error.is_builder() {
            // Below the errors of reqwest and of its pool, a handshake failure is a bare I/O
            // error. A TCP or DNS failure has one more wrapper.
            let is_handshake = causes(&error).nth(2).is_some_and(|it| it.is::<std::io::Error>());
            return if is_handshake { Self::Handshake(text) } else { Self::Connect(text) };
        }
        match causes(&error).find_map(|cause| tls::cause(cause.downcast_ref()?)) {
            Some(rustls::Error::AlertReceived(_)) => Self::Alert(text),
            _ => Self::Interrupted(text),
        }
    }
}

fn root_cause(error: &reqwest::Error) -> String {
    causes(error).last().unwrap_or(error).to_string()
}

/// An HTTP client that opens a new connection for each request.
#[derive(Clone, Debug)]
pub struct Client {
    /// The TLS configuration for `https` URLs. With `None`, no server certificate is trusted, so
    /// `https` requests fail.
    pub tls: Option<ClientConfig>,
    /// The time allowed for name resolution, the TCP connection and the TLS handshake.
    pub connect_timeout: Duration,
    /// The time allowed from the established connection until the end of the response.
    /// `Duration::MAX` means no limit.
    pub response_timeout: Duration,
    /// The longest response body that is accepted.
    pub max_response_bytes: usize,
}

impl Client {
    /// Sends a request, whose URI must be absolute, and returns the response whatever its status.
    ///
    /// # Errors
    /// If no complete response arrives.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let connected = Arc::new(Notify::new());
        let client = self.build(Arc::clone(&connected))?;
        let mut exchange = std::pin::pin!(async {
            let response = client.execute(request.try_into()?).await?;
            let response = read_response(response, self.max_response_bytes).await;
            let response = response.map_err(|error| HttpError::Body(root_cause(&error)))?;
            response.ok_or_else(|| HttpError::Body("length limit exceeded".to_owned()))
        });
        tokio::select! {
            biased;
            result = &mut exchange => return result,
            () = connected.notified() => {}
            () = sleep(self.connect_timeout) => return Err(HttpError::ConnectTimeout),
        }
        timeout(self.response_timeout, exchange).await.unwrap_or(Err(HttpError::ResponseTimeout))
    }

    /// Builds a `reqwest` client for one request. The client notifies `connected` once its
    /// connection is established.
    fn build(&self, connected: Arc<Notify>) -> Result<reqwest::Client, HttpError> {
        let trust_none =
            || tls::client_config(Verification::Full(rustls::RootCertStore::empty()), None);
        let tls = self.tls.clone().map_or_else(trust_none, Ok);
        let builder = client_builder(tls.map_err(|error| HttpError::Connect(error.to_string()))?)
            .pool_max_idle_per_host(0)
            .connector_layer(MapResponseLayer::new(move |connection| {
                connected.notify_one();
                connection
            }));
        // The default of 30 s would cut a longer `connect_timeout` short.
        #[cfg(target_os = "linux")]
        let builder = builder.tcp_user_timeout(None);
        Ok(builder.build()?)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Sends a request to a server that replies with `reply`, or stays silent if it is `None`.
    async fn exchange(scheme: &str, reply: Option<&str>) -> (Result<u16, HttpError>, String) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{scheme}://{}/", listener.local_addr().unwrap());
        let [connect_timeout, response_timeout] = [Duration::from_secs(2); 2];
        let client = Client { tls: None, connect_timeout, response_timeout, max_response_bytes: 2 };
        let serve = async {
            let mut stream = listener.accept().await.unwrap().0;
            let mut request = Vec::with_capacity(4096);
            stream.read_buf(&mut request).await.unwrap();
            stream.write_all(reply.unwrap_or_default().as_bytes()).await.unwrap();
            (String::from_utf8_lossy(&request).into_owned(), reply.is_none().then_some(stream))
        };
        let request = Request::get(url).body(Bytes::new()).unwrap();
        let (response, (request, _open)) = tokio::join!(client.send(request), serve);
        (response.map(|response| response.status().as_u16()), request)
    }

    #[tokio::test]
    async fn a_redirect_is_returned_and_no_compression_is_requested() {
        let redirect = "HTTP/1.1 307 x\r\nlocation: /b\r\ncontent-length: 2\r\n\r\nab";
        let (status, request) = exchange("http", Some(redirect)).await;
        assert_eq!(status, Ok(307));
        let names: Vec<_> = request.lines().filter_map(|it| Some(it.split_once(": ")?.0)).collect();
        assert_eq!(names, ["accept", "host"]);
    }

    #[tokio::test]
    async fn an_error_names_the_phase_that_failed() {
        let long = Some("HTTP/1.1 200 x\r\ncontent-length: 3\r\n\r\nabc");
        assert!(matches!(exchange("http", long).await.0, Err(HttpError::Body(_))));
        assert!(matches!(exchange("https", long).await.0, Err(HttpError::Handshake(_))));
        assert!(matches!(exchange("http", Some("")).await.0, Err(HttpError::Interrupted(_))));
        let (plain, secure) = tokio::join!(exchange("http", None), exchange("https", None));
        assert_eq!(plain.0, Err(HttpError::ResponseTimeout));
        assert_eq!(secure.0, Err(HttpError::ConnectTimeout));
    }
}
