//! A growing set of entries. Runs of similar size are merged, so their number stays logarithmic.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::path::{Path, PathBuf};

use super::run::{Cursor, IndexEntry, RunWriter, SortedRun};
use crate::error::Result;
use crate::maintenance::tier_start;

const MAX_BUFFERED_ENTRIES: usize = 1 << 18;

/// The rule by which a merge shrinks its entries.
#[derive(Clone, Copy)]
pub(crate) enum Merge<'a> {
    /// Keeps the entries whose value passes the test.
    Retain(&'a dyn Fn(u64) -> bool),
    /// Adds the values of each hash, which are counts in two's complement.
    Sum,
}

/// Maps each hash to any number of values. An entry can be read after the next flush.
pub(crate) struct Runs {
    folder: PathBuf,
    buffer: Vec<IndexEntry>,
    /// Oldest first.
    pub(crate) runs: Vec<SortedRun>,
}

impl Runs {
    pub(crate) fn new(folder: &Path) -> Self {
        Self { folder: folder.to_owned(), buffer: Vec::new(), runs: Vec::new() }
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        size_of_val(self.buffer.as_slice())
    }

    pub(crate) fn push(&mut self, entry: IndexEntry, merge: Merge<'_>) -> Result<()> {
        self.buffer.push(entry);
        if self.buffer.len() >= MAX_BUFFERED_ENTRIES {
            self.flush(merge)?;
        }
        Ok(())
    }

    pub(crate) fn flush(&mut self, merge: Merge<'_>) -> Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let mut entries = std::mem::take(&mut self.buffer);
        entries.sort_unstable_by_key(|entry| entry.hash);
        let mut writer = RunWriter::new(&self.folder, entries.len());
        entries.into_iter().try_for_each(|entry| writer.push(entry))?;
        self.runs.push(writer.finish()?);

        let sizes: Vec<_> = self.runs.iter().map(|run| run.count as u64).collect();
        if let Some(start) = tier_start(&sizes) {
            let tier = self.runs.split_off(start);
            self.runs.push(self.merge(&tier, merge)?);
        }
        Ok(())
    }

    fn merge(&self, tier: &[SortedRun], merge: Merge<'_>) -> Result<SortedRun> {
        let mut writer = RunWriter::new(&self.folder, tier.iter().map(|run| run.count).sum());
        let mut entries = MergedEntries::new(tier)?;
        while let Some(mut entry) = entries.next_entry()? {
            let keep = match merge {
                Merge::Retain(test) => test(entry.value),
                Merge::Sum => {
                    // `sum` consumes the other entries with this hash. A total of zero is dropped.
                    entry.value = entry.value.wrapping_add(entries.sum(entry.hash)?);
                    entry.value != 0
                }
            };
            if keep {
                writer.push(entry)?;
            }
        }
        writer.finish()
    }

    /// Reports each value of the sorted `hashes`, with the index of its hash.
    pub(crate) fn find(&self, hashes: &[u128], mut found: impl FnMut(usize, u64)) -> Result<()> {
        self.runs.iter().try_for_each(|run| run.find(hashes, &mut found))
    }

    pub(crate) fn sorted(&self) -> Result<MergedEntries<'_>> {
        MergedEntries::new(&self.runs)
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct NextEntry {
    entry: IndexEntry,
    cursor: usize,
}

/// Reads several runs in the order of their hashes.
pub(crate) struct MergedEntries<'a> {
    cursors: Vec<Cursor<'a>>,
    heads: BinaryHeap<Reverse<NextEntry>>,
}

impl<'a> MergedEntries<'a> {
    fn new(runs: &'a [SortedRun]) -> Result<Self> {
        let mut cursors: Vec<_> = runs.iter().map(SortedRun::cursor).collect();
        let mut heads = BinaryHeap::new();
        for (index, cursor) in cursors.iter_mut().enumerate() {
            heads.extend(
                cursor.next_entry()?.map(|entry| Reverse(NextEntry { entry, cursor: index })),
            );
        }
        Ok(Self { cursors, heads })
    }

    pub(crate) fn next_entry(&mut self) -> Result<Option<IndexEntry>> {
        let Some(mut first) = self.heads.peek_mut() else { return Ok(None) };
        let Reverse(NextEntry { entry, cursor }) = *first;
        if let Some(next) = self.cursors[cursor].next_entry()? {
            *first = Reverse(NextEntry { entry: next, cursor });
        } else {
            PeekMut::pop(first);
        }
        Ok(Some(entry))
    }

    /// Advances past a hash, and returns the sum of its values.
    pub(crate) fn sum(&mut self, hash: u128) -> Result<u64> {
        let mut sum = 0_u64;
        while self.heads.peek().is_some_and(|Reverse(head)| head.entry.hash <= hash) {
            if let Some(entry) = self.next_entry()?.filter(|entry| entry.hash == hash) {
                sum = sum.wrapping_add(entry.value);
            }
        }
        Ok(sum)
    }
}
