//! A sink's target, and the progress of its tables.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::TableAudit;
use crate::json::open_enum;
use crate::problem::ErrorObject;

/// A sink's target and inputs.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SinkTarget {
    /// The sink's name.
    pub name: String,
    /// The kind of target, such as `webhook`.
    pub kind: String,
    /// The address. Null unless the user may read the sink's configuration.
    pub target: Option<Place>,
    /// The inputs, by source.
    pub feeds: Vec<TargetFeed>,
}

/// A target's address. Parts that do not apply are omitted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Place {
    /// The product's name.
    pub system: String,
    /// Null if the address comes from a reference to a secret.
    pub address: Option<String>,
    /// The database.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database: Option<String>,
    /// The schema that receives all tables.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<String>,
    /// A catalog's warehouse.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warehouse: Option<String>,
    /// The table that receives all records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// The sink's `write.mode`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<String>,
}

impl Place {
    /// Describes a target by its system and address alone.
    pub fn new(system: &str, address: Option<String>) -> Self {
        Self { system: system.to_owned(), address, ..Self::default() }
    }
}

/// The records that a sink receives from one source.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TargetFeed {
    /// The source's name.
    pub source: Option<String>,
    /// Whether there is a source that the user may not describe.
    pub source_hidden: bool,
    /// The topics.
    pub topics: Vec<String>,
    /// Whether the sink keeps a copy of each table.
    pub replication: bool,
    /// The source's tables.
    pub tables: Vec<TargetTable>,
    /// Whether the source has a request that it has not taken yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_requested: Option<bool>,
    /// Whether only a part of the unconfirmed records was examined.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_partial: Option<bool>,
    /// The reason why the tables' states are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorObject>,
}

open_enum! {
    /// The state of a table in a target.
    TableState {
        /// The copy is not under way.
        Waiting = "waiting",
        /// The rows are being copied.
        Copying = "copying",
        /// The target has confirmed the rows, but later changes are not being applied.
        Copied = "copied",
        /// The target has confirmed the rows, and both connectors run.
        Following = "following",
        /// The settings do not copy the rows that existed before the start.
        ChangesOnly = "changes_only",
        /// The copy is known to differ until a snapshot repairs it.
        Stale = "stale",
        /// The source or the sink excludes the table.
        LeftOut = "left_out",
        /// The source or the sink has ceased to select the table. Its copy keeps its rows.
        NoLongerUpdated = "no_longer_updated",
        /// The sink keeps no copy, and delivers the table's records.
        Selected = "selected",
        /// The evidence does not decide the state.
        Unknown = "unknown",
    }
}

/// A source table in a target.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TargetTable {
    /// Its name in the source.
    pub table: String,
    /// Its name in the target.
    pub target: Option<String>,
    /// Its state.
    pub state: TableState,
    /// The reason for the state.
    pub reason: Option<String>,
    /// The rows that the source has read in the snapshot that it is taking.
    pub rows_read: Option<String>,
    /// The approximate number of all rows.
    pub rows_estimate: Option<String>,
    /// The snapshot rows that the target has not confirmed. A lower bound with `backlog_partial`;
    /// otherwise up to 999 too high.
    pub rows_unconfirmed: Option<String>,
    /// The audit's result. Absent unless the audit has listed the table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub audit: Option<TableAudit>,
}
