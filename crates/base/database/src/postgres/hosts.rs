//! Chooses one of several PostgreSQL servers, as libpq's `target_session_attrs` does.

use std::sync::{Arc, OnceLock};

use highwater_connector::Retry;
use tokio_postgres::SimpleQueryMessage;
use tokio_postgres::error::SqlState;

use super::{Login, LoginError, connection};
use crate::iam::IamLogin;
use crate::url::{host_and_port, port_number};

/// The values of `target_session_attrs`.
pub const SESSION_ATTRIBUTES: [&str; 6] =
    ["any", "read-write", "read-only", "primary", "standby", "prefer-standby"];

const STATE_QUERY: &str = "SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN 'standby'
    WHEN pg_catalog.current_setting('transaction_read_only') = 'on' THEN 'read-only'
    ELSE 'read-write' END";

/// The address of one server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Host {
    /// Host name, or the folder of a Unix socket.
    pub name: String,
    /// The IP address to connect to. If it is empty, the name is resolved.
    pub address: String,
    /// Port.
    pub port: u16,
}

impl Host {
    /// Returns `NAME:PORT`, with an IPv6 address in brackets.
    pub(crate) fn with_port(&self) -> String {
        format!("{}:{}", self.bracketed(), self.port)
    }

    pub(super) fn bracketed(&self) -> String {
        let is_ipv6 = self.name.contains(':') && !self.name.starts_with('/');
        if is_ipv6 { format!("[{}]", self.name) } else { self.name.clone() }
    }
}

/// The servers that a login may use, in the order in which they are tried.
#[derive(Clone)]
pub struct HostList {
    pub(super) hosts: Vec<Host>,
    /// The required kind of server, as a value of `target_session_attrs` such as `read-write`.
    /// Empty means `any`.
    pub(super) wanted: String,
    /// An SQL condition that is true on the servers to prefer if `wanted` allows any. May be empty.
    preference: String,
    /// The server that [`Login::pin_host`] chose. Clones of the list share it.
    pinned: Arc<OnceLock<Host>>,
    /// The login that signs a token for each of these servers.
    pub(super) iam: Option<Arc<IamLogin>>,
}

impl HostList {
    /// Returns true if both lists lead to the same server.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (self.pinned.get(), other.pinned.get()) {
            (None, None) => {
                self.hosts == other.hosts
                    && self.wanted == other.wanted
                    && self.preference == other.preference
            }
            (own, other) => own == other,
        }
    }

    /// Builds the host list from a source connector's settings. `text` returns the value of a
    /// configuration key.
    pub(super) fn new(text: &dyn Fn(&str) -> String, prefix: &str) -> Result<Self, String> {
        let names = text("database.hostname");
        let addresses = text("database.hostaddr");
        let default_port = port_number(&text("database.port"))?;
        if !addresses.is_empty() && addresses.split(',').count() != names.split(',').count() {
            return Err(format!("{prefix}hostaddr must have one address for each host"));
        }

        let mut addresses = addresses.split(',').map(str::trim);
        let host = |entry: &str| {
            let (name, port) = match names.contains(',') {
                true => name_and_port(entry.trim()),
                false => (entry, None),
            };
            let address = addresses.next().unwrap_or_default().to_owned();
            Host { name: name.to_owned(), address, port: port.unwrap_or(default_port) }
        };
        let hosts = names.split(',').map(host).collect();
        let wanted = text("database.target.session.attrs");
        Ok(Self {
            hosts,
            wanted,
            preference: String::new(),
            pinned: Arc::default(),
            iam: IamLogin::read(text)?.map(Arc::new),
        })
    }

    /// Prefers the servers on which the SQL `condition` is true, unless `target_session_attrs` asks
    /// for a kind of server.
    pub fn prefer(&mut self, condition: String) {
        self.preference = condition;
    }

    fn accepts_any(&self) -> bool {
        matches!(self.wanted.as_str(), "" | "any")
    }

    /// Returns the servers.
    pub fn all(&self) -> &[Host] {
        &self.hosts
    }

    /// Rates a server by its `state`, and by whether it meets the preference.
    fn rate(&self, state: &str, is_preferred: bool) -> HostRating {
        let is_wanted = match self.wanted.as_str() {
            "read-write" => state == "read-write",
            "read-only" => state != "read-write",
            "primary" => state != "standby",
            "standby" => state == "standby",
            "prefer-standby" if state == "standby" => true,
            "prefer-standby" => return HostRating::Reachable,
            // With `any`, the best server is writable and meets the preference, if there is one.
            _ => match (state == "read-write", is_preferred) {
                (true, false) if !self.preference.is_empty() => return HostRating::Writable,
                (true, _) => true,
                (false, true) => return HostRating::Preferred,
                (false, false) => return HostRating::Reachable,
            },
        };
        if is_wanted { HostRating::Best } else { HostRating::Unsuitable }
    }
}

/// The suitability of a server, in ascending order. `Preferred` meets the preference but is not
/// writable, and `Writable` is the reverse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum HostRating {
    Unsuitable,
    Reachable,
    Writable,
    Preferred,
    Best,
}

/// Splits an entry of a host list. An IPv6 address has a port only if it is in brackets.
pub(crate) fn name_and_port(entry: &str) -> (&str, Option<u16>) {
    let (name, port) = host_and_port(entry);
    let is_bare_ipv6 = name.contains(':') && !entry.starts_with(['[', '/']);
    match port.parse().ok().filter(|_| !is_bare_ipv6) {
        Some(port) => (name, Some(port)),
        None => (entry.trim_matches(['[', ']']), None),
    }
}

impl Login {
    pub(super) fn server(&self) -> Host {
        Host { name: self.host.clone(), address: self.address.clone(), port: self.port }
    }

    fn at(&self, host: &Host) -> Self {
        let Host { name, address, port } = host.clone();
        Self { host: name, address, port, ..self.clone() }
    }

    /// Returns a login for each server that a session of this login may be on.
    pub(super) fn candidates(&self) -> Vec<Self> {
        if self.pinned_host().is_some() || self.hosts.hosts.len() < 2 {
            return vec![self.current()];
        }
        self.hosts.hosts.iter().map(|host| self.at(host)).collect()
    }

    /// Returns the server that [`Self::pin_host`] chose, if it has chosen one.
    pub fn pinned_host(&self) -> Option<&Host> {
        self.hosts.pinned.get()
    }

    /// Returns a clone of this login that points to the server chosen by [`Self::pin_host`], or to
    /// the first server if none was chosen.
    pub fn current(&self) -> Self {
        self.pinned_host().map_or_else(|| self.clone(), |host| self.at(host))
    }

    /// Chooses the first server that satisfies `target_session_attrs`, and returns a login for it.
    ///
    /// Later calls, also on clones, return the same server. A snapshot and the changes after it
    /// therefore never come from different servers.
    ///
    /// # Errors
    /// If no server is suitable, or one rejects the login.
    pub async fn pin_host(&self) -> Result<Self, LoginError> {
        if self.pinned_host().is_none() {
            let found = self.find_host().await?;
            self.hosts.pinned.get_or_init(|| found.server());
        }
        Ok(self.current())
    }

    /// Returns a login for the first server that satisfies `target_session_attrs`. If that allows
    /// any server, one that meets [`HostList::prefer`] comes first, and then one that accepts
    /// writes. The connection timeout is shared among the servers.
    ///
    /// # Errors
    /// If no server is suitable, or one rejects the login.
    pub(crate) async fn find_host(&self) -> Result<Self, LoginError> {
        let HostList { hosts, wanted, .. } = &self.hosts;
        if hosts.len() == 1 && matches!(wanted.as_str(), "" | "any" | "prefer-standby") {
            return Ok(self.clone());
        }

        // One share remains for the connection that follows.
        let share = self.connect_timeout / u32::try_from(hosts.len() + 1).unwrap_or(u32::MAX);
        let mut reasons = Vec::new();
        let mut best = HostRating::Unsuitable;
        let mut fallback = None;
        let mut connection_limit = None;
        for host in hosts {
            let login = self.at(host);
            let reason = match tokio::time::timeout(share, login.state()).await {
                Ok(Ok((state, is_preferred))) => {
                    match self.hosts.rate(&state, is_preferred) {
                        HostRating::Best => return Ok(login),
                        rating if rating > best => (best, fallback) = (rating, Some(login)),
                        _ => {}
                    }
                    format!("{} is a {state} server", host.with_port())
                }
                Ok(Err(LoginError::Server(error)))
                    if error.code() == Some(&SqlState::TOO_MANY_CONNECTIONS) =>
                {
                    connection_limit = Some(error);
                    continue;
                }
                Ok(Err(LoginError::Transport(error))) if error.retry != Retry::Never => error.what,
                Ok(Err(LoginError::Server(error))) if is_unavailable(&error) => {
                    format!("{} does not accept connections", host.with_port())
                }
                // As in libpq, a rejected login ends the search.
                Ok(Err(error)) => {
                    return fallback.filter(|_| self.hosts.accepts_any()).ok_or(error);
                }
                Err(_) => format!("{} did not respond in time", host.with_port()),
            };
            reasons.push(reason);
        }

        // The server without free connections may be the right one, so report its error instead of
        // falling back to a server with a low rating.
        if let Some(error) = connection_limit.filter(|_| best < HostRating::Preferred) {
            return Err(LoginError::Server(error));
        }

        fallback.ok_or_else(|| {
            let wanted = if wanted.is_empty() { "any" } else { wanted };
            LoginError::Transport(connection(format!(
                "no server is suitable for target_session_attrs={wanted}: {}",
                reasons.join("; ")
            )))
        })
    }

    /// Logs in, and returns `standby`, `read-only` or `read-write`, and whether the server meets the
    /// preference.
    async fn state(&self) -> Result<(String, bool), LoginError> {
        let (client, socket) = self.connect(&[]).await?;
        let sql = match self.hosts.preference.as_str() {
            "" => STATE_QUERY.to_owned(),
            condition => format!("{STATE_QUERY}, {condition}"),
        };
        let query = async move { client.simple_query(&sql).await };
        // The socket closes when the query has dropped the client.
        let (messages, _) = tokio::join!(query, socket);
        let state = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => {
                let field = |index: usize| row.try_get(index).ok().flatten();
                Some((field(0)?.to_owned(), field(1) == Some("t")))
            }
            _ => None,
        };
        Ok(messages.map_err(LoginError::Server)?.iter().find_map(state).unwrap_or_default())
    }
}

/// Returns true if the server closed the connection, or is starting or stopping.
fn is_unavailable(error: &tokio_postgres::Error) -> bool {
    let is_io = std::error::Error::source(error).is_some_and(|cause| cause.is::<std::io::Error>());
    is_io || error.is_closed() || error.code() == Some(&SqlState::CANNOT_CONNECT_NOW)
}
