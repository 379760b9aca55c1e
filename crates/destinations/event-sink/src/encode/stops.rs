//! The tables to which `shape` cannot be applied. Their records are left out until an operator requests
//! a snapshot, and the other tables continue. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::rules::events::FirstRows;
use highwater_cdc::rules::shape::{STOPPED, ShapeError, ShapeRule, TableShapeSpec};
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice, DISCARDS};
use serde::{Deserialize, Serialize};

use super::copy::fresh_reads::FreshReads;
use super::copy::sent_conditions::SentConditions;
use crate::settings::{EventSettings, Mode};

/// One stopped table. Its JSON is a stored format.
#[derive(Serialize, Deserialize)]
struct StoppedTable {
    table: String,
    /// The offset of the first record that was left out. A restart can repeat the earlier ones.
    offset: i64,
    /// The table as the rules name it, and its rules at that time.
    ruled_table: String,
    rules: Option<TableShapeSpec>,
    cause: String,
    /// Whether the table waits for a review, which no snapshot can replace.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_waiting: bool,
}

#[derive(Default)]
pub(crate) struct StoppedTables {
    by_name: BTreeMap<String, StoppedTable>,
    /// The snapshots that need no deletes, which are stored with the stops.
    pub(super) reads: FreshReads,
    /// The conditions of a receiver of single rows, which are stored with them too.
    pub(super) conditions: SentConditions,
    /// The first snapshots of a destination of events, which are stored with them too.
    pub(super) first_rows: FirstRows,
    /// Whether any of those have changed since they were last stored.
    pub(super) is_unstored: bool,
    /// The connector that writes the trail, if it is known.
    pub(crate) source: Option<String>,
}

impl StoppedTables {
    /// Restores the stops of earlier runs. With `mode: events`, a table resumes if its own rules have changed. A
    /// copy stays stopped until the snapshot that the change has requested.
    pub(crate) fn recall(&mut self, stored: &BTreeSet<String>, settings: &EventSettings) {
        let is_events = settings.mode == Some(Mode::Events);
        let is_still_stopped = |stop: &StoppedTable| {
            let rules = settings.shape.spec().0.get(&stop.ruled_table);
            !settings.shape.is_empty() && (!is_events || stop.rules.as_ref() == rules)
        };

        let stops =
            stored.iter().filter_map(|json| serde_json::from_str::<StoppedTable>(json).ok());
        self.by_name =
            stops.filter(is_still_stopped).map(|stop| (stop.table.clone(), stop)).collect();
        // Without a shape, the end marks would go unnoticed.
        if !is_events && !settings.shape.is_empty() {
            self.reads = FreshReads::recall(stored);
        }
        if settings.mode == Some(Mode::Copy) && settings.is_per_row() {
            self.conditions = SentConditions::recall(stored);
        }
        if settings.sends_first_rows {
            self.first_rows = FirstRows::recall(stored);
        }

        self.is_unstored = self.by_name.len() + self.other_entries().count() != stored.len();
    }

    fn other_entries(&self) -> impl Iterator<Item = String> {
        self.reads.stored().chain(self.conditions.stored()).chain(self.first_rows.stored())
    }

    /// Returns the stored form of all stops, if they have changed since the last call.
    pub(crate) fn take_unstored(&mut self) -> Option<BTreeSet<String>> {
        self.is_unstored |= self.first_rows.take_unstored();
        if !std::mem::take(&mut self.is_unstored) {
            return None;
        }
        let stops = self.by_name.values().filter_map(|stop| serde_json::to_string(stop).ok());
        Some(stops.chain(self.other_entries()).collect())
    }

    /// Returns true if the table was stopped before the record at `offset`.
    pub(super) fn withholds(&self, table: &str, offset: i64) -> bool {
        self.by_name.get(table).is_some_and(|stop| stop.offset < offset)
    }

    pub(super) fn stop(
        &mut self,
        table: &str,
        offset: i64,
        error: &ShapeError,
        settings: &EventSettings,
    ) {
        let stop = StoppedTable {
            table: table.to_owned(),
            offset,
            ruled_table: error.table.clone(),
            rules: settings.shape.spec().0.get(&error.table).cloned(),
            cause: error.to_string(),
            is_waiting: error.rule == ShapeRule::New,
        };
        self.by_name.insert(table.to_owned(), stop);
        self.is_unstored = true;
    }

    pub(super) fn resume(&mut self, table: &str) {
        self.is_unstored |= self.by_name.remove(table).is_some();
    }

    pub(super) fn rename(&mut self, from: &str, to: &str) {
        if let Some(stop) = self.by_name.remove(from) {
            self.by_name.insert(to.to_owned(), StoppedTable { table: to.to_owned(), ..stop });
            self.is_unstored = true;
        }
    }

    /// Returns the advice to send a table's rows again, with its command.
    pub(super) fn snapshot_remedy(&self, table: &str) -> Advice {
        let source = self.source.as_deref().unwrap_or("SOURCE");
        advice!("take a snapshot, {DISCARDS}: {}", Action::snapshot(table).of(source))
    }

    /// Returns the name and the warning of each stopped table.
    pub(super) fn warnings(&self) -> impl Iterator<Item = (&str, Advice)> {
        self.by_name.values().map(move |StoppedTable { table, cause, is_waiting, .. }| {
            let condition = if *is_waiting {
                "if this warning remains after that"
            } else {
                "if the rules stay as they are"
            };
            let warning = advice!(
                "table {table} is stopped by {STOPPED}: {cause}; {condition}, {}",
                self.snapshot_remedy(table)
            );
            (table.as_str(), warning)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_no_alternative_to_a_review() {
        for (field, expected) in [
            ("", "if the rules stay as they are, take a snapshot"),
            (r#", "is_waiting": true"#, "if this warning remains after that, take a snapshot"),
        ] {
            let stored = format!(
                r#"{{"table": "s.t", "offset": 1, "ruled_table": "*", "cause": "why"{field}}}"#
            );
            let mut stops = StoppedTables::default();
            stops.by_name.insert("s.t".to_owned(), serde_json::from_str(&stored).unwrap());

            let (_, warning) = stops.warnings().next().unwrap();
            assert!(warning.contains(expected), "{warning}");
        }
    }
}
