//! The parts of a selection that only a destination of events has. No I/O.

use std::collections::{BTreeMap, HashMap};

use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::rules::events::When;
use highwater_cdc::rules::shape::{ShapeError, TrailShaper};
use highwater_cdc::rules::{Aliases, Warning};
use highwater_cdc::source::internal::CodedWarning;
use highwater_connector::{LogRecord, TableKey};

use super::selector::TableDecision;
use super::{Selection, Selector};

/// Applies `when`, and replaces the changes that the rules fail for with gap records.
pub(super) struct EventSelection {
    when: When,
    shaper: TrailShaper,
    aliases: HashMap<TableKey, Option<Aliases>>,
    /// For each table whose latest update `when` could not decide, the warning.
    undecided: BTreeMap<String, String>,
}

impl EventSelection {
    /// Returns `None` for a copy.
    pub(super) fn of(selection: &Selection) -> Option<Self> {
        Some(Self {
            when: selection.events.clone()?,
            shaper: TrailShaper::new(selection.shape.clone()),
            aliases: HashMap::new(),
            undecided: BTreeMap::new(),
        })
    }

    /// Returns true if the decision about a record depends on its values.
    pub(super) const fn compares_values(&self) -> bool {
        !self.when.is_empty()
    }

    /// Discards the cached names, after the selector has learned of another version.
    pub(super) fn forget_names(&mut self) {
        self.aliases.clear();
    }

    /// Returns false for a change that `when` leaves out.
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
        if event.envelope.before.is_some() {
            self.undecided.remove(&decision.table.table);
        }
        if let Some(warning) = aliases.and_then(|aliases| self.when.undecided(event, aliases)) {
            self.undecided.insert(decision.table.table.clone(), warning);
        }
        self.when.show(event, aliases)
    }

    /// Returns the gap record that reports the loss of `record`.
    pub(super) fn gap(
        &self,
        selector: &Selector,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        error: &ShapeError,
    ) -> Option<LogRecord> {
        self.shaper.gap(selector.lineage(), record, event, error)
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = CodedWarning> {
        let undecided = self.undecided.iter();
        undecided
            .map(|(table, text)| CodedWarning::new(Warning::UNDECIDABLE, [table], text.clone()))
    }
}
