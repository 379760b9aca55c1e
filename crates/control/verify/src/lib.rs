//! Compares the tables of two PostgreSQL, MySQL or MariaDB databases while both are in use.
//!
//! Each database computes a checksum for a range of keys. Only the rows of ranges that differ are
//! fetched, and those that still differ are read again until replication has had time to apply them.
//!
//! ```no_run
//! use highwater_database::Address;
//! use highwater_verify::{Database, Options, compare};
//!
//! # async fn example(source: Address, target: Address) -> Result<(), highwater_verify::Error> {
//! let options = Options::default();
//! let mut source = Database::connect(&source, "source", options.statement_timeout).await?;
//! let target = Database::connect(&target, "target", options.statement_timeout).await?;
//! let tables = source.tables().await?;
//! let reports = compare([source, target], &tables, &options, &mut |_| ()).await?;
//! assert!(reports.iter().all(|table| table.is_equal()));
//! # Ok(())
//! # }
//! ```
//!
//! `database`, `catalog`, `definitions`, `partitions` and `read` talk to the servers, and `scan` drives the
//! comparison. `group` finds equal small tables first, with the statements of `batch`. The others
//! have no I/O: `column` and `form` define how values are compared, `pair` builds the statements of
//! a table, `suspect` tells lag from a difference, and `names` maps a table to its copy.
//! `objects` compares what the rows do not show, such as indexes and sequences. `conversion` applies
//! a sink's conversion rules to the source's values. `streamed_target` is a target without SQL, such as
//! tables in files, whose rows are all read and hashed here. `stepwise` offers the comparison in
//! short steps, for the audit. `source_key` selects the rows of a repair. `rows` is a source that is
//! read through its connector, such as Oracle, and `sessions` offers the steps for both kinds.
//! `changes` limits a comparison to the rows that have changed since an earlier one. `shape` applies a
//! destination's conditions, masks and names, and `hashed` reads the rows that no database can hash.
//! `documents` joins the source's rows for a target that nests tables as `nested` describes.

mod batch;
mod catalog;
mod changes;
mod column;
mod column_query;
mod conversion;
mod database;
mod definitions;
mod documents;
mod form;
mod group;
mod hashed;
mod names;
mod nested;
mod objects;
mod options;
mod pair;
mod partitions;
mod read;
mod report;
mod rows;
mod scan;
mod sessions;
mod shape;
mod source_key;
mod source_queries;
mod stepwise;
mod streamed_target;
mod suspect;

pub use catalog::{Listed, list_tables};
pub use changes::{Changes, NamedKey, RowEffect};
pub use column::EMBEDDED_JSON;
pub use column_query::{ColumnQuery, ColumnRow};
pub use database::{Database, session_of};
pub use highwater_database::{Cause, Engine, Error};
pub use names::{TableName, TargetNames};
pub use nested::{Link, LinkMatching, NestedTable, StoredRow};
pub use objects::{
    CounterGap, ForeignKey, LargeObject, LargeObjectPage, LargeObjectSelection, Note, NoteKind,
    Scope, counter_gaps, notes,
};
pub use options::{CopyOptions, Options};
pub use report::{Difference, DifferenceKind, TableReport};
pub use rows::{RowSource, RowTarget};
pub use scan::{Cursor, compare, compare_copy, compare_rows, compare_streamed};
pub use sessions::Sessions;
pub use shape::{CopyShapes, ShapeLookup};
pub use source_key::{SourceKey, shaped_key};
pub use source_queries::{ListedColumn, file_number, lsn_halves};
pub use stepwise::{
    ComparedRange, CopiedTable, JudgedRow, Matching, Suspects, TablePair, equal_small_tables,
};
pub use streamed_target::{StreamedColumn, StreamedTarget};

/// The label of the progress reports in which a comparison waits for replication.
pub const WAITING_STEP: &str = "waiting to check again";
