//! Removes large object changes to table rows whose INSERT was rolled back to a savepoint.
//!
//! One large object change may combine several `DBMS_LOB` calls, and an undo row reverses only one
//! call. An undone change is therefore normally kept, with its values marked as unavailable. If the
//! row's INSERT was undone too, all of the calls were undone, and the change can be removed.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use crate::transaction::undo::ChangeKey;
use crate::transaction::undo_resolver::{Blocks, Mark};
use crate::transaction::undo_states::{UndoState, UndoStates};
use crate::{OracleError, Verb};

/// Approximate number of partly undone large object changes that are handled in one pass over the
/// transaction's log.
const CHANGES_PER_PASS: u64 = if cfg!(test) { 2 } else { 1 << 16 };

/// Removes the partly undone large object changes of each table row whose INSERT was also undone.
pub(super) fn sweep(states: &mut UndoStates, log: &impl Blocks) -> Result<(), OracleError> {
    if states.downgraded() == 0 {
        return Ok(());
    }
    // To bound memory, the rows are partitioned by the hash of their ROWID, with one pass per part.
    let parts = states.downgraded() / CHANGES_PER_PASS + 1;
    for part in 0..parts {
        let mut rows = downgraded_rows(states, log, |row_id| hash(row_id) % parts == part)?;
        for block in 0..log.blocks() {
            for mark in log.marks(block)? {
                if let Some(row) = rows.get_mut(mark.row_id()) {
                    row.apply(&mark, states);
                }
            }
        }
    }
    Ok(())
}

fn hash(row_id: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(row_id)
}

fn downgraded_rows(
    states: &UndoStates,
    log: &impl Blocks,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<HashMap<Box<str>, RowHistory>, OracleError> {
    let is_downgraded = |number| states.get(number) == UndoState::Downgraded;
    let mut rows = HashMap::new();
    for block in (0..log.blocks()).filter(|&block| log.numbers(block).any(is_downgraded)) {
        for mark in log.marks(block)? {
            if let Mark::Change(key) = mark
                && is_downgraded(key.number)
                && is_wanted(&key.row_id)
            {
                rows.insert(key.row_id, RowHistory::default());
            }
        }
    }
    Ok(rows)
}

/// The operations on a row that have not been undone so far, oldest first.
#[derive(Default)]
struct RowHistory(Vec<Event>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Event {
    Insert,
    Delete,
    /// A large object change that may be only partly undone, by its index.
    Downgraded(u64),
}

impl RowHistory {
    fn apply(&mut self, mark: &Mark, states: &mut UndoStates) {
        match mark {
            Mark::Change(key) => self.0.extend(event(key, states)),
            Mark::Undo { verb: Verb::Delete, .. } => self.undo_insert(states),
            Mark::Undo { verb: Verb::Insert, .. } => self.undo_delete(states),
            Mark::Undo { verb: Verb::Update, .. } => {}
        }
    }

    /// Handles the undo of an INSERT. Removes the INSERT and the later large object changes from
    /// this table row's history.
    ///
    /// The history lacks the INSERT if its real ROWID was unknown. In that case, all large object
    /// changes since the row's last DELETE, or since the start of the history, are removed.
    fn undo_insert(&mut self, states: &mut UndoStates) {
        while let Some(Event::Downgraded(number)) = self.0.last() {
            states.remove(*number);
            self.0.pop();
        }
        self.0.pop_if(|event| *event == Event::Insert);
    }

    fn undo_delete(&mut self, states: &mut UndoStates) {
        let Some(delete) = self.0.iter().rposition(|event| *event == Event::Delete) else { return };
        for event in self.0.drain(delete..) {
            if let Event::Downgraded(number) = event {
                states.remove(number);
            }
        }
    }
}

fn event(key: &ChangeKey, states: &UndoStates) -> Option<Event> {
    match key.verb {
        Verb::Insert => Some(Event::Insert),
        Verb::Delete => Some(Event::Delete),
        Verb::Update => {
            let is_downgraded = states.get(key.number) == UndoState::Downgraded;
            is_downgraded.then_some(Event::Downgraded(key.number))
        }
    }
}
