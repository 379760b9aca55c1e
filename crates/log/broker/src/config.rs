//! Broker configuration.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_access::{Access, Mechanism, SubjectRules};
use highwater_net::tls::ServerTls;
use highwater_storage::Overrides;

/// Settings of a broker. [`BrokerConfig::local`] has the defaults.
#[derive(Clone, Debug)]
pub struct BrokerConfig {
    /// The listen address. Port 0 selects a free port.
    pub listen: SocketAddr,
    /// The address that Metadata responses advertise to clients. None means the listen address.
    pub advertise: Option<Endpoint>,
    /// Controls whether a non-loopback address is allowed without TLS and authentication.
    pub reach: Reach,
    /// The users and their permissions.
    pub access: Arc<Access>,
    /// SASL settings, used when authentication is required.
    pub sasl: SaslSettings,
    /// The TLS configuration, or None for plaintext.
    pub tls: Option<Arc<ServerTls>>,
    /// Rules that map a client certificate's subject to a user.
    pub subjects: SubjectRules,
    /// The broker id.
    pub node_id: i32,
    /// Limits on client connections and requests.
    pub limits: Limits,
    /// The policy for creating topics automatically.
    pub auto_create: AutoCreate,
    /// The partition count of a new topic that does not specify one.
    pub default_partitions: i32,
    /// Default settings for new topics.
    pub topic_defaults: Overrides,
}

impl BrokerConfig {
    /// Returns the default configuration with the address `listen`. All clients are trusted, which
    /// suits a log embedded in the program that uses it.
    pub fn new(listen: SocketAddr) -> Self {
        Self {
            listen,
            advertise: None,
            reach: Reach::Loopback,
            access: Arc::new(Access::trusted()),
            sasl: SaslSettings::default(),
            tls: None,
            subjects: SubjectRules::default(),
            node_id: 0,
            limits: Limits::default(),
            auto_create: AutoCreate::Never,
            default_partitions: 1,
            topic_defaults: Overrides::new(),
        }
    }

    /// Returns the default configuration with a free loopback port.
    pub fn local() -> Self {
        Self::new(SocketAddr::from(([127, 0, 0, 1], 0)))
    }
}

/// The SASL settings of a listener.
#[derive(Clone, Debug)]
pub struct SaslSettings {
    /// The enabled mechanisms.
    pub mechanisms: Vec<Mechanism>,
    /// If true, PLAIN is also offered to non-loopback clients without TLS. This exposes passwords
    /// to eavesdroppers.
    pub plain_in_clear: bool,
    /// The time after which a client must reauthenticate, or None for never. Kafka's
    /// `connections.max.reauth.ms`.
    pub lifetime: Option<Duration>,
    /// The delay before a failed login is reported. Kafka's
    /// `connection.failed.authentication.delay.ms`.
    pub failure_delay: Duration,
}

impl Default for SaslSettings {
    fn default() -> Self {
        Self {
            mechanisms: Mechanism::ALL.to_vec(),
            plain_in_clear: false,
            lifetime: None,
            failure_delay: Duration::from_millis(100),
        }
    }
}

/// A host and a port that clients can connect to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// Host name or address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

/// The addresses on which a broker may listen unless it has both TLS and authentication enabled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reach {
    /// Loopback addresses only.
    Loopback,
    /// Any address. Anyone who can connect may read and write everything.
    Anywhere,
}

/// The policy for a Metadata request that names a nonexistent topic.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AutoCreate {
    /// Topics are never created automatically. A Metadata request for a missing topic gets
    /// `UNKNOWN_TOPIC_OR_PARTITION`.
    Never,
    /// A missing topic is created if the Metadata request for it sets `allow_auto_topic_creation`.
    WhenAsked,
}

/// A broker's limits on connections, request sizes and memory, and its timeouts.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum number of open connections, like Kafka's `max.connections`.
    ///
    /// At the limit, a new connection evicts the oldest connection that has not yet sent a request.
    pub connections: usize,
    /// Maximum number of open connections per IP address, like Kafka's `max.connections.per.ip`.
    ///
    /// At the limit, a new connection evicts the oldest connection from the same address that has
    /// not yet sent a request.
    pub connections_per_address: usize,
    /// Maximum number of in-flight requests per connection.
    pub in_flight: usize,
    /// Maximum size in bytes of a frame with an unknown API key or version.
    pub unknown_frame_bytes: usize,
    /// Maximum size in bytes of any request other than Produce. The default fits a Fetch of at
    /// least 30,000 partitions.
    pub request_bytes: usize,
    /// Maximum size in bytes of a Produce request. Kafka's `socket.request.max.bytes`.
    pub produce_bytes: usize,
    /// Maximum bytes of records in a Fetch response. Kafka's broker setting `fetch.max.bytes`.
    pub fetch_bytes: usize,
    /// Total memory in bytes for the large requests and responses of all connections.
    pub memory_bytes: usize,
    /// Maximum number of partitions per topic.
    pub partitions_per_topic: i32,
    /// Maximum idle time between requests. Kafka's `connections.max.idle.ms`.
    pub idle: Duration,
    /// Timeout for the TLS handshake and authentication together.
    pub login: Duration,
    /// Maximum time without progress while a request is read or a response is written.
    pub stall: Duration,
    /// The minimum average rate at which a client must send a request or read a response. Each
    /// transfer is allowed the time that this rate implies, plus the `stall` timeout.
    pub bytes_per_second: usize,
    /// Upper limit on the time that a Fetch waits for data, regardless of its `max_wait_ms`.
    pub fetch_wait: Duration,
    /// Maximum time that a shutdown waits for pending responses.
    pub shutdown: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 10_000,
            connections_per_address: usize::MAX,
            in_flight: 64,
            unknown_frame_bytes: 16 << 10,
            request_bytes: 1 << 20,
            produce_bytes: 100 << 20,
            fetch_bytes: 55 << 20,
            memory_bytes: 512 << 20,
            partitions_per_topic: highwater_storage::MAX_PARTITIONS,
            idle: Duration::from_secs(600),
            login: Duration::from_secs(30),
            stall: Duration::from_secs(30),
            bytes_per_second: 4 << 10,
            fetch_wait: Duration::from_secs(300),
            shutdown: Duration::from_secs(5),
        }
    }
}
