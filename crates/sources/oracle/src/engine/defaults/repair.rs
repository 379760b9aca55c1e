//! Paces the snapshots of tables whose defaults cannot be read.
//!
//! The cause can recur in every transaction. A read that started over each time would never end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::TableName;
use crate::engine::Engine;
use crate::engine::output::RecordOutput;

/// Limit on the snapshots of one table that start within [`REPAIR_PERIOD`].
const MAX_REPAIRS: usize = 3;
const REPAIR_PERIOD: Duration = Duration::from_secs(3_600);

/// The snapshots that unknown defaults have caused since the task started.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    started: BTreeMap<TableName, Vec<Instant>>,
    /// The stale tables whose next snapshot is not yet due.
    postponed: BTreeSet<TableName>,
}

impl Repairs {
    fn allows(&self, table: &TableName, now: Instant) -> bool {
        let started = self.started.get(table).into_iter().flatten();
        started.filter(|at| now - **at < REPAIR_PERIOD).count() < MAX_REPAIRS
    }

    fn note_start(&mut self, table: &TableName, now: Instant) {
        let started = self.started.entry(table.clone()).or_default();
        started.retain(|at| now - *at < REPAIR_PERIOD);
        started.push(now);
    }
}

impl<O: RecordOutput> Engine<O> {
    /// Marks a table as stale because consumers may lack a default, and reads it again if that is due.
    pub(in crate::engine) fn repair_defaults(&mut self, table: &TableName, cause: &str) {
        // If a query was refused, a snapshot would be refused too.
        let may_read = self.migrations.rereads && !self.defaults.is_refused(table);
        if may_read && self.is_repair_due(table) {
            self.start_repair(table, cause);
            return;
        }

        if !self.stale.contains(table) {
            self.warnings.note(format!("{table} is stale: {cause}"));
        }
        self.stale.mark(self.stream.offset_mut(), table);
        if may_read {
            self.defaults.repairs.postponed.insert(table.clone());
        }
    }

    /// Queues the postponed snapshots that have become due.
    pub(in crate::engine) fn start_postponed_repairs(&mut self) {
        for table in std::mem::take(&mut self.defaults.repairs.postponed) {
            if !self.is_repair_due(&table) {
                self.defaults.repairs.postponed.insert(table);
            } else if self.stale.contains(&table) && self.schema.layouts.current(&table).is_some() {
                self.start_repair(&table, "defaults that the redo lacks could not be read");
            }
        }
    }

    fn is_repair_due(&self, table: &TableName) -> bool {
        self.defaults.repairs.allows(table, Instant::now())
            && !self.snapshots.is_reading_whole(&table.to_string())
    }

    fn start_repair(&mut self, table: &TableName, cause: &str) {
        self.defaults.repairs.note_start(table, Instant::now());
        self.outdate(table, cause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_read_again_once_its_period_has_passed() {
        let table = TableName { pdb: None, owner: "SHOP".into(), table: "A".into() };
        let start = Instant::now();
        let mut repairs = Repairs::default();
        for _ in 0..MAX_REPAIRS {
            assert!(repairs.allows(&table, start));
            repairs.note_start(&table, start);
        }

        assert!(!repairs.allows(&table, start + REPAIR_PERIOD / 2));
        assert!(repairs.allows(&table, start + REPAIR_PERIOD));
    }
}
