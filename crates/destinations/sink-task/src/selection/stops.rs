//! The tables whose rules cannot be applied. Their records are left out, and the other tables continue.
//! No I/O.

use std::collections::BTreeMap;

use highwater_cdc::rules::shape::{STOPPED, ShapeError};
use highwater_cdc::source::CodedWarning;
use highwater_connector::{Fact, advice};

use super::Selector;
use super::selector::TableDecision;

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
    /// The tables whose newest definitions do not suit their rules.
    unbound: BTreeMap<String, TableStop>,
    /// The tables of which a record could not be shaped since their last snapshot began.
    interrupted: BTreeMap<String, TableStop>,
}

impl ShapeStops {
    /// Derives the stops that follow from the tables' newest definitions.
    pub(super) fn review(&mut self, selector: &Selector) {
        self.unbound.clear();
        self.interrupted.retain(|id, _| selector.current().any(|it| it.id() == id));

        for decision in selector.current() {
            if let Some(Err(error)) = &decision.shape {
                self.interrupted.remove(decision.id());
                self.unbound.insert(decision.id().into(), TableStop::new(decision, error.clone()));
            }
        }
    }

    pub(super) fn interrupt(&mut self, decision: &TableDecision, error: ShapeError) {
        self.interrupted.insert(decision.id().to_owned(), TableStop::new(decision, error));
    }

    pub(super) fn resume(&mut self, decision: &TableDecision) {
        self.interrupted.remove(decision.id());
    }

    fn all(&self) -> impl Iterator<Item = &TableStop> {
        self.unbound.values().chain(self.interrupted.values())
    }

    pub(super) fn contains(&self, table: &str) -> bool {
        self.all().any(|stop| stop.table == table)
    }

    /// Adds the stops to a task's facts, and returns a warning for each. `repair` is the command that
    /// reads the tables again.
    pub(super) fn add_facts(&self, repair: &str, facts: &mut Vec<Fact>) -> Vec<CodedWarning> {
        let mut warnings = Vec::new();
        for TableStop { table, error } in self.all() {
            let what = format!("table {table} is stopped by {STOPPED}: {}", error.what);
            let remedy = advice!("{}; then run {repair}", error.remedy);
            warnings.push(CodedWarning::new(STOPPED, [table], advice!("{what}; {remedy}")));
            append_fact(facts, "tables_stopped", ", ", table);

            // A command that waits for the sink reports these facts. Only the first stop sets them.
            if facts.iter().all(|(name, _)| *name != "table_failure") {
                facts.extend([("table_failure", what), ("table_remedy", remedy.to_string())]);
            }
        }
        warnings
    }
}

/// Adds an item to a fact that is a list.
pub(super) fn append_fact(facts: &mut Vec<Fact>, name: &'static str, separator: &str, item: &str) {
    match facts.iter_mut().find(|(own, _)| *own == name) {
        Some((_, list)) if list.is_empty() => list.push_str(item),
        Some((_, list)) => list.extend([separator, item]),
        None => facts.push((name, item.to_owned())),
    }
}
