//! Tracks which changes of a transaction were undone, with two bits per change. Nothing is
//! allocated before the first undo.

/// The state of a change after undo rows were applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum UndoState {
    /// The change was not undone.
    Stands,
    /// The change may be only partly undone, so it is kept as an update whose large objects are
    /// unavailable. It cannot be undone again.
    Downgraded,
    /// The change was undone.
    Removed,
}

/// The undo state of each change of a transaction, by index.
#[derive(Debug, Default)]
pub(super) struct UndoStates {
    /// Bitmap with 32 changes per word. Changes beyond its end were not undone.
    words: Vec<u64>,
    removed: u64,
    downgraded: u64,
}

/// Each change takes two bits of a 64-bit word.
const CHANGES_PER_WORD: u64 = 32;

impl UndoStates {
    /// Returns the state of a change.
    pub(super) fn get(&self, number: u64) -> UndoState {
        let word =
            self.words.get((number / CHANGES_PER_WORD) as usize).copied().unwrap_or_default();
        match word >> shift(number) & 0b11 {
            0 => UndoState::Stands,
            1 => UndoState::Downgraded,
            _ => UndoState::Removed,
        }
    }

    /// Marks an intact change as downgraded: it is kept, but its large objects become unavailable.
    pub(super) fn downgrade(&mut self, number: u64) {
        *self.word(number) |= 0b01 << shift(number);
        self.downgraded += 1;
    }

    /// Marks an intact or downgraded change as removed.
    pub(super) fn remove(&mut self, number: u64) {
        self.downgraded -= u64::from(self.get(number) == UndoState::Downgraded);
        *self.word(number) |= 0b10 << shift(number);
        self.removed += 1;
    }

    /// Returns the number of removed changes.
    pub(super) const fn removed(&self) -> u64 {
        self.removed
    }

    /// Returns the number of changes that are downgraded (kept with unavailable large objects) and
    /// not removed.
    pub(super) const fn downgraded(&self) -> u64 {
        self.downgraded
    }

    /// Returns the memory in use, in bytes.
    pub(super) const fn memory(&self) -> usize {
        self.words.capacity() * size_of::<u64>()
    }

    fn word(&mut self, number: u64) -> &mut u64 {
        let index = (number / CHANGES_PER_WORD) as usize;
        if index >= self.words.len() {
            self.words.resize(index + 1, 0);
        }
        &mut self.words[index]
    }
}

const fn shift(number: u64) -> u64 {
    number % CHANGES_PER_WORD * 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undo_states_are_tracked_by_change_index() {
        let mut states = UndoStates::default();
        assert_eq!((states.get(1_000_000), states.memory()), (UndoState::Stands, 0));
        for number in [0, 31, 32, 70] {
            states.remove(number);
        }
        states.downgrade(33);
        states.downgrade(34);
        states.remove(34);
        let gone: Vec<u64> =
            (0..100).filter(|&number| states.get(number) == UndoState::Removed).collect();
        assert_eq!(gone, [0, 31, 32, 34, 70]);
        assert_eq!(states.get(33), UndoState::Downgraded);
        assert_eq!((states.removed(), states.downgraded()), (5, 1));
    }
}
