//! A sorted file of fixed-size entries, on which all indexes are built.
//!
//! No file is memory-mapped (rule L2). A lookup is a binary search with small reads, which the page
//! cache serves.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::LogError;
use crate::disk::fs::{File, FileSystem, OpenMode};

/// Preallocation step of an index, in bytes.
const PREALLOCATION_BYTES: u64 = 4096;

/// A binary search reads all remaining index entries into memory once at most this many are left.
/// Reading a whole page costs no more than reading one entry.
const IN_MEMORY_SEARCH_ENTRIES: u64 = 256;

/// A file of entries of `N` bytes. One thread appends, any may read.
#[derive(Debug)]
pub(crate) struct IndexFile<const N: usize> {
    path: PathBuf,
    file: Arc<dyn File>,
    count: AtomicU64,
    allocated: AtomicU64,
}

impl<const N: usize> IndexFile<N> {
    /// Opens an existing file. Returns `None` if its length is not a multiple of the entry size.
    pub(crate) fn open(fs: &dyn FileSystem, path: &Path) -> Result<Option<Self>, LogError> {
        let file = fs.open(path, OpenMode::Write).map_err(LogError::io("open", path))?;
        let len = file.len().map_err(LogError::io("read", path))?;
        let whole = len % N as u64 == 0;
        Ok(whole.then(|| Self {
            path: path.to_owned(),
            file,
            count: AtomicU64::new(len / N as u64),
            allocated: AtomicU64::new(len),
        }))
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Acquire)
    }

    /// Reads entry `number`, which must be below [`IndexFile::count`].
    pub(crate) fn get(&self, number: u64) -> Result<[u8; N], LogError> {
        let mut entry = [0; N];
        self.fill(&mut entry, number)?;
        Ok(entry)
    }

    /// Fills `entries`, starting at entry `number`. All of them must be below [`IndexFile::count`].
    fn fill(&self, entries: &mut [u8], number: u64) -> Result<(), LogError> {
        let position = number * N as u64;
        let read =
            self.file.read_at(entries, position).map_err(LogError::io("read", &self.path))?;
        if read == entries.len() {
            return Ok(());
        }
        Err(LogError::Damaged {
            path: self.path.clone(),
            position,
            reason: "the index file is truncated in the middle of an entry".to_owned(),
        })
    }

    pub(crate) fn last(&self) -> Result<Option<[u8; N]>, LogError> {
        self.count().checked_sub(1).map(|number| self.get(number)).transpose()
    }

    /// Returns the last index entry for which the predicate `before` is true. Uses binary search,
    /// so all matching entries must precede all other entries.
    pub(crate) fn floor(
        &self,
        before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<Option<[u8; N]>, LogError> {
        self.partition_point(before)?.checked_sub(1).map(|number| self.get(number)).transpose()
    }

    /// Returns the number of index entries for which the predicate `before` is true. Uses binary
    /// search, so all matching entries must precede all other entries.
    pub(crate) fn partition_point(
        &self,
        before: impl Fn(&[u8; N]) -> bool,
    ) -> Result<u64, LogError> {
        let mut low = 0;
        let mut high = self.count();
        while high - low > IN_MEMORY_SEARCH_ENTRIES {
            let middle = low + (high - low) / 2;
            if before(&self.get(middle)?) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let mut near = vec![[0; N]; usize::try_from(high - low).unwrap_or(0)];
        self.fill(near.as_flattened_mut(), low)?;
        Ok(low + near.partition_point(before) as u64)
    }

    /// Returns the raw bytes of all entries.
    pub(crate) fn content(&self) -> Result<Vec<u8>, LogError> {
        let mut content = vec![0; usize::try_from(self.count()).unwrap_or(0) * N];
        let read = self.file.read_at(&mut content, 0).map_err(LogError::io("read", &self.path))?;
        content.truncate(read);
        Ok(content)
    }

    /// Preallocates space for `entries` more entries.
    pub(crate) fn reserve(&self, entries: u64) -> Result<(), LogError> {
        let end = (self.count() + entries) * N as u64;
        let allocated = self.allocated.load(Ordering::Relaxed);
        if end > allocated {
            let more = (end - allocated).max(PREALLOCATION_BYTES);
            self.file.allocate(allocated, more).map_err(LogError::io("extend", &self.path))?;
            self.allocated.store(allocated + more, Ordering::Relaxed);
        }
        Ok(())
    }

    pub(crate) fn push(&self, entry: [u8; N]) -> Result<(), LogError> {
        let count = self.count();
        self.file.write_at(&entry, count * N as u64).map_err(LogError::io("write", &self.path))?;
        self.count.store(count + 1, Ordering::Release);
        Ok(())
    }

    /// Truncates the index to `count` entries.
    pub(crate) fn undo_to(&self, count: u64) -> Result<(), LogError> {
        // Truncate even if the count is unchanged, because an entry may be partially written.
        self.count.store(count.min(self.count()), Ordering::Release);
        self.trim()
    }

    /// Truncates the file to its entries and releases the preallocated space.
    pub(crate) fn trim(&self) -> Result<(), LogError> {
        let len = self.count() * N as u64;
        site!("index.cut", self.file.set_len(len)).map_err(LogError::io("truncate", &self.path))?;
        self.allocated.store(len, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn sync(&self) -> Result<(), LogError> {
        site!("index.data", self.file.sync_data()).map_err(LogError::io("sync", &self.path))
    }
}
