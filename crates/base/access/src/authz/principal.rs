//! Authenticated identities.

use std::fmt;
use std::sync::Arc;

/// The identity of a connection's client.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Principal {
    /// One of the server's internal clients.
    Server,
    /// Any client of a listener that requires no login.
    Anonymous,
    /// A named user.
    User(Arc<str>),
}

impl Principal {
    /// Returns the principal of the user `name`.
    pub fn user(name: &str) -> Self {
        Self::User(name.into())
    }
}

/// Uses Kafka's principal format, such as `User:ann`.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server => f.write_str("User:highwater"),
            Self::Anonymous => f.write_str("User:ANONYMOUS"),
            Self::User(name) => write!(f, "User:{name}"),
        }
    }
}
