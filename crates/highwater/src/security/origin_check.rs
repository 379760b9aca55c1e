//! Checks the `Host` and `Origin` headers of HTTP requests (rule A3). No I/O.
//!
//! Any web page can make a browser send requests to a loopback address. The `Host` check prevents
//! DNS rebinding. The `Origin` and `Sec-Fetch-Site` checks block cross-site requests. They also
//! block cross-site WebSockets, which have no CORS preflight.

use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, Request, StatusCode, header};

/// The reason why a request is rejected because of its headers or body.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// The `Host` header names neither a loopback address nor a configured host.
    Host,
    /// The request comes from another site's page.
    Origin,
    /// No endpoint accepts the body's content type.
    ContentType,
    /// The body exceeds the size limit.
    BodyTooLarge,
    /// The body was not received within the timeout.
    BodySlow,
    /// The body is truncated, or its chunked encoding is invalid.
    BodyCut,
    /// Other large requests are using all the memory reserved for bodies.
    Busy,
}

impl Refusal {
    pub(crate) const fn status(self) -> StatusCode {
        match self {
            Self::Host => StatusCode::MISDIRECTED_REQUEST,
            Self::Origin => StatusCode::FORBIDDEN,
            Self::ContentType => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            Self::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::BodySlow => StatusCode::REQUEST_TIMEOUT,
            Self::BodyCut => StatusCode::BAD_REQUEST,
            Self::Busy => StatusCode::SERVICE_UNAVAILABLE,
        }
    }

    pub(crate) const fn code(self) -> &'static str {
        match self {
            Self::Host => "HOST_NOT_ALLOWED",
            Self::Origin => "ORIGIN_NOT_ALLOWED",
            Self::ContentType => "MEDIA_TYPE_NOT_ALLOWED",
            Self::BodyTooLarge => "BODY_TOO_LARGE",
            Self::BodySlow => "BODY_TOO_SLOW",
            Self::BodyCut => "BODY_CUT",
            Self::Busy => "HTTP_BUSY",
        }
    }

    pub(crate) const fn what(self) -> &'static str {
        match self {
            Self::Host => {
                "This server accepts only requests whose Host header is a loopback or configured name"
            }
            Self::Origin => "A cross-origin request may not change anything or open a stream",
            Self::ContentType => "The body must be application/json",
            Self::BodyTooLarge => "The body is larger than 1 MiB",
            Self::BodySlow => "The complete body was not received within 30 seconds",
            Self::BodyCut => "The body is incomplete",
            Self::Busy => {
                "Other large requests are using all the memory reserved for request bodies"
            }
        }
    }

    pub(crate) const fn remedy(self) -> &'static str {
        match self {
            Self::Host => "add the name to http.allowed_hosts",
            Self::Origin => {
                "to let the page open streams, add its origin to http.allowed_origins; send other requests from a program"
            }
            Self::ContentType => "send Content-Type: application/json",
            Self::BodyTooLarge => "send a smaller body; no configuration needs this much",
            Self::BodySlow => "retry the request over a faster connection",
            Self::BodyCut => "retry the request with the complete body",
            Self::Busy => "retry the request in a few seconds",
        }
    }
}

/// The hosts and origins that the settings allow.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Allowed {
    /// Host names besides loopback, in lower case.
    pub(crate) hosts: Vec<String>,
    /// Origins whose pages may open streams, as [`origin`] returns them.
    pub(crate) origins: Vec<String>,
}

/// Returns an origin as browsers send it, or `None` if `text` is not `SCHEME://HOST[:PORT]`.
pub(crate) fn origin(text: &str) -> Option<String> {
    let text = text.trim_end_matches('/').to_ascii_lowercase();
    let (scheme, authority) = text.split_once("://")?;
    let default_port = [("http", ":80"), ("https", ":443")].into_iter().find(|it| it.0 == scheme);
    let parsed: Authority = authority.parse().ok()?;
    // Without a valid port, nothing may follow the host.
    let has_valid_port = parsed.port().is_some() || authority == parsed.host();
    let authority = default_port.and_then(|it| authority.strip_suffix(it.1)).unwrap_or(authority);
    let is_exact = !scheme.is_empty() && !text.contains(['*', '@']) && has_valid_port;
    is_exact.then(|| format!("{scheme}://{authority}"))
}

/// Checks a request's `Host`, `Origin` and `Content-Type` headers.
pub(crate) fn check<B>(
    request: &Request<B>,
    opens_stream: bool,
    allowed: &Allowed,
) -> Result<(), Refusal> {
    let method = request.method();
    let path = request.uri().path();
    let headers = request.headers();
    let host = text(headers, header::HOST).and_then(host_name);
    if !host
        .is_some_and(|host| is_allowed_host(&host, &allowed.hosts) || is_monitoring(path, &host))
    {
        return Err(Refusal::Host);
    }

    let origin = text(headers, header::ORIGIN);
    if opens_stream && allowed.origins.iter().any(|it| Some(it.as_str()) == origin) {
        return Ok(());
    }

    let upgrade = headers.contains_key(header::UPGRADE);
    let safe = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
    if (upgrade || !safe) && is_cross_site(headers, &allowed.hosts) {
        return Err(Refusal::Origin);
    }
    if !safe && has_body(headers) && !is_expected_type(path, headers) {
        return Err(Refusal::ContentType);
    }
    Ok(())
}

/// Returns true for the requests that Kubernetes and Prometheus address to a pod, whose address no
/// setting can list. `/metrics` is allowed only for an IP address, because DNS rebinding needs a host name.
/// The health probes reveal nothing sensitive, so they are allowed for any host.
fn is_monitoring(path: &str, host: &str) -> bool {
    match path {
        "/highwater/v1/health/live" | "/highwater/v1/health/ready" => true,
        "/metrics" => host.parse::<std::net::IpAddr>().is_ok(),
        _ => false,
    }
}

fn text(headers: &HeaderMap, name: header::HeaderName) -> Option<&str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// Returns the host of `HOST[:PORT]`, in lower case and without the brackets of an IPv6 address.
pub(crate) fn host_name(authority: &str) -> Option<String> {
    let authority: Authority = authority.parse().ok()?;
    Some(authority.host().trim_matches(['[', ']']).to_ascii_lowercase())
}

/// Returns whether `host` is a loopback name or one of `allowed`.
pub(crate) fn is_allowed_host(host: &str, allowed: &[String]) -> bool {
    let loopback = host == "localhost"
        || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback());
    loopback || allowed.iter().any(|name| name == host)
}

fn is_cross_site(headers: &HeaderMap, allowed: &[String]) -> bool {
    let site = headers.get("sec-fetch-site").map(|value| value.as_bytes());
    if site.is_some_and(|site| !matches!(site, b"same-origin" | b"none")) {
        return true;
    }
    match headers.get(header::ORIGIN) {
        None => false,
        Some(origin) => {
            !origin.to_str().is_ok_and(|origin| is_our_origin(origin, headers, allowed))
        }
    }
}

/// Returns true if the origin has exactly the host and port of the request's `Host` header, and
/// that host is allowed.
fn is_our_origin(origin: &str, headers: &HeaderMap, allowed: &[String]) -> bool {
    let Some((_, authority)) = origin.split_once("://") else { return false };
    let same = text(headers, header::HOST).is_some_and(|host| host.eq_ignore_ascii_case(authority));
    same && host_name(authority).is_some_and(|host| is_allowed_host(&host, allowed))
}

fn has_body(headers: &HeaderMap) -> bool {
    headers.contains_key(header::TRANSFER_ENCODING)
        || text(headers, header::CONTENT_LENGTH).is_some_and(|length| length != "0")
}

fn is_expected_type(path: &str, headers: &HeaderMap) -> bool {
    let given = text(headers, header::CONTENT_TYPE).unwrap_or_default();
    let media = given.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let mergeable = path.starts_with("/services/v2/stream/");
    media == "application/json"
        || (path.starts_with("/console/") && media == "application/x-www-form-urlencoded")
        || (mergeable
            && ["application/merge-patch+json", "application/yaml"].contains(&media.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decide_at(path: &str, method: Method, pairs: &[(&str, &str)]) -> Result<(), Refusal> {
        let request = pairs.iter().fold(Request::builder(), |it, pair| it.header(pair.0, pair.1));
        let opens_stream = method == Method::GET && path.starts_with("/services");
        let hosts = vec!["cdc.example".into()];
        let origins = vec!["https://app.example".into()];
        let request = request.method(method).uri(path).body(()).unwrap();
        check(&request, opens_stream, &Allowed { hosts, origins })
    }

    fn decide(method: Method, pairs: &[(&str, &str)]) -> Result<(), Refusal> {
        decide_at("/connectors", method, pairs)
    }

    #[test]
    fn a_listed_origin_opens_streams_and_nothing_else() {
        let from = |origin| [("host", "localhost"), ("upgrade", "websocket"), ("origin", origin)];
        let stream = "/services/v2/stream/shop";
        let listed = from("https://app.example");
        assert_eq!(decide_at(stream, Method::GET, &listed), Ok(()));
        assert_eq!(decide_at(stream, Method::DELETE, &listed), Err(Refusal::Origin));
        assert_eq!(decide(Method::POST, &listed), Err(Refusal::Origin));
        for other in ["http://app.example", "https://app.example:8", "https://app.example.com"] {
            assert_eq!(decide_at(stream, Method::GET, &from(other)), Err(Refusal::Origin));
        }
    }

    #[test]
    fn origins_are_read_as_browsers_send_them() {
        assert_eq!(origin("HTTPS://App.Example:443/").unwrap(), "https://app.example");
        assert_eq!(origin("http://[::1]:5173").unwrap(), "http://[::1]:5173");
        for text in ["*", "null", "a.b", "https://*.a", "https://a/b", "http://u@a", "http://a:x"] {
            assert_eq!(origin(text), None, "{text}");
        }
    }

    #[test]
    fn only_loopback_and_configured_hosts_are_answered() {
        for host in ["127.0.0.1:8083", "localhost", "[::1]:8083", "CDC.example:80"] {
            assert_eq!(decide(Method::GET, &[("host", host)]), Ok(()), "{host}");
        }
        for host in ["evil.example", "127.0.0.1.evil.example", "10.0.0.1", ""] {
            assert_eq!(decide(Method::GET, &[("host", host)]), Err(Refusal::Host), "{host}");
        }
        assert_eq!(decide(Method::GET, &[]), Err(Refusal::Host));
    }

    #[test]
    fn probes_answer_under_any_host_and_metrics_under_any_address() {
        let get = |path, host| decide_at(path, Method::GET, &[("host", host)]);
        for host in ["192.0.2.7:8083", "[2001:db8::7]:8083"] {
            assert_eq!(get("/metrics", host), Ok(()));
            assert_eq!(get("/connectors", host), Err(Refusal::Host));
        }
        assert_eq!(get("/highwater/v1/health/live", "other.example"), Ok(()));
        assert_eq!(get("/highwater/v1/health/ready", "other.example"), Ok(()));
        assert_eq!(get("/metrics", "other.example"), Err(Refusal::Host));
    }

    #[test]
    fn cross_origin_changes_and_streams_are_rejected() {
        let host = ("host", "127.0.0.1:8083");
        let foreign = ("origin", "http://evil.example");
        assert_eq!(decide(Method::GET, &[host, foreign]), Ok(()));
        assert_eq!(decide(Method::POST, &[host, foreign]), Err(Refusal::Origin));
        let upgrade = ("upgrade", "websocket");
        assert_eq!(decide(Method::GET, &[host, foreign, upgrade]), Err(Refusal::Origin));
        let site = ("sec-fetch-site", "cross-site");
        assert_eq!(decide(Method::DELETE, &[host, site]), Err(Refusal::Origin));
        let other_port = ("origin", "http://127.0.0.1:9999");
        assert_eq!(decide(Method::PUT, &[host, other_port]), Err(Refusal::Origin));
        let null = ("origin", "null");
        assert_eq!(decide(Method::PUT, &[host, null]), Err(Refusal::Origin));
        let own = ("origin", "http://127.0.0.1:8083");
        assert_eq!(decide(Method::PUT, &[host, own]), Ok(()));
    }

    #[test]
    fn only_stream_routes_accept_merge_patch() {
        let patch = [
            ("host", "localhost"),
            ("content-length", "2"),
            ("content-type", "application/merge-patch+json"),
        ];
        let stream = "/services/v2/stream/shop";
        assert_eq!(decide_at(stream, Method::PATCH, &patch), Ok(()));
        assert_eq!(decide(Method::PATCH, &patch), Err(Refusal::ContentType));
    }

    #[test]
    fn request_body_must_be_json() {
        let host = ("host", "localhost");
        let length = ("content-length", "2");
        let json = ("content-type", "application/json; charset=utf-8");
        assert_eq!(decide(Method::POST, &[host, length, json]), Ok(()));
        let form = ("content-type", "text/plain");
        assert_eq!(decide(Method::POST, &[host, length, form]), Err(Refusal::ContentType));
        assert_eq!(decide(Method::POST, &[host, length]), Err(Refusal::ContentType));
        assert_eq!(decide(Method::PUT, &[host, ("content-length", "0")]), Ok(()));
        assert_eq!(decide(Method::PUT, &[host]), Ok(()));
    }
}
