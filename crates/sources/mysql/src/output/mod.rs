//! The parts of records that are particular to MySQL: table descriptions, the envelope's `source`,
//! and positions inside a transaction. No I/O. Uses `schema`, `offset` and `settings`.

mod source_block;
mod table;
mod transaction;

pub(crate) use source_block::{SOURCE_FIELDS, SourceBlock};
pub(crate) use table::{Described, Table, TableShape, topic};
pub(crate) use transaction::{Ddl, OpenTransaction};
