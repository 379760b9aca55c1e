//! Limits failed logins, so that the connector does not lock its ServiceNow user.
//!
//! By default, ServiceNow locks a user after five failed logins ("Specify lockout for failed login
//! attempts" in ServiceNow's documentation).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::answer::Refusal;

/// The time after a rejected login during which new clients fail without contacting ServiceNow.
///
/// One connector start creates several clients. If each of them tried a wrong password, ServiceNow
/// could lock the account.
const SAME_START: Duration = Duration::from_secs(2);

/// Time after which a login rejection is forgotten.
const REMEMBERED: Duration = Duration::from_secs(60);

/// The login state of one set of credentials, shared by all clients that use them.
#[derive(Default)]
pub(crate) struct Account {
    state: Mutex<LoginState>,
    trial: tokio::sync::Mutex<()>,
}

#[derive(Default)]
enum LoginState {
    #[default]
    Unknown,
    Accepted(Instant),
    Rejected(Instant, Refusal),
}

/// A lock that lets only one request at a time try unverified credentials.
pub(crate) type Trial<'a> = tokio::sync::MutexGuard<'a, ()>;

impl Account {
    /// Waits until a client that was created at `created` may send a request.
    ///
    /// Returns `None` if ServiceNow has accepted the credentials since then. Otherwise returns a
    /// lock guard, so that only one request at a time tries the unverified credentials.
    pub(crate) async fn admit(&self, created: Instant) -> Result<Option<Trial<'_>>, Refusal> {
        if self.is_accepted(created)? {
            return Ok(None);
        }
        let trial = self.trial.lock().await;
        Ok((!self.is_accepted(created)?).then_some(trial))
    }

    /// Returns true if the credentials were accepted since `created`. Fails if they were recently rejected, and the
    /// client was created before that or within [`SAME_START`] of it.
    fn is_accepted(&self, created: Instant) -> Result<bool, Refusal> {
        match &*self.state.lock() {
            LoginState::Accepted(at) => Ok(*at >= created),
            LoginState::Rejected(at, refusal)
                if created < *at + SAME_START && at.elapsed() < REMEMBERED =>
            {
                Err(refusal.clone())
            }
            _ => Ok(false),
        }
    }

    pub(crate) fn accept(&self) {
        *self.state.lock() = LoginState::Accepted(Instant::now());
    }

    pub(crate) fn reject(&self, refusal: &Refusal) {
        *self.state.lock() = LoginState::Rejected(Instant::now(), refusal.clone());
    }

    /// Marks the credentials as unverified, so that only one request tries them next. Called after
    /// a 401 for credentials that worked before.
    pub(crate) fn doubt(&self) {
        let mut state = self.state.lock();
        if matches!(*state, LoginState::Accepted(_)) {
            *state = LoginState::Unknown;
        }
    }

    pub(crate) fn was_recently_rejected(&self) -> bool {
        matches!(*self.state.lock(), LoginState::Rejected(at, _) if at.elapsed() < REMEMBERED)
    }
}
