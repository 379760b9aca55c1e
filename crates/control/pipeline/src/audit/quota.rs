//! Limits the sessions that all audits together have on each database server. No I/O.

use std::collections::BTreeMap;

const MAX_SESSIONS: usize = 4;

/// The sessions of one audit.
struct SessionClaim<T> {
    /// The server of each session.
    servers: Vec<String>,
    /// The sessions, unless a step is using them.
    idle: Option<T>,
}

/// The sessions of all audits, by the audits' numbers.
pub(super) struct SessionQuota<T> {
    claims: BTreeMap<u64, SessionClaim<T>>,
    /// The identity that was last seen at each address, because a server can have several names.
    identities: BTreeMap<String, String>,
}

impl<T> Default for SessionQuota<T> {
    fn default() -> Self {
        Self { claims: BTreeMap::new(), identities: BTreeMap::new() }
    }
}

impl<T> SessionQuota<T> {
    /// Reserves one session on each of `servers`, or none, so that no two audits wait for each
    /// other. Closes idle sessions if necessary. Returns false if too many are in use.
    pub(super) fn reserve(&mut self, audit: u64, servers: &[String]) -> bool {
        self.release(audit);
        for server in servers {
            while self.used(server) + self.count(servers, server) > MAX_SESSIONS {
                let mut idle = self.claims.iter().filter(|(_, claim)| claim.idle.is_some());
                match idle.find(|(_, claim)| self.count(&claim.servers, server) > 0) {
                    Some((&other, _)) => self.release(other),
                    None => return false,
                }
            }
        }

        self.claims.insert(audit, SessionClaim { servers: servers.to_vec(), idle: None });
        true
    }

    fn used(&self, server: &String) -> usize {
        self.claims.values().map(|claim| self.count(&claim.servers, server)).sum()
    }

    /// Counts the entries of `servers` that are the same server as `server`, under any of its addresses.
    fn count(&self, servers: &[String], server: &String) -> usize {
        let wanted = self.identities.get(server).unwrap_or(server);
        servers.iter().filter(|own| self.identities.get(*own).unwrap_or(own) == wanted).count()
    }

    pub(super) fn identify(&mut self, server: String, identity: String) {
        self.identities.insert(server, identity);
    }

    /// Keeps an audit's sessions between its steps. Another audit's `reserve` may close them.
    pub(super) fn park(&mut self, audit: u64, sessions: T) {
        if let Some(claim) = self.claims.get_mut(&audit) {
            claim.idle = Some(sessions);
        }
    }

    pub(super) fn parked(&self, audit: u64) -> Option<&T> {
        self.claims.get(&audit)?.idle.as_ref()
    }

    /// Returns an audit's idle sessions, which stay reserved.
    pub(super) fn take(&mut self, audit: u64) -> Option<T> {
        self.claims.get_mut(&audit)?.idle.take()
    }

    pub(super) fn release(&mut self, audit: u64) {
        self.claims.remove(&audit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fifth_session_replaces_an_idle_one_or_waits() {
        let on = |source: &str, target: &str| [source, target].map(str::to_owned);
        let mut quota = SessionQuota::default();
        quota.identify("a".to_owned(), "first".to_owned());
        quota.identify("alias".to_owned(), "first".to_owned());
        assert!(quota.reserve(1, &on("b", "c")));
        assert!(quota.reserve(2, &on("a", "a")));
        assert!(quota.reserve(3, &on("a", "alias")));

        quota.park(1, ());
        assert!(!quota.reserve(4, &on("b", "a")));

        quota.park(3, ());
        assert!(quota.reserve(4, &on("b", "a")));
        assert_eq!([quota.take(1), quota.take(3)], [Some(()), None]);
    }
}
