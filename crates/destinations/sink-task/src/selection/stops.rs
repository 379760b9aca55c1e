//! The tables whose newest definitions do not suit their rules. They are reported even before a record
//! of theirs has stopped them. No I/O.

use std::collections::BTreeMap;

use highwater_cdc::rules::shape::{STOPPED, ShapeError};
use highwater_cdc::source::CodedWarning;
use highwater_connector::{Fact, advice};

use super::Selector;
use super::selector::TableDecision;
use crate::facts::append_fact;

struct TableStop {
    table: String,
    error: ShapeError,
}

impl TableStop {
    fn new(decision: &TableDecision, error: ShapeError) -> Self {
        Self { table: decision.table.table.clone(), error }
    }
}

/// The stopped tables, by their ids.
#[derive(Default)]
pub(super) struct ShapeStops {
    unbound: BTreeMap<String, TableStop>,
}

impl ShapeStops {
    /// Derives the stops that follow from the tables' newest definitions.
    pub(super) fn review(&mut self, selector: &Selector) {
        self.unbound.clear();

        for decision in selector.current() {
            if let Some(Err(error)) = &decision.shape {
                self.unbound.insert(decision.id().into(), TableStop::new(decision, error.clone()));
            }
        }
    }

    pub(super) fn contains(&self, table: &str) -> bool {
        self.unbound.values().any(|stop| stop.table == table)
    }

    /// Adds the stops to a task's facts, and returns a warning for each. `repair` is the command that
    /// reads the tables again.
    pub(super) fn add_facts(&self, repair: &str, facts: &mut Vec<Fact>) -> Vec<CodedWarning> {
        let mut warnings = Vec::new();
        for TableStop { table, error } in self.unbound.values() {
            let what = format!("table {table} is stopped by {STOPPED}: {}", error.what);
            let remedy = advice!("{}; then run {repair}", error.remedy);
            warnings.push(CodedWarning::new(STOPPED, [table], advice!("{what}; {remedy}")));
            append_fact(facts, "tables_stopped", table);

            // A command that waits for the sink reports these facts. Only the first stop sets them.
            if facts.iter().all(|(name, _)| *name != "table_failure") {
                facts.extend([("table_failure", what), ("table_remedy", remedy.to_string())]);
            }
        }
        warnings
    }
}
