//! The result of a comparison.

use crate::{Cause, Error, TableName};

/// The way in which the source and the target differ for one row key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum DifferenceKind {
    /// The target lacks the row.
    Missing,
    /// The source lacks the row, or the target has it several times.
    Extra,
    /// Some columns differ.
    Different,
    /// The row kept changing, so the comparison could confirm neither equality nor a lasting
    /// difference.
    Unsettled,
}

impl DifferenceKind {
    /// All kinds of difference, in the order of [`TableReport::counts`].
    pub const ALL: [Self; 4] = [Self::Missing, Self::Extra, Self::Different, Self::Unsettled];

    /// Returns the name of this kind of difference, as printed in a report.
    pub const fn name(self) -> &'static str {
        ["missing", "extra", "different", "unsettled"][self as usize]
    }
}

/// A row, identified by its key, that was not found equal in the source and the target.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The kind of difference.
    pub verdict: DifferenceKind,
    /// The names and values of the key's columns, or of the first columns if the table has no key.
    pub key: Vec<(String, Option<String>)>,
    /// The columns that differ.
    pub columns: Vec<String>,
}

/// The result for one table.
#[derive(Clone, Debug)]
pub struct TableReport {
    /// The table in the source.
    pub source: TableName,
    /// The table in the target.
    pub target: TableName,
    /// Whether the target lacks the table.
    pub is_missing: bool,
    /// The source's columns that the target lacks.
    pub missing_columns: Vec<String>,
    /// The source columns that were not compared: those that the user excluded, and generated
    /// columns that the target lacks.
    pub ignored_columns: Vec<String>,
    /// The number of source rows that were compared.
    pub rows: u64,
    /// The number of keys that were fetched from the source and the target because a checksum
    /// differed.
    pub fetched: u64,
    /// The number of missing, extra, different and unsettled rows, in the order of
    /// [`DifferenceKind::ALL`].
    pub counts: [u64; 4],
    /// The first rows that differ or could not be confirmed as equal, up to `Options::max_keys`.
    pub differences: Vec<Difference>,
    /// Whether the comparison ended early, because too many rows differ.
    pub is_abandoned: bool,
    /// The failure that ended the comparison early.
    pub error: Option<Error>,
}

impl TableReport {
    pub(crate) const fn new(source: TableName, target: TableName) -> Self {
        Self {
            source,
            target,
            is_missing: false,
            missing_columns: Vec::new(),
            ignored_columns: Vec::new(),
            rows: 0,
            fetched: 0,
            counts: [0; 4],
            differences: Vec::new(),
            is_abandoned: false,
            error: None,
        }
    }

    /// Returns true if a lasting difference was found.
    pub fn is_different(&self) -> bool {
        let lasting = &self.counts[..DifferenceKind::Unsettled as usize];
        self.is_missing || !self.missing_columns.is_empty() || lasting.iter().any(|it| *it > 0)
    }

    /// Returns true if every row was compared and found equal.
    pub fn is_equal(&self) -> bool {
        !self.is_different() && self.counts == [0; 4] && self.error.is_none() && !self.is_abandoned
    }
}

/// Returns the error for a temporary file that cannot be written or read.
pub(crate) fn temp_file_error(error: &std::io::Error) -> Error {
    incomplete(format!(
        "a temporary file cannot be used: {error}; set TMPDIR to a folder with free space"
    ))
}

/// Returns the error of a table that cannot be compared.
pub(crate) fn incomplete(what: String) -> Error {
    Error { cause: Cause::Statement, code: "VERIFY_INCOMPLETE", what }
}
