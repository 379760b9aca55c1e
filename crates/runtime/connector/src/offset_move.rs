//! Plans for moving a stored offset: the target that an operator names, and its consequences.

use std::fmt;

use bytes::Bytes;

use crate::remedy::{Advice, DISCARDS, OffsetEdit};
use crate::{ConnectorError, ErrorKind, Hw, OffsetDecision, SourceOffset, advice};

/// Returns the suggested fix for a connector that cannot resume from its offset: the text `goal`,
/// followed by a warning and the command that plans a new snapshot.
pub fn start_over_remedy(goal: &str) -> Advice {
    let plan = OffsetEdit::start_over().action();
    advice!("{goal}, {DISCARDS} (this prints the plan and the command that applies it): {plan}")
}

/// The target to which an operator moves a connector's stored offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MoveTarget {
    /// Remove the stored offset.
    Delete,
    /// Make the connector start over like a new one. Most sources do this by removing the stored
    /// offset.
    Snapshot,
    /// A position in the source's own notation, such as an LSN.
    Position(String),
    /// The first change at or after this time, in microseconds since the Unix epoch.
    Time(i64),
    /// The stored offset with the operator's edits.
    Offset(SourceOffset),
    /// Undo the last move by restoring the offset that was stored before it.
    Previous {
        /// The offset to restore.
        offset: SourceOffset,
        /// Whether no task has run since the offset was moved. If so, the connector's other state
        /// still matches the restored offset.
        is_intact: bool,
    },
}

/// A number of records, which may be exact, a lower bound or unknown.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RecordCount {
    /// The exact number.
    Exact(u64),
    /// A lower bound, and a sentence that says why there may be more.
    AtLeast(u64, String),
    /// The number is unknown. The text explains which records are affected and why they cannot be
    /// counted.
    Unknown(String),
}

/// A record that the connector has already written to the log.
#[derive(Clone, Copy, Debug)]
pub struct DeliveredRecord<'a> {
    /// The record's position in the source's history.
    pub hw: &'a Hw,
    /// All of the record's headers.
    pub headers: &'a [(String, Bytes)],
    /// Value, or `None` for a tombstone.
    pub value: Option<&'a [u8]>,
}

/// Whether a [`DeliveredRecord`] is delivered again after an offset move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Redelivery {
    /// The record is delivered again.
    Again,
    /// The record is not delivered again, because its transaction committed before the new
    /// position.
    Before,
    /// The record is not delivered again, although later records of its transaction are. The
    /// transaction began before the new position.
    Truncated,
    /// The record is not a change from the source's log. A snapshot row is an example.
    Unrelated,
    /// The record lacks the information needed to decide.
    Unknown,
}

/// A function that decides whether an already written record will be delivered again after an
/// offset move.
pub type RedeliveryFilter = Box<dyn Fn(DeliveredRecord<'_>) -> Redelivery + Send + Sync>;

/// The method of counting the records that an offset move delivers again.
pub enum RedeliveryCount {
    /// The source has already counted the records that will be delivered again.
    Counted(RecordCount),
    /// The worker counts the records that will be delivered again, by applying this filter to the
    /// records in the log.
    InLog(RedeliveryFilter),
}

impl fmt::Debug for RedeliveryCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Counted(count) => count.fmt(f),
            Self::InLog(_) => f.write_str("InLog"),
        }
    }
}

/// An offset move that the source accepts, with its consequences.
#[derive(Debug)]
pub struct MovePlan {
    /// The offset to store, or `None` to remove the stored one.
    pub offset: Option<SourceOffset>,
    /// The records that are delivered again.
    pub again: RedeliveryCount,
    /// The records that are never delivered.
    pub skipped: RecordCount,
    /// Whether the connector takes a new snapshot after the move. The snapshot covers any skipped
    /// changes, so the operator need not confirm skipping them.
    pub has_snapshot: bool,
    /// Sentences for the operator that describe the move's other consequences and any manual steps.
    pub effects: Vec<String>,
    /// The condition under which the move can be undone, such as "while the redo logs exist". It is
    /// printed after "The move can be undone".
    pub undo: String,
}

impl MovePlan {
    /// Creates a plan that stores `offset`, without knowing how many records will be repeated or
    /// skipped.
    pub fn new(offset: Option<SourceOffset>) -> Self {
        let unknown = |what: &str| {
            RecordCount::Unknown(format!("The source cannot count the records that are {what}."))
        };
        Self {
            offset,
            again: RedeliveryCount::Counted(unknown("delivered again")),
            skipped: unknown("skipped"),
            has_snapshot: false,
            effects: Vec::new(),
            undo: "while the source can resume from the previous offset".to_owned(),
        }
    }

    /// Creates the plan that makes a database source start over like a new connector.
    /// `has_snapshot` is true if the connector will then take a snapshot.
    pub fn starting_over(has_snapshot: bool) -> Self {
        let (again, skipped) = if has_snapshot {
            (
                "Every row of the captured tables is delivered again by a new snapshot. It discards the rows \
                 that only a copy has.",
                "Undelivered changes arrive only as the current rows, so consumers miss their deletes.",
            )
        } else {
            (
                "The configuration takes no snapshot, so existing rows are not read.",
                "Changes between the stored position and the new start are never delivered.",
            )
        };
        Self {
            again: RedeliveryCount::Counted(RecordCount::Unknown(again.to_owned())),
            skipped: RecordCount::Unknown(skipped.to_owned()),
            has_snapshot,
            ..Self::new(None)
        }
    }
}

impl MoveTarget {
    /// Returns the error for an offset target `text` that the connector cannot parse. `expected`
    /// describes the valid position format.
    pub fn invalid(text: &str, expected: &str) -> ConnectorError {
        ConnectorError::stop(
            "REQUEST_INVALID",
            ErrorKind::Configuration,
            format!("{text:?} is not a target for this connector"),
            format!("specify {expected}, previous, snapshot, or FIELD=VALUE pairs"),
        )
    }

    /// Returns the error for a target from which the source cannot resume.
    pub fn refused(what: impl Into<String>, remedy: impl Into<Advice>) -> ConnectorError {
        ConnectorError::stop("OFFSET_CHANGE_REFUSED", ErrorKind::Position, what, remedy)
            .keeping("the stored offset; nothing was changed")
    }
}

impl OffsetDecision {
    /// Converts the source's decision on an offset change to a `Result` with the offset to store.
    ///
    /// # Errors
    /// Fails with the source's reason and remedy if it refused the change.
    pub fn accepted(self) -> Result<Option<SourceOffset>, ConnectorError> {
        match self {
            Self::Accepted(offset) => Ok(offset),
            Self::Refused { what, remedy } => Err(MoveTarget::refused(what, remedy)),
        }
    }
}
