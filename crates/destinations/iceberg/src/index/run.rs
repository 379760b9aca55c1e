//! An immutable sequence of entries, sorted by hash.

use std::fs::File;
use std::io::{BufWriter, IntoInnerError, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tempfile::{SpooledData, SpooledTempFile};
use twox_hash::XxHash3_128;

use crate::error::{Error, Result};
use crate::storage::Storage;

const HASH_BYTES: usize = 16;
const ENTRY_BYTES: usize = 24;
/// The entries that a lookup reads at once.
const BLOCK_ENTRIES: usize = 64;
/// The entries that a merge reads at once. A run of this size stays in memory.
const SCAN_ENTRIES: usize = 2048;
const DOWNLOAD_ENTRIES: usize = 1 << 17;
const ENTRIES_PER_FILTER_WORD: usize = 6;
/// Limits a filter to 16 MiB. The filter of a larger run lets more lookups through to the disk.
const MAX_FILTER_WORDS: usize = 2 << 20;

type EncodedEntry = [u8; ENTRY_BYTES];

/// The hash of a row, with its location or a count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct IndexEntry {
    pub(crate) hash: u128,
    pub(crate) value: u64,
}

impl IndexEntry {
    fn encode(self) -> EncodedEntry {
        let mut bytes = [0; ENTRY_BYTES];
        bytes[..HASH_BYTES].copy_from_slice(&self.hash.to_le_bytes());
        bytes[HASH_BYTES..].copy_from_slice(&self.value.to_le_bytes());
        bytes
    }

    fn decode(bytes: &EncodedEntry) -> Self {
        // The hash is everything before the value's eight bytes.
        let [hash @ .., _, _, _, _, _, _, _, _] = *bytes;
        let mut value = [0; ENTRY_BYTES - HASH_BYTES];
        value.copy_from_slice(&bytes[HASH_BYTES..]);
        Self { hash: u128::from_le_bytes(hash), value: u64::from_le_bytes(value) }
    }
}

/// A copy of a run in the table's storage, or in the server's cache.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoredRun {
    pub(crate) path: String,
    checksum: u32,
}

fn add_to_checksum(checksum: u32, entry: &EncodedEntry) -> u32 {
    XxHash3_128::oneshot_with_seed(checksum.into(), entry) as u32
}

/// Returns the high 64 bits of a hash, which sort as the hash does.
fn prefix(hash: u128) -> u64 {
    (hash >> 64) as u64
}

/// A Bloom filter with all bits of a hash in one word. Sorted hashes visit the words in order.
struct BloomFilter {
    words: Vec<u64>,
}

impl BloomFilter {
    /// Scales the hash's prefix to an index into `words`.
    fn word(&self, hash: u128) -> usize {
        ((u128::from(prefix(hash)) * self.words.len() as u128) >> 64) as usize
    }

    /// Returns a mask of up to five bits. Each bit's position is a 6-bit group from the hash's low half.
    fn bits(hash: u128) -> u64 {
        (0..5).fold(0, |bits, part| bits | 1 << (hash as u64 >> (6 * part) & 63))
    }

    fn insert(&mut self, hash: u128) {
        let word = self.word(hash);
        self.words[word] |= Self::bits(hash);
    }

    fn may_contain(&self, hash: u128) -> bool {
        Self::bits(hash) & !self.words[self.word(hash)] == 0
    }
}

/// Builds a run from entries in ascending order.
pub(super) struct RunWriter {
    file: BufWriter<SpooledTempFile>,
    count: usize,
    block_starts: Vec<u64>,
    filter: BloomFilter,
}

impl RunWriter {
    pub(super) fn new(folder: &Path, max_entries: usize) -> Self {
        let buffer = SCAN_ENTRIES * ENTRY_BYTES;
        let words = (max_entries / ENTRIES_PER_FILTER_WORD).clamp(1, MAX_FILTER_WORDS);
        Self {
            file: BufWriter::with_capacity(buffer, tempfile::spooled_tempfile_in(buffer, folder)),
            count: 0,
            block_starts: Vec::new(),
            filter: BloomFilter { words: vec![0; words] },
        }
    }

    pub(super) fn push(&mut self, entry: IndexEntry) -> Result<()> {
        if self.count.is_multiple_of(BLOCK_ENTRIES) {
            self.block_starts.push(prefix(entry.hash));
        }
        self.count += 1;
        self.filter.insert(entry.hash);
        self.file.write_all(&entry.encode()).map_err(local_failure)
    }

    pub(super) fn finish(self) -> Result<SortedRun> {
        let Self { file, count, block_starts, filter } = self;
        let file = file.into_inner().map_err(IntoInnerError::into_error).map_err(local_failure)?;
        Ok(SortedRun { data: file.into_inner(), count, block_starts, filter, stored: None })
    }
}

fn local_failure(error: std::io::Error) -> Error {
    Error::Unavailable(format!("cannot use the key index on the server's disk: {error}"))
}

/// The entries, and what a lookup needs to read only one block of them.
pub(crate) struct SortedRun {
    data: SpooledData,
    pub(super) count: usize,
    /// The prefix of each block's first hash.
    block_starts: Vec<u64>,
    filter: BloomFilter,
    stored: Option<StoredRun>,
}

impl SortedRun {
    fn read(&self, start: usize, limit: usize, entries: &mut Vec<EncodedEntry>) -> Result<()> {
        entries.resize(limit.min(self.count - start), [0; ENTRY_BYTES]);
        let bytes = entries.as_flattened_mut();
        let offset = start * ENTRY_BYTES;
        match &self.data {
            SpooledData::InMemory(data) => {
                bytes.copy_from_slice(&data.get_ref()[offset..][..bytes.len()])
            }
            SpooledData::OnDisk(file) => {
                file.read_exact_at(bytes, offset as u64).map_err(local_failure)?
            }
        }
        Ok(())
    }

    /// Calls `found` with the index and each value of every one of the sorted `hashes`.
    pub(super) fn find(&self, hashes: &[u128], found: &mut impl FnMut(usize, u64)) -> Result<()> {
        let mut entries = Vec::new();
        let mut loaded = None;
        for (index, &hash) in hashes.iter().enumerate() {
            if !self.filter.may_contain(hash) {
                continue;
            }

            // Equal hashes can begin in the previous block, and fill several more.
            let next = self.block_starts.partition_point(|start| *start < prefix(hash));
            let blocks = (next.saturating_sub(1)..self.block_starts.len())
                .take_while(|block| self.block_starts[*block] <= prefix(hash));
            for block in blocks {
                // Consecutive hashes often share a block, which is then read only once.
                if loaded.replace(block) != Some(block) {
                    self.read(block * BLOCK_ENTRIES, BLOCK_ENTRIES, &mut entries)?;
                }
                let first = entries.partition_point(|entry| IndexEntry::decode(entry).hash < hash);
                let rest = entries[first..].iter().map(IndexEntry::decode);
                for entry in rest.take_while(|entry| entry.hash == hash) {
                    found(index, entry.value);
                }
            }
        }
        Ok(())
    }

    pub(super) fn cursor(&self) -> Cursor<'_> {
        Cursor { run: self, position: 0, entries: Vec::new() }
    }

    /// Copies the run to `path`, unless it has a copy already.
    pub(crate) fn upload(&mut self, storage: &Storage, path: String) -> Result<StoredRun> {
        if let Some(stored) = &self.stored {
            return Ok(stored.clone());
        }
        let mut writer = storage.create(&path)?;
        let checksum = self.copy_to(&mut writer)?;
        writer.finish()?;
        Ok(self.stored.insert(StoredRun { path, checksum }).clone())
    }

    /// Copies the run to a local folder, unless it has a copy there. The copy is not synced, because
    /// its checksum reveals a loss.
    pub(crate) fn save(&mut self, folder: &Path) -> Result<StoredRun> {
        if let Some(stored) = self.stored.as_ref().filter(|it| folder.join(&it.path).exists()) {
            return Ok(stored.clone());
        }
        let path = format!("{}.run", uuid::Uuid::new_v4());
        let checksum = self.copy_to(&mut File::create_new(folder.join(&path))?)?;
        Ok(self.stored.insert(StoredRun { path, checksum }).clone())
    }

    /// Writes all entries, and returns their checksum.
    fn copy_to(&self, writer: &mut impl Write) -> Result<u32> {
        let mut checksum = 0;
        let mut entries = Vec::new();
        for start in (0..self.count).step_by(SCAN_ENTRIES) {
            self.read(start, SCAN_ENTRIES, &mut entries)?;
            checksum = entries.iter().fold(checksum, add_to_checksum);
            writer.write_all(entries.as_flattened())?;
        }
        Ok(checksum)
    }

    pub(crate) fn download(storage: &Storage, stored: &StoredRun, folder: &Path) -> Result<Self> {
        let reader = storage.open(&stored.path)?;
        // `Some` keeps every value unchanged.
        let run =
            Self::copy_from(stored, reader.size(), |range| reader.read_range(range), folder, Some)?;
        Ok(Self { stored: Some(stored.clone()), ..run })
    }

    /// Reads a saved run. `translate` replaces or omits each value.
    pub(crate) fn load(
        stored: &StoredRun,
        folder: &Path,
        translate: impl Fn(u64) -> Option<u64>,
    ) -> Result<Self> {
        let file = File::open(folder.join(&stored.path))?;
        let read = |range: Range<u64>| {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            file.read_exact_at(&mut bytes, range.start)?;
            Ok(bytes.into())
        };
        Self::copy_from(stored, file.metadata()?.len(), read, folder, translate)
    }

    /// Builds a run from a stored copy of `size` bytes, and verifies its checksum.
    fn copy_from(
        stored: &StoredRun,
        size: u64,
        read: impl Fn(Range<u64>) -> Result<Bytes>,
        folder: &Path,
        translate: impl Fn(u64) -> Option<u64>,
    ) -> Result<Self> {
        let mut writer = RunWriter::new(folder, size as usize / ENTRY_BYTES);
        let mut checksum = 0;
        let step = DOWNLOAD_ENTRIES * ENTRY_BYTES;
        for start in (0..size).step_by(step) {
            let bytes = read(start..size.min(start + step as u64))?;
            let (entries, _) = bytes.as_chunks();
            checksum = entries.iter().fold(checksum, add_to_checksum);
            for IndexEntry { hash, value } in entries.iter().map(IndexEntry::decode) {
                translate(value).map_or(Ok(()), |value| writer.push(IndexEntry { hash, value }))?;
            }
        }
        if checksum != stored.checksum {
            return Err(Error::Invalid(format!("{} has a wrong checksum", stored.path)));
        }
        writer.finish()
    }
}

/// Reads a whole run in order.
pub(super) struct Cursor<'a> {
    run: &'a SortedRun,
    position: usize,
    entries: Vec<EncodedEntry>,
}

impl Cursor<'_> {
    pub(super) fn next_entry(&mut self) -> Result<Option<IndexEntry>> {
        if self.position == self.run.count {
            return Ok(None);
        }
        let index = self.position % SCAN_ENTRIES;
        if index == 0 {
            self.run.read(self.position, SCAN_ENTRIES, &mut self.entries)?;
        }
        self.position += 1;
        Ok(Some(IndexEntry::decode(&self.entries[index])))
    }
}
