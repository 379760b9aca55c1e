//! The identity of a connection's client.

use std::net::SocketAddr;
use std::time::Instant;

use highwater_access::Principal;

/// The client of an authenticated connection.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    pub(crate) principal: Principal,
    pub(crate) peer: SocketAddr,
    pub(crate) origin: Origin,
    /// The deadline for reauthentication, or None if the session does not expire (KIP-368).
    pub(crate) ends: Option<Instant>,
}

/// The method that established a session's principal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// Authentication is disabled.
    Unlocked,
    /// The client presented a TLS certificate. It may still switch to another user with a SASL
    /// login.
    Certificate,
    /// A SASL login.
    Login,
}

impl Session {
    pub(crate) const fn new(principal: Principal, peer: SocketAddr, origin: Origin) -> Self {
        Self { principal, peer, origin, ends: None }
    }

    /// Returns true if the client has logged in with the password that exists only in this process.
    /// A listener without logins can give any client the server's principal.
    pub(crate) fn is_in_process(&self) -> bool {
        self.principal == Principal::Server && self.origin == Origin::Login
    }

    pub(crate) fn is_expired(&self) -> bool {
        self.ends.is_some_and(|ends| ends <= Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_servers_own_login_is_in_process() {
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        for (principal, origin, expected) in [
            (Principal::Server, Origin::Login, true),
            (Principal::Server, Origin::Unlocked, false),
            (Principal::Anonymous, Origin::Unlocked, false),
            (Principal::User("highwater".into()), Origin::Login, false),
        ] {
            assert_eq!(Session::new(principal, peer, origin).is_in_process(), expected);
        }
    }
}
