//! The versions of the captured tables, and SQL Server's part of their records. No I/O.

mod table;

use std::fmt;

use highwater_cdc::{FieldWriter, SourceFields};
use highwater_connector::Type;

use crate::offset::Lsn;
pub(crate) use table::{Table, TableSource, Version, delivered_columns};

/// The memory limit in bytes for the buffered pages of all change tables together. The same limit
/// applies to one snapshot chunk.
pub(crate) const PAGE_BYTES: usize = 16 << 20;

pub(crate) const SOURCE_FIELDS: &[(&str, Type)] =
    &[("change_lsn", Type::String), ("commit_lsn", Type::String), ("event_serial_no", Type::Int64)];

/// SQL Server's fields in the envelope's `source`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceBlock {
    pub(crate) commit: Lsn,
    /// Debezium's `change_lsn` and `event_serial_no`: the row's `__$seqval`, and its number among
    /// adjacent rows with that value.
    pub(crate) change: Option<(Lsn, u64)>,
}

impl SourceBlock {
    /// Returns the fields of a record that is not a row of a change table.
    pub(crate) const fn at(commit: Lsn) -> Self {
        Self { commit, change: None }
    }
}

impl SourceFields for SourceBlock {
    fn write(&self, out: &mut impl FieldWriter) {
        let mut buffer = [0; 22];
        out.text("change_lsn", self.change.map(|(seqval, _)| seqval.text(&mut buffer)));
        out.text("commit_lsn", Some(self.commit.text(&mut buffer)));
        out.integer("event_serial_no", self.change.map(|(_, serial)| serial));
    }
}

impl fmt::Display for SourceBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LSN {}", self.commit)
    }
}
