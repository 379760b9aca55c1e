//! Passes a table from one source name to the next, if the rule `rename` gives both the same name.

use super::Lake;
use crate::sink::ledger::LedgerEntry;

impl Lake {
    /// Returns true if the rule `rename` gives two source names one table.
    pub(in crate::sink) fn shares_copy(&self, first: &str, second: &str) -> bool {
        let selection = &self.settings.selection;
        let name = |source: &str| selection.copy_name(source).unwrap_or_else(|| source.to_owned());

        first != second
            && name(first) == name(second)
            && self.settings.table_name(first) == self.settings.table_name(second)
    }

    /// Returns the other source name under which the table of `source` is being written.
    pub(in crate::sink) fn holder_of_copy(&self, source: &str) -> Option<String> {
        if self.settings.selection.shape().is_empty() || self.mirrors.contains_key(source) {
            return None;
        }

        // A stopped table is not open, and a dropped one can still be.
        let tables = self.state.ledger.tables.iter();
        let present = tables.filter(|(_, entry)| !entry.is_removed && entry.table_id.is_some());
        let mut names = self.mirrors.keys().chain(present.map(|(name, _)| name));
        names.find(|other| self.shares_copy(other, source)).cloned()
    }

    /// Returns true if the table of `source` has passed to a later name.
    pub(in crate::sink) fn has_passed_on(&self, source: &str) -> bool {
        self.state.ledger.tables.get(source).is_some_and(|entry| entry.is_removed)
            && self.holder_of_copy(source).is_some()
    }

    /// Continues the table of `source` under that name. Returns its former name, if it had another.
    pub(in crate::sink) fn take_over_copy(&mut self, source: &str) -> Option<String> {
        let former = self.holder_of_copy(source)?;

        let ledger = &mut self.state.ledger;
        let table_id = ledger.entry(&former).table_id.clone();
        let removed = LedgerEntry { table_id, is_removed: true, ..LedgerEntry::default() };
        let entry = std::mem::replace(ledger.entry(&former), removed);
        *ledger.entry(source) = entry;

        if let Some(mut mirror) = self.mirrors.remove(&former) {
            source.clone_into(&mut mirror.checkpoint.source);
            mirror.is_changed = true;
            mirror.is_in_round = true;
            self.mirrors.insert(source.to_owned(), mirror);
        }
        Some(former)
    }
}
