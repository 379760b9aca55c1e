//! Client of the server's REST API, used by the commands.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use axum::body::Bytes;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, Request, Response, Uri, header};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use highwater_net::http::{Client, HttpError};
use highwater_net::tls::ClientTls;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::operator::Operator;
use highwater_pipeline_traits::server::{Server, decode, refusal};
use highwater_pipeline_traits::text::safe;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::args::Cli;
use super::terminal::Terminal;
use crate::output;
use crate::security::origin_check;

pub(crate) use crate::output::segment;

/// Error code for a failure to connect to the server.
pub(crate) const UNREACHABLE: &str = "UNREACHABLE";

/// Error code for a server that accepted the connection but did not respond.
const SERVER_SILENT: &str = "SERVER_SILENT";

/// The route that needs no login, answers during the start, and states the server's version.
const LIVENESS: &str = "/highwater/v1/health/live";

const UNKNOWN_OUTCOME: &str =
    "the request may or may not have completed; the server continues to process it";
const EARLIER_CHANGES: &str =
    "the changes that this command had already made; its remaining steps were not run";

/// Maximum wait for a newly launched server to open its port.
const LAUNCH_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum wait for a server that reports that it is starting.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

const VERSION: &str = env!("CARGO_PKG_VERSION");

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(90);
/// Interval between liveness probes while a request waits for its response. Also the timeout of
/// each probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// Decodes a response. One without a body has no members.
pub(crate) fn decode_or_default<T: DeserializeOwned + Default>(
    answer: &Value,
) -> Result<T, CommandError> {
    // Decoding a `Value` would respell the numbers in members that are passed on, such as 0.0000001
    // in a stream's rules. Decoding its text does not, so `decode` only supplies the error.
    let decoded: Option<T> =
        serde_json::from_str(&answer.to_string()).or_else(|_| decode(answer))?;
    Ok(decoded.unwrap_or_default())
}

/// A connection, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The REST API client for one Highwater server.
pub(crate) struct Api {
    /// The base URL, without a trailing slash.
    pub(crate) url: String,
    /// The headers sent with every request: `Authorization`, if the user gave credentials.
    pub(crate) headers: HeaderMap,
    /// The words that refer to the server in an error message.
    noun: &'static str,
    authority: Authority,
    tls: Option<ClientTls>,
    /// Whether a request has been sent. Only the first request waits for the server to start.
    has_sent_request: AtomicBool,
    /// Whether the server's version has yet to be checked.
    needs_version_check: AtomicBool,
    /// Set once the server has accepted a change from this command.
    has_changed: AtomicBool,
    /// Whether the latest request timed out.
    is_silent: AtomicBool,
    probe_timeout: Duration,
    /// The wait for a response while the server answers its liveness probes.
    pub(crate) response_timeout: Duration,
    terminal: Terminal,
}

impl Api {
    /// Returns a client for the command line's `--url` and login.
    pub(crate) fn of(cli: &Cli) -> Result<Self, CommandError> {
        Self::at(cli, &cli.url)
    }

    /// Returns the client of the server at `url`, with the command line's login.
    pub(crate) fn at(cli: &Cli, url: &str) -> Result<Self, CommandError> {
        let authorization = cli.login.authorization()?;
        let tls = cli.login.tls()?;
        let (authority, secure) = parse_server_url(url)?;
        if authorization.is_some()
            && !secure
            && !origin_check::is_allowed_host(host(&authority), &[])
        {
            output::note("the credentials are sent unencrypted because --url uses http");
        }

        let url = url.trim_end_matches('/').to_owned();
        let headers = authorization.map(|it| (header::AUTHORIZATION, it)).into_iter().collect();
        let tls = secure.then_some(tls);
        Ok(Self {
            headers,
            tls,
            terminal: Terminal::of(cli),
            has_sent_request: AtomicBool::new(false),
            needs_version_check: AtomicBool::new(true),
            ..Self::new(url, authority)
        })
    }

    /// Returns a client without credentials or TLS, which does not wait for the server to start.
    fn new(url: String, authority: Authority) -> Self {
        Self {
            url,
            headers: HeaderMap::new(),
            noun: "a Highwater server",
            authority,
            tls: None,
            has_sent_request: AtomicBool::new(true),
            needs_version_check: AtomicBool::new(false),
            has_changed: AtomicBool::new(false),
            is_silent: AtomicBool::new(false),
            probe_timeout: PROBE_TIMEOUT,
            response_timeout: RESPONSE_TIMEOUT,
            terminal: Terminal::new(output::Output::Text),
        }
    }

    /// Returns a client for a third-party server, such as Kafka Connect. It uses only the
    /// credentials in `url`, never those of the command line.
    pub(crate) fn foreign(url: &str) -> Result<Self, CommandError> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let (login, address) =
            rest.rsplit_once('@').map_or((None, rest), |(login, rest)| (Some(login), rest));
        let url = format!("{scheme}://{}", address.trim_end_matches('/'));
        let (authority, secure) = parse_server_url(&url)?;
        let basic = login.and_then(|login| {
            let login: Vec<u8> = percent_encoding::percent_decode_str(login).collect();
            HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(login))).ok()
        });
        let headers = basic.map(|it| (header::AUTHORIZATION, it)).into_iter().collect();
        let tls = secure.then(ClientTls::default);
        // The caller's message names the server first.
        Ok(Self { headers, tls, noun: "it", ..Self::new(url, authority) })
    }

    /// Sends a command's first request, and retries it while the server is still starting. A retry
    /// is safe because a starting server does not act on requests.
    pub(crate) async fn once_started<T>(
        &self,
        request: impl AsyncFn() -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let is_first = !self.has_sent_request.swap(true, Ordering::Relaxed);
        let began = Instant::now();
        let mut progress = output::Progress::new();
        loop {
            let result = request().await;
            let timeout = match &result {
                Err(error) if error.code == "SERVER_STARTING" => STARTUP_TIMEOUT,
                Err(error) if is_refused(error) => LAUNCH_TIMEOUT,
                _ => Duration::ZERO,
            };
            if !is_first || began.elapsed() >= timeout {
                return result;
            }
            progress.say(&format!("waiting for the server at {}", self.url));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Sends a request and returns the response's JSON, or null if it has no body.
    pub(crate) async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        self.once_started(async || self.send(method.clone(), path, body).await).await
    }

    /// Sends a request once, without waiting for the server to start.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        // The HTTP client would remove such a segment, and so address something else.
        if path.split(['/', '?']).any(|segment| matches!(segment, "." | "..")) {
            return Err(CommandError::usage("the names . and .. cannot be used in a URL"));
        }

        self.check_version().await?;
        self.request(method, path, body).await
    }

    /// Fails if the server is of an earlier release, whose answers a command could misread.
    async fn check_version(&self) -> Result<(), CommandError> {
        if !self.needs_version_check.load(Ordering::Relaxed) {
            return Ok(());
        }

        let liveness = match self.request(Method::GET, LIVENESS, None).await {
            Ok(liveness) => liveness,
            Err(error) if error.code == UNREACHABLE || error.code == SERVER_SILENT => {
                return Err(error);
            }
            // A proxy may not forward this route. The command's own request reports any other fault.
            Err(_) => Value::Null,
        };
        if let Some(version) = liveness["version"].as_str()
            && is_earlier_release(version, VERSION)
        {
            return Err(self.too_old(version));
        }

        self.needs_version_check.store(false, Ordering::Relaxed);
        Ok(())
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        // Validations, plans and barriers store nothing, although their methods are not safe ones.
        let is_change = !method.is_safe()
            && !path.contains("/config/validate")
            && !path.ends_with("/plan")
            && !path.ends_with("/barrier");
        let mut request = Request::new(Bytes::from(body.map(Value::to_string).unwrap_or_default()));
        let uri = format!("{}{path}", self.url).parse();
        *request.uri_mut() =
            uri.map_err(|_| self.unreachable(format!("{path} is not a valid path")))?;
        *request.method_mut() = method;
        *request.headers_mut() = self.headers.clone();
        let json = (header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        request.headers_mut().extend(body.map(|_| json));
        let tls = self.tls.as_ref().map(ClientTls::config).transpose();
        let client = Client {
            tls: tls.map_err(|cause| self.untrusted(cause))?,
            connect_timeout: CONNECT_TIMEOUT,
            response_timeout: self.response_timeout,
            max_response_bytes: MAX_RESPONSE_BYTES,
        };
        let response = self.exchange(client, request, is_change).await?;
        let status = response.status();
        let text = String::from_utf8_lossy(response.body());
        let body = serde_json::from_str(&text).unwrap_or(Value::Null);
        if status.is_success() {
            self.has_changed.fetch_or(is_change, Ordering::Relaxed);
            return Ok(body);
        }

        let error = refusal(status, &body, &text);
        Err(match status.is_server_error() {
            // A proxy's timeout does not show whether the server behind it applied the change.
            true if is_change && error.kept.is_empty() => error.kept(UNKNOWN_OUTCOME),
            // The server's note covers only this request.
            true if self.has_changed.load(Ordering::Relaxed) => match is_change {
                true => {
                    let kept = format!("{EARLIER_CHANGES}. Of its last request: {}", error.kept);
                    error.kept(kept)
                }
                false => error.kept(EARLIER_CHANGES),
            },
            _ => error,
        })
    }

    /// Sends an HTTP request and waits for the response. Fails early if the server stops answering
    /// liveness probes during the wait.
    async fn exchange(
        &self,
        client: Client,
        request: Request<Bytes>,
        is_change: bool,
    ) -> Result<Response<Bytes>, CommandError> {
        // A frozen server would make the change at some later time, when it continues.
        if is_change && self.is_silent.load(Ordering::Relaxed) {
            return Err(self
                .no_response_error("an earlier request timed out")
                .kept(self.changes_note()));
        }

        let (response, is_silent) = tokio::select! {
            response = client.send(request) => {
                let is_silent = matches!(response, Err(HttpError::ResponseTimeout));
                (response.map_err(|error| self.transport_error(error)), is_silent)
            }
            () = self.until_frozen(&client) => {
                let seconds = self.probe_timeout.as_secs();
                (Err(self.no_response_error(&format!("a health check also timed out after {seconds} s"))), true)
            }
        };
        self.is_silent.store(is_silent, Ordering::Relaxed);
        response.map_err(|error| match error.code == SERVER_SILENT && !is_change {
            true => error.kept(self.changes_note()),
            false => error,
        })
    }

    /// Probes the server's liveness endpoint periodically, and returns when the server stops
    /// answering.
    async fn until_frozen(&self, client: &Client) {
        let client = Client { response_timeout: self.probe_timeout, ..client.clone() };
        loop {
            tokio::time::sleep(self.probe_timeout).await;
            let probe = Request::get(format!("{}{LIVENESS}", self.url));
            if let Ok(probe) = probe.body(Bytes::new())
                && matches!(client.send(probe).await, Err(HttpError::ResponseTimeout))
            {
                return;
            }
        }
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value, CommandError> {
        self.call(Method::GET, path, None).await
    }

    /// Opens a connection for a WebSocket.
    pub(crate) async fn connect(&self) -> Result<Box<dyn Stream>, CommandError> {
        let port = self.authority.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let connecting = async {
            let tcp = TcpStream::connect((host(&self.authority), port)).await;
            let tcp = tcp.map_err(|error| self.unreachable(error.to_string()))?;
            let _ = tcp.set_nodelay(true);
            let Some(tls) = &self.tls else { return Ok(Box::new(tcp) as Box<dyn Stream>) };
            let encrypted = tls.encrypt(host(&self.authority), tcp).await;
            Ok(Box::new(encrypted.map_err(|cause| self.untrusted(cause))?))
        };
        let connected = timeout(CONNECT_TIMEOUT, connecting).await;
        connected.unwrap_or_else(|_| Err(self.transport_error(HttpError::ConnectTimeout)))
    }

    /// Converts the failure of a request without a complete response into a command error.
    fn transport_error(&self, error: HttpError) -> CommandError {
        let cause = match error {
            HttpError::Connect(cause) => return self.unreachable(cause),
            HttpError::ConnectTimeout => {
                return self.unreachable(format!(
                    "the connection timed out after {} s",
                    CONNECT_TIMEOUT.as_secs()
                ));
            }
            HttpError::Handshake(cause) => {
                return self.untrusted(format!(
                    "TLS connection to {} failed: {cause}",
                    host(&self.authority)
                ));
            }
            HttpError::ResponseTimeout => {
                format!("the request timed out after {} s", RESPONSE_TIMEOUT.as_secs())
            }
            HttpError::Alert(cause) | HttpError::Interrupted(cause) | HttpError::Body(cause) => {
                cause
            }
        };
        self.no_response_error(&cause)
    }

    /// Returns the error for a server that accepted the connection but did not respond.
    fn no_response_error(&self, cause: &str) -> CommandError {
        let what = format!("connected to {}, but received no response: {cause}", self.url);
        CommandError::new(Exit::Unreachable, SERVER_SILENT, what).kept(UNKNOWN_OUTCOME).remedy(
            "check that --url is a Highwater server (https if it uses TLS), read the server's log, \
                 check the current state with a show or list command, then retry",
        )
    }

    /// Returns the note for an error message that says whether this command's earlier requests
    /// changed anything on the server.
    fn changes_note(&self) -> &'static str {
        if self.has_changed.load(Ordering::Relaxed) {
            EARLIER_CHANGES
        } else {
            "nothing was changed"
        }
    }

    /// Returns the note for the error about a request that could not be sent. The note says whether
    /// this command's earlier requests changed anything on the server.
    fn unsent_note(&self) -> &'static str {
        match self.has_changed.load(Ordering::Relaxed) {
            true => EARLIER_CHANGES,
            false => "nothing was changed: no request was sent",
        }
    }

    fn unreachable(&self, cause: String) -> CommandError {
        let what = format!("cannot reach {} at {}: {cause}", self.noun, self.url);
        CommandError::new(Exit::Unreachable, UNREACHABLE, what).kept(self.unsent_note()).remedy(
            "start a server with `highwater server`, or pass its address with --url; run highwater \
                 doctor to find the cause",
        )
    }

    fn too_old(&self, version: &str) -> CommandError {
        let version = safe(version);
        let what = format!(
            "the server at {} is Highwater {version}, which is older than this command, {VERSION}",
            self.url
        );
        CommandError::unchanged(Exit::Refused, "SERVER_TOO_OLD", what).remedy(format!(
            "restart the server with Highwater {VERSION}, or run this command with Highwater {version}"
        ))
    }

    fn untrusted(&self, cause: String) -> CommandError {
        let what = format!("{} cannot be trusted: {cause}", self.url);
        CommandError::new(Exit::Unreachable, UNREACHABLE, what)
            .kept(self.unsent_note())
            .remedy("pass the CA certificate that signed the server's certificate with --ca-file, and use a \
                 host name from the server's certificate in --url; use http if the server has no TLS")
    }
}

#[async_trait(?Send)]
impl Server for Api {
    fn url(&self) -> &str {
        &self.url
    }

    fn operator(&self) -> &dyn Operator {
        &self.terminal
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        Self::send(self, method, path, body).await
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        Self::call(self, method, path, body).await
    }
}

/// Returns true if nothing listens at the server's address.
pub(crate) fn is_refused(error: &CommandError) -> bool {
    error.code == UNREACHABLE && error.what.contains("Connection refused")
}

/// Returns true if `server` has a lower major or minor version than `own`. Patch releases have the
/// same routes.
fn is_earlier_release(server: &str, own: &str) -> bool {
    major_and_minor(server).zip(major_and_minor(own)).is_some_and(|(server, own)| server < own)
}

fn major_and_minor(version: &str) -> Option<(u64, u64)> {
    let mut numbers = version.split('.');
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

/// Returns a server's host and port, and whether it uses TLS.
fn parse_server_url(url: &str) -> Result<(Authority, bool), CommandError> {
    // A login in the URL would be visible to every user of the machine.
    if let Ok(uri) = url.parse::<Uri>()
        && uri.query().is_none()
        && let Some(authority) = uri.authority().filter(|it| !it.as_str().contains('@'))
        && let Some(scheme @ ("http" | "https")) = uri.scheme_str()
    {
        return Ok((authority.clone(), scheme == "https"));
    }

    // Do not echo a URL that may contain a password.
    let shown = if url.contains('@') { "value" } else { url };
    let failure = CommandError::usage(format!("--url {shown} is not a valid server URL"));
    let with_scheme = format!("http://{shown}");
    let lacks_only_scheme = with_scheme.parse::<Uri>().is_ok_and(|uri| uri.port().is_some());
    Err(failure.remedy(format!(
        "include the scheme and omit any credentials, such as {}",
        if lacks_only_scheme { &with_scheme } else { "http://127.0.0.1:8083" }
    )))
}

fn host(authority: &Authority) -> &str {
    authority.host().trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    /// Returns a client that has already checked its server's version.
    fn checked(url: &str) -> Api {
        let api = Api::of(&Cli::parse_from(["highwater", "--url", url, "doctor"])).unwrap();
        Api { needs_version_check: AtomicBool::new(false), ..api }
    }

    /// Deletes a connector twice on a server of this version. Returns the last result, and the
    /// methods of the requests that the server has received.
    async fn delete_twice(version: &'static str) -> (Result<Value, CommandError>, Vec<Method>) {
        let (sender, received) = std::sync::mpsc::channel();
        let router = axum::Router::new().fallback(move |method: Method| {
            sender.send(method).unwrap();
            std::future::ready(axum::Json(serde_json::json!({ "version": version })))
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, router).into_future());

        let api = Api::of(&Cli::parse_from(["highwater", "--url", &url, "doctor"])).unwrap();
        drop(api.call(Method::DELETE, "/connectors/a", None).await);
        let result = api.call(Method::DELETE, "/connectors/a", None).await;
        (result, received.try_iter().collect())
    }

    #[tokio::test]
    async fn an_older_server_receives_no_change() {
        let (result, methods) = delete_twice("0.6.0").await;
        let error = result.unwrap_err();
        assert_eq!((error.exit, &*error.code), (Exit::Refused, "SERVER_TOO_OLD"));
        assert_eq!(methods, [Method::GET, Method::GET]);
    }

    #[tokio::test]
    async fn the_version_of_a_current_server_is_checked_once() {
        let (result, methods) = delete_twice(VERSION).await;
        result.unwrap();
        assert_eq!(methods, [Method::GET, Method::DELETE, Method::DELETE]);
    }

    #[test]
    fn only_major_and_minor_versions_are_compared() {
        assert!(is_earlier_release("0.9.5", "0.10.0"));
        for server in ["0.10.0", "0.11.0", "1.0.0", "unknown"] {
            assert!(!is_earlier_release(server, "0.10.1"), "{server}");
        }
    }

    #[test]
    fn decoding_keeps_the_spelling_of_numbers() {
        let sent = "[0.0000001,1.50,7]";
        let decoded: Vec<Value> = decode_or_default(&sent.parse::<Value>().unwrap()).unwrap();
        assert_eq!(Value::from(decoded).to_string(), sent);
    }

    #[test]
    fn an_address_without_its_scheme_is_a_usage_error() {
        let (authority, secure) = parse_server_url("http://127.0.0.1:8083/").unwrap();
        assert_eq!((authority.as_str(), secure), ("127.0.0.1:8083", false));
        let (authority, secure) = parse_server_url("https://hw.example/behind/").unwrap();
        assert_eq!((authority.as_str(), secure), ("hw.example", true));
        for (url, remedy) in [
            ("127.0.0.1:8083", "http://127.0.0.1:8083"),
            ("ftp://x", "http://"),
            ("", "http://"),
            ("http://ann:s3cret@127.0.0.1:8083", "omit any credentials"),
        ] {
            let failure = parse_server_url(url).unwrap_err();
            assert_eq!(failure.exit, Exit::Usage);
            assert!(failure.remedy.contains(remedy), "{}", failure.remedy);
            assert!(!format!("{failure:?}").contains("s3cret"), "{failure:?}");
        }
    }

    #[tokio::test]
    async fn tls_handshake_failure_suggests_ca_file() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let cli = Cli::parse_from(["highwater", "--url", &url, "doctor"]);
        let api = Api::of(&cli).unwrap();
        let speaks_no_tls = async {
            use tokio::io::AsyncWriteExt as _;
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
        };
        let (asked, ()) = tokio::join!(api.get("/"), speaks_no_tls);
        let failure = asked.unwrap_err();
        assert_eq!((failure.exit, failure.code.as_str()), (Exit::Unreachable, UNREACHABLE));
        assert!(failure.remedy.contains("--ca-file"), "{failure:?}");
    }

    #[tokio::test]
    async fn silent_server_is_distinguished_from_unreachable_server() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let cli = Cli::parse_from(["highwater", "--url", &url, "doctor"]);
        let api = Api::of(&cli).unwrap();
        let hangs_up = async { drop(listener.accept().await) };
        let (asked, ()) = tokio::join!(api.get("/"), hangs_up);
        assert_eq!(asked.unwrap_err().code, SERVER_SILENT);
        drop(listener);
        assert_eq!(api.get("/").await.unwrap_err().code, UNREACHABLE);
    }

    #[tokio::test]
    async fn a_server_that_disappears_after_a_change_is_not_reported_as_unchanged() {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let api = checked(&url);
        let put = async |status: &str| {
            let answers = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert!(stream.read(&mut [0; 4096]).await.unwrap() > 0);
                let head = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n");
                stream.write_all(head.as_bytes()).await.unwrap();
            };
            tokio::join!(api.call(Method::PUT, "/connectors/a/stop", None), answers).0
        };
        assert_eq!(put("504 Gateway Timeout").await.unwrap_err().kept, UNKNOWN_OUTCOME);
        put("200 OK").await.unwrap();
        drop(listener);
        assert_eq!(api.get("/").await.unwrap_err().kept, EARLIER_CHANGES);
    }

    #[tokio::test]
    async fn a_frozen_server_is_noticed_and_receives_no_further_change() {
        // As for a stopped process, the kernel accepts the connections.
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let api = || Api { probe_timeout: Duration::from_millis(50), ..checked(&url) };
        let delete = async |api: &Api| api.call(Method::DELETE, "/connectors/a", None).await;
        assert_eq!(delete(&api()).await.unwrap_err().kept, UNKNOWN_OUTCOME);

        let api = api();
        let read = api.get("/connectors/a/status").await.unwrap_err();
        assert!(read.what.contains("health check"), "{read:?}");
        for error in [read, delete(&api).await.unwrap_err()] {
            assert_eq!((&*error.code, &*error.kept), (SERVER_SILENT, "nothing was changed"));
        }
    }

    #[test]
    fn a_third_party_server_is_not_called_highwater() {
        let error = Api::foreign("connect:8083").unwrap().unreachable("why".to_owned());
        assert_eq!(error.what, "cannot reach it at http://connect:8083: why");
    }

    #[test]
    fn names_are_one_path_segment() {
        assert_eq!(segment("a/b c?é"), "a%2Fb%20c%3F%C3%A9");
    }

    #[tokio::test]
    async fn a_dot_segment_is_rejected_before_it_is_sent() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let api = Api::of(&Cli::parse_from(["highwater", "--url", &url, "doctor"])).unwrap();
        assert_eq!(api.get("/connectors/./offsets").await.unwrap_err().exit, Exit::Usage);
    }
}
