//! Snapshots and barriers of database sources.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json::open_enum;
use crate::scalar::present;

/// A request to read tables again.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SnapshotRequest {
    /// The tables, such as `public.orders`.
    pub tables: Vec<String>,
    /// A SQL condition that selects the rows.
    #[serde(rename = "where", skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
}

/// The options of a request to read tables again.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotQuery {
    /// The reason why a program requests the snapshot by itself. Without one, the request is an
    /// operator's consent to remove the rows that only a copy has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub automatic: Option<SnapshotCause>,
}

/// The reason why a program requests a snapshot by itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum SnapshotCause {
    /// A destination has gained tables or columns.
    Change,
    /// A copy has missed changes.
    Gap,
}

/// An accepted request or cancellation.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotAccepted {
    /// The request's ID.
    pub request: String,
    /// The resolved names of the requested tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<String>,
}

/// The state of a source's snapshots.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotProgress {
    /// The IDs of the requests that no running task has taken.
    pub pending_requests: Vec<String>,
    /// The current or last snapshot of each table.
    pub tables: Vec<TableSnapshot>,
}

open_enum! {
    /// The state of a table's snapshot.
    SnapshotState {
        /// The snapshot is queued.
        Waiting = "waiting",
        /// The source is reading the table.
        Reading = "reading",
        /// All rows were read.
        Completed = "completed",
        /// An operator has cancelled the snapshot.
        Cancelled = "cancelled",
        /// The snapshot has ended with an error.
        Failed = "failed",
        /// The table needs a snapshot.
        Stale = "stale",
    }
}

impl SnapshotState {
    /// Returns whether the snapshot is queued or under way.
    pub const fn is_open(&self) -> bool {
        matches!(self, Self::Waiting | Self::Reading)
    }
}

/// The snapshot of one table.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TableSnapshot {
    /// The table's name.
    pub table: String,
    /// The snapshot's state.
    pub state: SnapshotState,
    /// The rows delivered so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows: Option<String>,
    /// The reason for the read, or for its failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The request's ID.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

/// A table whose changes may be missing until its next snapshot.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StaleTable {
    /// The table's name.
    pub table: String,
    /// The cause.
    pub reason: String,
}

/// A request to wait for a source.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BarrierRequest {
    /// The ID in the previous response, to continue that wait.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub barrier: Option<String>,
}

open_enum! {
    /// The state of a barrier.
    BarrierState {
        /// The request must be repeated.
        Waiting = "waiting",
        /// The log has everything that was committed before the first request.
        Reached = "reached",
    }
}

/// The result of a wait for a source.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Barrier {
    /// Whether the wait is over.
    pub state: BarrierState,
    /// While waiting, the ID for the next request.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub barrier: Option<Option<String>>,
    /// While waiting, the task's activity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub activity: Option<String>,
    /// The trail. Absent with per-table topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trail: Option<String>,
    /// The trail's end offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<String>,
    /// The tables for which a reached barrier guarantees nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale_tables: Option<Vec<StaleTable>>,
}
