//! Settings of the streams service.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_cdc::baseline::Baselines;
use highwater_cdc::encode::ValueModes;
use highwater_cdc::rules::OldValues;
use highwater_kafka_client::Bootstrap;

/// A callback that returns the name and state of the connector that writes a topic.
pub type WriterOf = Arc<dyn Fn(&str) -> Option<(String, &'static str)> + Send + Sync>;

/// A callback that returns the Debezium value formats of a topic's source, if it uses them.
pub type ModesOf = Arc<dyn Fn(&str) -> Option<ValueModes> + Send + Sync>;

/// A callback that asks a topic's source for the tables whose old rows it does not log. It returns
/// `None` if the source does not answer.
pub type OldValuesOf =
    Arc<dyn Fn(String) -> BoxFuture<'static, Option<Vec<OldValues>>> + Send + Sync>;

/// The configuration for [`crate::Streams::start`].
#[derive(Clone)]
pub struct StreamsConfig {
    /// The address and connection settings of the Kafka-protocol broker that stores the topics.
    pub bootstrap: Bootstrap,
    /// The compacted topic that stores stream resources. It is created if missing.
    pub state_topic: String,
    /// True if other servers also modify the streams in the state topic.
    pub is_shared: bool,
    /// True if clients connect over TLS. Determines the scheme in links and AsyncAPI documents.
    pub has_tls: bool,
    /// A callback that finds the connector that writes a topic, so that heartbeats can report the
    /// connector's state. The default callback always returns `None`.
    pub writer_of: WriterOf,
    /// The callback with which rules are checked. The default reports no tables.
    pub old_values_of: OldValuesOf,
    /// The callback with which comparisons are checked. The default reports no formats.
    pub modes_of: ModesOf,
    /// The service that finds and requests snapshots. Without it, `begin=snapshot` is rejected.
    pub baselines: Option<Arc<dyn Baselines>>,
    /// Limits and timeouts.
    pub limits: Limits,
}

impl StreamsConfig {
    /// Returns the default configuration for the Kafka-protocol broker at `bootstrap`.
    pub fn new(bootstrap: impl Into<Bootstrap>) -> Self {
        Self {
            bootstrap: bootstrap.into(),
            state_topic: "highwater.streams".to_owned(),
            is_shared: false,
            has_tls: false,
            writer_of: Arc::new(|_| None),
            old_values_of: Arc::new(|_| Box::pin(async { Some(Vec::new()) })),
            modes_of: Arc::new(|_| None),
            baselines: None,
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
    /// Time to wait for the log to catch up when a client resumes at a position beyond the end of
    /// the log (rule S2 in `internals/invariants.md`).
    pub hold_ahead: Duration,
    /// The number of earlier records that are scanned when a client connects with `begin=now`. The
    /// scan lets the server recognize later duplicates of those records.
    pub look_back: u64,
    /// Maximum time by which a source database's clock may be ahead of the broker's clock.
    ///
    /// A search for a record by commit time starts this much earlier (rule L6 in
    /// `internals/invariants.md`).
    pub lookup_slack: Duration,
    /// Maximum time to wait for a transaction's next record while the server searches for the end
    /// of that transaction.
    pub transaction_wait: Duration,
    /// Maximum interval between pings on an open connection.
    pub ping_every: Duration,
    /// Maximum time to wait for the description of a record's table to appear in the schema topic.
    pub table_wait: Duration,
    /// Maximum time for which a connection retries reading while the broker is unreachable.
    pub log_patience: Duration,
    /// Maximum number of bytes per fetch from the log.
    pub fetch_bytes: u32,
    /// Maximum time that a WebSocket message is delayed so that further records can be added to it.
    ///
    /// There is no delay if no further records are available (rule S4 in
    /// `internals/invariants.md`).
    pub linger: Duration,
    /// Timeout for sending a session's last message and close frame.
    pub close_wait: Duration,
    /// Time for which a `begin=snapshot` request waits for the source before it must be repeated.
    pub snapshot_wait: Duration,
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
            snapshot_wait: Duration::from_secs(8),
        }
    }
}
