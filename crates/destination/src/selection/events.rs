//! The parts of a selection that only a destination of events has. No I/O.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::events::{When, is_event};
use highwater_cdc::rules::shape::{ShapeError, TrailShaper, without_statements};
use highwater_cdc::rules::{Aliases, Warning};
use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_cdc::source::internal::CodedWarning;
use highwater_connector::{LogRecord, TableKey};

use super::selector::TableDecision;
use super::{Selection, Selector};

/// Applies `when`, and reports the changes that the rules fail for, or that wait for a review, as gaps.
pub(super) struct EventSelection {
    when: When,
    shaper: TrailShaper,
    aliases: HashMap<TableKey, Option<Aliases>>,
    /// For each table whose latest update `when` could not decide, the warning.
    undecided: BTreeMap<String, String>,
    /// The ids of the waiting tables that have had a gap for their changes in this run.
    withheld_changes: BTreeSet<String>,
    /// The same for the rows of a snapshot, whose gap counts only with `begin: snapshot`.
    withheld_snapshots: BTreeSet<String>,
}

impl EventSelection {
    /// Returns `None` for a copy.
    pub(super) fn of(selection: &Selection) -> Option<Self> {
        Some(Self {
            when: selection.events.clone()?,
            shaper: TrailShaper::new(selection.shape.clone()),
            aliases: HashMap::new(),
            undecided: BTreeMap::new(),
            withheld_changes: BTreeSet::new(),
            withheld_snapshots: BTreeSet::new(),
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

    /// Returns the reason if the record's table waits for a review, and the sink must learn of the loss.
    ///
    /// A gap for every row would slow the other tables down, so each table gets only one.
    pub(super) fn unreported_wait(
        &mut self,
        selector: &Selector,
        decision: &TableDecision,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
    ) -> Option<ShapeError> {
        let reason = selector.waiting(decision)?;
        let is_unreported = match event.operation {
            Operation::SnapshotBegin | Operation::SnapshotEnd | Operation::Gap => true,
            Operation::Ddl => false,
            Operation::SnapshotRow => self.withheld_snapshots.insert(decision.id().to_owned()),
            _ => {
                is_event(record, event)
                    && self.shows(selector, decision, event)
                    && self.withheld_changes.insert(decision.id().to_owned())
            }
        };
        is_unreported.then(|| reason.clone())
    }

    /// Returns the gap record that reports the loss of `record`.
    pub(super) fn gap(
        &self,
        selector: &Selector,
        record: &LogRecord,
        event: &ChangeEvent<'_>,
        error: &ShapeError,
    ) -> Option<LogRecord> {
        // This gap has no values, and only its own code shows that it stands for changes.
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
