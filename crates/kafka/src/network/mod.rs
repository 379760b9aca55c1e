//! Connections to brokers, with TLS and SASL, and cluster metadata. It may use `security`.

pub(super) mod cluster;
pub(super) mod connection;
pub(super) mod coordinator;
pub(super) mod counters;
pub(super) mod lease;
mod pool;
mod sasl;
pub(super) mod tls;

/// The client id of every request.
pub(crate) const CLIENT_ID: &str = "highwater";
