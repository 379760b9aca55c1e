//! ServiceNow connectors on the Table API: a source that polls tables into topics, one that polls
//! them into a typed trail (`source/trail`), and a sink that writes rows.
//!
//! The API has no change log, no consistent snapshot and no idempotency key. It also fails
//! silently: access rules remove rows from a page after the limit is applied, an unrecognized query
//! term is dropped, and a cancelled query returns 200. The source therefore advances past a range
//! of rows only when a response *proves* it complete (`source/sweep.rs`). The sink distinguishes a
//! write that was not applied from one whose outcome is *unknown* (`answer.rs`, `sink/writer.rs`).

mod account;
mod answer;
mod backoff;
mod budget;
mod call;
mod client;
mod clock;
pub mod confluent;
mod connection;
mod counters;
pub mod cutover;
mod dictionary;
mod error;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod gate;
mod instances;
mod jwt;
mod keys;
mod login;
mod query;
mod row;
mod sink;
pub mod snapshot;
mod source;
mod tls;
mod transport;

pub use counters::describe_metrics;
pub use instances::Instances;
pub use sink::ServiceNowSink;
pub use source::{ServiceNowSource, trail_source};
pub use transport::{Transport, Unanswered};
