//! Applies change records to PostgreSQL, MySQL or MariaDB, so that each change takes effect once.
//!
//! Rows commit in one target transaction with a checkpoint: the offset, the topic id, the source's
//! generation, the last applied source position of each lane (an ordered sequence of changes), and a
//! fencing epoch. After any failure the task reads the checkpoint
//! and continues from it. The consumer group's offsets only show progress.
//!
//! The crate has three jobs, each in one folder. `write` and `kind` use `schema`, and never each other.
//!
//! - `write` writes rows. It is the destination under `highwater_destination`'s task.
//! - `schema` copies definitions: types, indexes and constraints from the source's catalog.
//! - `kind` checks a plan and a cut-over, for `highwater replicate`, `verify` and `cutover`.
//!
//! The other folders serve all three, and use none of them. Along the flow of data:
//!
//! - `settings`: the configuration, under the names of Debezium's JDBC sink.
//! - `types`: the column types of the targets, and whether a value fits one.
//! - `record`: turns trail records and Connect values into changes of rows.
//! - `sql`: decides tables, batches and the text of statements, without I/O.
//! - `evolve`: plans the schema changes that keep a table equal to its source, without I/O.
//! - `protection`: decides which tables a sink must not overwrite after a cut-over, without I/O.
//! - `target`: the connection, the catalog, the checkpoints and the removal of old rows.
//!
//! ```
//! use highwater_connector::SinkConnector as _;
//!
//! let sink = highwater_sql_sink::SqlSinkConnector::new();
//! let values = [("connection.url".to_owned(), "postgres://app@db/copy".to_owned())].into();
//! let config = sink.config().parse(&values, &[]).unwrap();
//! assert!(sink.problems(&config).is_empty());
//! ```

mod connector;
mod error;
mod evolve;
mod kind;
mod protection;
mod record;
pub mod schema;
mod settings;
mod sql;
mod target;
mod types;
mod write;

pub use connector::SqlSinkConnector;
pub use error::code;
pub use kind::SqlKind;
