//! Authentication and authorization of HTTP requests: the single check (rule A1) in front of all
//! handlers.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use highwater_access::{
    Access, AuthorizationHeader, Certificate, Operation, Principal, Session, SubjectRules,
    has_pipeline_grant, refresh_pipelines,
};
use highwater_reports::response::http_error;
use highwater_worker::{Caller, ON_BEHALF_OF};
use metrics::{counter, describe_counter};
use tokio::sync::Semaphore;

use super::pipeline_routes::PipelineRight;
use super::roles::{self, RequiredAccess, Target};
use super::tickets::Tickets;

/// Delay before the response to a failed login. Matches the Kafka listener's default.
const FAILURE_DELAY: Duration = Duration::from_millis(100);

/// Maximum number of concurrent password hashes. Each takes milliseconds of CPU time.
const MAX_CONCURRENT_HASHES: usize = 2;

const LOGINS: &str = "highwater_http_logins_total";

/// Registers the description and the initial values of the login counter.
pub(crate) fn describe_metrics() {
    describe_counter!(
        LOGINS,
        "HTTP requests with credentials, by scheme (basic, bearer, certificate, ticket) and outcome: done, \
         failed, or throttled after too many failures from the same address"
    );
    // Start every series at zero, so that the first login shows as an increase.
    for scheme in ["basic", "bearer", "certificate", "ticket"] {
        for outcome in ["done", "failed", "throttled"] {
            counter!(LOGINS, "scheme" => scheme, "outcome" => outcome).absolute(0);
        }
    }
}

/// The identity of an HTTP request that has passed the access check.
pub(crate) struct Admitted {
    pub(crate) session: Session,
    /// The user name to send along if this request is forwarded to another Highwater server. Set
    /// only if the request has no `Authorization` header.
    pub(crate) caller: Option<Caller>,
}

/// The reason why a request is rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Denial {
    /// The request has no credentials.
    NoLogin,
    /// The credentials are invalid. The client is not told which part is wrong.
    Failed,
    /// The single-use ticket for opening a stream is unknown, already used, expired, or was issued
    /// for another stream.
    TicketInvalid,
    /// Too many logins from the client's address have failed.
    Throttled,
    /// The request claims to be forwarded for another user, but its sender is not authenticated as
    /// a server.
    MaySpeakForNobody,
    /// The authenticated user lacks the permission.
    NotAllowed(String),
}

impl Denial {
    const fn status(&self) -> StatusCode {
        match self {
            Self::NoLogin | Self::Failed | Self::TicketInvalid => StatusCode::UNAUTHORIZED,
            Self::Throttled => StatusCode::TOO_MANY_REQUESTS,
            Self::MaySpeakForNobody | Self::NotAllowed(_) => StatusCode::FORBIDDEN,
        }
    }

    const fn code(&self) -> &'static str {
        match self {
            Self::NoLogin => "HTTP_LOGIN_REQUIRED",
            Self::Failed => "HTTP_LOGIN_FAILED",
            Self::TicketInvalid => "TICKET_INVALID",
            Self::Throttled => "HTTP_LOGIN_THROTTLED",
            Self::MaySpeakForNobody => "HTTP_MAY_SPEAK_FOR_NOBODY",
            Self::NotAllowed(_) => "HTTP_NOT_ALLOWED",
        }
    }

    pub(crate) fn what(&self) -> String {
        match self {
            Self::NoLogin => "this server requires authentication".to_owned(),
            Self::Failed => "invalid user name, password or token".to_owned(),
            Self::TicketInvalid => {
                "the ticket is unknown, used, expired or for another stream".to_owned()
            }
            Self::Throttled => "too many failed logins from this address".to_owned(),
            Self::MaySpeakForNobody => format!("only servers may send the header {ON_BEHALF_OF}"),
            Self::NotAllowed(what) => what.clone(),
        }
    }

    const fn remedy(&self) -> &'static str {
        match self {
            Self::NoLogin => {
                "send Authorization: Basic or Bearer, or a client certificate; commands take --token-file FILE, or --login NAME with --login-password-file FILE"
            }
            Self::Failed => {
                "check the user name with highwater user list; set new credentials with highwater user \
                 password or highwater user token"
            }
            Self::TicketInvalid => {
                "request a new ticket for each connection with POST /highwater/v1/ticket, from the server that you connect to"
            }
            Self::Throttled => "retry in a few seconds with the correct password or token",
            Self::MaySpeakForNobody => {
                "omit the header; a server that forwards requests must authenticate by certificate as a user \
                 in worker.forward_users"
            }
            Self::NotAllowed(_) => {
                "ask an administrator for the role or the grant: highwater user change NAME --role ROLE, or --grant"
            }
        }
    }
}

impl IntoResponse for Denial {
    fn into_response(self) -> Response {
        let status = self.status();
        let mut response = http_error(status, self.code(), &self.what(), self.remedy());
        let headers = response.headers_mut();
        match status {
            // A challenge would make the browser ask its user for a password.
            StatusCode::UNAUTHORIZED if self != Self::TicketInvalid => {
                let challenges =
                    ["Basic realm=\"highwater\", charset=\"UTF-8\"", "Bearer realm=\"highwater\""];
                for challenge in challenges {
                    headers.append(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
                }
            }
            StatusCode::TOO_MANY_REQUESTS => {
                headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
            }
            _ => {}
        }
        response
    }
}

/// The parts of a request that the access check uses.
pub(crate) struct AccessRequest {
    method: Method,
    path: String,
    required_access: RequiredAccess,
    /// A grant on a pipeline that also permits the request, as an alternative to `required_access`.
    alternative: Option<PipelineRight>,
    pub(crate) authorization: Option<HeaderValue>,
    /// The console user's session, if the web console makes this request. It is trusted because it
    /// comes from the request's extensions, which a client cannot set.
    console_session: Option<Session>,
    /// The header that names the user for whom another server forwards the request.
    on_behalf_of: Option<HeaderValue>,
    peer: SocketAddr,
    /// The connection's client certificate, already verified by TLS.
    certificate: Option<Certificate>,
    /// The `ticket` parameter of a stream's URL.
    pub(crate) ticket: Option<String>,
}

impl AccessRequest {
    /// Returns the name of the stream if the request opens one.
    pub(crate) fn stream(&self) -> Option<&str> {
        match &self.required_access {
            RequiredAccess::Right(Operation::Read, Target::Stream(name)) => Some(name),
            _ => None,
        }
    }

    pub(crate) fn of(request: &Request<Body>) -> Self {
        let method = request.method();
        let path = request.uri().path();
        let upgrade = request.headers().contains_key(header::UPGRADE);
        let peer = request.extensions().get::<ConnectInfo<SocketAddr>>();
        Self {
            method: method.clone(),
            path: path.to_owned(),
            required_access: roles::required_access(method, path, upgrade),
            alternative: if upgrade { None } else { PipelineRight::of(method, path) },
            authorization: single_header(request.headers(), &header::AUTHORIZATION),
            console_session: request.extensions().get().cloned(),
            on_behalf_of: single_header(request.headers(), &ON_BEHALF_OF),
            // Only tests have no peer address.
            peer: peer.map_or_else(|| SocketAddr::from(([127, 0, 0, 1], 0)), |peer| peer.0),
            certificate: request.extensions().get().cloned(),
            ticket: None,
        }
    }
}

/// Authenticates and authorizes HTTP requests.
pub(crate) struct HttpAccess {
    access: Arc<Access>,
    /// Rules that map a client certificate's subject to a user.
    subjects: SubjectRules,
    /// The users that may forward requests on behalf of others (`worker.forward_users`).
    servers: Vec<String>,
    hashing: Arc<Semaphore>,
    pub(crate) tickets: Arc<Tickets>,
}

impl HttpAccess {
    pub(crate) fn new(access: Arc<Access>, subjects: SubjectRules, servers: Vec<String>) -> Self {
        let hashing = Arc::new(Semaphore::new(MAX_CONCURRENT_HASHES));
        Self { access, subjects, servers, hashing, tickets: Arc::default() }
    }

    /// Authenticates and authorizes a request. Returns its identity, or `None` for a route that
    /// needs no login.
    pub(crate) async fn admit(&self, request: AccessRequest) -> Result<Option<Admitted>, Denial> {
        if request.required_access == RequiredAccess::Nothing {
            return Ok(None);
        }

        let session = self.authenticate(&request).await?;
        refresh_pipelines(&session);

        let RequiredAccess::Right(operation, target) = &request.required_access else {
            return Ok(Some(Admitted { session, caller: None }));
        };

        let who = session.principal().clone();
        let alternative = request.alternative.as_ref();
        if !session.allows(*operation, target.resource())
            && !alternative.is_some_and(|it| it.is_held_by(&session))
        {
            tracing::warn!(%who, %operation, target = target.text(), "request denied");
            let right = match alternative {
                Some(right) if has_pipeline_grant(&session) => right.text(),
                _ => format!("{operation} on {}", target.text()),
            };
            return Err(Denial::NotAllowed(format!("permission denied: {who} needs {right}")));
        }

        // Changes are logged for auditing, unless the server runs without authentication.
        if !request.method.is_safe() && self.access.everybody().is_none() {
            tracing::info!(%who, method = %request.method, path = request.path, "request authorized");
        }
        Ok(Some(Admitted { session, caller: caller(who, &request) }))
    }

    /// Authenticates an HTTP request. Credentials in headers take precedence over the TLS client
    /// certificate, because a server uses its own certificate when it forwards a user's request.
    pub(crate) async fn authenticate(&self, request: &AccessRequest) -> Result<Session, Denial> {
        if let Some((ticket, stream)) = request.ticket.as_deref().zip(request.stream()) {
            let session = self.tickets.redeem(ticket, stream, Instant::now());
            count_login("ticket", if session.is_some() { "done" } else { "failed" });
            return session.ok_or(Denial::TicketInvalid);
        }
        if let Some(session) =
            request.console_session.clone().or_else(|| Session::of_everybody(&self.access))
        {
            return Ok(session);
        }
        match (&request.on_behalf_of, &request.authorization) {
            (Some(name), None) => self.authenticate_forwarded(name, request.certificate.as_ref()),
            (Some(_), Some(_)) => Err(Denial::MaySpeakForNobody),
            (None, Some(value)) => self.authenticate_header(value.as_bytes(), request.peer).await,
            (None, None) => self.authenticate_certificate(request.certificate.as_ref()),
        }
    }

    /// Authenticates a request that another server forwards for the user `name`. Only a client
    /// certificate can identify the sender as a server.
    fn authenticate_forwarded(
        &self,
        name: &HeaderValue,
        certificate: Option<&Certificate>,
    ) -> Result<Session, Denial> {
        let server = certificate.and_then(|it| self.subjects.user(&it.subject));
        let is_trusted_server = |server: &String| {
            self.servers.contains(server) && !self.access.is_gone(&Principal::user(server))
        };
        if !server.as_ref().is_some_and(is_trusted_server) {
            count_login("certificate", "failed");
            tracing::warn!(
                server,
                "rejected a forwarded request: the sender is not in worker.forward_users"
            );
            return Err(Denial::MaySpeakForNobody);
        }

        // A repeated or non-ASCII header gives an empty name, which no user has.
        let name = name.to_str().map(roles::decoded).unwrap_or_default();
        let user = Principal::user(&name);
        if self.access.is_gone(&user) {
            count_login("certificate", "failed");
            tracing::warn!(
                server,
                name,
                "rejected a forwarded request: the user does not exist on this server"
            );
            return Err(Denial::Failed);
        }
        count_login("certificate", "done");
        Ok(Session::of_certificate(&self.access, user, certificate.map_or(0, |it| it.ends)))
    }

    fn authenticate_certificate(
        &self,
        certificate: Option<&Certificate>,
    ) -> Result<Session, Denial> {
        let Certificate { subject, ends } = certificate.ok_or(Denial::NoLogin)?;
        let user = self.subjects.user(subject).map(|name| Principal::user(&name));
        match user.filter(|user| !self.access.is_gone(user)) {
            Some(user) => {
                count_login("certificate", "done");
                Ok(Session::of_certificate(&self.access, user, *ends))
            }
            None => {
                count_login("certificate", "failed");
                tracing::warn!(%subject, "the client certificate does not map to a user");
                Err(Denial::Failed)
            }
        }
    }

    async fn authenticate_header(
        &self,
        header: &[u8],
        peer: SocketAddr,
    ) -> Result<Session, Denial> {
        let credentials = AuthorizationHeader::parse(header).ok();
        let scheme = credentials.as_ref().map_or("basic", AuthorizationHeader::scheme);
        // Check the throttle while holding the permit, so that concurrent attempts cannot bypass
        // it.
        let permit = Arc::clone(&self.hashing).acquire_owned().await;
        if !self.access.attempts().may_try(peer.ip(), Instant::now()) {
            count_login(scheme, "throttled");
            return Err(Denial::Throttled);
        }

        // The check owns the permit and records its own result, because a client that disconnects
        // cancels this future but not the blocking task.
        let is_password = matches!(credentials, Some(AuthorizationHeader::Basic(..)));
        let access = Arc::clone(&self.access);
        let check = move || {
            let session = check_credentials(&access, credentials, scheme, peer);
            drop(permit);
            session
        };
        let session = if is_password {
            tokio::task::spawn_blocking(check).await.ok().flatten()
        } else {
            check()
        };

        if session.is_none() {
            tokio::time::sleep(FAILURE_DELAY).await;
        }
        session.ok_or(Denial::Failed)
    }
}

/// Verifies credentials, and records the result in the metrics and the throttle. `None` stands for
/// a malformed header. Blocks while it hashes a password.
fn check_credentials(
    access: &Arc<Access>,
    credentials: Option<AuthorizationHeader>,
    scheme: &'static str,
    peer: SocketAddr,
) -> Option<Session> {
    let session = match credentials {
        Some(AuthorizationHeader::Bearer(token)) => Session::of_token(access, &token),
        Some(AuthorizationHeader::Basic(name, password)) => {
            Session::of_password(access, &name, &password)
        }
        None => None,
    };

    if session.is_some() {
        count_login(scheme, "done");
    } else {
        access.attempts().failed(peer.ip(), Instant::now());
        count_login(scheme, "failed");
        tracing::warn!(%peer, scheme, "HTTP authentication failed");
    }
    session
}

/// Returns the user name to send along if the request is forwarded to another server, which cannot
/// see the user's client certificate.
///
/// Returns `None` if the request has an `Authorization` header.
fn caller(who: Principal, request: &AccessRequest) -> Option<Caller> {
    match who {
        Principal::User(name) if request.authorization.is_none() => Some(Caller(name.to_string())),
        _ => None,
    }
}

/// Returns the value of a header that must occur only once. If it is repeated, returns an empty
/// value that fails authentication, because the copies could name different users.
fn single_header(headers: &HeaderMap, name: &HeaderName) -> Option<HeaderValue> {
    let mut all = headers.get_all(name).iter();
    let first = all.next()?;
    Some(if all.next().is_none() { first.clone() } else { HeaderValue::from_static("") })
}

fn count_login(scheme: &'static str, outcome: &'static str) {
    counter!(LOGINS, "scheme" => scheme, "outcome" => outcome).increment(1);
}

#[cfg(test)]
mod tests;
