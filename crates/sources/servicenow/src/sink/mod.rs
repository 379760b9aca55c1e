//! The sink connector, which writes Kafka records to ServiceNow tables.
//!
//! `write` converts each record into a request, and `lanes` queues the requests in order. `engine`
//! runs a `writer` for each request, and `task` reports completed records to the worker.
//!
//! This module may import from the modules at the crate root, but not from `source`.

mod applied;
mod attempts;
pub(crate) mod batch;
mod body;
mod columns;
mod connector;
mod create;
mod engine;
mod import;
mod keys;
mod lanes;
mod outcome;
mod reporter;
mod settings;
mod task;
mod write;
mod writer;

pub use connector::ServiceNowSink;
