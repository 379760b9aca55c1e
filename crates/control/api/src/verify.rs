//! The comparison of a sink's target with its source.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::json::open_enum;
use crate::problem::ErrorObject;
use crate::scalar::present;

/// The options of a comparison.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyRequest {
    /// The time for which a difference must last, at most 3,600. The default suits the target.
    pub recheck_seconds: Option<u64>,
    /// Whether to compare at once, without waiting for the connectors, which may have failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub as_is: bool,
}

open_enum! {
    /// The state of a comparison.
    VerifyState {
        /// No comparison has run with the sink's configuration.
        None = "none",
        /// The comparison is under way.
        Running = "running",
        /// The comparison is being cancelled.
        Cancelling = "cancelling",
        /// An operator has cancelled the comparison.
        Cancelled = "cancelled",
        /// The comparison has ended with an error.
        Failed = "failed",
        /// Not all rows could be compared.
        Incomplete = "incomplete",
        /// Some rows differ.
        Different = "different",
        /// All rows are equal.
        Equal = "equal",
    }
}

/// A sink's newest comparison.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct VerifyStatus {
    /// The state, and any result.
    #[serde(flatten)]
    pub stage: VerifyStage,
    /// The source connector.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The requested option.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub recheck_seconds: Option<Option<u64>>,
    /// The time of the start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<String>,
    /// The time of the end.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub finished_at: Option<Option<String>>,
    /// The comparison's warnings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
    /// The reason why no comparison can start.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<Option<String>>,
}

/// A comparison with or without a result.
// With `arbitrary_precision`, an untagged enum cannot read numbers, so its variants must have none.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum VerifyStage {
    /// The comparison ran to its end.
    Finished(FinishedComparison),
    /// The comparison has no result.
    Unfinished(UnfinishedComparison),
}

impl Default for VerifyStage {
    fn default() -> Self {
        Self::Unfinished(UnfinishedComparison { state: VerifyState::None, ..Default::default() })
    }
}

/// A comparison without a result.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct UnfinishedComparison {
    /// Its state.
    pub state: VerifyState,
    /// Its current activity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The cause of a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorObject>,
    /// Always false.
    pub equal: bool,
}

/// A comparison that ran to its end.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct FinishedComparison {
    /// The output of `highwater verify`.
    #[serde(flatten)]
    pub report: ComparisonReport,
    /// The verdict.
    pub state: VerifyState,
    /// The error with which the command would end.
    pub error: Option<ErrorObject>,
}

/// The results for all tables.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ComparisonReport {
    /// Whether all tables are equal.
    pub equal: bool,
    /// The result for each table.
    pub tables: Vec<ComparedTable>,
    /// The differences that the rows do not show.
    pub notes: Vec<ComparisonNote>,
}

/// A difference outside the rows, such as a missing index.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ComparisonNote {
    /// The kind of object.
    pub kind: String,
    /// The difference.
    pub what: String,
}

/// The result for one table.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ComparedTable {
    /// Its name in the source.
    pub source: String,
    /// Its name in the target.
    pub target: String,
    /// `equal`, `different` or `incomplete`.
    pub result: VerifyState,
    /// The number of compared rows.
    pub rows: String,
    /// The number of rows that were fetched to locate differences.
    pub fetched: String,
    /// Whether the target lacks the table.
    pub missing_table: bool,
    /// The columns that the target lacks.
    pub missing_columns: Vec<String>,
    /// The columns that were not compared.
    pub ignored_columns: Vec<String>,
    /// Whether too many rows differ to compare the rest.
    pub abandoned: bool,
    /// The error that ended the table's comparison.
    pub error: Option<ErrorObject>,
    /// The number of rows that the target lacks.
    pub missing: String,
    /// The number of rows that only the target has.
    pub extra: String,
    /// The number of rows that differ.
    pub different: String,
    /// The number of rows that kept changing.
    pub unsettled: String,
    /// The first of those rows.
    pub keys: Vec<DifferentRow>,
    /// The table's name for a snapshot request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// The advice for a table that differs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<TableRemedy>,
}

/// A row that was not found equal.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DifferentRow {
    /// `missing`, `extra`, `different` or `unsettled`.
    pub kind: String,
    /// The values of its key columns.
    pub key: Map<String, Value>,
    /// The columns that differ.
    pub columns: Vec<String>,
}

/// Advice on repairing a table.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TableRemedy {
    /// Whether a snapshot repairs it.
    pub snapshot: bool,
    /// The action to take.
    #[serde(rename = "do")]
    pub action: String,
}
