//! A transaction that has committed.

use super::change::Change;
use crate::{OracleError, RedoPoint, TransactionKey};

/// The changes of a transaction that were not rolled back, in redo order.
pub type Changes = Box<dyn Iterator<Item = Result<Change, OracleError>> + Send>;

/// A transaction that has committed, with the changes that survived its rollbacks.
pub struct Committed {
    /// The transaction's key.
    pub key: TransactionKey,
    /// Position of the COMMIT row.
    pub commit: RedoPoint,
    /// Position of the first captured row.
    pub first: RedoPoint,
    /// Time of the commit, in microseconds since 1970.
    pub time_us: i64,
    /// The user who made the changes, if the redo records it.
    pub user: Option<String>,
    /// Number of changes.
    pub count: u64,
    /// The changes, in redo order.
    pub changes: Changes,
}
