//! A redo row that was read from LogMiner and is waiting to be processed.

use crate::RedoRow;

/// A mined row that is ready to be applied: the pieces of its SQL are joined, and its transaction
/// is identified.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StagedRow {
    /// A row as LogMiner returned it.
    Whole(RedoRow),
    /// A ROLLBACK row whose transaction ID lacks its sequence number, so that only the undo slot
    /// identified the transaction.
    ///
    /// The row alone does not end the transaction, because some servers also write such a row after
    /// a rollback to a savepoint. The transaction has ended if all its changes were undone.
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
