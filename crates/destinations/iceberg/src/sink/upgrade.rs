//! Converts the stored data of earlier releases to today's form. No I/O.

use super::ledger::Ledger;

impl Ledger {
    /// Adds the offset of a stop, which releases up to 0.5.0 do not store.
    pub(super) fn upgrade(&mut self) {
        if !self.stopped_tables.is_empty() {
            self.stopped_at.get_or_insert(self.next_offset.unwrap_or(0));
        }
    }
}
