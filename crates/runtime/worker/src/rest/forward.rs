//! Forwards a REST request to the worker that must handle it.
//!
//! Configuration changes go to the group's leader. Task restarts and requests to wait for a source
//! to catch up go to the worker that runs the task.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequestParts as _, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use highwater_net::http::{Client, HttpError};
use highwater_net::tls::ClientTls;
use tokio::time::timeout;

use super::connectors::segment;
use crate::distributed::Work;
use crate::herder::{Herder, Refusal};

/// Timeout for connecting to another worker.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// A path that needs no login, used to probe another worker.
const PROBE: &str = "/highwater/v1/health/live";
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);

/// Maximum size of a forwarded request or response body, in bytes.
const MAX_BODY_BYTES: usize = 16 << 20;

/// The query parameter that limits forwarding hops, as in Kafka Connect.
const FORWARD: &str = "forward";

/// Request headers that are forwarded.
const REQUEST_HEADERS: [HeaderName; 3] =
    [header::AUTHORIZATION, header::CONTENT_TYPE, header::ACCEPT];

/// Response headers that are passed back.
const RESPONSE_HEADERS: [HeaderName; 4] =
    [header::CONTENT_TYPE, header::LOCATION, header::ALLOW, header::WWW_AUTHENTICATE];

/// Header that names the user for whom a worker forwards a request, encoded as a path segment. The
/// HTTP server must accept it only from workers.
pub const ON_BEHALF_OF: HeaderName = HeaderName::from_static("highwater-on-behalf-of");

/// The name of a user who was authenticated by the connection, without an `Authorization` header.
/// The HTTP server adds this value to the request's extensions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Caller(pub String);

/// The worker that must handle a request.
#[derive(Clone, PartialEq, Eq, Debug)]
enum ForwardTarget {
    Here,
    /// The worker at this URL.
    There(String),
    /// No worker can handle the request, because the group's leader is currently unknown.
    Nobody,
}

/// Middleware that handles a request locally or forwards it to the responsible worker.
pub(crate) async fn forwarded(
    State(herder): State<Arc<Herder>>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let url = match forward_target(&herder, &mut parts).await {
        ForwardTarget::Here => return next.run(Request::from_parts(parts, body)).await,
        ForwardTarget::There(url) => url,
        ForwardTarget::Nobody => return Refusal::rebalancing().into_response(),
    };
    let tls = herder.config.sharing.as_ref().map(|sharing| sharing.tls.clone());
    let answer = forward_request(&url, &tls.unwrap_or_default(), parts, body).await;
    if answer.as_ref().is_ok_and(|answer| answer.status().is_success()) {
        // Catch up, so that the next request to this worker sees the change.
        for read in [herder.config_log.catch_up().await, herder.status_log.catch_up().await] {
            if let Err(error) = read {
                tracing::debug!(%error, "another worker's change could not be read yet");
            }
        }
    }
    answer.unwrap_or_else(IntoResponse::into_response)
}

/// Chooses the worker that must handle a request. A request for another worker's task goes through
/// the leader.
async fn forward_target(herder: &Herder, parts: &mut Parts) -> ForwardTarget {
    // Any worker can handle a read. The exception is delivery attempts, which only the task's worker has.
    let is_attempts =
        parts.uri.path().starts_with("/highwater/") && parts.uri.path().ends_with("/attempts");
    if parts.method.is_safe() && !is_attempts || parts.uri.path().ends_with("/topics/reset") {
        return ForwardTarget::Here;
    }

    let params = RawPathParams::from_request_parts(parts, &()).await.ok();
    let connector = path_param(params.as_ref(), "connector");
    let is_pipeline = parts.uri.path().starts_with("/highwater/v1/pipelines");
    if connector.is_none() && !is_pipeline && parts.uri.path() != "/connectors" {
        return ForwardTarget::Here;
    }

    // A source that supports barriers has only one task, so the request goes to task 0.
    let is_barrier =
        parts.uri.path().starts_with("/highwater/") && parts.uri.path().ends_with("/barrier");
    let task = path_param(params.as_ref(), "task")
        .and_then(|id| id.parse().ok())
        .or(is_barrier.then_some(0))
        .zip(connector);
    let assignment = herder.shared.assignment().clone();
    if let Some((id, name)) = task {
        let work = Work::Task(name, id);
        if assignment.has(&work) {
            return ForwardTarget::Here;
        }
        if assignment.leads() {
            let owner = herder.work.owner(&work);
            return owner.map_or(ForwardTarget::Here, |owner| ForwardTarget::There(owner.url));
        }
    }

    match assignment.leader() {
        _ if assignment.leads() => ForwardTarget::Here,
        Some(leader) => ForwardTarget::There(leader.url.clone()),
        None => ForwardTarget::Nobody,
    }
}

fn path_param(params: Option<&RawPathParams>, wanted: &str) -> Option<String> {
    params?.iter().find(|(name, _)| *name == wanted).map(|(_, value)| value.to_owned())
}

/// Returns the query string for the next hop, or `None` if the hop limit is reached.
fn next_query(uri: &Uri) -> Option<String> {
    let pairs = uri.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty());
    let (hops, others): (Vec<&str>, Vec<&str>) =
        pairs.partition(|pair| pair.split('=').next() == Some(FORWARD));
    // The first hop adds `forward=true`, and the second changes it to `false`. There is no third.
    let next = match hops.first().and_then(|pair| pair.split_once('=')) {
        None => "true",
        Some((_, "true")) => "false",
        Some(_) => return None,
    };
    let own = format!("{FORWARD}={next}");
    Some(others.into_iter().chain([own.as_str()]).collect::<Vec<_>>().join("&"))
}

/// Returns the value of the [`ON_BEHALF_OF`] header for forwarding a request that has no
/// `Authorization` header.
///
/// An anonymous request gets an empty user name, so that it does not run with this worker's
/// permissions.
fn on_behalf(url: &str, tls: &ClientTls, parts: &Parts) -> Result<Option<HeaderValue>, Refusal> {
    if parts.headers.contains_key(header::AUTHORIZATION) {
        return Ok(None);
    }

    let caller = parts.extensions.get::<Caller>().map(|Caller(name)| name.as_str());
    if url.starts_with("https://") && tls.identity.is_some() {
        let name = HeaderValue::try_from(segment(caller.unwrap_or_default()));
        return name.map(Some).map_err(|error| Refusal::Broken(error.to_string()));
    }

    match caller {
        None => Ok(None),
        Some(name) => {
            let url = url.to_owned();
            let caller = name.to_owned();
            Err(Refusal::CallerUnknownThere { url, caller })
        }
    }
}

async fn forward_request(
    url: &str,
    tls: &ClientTls,
    parts: Parts,
    body: Body,
) -> Result<Response, Refusal> {
    let query = next_query(&parts.uri).ok_or_else(Refusal::rebalancing)?;
    let behalf = on_behalf(url, tls, &parts)?;
    let body = to_bytes(body, MAX_BODY_BYTES).await.map_err(|error| {
        Refusal::BadRequest(format!("the body of the request cannot be read: {error}"))
    })?;
    let mut request = Request::new(body);
    *request.method_mut() = parts.method;
    copy_headers(&parts.headers, request.headers_mut(), &REQUEST_HEADERS);
    request.headers_mut().extend(behalf.map(|name| (ON_BEHALF_OF, name)));
    send(url, tls, &format!("{}?{query}", literal_path(parts.uri.path())?), request).await
}

/// Escapes backslashes in the path of a forwarded request, and rejects the segments `.` and `..`.
///
/// The HTTP client reads a backslash as a slash, and removes dot segments however they are encoded.
/// The forwarded request could then address another connector.
fn literal_path(path: &str) -> Result<String, Refusal> {
    let decoded = path.to_ascii_lowercase().replace("%2e", ".");
    if decoded.split('/').any(|segment| matches!(segment, "." | "..")) {
        let text = "A path with the segment . or .. cannot be forwarded; send it to the leader";
        return Err(Refusal::BadRequest(text.to_owned()));
    }
    Ok(path.replace('\\', "%5C"))
}

/// Checks that another worker responds, with any status.
///
/// # Errors
/// The worker is unreachable, or the TLS handshake fails.
pub(crate) async fn reach(url: &str, tls: &ClientTls) -> Result<(), Refusal> {
    let no_response = format!("no response within {} ms", PROBE_TIMEOUT.as_millis());
    let answered = timeout(PROBE_TIMEOUT, send(url, tls, PROBE, Request::default())).await;
    answered.unwrap_or_else(|_| Err(Refusal::unreached(url, &no_response))).map(drop)
}

/// Sends a request to the worker at `url`. The caller limits the total time.
async fn send(
    url: &str,
    tls: &ClientTls,
    path: &str,
    mut request: Request<Bytes>,
) -> Result<Response, Refusal> {
    let uri = format!("{}{path}", url.trim_end_matches('/')).parse::<Uri>();
    let uri = uri.map_err(|_| Refusal::unreached(url, "the URL is invalid"))?;
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
    let client = Client {
        tls: url
            .starts_with("https://")
            .then(|| tls.config())
            .transpose()
            .map_err(|why| untrusted(url, why))?,
        connect_timeout: CONNECT_TIMEOUT,
        response_timeout: Duration::MAX,
        max_response_bytes: MAX_BODY_BYTES,
    };
    *request.uri_mut() = uri;
    request.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    let answer = client.send(request).await.map_err(|error| match error {
        HttpError::Connect(why) => Refusal::unreached(url, &why),
        HttpError::ConnectTimeout | HttpError::ResponseTimeout => Refusal::unreached(
            url,
            &format!("no connection within {} ms", CONNECT_TIMEOUT.as_millis()),
        ),
        HttpError::Handshake(why) => untrusted(url, format!("TLS with {host}: {why}")),
        HttpError::Alert(why) => {
            untrusted(url, format!("the worker rejected this server's certificate: {why}"))
        }
        HttpError::Interrupted(why) => interrupted(url, &why),
        HttpError::Body(why) => {
            interrupted(url, &format!("the response is truncated or too large: {why}"))
        }
    })?;
    let (parts, body) = answer.into_parts();
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = parts.status;
    copy_headers(&parts.headers, response.headers_mut(), &RESPONSE_HEADERS);
    Ok(response)
}

fn untrusted(url: &str, why: String) -> Refusal {
    Refusal::Untrusted { url: url.to_owned(), why }
}

fn interrupted(url: &str, why: &str) -> Refusal {
    Refusal::Broken(format!("IO Error trying to forward REST request: {url}: {why}"))
}

fn copy_headers(from: &HeaderMap, to: &mut HeaderMap, names: &[HeaderName]) {
    for name in names {
        to.extend(from.get(name).map(|value| (name.clone(), value.clone())));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_forwarded_at_most_twice() {
        let next = |path: &str| next_query(&path.parse().unwrap());
        assert_eq!(next("/connectors").unwrap(), "forward=true");
        assert_eq!(next("/c?a=1&forward=true&b=2").unwrap(), "a=1&b=2&forward=false");
        assert_eq!(next("/c?forward=false"), None);
        assert_eq!(next("/c?forward=odd"), None);
    }

    #[test]
    fn forwarding_never_addresses_another_connector() {
        assert_eq!(literal_path(r"/connectors/a\..\b").unwrap(), "/connectors/a%5C..%5Cb");
        assert!(literal_path("/connectors/./offsets").is_err());
        assert!(literal_path("/connectors/%2E./config").is_err());
    }
}
