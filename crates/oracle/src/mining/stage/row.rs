//! A staged row of a mining step.

use crate::RedoRow;

/// A staged row, with its statement joined and its transaction resolved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StagedRow {
    /// A row as LogMiner returned it.
    Whole(RedoRow),
    /// A ROLLBACK row whose transaction was identified only by its slot. It does not end the
    /// transaction by itself, because some servers also write such a row after a rollback to a
    /// savepoint. The transaction has ended if all its changes were undone.
    PartialRollback(RedoRow),
}

impl StagedRow {
    /// Returns the underlying redo row.
    pub const fn row(&self) -> &RedoRow {
        match self {
            Self::Whole(row) | Self::PartialRollback(row) => row,
        }
    }
}
