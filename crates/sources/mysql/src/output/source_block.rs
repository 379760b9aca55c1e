//! The MySQL-specific fields in the `source` block of a change event, such as the binlog file and
//! position.

use std::fmt;

use highwater_cdc::{FieldWriter, SourceFields};
use highwater_connector::Type;

use crate::offset::Location;

pub(crate) const SOURCE_FIELDS: &[(&str, Type)] = &[
    ("server_id", Type::Int64),
    ("gtid", Type::String),
    ("file", Type::String),
    ("pos", Type::Int64),
    ("row", Type::Int32),
    ("thread", Type::Int64),
    ("query", Type::String),
];

/// The values of [`SOURCE_FIELDS`] for one record. Error messages display them to identify a change
/// in the binary log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SourceBlock<'a> {
    pub(crate) server_id: u32,
    pub(crate) gtid: Option<&'a str>,
    pub(crate) file: &'a str,
    pub(crate) pos: u64,
    pub(crate) row: u64,
    pub(crate) thread: Option<u64>,
    pub(crate) query: Option<&'a str>,
}

impl<'a> SourceBlock<'a> {
    /// Returns the `source` fields for a record that belongs to no transaction, such as a snapshot
    /// row. Only the binlog file and position are set.
    pub(crate) fn at(location: &'a Location) -> Self {
        Self { file: &location.file, pos: location.offset, ..Self::default() }
    }
}

impl SourceFields for SourceBlock<'_> {
    fn write(&self, out: &mut impl FieldWriter) {
        out.integer("server_id", Some(self.server_id.into()));
        out.text("gtid", self.gtid);
        out.text("file", Some(self.file));
        out.integer("pos", Some(self.pos));
        out.integer("row", Some(self.row));
        out.integer("thread", self.thread);
        out.text("query", self.query);
    }
}

impl fmt::Display for SourceBlock<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.pos)
    }
}
