//! SaslHandshake and SaslAuthenticate: authentication and reauthentication.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use highwater_access::{Login, Mechanism, Principal, Step};
use highwater_coordinator::blocking;
use highwater_protocol::{
    ApiKey, ErrorCode, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse, Secret,
};
use tokio::sync::SemaphorePermit;

use crate::api::call::{Call, Reply, RequestError};
use crate::api::dispatch;
use crate::auth::authorizer::Authorizer;
use crate::auth::session::{Origin, Session};
use crate::counters;
use crate::node::Node;
use crate::wire::answer::Answer;

/// Maximum number of characters of a mechanism name that are logged.
const MAX_LOGGED_NAME_CHARS: usize = 40;

/// The reason that a login failed, for the server's log.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum LoginError {
    #[error("{0} authentication failed: {1}")]
    Refused(Mechanism, highwater_access::LoginError),
    #[error("SASL mechanism {0:?} is not supported")]
    Mechanism(String),
    #[error("reauthentication cannot change the user")]
    OtherUser,
    #[error("too many failed logins from this address")]
    TooMany,
}

/// The result of processing one login message.
pub(super) enum LoginOutcome {
    /// Send this response; the login continues.
    Answered(Answer),
    /// Send this response; the login succeeded with this session.
    LoggedIn(Answer, Session),
    /// Send the response, if any, and close the connection.
    Failed(Option<Answer>, LoginError),
}

/// The SASL state machine of one connection.
pub(super) struct Authenticator {
    auth: Authorizer,
    is_tls: bool,
    exchange: Option<SaslExchange>,
}

struct SaslExchange {
    mechanism: Mechanism,
    login: Login,
    /// True if messages have no Kafka request header (SaslHandshake version 0).
    raw: bool,
}

impl Authenticator {
    pub(super) const fn new(auth: Authorizer, is_tls: bool) -> Self {
        Self { auth, is_tls, exchange: None }
    }

    /// Returns true if the next frame is a SASL message without a request header.
    pub(super) fn expects_raw_frame(&self) -> bool {
        self.exchange.as_ref().is_some_and(|exchange| exchange.raw)
    }

    /// Returns true if a frame on an authenticated connection is part of a reauthentication.
    pub(super) fn is_reauthentication(&self, session: &Session, frame: &[u8]) -> bool {
        let may_log_in_again = session.origin == Origin::Certificate || self.lifetime().is_some();
        may_log_in_again
            && session.origin != Origin::Unlocked
            && Call::read(frame).is_ok_and(|call| {
                matches!(call.api, ApiKey::SaslHandshake | ApiKey::SaslAuthenticate)
            })
    }

    /// Processes a frame during a login. Any request other than SASL or ApiVersions is an error
    /// that closes the connection.
    pub(super) async fn process_frame(
        &mut self,
        frame: Bytes,
    ) -> Result<LoginOutcome, RequestError> {
        if self.expects_raw_frame() {
            return Ok(self.message(None, frame).await);
        }

        let call = Call::read(&frame)?;
        // The second value is true once the handshake has selected a mechanism.
        match (call.api, self.exchange.is_some()) {
            (ApiKey::ApiVersions, false) => match dispatch::begin(&self.auth, frame).await? {
                Reply::Ready(answer) => Ok(LoginOutcome::Answered(answer)),
                Reply::Later(_) | Reply::Fetch(_) | Reply::Silent => {
                    Err(RequestError::BeforeLogin(call.api))
                }
            },
            (ApiKey::SaslHandshake, false) => self.handshake(call, frame),
            (ApiKey::SaslAuthenticate, true) => {
                let request: SaslAuthenticateRequest = call.request(frame)?;
                Ok(self.message(Some(call), request.auth_bytes.0).await)
            }
            (api, _) => Err(RequestError::BeforeLogin(api)),
        }
    }

    fn handshake(&mut self, call: Call, frame: Bytes) -> Result<LoginOutcome, RequestError> {
        let request: SaslHandshakeRequest = call.request(frame)?;
        let offered = self.offered();
        let chosen = offered.iter().find(|mechanism| mechanism.name() == request.mechanism);
        let is_logged_in = self.auth.session.origin == Origin::Login;
        let error_code = match chosen {
            None => ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            // Reauthentication needs request headers to distinguish its messages from other
            // requests.
            Some(_) if is_logged_in && call.version == 0 => ErrorCode::ILLEGAL_SASL_STATE,
            Some(_) => ErrorCode::NONE,
        };

        let mechanisms = offered.iter().map(|mechanism| mechanism.name().to_owned()).collect();
        let answer = call.answer(&SaslHandshakeResponse { error_code, mechanisms });

        match chosen {
            Some(mechanism) if error_code.is_ok() => {
                let mechanism = *mechanism;
                let raw = call.version == 0;
                self.exchange =
                    Some(SaslExchange { mechanism, login: Login::begin(mechanism), raw });
                Ok(LoginOutcome::Answered(answer))
            }
            _ => {
                // Truncate the name, because it is untrusted input that is logged.
                let named = request.mechanism.chars().take(MAX_LOGGED_NAME_CHARS).collect();
                Ok(LoginOutcome::Failed(Some(answer), LoginError::Mechanism(named)))
            }
        }
    }

    /// Returns the SASL mechanisms that this client may use.
    ///
    /// PLAIN sends the password unencrypted. It is therefore offered only over TLS, to loopback
    /// clients, or if `plain_in_clear` is set.
    fn offered(&self) -> Vec<Mechanism> {
        let sasl = &self.auth.node.config.sasl;
        let allows_plain =
            self.is_tls || sasl.plain_in_clear || self.auth.session.peer.ip().is_loopback();
        let mut mechanisms = sasl.mechanisms.clone();
        mechanisms.retain(|mechanism| allows_plain || *mechanism != Mechanism::Plain);
        mechanisms
    }

    fn lifetime(&self) -> Option<Duration> {
        self.auth.node.config.sasl.lifetime
    }

    /// Processes one message of the SASL mechanism. `call` is None if the message had no request
    /// header.
    async fn message(&mut self, call: Option<Call>, message: Bytes) -> LoginOutcome {
        let Some(SaslExchange { mechanism, login, raw }) = self.exchange.take() else {
            return LoginOutcome::Failed(None, LoginError::TooMany);
        };

        let node = Arc::clone(&self.auth.node);
        // Check the throttle while holding the permit, so that concurrent password guesses are
        // counted one by one.
        let _permit = acquire_hash_permit(&node, &login).await;
        let attempts = node.config.access.attempts();
        let peer = self.auth.session.peer.ip();
        if !attempts.may_try(peer, Instant::now()) {
            counters::login(mechanism.name(), "throttled");
            return LoginOutcome::Failed(None, LoginError::TooMany);
        }

        let (login, step) = step(&node, login, message).await;
        let failed = |error: LoginError| {
            attempts.failed(peer, Instant::now());
            counters::login(mechanism.name(), "failed");
            LoginOutcome::Failed(call.map(|call| refusal(call, mechanism)), error)
        };
        match step {
            Ok(Step::Asked(bytes)) => {
                self.exchange = Some(SaslExchange { mechanism, login, raw });
                LoginOutcome::Answered(server_message(call, bytes, Duration::ZERO))
            }
            Ok(Step::LoggedIn(principal, _)) if self.changes_user(&principal) => {
                failed(LoginError::OtherUser)
            }
            Ok(Step::LoggedIn(principal, last)) => {
                counters::login(mechanism.name(), "done");
                self.start_session(call, principal, last)
            }
            Err(refusal) => failed(LoginError::Refused(mechanism, refusal)),
        }
    }

    /// Returns true if a reauthentication would change the session's user, which KIP-368 forbids. A
    /// SASL login may still replace a user that came from a TLS client certificate.
    fn changes_user(&self, principal: &Principal) -> bool {
        let session = &self.auth.session;
        session.origin == Origin::Login && session.principal != *principal
    }

    fn start_session(
        &mut self,
        call: Option<Call>,
        principal: Principal,
        last: Vec<u8>,
    ) -> LoginOutcome {
        let lifetime = self.lifetime();
        let mut session = Session::new(principal, self.auth.session.peer, Origin::Login);
        session.ends = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
        self.auth.session = Arc::new(session.clone());
        LoginOutcome::LoggedIn(server_message(call, last, lifetime.unwrap_or_default()), session)
    }
}

/// Acquires a semaphore permit if the next login step hashes a password. Hashing takes
/// milliseconds, so the number of concurrent hashes is limited.
async fn acquire_hash_permit<'a>(node: &'a Node, login: &Login) -> Option<SemaphorePermit<'a>> {
    if !login.is_slow() {
        return None;
    }

    // The semaphore is never closed.
    node.hashing.acquire().await.ok()
}

/// Runs one login step. A step that hashes a password runs on a blocking thread.
async fn step(
    node: &Arc<Node>,
    mut login: Login,
    message: Bytes,
) -> (Login, Result<Step, highwater_access::LoginError>) {
    if !login.is_slow() {
        let step = login.step(&node.config.access, &message);
        return (login, step);
    }
    let node = Arc::clone(node);
    blocking(move || {
        let step = login.step(&node.config.access, &message);
        (login, step)
    })
    .await
}

/// Encodes the server's SASL message, as a SaslAuthenticate response or as a raw frame.
fn server_message(call: Option<Call>, bytes: Vec<u8>, lifetime: Duration) -> Answer {
    let Some(call) = call else { return raw(&bytes) };
    call.answer(&SaslAuthenticateResponse {
        auth_bytes: Secret(bytes.into()),
        session_lifetime_ms: i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX),
        ..Default::default()
    })
}

fn raw(bytes: &[u8]) -> Answer {
    let mut out = BytesMut::with_capacity(4 + bytes.len());
    out.put_u32(u32::try_from(bytes.len()).unwrap_or(0));
    out.put_slice(bytes);
    out.freeze().into()
}

/// Builds the response to a failed login. It does not reveal whether the user exists.
fn refusal(call: Call, mechanism: Mechanism) -> Answer {
    call.answer(&SaslAuthenticateResponse {
        error_code: ErrorCode::SASL_AUTHENTICATION_FAILED,
        error_message: Some(format!(
            "Authentication failed: invalid credentials with SASL mechanism {mechanism}"
        )),
        ..Default::default()
    })
}
