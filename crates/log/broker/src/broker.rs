//! Starts and stops a broker.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_coordinator::Coordinator;
use highwater_storage::Log;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::config::{BrokerConfig, Endpoint, Reach};
use crate::counters;
use crate::error::BrokerError;
use crate::network::listener;
use crate::node::{MAX_CONCURRENT_HASHES, Node};
use crate::wire::memory_pool::MemoryPool;

/// A running Kafka protocol broker. Dropping this handle stops the broker without waiting for the
/// shutdown to finish.
#[derive(Debug)]
pub struct Broker {
    local_addr: SocketAddr,
    stop: watch::Sender<bool>,
    listening: JoinHandle<()>,
    patience: Duration,
}

impl Broker {
    /// Starts a listener that serves Kafka clients from `log`. All brokers that serve the same log
    /// must be given the same `coordinator`.
    ///
    /// # Errors
    /// Fails if the address is in use, cannot be bound, or is not allowed by the configuration.
    pub async fn start(
        config: BrokerConfig,
        log: Log,
        coordinator: Coordinator,
    ) -> Result<Self, BrokerError> {
        check_address(&config)?;
        counters::describe_metrics();
        let address = config.listen;
        let failed = |error| BrokerError::listening(address, error);
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let local_addr = listener.local_addr().map_err(failed)?;
        let (stop, stopping) = watch::channel(false);
        let patience = config.limits.shutdown;
        let node = Arc::new(Node {
            log,
            coordinator,
            advertised: advertised(&config, local_addr),
            memory: MemoryPool::new(config.limits.memory_bytes),
            hashing: Semaphore::new(MAX_CONCURRENT_HASHES),
            config,
            stopping,
        });
        let listening = tokio::spawn(listener::run(node, listener));
        Ok(Self { local_addr, stop, listening, patience })
    }

    /// Returns the address that the broker listens on.
    pub const fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Stops listening, sends the pending responses and closes every connection, within
    /// [`Limits::shutdown`](crate::Limits::shutdown).
    pub async fn shutdown(mut self) {
        let _ = self.stop.send(true);
        if timeout(self.patience, &mut self.listening).await.is_err() {
            tracing::warn!(patience = ?self.patience, "shutdown timed out waiting for responses; closing the remaining connections");
            self.listening.abort();
        }
    }
}

fn check_address(config: &BrokerConfig) -> Result<(), BrokerError> {
    let address = config.listen;
    let is_secured = config.tls.is_some() && config.access.everybody().is_none();
    if config.reach == Reach::Loopback && !address.ip().is_loopback() && !is_secured {
        return Err(BrokerError::Unguarded { address });
    }
    if address.ip().is_unspecified() && config.advertise.is_none() {
        return Err(BrokerError::AdvertiseMissing { address });
    }
    Ok(())
}

fn advertised(config: &BrokerConfig, local: SocketAddr) -> Endpoint {
    config
        .advertise
        .clone()
        .unwrap_or_else(|| Endpoint { host: local.ip().to_string(), port: local.port() })
}
