//! Applies buffered changes: looks up all their hashes at once, then replays the changes in order.

use super::Counts;
use super::contents::Contents;
use super::files::Location;
use super::sweep::Sweep;
use crate::data::{Row, Value, row_bytes};
use crate::error::Result;

/// The memory that a change needs beside its row while its batch is applied.
const CHANGE_OVERHEAD_BYTES: usize = 192;

/// The fraction of the buffer that fetched values may fill while they wait to be sorted. They are
/// outside the memory budget, and several tables fetch at once.
const FETCHED_SHARE: usize = 8;

/// An insert, an update or a delete.
pub(super) struct Change {
    /// The hash of the row to remove.
    pub(super) old: Option<u128>,
    pub(super) new: Option<HashedRow>,
    /// Whether the change shows that the source still has the key.
    pub(super) confirms: bool,
}

pub(super) struct HashedRow {
    pub(super) hash: u128,
    pub(super) row: Row,
}

impl Change {
    fn hashes(&self) -> impl Iterator<Item = u128> {
        let new = self.new.as_ref().map(|new| new.hash);
        self.old.into_iter().chain(new.filter(|new| self.old != Some(*new)))
    }
}

/// Changes in the order of their arrival.
#[derive(Default)]
pub(super) struct Batch {
    changes: Vec<Change>,
    pub(super) bytes: usize,
}

impl Batch {
    pub(super) fn push(&mut self, change: Change) {
        self.bytes +=
            CHANGE_OVERHEAD_BYTES + change.new.as_ref().map_or(0, |new| row_bytes(&new.row));
        self.changes.push(change);
    }

    /// Applies the changes. New rows that must be sorted are left in [`Contents::unarranged`].
    pub(super) fn apply(
        self,
        contents: &mut Contents,
        sweep: Option<&mut Sweep>,
        counts: &mut Counts,
    ) -> Result<()> {
        if self.changes.is_empty() {
            return Ok(());
        }

        let is_key = contents.identity.is_key;
        let mut replay = Replay::new(&self.changes, sweep.is_some());
        let only_appends =
            !is_key && sweep.is_none() && self.changes.iter().all(|change| change.old.is_none());
        if !only_appends {
            self.find_versions(&mut replay, contents)?;
        }

        if let Some(sweep) = sweep.as_ref().filter(|_| !is_key) {
            sweep
                .find(&replay.hashes, |slot, count| replay.slots[slot].confirmed_before += count)?;
        }

        for change in self.changes {
            if is_key {
                replay.apply_by_key(change);
            } else if !replay.apply_by_value(change) {
                counts.rows_not_found += 1;
            }
        }

        if let Some(sweep) = sweep {
            for (hash, slot) in replay.hashes.iter().zip(&replay.slots) {
                sweep.confirm(*hash, slot.confirmed_now)?;
            }
            sweep.flush()?;
        }

        for location in replay.deleted {
            contents.files.delete(location);
        }
        for number in replay.withdrawn {
            contents.unarranged.remove(number);
        }
        write_rows(replay.rows.into_iter().flatten(), contents, counts)
    }

    /// Gives each hash the rows that have it before this batch.
    fn find_versions(&self, replay: &mut Replay, contents: &mut Contents) -> Result<()> {
        // An unchanged value can be read only from a data file.
        if contents.unarranged.has_rows()
            && self.has_unchanged_values()
            && contents.unarranged.has_any(&replay.hashes)?
        {
            contents.write_arranged()?;
        }

        let is_key = contents.identity.is_key;
        contents.with_index(|index, files| {
            index.find(&replay.hashes, |slot, packed| {
                if files.is_live(packed) {
                    let version = RowVersion::Stored(Location::unpack(packed));
                    replay.slots[slot].add_earlier(version, is_key);
                }
            })
        })?;
        contents.unarranged.find(&replay.hashes, |slot, number| {
            replay.slots[slot].add_earlier(RowVersion::Unarranged(number), is_key);
        })
    }

    fn has_unchanged_values(&self) -> bool {
        let mut new_rows = self.changes.iter().filter_map(|change| change.new.as_ref());
        new_rows.any(|new| new.row.contains(&Value::Unchanged))
    }
}

/// The place of one version of a row.
#[derive(Clone, Copy)]
enum RowVersion {
    Stored(Location),
    /// The number of a row in [`Contents::unarranged`].
    Unarranged(u64),
    /// An index into `Replay::rows`.
    Buffered(u32),
}

/// The rows that have one hash.
#[derive(Default)]
struct HashSlot {
    /// The number of changes that name the hash.
    changes: usize,
    /// In a table without a key, only as many earlier rows as the batch can remove. `omitted` counts the rest.
    versions: Vec<RowVersion>,
    omitted: usize,
    /// The rows that a running source snapshot has confirmed before this batch, and in it.
    confirmed_before: i64,
    confirmed_now: i64,
}

impl HashSlot {
    fn add_earlier(&mut self, version: RowVersion, is_key: bool) {
        if is_key || self.versions.len() < self.changes {
            self.versions.push(version);
        } else {
            self.omitted += 1;
        }
    }

    fn confirmed(&self) -> i64 {
        self.confirmed_before + self.confirmed_now
    }
}

/// A row, whose unchanged values are those of the stored row at `base`.
#[derive(Default)]
struct PartialRow {
    row: Row,
    base: Option<Location>,
}

/// Computes the net effect of a batch, without I/O.
struct Replay {
    /// Sorted and distinct, with one slot for each.
    hashes: Vec<u128>,
    slots: Vec<HashSlot>,
    in_snapshot: bool,
    /// None for a row that a later change removed.
    rows: Vec<Option<PartialRow>>,
    deleted: Vec<Location>,
    /// The numbers of the removed rows that no data file has yet.
    withdrawn: Vec<u64>,
}

impl Replay {
    fn new(changes: &[Change], in_snapshot: bool) -> Self {
        let mut hashes: Vec<_> = changes.iter().flat_map(Change::hashes).collect();
        hashes.sort_unstable();
        let slots = hashes
            .chunk_by(u128::eq)
            .map(|equal| HashSlot { changes: equal.len(), ..HashSlot::default() })
            .collect();
        hashes.dedup();
        Self {
            hashes,
            slots,
            in_snapshot,
            rows: Vec::with_capacity(changes.len()),
            deleted: Vec::new(),
            withdrawn: Vec::new(),
        }
    }

    fn slot(&self, hash: u128) -> usize {
        self.hashes.partition_point(|other| *other < hash)
    }

    fn add(&mut self, slot: usize, row: PartialRow) {
        self.slots[slot].versions.push(RowVersion::Buffered(self.rows.len() as u32));
        self.rows.push(Some(row));
    }

    fn remove_one(&mut self, slot: usize) -> Option<PartialRow> {
        match self.slots[slot].versions.pop()? {
            RowVersion::Buffered(index) => self.rows[index as usize].take(),
            RowVersion::Unarranged(number) => {
                self.withdrawn.push(number);
                Some(PartialRow::default())
            }
            RowVersion::Stored(location) => {
                self.deleted.push(location);
                Some(PartialRow { row: Row::new(), base: Some(location) })
            }
        }
    }

    /// Removes every row with a key. There can be several after the key's columns have changed.
    fn remove_all(&mut self, slot: usize) -> Option<PartialRow> {
        std::iter::from_fn(|| self.remove_one(slot)).last()
    }

    fn apply_by_key(&mut self, change: Change) {
        let removed = change.old.and_then(|hash| self.remove_all(self.slot(hash)));
        let Some(HashedRow { hash, mut row }) = change.new else { return };
        let slot = self.slot(hash);
        // The old key can be missing because a snapshot has already delivered the row under its new key.
        let replaced = self.remove_all(slot);
        let previous = removed.or(replaced).unwrap_or_default();
        inherit(&mut row, &previous.row);
        self.slots[slot].confirmed_now |= i64::from(change.confirms);
        self.add(slot, PartialRow { row, base: previous.base });
    }

    /// Returns false if the old row does not exist.
    fn apply_by_value(&mut self, change: Change) -> bool {
        if let Some(hash) = change.old {
            let slot = self.slot(hash);
            let is_unconfirmed = self.in_snapshot && self.slots[slot].confirmed() <= 0;
            if is_unconfirmed || self.remove_one(slot).is_none() {
                return false;
            }
            self.slots[slot].confirmed_now -= 1;
        }

        if let Some(HashedRow { hash, row }) = change.new {
            let index = self.slot(hash);
            let slot = &mut self.slots[index];
            slot.confirmed_now += 1;
            // A snapshot confirms an equal old row, so that readers never see the row twice.
            let existing = (slot.versions.len() + slot.omitted) as i64;
            if !self.in_snapshot || existing < slot.confirmed() {
                self.add(index, PartialRow { row, base: None });
            }
        }
        true
    }
}

/// Replaces the unchanged values of `row` with those of `old`.
pub(super) fn inherit(row: &mut [Value], old: &[Value]) {
    for (value, old) in row.iter_mut().zip(old) {
        if *value == Value::Unchanged {
            *value = old.clone();
        }
    }
}

/// A row whose unchanged values must still be read from the stored row at `base`.
struct WaitingRow {
    row: Row,
    base: Location,
}

fn write_rows(
    rows: impl Iterator<Item = PartialRow>,
    contents: &mut Contents,
    counts: &mut Counts,
) -> Result<()> {
    let nulls = vec![Value::Null; contents.schema.fields.len()];
    let mut waiting = Vec::new();
    for PartialRow { mut row, base } in rows {
        if row.contains(&Value::Unchanged) {
            if let Some(base) = base {
                waiting.push(WaitingRow { row, base });
                continue;
            }
            inherit(&mut row, &nulls);
            counts.rows_incomplete += 1;
        }
        contents.append(&row)?;
    }

    waiting.sort_unstable_by_key(|waiting| waiting.base);
    let mut fetched_bytes = 0;
    for group in waiting.chunk_by_mut(|left, right| left.base.file == right.base.file) {
        write_with_old_values(group, contents, &mut fetched_bytes)?;
    }
    Ok(())
}

/// Completes rows from one file. Each is written at once, because the old values can be large.
fn write_with_old_values(
    group: &mut [WaitingRow],
    contents: &mut Contents,
    fetched_bytes: &mut usize,
) -> Result<()> {
    let file = group[0].base.file;
    if contents.is_output(file) {
        contents.close_output()?;
    }

    let columns: Vec<_> = (0..contents.schema.fields.len())
        .filter(|column| group.iter().any(|waiting| waiting.row[*column] == Value::Unchanged))
        .collect();
    let fields: Vec<_> =
        columns.iter().map(|column| contents.schema.fields[*column].clone()).collect();
    let mut reader =
        contents.files.data[&file].open_for(&contents.storage, &fields, group.len() as u64)?;
    for waiting in group {
        let mut row = std::mem::take(&mut waiting.row);
        for (&column, old) in columns.iter().zip(reader.read(waiting.base.row)?) {
            if row[column] == Value::Unchanged {
                row[column] = old.clone();
            }
        }
        contents.append(&row)?;
        *fetched_bytes += row_bytes(&row);
        if *fetched_bytes >= contents.options.buffer_bytes / FETCHED_SHARE {
            *fetched_bytes = 0;
            contents.write_arranged()?;
        }
    }
    Ok(())
}
