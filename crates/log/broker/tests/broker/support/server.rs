//! A test broker with its log in a temporary directory.

use std::sync::Arc;

use highwater_broker::{Broker, BrokerConfig, BrokerError, Coordinator, CoordinatorConfig};
use highwater_storage::{Log, LogConfig, Partition, TopicConfig};
use highwater_test_broker::{BrokerSettings, TestBroker};
use tempfile::TempDir;

use crate::support::client::Client;

pub(crate) struct Server {
    pub(crate) broker: Broker,
    pub(crate) log: Log,
    pub(crate) coordinator: Coordinator,
    pub(crate) dir: TempDir,
}

impl Server {
    pub(crate) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub(crate) async fn start_with(change: impl FnOnce(&mut BrokerConfig)) -> Self {
        let mut config = BrokerConfig::local();
        change(&mut config);
        Self::start_in(tempfile::tempdir().unwrap(), config.into()).await
    }

    /// Starts with the given coordinator settings.
    pub(crate) async fn with_coordinators(coordinator: CoordinatorConfig) -> Self {
        let settings = BrokerSettings { coordinator, ..BrokerSettings::default() };
        Self::start_in(tempfile::tempdir().unwrap(), settings).await
    }

    /// Starts with a log that syncs only on an explicit flush.
    pub(crate) async fn without_flush() -> Self {
        let log = LogConfig { flush_threads: 0, housekeeping: None, ..LogConfig::default() };
        let settings = BrokerSettings { log, ..BrokerSettings::default() };
        Self::start_in(tempfile::tempdir().unwrap(), settings).await
    }

    pub(crate) async fn start_in(dir: TempDir, settings: BrokerSettings) -> Self {
        let TestBroker { broker, log, coordinator } = TestBroker::start(dir.path(), settings).await;
        Self { broker, log, coordinator, dir }
    }

    /// Shuts down cleanly and returns the data folder.
    pub(crate) async fn shutdown(self) -> TempDir {
        let Self { broker, log, coordinator, dir } = self;
        TestBroker { broker, coordinator, log }.shutdown().await;
        dir
    }

    /// Shuts down, changes the data folder, and starts again with the default settings.
    pub(crate) async fn restart(self, change: impl FnOnce(&std::path::Path)) -> Self {
        let dir = self.shutdown().await;
        change(dir.path());
        Self::start_in(dir, BrokerSettings::default()).await
    }

    /// Starts another broker in front of the same log.
    pub(crate) async fn another(&self, config: BrokerConfig) -> Result<Broker, BrokerError> {
        Broker::start(config, self.log.clone(), self.coordinator.clone()).await
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(self.broker.local_addr()).await
    }

    /// Creates a single-partition topic and returns its partition.
    pub(crate) fn topic(&self, name: &str) -> Arc<Partition> {
        self.topic_with(name, 1, &[])
    }

    /// Creates a topic and returns its first partition.
    pub(crate) fn topic_with(
        &self,
        name: &str,
        partitions: i32,
        settings: &[(&str, &str)],
    ) -> Arc<Partition> {
        let texts = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let config = TopicConfig::parse(texts.collect()).unwrap();
        self.log.create_topic(name, partitions, config).unwrap();
        self.partition(name, 0)
    }

    pub(crate) fn partition(&self, name: &str, index: i32) -> Arc<Partition> {
        self.log.partition(name, index).unwrap()
    }
}
