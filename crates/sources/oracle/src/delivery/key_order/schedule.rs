//! Computes an order of changes in which the rows have each key one after another.
//!
//! A change has two sides. Side `2 * index` uses the row's old key, and side `2 * index + 1` takes
//! the new one. The sides that use one key form a chain, and each waits for its predecessor.

use std::collections::BTreeSet;

use super::key_uses::{Effect, KeyUse};

/// Maximum number of rows that may have one key at once. With more, the key is taken not to be
/// unique, which `cdc.key.columns` allows, and its changes keep their order.
const MAX_SHARING: usize = 1_024;

/// The part of a change that a step delivers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Part {
    Whole,
    /// The removal of an updated row from its old key.
    Delete,
    /// The arrival of an updated row at its new key.
    Insert,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Step {
    /// The change's index in redo order.
    pub(super) index: u32,
    pub(super) part: Part,
}

/// Returns the order of `count` changes, or `None` if no two rows share a key. Adds to `unproven`
/// the indexes of changes whose order the redo does not decide.
pub(super) fn steps(
    mut uses: Vec<KeyUse>,
    count: u32,
    unproven: &mut BTreeSet<u32>,
) -> Option<Vec<Step>> {
    let reordered = order_keys(&mut uses, unproven);
    if reordered.is_empty() {
        return None;
    }
    let schedule = Schedule::new(&uses, count);
    drop(uses);
    let steps = schedule.run(count);
    if steps.is_none() {
        unproven.extend(reordered);
    }
    steps
}

/// Sorts the uses by key, and then by row. Returns the first index of each key whose uses leave the
/// order of the redo.
pub(super) fn order_keys(uses: &mut [KeyUse], unproven: &mut BTreeSet<u32>) -> Vec<u32> {
    uses.sort_unstable_by_key(|it| (it.key, it.index));
    let mut reordered = Vec::new();
    for key_uses in uses.chunk_by_mut(|one, other| one.key == other.key).filter(|it| it.len() > 1) {
        let first = key_uses[0].index;
        if !order_key(key_uses) {
            unproven.insert(first);
        }
        if !key_uses.is_sorted_by_key(|it| it.index) {
            reordered.push(first);
        }
    }
    reordered
}

/// Sorts the uses of one key by row. Returns false if that order may lose a row or leave one behind.
fn order_key(uses: &mut [KeyUse]) -> bool {
    let has = |effects: [Effect; 2]| uses.iter().any(|it| effects.contains(&it.effect));
    if !has([Effect::Insert, Effect::MoveIn]) {
        return true;
    }

    let has_departure = has([Effect::MoveOut, Effect::Delete]);
    // A statement that shifts keys is the likely cause of an arrival by update. After any other
    // change, only a deferred constraint lets another row have the key.
    let Some(likely) = row_by_row(uses, |last| last.effect == Effect::MoveIn) else {
        return !has_departure;
    };

    // ROWIDs identify the rows within one segment. Across segments, the order is proven only if it
    // is the same for either guess.
    let segments = || uses.iter().filter_map(|it| Some(it.row?.segment));
    let agrees = |is_other: bool| {
        let other = row_by_row(uses, |_| is_other);
        other
            .as_deref()
            .unwrap_or(uses)
            .iter()
            .map(|it| it.index)
            .eq(likely.iter().map(|it| it.index))
    };
    let is_proven = segments().min() == segments().max() || (agrees(true) && agrees(false));
    uses.copy_from_slice(&likely);
    is_proven
}

/// Returns true if a use that follows `last` belongs to another row, and `None` if that is unknown.
fn is_other_row(last: &KeyUse, next: &KeyUse) -> Option<bool> {
    let differs = last.after.zip(next.before).map(|(left, found)| left != found);
    let has_moved_in = last.effect == Effect::MoveIn;
    let (Some(one), Some(other)) = (last.row, next.row) else {
        // A statement that writes a large object may lack its ROWID.
        return Some(has_moved_in && differs == Some(true));
    };
    // A locked row gets a new ROWID only when an update moves it to another partition.
    let has_update = (last.effect, next.effect) != (Effect::Insert, Effect::Delete);
    if one.segment == other.segment || !has_update {
        return Some(one != other);
    }
    // After a shift, two rows that differed only in their keys look alike.
    differs.filter(|differs| *differs || !has_moved_in)
}

/// Orders the uses of one key by row: first the row that had the key before the transaction, then
/// the others in the order in which they leave it. Returns `None` if several rows keep the key.
///
/// Where the redo does not show whether two uses belong to the same row, `guess` receives the
/// earlier use and returns true if the later one belongs to another row.
fn row_by_row(uses: &[KeyUse], guess: impl Fn(&KeyUse) -> bool) -> Option<Vec<KeyUse>> {
    /// The uses of one row, from its arrival at the key.
    struct Stay {
        uses: Vec<KeyUse>,
        is_first: bool,
    }

    // `first`: the uses of the row that had the key at the start. `departed`: those of the other rows
    // that have left the key. `open`: the rows that have the key now.
    let mut first = None;
    let mut departed = Vec::new();
    let mut open = Vec::<Stay>::new();
    let mut has_first = false;
    for used in uses {
        let is_arrival = matches!(used.effect, Effect::Insert | Effect::MoveIn);
        let find = |test: &dyn Fn(&KeyUse) -> bool| {
            open.iter().rposition(|stay| stay.uses.last().is_some_and(test))
        };
        // Find the open row that this use continues: by ROWID, or else any that is not another row.
        let found = match is_arrival {
            true => None,
            false => find(&|last| last.row.is_some() && last.row == used.row)
                .or_else(|| find(&|last| !is_other_row(last, used).unwrap_or_else(|| guess(last)))),
        };
        let mut stay = match found {
            Some(at) => open.remove(at),
            // A second row had the key before the transaction, or too many share it: it is not unique.
            None if !is_arrival && has_first || open.len() >= MAX_SHARING => return None,
            None => Stay { uses: Vec::new(), is_first: !is_arrival },
        };
        has_first |= stay.is_first;
        let row = used.row.or_else(|| stay.uses.last()?.row);
        stay.uses.push(KeyUse { row, ..*used });
        match used.effect {
            Effect::MoveOut | Effect::Delete if stay.is_first => first = Some(stay.uses),
            Effect::MoveOut | Effect::Delete => departed.append(&mut stay.uses),
            _ => open.push(stay),
        }
    }

    if open.len() > 1 || open.iter().any(|stay| stay.is_first) {
        return None;
    }
    let staying = open.into_iter().flat_map(|stay| stay.uses);
    Some(first.into_iter().flatten().chain(departed).chain(staying).collect())
}

/// The value of a link that has no side.
const NONE: u32 = u32::MAX;

#[derive(Clone, Copy)]
struct Side {
    previous: u32,
    next: u32,
    /// Whether this is the old side of an update that changes the key.
    can_split: bool,
    is_done: bool,
}

struct Schedule {
    sides: Vec<Side>,
    steps: Vec<Step>,
    /// Number of changes that are delivered completely.
    finished: u32,
    /// The waiting updates that could already leave their old key.
    splittable: BTreeSet<u32>,
}

impl Schedule {
    /// Links the sides. `uses` is sorted by key, and in the wanted order within each key.
    fn new(uses: &[KeyUse], count: u32) -> Self {
        let unlinked = Side { previous: NONE, next: NONE, can_split: false, is_done: false };
        let mut sides = vec![unlinked; 2 * count as usize];
        let mut last: Option<([u64; 2], u32)> = None;
        for used in uses {
            let is_new = matches!(used.effect, Effect::Insert | Effect::MoveIn);
            let side = 2 * used.index + u32::from(is_new);
            sides[side as usize].can_split = used.effect == Effect::MoveOut;
            if let Some((_, previous)) = last.filter(|(key, _)| *key == used.key) {
                sides[side as usize].previous = previous;
                sides[previous as usize].next = side;
            }
            last = Some((used.key, side));
        }
        Self { sides, steps: Vec::new(), finished: 0, splittable: BTreeSet::new() }
    }

    /// Returns the old and the new side of a change.
    fn of(&self, index: u32) -> [Side; 2] {
        [0, 1].map(|side| self.sides[2 * index as usize + side])
    }

    fn is_free(&self, side: Side) -> bool {
        side.previous == NONE || self.sides[side.previous as usize].is_done
    }

    /// Reads the changes in redo order, and delivers each as early as its keys allow.
    fn run(mut self, count: u32) -> Option<Vec<Step>> {
        // The last change for which any change read so far waits.
        let mut awaited = 0;
        for read in 0..count {
            let previous = self.of(read).into_iter().map(|side| side.previous);
            awaited = previous.filter(|it| *it != NONE).fold(awaited, |last, it| last.max(it / 2));
            self.release(read, read);
            // No later change can free a key, so the changes that still wait form a cycle.
            while read >= awaited && self.finished <= read {
                // Break the cycle: deliver an update's delete half, which frees its old key.
                let index = self.splittable.pop_first()?;
                self.steps.push(Step { index, part: Part::Delete });
                self.sides[2 * index as usize].is_done = true;
                self.release(self.of(index)[0].next / 2, read);
            }
        }
        Some(self.steps)
    }

    /// Delivers a change if its keys are free, and then the changes up to `read` that waited for it.
    fn release(&mut self, index: u32, read: u32) {
        let mut candidates = BTreeSet::from([index]);
        while let Some(index) = candidates.pop_first().filter(|index| *index <= read) {
            let [old, new] = self.of(index);
            if new.is_done || !self.is_free(old) {
                continue;
            }
            if !self.is_free(new) {
                self.splittable.extend((old.can_split && !old.is_done).then_some(index));
                continue;
            }
            self.splittable.remove(&index);
            self.steps
                .push(Step { index, part: if old.is_done { Part::Insert } else { Part::Whole } });
            self.sides[2 * index as usize..][..2].iter_mut().for_each(|side| side.is_done = true);
            self.finished += 1;
            candidates
                .extend([old.next, new.next].into_iter().filter(|it| *it != NONE).map(|it| it / 2));
        }
    }
}
