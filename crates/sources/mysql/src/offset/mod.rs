//! Positions in the binary log, the stored offset, and whether a server can continue from it.
//! No I/O.

mod gtid;
pub(crate) mod resume;
mod stored;

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

pub(crate) use gtid::{Gtid, Gtids};
pub(crate) use stored::{FIELDS, InsideTransaction, Offset, TransactionStart, is_debezium_offset};

/// A byte position in one server's binary log. Locations sort by file number, then by offset within
/// the file.
#[derive(Clone, Debug, Default)]
pub struct Location {
    pub(crate) file: Arc<str>,
    pub(crate) offset: u64,
    /// The number after the last dot in the file's name.
    number: u32,
}

impl Location {
    /// The offset of a file's first event.
    pub(crate) const FIRST: u64 = 4;

    pub(crate) fn new(file: &str, offset: u64) -> Self {
        let number =
            file.rsplit('.').next().and_then(|digits| digits.parse().ok()).unwrap_or_default();
        Self { file: file.into(), offset, number }
    }

    pub(crate) fn at(&self, offset: u64) -> Self {
        Self { offset, ..self.clone() }
    }

    /// Formats this position as a string whose lexical order matches binlog order. Records carry
    /// the string in their `hw` header.
    pub(crate) fn sortable(&self) -> String {
        format!("{:010}/{:011}", self.number, self.offset)
    }
}

impl Ord for Location {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.number, self.offset).cmp(&(other.number, other.offset))
    }
}

impl PartialOrd for Location {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Location {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Location {}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.file, self.offset)
    }
}

/// The start position of a binary log dump.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Start {
    /// Starts at a binlog file position. The second field, if set, is the creation time that the
    /// file must have.
    File(Location, Option<u32>),
    /// Starts at the first transaction that is not in this GTID set.
    After(Gtids),
}
