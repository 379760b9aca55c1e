//! Tracks the connections that `sslmode=prefer` has opened without TLS after a failed handshake.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use highwater_connector::{Finding, Severity};
use tokio::time::timeout;

use super::{Host, Login, LoginError, Transport, code};

/// The time between two tests of whether TLS works again. Each failure adds a line to the server's log.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The SQLSTATE class of a rejected login.
const INVALID_AUTHORIZATION: &str = "28";

/// A failed handshake. The unencrypted connection that followed it holds it until it closes.
pub(super) struct Fallback {
    server: Host,
    /// Names neither host nor user, which may come from secret references.
    cause: String,
}

/// The fallbacks of a login and its clones.
#[derive(Default)]
pub(super) struct Fallbacks {
    all: Vec<Weak<Fallback>>,
    /// Set if the newest connection fell back. It keeps the warning between brief connections.
    newest: Option<Arc<Fallback>>,
    next_probe: Option<Instant>,
    /// Whether a probe's login was rejected. More attempts could lock the account (rule R8).
    is_rejected: bool,
}

pub(super) type SharedFallbacks = Arc<Mutex<Fallbacks>>;

impl Fallbacks {
    pub(super) fn note_failure(
        &mut self,
        server: Host,
        cause: String,
        now: Instant,
    ) -> Arc<Fallback> {
        self.all.retain(|fallback| fallback.strong_count() > 0);
        if self.all.is_empty() {
            tracing::warn!(code = code::TLS_HANDSHAKE, cause, "TLS failed; connecting without TLS");
            self.next_probe = Some(now + PROBE_INTERVAL);
        }

        let fallback = Arc::new(Fallback { server, cause });
        self.all.push(Arc::downgrade(&fallback));
        self.newest = Some(Arc::clone(&fallback));
        fallback
    }

    pub(super) fn note_success(&mut self) {
        self.newest = None;
    }

    /// Forgets the fallbacks of a server that no longer offers TLS.
    pub(super) fn note_no_tls(&mut self, server: &Host) {
        self.newest = None;
        self.all.retain(|fallback| fallback.upgrade().is_some_and(|it| it.server != *server));
    }

    fn current(&self) -> Option<Arc<Fallback>> {
        self.all.iter().rev().find_map(Weak::upgrade)
    }

    /// Returns the server to probe, if a probe is due.
    fn begin_probe(&mut self, now: Instant) -> Option<Host> {
        if self.is_rejected || now < self.next_probe? {
            return None;
        }
        self.next_probe = Some(now + PROBE_INTERVAL);
        self.current().map(|fallback| fallback.server.clone())
    }

    /// Returns true if new connections are encrypted, but an earlier one is still open without TLS.
    fn has_outdated_connection(&self) -> bool {
        self.newest.is_none() && self.current().is_some()
    }
}

impl Login {
    pub(super) fn fallbacks(&self) -> MutexGuard<'_, Fallbacks> {
        self.hosts.fallbacks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns a warning if a connection of this login, or of a clone, is unencrypted because its
/// handshake failed. `role` is `source` or `target`.
pub fn tls_fallback_warning(login: &Login, role: &str) -> Option<Finding> {
    let fallback = login.fallbacks().current()?;
    let cause = &fallback.cause;
    Some(Finding::new(
        Severity::Warning,
        code::TLS_HANDSHAKE,
        format!(
            "the connection to the {role} is not encrypted, because the TLS handshake failed: {cause}"
        ),
        "with sslmode=prefer, all data then crosses the network in clear text",
        "check PostgreSQL's log, its certificate and its TLS settings; or set sslmode to require to \
         stop instead, or to disable to accept clear text",
    ))
}

/// Makes the connections of `renewed`, a login with newer secrets, count as those of `first`.
pub fn share_tls_fallbacks(first: &Login, renewed: &mut Login) {
    renewed.hosts.fallbacks = Arc::clone(&first.hosts.fallbacks);
}

/// Returns true if the caller should reconnect, because it has an unencrypted connection although
/// TLS works again. Connects at most every ten seconds, and only while there is a warning.
pub async fn can_restore_tls(login: &Login) -> bool {
    let Some(server) = login.fallbacks().begin_probe(Instant::now()) else { return false };
    timeout(PROBE_TIMEOUT, Box::pin(probe(&login.at(&server)))).await.unwrap_or(false)
}

async fn probe(login: &Login) -> bool {
    let is_reachable = Transport::open(login).await.is_ok();
    if !is_reachable || !login.fallbacks().has_outdated_connection() {
        return false;
    }

    // `pg_hba.conf` may reject the user over TLS. Reconnecting would then stop a task that works.
    match login.connect(&[]).await {
        Ok((client, socket)) => {
            drop(client);
            let _ = socket.await;
            login.fallbacks().has_outdated_connection()
        }
        Err(LoginError::Server(error)) => {
            login.fallbacks().is_rejected =
                error.code().is_some_and(|state| state.code().starts_with(INVALID_AUTHORIZATION));
            false
        }
        Err(LoginError::Transport(_)) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(name: &str) -> Host {
        Host { name: name.to_owned(), ..Host::default() }
    }

    fn fall_back(fallbacks: &mut Fallbacks, now: Instant) -> Arc<Fallback> {
        fallbacks.note_failure(server("db"), "no common cipher".to_owned(), now)
    }

    #[test]
    fn a_fallback_counts_until_tls_works_and_its_connection_has_closed() {
        let mut fallbacks = Fallbacks::default();
        drop(fall_back(&mut fallbacks, Instant::now()));
        assert!(fallbacks.current().is_some(), "the next connection would fall back too");

        let connection = fall_back(&mut fallbacks, Instant::now());
        assert!(!fallbacks.has_outdated_connection());

        fallbacks.note_success();
        assert!(fallbacks.current().is_some() && fallbacks.has_outdated_connection());

        drop(connection);
        assert!(fallbacks.current().is_none() && !fallbacks.has_outdated_connection());
    }

    #[test]
    fn a_server_that_turns_tls_off_has_no_fallbacks() {
        let mut fallbacks = Fallbacks::default();
        let _connection = fall_back(&mut fallbacks, Instant::now());

        fallbacks.note_no_tls(&server("other"));
        assert!(fallbacks.current().is_some());
        fallbacks.note_no_tls(&server("db"));
        assert!(fallbacks.current().is_none());
    }

    #[test]
    fn probes_are_paced_and_end_with_the_warning_or_a_rejected_login() {
        let start = Instant::now();
        let after = |intervals: u32| start + PROBE_INTERVAL * intervals;
        let mut fallbacks = Fallbacks::default();
        assert_eq!(fallbacks.begin_probe(start), None);

        drop(fall_back(&mut fallbacks, start));
        assert_eq!(fallbacks.begin_probe(start), None);
        // Further fallbacks do not postpone the probe.
        drop(fall_back(&mut fallbacks, after(1)));
        assert_eq!(fallbacks.begin_probe(after(1)), Some(server("db")));
        assert_eq!(fallbacks.begin_probe(after(1)), None);

        fallbacks.note_success();
        assert_eq!(fallbacks.begin_probe(after(2)), None);

        let _connection = fall_back(&mut fallbacks, after(2));
        fallbacks.is_rejected = true;
        assert_eq!(fallbacks.begin_probe(after(9)), None);
    }
}
