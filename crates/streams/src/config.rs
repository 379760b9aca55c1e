//! Settings of the streams service.

use std::sync::Arc;
use std::time::Duration;

use highwater_kafka::Bootstrap;

/// A callback that returns the name and state of the connector that writes a topic.
pub type WriterOf = Arc<dyn Fn(&str) -> Option<(String, &'static str)> + Send + Sync>;

/// The configuration for [`crate::Streams::start`].
#[derive(Clone)]
pub struct StreamsConfig {
    /// The log's address and connection settings.
    pub bootstrap: Bootstrap,
    /// The compacted topic that stores stream resources. It is created if missing.
    pub state_topic: String,
    /// True if other servers also modify the streams in the state topic.
    pub is_shared: bool,
    /// True if clients connect over TLS. Determines the scheme in links and AsyncAPI documents.
    pub has_tls: bool,
    /// Looks up a topic's connector for heartbeats. The default finds none.
    pub writer_of: WriterOf,
    /// Limits and timeouts.
    pub limits: Limits,
}

impl StreamsConfig {
    /// Returns the default configuration for the log at `bootstrap`.
    pub fn new(bootstrap: impl Into<Bootstrap>) -> Self {
        Self {
            bootstrap: bootstrap.into(),
            state_topic: "highwater.streams".to_owned(),
            is_shared: false,
            has_tls: false,
            writer_of: Arc::new(|_| None),
            limits: Limits::default(),
        }
    }
}

/// Limits and timeouts of streams and sessions.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum number of streams.
    pub streams: usize,
    /// Maximum number of connections across all streams.
    pub sessions: usize,
    /// Time to wait for the log to reach a position that is beyond its end (rule S2).
    pub hold_ahead: Duration,
    /// The number of records that `begin=now` reads back to rebuild the duplicate-suppression state
    /// of each lane (an independently ordered sequence of the source's changes).
    pub look_back: u64,
    /// Maximum time by which a source's clock may be ahead of the log's, for lookups by time (rule
    /// L6).
    pub lookup_slack: Duration,
    /// Time to wait for a transaction's next record while reading ahead to find its end.
    pub transaction_wait: Duration,
    /// Maximum interval between pings on an open connection.
    pub ping_every: Duration,
    /// Time that a record waits for its table description.
    pub table_wait: Duration,
    /// Time for which a session retries an unreachable log.
    pub log_patience: Duration,
    /// Maximum number of bytes per fetch from the log.
    pub fetch_bytes: u32,
    /// Time that a record waits to be batched into a message while more records are available (rule
    /// S4).
    pub linger: Duration,
    /// Timeout for sending a session's last message and close frame.
    pub close_wait: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            streams: 1_000,
            sessions: 5_000,
            hold_ahead: Duration::from_secs(5),
            look_back: 20_000,
            lookup_slack: Duration::from_secs(300),
            transaction_wait: Duration::from_secs(60),
            ping_every: Duration::from_secs(20),
            table_wait: Duration::from_secs(5),
            log_patience: Duration::from_secs(30),
            fetch_bytes: 1 << 20,
            linger: Duration::from_millis(5),
            close_wait: Duration::from_secs(2),
        }
    }
}
