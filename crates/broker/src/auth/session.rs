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

    pub(crate) fn is_over(&self) -> bool {
        self.ends.is_some_and(|ends| ends <= Instant::now())
    }
}
