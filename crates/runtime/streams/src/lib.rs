//! Data streams: a reliable, database-independent change feed over one topic partition.
//!
//! A *stream* is a named resource that reads the change records of a source connector. Its topic
//! usually contains all of the connector's changes in commit order, and is then called a *trail*.
//!
//! A client opens a stream as a WebSocket and receives JSON arrays of records. Each record has an
//! opaque resume token, `pos`. The client saves the `pos` of the last record that it has durably
//! processed. When it reconnects with that token as `begin`, delivery resumes with the next record.
//!
//! Invalid requests are rejected before the WebSocket upgrade. Records that the connector wrote
//! twice are suppressed, and missing records are always reported. See rules S2, S3 and P4 to P6 in
//! `internals/invariants.md`.
//!
//! `source` fetches a record, and `highwater_cdc::decode` decodes it. `pipeline` drops duplicates
//! and filtered records, `position` creates the `pos`, and `format` writes the JSON. `fanout`
//! shares the result among connections, and each `session` sends it to its client. `api` serves the
//! REST interface, `resource` parses a stream's configuration, and `registry` stores the streams.
//!
//! Each module may import only from the modules before it in this list: `source`, `resource`,
//! `format`, `position`, `pipeline`, `fanout`, `registry`, `session`, `api`.
//!
//! ```no_run
//! use highwater_streams::{Streams, StreamsConfig};
//!
//! # async fn serve() -> Result<(), Box<dyn std::error::Error>> {
//! let streams = Streams::start(StreamsConfig::new("127.0.0.1:9092")).await?;
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:8083").await?;
//! axum::serve(listener, streams.router()).await?;
//! streams.shutdown().await;
//! # Ok(())
//! # }
//! ```

mod api;
mod api_error;
mod config;
mod counters;
mod doctor;
mod error;
mod fanout;
mod format;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod pipeline;
mod position;
mod registry;
mod resource;
mod retention;
mod service;
mod session;
mod source;
mod streams;
mod time;

#[cfg(test)]
mod tests;

pub use config::{Limits, ModesOf, OldValuesOf, StreamsConfig, WriterOf};
pub use counters::describe_metrics;
pub use error::StreamsError;
pub use registry::consumers::ListedConsumer;
pub use registry::store::create_state_topic;
pub use resource::complete_definition;
pub use retention::Retention;
pub use session::refusal::CloseOnRefusal;
pub use streams::Streams;
