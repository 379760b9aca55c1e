//! Moves of a connector's offsets.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::json::open_enum;
use crate::problem::ErrorObject;
use crate::scalar::Text;

/// A request for a plan.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveRequest {
    /// The position, time or keyword to move to, in at most 64 KiB.
    pub to: String,
    /// The fields that select partitions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<BTreeMap<String, Text>>,
}

/// A request to apply a plan.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MoveApproval {
    /// As in the request for the plan.
    pub to: String,
    /// As in the request for the plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<BTreeMap<String, Text>>,
    /// The plan's hash.
    pub hash: String,
    /// The reason, for the history.
    pub reason: String,
    /// The plan's `needs.allow_skip`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow_skip: Option<String>,
    /// Whether to resume the connector afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resume: Option<bool>,
    /// Whether a program makes the move without a person's consent. The snapshots that follow it
    /// then keep the rows of a copy that may exist nowhere else.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub automatic: bool,
}

/// The offsets before or after a move.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MovePosition {
    /// Their meaning, in sentences.
    pub words: Vec<String>,
    /// The offset's fields as strings. If several partitions move, the position of each.
    pub offset: Option<Map<String, Value>>,
    /// The position of a single partition.
    pub position: Option<String>,
}

open_enum! {
    /// The direction of a move.
    MoveDirection {
        /// To an earlier position.
        Back = "back",
        /// To a later position.
        Forward = "forward",
        /// To the current position.
        Same = "same",
        /// To the start of a new connector.
        Reset = "reset",
        /// The positions cannot be compared.
        Unknown = "unknown",
    }
}

open_enum! {
    /// The accuracy of a count.
    Certainty {
        /// The records were counted.
        Exact = "exact",
        /// The count is a lower bound.
        Estimate = "estimate",
        /// There is no count.
        Unknown = "unknown",
    }
}

/// The records that a move repeats or skips.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MoveCount {
    /// Their number.
    pub records: Option<String>,
    /// The number's accuracy.
    pub certainty: Certainty,
    /// The same in a sentence.
    pub words: String,
}

/// The confirmations that a move needs.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MoveNeeds {
    /// The text that the approval must repeat, if records are skipped.
    pub allow_skip: Option<String>,
}

/// The consequences of a move.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MovePlan {
    /// The connector's name.
    pub connector: String,
    /// The stored offsets.
    pub from: MovePosition,
    /// The new offsets.
    pub to: MovePosition,
    /// The direction.
    pub direction: MoveDirection,
    /// The move in one sentence.
    pub summary: String,
    /// The records that are delivered again.
    pub again: MoveCount,
    /// The records that are skipped.
    pub skipped: MoveCount,
    /// Further consequences.
    pub effects: Vec<String>,
    /// The condition under which the move can be undone.
    pub undo: String,
    /// The confirmations.
    pub needs: MoveNeeds,
    /// Whether the connector is meant to run, and so needs `resume` to continue.
    pub running: bool,
    /// The reason why the move is impossible. `hash` is then null.
    pub refused: Option<ErrorObject>,
    /// Covers the configuration apart from secrets, the last move, the new position and the exact
    /// counts.
    pub hash: Option<String>,
}

/// An applied move.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MoveResult {
    /// The earlier offsets.
    pub before: MovePosition,
    /// The stored offsets.
    pub after: MovePosition,
    /// The move in one sentence.
    pub summary: String,
    /// Whether the connector was resumed.
    pub resumed: bool,
}

/// A connector's recorded moves.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct MoveHistory {
    /// The moves, newest first.
    pub moves: Vec<RecordedMove>,
}

/// One move in the history.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecordedMove {
    /// Its time.
    pub at: String,
    /// The user. Null without authentication.
    pub who: Option<String>,
    /// The user's reason.
    pub reason: String,
    /// The earlier offsets.
    pub before: MovePosition,
    /// The new offsets.
    pub after: MovePosition,
    /// The move in one sentence.
    pub summary: String,
}
