//! Chooses the small tables that the audit compares together, and records those that match. No I/O.
//!
//! A pass compares one whole table, in ranges of at most `RANGE_ROWS` rows. A step is one period of
//! the audit's work. The ledger stores the result of each table's passes. Times are milliseconds
//! since the Unix epoch.
//!
//! A group saves the cost of a pass for each small table. It can only show that a table is equal,
//! so any other table gets a pass of its own.

use std::collections::BTreeSet;

use super::Ledger;
use super::ledger::{RangeResult, TableLedger, TableWork};
use super::progress::RANGE_ROWS;
use super::schedule::Pace;

/// The most tables of a group. Together they have no more rows than one range, so that a group does
/// not overrun a step.
const GROUP_TABLES: usize = 32;

impl Ledger {
    /// Returns `first` and the small tables that have waited longest, or nothing if `first` must be
    /// compared alone. `unmatched` are the tables that an earlier group has not found equal.
    pub(super) fn group_with(
        &self,
        first: &str,
        unmatched: &BTreeSet<String>,
        pace: Pace,
        now: i64,
    ) -> Vec<String> {
        if unmatched.contains(first)
            || !self.tables.get(first).is_some_and(TableLedger::can_join_group)
        {
            return Vec::new();
        }

        let due = self.due(pace, now, usize::MAX).into_iter().map(|(name, _)| name);
        let others = due.filter(|name| name != first && !unmatched.contains(name));
        let mut group = Vec::new();
        let mut rows = 0;
        for name in [first.to_owned()].into_iter().chain(others) {
            let Some(table) = self.tables.get(&name).filter(|it| it.can_join_group()) else {
                continue;
            };
            rows += table.rows;
            if group.len() == GROUP_TABLES || rows > RANGE_ROWS {
                break;
            }
            group.push(name);
        }
        group
    }

    /// Records a whole pass that began at `began_at`, and has found all `rows` of a table equal.
    pub(super) fn note_equal(&mut self, name: &str, rows: u64, began_at: i64, now: i64) {
        let table = self.table(name);
        table.visit(TableWork::Scan, began_at);
        table.begin_whole_pass(began_at);
        self.note_range(name, RangeResult { rows, is_last: true, ..RangeResult::default() }, now);
    }
}

impl TableLedger {
    /// Returns true for a small table that is not left out (`gap`), has no known difference, and
    /// has no unfinished or failed pass.
    const fn can_join_group(&self) -> bool {
        self.rows <= RANGE_ROWS / 2
            && self.gap.is_none()
            && self.difference.is_none()
            && !self.has_open_attempt()
    }
}
