//! The new rows of a partitioned or sorted table, until they are written to data files.
//!
//! They wait in memory, and then on the server's disk, so that each partition gets one file however
//! its rows arrive. No checkpoint covers them, because every commit first writes them.

use std::path::{Path, PathBuf};

use roaring::RoaringTreemap;

use crate::data::{Arrangement, Sorter, Value};
use crate::error::Result;
use crate::index::{IndexEntry, Merge, Runs};

/// The index keeps the entries of removed rows when it merges its files. `find` skips them.
const KEEP_ALL: Merge<'static> = Merge::Retain(&|_| true);

/// Rows that are numbered in the order of their arrival.
pub(super) struct Unarranged {
    folder: PathBuf,
    /// Each key ends with its row's number, which also keeps equal rows in order.
    rows: Sorter,
    /// The number of rows that were added, which is also the next row's number.
    count: u64,
    /// Maps the hash of a row's identifying columns to its number. An entry is visible after a flush.
    numbers: Runs,
    /// The numbers of the rows that a later change has replaced or deleted.
    removed: RoaringTreemap,
    /// A buffer that is reused for each row.
    key: Vec<u8>,
}

impl Unarranged {
    pub(super) fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            rows: Sorter::default(),
            count: 0,
            numbers: Runs::new(folder),
            removed: RoaringTreemap::new(),
            key: Vec::new(),
        }
    }

    /// Returns all rows, and leaves none.
    pub(super) fn take(&mut self) -> Self {
        let empty = Self::new(&self.folder);
        std::mem::replace(self, empty)
    }

    /// Returns true if no row was added, not even one that has been removed since.
    pub(super) fn is_unused(&self) -> bool {
        self.count == 0
    }

    pub(super) fn has_rows(&self) -> bool {
        self.count > self.removed.len()
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.rows.buffered_bytes() + self.numbers.buffered_bytes()
    }

    pub(super) fn spilled_bytes(&self) -> u64 {
        self.rows.spilled_bytes()
    }

    /// Adds a row. [`Self::find`] reports it only if it has a hash.
    pub(super) fn push(
        &mut self,
        row: &[Value],
        hash: Option<u128>,
        arrangement: &Arrangement,
    ) -> Result<()> {
        if let Some(hash) = hash {
            self.numbers.push(IndexEntry { hash, value: self.count }, KEEP_ALL)?;
        }

        // The key sorts by partition, then in the table's sort order, and then by arrival.
        self.key.clear();
        arrangement.append_key(row, &mut self.key);
        self.key.extend(self.count.to_be_bytes());
        self.rows.push(&self.key, row);
        self.count += 1;
        Ok(())
    }

    /// Reports the number of each row that has one of the sorted `hashes`, with the index of its hash.
    pub(super) fn find(
        &mut self,
        hashes: &[u128],
        mut found: impl FnMut(usize, u64),
    ) -> Result<()> {
        self.numbers.flush(KEEP_ALL)?;
        self.numbers.find(hashes, |hash_index, number| {
            if !self.removed.contains(number) {
                found(hash_index, number);
            }
        })
    }

    /// Returns true if a row has one of the sorted `hashes`.
    pub(super) fn has_any(&mut self, hashes: &[u128]) -> Result<bool> {
        let mut has_any = false;
        self.find(hashes, |_, _| has_any = true)?;
        Ok(has_any)
    }

    pub(super) fn remove(&mut self, number: u64) {
        self.removed.insert(number);
    }

    /// Returns false if the disk may take no more, so that the rows must be drained instead.
    pub(super) fn may_spill(&self) -> bool {
        self.rows.may_spill(&self.folder)
    }

    /// Moves everything that is buffered to the server's disk.
    pub(super) fn spill(&mut self) -> Result<()> {
        self.rows.spill(&self.folder)?;
        self.numbers.flush(KEEP_ALL)
    }

    /// Calls `visit` with the rows of one partition after the other, in the table's sort order.
    pub(super) fn drain(
        self,
        memory_bytes: usize,
        mut visit: impl FnMut(&[Value]) -> Result<()>,
    ) -> Result<()> {
        let Self { rows, numbers, removed, .. } = self;
        // Frees the index before the merge takes its memory.
        drop(numbers);

        rows.drain(memory_bytes, |key, row| match key.last_chunk() {
            Some(number) if removed.contains(u64::from_be_bytes(*number)) => Ok(()),
            _ => visit(row),
        })
    }
}
