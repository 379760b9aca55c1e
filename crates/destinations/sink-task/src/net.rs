//! Reduces the changes of one table to the net change per key, without I/O.
//!
//! The result leaves the same rows as the changes in their original order, whatever rows the table
//! had before. It can violate a constraint that the original order satisfies, for example when a
//! unique value moves to another row. The destination must then write the original changes. It must
//! also do so if anything observes single changes, such as a trigger.
//!
//! ```
//! use highwater_cdc::apply::Cell::{Missing, Text};
//! use highwater_sink_task::net::{Image, Reducer};
//!
//! let rows = [[Text("1"), Text("new"), Text("long")], [Text("1"), Text("paid"), Missing]];
//! let mut reducer = Reducer::default();
//! reducer.put(Image::new(0, &rows[0], &[0]));
//! reducer.patch(Image::new(1, &rows[1], &[0]));
//! let net = reducer.finish();
//! assert_eq!(net[0].merged, Some(vec![Text("1"), Text("paid"), Text("long")]));
//! ```

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, Hash, Hasher, RandomState};

use highwater_cdc::apply::Cell;

/// The row of one change: the new row, or the old key of a delete.
pub struct Image<'a, T> {
    index: usize,
    row: &'a [Cell<T>],
    key: &'a [usize],
    exact: usize,
    layout: u64,
}

impl<'a, T: Eq> Image<'a, T> {
    /// Describes the row of the change at position `index` of its batch. `key` has the positions of
    /// the key's cells, in the same order of columns for all changes of the table.
    pub const fn new(index: usize, row: &'a [Cell<T>], key: &'a [usize]) -> Self {
        Self { index, row, key, exact: key.len(), layout: 0 }
    }

    /// States that only the first `exact` key cells differ in the target whenever their texts
    /// differ. The others may be equal, for example under a collation.
    #[must_use]
    pub const fn with_exact_cells(self, exact: usize) -> Self {
        Self { exact, ..self }
    }

    /// Identifies the row's list of columns. Rows of different layouts are never merged.
    #[must_use]
    pub const fn with_layout(self, layout: u64) -> Self {
        Self { layout, ..self }
    }

    fn key(&self) -> impl Iterator<Item = Option<&Cell<T>>> {
        self.key.iter().map(|at| self.row.get(*at))
    }
}

/// A change that remains to be written.
#[derive(Debug)]
pub struct Net<T> {
    /// The position of the change in its batch.
    pub index: usize,
    /// The row to write instead of the change's own, if it has values from several changes.
    pub merged: Option<Vec<Cell<T>>>,
}

struct PendingWrite<'a, T: Clone> {
    index: usize,
    layout: u64,
    is_patch: bool,
    row: Cow<'a, [Cell<T>]>,
}

/// The net change of one key: a delete, a write, or a delete followed by a write.
struct KeySlot<'a, T: Clone> {
    first: Image<'a, T>,
    delete: Option<usize>,
    write: Option<PendingWrite<'a, T>>,
}

/// The hasher of a map whose keys are hashes already.
#[derive(Default)]
struct Prehashed(u64);

impl Hasher for Prehashed {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.iter().fold(self.0, |hash, byte| hash.rotate_left(8) ^ u64::from(*byte));
    }

    #[inline]
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

/// Collects the changes of one table, in the source's order. It copies only rows that it merges.
pub struct Reducer<'a, T: Clone> {
    done: Vec<Net<T>>,
    /// The keys that have changed since the last barrier.
    slots: Vec<KeySlot<'a, T>>,
    /// The index in `slots` for the hash of each key's exact cells.
    by_hash: HashMap<u64, usize, BuildHasherDefault<Prehashed>>,
    key_hasher: RandomState,
}

impl<T: Clone> Default for Reducer<'_, T> {
    fn default() -> Self {
        Self {
            done: Vec::new(),
            slots: Vec::new(),
            by_hash: HashMap::default(),
            key_hasher: RandomState::new(),
        }
    }
}

impl<'a, T: Clone + Eq + Hash> Reducer<'a, T> {
    /// Makes room for `count` more changes with different keys.
    pub fn reserve(&mut self, count: usize) {
        self.done.reserve(count);
        self.slots.reserve(count);
        self.by_hash.reserve(count);
    }

    /// Adds an insert or update whose row is complete.
    pub fn put(&mut self, image: Image<'a, T>) {
        self.write(image, false);
    }

    /// Adds an update whose missing cells keep their values.
    pub fn patch(&mut self, image: Image<'a, T>) {
        self.write(image, true);
    }

    /// Adds a delete. It remains even after an insert, because after a replay the target can
    /// already have the row.
    pub fn delete(&mut self, image: Image<'a, T>) {
        let index = image.index;
        let slot = self.slot(image, None);
        slot.delete = Some(index);
        slot.write = None;
    }

    /// Adds a change that no other change of the table may pass, such as a key change.
    pub fn barrier(&mut self, index: usize) {
        self.flush();
        self.done.push(Net { index, merged: None });
    }

    /// Returns the changes to write, in order. Between two barriers, the deletes come first.
    pub fn finish(mut self) -> Vec<Net<T>> {
        self.flush();
        self.done
    }

    fn write(&mut self, image: Image<'a, T>, is_patch: bool) {
        let Image { index, row, layout, .. } = image;
        let incoming = PendingWrite { index, layout, is_patch, row: Cow::Borrowed(row) };
        let slot = self.slot(image, Some(layout));
        let Some(earlier) = &mut slot.write else {
            slot.write = Some(incoming);
            return;
        };

        // A complete row replaces the earlier one without a copy, unless it lacks a value that the
        // earlier one has. All other rows are merged.
        let loses_value = |(old, new): (&Cell<T>, &Cell<T>)| new.is_missing() && !old.is_missing();
        if !is_patch && !earlier.row.iter().zip(row).any(loses_value) {
            *earlier = incoming;
            return;
        }

        for (old, new) in earlier.row.to_mut().iter_mut().zip(row) {
            if !new.is_missing() {
                old.clone_from(new);
            }
        }
    }

    /// Returns the slot of a change's key. `layout` is that of a row to be merged into the slot.
    fn slot(&mut self, image: Image<'a, T>, layout: Option<u64>) -> &mut KeySlot<'a, T> {
        // Only the exact cells are hashed, so keys that the target may consider equal collide.
        let mut hasher = self.key_hasher.build_hasher();
        image.key().take(image.exact).for_each(|cell| cell.hash(&mut hasher));
        let hash = hasher.finish();

        if let Some(at) = self.by_hash.get(&hash).copied() {
            let KeySlot { first, write, .. } = &self.slots[at];
            let layouts = write.as_ref().map(|write| write.layout).zip(layout);
            if first.key().eq(image.key()) && layouts.is_none_or(|(old, new)| old == new) {
                return &mut self.slots[at];
            }
            // The two changes cannot be merged, and may concern one row, so they keep their order.
            self.flush();
        }

        let at = self.slots.len();
        self.by_hash.insert(hash, at);
        self.slots.push(KeySlot { first: image, delete: None, write: None });
        &mut self.slots[at]
    }

    /// Moves the pending changes to the result, deletes first. No later change is merged with them.
    fn flush(&mut self) {
        self.by_hash.clear();
        let mut writes = Vec::with_capacity(self.slots.len());
        for KeySlot { delete, write, .. } in self.slots.drain(..) {
            self.done.extend(delete.map(|index| Net { index, merged: None }));
            writes.extend(write);
        }

        // Adjacent rows with the same columns can share a statement.
        writes.sort_by(|first, second| {
            let [own, other] = [first, second].map(|it| it.row.iter().map(Cell::is_missing));
            let kinds = (first.layout, first.is_patch).cmp(&(second.layout, second.is_patch));
            kinds.then_with(|| own.cmp(other))
        });
        self.done.extend(writes.into_iter().map(|PendingWrite { index, row, .. }| match row {
            Cow::Borrowed(_) => Net { index, merged: None },
            Cow::Owned(row) => Net { index, merged: Some(row) },
        }));
    }
}
