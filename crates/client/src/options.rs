//! The settings of a consumer.

use std::fmt;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{Error, Scope, Tls};

/// The settings of a [`Consumer`](crate::Consumer).
#[derive(Clone, Debug)]
pub struct Options {
    /// The server's URL: `ws://HOST:PORT` or `wss://HOST:PORT`.
    pub server: String,
    /// The names of the stream and the consumer.
    pub scope: Scope,
    /// The starting point if there is no checkpoint.
    pub begin: Begin,
    /// Whether a batch ends only at the end of a source transaction, so that no transaction is
    /// split.
    pub whole_transactions: bool,
    /// Reports missing changes in [`Batch::gaps`](crate::Batch::gaps) instead of failing.
    pub accept_gaps: bool,
    /// The token or password to log in with. It is needed if the server requires authentication.
    pub login: Option<Login>,
    /// The certificates for `wss`.
    pub tls: Tls,
    /// The interval between heartbeats, in whole seconds.
    pub heartbeat: Duration,
    /// The time without any data from the server after which the connection counts as lost. The
    /// client sends a ping after half of this time.
    pub silence: Duration,
    /// The longest wait between connection attempts.
    pub max_backoff: Duration,
    /// Maximum bytes of JSON in one message, and in the buffer for an incomplete transaction or
    /// chunked record.
    pub max_bytes: usize,
}

impl Options {
    /// Creates options with the default settings, with which a new consumer starts at the oldest
    /// record and fails if changes are missing.
    pub fn new(server: &str, stream: &str, consumer: &str) -> Self {
        Self {
            server: server.to_owned(),
            scope: Scope { stream: stream.to_owned(), consumer: consumer.to_owned() },
            begin: Begin::Earliest,
            whole_transactions: false,
            accept_gaps: false,
            login: None,
            tls: Tls::default(),
            heartbeat: Duration::from_secs(10),
            silence: Duration::from_secs(60),
            max_backoff: Duration::from_secs(10),
            max_bytes: 64 << 20,
        }
    }

    pub(crate) fn url(&self, begin: &str, shard: Option<Shard>) -> Result<String, Error> {
        let server = self.server.trim_end_matches('/');
        if !matches!(server.split_once("://"), Some(("ws" | "wss", _))) || server.contains('@') {
            return Err(Error::Options("server must be ws://HOST:PORT or wss://HOST:PORT"));
        }

        Ok(format!(
            "{server}/services/v2/stream/{}?begin={}&consumer={}&heartbeat={}&onGone={}{}{}",
            escaped(&self.scope.stream),
            escaped(begin),
            escaped(&self.scope.consumer),
            self.heartbeat.as_secs(),
            if self.accept_gaps { "next" } else { "fail" },
            if self.whole_transactions { "&transactions=whole" } else { "" },
            shard
                .map(|Shard { index, count }| format!("&shard={index}/{count}"))
                .unwrap_or_default(),
        ))
    }
}

/// One of `count` shares of a stream.
#[derive(Clone, Copy)]
pub(crate) struct Shard {
    pub(crate) index: u32,
    pub(crate) count: u32,
}

/// Percent-encodes all but the unreserved characters of RFC 3986.
pub(crate) fn escaped(text: &str) -> String {
    const RESERVED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// The starting point of a consumer without a checkpoint. To build a copy of a table, use
/// [`Begin::snapshot`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Begin {
    /// Starts at the oldest retained record.
    Earliest,
    /// Starts after the newest record, so that only new changes are delivered.
    Now,
    /// Starts at a commit time in ISO 8601, or after a record's position (its `pos` field).
    At(String),
}

impl Begin {
    /// Starts with the current rows of the stream's tables, and continues with their changes.
    // Not a variant, because applications match on this enum without a wildcard.
    pub fn snapshot() -> Self {
        Self::At("snapshot".to_owned())
    }

    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Earliest => "earliest",
            Self::Now => "now",
            Self::At(text) => text,
        }
    }
}

/// A credential. Its `Debug` output does not reveal the secret.
#[derive(Clone)]
pub struct Login(pub(crate) String);

impl Login {
    /// Uses a token from `highwater user token`.
    pub fn bearer(token: &str) -> Self {
        Self(format!("Bearer {}", token.trim()))
    }

    /// Uses a user name and password.
    pub fn basic(user: &str, password: &str) -> Self {
        Self(format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
    }
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Login(..)")
    }
}
