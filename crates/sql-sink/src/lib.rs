//! Applies change records to PostgreSQL, MySQL or MariaDB, so that each change takes effect once.
//!
//! Rows commit in one target transaction with a checkpoint: the offset, the topic id, the source's
//! generation, the last applied source position of each lane (an ordered sequence of changes), and a
//! fencing epoch. After any failure the task reads the checkpoint
//! and continues from it. The consumer group's offsets only show progress.
//!
//! The modules, along the flow of data:
//!
//! - `settings`: the configuration, under the names of Debezium's JDBC sink.
//! - `types`: the column types of the targets, and whether a value fits one.
//! - `record`: turns trail records and Connect values into changes of rows.
//! - `sql`: decides tables, batches and the text of statements, without I/O.
//! - `evolve`: plans the schema changes that keep a table equal to its source, without I/O.
//! - `protection`: decides which tables a sink must not overwrite after a cut-over, without I/O.
//! - `target`: the connection, the catalog, the checkpoints and the removal of old rows.
//! - `schema`: copies types, indexes and constraints from the source's catalog, and follows them.
//! - `privileges`: compares and copies owners, grants and settings, for the cut-over.
//! - `write`: the destination under `highwater_destination`'s task, which runs the transactions.
//! - `kind`: a target database as `highwater replicate`, `verify` and `cutover` see it.
//!
//! ```
//! use highwater_connector::SinkConnector as _;
//!
//! let sink = highwater_sql_sink::SqlSinkConnector::new();
//! let values = [("connection.url".to_owned(), "postgres://app@db/copy".to_owned())].into();
//! let config = sink.config().parse(&values, &[]).unwrap();
//! assert!(sink.problems(&config).is_empty());
//! ```

mod confluent;
mod connector;
mod error;
mod evolve;
mod keys;
mod kind;
mod privileges;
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
