//! Security settings, the parser for `sasl.jaas.config`, and the messages of SCRAM and OAUTHBEARER.
//!
//! Dependency rule: this module does no I/O and must not import the crate's other modules.

pub(crate) mod iam;
pub(crate) mod jaas;
pub(crate) mod oauth;
pub(crate) mod scram;

use std::fmt;

use self::oauth::TokenLogin;

pub use highwater_net::tls::{ClientTls as Tls, Password, Pem, PemPlace};

/// A cluster's bootstrap addresses and security settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// Comma-separated list of brokers as `host:port`.
    pub addresses: String,
    /// TLS and authentication.
    pub security: Security,
}

impl Bootstrap {
    /// Creates settings for plaintext connections without authentication.
    pub fn new(addresses: impl Into<String>) -> Self {
        Self { addresses: addresses.into(), security: Security::default() }
    }

    /// Replaces the security settings.
    #[must_use]
    pub fn with(mut self, security: Security) -> Self {
        self.security = security;
        self
    }
}

impl From<&str> for Bootstrap {
    fn from(addresses: &str) -> Self {
        Self::new(addresses)
    }
}

impl From<&Self> for Bootstrap {
    fn from(bootstrap: &Self) -> Self {
        bootstrap.clone()
    }
}

impl From<&String> for Bootstrap {
    fn from(addresses: &String) -> Self {
        Self::new(addresses)
    }
}

impl fmt::Display for Bootstrap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.addresses)
    }
}

/// The TLS and SASL settings of a Kafka client. The two fields together select Kafka's
/// `security.protocol`: for example, `PLAINTEXT` if neither is set and `SASL_SSL` if both are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Security {
    /// TLS settings; `None` for plaintext.
    pub tls: Option<Tls>,
    /// SASL credentials; `None` to skip SASL authentication.
    pub sasl: Option<Sasl>,
}

impl Security {
    /// Returns settings for SASL authentication without TLS. Use them only for connections within
    /// one machine.
    pub const fn sasl(sasl: Sasl) -> Self {
        Self { tls: None, sasl: Some(sasl) }
    }
}

/// A SASL mechanism and its credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sasl {
    /// PLAIN or SCRAM.
    Password(PasswordLogin),
    /// OAUTHBEARER.
    Token(Box<TokenLogin>),
}

impl Sasl {
    /// Returns the login of `sasl.mechanism=OAUTHBEARER`.
    pub fn token_login(&self) -> Option<TokenLogin> {
        match self {
            Self::Password(_) => None,
            Self::Token(login) => Some(TokenLogin::clone(login)),
        }
    }
}

/// A login with a user's name and password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PasswordLogin {
    /// The mechanism used to authenticate.
    pub mechanism: Mechanism,
    /// Name of the user to authenticate as.
    pub username: String,
    /// The user's password.
    pub password: Password,
}

/// A SASL mechanism that uses a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// PLAIN, which sends the password itself (RFC 4616).
    Plain,
    /// SCRAM with SHA-256 (RFC 5802, 7677). Neither side reveals a reusable secret.
    ScramSha256,
    /// SCRAM with SHA-512.
    ScramSha512,
}

impl Mechanism {
    /// All mechanisms, with the strongest last.
    pub(crate) const ALL: [Self; 3] = [Self::Plain, Self::ScramSha256, Self::ScramSha512];

    /// Returns the mechanism's name in the protocol and in configuration files.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_not_printed() {
        let login = PasswordLogin {
            mechanism: Mechanism::Plain,
            username: "app".to_owned(),
            password: Password::from("s3cret"),
        };
        let bootstrap = Bootstrap::new("a:1").with(Security::sasl(Sasl::Password(login)));
        let printed = format!("{bootstrap:?} {bootstrap}");
        assert!(printed.contains("hidden") && !printed.contains("s3cret"), "{printed}");
    }
}
