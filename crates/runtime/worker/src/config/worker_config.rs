//! Settings of a worker.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_connect_data::{Converter, Role, SIMPLE_HEADER_CONVERTER, unknown_options};
use highwater_connector::{AllowedPaths, Config, ConnectorError, Problem};
use highwater_kafka_client::{Bootstrap, Compression, KafkaError, Tls, Writer, WriterSettings};

use super::validation_pool::ValidationPool;
use crate::secrets::SecretProviders;
use crate::telemetry::{Loggers, NoLoggers};

/// Creates a task's writer with the delivery guarantee that its settings specify.
pub type WriterFactory =
    Arc<dyn Fn(&WriterSettings) -> Result<Box<dyn Writer>, KafkaError> + Send + Sync>;

/// An attempt to log in to a sink's target, which changes nothing there.
pub type LoginCheck = BoxFuture<'static, Result<(), ConnectorError>>;

/// Producer settings of a writer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducerSettings {
    /// Maximum record size in bytes, including key and headers.
    pub(crate) max_record_bytes: usize,
    /// Maximum bytes of unacknowledged records.
    pub(crate) buffer_bytes: usize,
    /// Time to wait for more records before a batch is sent.
    pub(crate) linger: Duration,
    /// Maximum time that a record may stay unacknowledged.
    pub(crate) delivery_timeout: Duration,
    pub(crate) compression: Compression,
}

impl ProducerSettings {
    /// Returns the default settings with the given maximum record size.
    pub(crate) const fn up_to(max_record_bytes: usize) -> Self {
        let linger = Duration::from_millis(5);
        let delivery_timeout = Duration::from_secs(120);
        Self {
            max_record_bytes,
            buffer_bytes: 32 << 20,
            linger,
            delivery_timeout,
            compression: Compression::None,
        }
    }
}

/// Bytes reserved in a produce request for the request header, topic name and batch header.
pub(crate) const REQUEST_OVERHEAD: usize = 1024;

/// Whether source connectors write in transactions: Kafka Connect's `exactly.once.source.support`,
/// plus the value `required`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExactlyOnceSupport {
    /// At-least-once delivery.
    #[default]
    Disabled,
    /// A transitional mode before exactly-once delivery is enabled.
    ///
    /// Sources still deliver at least once, but this worker fences a connector's previous tasks.
    /// Workers that have already enabled exactly-once rely on that fencing.
    Preparing,
    /// Records and offsets are written in one transaction.
    Enabled,
    /// Records and offsets are written in one transaction. A connector that cannot resume exactly
    /// where it stopped is rejected.
    Required,
}

impl ExactlyOnceSupport {
    /// The values accepted in the server's settings.
    pub const NAMES: [&str; 4] = ["disabled", "preparing", "enabled", "required"];
    const ALL: [Self; 4] = [Self::Disabled, Self::Preparing, Self::Enabled, Self::Required];

    /// Parses a setting value. Returns `None` for an unknown name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|support| support.name() == name)
    }

    /// Returns the value as it is written in the settings.
    pub const fn name(self) -> &'static str {
        let [disabled, preparing, enabled, required] = Self::NAMES;
        match self {
            Self::Disabled => disabled,
            Self::Preparing => preparing,
            Self::Enabled => enabled,
            Self::Required => required,
        }
    }

    pub(crate) const fn is_enabled(self) -> bool {
        matches!(self, Self::Enabled | Self::Required)
    }

    /// Returns true if any worker of the group may write in transactions.
    pub(crate) const fn passes_fences(self) -> bool {
        !matches!(self, Self::Disabled)
    }
}

/// Whether the worker records the topics that each connector uses, and whether a REST request can
/// reset that list.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum TopicTracking {
    /// Topics are tracked, and the list can be reset.
    #[default]
    On,
    /// Topics are tracked, and the list is kept until the connector is deleted.
    WithoutReset,
    /// Topics are not tracked.
    Off,
}

/// A converter class with its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConverterSetting {
    /// The full or short class name.
    pub class: String,
    /// The options, without a prefix such as `key.converter.`.
    pub options: BTreeMap<String, String>,
}

impl ConverterSetting {
    /// Validates a converter class and its options.
    ///
    /// # Errors
    /// The class is not a converter for `role`, or an option is invalid.
    pub fn new(
        class: &str,
        options: BTreeMap<String, String>,
        role: Role,
    ) -> Result<Self, Vec<Problem>> {
        let unknown = unknown_options(&options, "");
        if !unknown.is_empty() {
            return Err(unknown);
        }
        Converter::new(class, &options, role)?;
        Ok(Self { class: class.to_owned(), options })
    }

    fn plain(class: &str) -> Self {
        Self { class: class.to_owned(), options: BTreeMap::new() }
    }
}

/// The converters for connectors that do not configure their own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DefaultConverters {
    /// Converter for record keys.
    pub key: ConverterSetting,
    /// Converter for record values.
    pub value: ConverterSetting,
    /// Converter for record headers.
    pub header: ConverterSetting,
}

impl DefaultConverters {
    /// Returns the default converter for `role`.
    pub(crate) const fn of(&self, role: Role) -> &ConverterSetting {
        match role {
            Role::Key => &self.key,
            Role::Value => &self.value,
            Role::Header => &self.header,
        }
    }
}

impl Default for DefaultConverters {
    /// Returns the converters that Kafka Connect's sample worker configuration sets.
    fn default() -> Self {
        const JSON: &str = "org.apache.kafka.connect.json.JsonConverter";
        Self {
            key: ConverterSetting::plain(JSON),
            value: ConverterSetting::plain(JSON),
            header: ConverterSetting::plain(SIMPLE_HEADER_CONVERTER),
        }
    }
}

/// Settings for sharing work with the other workers of a group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sharing {
    /// The URL at which other workers reach this worker's REST API, such as `http://host:8083`.
    pub url: String,
    /// TLS settings for calls to other workers: the trusted certificates and this worker's
    /// identity.
    pub tls: Tls,
    /// Time without a heartbeat after which this worker's assignment moves to others: Kafka
    /// Connect's `session.timeout.ms`. The worker stops its own work after two thirds of this time.
    pub session_timeout: Duration,
    /// Time between heartbeats: `heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// Maximum time that a rebalance waits for this worker: `rebalance.timeout.ms`.
    pub rebalance_timeout: Duration,
}

/// The configuration of a worker.
#[derive(Clone)]
pub struct WorkerConfig {
    /// The address and connection settings of the log.
    pub bootstrap: Bootstrap,
    /// Name of this worker in statuses; Kafka Connect uses the address of its REST listener.
    pub worker_id: String,
    /// Name of the worker group (Kafka Connect's `group.id`). It is the prefix of transactional
    /// IDs.
    pub group_id: String,
    /// Whether sources write in transactions. See [`ExactlyOnceSupport`].
    pub exactly_once: ExactlyOnceSupport,
    /// Settings for sharing work with other workers. With `None`, this worker runs every connector.
    pub sharing: Option<Sharing>,
    /// Compacted topic of connector configurations and target states.
    pub configs_topic: String,
    /// Compacted topic of source offsets.
    pub offsets_topic: String,
    /// Compacted topic of statuses.
    pub status_topic: String,
    /// Maximum delay between Kafka's acknowledgement of a record and the storing of its source
    /// offset. The delay limits how many records a crash repeats. A connector can override this
    /// value.
    pub offset_flush_interval: Duration,
    /// Time that a stopping task has to reach the end of a transaction, unless the connector
    /// overrides it.
    pub drain_timeout: Duration,
    /// Timeout for queries to a source system, such as validating an offset change or measuring its
    /// retained transaction log.
    pub source_timeout: Duration,
    /// Timeout of a REST request.
    pub request_timeout: Duration,
    /// Timeout of the worker's health check.
    pub health_timeout: Duration,
    /// Whether the worker creates a source's missing topics. A trail (the single topic with all of
    /// a source's changes) is created even if this is false.
    pub creates_topics: bool,
    /// Whether the topics that connectors use are tracked. See [`TopicTracking`].
    pub topic_tracking: TopicTracking,
    /// Interval at which the worker measures how much transaction log, such as WAL, a source
    /// database retains for a connector that is not running.
    pub hold_interval: Duration,
    /// Maximum time to wait for the log to become reachable at startup.
    pub start_timeout: Duration,
    /// Maximum record size in bytes, unless the connector overrides it.
    pub max_record_bytes: usize,
    /// The watched folder of connector files, if any.
    pub connectors_dir: Option<PathBuf>,
    /// Time between scans of `connectors_dir`.
    pub connectors_interval: Duration,
    /// The providers that resolve secret references in configurations.
    pub secrets: SecretProviders,
    /// Converters for connectors that configure none. See [`DefaultConverters`].
    pub converters: DefaultConverters,
    /// Whether a new connector with a Debezium class name gets `debezium.defaults=true`.
    pub debezium_defaults: bool,
    /// Access to the log levels, which the REST API can change.
    pub loggers: Arc<dyn Loggers>,
    /// Threads that run connectors' validation code.
    pub checks: ValidationPool,
    /// Creates the tasks' writers. See [`WriterFactory`].
    pub writers: WriterFactory,
    /// Erases deleted configurations from the log's files, because they can have passwords. It
    /// blocks. `None` if the log offers no way to do that, as Apache Kafka does not.
    pub erase_deleted: Option<Arc<dyn Fn() + Send + Sync>>,
    /// Returns the login check for a sink's class and configuration, if that class has one.
    pub target_login: fn(&str, &Config) -> Option<LoginCheck>,
}

impl WorkerConfig {
    /// Returns the default configuration for the log at `bootstrap`.
    pub fn new(bootstrap: impl Into<Bootstrap>, worker_id: &str) -> Self {
        Self {
            bootstrap: bootstrap.into(),
            worker_id: worker_id.to_owned(),
            group_id: "highwater".to_owned(),
            exactly_once: ExactlyOnceSupport::Disabled,
            sharing: None,
            configs_topic: "highwater.configs".to_owned(),
            offsets_topic: "highwater.offsets".to_owned(),
            status_topic: "highwater.status".to_owned(),
            offset_flush_interval: Duration::from_secs(1),
            drain_timeout: Duration::from_secs(5),
            source_timeout: Duration::from_secs(30),
            request_timeout: Duration::from_secs(90),
            health_timeout: Duration::from_secs(10),
            creates_topics: true,
            topic_tracking: TopicTracking::default(),
            hold_interval: Duration::from_secs(60),
            start_timeout: Duration::from_secs(30),
            max_record_bytes: 10 << 20,
            connectors_dir: None,
            connectors_interval: Duration::from_secs(5),
            secrets: SecretProviders::new(AllowedPaths::new("none", []), "none", []),
            converters: DefaultConverters::default(),
            debezium_defaults: false,
            loggers: Arc::new(NoLoggers),
            checks: ValidationPool::default(),
            writers: Arc::new(highwater_kafka_client::writer),
            erase_deleted: None,
            target_login: |_, _| None,
        }
    }
}

impl fmt::Debug for WorkerConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkerConfig")
            .field("bootstrap", &self.bootstrap)
            .field("worker_id", &self.worker_id)
            .finish_non_exhaustive()
    }
}
