//! A source's report of its tables, and the choice of the tables that must be read for a new consumer.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::TableDescription;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{SnapshotIndex, Start};
use crate::schema::SchemaHistory;

/// The name of the source connector's report that holds [`SourceTables`].
pub const REPORT: &str = "baseline";

/// The tables that a source captures, as its stored state shows them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SourceTables {
    /// The tables by their qualified names. `None` until the source has listed them.
    pub tables: Option<BTreeMap<String, ReadState>>,
    /// Whether the source has signals that it has not read yet.
    pub has_pending_signals: bool,
    /// Whether the snapshot mode delivers existing rows.
    pub reads_data: bool,
    /// Whether the snapshot mode lets the source follow requests.
    pub takes_requests: bool,
    /// The most tables that one request may name.
    pub request_limit: usize,
    /// The topic for requests.
    pub signals_topic: String,
    /// The record key of a request.
    pub signal_key: String,
}

/// The state of the source's reads of one table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadState {
    /// No read is queued.
    Idle,
    /// No read is queued, and the table has changed without row events since its last one.
    Stale,
    /// No read is queued, and the last baseline failed for this reason.
    Failed(String),
    /// A snapshot for all consumers is queued or running.
    Snapshot,
    /// A baseline is queued or running. A crash could still repeat its records.
    Baseline,
}

/// Returns the value of the signal that requests a baseline. A source completes at most one
/// baseline of a table for equal ids.
pub fn request(id: &str, tables: &[String]) -> String {
    json!({ "id": id, "type": "baseline", "data": { "tables": tables } }).to_string()
}

/// For each table, the tables whose changes can alter its rows through unlogged foreign key
/// actions. A consumer needs all their rows to repeat such an action.
#[derive(Clone, Debug, Default)]
pub struct Ancestors(BTreeMap<String, BTreeSet<String>>);

impl Ancestors {
    /// Reads the foreign keys in a schema topic's descriptions.
    pub fn new(descriptions: Vec<TableDescription>) -> Self {
        let mut ancestors = Self::default();
        for parent in SchemaHistory::new(descriptions).current() {
            for key in &parent.identity.cascades {
                ancestors.0.entry(key.table.clone()).or_default().insert(parent.table.clone());
            }
        }
        ancestors
    }

    /// Returns the tables that must be read before `table`. A cycle has no such order.
    fn of<'a>(&'a self, table: &'a str) -> impl Iterator<Item = &'a String> {
        let ancestors = self.0.get(table).into_iter().flatten();
        ancestors.filter(move |other| self.0.get(*other).is_none_or(|own| !own.contains(table)))
    }
}

/// The tables that keep a new consumer from starting.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Missing {
    /// All tables without a usable snapshot.
    pub tables: Vec<String>,
    /// Those of them for which a baseline should be requested now.
    pub to_request: Vec<String>,
}

/// Decides where a new consumer of the `wanted` tables starts.
///
/// # Errors
/// The tables for which it must wait.
pub fn plan(
    index: &SnapshotIndex,
    wanted: &BTreeMap<String, ReadState>,
    ancestors: &Ancestors,
) -> Result<Start, Missing> {
    // A snapshot is usable only if it began after the snapshots of the table's wanted ancestors had ended.
    let is_usable = |table: &str| {
        let Some(snapshot) = index.snapshot(table) else { return false };
        let mut wanted_ancestors = ancestors.of(table).filter(|other| wanted.contains_key(*other));
        matches!(wanted.get(table), Some(ReadState::Idle | ReadState::Snapshot))
            && wanted_ancestors
                .all(|other| index.snapshot(other).is_some_and(|read| read.end <= snapshot.start))
    };
    let missing: BTreeSet<&String> = wanted.keys().filter(|table| !is_usable(table)).collect();
    if missing.is_empty() {
        let start = index.start(&Vec::from_iter(wanted.keys().cloned()));
        return start.map_err(|tables| Missing { tables, ..Missing::default() });
    }

    // Request a table only if no read of it is queued, and none of its ancestors is still missing.
    let is_due = |table: &&String| {
        matches!(
            wanted.get(*table),
            Some(ReadState::Idle | ReadState::Stale | ReadState::Failed(_))
        ) && ancestors.of(table).all(|other| !missing.contains(other))
    };
    let to_request = missing.iter().copied().filter(is_due).cloned().collect();
    Err(Missing { tables: missing.into_iter().cloned().collect(), to_request })
}
