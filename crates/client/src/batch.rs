//! The unit of delivery to the application.

use crate::{Change, Checkpoint};

/// Changes, and the checkpoint after them.
///
/// A batch without changes carries a heartbeat's position. Commit it too, so that the checkpoint of
/// a consumer whose changes are all filtered out stays within retention.
#[derive(Debug)]
#[non_exhaustive]
pub struct Batch {
    /// The changes, in stream order.
    pub changes: Vec<Change>,
    /// Gaps before or between the changes. Empty unless `accept_gaps` is set.
    pub gaps: Vec<Gap>,
    /// Whether the server reported that it had nothing more to send.
    pub caught_up: bool,
    /// The checkpoint after the changes. Save it together with their effect, or after it.
    pub checkpoint: Checkpoint,
}

/// Changes that will not be delivered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Gap {
    /// `records_purged`, `transaction_incomplete`, or the error code of a skipped row.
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
