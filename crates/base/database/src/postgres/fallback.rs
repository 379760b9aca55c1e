//! Logs in to PostgreSQL, and tracks the connections of `sslmode=prefer` that lack TLS.
//!
//! A *fallback* is a connection that is unencrypted although its server offers TLS. The warning
//! lasts while such a connection is open, and until a later login needs no fallback.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::{ConnectorError, Finding, Severity, advice};

use super::tls::{ChannelBindingMode, SslMode};
use super::{Host, Login, Transport, code};

/// The SQLSTATE of a login that `pg_hba.conf` rejects. A wrong password has another one, so it is
/// never sent twice (rule R8).
const INVALID_AUTHORIZATION: &str = "28000";

/// The reason why a connection is unencrypted although its server offers TLS. The connection holds
/// it until it closes.
pub(super) struct Fallback {
    pub(super) server: Host,
    /// Names neither host nor user, which may come from secret references.
    pub(super) cause: String,
}

/// The fallbacks of a login and its clones.
#[derive(Default)]
pub(super) struct Fallbacks {
    /// Oldest first. An entry lives while its connection or `newest` holds it.
    all: Vec<Weak<Fallback>>,
    /// Set if the newest connection fell back. It keeps the warning between brief connections.
    newest: Option<Arc<Fallback>>,
}

pub(super) type SharedFallbacks = Arc<Mutex<Fallbacks>>;

impl Fallbacks {
    /// Records a successful login, and its fallback if it had one.
    fn note_login(&mut self, fallback: Option<Arc<Fallback>>) {
        self.all.retain(|earlier| earlier.strong_count() > 0);
        if let Some(fallback) = &fallback {
            // Only the first fallback is logged, so that reconnections do not fill the log.
            if self.all.is_empty() {
                let cause = &fallback.cause;
                tracing::warn!(code = code::TLS_HANDSHAKE, cause, "connected without TLS");
            }
            self.all.push(Arc::downgrade(fallback));
        }
        self.newest = fallback;
    }

    /// Forgets the fallbacks of a server that no longer offers TLS.
    pub(super) fn note_no_tls(&mut self, server: &Host) {
        self.all.retain(|fallback| fallback.upgrade().is_some_and(|it| it.server != *server));
    }

    fn current(&self) -> Option<Arc<Fallback>> {
        self.all.iter().rev().find_map(Weak::upgrade)
    }
}

impl Login {
    pub(super) fn fallbacks(&self) -> MutexGuard<'_, Fallbacks> {
        self.hosts.fallbacks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn allows_clear_text(&self) -> bool {
        self.tls.mode == SslMode::Prefer && self.tls.channel_binding != ChannelBindingMode::Require
    }
}

/// The error of an attempt to log in.
pub trait LoginFailure {
    /// Wraps the error of a connection that could not be opened.
    fn of_transport(error: ConnectorError) -> Self;

    /// Returns the SQLSTATE, if the server rejected the login.
    fn sqlstate(&self) -> Option<&str>;
}

/// Connects, and logs in with `authenticate`. As in libpq, `prefer` tries again without TLS if the
/// server rejects the user over TLS, as a `hostnossl` line does.
///
/// # Errors
/// If the server is unreachable or rejects the login.
pub async fn log_in<T, E: LoginFailure, F: Future<Output = Result<T, E>>>(
    login: &Login,
    authenticate: impl Fn(Transport) -> F,
) -> Result<T, E> {
    let token = Box::pin(login.token()).await.map_err(E::of_transport)?;
    let mut transport = Transport::open(login).await.map_err(E::of_transport)?;
    transport.token = token;

    let may_retry = transport.is_encrypted() && login.allows_clear_text();
    let rejection = match attempt(login, transport, &authenticate).await {
        Err(error) if may_retry && error.sqlstate() == Some(INVALID_AUTHORIZATION) => error,
        outcome => return outcome,
    };

    let Ok(transport) = Transport::open_after_rejection(login).await else { return Err(rejection) };
    // The first error is the user's problem, unless the second attempt got further.
    attempt(login, transport, &authenticate).await.map_err(|error| match error.sqlstate() {
        None | Some(INVALID_AUTHORIZATION) => rejection,
        Some(_) => error,
    })
}

/// Authenticates on one connection. Its fallback is recorded only if the login succeeds.
async fn attempt<T, E, F: Future<Output = Result<T, E>>>(
    login: &Login,
    transport: Transport,
    authenticate: &impl Fn(Transport) -> F,
) -> Result<T, E> {
    let fallback = transport.fallback.clone();
    let session = authenticate(transport).await?;
    login.fallbacks().note_login(fallback);
    Ok(session)
}

/// Returns a warning if a connection of this login, or of a clone, is unencrypted although its
/// server offers TLS. `role` is `source` or `target`.
pub fn tls_fallback_warning(login: &Login, role: &str) -> Option<Finding> {
    let fallback = login.fallbacks().current()?;
    Some(Finding::new(
        Severity::Warning,
        code::TLS_HANDSHAKE,
        format!("the connection to the {role} is not encrypted, because {}", fallback.cause),
        "with sslmode=prefer, all data then crosses the network in clear text",
        advice!(
            "to accept that, set sslmode to disable; otherwise correct PostgreSQL's certificate, TLS \
             settings or pg_hba.conf, as its log says, and {RESTART_CONNECTOR} if it is running"
        ),
    ))
}

/// Makes the connections of `renewed`, a login with newer secrets, count as those of `first`.
pub fn share_tls_fallbacks(first: &Login, renewed: &mut Login) {
    renewed.hosts.fallbacks = Arc::clone(&first.hosts.fallbacks);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(name: &str) -> Host {
        Host { name: name.to_owned(), ..Host::default() }
    }

    fn fall_back(fallbacks: &mut Fallbacks) -> Arc<Fallback> {
        let fallback = Arc::new(Fallback { server: server("db"), cause: String::new() });
        fallbacks.note_login(Some(Arc::clone(&fallback)));
        fallback
    }

    #[test]
    fn a_fallback_counts_until_tls_works_and_its_connection_has_closed() {
        let mut fallbacks = Fallbacks::default();
        drop(fall_back(&mut fallbacks));
        assert!(fallbacks.current().is_some(), "the next connection would fall back too");

        let connection = fall_back(&mut fallbacks);
        fallbacks.note_login(None);
        assert!(fallbacks.current().is_some());

        drop(connection);
        assert!(fallbacks.current().is_none());
    }

    #[test]
    fn a_server_that_turns_tls_off_has_no_fallbacks() {
        let mut fallbacks = Fallbacks::default();
        let _connection = fall_back(&mut fallbacks);

        fallbacks.note_no_tls(&server("other"));
        assert!(fallbacks.current().is_some());
        fallbacks.note_no_tls(&server("db"));
        assert!(fallbacks.current().is_none());
    }
}
