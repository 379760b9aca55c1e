//! Opens connections to brokers, with TLS and SASL, and tracks the cluster's metadata.
//!
//! Dependency rule: this module may import the `security` module.

pub(super) mod broker_filter;
pub(super) mod cluster;
pub(super) mod connection;
pub(super) mod coordinator;
pub(super) mod counters;
mod failover;
pub(super) mod lease;
mod pool;
pub(super) mod quota;
mod sasl;
pub(super) mod tls;
mod tokens;

/// The client id of every request.
pub(crate) const CLIENT_ID: &str = "highwater";
