//! Changes pipelines. Each step can be repeated after a crash.

mod connectors;
mod copies;
pub(crate) mod cutover_state;
pub(crate) mod executor;
pub(crate) mod overwrite;
pub(crate) mod promotion;
mod publication;
pub(crate) mod removal;
pub(crate) mod reservation;
mod schema_job;
pub(crate) mod schema_supervisor;
pub(crate) mod standby;
pub(crate) mod webhooks;
