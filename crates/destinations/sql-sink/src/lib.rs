//! Applies change records to PostgreSQL, MySQL or MariaDB, so that each change takes effect once.
//!
//! Rows commit in one target transaction with a checkpoint: the offset, the topic id, the source's
//! generation, the last applied source position of each lane (an ordered sequence of changes), and a
//! fencing epoch. After any failure the task reads the checkpoint
//! and continues from it. The consumer group's offsets only show progress.
//!
//! The crate has three jobs, each in one folder, and a fourth folder beneath them:
//!
//! ```text
//! connector.rs ──> write ───┐
//!                           ├──> definitions ──> shared
//! kind.rs ───────> checks ──┘
//! ```
//!
//! - `write` writes rows. It is the destination under `highwater_sink_task`'s task.
//! - `checks` checks a plan and a cut-over, for `highwater replicate`, `verify` and `cutover`.
//! - `definitions` copies types, indexes and constraints from the source's catalog.
//! - `shared` has the settings, the SQL text and the connection to the target.
//!
//! A module uses only those to its right, so `write` and `checks` never use each other.
//!
//! ```
//! use highwater_connector::SinkConnector as _;
//!
//! let sink = highwater_sql_sink::SqlSinkConnector::new();
//! let values = [("connection.url".to_owned(), "postgres://app@db/copy".to_owned())].into();
//! let config = sink.config().parse(&values, &[]).unwrap();
//! assert!(sink.problems(&config).is_empty());
//! ```

mod checks;
mod connector;
mod definitions;
mod error;
mod kind;
mod shared;
mod write;

pub use connector::SqlSinkConnector;
pub use error::code;
pub use kind::SqlKind;
