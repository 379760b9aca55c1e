//! The batches of changes that a consumer returns to the application.

use crate::{Change, Checkpoint};

/// A group of changes from a stream, and the checkpoint that follows them.
///
/// A batch without changes still advances the position, and must be committed too. Otherwise the
/// stored position of a quiet stream grows old, until retention deletes it from the server's log.
#[derive(Debug)]
#[non_exhaustive]
pub struct Batch {
    /// The changes, in stream order.
    pub changes: Vec<Change>,
    /// Gaps before or between the changes. Empty unless `accept_gaps` is set.
    pub gaps: Vec<Gap>,
    /// Whether the server reported that it had nothing more to send.
    pub caught_up: bool,
    /// The checkpoint that follows this batch. Save it in the transaction that applies the changes,
    /// or after the changes are durable.
    pub checkpoint: Checkpoint,
}

/// A report of changes that are missing from the stream and will not be delivered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Gap {
    /// The cause of the gap: `records_purged`, `transaction_incomplete`, or the code of the error
    /// for which the server skipped a row.
    pub code: String,
    /// A description of the missing changes.
    pub what: String,
}

impl Gap {
    pub(crate) fn in_transaction(csn: &str, part: &str) -> Self {
        let what = format!("the {part} of transaction {csn} is missing");
        Self { code: "transaction_incomplete".into(), what }
    }
}
