//! What the three jobs share. Nothing here uses `write`, `definitions` or `checks`.
//!
//! Each module uses only those that are listed after it:
//!
//! - `target`: the connection, the catalog, the checkpoints and the removal of old rows.
//! - `protection`: decides which tables a sink must not overwrite after a cut-over, without I/O.
//! - `evolve`: plans the schema changes that keep a table equal to its source, without I/O.
//! - `sql`: decides tables, batches and the text of statements, without I/O.
//! - `record`: turns trail records and Connect values into changes of rows.
//! - `settings`: the configuration, under the names of Debezium's JDBC sink.
//! - `types`: the column types of the targets, and whether a value fits one.

pub(crate) mod evolve;
pub(crate) mod protection;
pub(crate) mod record;
pub(crate) mod settings;
pub(crate) mod sql;
pub(crate) mod target;
pub(crate) mod types;
