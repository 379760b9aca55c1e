//! The repair of the differences that a comparison has found.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json::open_enum;

/// The plan for the differences of a sink's newest comparison. It has no keys of rows.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RepairPlan {
    /// The identity of the comparison, which a request for the repair must repeat.
    pub comparison: String,
    /// The tables that differ.
    pub tables: Vec<TableRepair>,
}

impl RepairPlan {
    /// Returns true if the repair would change a table.
    pub fn has_work(&self) -> bool {
        self.tables.iter().any(|table| table.method != RepairMethod::None)
    }
}

open_enum! {
    /// The ways to repair a table.
    RepairMethod {
        /// Only the rows that differ are read again.
        Rows = "rows",
        /// The whole table is read again.
        Table = "table",
        /// The table cannot be repaired.
        None = "none",
        /// The table is stopped, and is read again without the record that stopped it.
        Rebuild = "rebuild",
    }
}

/// The repair of one table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TableRepair {
    /// The table's name in the source.
    pub table: String,
    /// The extent of the read.
    pub method: RepairMethod,
    /// Whether rows that only the target has are removed.
    pub removes: bool,
    /// The step in plain words.
    pub sentence: String,
}

/// The consent to a repair.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepairRequest {
    /// The `comparison` of the plan.
    pub comparison: String,
}

/// The tables of a sink that need a rebuild, or are getting one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RebuildStatus {
    /// The source's names of the tables that an error has stopped, or whose rebuild has failed.
    pub stopped: Vec<String>,
    /// The tables whose requested read has not reached the sink completely.
    pub pending: Vec<String>,
}

/// The consent to rebuild tables of one sink. Rows that only the target has are removed.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RebuildRequest {
    /// The tables' qualified names in the source.
    pub tables: Vec<String>,
}
