//! The worker's settings for one connector, read from its configuration with the worker's own
//! settings as defaults.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_connector::{Config, Problem};
use highwater_kafka_client::Compression;

use super::client_settings::compression;
use super::error_tolerance::ErrorTolerance;
use super::exactly_once::{Boundary, Delivery, ExactlyOnceRequirement, Transactions};
use super::keys::{
    BUFFER_MEMORY, DELIVERY_TIMEOUT, DRAIN_TIMEOUT, EXACTLY_ONCE, FLUSH_INTERVAL,
    FRESHNESS_INTERVAL, LINGER, MAX_RECORD, OFFSETS_TOPIC, RETENTION_BYTES, RETENTION_MS,
    TASKS_MAX, TASKS_MAX_ENFORCE, TRANSACTION_BOUNDARY, TRANSACTION_INTERVAL, TRANSACTION_TIMEOUT,
    parse_only, worker_keys,
};
use super::size_limits::MAX_RECORD_BYTES;
use super::topic_creation::TopicCreation;
use super::worker_config::{ProducerSettings, WorkerConfig};

/// The settings with which the worker runs a connector's tasks.
#[derive(Clone, Debug)]
pub(crate) struct TaskSettings {
    /// Maximum number of tasks.
    pub(crate) tasks_max: u32,
    /// Whether a connector that generates more than `tasks_max` tasks is rejected.
    pub(crate) tasks_max_enforced: bool,
    pub(crate) flush_interval: Duration,
    pub(crate) drain_timeout: Duration,
    /// The time between the barriers that measure freshness. `None` uses the source's default.
    pub(crate) freshness_interval: Option<Duration>,
    /// The connector's separate offsets topic. `None` uses the worker's topic.
    pub(crate) offsets_topic: Option<String>,
    /// The policy for retrying failures and skipping bad records.
    pub(crate) tolerance: ErrorTolerance,
    /// The producer settings of the task's writer.
    pub(crate) sending: ProducerSettings,
    /// The connector's `exactly.once.support`.
    pub(crate) exactly_once: ExactlyOnceRequirement,
    /// The delivery guarantee in effect.
    pub(crate) delivery: Delivery,
    /// The `retention.ms` of the trail (the single topic with all of a source's changes), as text.
    pub(crate) retention_ms: String,
    /// The `retention.bytes` of the trail (the single topic with all of a source's changes), as
    /// text.
    pub(crate) retention_bytes: String,
    /// Settings for creating the topics that the connector writes.
    pub(crate) creation: TopicCreation,
}

impl TaskSettings {
    /// Reads the worker keys from `properties`. For an absent key, the worker's own setting takes
    /// precedence over the key's default.
    ///
    /// # Errors
    /// Returns all problems found.
    pub(crate) fn read(
        properties: &BTreeMap<String, String>,
        worker: &WorkerConfig,
    ) -> Result<Self, Vec<Problem>> {
        let mut given = defaults(properties, worker);
        given.extend(properties.clone());
        let config = parse_only(worker_keys(), given)?;
        let creation = TopicCreation::read(
            properties,
            &config,
            max_record_bytes(&config),
            worker.creates_topics,
        )?;
        Ok(Self::of(&config, worker, creation, compression(properties)))
    }

    fn of(
        config: &Config,
        worker: &WorkerConfig,
        creation: TopicCreation,
        compression: Compression,
    ) -> Self {
        let millis = |key| config.millis(key);
        Self {
            tasks_max: u32::try_from(config.int(TASKS_MAX)).unwrap_or(1),
            tasks_max_enforced: config.flag(TASKS_MAX_ENFORCE),
            flush_interval: millis(FLUSH_INTERVAL),
            drain_timeout: millis(DRAIN_TIMEOUT),
            freshness_interval: (config.int(FRESHNESS_INTERVAL) >= 0)
                .then(|| millis(FRESHNESS_INTERVAL)),
            offsets_topic: Some(config.text(OFFSETS_TOPIC).to_owned())
                .filter(|topic| !topic.is_empty()),
            tolerance: ErrorTolerance::of(config),
            sending: ProducerSettings {
                max_record_bytes: max_record_bytes(config),
                buffer_bytes: usize::try_from(config.int(BUFFER_MEMORY)).unwrap_or(usize::MAX),
                linger: millis(LINGER),
                delivery_timeout: millis(DELIVERY_TIMEOUT),
                compression,
            },
            exactly_once: match config.text(EXACTLY_ONCE) {
                "required" => ExactlyOnceRequirement::Required,
                _ => ExactlyOnceRequirement::Requested,
            },
            delivery: delivery(config, worker),
            retention_ms: config.text(RETENTION_MS).trim().to_owned(),
            retention_bytes: config.text(RETENTION_BYTES).trim().to_owned(),
            creation,
        }
    }
}

fn delivery(config: &Config, worker: &WorkerConfig) -> Delivery {
    if !worker.exactly_once.is_enabled() {
        return Delivery::AtLeastOnce;
    }
    let boundary = match config.text(TRANSACTION_BOUNDARY) {
        "interval" => Boundary::Interval(config.millis(TRANSACTION_INTERVAL)),
        "connector" => Boundary::Connector,
        _ => Boundary::Poll,
    };
    Delivery::ExactlyOnce(Transactions { boundary, timeout: config.millis(TRANSACTION_TIMEOUT) })
}

fn max_record_bytes(config: &Config) -> usize {
    usize::try_from(config.int(MAX_RECORD)).unwrap_or(usize::MAX).min(MAX_RECORD_BYTES)
}

fn defaults(
    properties: &BTreeMap<String, String>,
    worker: &WorkerConfig,
) -> BTreeMap<String, String> {
    let flush_interval = worker.offset_flush_interval.as_millis().to_string();
    [
        (TRANSACTION_INTERVAL, properties.get(FLUSH_INTERVAL).unwrap_or(&flush_interval).clone()),
        (FLUSH_INTERVAL, flush_interval),
        (DRAIN_TIMEOUT, worker.drain_timeout.as_millis().to_string()),
        (MAX_RECORD, worker.max_record_bytes.to_string()),
    ]
    .map(|(key, value)| (key.to_owned(), value))
    .into()
}

#[cfg(test)]
mod tests {
    use highwater_kafka_client::WriterSettings;

    use super::*;
    use crate::config::keys::{CLASS, RETRY_TIMEOUT};
    use crate::test_support::properties;

    fn read(pairs: &[(&str, &str)]) -> Result<TaskSettings, Vec<Problem>> {
        let mut worker = WorkerConfig::new("127.0.0.1:9092", "w");
        worker.offset_flush_interval = Duration::from_millis(250);
        TaskSettings::read(&properties(&[&[(CLASS, "fake")], pairs].concat()), &worker)
    }

    #[test]
    fn the_workers_setting_is_the_default() {
        let settings = read(&[]).unwrap();
        assert_eq!(settings.flush_interval, Duration::from_millis(250));
        assert_eq!(settings.retention_ms, "604800000");
        assert_eq!(settings.tolerance.retry.give_up_after, None);
    }

    #[test]
    fn default_producer_settings_match_the_writers_defaults() {
        let own = read(&[]).unwrap().sending;
        let writer = WriterSettings::new("127.0.0.1:9092");
        let rest = ProducerSettings::up_to(own.max_record_bytes);
        for sending in [own, rest] {
            assert_eq!(sending.buffer_bytes, writer.max_in_flight_bytes);
            assert_eq!(sending.linger, writer.linger);
            assert_eq!(sending.delivery_timeout, writer.delivery_timeout);
        }
        let said = read(&[(LINGER, "0"), (DELIVERY_TIMEOUT, "2147483647")]).unwrap().sending;
        assert_eq!(read(&[(BUFFER_MEMORY, "4096")]).unwrap().sending.buffer_bytes, 4096);
        assert_eq!(said.linger, Duration::ZERO);
        assert_eq!(said.delivery_timeout, Duration::from_millis(2_147_483_647));
    }

    #[test]
    fn the_connectors_value_wins() {
        let settings = read(&[(FLUSH_INTERVAL, "50"), (RETRY_TIMEOUT, "0")]).unwrap();
        assert_eq!(settings.flush_interval, Duration::from_millis(50));
        assert_eq!(settings.tolerance.retry.give_up_after, Some(Duration::ZERO));
    }

    #[test]
    fn tasks_max_defaults_to_one_and_is_bounded() {
        assert_eq!(read(&[]).unwrap().tasks_max, 1);
        assert_eq!(read(&[("tasks.max", "7")]).unwrap().tasks_max, 7);
        for wrong in ["0", "1001", "many"] {
            let problems = read(&[("tasks.max", wrong)]).unwrap_err();
            assert_eq!((problems.len(), problems[0].key.as_str()), (1, "tasks.max"));
        }
    }

    #[test]
    fn worker_enables_transactions_and_connector_sets_the_boundary() {
        let delivery = |support, pairs: &[(&str, &str)]| {
            let mut worker = WorkerConfig::new("127.0.0.1:9092", "w");
            worker.exactly_once = support;
            TaskSettings::read(&properties(pairs), &worker).map(|settings| settings.delivery)
        };
        use crate::ExactlyOnceSupport::{Disabled, Enabled, Preparing, Required};
        for support in [Disabled, Preparing] {
            let pairs = [(CLASS, "fake"), (EXACTLY_ONCE, "required")];
            assert_eq!(delivery(support, &pairs), Ok(Delivery::AtLeastOnce));
        }

        let ends = |boundary, timeout| {
            let timeout = Duration::from_secs(timeout);
            Ok(Delivery::ExactlyOnce(Transactions { boundary, timeout }))
        };
        assert_eq!(delivery(Enabled, &[(CLASS, "fake")]), ends(Boundary::Poll, 60));
        let interval = [
            (CLASS, "fake"),
            (FLUSH_INTERVAL, "70"),
            (TRANSACTION_BOUNDARY, "interval"),
            (TRANSACTION_TIMEOUT, "9000"),
        ];
        let seventy = Boundary::Interval(Duration::from_millis(70));
        assert_eq!(delivery(Required, &interval), ends(seventy, 9));
        assert!(delivery(Enabled, &[(CLASS, "fake"), (TRANSACTION_BOUNDARY, "never")]).is_err());
    }
}
