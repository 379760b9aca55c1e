//! The background comparison of a sink's tables with their source.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json::open_enum;

open_enum! {
    /// The result of an audit so far.
    AuditState {
        /// A difference has been confirmed.
        Different = "different",
        /// No difference is known, but not every table has matched.
        Unchecked = "unchecked",
        /// Every table matched in its latest comparison.
        Matched = "matched",
    }
}

/// The state of a sink's audit.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AuditOverview {
    /// The worst result among the tables.
    pub state: AuditState,
    /// The result in words.
    pub sentence: String,
    /// The reason why nothing is being compared.
    pub paused: Option<String>,
    /// The number of tables that matched.
    pub matched: usize,
    /// The number of tables that differ.
    pub different: usize,
    /// The number of the other tables.
    pub unchecked: usize,
    /// The time since which every row of the matched tables has been compared.
    pub matched_since: Option<String>,
    /// The first 20 tables that differ, and the first 20 that could not be compared.
    pub tables: Vec<AuditedTable>,
    /// The number of unchecked tables that are selected, but that the source does not capture.
    #[serde(default)]
    pub uncopied: usize,
    /// The number of the other unchecked tables whose comparison has ended without a result.
    #[serde(default)]
    pub incomparable: usize,
    /// The estimated share of the rows that the current pass has compared, from 0 to 1.
    pub coverage: Option<f64>,
    /// The estimated end of the current pass. Null between passes, and while nothing advances.
    pub expected_end: Option<String>,
    /// The time at which the audit last advanced.
    pub advanced_at: Option<String>,
    /// The time after which the audit counts as stalled, unless it advances.
    pub stalls_at: Option<String>,
    /// Whether the audit has stopped advancing although work is due.
    #[serde(default)]
    pub stalled: bool,
    /// Whether this copy cannot be audited, for example because it differs by design. `paused` has
    /// the reason.
    #[serde(default)]
    pub inapplicable: bool,
}

/// The audit's result for one table.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TableAudit {
    /// The result of its latest comparison.
    pub state: AuditState,
    /// The difference, or the reason why there is no result.
    pub what: Option<String>,
    /// The time since which each of its rows has been seen equal.
    pub matched_since: Option<String>,
    /// The estimated share of its rows that has been compared, from 0 to 1. Null between passes.
    pub coverage: Option<f64>,
}

/// A table that differs, or that could not be compared.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AuditedTable {
    /// Its name in the source.
    pub table: String,
    /// `different` or `unchecked`.
    pub state: AuditState,
    /// The difference, or the reason why there is no result.
    pub what: String,
    /// The first rows that differ. Their keys are hidden from a user who may not see row data.
    pub rows: Vec<String>,
    /// The action that repairs a difference.
    #[serde(rename = "do")]
    pub remedy: Option<String>,
    /// The commands, statements and phrases in `do`, for Highwater's own clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advised: Vec<serde_json::Value>,
}
