//! Matches a transaction's undo rows to the changes that they reverse, using a bounded amount of
//! memory.
//!
//! Oracle undoes changes from the newest to the oldest, so only the newest changes are cached. An
//! undo row for an older change is queued until that change becomes the newest or the transaction
//! commits. The delay does not affect the result, because undo rows for different table rows are
//! independent.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use super::sweep::sweep;
use super::undo::{ChangeKey, Undo, UndoCounts, UndoEffect, undo_effect};
use super::undo_states::{UndoState, UndoStates};
use crate::{Image, OracleError, TableName, Verb};

/// Maximum number of changes cached for matching undo rows. Further changes are reread from the
/// transaction's log when needed.
const MAX_CACHED: usize = if cfg!(test) { 6 } else { 4096 };

/// Maximum number of undo rows that wait to be matched with a change. Beyond this number, they are
/// all resolved in one pass over the transaction's log.
const MAX_WAITING: usize = if cfg!(test) { 5 } else { 1 << 16 };

/// Approximate memory per cached change or waiting undo, in bytes.
const ENTRY_BYTES: usize = 200;

/// The identifying fields of a change or undo row in a transaction's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Mark {
    /// A change.
    Change(ChangeKey),
    /// An undo row.
    Undo {
        /// The verb of the undo row itself.
        verb: Verb,
        /// The ROWID of the affected row.
        row_id: Box<str>,
    },
}

impl Mark {
    /// Returns the ROWID of the affected row.
    pub(super) fn row_id(&self) -> &str {
        match self {
            Self::Change(key) => &key.row_id,
            Self::Undo { row_id, .. } => row_id,
        }
    }
}

/// A transaction's log of changes and undo rows that can be read backwards in blocks.
pub(super) trait Blocks {
    /// Returns the number of blocks.
    fn blocks(&self) -> usize;

    /// Returns the range of change indexes in a block.
    fn numbers(&self, block: usize) -> Range<u64>;

    /// Returns the identifying fields of a block's changes and undo rows, oldest first.
    fn marks(&self, block: usize) -> Result<Vec<Mark>, OracleError>;
}

/// Tracks which changes of a transaction remain after its undo rows.
#[derive(Debug, Default)]
pub(super) struct UndoResolver {
    states: UndoStates,
    unmatched: u64,
    /// The tables with a remaining change that an unmatched undo row may have reversed.
    doubtful: BTreeSet<Arc<TableName>>,
    /// Cache of the newest remaining changes. It is filled only when an undo needs it.
    newest: Option<Newest>,
    waiting: Waiting,
    /// The ROWID of the large object change that the previous undo row reversed. Directly following
    /// undo rows with this ROWID belong to the same change.
    downgraded: Option<Box<str>>,
}

/// The newest changes that were not undone, oldest first.
#[derive(Debug)]
struct Newest {
    keys: Vec<ChangeKey>,
    /// Number of blocks of the transaction's log that have not been read into the cache yet.
    unread: usize,
}

impl UndoResolver {
    /// Returns the outcomes of the undo rows so far.
    pub(super) const fn counts(&self) -> UndoCounts {
        UndoCounts {
            removed: self.states.removed(),
            downgraded: self.states.downgraded(),
            unmatched: self.unmatched,
        }
    }

    /// Returns the tables with a change that may have been undone under another ROWID. Call `settle`
    /// first.
    pub(super) const fn doubtful(&self) -> &BTreeSet<Arc<TableName>> {
        &self.doubtful
    }

    /// Returns the memory in use, in bytes.
    pub(super) fn memory(&self) -> usize {
        let held = self.newest.as_ref().map_or(0, |newest| newest.keys.len());
        self.states.memory() + (held + self.waiting.count) * ENTRY_BYTES
    }

    /// Returns the undo state of all changes. Call `settle` first.
    pub(super) fn into_states(self) -> UndoStates {
        self.states
    }

    /// Returns true if the change with this index was undone. Call `settle` first.
    pub(super) fn is_removed(&self, number: u64) -> bool {
        self.states.get(number) == super::undo_states::UndoState::Removed
    }

    /// Records that a change was appended to the transaction's log.
    pub(super) fn added(&mut self, key: impl FnOnce() -> ChangeKey) {
        self.downgraded = None;
        let Some(newest) = &mut self.newest else { return };
        if newest.keys.len() < MAX_CACHED {
            newest.keys.push(key());
        } else {
            self.newest = None;
        }
    }

    /// Applies an undo row. `changes` is the number of changes that precede it.
    pub(super) fn undo(
        &mut self,
        undo: &Undo,
        changes: u64,
        log: &impl Blocks,
    ) -> Result<(), OracleError> {
        let is_left_over = self.downgraded.as_ref() == Some(&undo.row_id);
        self.downgraded = None;
        while let Some(top) = self.pop_surviving(log)? {
            if undo.takes_placeholder(&top) {
                self.take_newest(&top, undo);
                return Ok(());
            }
            if rule!("undo.row_id", top.row_id != undo.row_id => false) {
                self.push_back_newest(top);
                return self.defer_undo(undo, is_left_over, changes, log);
            }

            match undo_effect(undo.verb, top.verb) {
                UndoEffect::Takes => {
                    self.take_newest(&top, undo);
                    return Ok(());
                }
                UndoEffect::Surplus => {
                    self.push_back_newest(top);
                    break;
                }
                UndoEffect::Voids => self.states.remove(top.number),
            }
        }
        self.unmatched += 1;
        Ok(())
    }

    fn take_newest(&mut self, newest: &ChangeKey, undo: &Undo) {
        self.take(newest);
        if newest.image == Image::Locator {
            self.downgraded = Some(undo.row_id.clone());
        }
    }

    /// Handles an undo row that does not match the transaction's newest remaining change.
    ///
    /// If the previous undo row reversed a large object change to the same table row, this undo row
    /// belongs to that change too. Otherwise it is queued until an older change matches it.
    fn defer_undo(
        &mut self,
        undo: &Undo,
        is_left_over: bool,
        changes: u64,
        log: &impl Blocks,
    ) -> Result<(), OracleError> {
        if is_left_over && undo.verb == Verb::Update {
            self.downgraded = Some(undo.row_id.clone());
            self.unmatched += 1;
            return Ok(());
        }
        self.waiting.add(undo, changes);
        if self.waiting.count > MAX_WAITING { self.settle_waiting(log) } else { Ok(()) }
    }

    /// Removes and returns the transaction's newest change that has not been undone. Queued undo
    /// rows are applied to the cached changes first.
    fn pop_surviving(&mut self, log: &impl Blocks) -> Result<Option<ChangeKey>, OracleError> {
        while let Some(top) = self.pop(log)? {
            if self.survives_waiting(&top) {
                return Ok(Some(top));
            }
        }
        Ok(None)
    }

    /// Removes and returns the newest cached change. An empty cache is refilled from the log, one
    /// block at a time, from the newest block to the oldest.
    fn pop(&mut self, log: &impl Blocks) -> Result<Option<ChangeKey>, OracleError> {
        let unread = log.blocks();
        let newest = self.newest.get_or_insert(Newest { keys: Vec::new(), unread });
        while newest.keys.is_empty() && newest.unread > 0 {
            let block = newest.unread - 1;
            if log.numbers(block).any(|number| self.states.get(number) == UndoState::Stands) {
                newest.keys = intact_changes(log.marks(block)?, &self.states);
            }
            newest.unread = block;
        }
        Ok(newest.keys.pop())
    }

    /// Returns a change that `pop` removed to the cache.
    fn push_back_newest(&mut self, top: ChangeKey) {
        if let Some(newest) = &mut self.newest {
            newest.keys.push(top);
        }
    }

    /// Applies the waiting undo rows that match a change, and returns true if the change was not
    /// undone.
    fn survives_waiting(&mut self, key: &ChangeKey) -> bool {
        while let Some((place, undo)) = self.waiting.first_for(key) {
            match undo_effect(undo, key.verb) {
                UndoEffect::Takes => {
                    self.waiting.remove(key, place);
                    self.take(key);
                    return false;
                }
                UndoEffect::Surplus => {
                    self.waiting.remove(key, place);
                    self.unmatched += 1;
                }
                UndoEffect::Voids => {
                    self.states.remove(key.number);
                    return false;
                }
            }
        }
        true
    }

    /// Marks a change as undone.
    ///
    /// A change made with `DBMS_LOB` calls is kept instead, with its large object values marked as
    /// unavailable. It may combine several calls, and an undo row reverses only one of them.
    fn take(&mut self, key: &ChangeKey) {
        match key.image {
            Image::Statement => self.states.remove(key.number),
            Image::Locator => self.states.downgrade(key.number),
        }
    }

    /// Matches all remaining undo rows to their changes, so that it is final which of the
    /// transaction's changes were undone.
    pub(super) fn settle(&mut self, log: &impl Blocks) -> Result<(), OracleError> {
        self.settle_waiting(log)?;
        sweep(&mut self.states, log)
    }

    /// Resolves all waiting undos in one backward pass over the log.
    fn settle_waiting(&mut self, log: &impl Blocks) -> Result<(), OracleError> {
        for block in (0..log.blocks()).rev() {
            if self.waiting.count == 0 {
                return Ok(());
            }
            for key in intact_changes(log.marks(block)?, &self.states).iter().rev() {
                if !self.survives_waiting(key) {
                    self.newest = None;
                }
            }
        }
        self.note_doubtful(log)?;
        self.unmatched += self.waiting.clear();
        Ok(())
    }

    /// Notes the tables in which an undo row that has found no change follows a change of its kind.
    /// The two may name different pieces of one row (Debezium DBZ-8944).
    fn note_doubtful(&mut self, log: &impl Blocks) -> Result<(), OracleError> {
        let mut last_undone = HashMap::new();
        for undo in self.waiting.rows.values().flatten() {
            let last =
                last_undone.entry((Arc::clone(&undo.table), undo.verb.inverse())).or_insert(0);
            *last = undo.changes.max(*last);
        }
        if last_undone.is_empty() {
            return Ok(());
        }

        for block in 0..log.blocks() {
            for ChangeKey { number, verb, table, .. } in
                intact_changes(log.marks(block)?, &self.states)
            {
                if last_undone.get(&(Arc::clone(&table), verb)).is_some_and(|last| number < *last) {
                    self.doubtful.insert(table);
                }
            }
        }
        Ok(())
    }
}

/// Returns the changes among `marks` that have not been undone.
fn intact_changes(marks: Vec<Mark>, states: &UndoStates) -> Vec<ChangeKey> {
    let change = |mark| match mark {
        Mark::Change(key) if states.get(key.number) == UndoState::Stands => Some(key),
        _ => None,
    };
    marks.into_iter().filter_map(change).collect()
}

/// The undo rows that wait to be matched with an older change, grouped by ROWID. They did not match
/// the transaction's newest remaining change.
#[derive(Debug, Default)]
struct Waiting {
    rows: HashMap<Box<str>, VecDeque<WaitingUndo>>,
    count: usize,
}

#[derive(Debug)]
struct WaitingUndo {
    table: Arc<TableName>,
    /// Number of changes that precede the undo.
    changes: u64,
    verb: Verb,
}

impl Waiting {
    fn add(&mut self, undo: &Undo, changes: u64) {
        let row = self.rows.entry(undo.row_id.clone()).or_default();
        row.push_back(WaitingUndo { table: Arc::clone(&undo.table), changes, verb: undo.verb });
        self.count += 1;
    }

    /// Finds the first queued undo row that was written after the change `key` and has the same
    /// ROWID. Returns the undo row's index in the queue for that ROWID, and its operation.
    fn first_for(&self, key: &ChangeKey) -> Option<(usize, Verb)> {
        let row = self.rows.get(&key.row_id)?;
        let place = row.partition_point(|undo| undo.changes <= key.number);
        row.get(place).map(|undo| (place, undo.verb))
    }

    fn remove(&mut self, key: &ChangeKey, place: usize) {
        if let Some(row) = self.rows.get_mut(&key.row_id) {
            row.remove(place);
            self.count -= 1;
            if row.is_empty() {
                self.rows.remove(&key.row_id);
            }
        }
    }

    fn clear(&mut self) -> u64 {
        self.rows.clear();
        std::mem::take(&mut self.count) as u64
    }
}
