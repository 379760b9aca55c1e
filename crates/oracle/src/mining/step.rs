//! The result of reading a mining step.

use std::collections::BTreeSet;

use crate::model::row::ObjectId;
use crate::{RedoRow, TableName};

use super::advance::Advance;
use super::stage::StagedRows;

/// The result of reading a mining step.
#[derive(Debug)]
pub enum Step {
    /// There is no new redo.
    Idle,
    /// The search for the DDL statements that dropped unnamed objects has advanced; the cursor has not.
    Scanned,
    /// Rows to be applied. The cursor stays until [`Miner::applied`](super::Miner::applied).
    Rows(Box<StagedStep>),
    /// Some rows precede a DDL, so the online catalog cannot decode or name them. The step must be
    /// reread with [`Miner::replay`](super::Miner::replay).
    Lagging {
        /// Tables whose rows could not be decoded.
        tables: BTreeSet<TableName>,
        /// Objects of rows whose table is not known.
        objects: BTreeSet<ObjectId>,
    },
    /// The range cannot be read now. Nothing was applied, and the same step will be retried.
    Retry(String),
    /// The step timed out or exhausted the server's memory. Nothing was applied, and the next step
    /// is smaller.
    TimedOut,
}

/// The point at which a step ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepEnd {
    /// At the end of its range.
    End,
    /// After this DDL, which is the step's last row. The objects are looked up again before the
    /// next step.
    Cut(Box<RedoRow>),
}

/// The rows of a step that was read completely.
#[derive(Debug)]
pub struct StagedStep {
    /// The rows in redo order, to be read once.
    pub rows: StagedRows,
    /// The point at which the step ended.
    pub ended_by: StepEnd,
    /// Number of rows dropped because they name only an undo slot that has no open captured
    /// transaction.
    pub without_transaction: u64,
    /// Whether the range was read to its planned end.
    pub(super) is_whole: bool,
    pub(super) after: Advance,
}
