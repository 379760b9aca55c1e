//! Runs one task: `runner` starts, retries and drains it, and `source` and `sink` hold the poll
//! loops. Uses `storage` and the folders below it.

mod dead_letters;
mod fencing;
mod overlong;
mod remedy;
mod retention_probe;
pub(crate) mod runner;
mod schema_topic;
mod shared;
pub(crate) mod sink;
pub(crate) mod source;
mod topics;

pub(crate) use fencing::Fences;
pub(crate) use retention_probe::RetentionProbe;
pub(crate) use runner::{TaskCommand, TaskHandle, failed};
pub(crate) use shared::Shared;
