//! Starts the embedded broker, with its log and coordinator, in the process of a test.
//!
//! This crate is separate from `highwater-testkit` so that the tests of the crates below the broker do not depend
//! on the broker.

#![allow(clippy::expect_used, reason = "a test that cannot be set up must fail")]

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_broker::{Broker, BrokerConfig, Coordinator, CoordinatorConfig};
use highwater_storage::{FileSystem, Log, LogConfig, LogError, RealFileSystem};

/// The longest wait for a stopped broker's tasks to release the log.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The settings of a [`TestBroker`]. The default listens on a free loopback port and uses the real file system.
pub struct BrokerSettings {
    /// The broker's settings.
    pub broker: BrokerConfig,
    /// The settings of groups and transactions.
    pub coordinator: CoordinatorConfig,
    /// The log's settings.
    pub log: LogConfig,
    /// The file system under the log.
    pub fs: Arc<dyn FileSystem>,
}

impl Default for BrokerSettings {
    fn default() -> Self {
        Self {
            broker: BrokerConfig::local(),
            coordinator: CoordinatorConfig::default(),
            log: LogConfig::default(),
            fs: Arc::new(RealFileSystem),
        }
    }
}

impl From<BrokerConfig> for BrokerSettings {
    fn from(broker: BrokerConfig) -> Self {
        Self { broker, ..Self::default() }
    }
}

/// A running broker.
pub struct TestBroker {
    /// The listener.
    pub broker: Broker,
    /// The coordinator of groups and transactions.
    pub coordinator: Coordinator,
    /// The log.
    pub log: Log,
}

impl TestBroker {
    /// Starts a broker on the data in `dir`, which may be empty or left by an earlier broker.
    pub async fn start(dir: &Path, settings: BrokerSettings) -> Self {
        let began = Instant::now();
        let log = loop {
            match Log::open(Arc::clone(&settings.fs), dir, settings.log.clone()) {
                Err(LogError::Locked { .. }) if began.elapsed() < UNLOCK_TIMEOUT => {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                opened => break opened.expect("the log opens"),
            }
        };
        let coordinator = Coordinator::start(&log, settings.coordinator);
        let broker = Broker::start(settings.broker, log.clone(), coordinator.clone()).await;
        Self { broker: broker.expect("the broker starts"), coordinator, log }
    }

    /// Returns the address for clients, as `host:port`.
    pub fn bootstrap(&self) -> String {
        self.broker.local_addr().to_string()
    }

    /// Stops the broker and the coordinator, and closes the log.
    pub async fn shutdown(self) {
        let Self { broker, coordinator, log } = self;
        broker.shutdown().await;
        coordinator.shutdown().await;
        drop(coordinator);
        log.close().expect("the log closes");
    }

    /// Stops the broker without closing the log, so that the next start has to recover it.
    pub async fn kill(self) {
        self.broker.shutdown().await;
    }
}
