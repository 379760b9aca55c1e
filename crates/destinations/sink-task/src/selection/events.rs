//! The parts of a selection that only a destination with `mode: events` has. No I/O.
//!
//! The setting `when` chooses the operations and changed columns that are sent for each table. A *gap*
//! is a record that tells the sink that it has not received some changes. It replaces a change for which
//! a shaping rule fails, once an operator has given that change up.

use std::collections::{BTreeMap, HashMap};

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::defaults;
use highwater_cdc::rules::events::{When, is_event};
use highwater_cdc::rules::shape::{ShapeError, TrailShaper, without_statements};
use highwater_cdc::rules::{Aliases, Warning};
use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_cdc::source::CodedWarning;
use highwater_connector::{LogRecord, TableKey};

use super::selector::TableDecision;
use super::{Selection, Selector};

/// One task's `when` rules.
pub(super) struct EventSelection {
    when: When,
    sends_first_rows: bool,
    /// Builds the gap records.
    shaper: TrailShaper,
    /// The other names of each table version and its columns, such as those before a rename.
    aliases: HashMap<TableKey, Option<Aliases>>,
    /// The warning for each table with an update that lacked an old value that `when` needs. Such
    /// an update is sent, because `when` cannot decide it.
    undecided: BTreeMap<String, String>,
}

impl EventSelection {
    /// Returns `None` for a destination that keeps a copy, and therefore has no events.
    pub(super) fn of(selection: &Selection) -> Option<Self> {
        Some(Self {
            when: selection.events.clone()?,
            sends_first_rows: selection.sends_first_rows,
            shaper: TrailShaper::new(selection.shape.clone()),
            aliases: HashMap::new(),
            undecided: BTreeMap::new(),
        })
    }

    /// Returns true if the decision about a record depends on its values.
    pub(super) const fn compares_values(&self) -> bool {
        !self.when.is_empty()
    }

    /// Returns false for a kind of record that the sink never sends.
    pub(super) fn may_send(&self, record: &LogRecord, event: &ChangeEvent<'_>) -> bool {
        match event.operation {
            Operation::Ddl => false,
            Operation::Gap if event.envelope.code.as_deref() == Some(defaults::CODE) => false,
            Operation::SnapshotRow | Operation::Gap if self.sends_first_rows => true,
            _ => is_event(record, event),
        }
    }

    /// Returns true for a mark that shows the sink which rows are a table's first ones. It has no values.
    pub(super) const fn needs_mark(&self, event: &ChangeEvent<'_>) -> bool {
        self.sends_first_rows
            && matches!(event.operation, Operation::SnapshotBegin | Operation::SnapshotEnd)
    }

    /// Discards the cached aliases. A new version of a table can add names to its earlier versions.
    pub(super) fn forget_names(&mut self) {
        self.aliases.clear();
    }

    /// Returns false for a change that `when` leaves out. Also updates the table's warning in
    /// `undecided`.
    pub(super) fn shows(
        &mut self,
        selector: &Selector,
        decision: &TableDecision,
        event: &ChangeEvent<'_>,
    ) -> bool {
        if self.when.is_empty() {
            return true;
        }

        let entry = self.aliases.entry(decision.table.key());
        let aliases = entry.or_insert_with_key(|key| selector.lineage().aliases(key)).as_ref();
        // The source logs old rows now, so the warning ends. It is added again below if this old
        // row lacks the value too.
        if event.envelope.before.is_some() {
            self.undecided.remove(&decision.table.table);
        }
        if let Some(warning) = aliases.and_then(|aliases| self.when.undecided(event, aliases)) {
            self.undecided.insert(decision.table.table.clone(), warning);
        }
        self.when.show(event, aliases)
    }

    /// Returns the gap record that reports the loss of `record`. Returns `None` if the record
    /// cannot be parsed, or if its table version has no description.
    pub(super) fn gap(
        &self,
        selector: &Selector,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        error: &ShapeError,
    ) -> Option<LogRecord> {
        // The record is itself a gap without values. It is passed on, because only its code shows
        // that it stands for changes. SQL statements are removed from it, because they can quote
        // values.
        if event.key.is_none() && event.envelope.code.as_deref() == Some(CHANGES_REPLACED) {
            return Some(without_statements(record).unwrap_or_else(|| record.clone()));
        }
        self.shaper.gap(selector.lineage(), record, event, error)
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = CodedWarning> {
        let undecided = self.undecided.iter();
        undecided
            .map(|(table, text)| CodedWarning::new(Warning::UNDECIDABLE, [table], text.clone()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::tests::{event, record};
    use super::*;

    /// Returns the operations that the sink may send.
    fn sent(sends_first_rows: bool) -> Vec<&'static str> {
        let selection = Selection::default().for_events(When::default(), sends_first_rows);
        let events = EventSelection::of(&selection).unwrap();
        let mut operations = vec!["c", "r", "ddl", "snapshot_begin", "snapshot_end"];
        operations.retain(|op| {
            let value = json!({ "op": op, "source": { "schema": "s", "table": "t" } }).to_string();
            let record = record(&value);
            events.may_send(&record, &event(&record))
        });
        operations
    }

    #[test]
    fn only_changes_and_first_rows_may_be_sent() {
        assert_eq!(sent(false), ["c"]);
        assert_eq!(sent(true), ["c", "r"]);
    }
}
