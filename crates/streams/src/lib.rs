//! Data streams: a change feed that an application can trust, over one topic partition, knowing
//! no database.
//!
//! A *stream* is a named resource over a trail. A client opens it as a WebSocket and receives
//! JSON arrays of records, each with an opaque `pos`. It stores the `pos` of the last record whose
//! effect is durable and gives it back as `begin`; delivery goes on with the next record. What can
//! be refused is refused before the upgrade, with a typed answer (rule S2), duplicates of a
//! re-append are suppressed (rules P4 to P6), and a gap is never silent (rule S3).
//!
//! The way of a record through the files: `cursor` reads it from the log, `change` decodes it,
//! `marks` decides whether it is new, `rules` whether it is wanted, `transaction` where it stands among those that
//! are, `position` seals its `pos`, `format` writes its JSON, `batch` joins it with others. That makes a `passage`,
//! which an `audience` shares; each connection's `pump` sends it to its `outlet`, until its `session` ends. `rest` keeps
//! the resources; `upgrade`, `opening`, `resume` and `lookup` decide where a connection begins. `screen` hides what a client
//! may not see, and `permit` and `lease` end a connection that has lost its login or its name.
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
mod resource;
mod service;
mod session;
mod source;

#[cfg(test)]
mod tests;

pub use config::{Limits, StreamsConfig, WriterOf};
pub use counters::describe_metrics;
pub use error::StreamsError;
pub use service::Streams;
pub use source::retention::Retention;
