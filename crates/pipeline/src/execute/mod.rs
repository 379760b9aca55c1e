//! Changes pipelines. Each step can be repeated after a crash.

mod connectors;
mod copies;
pub(crate) mod executor;
pub(crate) mod overwrite;
pub(crate) mod removal;
pub(crate) mod reservation;
pub(crate) mod webhooks;
