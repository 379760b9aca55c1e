//! Data streams: a reliable, database-independent change feed over one topic partition.
//!
//! A *stream* is a named resource over a trail. A client opens it as a WebSocket and receives JSON
//! arrays of records, each with an opaque `pos`. The client stores the `pos` of the last record
//! whose effect is durable. When it passes that `pos` as `begin`, delivery resumes with the next
//! record. Invalid requests are rejected before the upgrade with a typed error (rule S2),
//! re-appended duplicates are suppressed (rules P4 to P6), and every gap is reported (rule S3).
//!
//! `source` fetches a record, and `highwater_cdc::decode` decodes it. `pipeline` decides whether it
//! is new and wanted, `position` seals its `pos`, and `format` writes its JSON. `fanout` shares the
//! result among connections, and each `session` sends it to its client. `api` serves the REST
//! interface, `resource` parses a stream's configuration, and `registry` stores the streams.
//!
//! A folder uses only those before it in this order: `source`, `resource`, `format`, `position`,
//! `pipeline`, `fanout`, `registry`, `session`, `api`.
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

pub use config::{Limits, StreamsConfig, WriterOf};
pub use counters::describe_metrics;
pub use error::StreamsError;
pub use retention::Retention;
pub use session::refusal::CloseOnRefusal;
pub use streams::Streams;
