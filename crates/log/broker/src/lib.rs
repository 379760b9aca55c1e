//! The Kafka protocol in front of the embedded log.
//!
//! A [`Broker`] is the only node of its cluster: it leads every partition and is its own
//! controller. A connection's requests are started in order and answered in order. Changes to the
//! log happen when a request starts. Waiting (for an fsync or a long poll) happens afterwards and
//! does not block other requests. Whatever an untrusted client sends, memory and time stay within
//! [`Limits`], and at worst its own connection is closed.
//!
//! A request passes from `network` (connections and logins) through `auth` (the access filter) to
//! its handler in `api`. All three share the `node` state, and `wire` moves the bytes.
//!
//! ```no_run
//! use std::{path::Path, sync::Arc};
//!
//! use highwater_broker::{Broker, BrokerConfig, Coordinator, CoordinatorConfig};
//! use highwater_storage::{Log, LogConfig, RealFileSystem};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let log = Log::open(Arc::new(RealFileSystem), Path::new("data"), LogConfig::default())?;
//! let coordinator = Coordinator::start(&log, CoordinatorConfig::default());
//! let broker = Broker::start(BrokerConfig::local(), log, coordinator).await?;
//! println!("bootstrap.servers={}", broker.local_addr());
//! broker.shutdown().await;
//! # Ok(())
//! # }
//! ```

mod api;
mod api_error;
mod auth;
mod broker;
mod config;
mod counters;
mod dedup_names;
mod error;
mod network;
mod node;
mod wire;

pub use broker::Broker;
pub use config::{AutoCreate, BrokerConfig, Endpoint, Limits, Reach, SaslSettings};
pub use highwater_coordinator::{
    Coordinator, CoordinatorConfig, GroupSettings, TransactionsConfig,
};

pub use counters::describe_metrics;
pub use error::BrokerError;
pub use highwater_net::tls::{ClientCertificates, ServerTls as Tls, TlsError, TlsFiles};
pub use highwater_net::{ConnectionLimiter as Door, ConnectionSlot as Place, Eviction as Loss};
