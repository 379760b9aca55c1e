//! Runs one task. `runner` starts, retries and drains the task. `source` and `sink` contain the
//! poll loops.
//!
//! Dependency rule: this module may import `storage` and the modules in lower layers.

mod dead_letters;
pub(crate) mod events;
mod fencing;
pub(crate) mod fill;
pub(crate) mod hidden_history;
mod overlong;
mod remedy;
mod retention_probe;
mod rotation;
pub(crate) mod row_needs;
pub(crate) mod runner;
mod schema_topic;
mod shared;
pub(crate) mod sink;
pub(crate) mod source;
mod topics;

pub(crate) use fencing::Fences;
pub(crate) use retention_probe::RetentionProbe;
pub(crate) use runner::{TaskCommand, TaskHandle, failed};
pub(crate) use schema_topic::table_descriptions;
pub(crate) use shared::{
    ReaderFacts, Shared, SinkBaselines, SinkEvidence, SourceRequests, StreamCheck, TaskServices,
};
