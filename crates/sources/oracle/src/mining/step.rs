//! The result of reading a mining step.

use std::collections::BTreeSet;

use crate::model::row::ObjectId;
use crate::{RedoRow, TableName};

use super::advance::Advance;
use super::stage::StagedRows;

/// The result of a mining step, which reads one SCN range from LogMiner.
#[derive(Debug)]
pub enum Step {
    /// There is no new redo.
    Idle,
    /// The step only scanned ahead in the redo for DDL statements, to decide whether dropped
    /// objects belonged to a captured table. No rows were returned, and the cursor did not move.
    Scanned,
    /// The step read these rows, which the caller must now process. The cursor does not advance
    /// until the caller calls [`Miner::applied`](super::Miner::applied).
    Rows(Box<StagedStep>),
    /// Some rows were written before a later DDL statement, so the current data dictionary cannot
    /// decode them or name their table. The step must be reread with
    /// [`Miner::replay`](super::Miner::replay).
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

/// The reason why a mining step ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepEnd {
    /// The step reached the end of its SCN range.
    End,
    /// The mining step stopped early at this DDL row. The object IDs of the captured tables must be
    /// looked up again before the next step.
    Cut(Box<RedoRow>),
}

/// The rows of a step that was read completely.
#[derive(Debug)]
pub struct StagedStep {
    /// The rows in redo order, to be read once.
    pub rows: StagedRows,
    /// The reason why the step ended.
    pub ended_by: StepEnd,
    /// Number of redo rows that were dropped because their transaction is unknown. Their
    /// transaction ID lacks its sequence number, and their undo slot has no open captured
    /// transaction.
    pub without_transaction: u64,
    /// Whether the range was read to its planned end.
    pub(super) is_whole: bool,
    pub(super) after: Advance,
}
