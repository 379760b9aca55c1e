//! Iterates over the changes of a committed transaction that were not undone.

use super::meter::Held;
use super::spill::log::LoggedChanges;
use super::spill::reader::damaged;
use super::undo_states::{UndoState, UndoStates};
use crate::{Change, LobValue, OracleError};

/// Iterator over the changes that were not undone. Dropping it releases their memory and spill
/// file.
pub(super) struct SurvivingChanges {
    log: LoggedChanges,
    states: UndoStates,
    /// Number of changes in the log, including undone ones.
    logged: u64,
    /// Index of the next change to read.
    next: u64,
    has_failed: bool,
    _memory: Held,
}

impl SurvivingChanges {
    /// Creates the iterator over a log of `logged` changes. `states` records which of them were
    /// undone.
    pub(super) const fn new(
        log: LoggedChanges,
        states: UndoStates,
        logged: u64,
        memory: Held,
    ) -> Self {
        Self { log, states, logged, next: 0, has_failed: false, _memory: memory }
    }

    fn read(&mut self) -> Result<Option<Change>, OracleError> {
        let states = &self.states;
        let next = &mut self.next;
        let change = self.log.next_wanted(|| {
            *next += 1;
            states.get(*next - 1) != UndoState::Removed
        })?;
        if change.is_none() && self.next < self.logged {
            let why = format!("the data ends after {} of {} changes", self.next, self.logged);
            return Err(damaged("its spill frames", why));
        }
        Ok(change.map(|change| self.apply_undo_state(change)))
    }

    /// Marks the large objects of the change that was just read as unavailable, if it is downgraded.
    fn apply_undo_state(&self, mut change: Change) -> Change {
        if self.states.get(self.next - 1) == UndoState::Downgraded {
            for lob in &mut change.lobs {
                lob.value = LobValue::Unavailable;
            }
        }
        change
    }
}

impl Iterator for SurvivingChanges {
    type Item = Result<Change, OracleError>;

    /// Returns the next change. The iteration ends after an error.
    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let read = self.read();
        self.has_failed = read.is_err();
        read.transpose()
    }
}
