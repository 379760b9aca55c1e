//! Reduces the changes of one table to one write for each key. No I/O.

use std::collections::HashMap;

use super::layout::Cells;
use super::{Key, Row, Write};
use crate::state::{CopyEvent, Defect};

/// A new row, which may lack unchanged values.
pub(super) struct PendingRow {
    pub(super) values: Row,
    /// The positions of the values that it lacks.
    missing: Vec<usize>,
    /// The key under which the store has those values, before any pending write.
    origin: Option<Key>,
}

impl PendingRow {
    pub(super) fn new(cells: &Cells<'_>) -> Self {
        Self {
            values: cells.iter().map(|cell| cell.text().map(str::to_owned)).collect(),
            missing: (0..cells.len()).filter(|at| cells[*at].is_missing()).collect(),
            origin: None,
        }
    }

    fn fill(&mut self, earlier: &[Option<String>]) {
        for at in &self.missing {
            self.values[*at] = earlier.get(*at).cloned().flatten();
        }
    }
}

/// The last change of each key. `None` is a delete.
#[derive(Default)]
pub(super) struct PendingWrites(HashMap<Key, Option<PendingRow>>);

impl PendingWrites {
    pub(super) fn delete(&mut self, key: Key) {
        self.0.insert(key, None);
    }

    /// Adds an insert or an update. `old_key` is that of an update which changes the key.
    pub(super) fn put(&mut self, old_key: Option<Key>, key: Key, mut row: PendingRow) {
        if !row.missing.is_empty() {
            let origin = old_key.as_ref().unwrap_or(&key);
            match self.0.get(origin) {
                None => row.origin = Some(origin.clone()),
                Some(None) => {}
                Some(Some(earlier)) => {
                    row.fill(&earlier.values);
                    row.missing.retain(|at| earlier.missing.contains(at));
                    row.origin = earlier.origin.clone().filter(|_| !row.missing.is_empty());
                }
            }
        }

        if let Some(old_key) = old_key {
            self.delete(old_key);
        }
        self.0.insert(key, Some(row));
    }

    /// Returns the keys whose stored rows [`Self::finish`] needs.
    pub(super) fn origins(&self) -> Vec<Key> {
        self.0.values().filter_map(|row| row.as_ref()?.origin.clone()).collect()
    }

    /// Returns true if a row takes values from another key. Once that key is reused, a replay of the
    /// change would take the wrong ones.
    pub(super) fn moves_values(&self) -> bool {
        let mut rows = self.0.iter().filter_map(|(key, row)| Some((key, row.as_ref()?)));
        rows.any(|(key, row)| row.origin.as_ref().is_some_and(|origin| origin != key))
    }

    /// Returns the writes, and an event for each row whose values were not found. Such a row is
    /// deleted, so that no reader takes a missing value for NULL.
    pub(super) fn finish(self, stored: &HashMap<Key, Row>) -> (Vec<Write>, Vec<CopyEvent>) {
        let mut writes = Vec::with_capacity(self.0.len());
        let mut events = Vec::new();
        for (key, mut pending) in self.0 {
            if let Some(row) = pending.as_mut().filter(|row| !row.missing.is_empty()) {
                if let Some(earlier) = row.origin.as_ref().and_then(|origin| stored.get(origin)) {
                    row.fill(earlier);
                } else {
                    // A running snapshot may have passed a new key already.
                    events.push(match row.origin.as_ref() == Some(&key) {
                        true => CopyEvent::RowNotFound,
                        false => CopyEvent::Damaged(Defect::PartialRow),
                    });
                    pending = None;
                }
            }
            writes.push((key, pending.map(|row| row.values)));
        }
        (writes, events)
    }
}
