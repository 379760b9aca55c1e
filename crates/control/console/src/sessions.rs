//! The console's logins, and its tokens against cross-site request forgery.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use highwater_access::{Session, Token};
use parking_lot::Mutex;

/// Lifetime of a web console session, counted from login. An idle timeout would not work, because
/// an open page refreshes itself.
pub(crate) const LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// Maximum number of sessions per user. A further login ends the user's oldest session.
const MAX_PER_USER: usize = 20;

/// The login sessions of the web console. They contain no passwords, and a server restart ends
/// them.
pub(crate) struct Sessions {
    /// The login and the expiry time of each session, by its secret.
    open: Mutex<HashMap<String, (Session, Instant)>>,
    form_key: hmac::Key,
}

/// Returns a random secret, or `None` if the operating system supplies no random bytes.
pub(crate) fn random() -> Option<String> {
    Some(Token::mint("session").ok()?.1.reveal().to_owned())
}

impl Sessions {
    /// Creates an empty session store. Returns `None` if the operating system supplies no random
    /// bytes.
    pub(crate) fn new() -> Option<Self> {
        let form_key = hmac::Key::new(hmac::HMAC_SHA256, random()?.as_bytes());
        Some(Self { open: Mutex::default(), form_key })
    }

    /// Starts a session and returns its secret.
    pub(crate) fn start(&self, pass: Session, now: Instant) -> Option<String> {
        let mut open = self.open.lock();
        open.retain(|_, (_, expires)| *expires > now);
        let users_sessions =
            open.iter().filter(|(_, (other, _))| other.principal() == pass.principal());
        let oldest = users_sessions
            .clone()
            .min_by_key(|(_, (_, expires))| *expires)
            .map(|(key, _)| key.clone());
        if let Some(oldest) = oldest.filter(|_| users_sessions.count() >= MAX_PER_USER) {
            open.remove(&oldest);
        }

        let secret = random()?;
        open.insert(secret.clone(), (pass, now + LIFETIME));
        Some(secret)
    }

    /// Returns the login of the console session with this secret. Returns `None` if the session is
    /// unknown or expired, or if its user or credential was removed.
    pub(crate) fn find(&self, secret: &str, now: Instant) -> Option<Session> {
        let (pass, expires) = self.open.lock().get(secret)?.clone();
        (expires > now && pass.holds()).then_some(pass)
    }

    pub(crate) fn end(&self, secret: &str) {
        self.open.lock().remove(secret);
    }

    /// Returns the CSRF token for web console forms, which is an HMAC of `owner`.
    pub(crate) fn form_token(&self, owner: &str) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&self.form_key, owner.as_bytes()))
    }

    pub(crate) fn accepts_form(&self, owner: &str, token: &str) -> bool {
        let tag = BASE64_URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        hmac::verify(&self.form_key, owner.as_bytes(), &tag).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_access::Access;

    use super::*;

    #[test]
    fn a_session_ends_by_age_logout_or_newer_logins() {
        let sessions = Sessions::new().unwrap();
        let now = Instant::now();
        let pass = Session::of_everybody(&Arc::new(Access::open())).unwrap();
        let start =
            |second| sessions.start(pass.clone(), now + Duration::from_secs(second)).unwrap();
        let secrets: Vec<_> = (0..=MAX_PER_USER as u64).map(start).collect();
        assert!(sessions.find(&secrets[0], now).is_none());
        assert!(sessions.find(&secrets[1], now + LIFETIME).is_some());
        assert!(sessions.find(&secrets[1], now + LIFETIME + Duration::from_secs(1)).is_none());
        sessions.end(&secrets[2]);
        assert!(sessions.find(&secrets[2], now).is_none());
    }

    #[test]
    fn a_form_token_fits_only_its_owner_and_server() {
        let sessions = Sessions::new().unwrap();
        let token = sessions.form_token("ann");
        assert!(sessions.accepts_form("ann", &token));
        assert!(!sessions.accepts_form("bob", &token) && !sessions.accepts_form("ann", ""));
        assert!(!Sessions::new().unwrap().accepts_form("ann", &token));
    }
}
