//! Schema versions of the captured tables, and the SQL Server-specific fields of change events.
//! Does no I/O.

mod table;

use std::fmt;

use highwater_cdc::{FieldWriter, SourceFields};
use highwater_connector::Type;

use crate::offset::Lsn;
pub(crate) use table::{Table, TableSource, Version, delivered_columns, versions_up_to};

/// The memory limit in bytes for the buffered pages of all change tables together. The same limit
/// applies to one snapshot chunk.
pub(crate) const PAGE_BYTES: usize = 16 << 20;

pub(crate) const SOURCE_FIELDS: &[(&str, Type)] =
    &[("change_lsn", Type::String), ("commit_lsn", Type::String), ("event_serial_no", Type::Int64)];

/// The SQL Server-specific fields in the `source` block of a change event.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceBlock {
    pub(crate) commit: Lsn,
    /// The values of Debezium's `change_lsn` and `event_serial_no` fields. The first is the row's
    /// `__$seqval`. The second numbers consecutive rows that have the same `__$seqval`.
    pub(crate) change: Option<(Lsn, u64)>,
}

impl SourceBlock {
    /// Returns the `source` fields for a record that does not come from a change table, such as a
    /// snapshot row.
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
