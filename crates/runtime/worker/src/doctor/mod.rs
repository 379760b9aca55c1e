//! Checks of the connectors and the Kafka cluster for `highwater doctor`.
//!
//! This module may import from every other module of the crate.

pub(crate) mod acknowledged;
pub(crate) mod connectors;
mod history;
pub(crate) mod kafka;
mod sinks;
mod stale;
