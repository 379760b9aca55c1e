//! The encoder's knowledge that must survive a restart, as the entries of the worker's ledger. No I/O.

use std::collections::BTreeSet;

use highwater_cdc::rules::events::FirstRows;
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice, DISCARDS};

use super::copy::fresh_reads::FreshReads;
use super::copy::sent_conditions::SentConditions;
use crate::settings::{EventSettings, Mode};

#[derive(Default)]
pub(crate) struct Notes {
    /// The snapshots that need no deletes.
    pub(super) reads: FreshReads,
    /// The conditions of a receiver of single rows.
    pub(super) conditions: SentConditions,
    /// The first snapshots of a destination of events.
    pub(super) first_rows: FirstRows,
    /// Whether any of those have changed since they were last stored.
    pub(super) is_unstored: bool,
    /// The connector that writes the trail, if it is known.
    pub(crate) source: Option<String>,
}

impl Notes {
    /// Restores the entries that these settings need. The next store removes all others.
    pub(crate) fn recall(&mut self, stored: &BTreeSet<String>, settings: &EventSettings) {
        // Without a shape, the end marks would go unnoticed.
        if settings.mode != Some(Mode::Events) && !settings.shape.is_empty() {
            self.reads = FreshReads::recall(stored);
        }
        if settings.mode == Some(Mode::Copy) && settings.is_per_row() {
            self.conditions = SentConditions::recall(stored);
        }
        if settings.sends_first_rows {
            self.first_rows = FirstRows::recall(stored);
        }

        self.is_unstored = self.entries().count() != stored.len();
    }

    fn entries(&self) -> impl Iterator<Item = String> {
        self.reads.stored().chain(self.conditions.stored()).chain(self.first_rows.stored())
    }

    /// Returns all entries, if they have changed since the last call.
    pub(crate) fn take_unstored(&mut self) -> Option<BTreeSet<String>> {
        self.is_unstored |= self.first_rows.take_unstored();
        std::mem::take(&mut self.is_unstored).then(|| self.entries().collect())
    }

    /// Returns the advice to send a table's rows again, with its command.
    pub(super) fn snapshot_remedy(&self, table: &str) -> Advice {
        let source = self.source.as_deref().unwrap_or("SOURCE");
        advice!("take a snapshot, {DISCARDS}: {}", Action::snapshot(table).of(source))
    }
}
