//! Findings about connectors and the Kafka cluster, for `highwater doctor`. Can use every folder.

pub(crate) mod connectors;
pub(crate) mod kafka;
mod stale;
