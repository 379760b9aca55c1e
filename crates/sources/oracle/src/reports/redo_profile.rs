//! `highwater oracle redo-profile`: the volume of redo, and the tables that produce it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, json};

use crate::mining::table_filter::TableFilter;
use crate::{Operation, RedoLog, TableName};

/// Maximum number of tables counted individually.
const MAX_COUNTED_TABLES: usize = 10_000;

/// Maximum number of tables listed in the report.
const MAX_LISTED_TABLES: usize = 20;

/// Minimum number of inserts into a table for the report to classify its activity as a reload of
/// the table.
const MIN_RELOAD_ROWS: u64 = 1_000;

/// The redo that one thread archived in one hour.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct RedoHour {
    /// Start of the hour, in UTC.
    pub hour: String,
    /// The redo thread's number.
    pub thread: u32,
    /// Number of archived logs.
    pub logs: u64,
    /// Total size of the logs, in bytes.
    pub bytes: u64,
}

/// Counts of the LogMiner rows of one table.
#[derive(Clone, Copy, Debug, Default)]
struct TableRowCounts {
    rows: u64,
    inserts: u64,
    updates: u64,
    deletes: u64,
    truncates: u64,
}

/// A profile of a database's redo: the archived volume per hour, and row counts from a sample of
/// logs.
#[derive(Debug, Default)]
pub struct RedoProfile {
    hours: Vec<RedoHour>,
    /// The sampled logs.
    pub logs: Vec<RedoLog>,
    /// Whether the time limit expired before the sample was fully read.
    pub is_cut: bool,
    rows: u64,
    /// Number of sampled rows that were not attributed to their table, because `MAX_COUNTED_TABLES` tables
    /// were already being counted.
    uncounted: u64,
    tables: BTreeMap<TableName, TableRowCounts>,
}

impl RedoProfile {
    /// Creates a profile with no rows counted yet.
    pub fn new(hours: Vec<RedoHour>, logs: Vec<RedoLog>) -> Self {
        Self { hours, logs, ..Self::default() }
    }

    /// Counts one row of the sample. `ddl` is empty unless the row is a DDL.
    pub fn count(&mut self, operation: Operation, table: Option<TableName>, ddl: &str) {
        self.rows += 1;
        let Some(table) = table else { return };
        if self.tables.len() < MAX_COUNTED_TABLES || self.tables.contains_key(&table) {
            self.tables.entry(table).or_default().add(operation, ddl);
        } else {
            self.uncounted += 1;
        }
    }

    /// Returns the profile as JSON. Reloaded tables come first, then those with the most rows.
    pub fn report(&self, filter: &TableFilter) -> Value {
        let mut tables = Vec::from_iter(&self.tables);
        tables.sort_by_key(|(_, it)| (it.pattern().is_none(), Reverse(it.rows)));
        let listed =
            tables.iter().take(MAX_LISTED_TABLES).map(|(name, it)| it.report(name, filter));
        let log = |log: &RedoLog| json!({"thread": log.thread.0, "sequence": log.sequence});
        json!({
            "hours": self.hours, "logs": Vec::from_iter(self.logs.iter().map(log)),
            "complete": !self.is_cut, "rows": self.rows, "uncounted_rows": self.uncounted,
            "uncaptured_percent": self.uncaptured_percent(filter), "tables": Vec::from_iter(listed),
        })
    }

    /// Returns the percentage of the counted table rows that belong to uncaptured tables, or `None`
    /// if no table row was counted.
    fn uncaptured_percent(&self, filter: &TableFilter) -> Option<u64> {
        let others = self.tables.iter().filter(|(name, _)| !filter.captures(name));
        let uncaptured: u64 = others.map(|(_, it)| it.rows).sum();
        (uncaptured * 100).checked_div(self.tables.values().map(|it| it.rows).sum())
    }
}

impl TableRowCounts {
    fn add(&mut self, operation: Operation, ddl: &str) {
        let is_truncate =
            ddl.split_whitespace().next().is_some_and(|it| it.eq_ignore_ascii_case("TRUNCATE"));
        self.rows += 1;
        self.inserts += u64::from(operation == Operation::Insert);
        self.updates += u64::from(operation == Operation::Update);
        self.deletes += u64::from(operation == Operation::Delete);
        self.truncates += u64::from(is_truncate);
    }

    /// Recognizes a table that is emptied and loaded again.
    const fn pattern(&self) -> Option<&'static str> {
        match self {
            Self { inserts: MIN_RELOAD_ROWS.., truncates: 1.., .. } => Some("truncate-and-reload"),
            Self { inserts: MIN_RELOAD_ROWS.., deletes: MIN_RELOAD_ROWS.., .. }
                if self.deletes * 2 >= self.inserts =>
            {
                Some("delete-and-reload")
            }
            _ => None,
        }
    }

    fn report(&self, name: &TableName, filter: &TableFilter) -> Value {
        json!({
            "table": name.to_string(), "captured": filter.captures(name), "rows": self.rows,
            "inserts": self.inserts, "updates": self.updates, "deletes": self.deletes,
            "truncates": self.truncates, "pattern": self.pattern(),
        })
    }
}
