//! The time index (`.timeindex`), which maps timestamps to offsets in a segment.

use std::path::Path;

use super::index_file::IndexFile;
use crate::LogError;
use crate::disk::fs::FileSystem;

/// Size of a time index entry, in bytes.
pub(crate) const ENTRY: usize = 12;

/// The maximum timestamp of a segment so far, and its location.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MaxTimestampEntry {
    /// The timestamp in milliseconds, or -1 if no record has one.
    pub(crate) timestamp: i64,
    /// Last offset of the first batch that contains this timestamp. The exact record within the
    /// batch is looked up only when needed, as in Kafka 3.8 and later (KAFKA-16310).
    pub(crate) last_offset: i64,
    /// Byte position of the batch. `None` if the value came from the index and has not been looked
    /// up yet.
    pub(crate) position: Option<u64>,
}

/// Kafka's time index. An entry is a timestamp (64 bits) and an offset relative to the segment's
/// base (32 bits), both big-endian and ascending. No record up to that offset has a later
/// timestamp.
#[derive(Debug)]
pub(crate) struct TimeIndex {
    base_offset: i64,
    file: IndexFile<ENTRY>,
}

impl TimeIndex {
    pub(crate) fn open(
        fs: &dyn FileSystem,
        path: &Path,
        base_offset: i64,
    ) -> Result<Option<Self>, LogError> {
        Ok(IndexFile::open(fs, path)?.map(|file| Self { base_offset, file }))
    }

    /// Returns the offset of the last entry whose timestamp is at or before `timestamp`.
    pub(crate) fn offset_before(&self, timestamp: i64) -> Result<Option<i64>, LogError> {
        let floor = self.file.floor(|entry| self.decode(entry).0 <= timestamp)?;
        Ok(floor.map(|entry| self.decode(&entry).1))
    }

    /// Returns the last entry.
    pub(crate) fn last(&self) -> Result<Option<MaxTimestampEntry>, LogError> {
        Ok(self.file.last()?.map(|entry| {
            let (timestamp, last_offset) = self.decode(&entry);
            MaxTimestampEntry { timestamp, last_offset, position: None }
        }))
    }

    /// Appends an entry if its timestamp is greater than the last one.
    pub(crate) fn push(&self, greatest: MaxTimestampEntry) -> Result<(), LogError> {
        if self.last()?.map_or(-1, |last| last.timestamp) >= greatest.timestamp {
            return Ok(());
        }
        self.file.push(encode(self.base_offset, greatest))
    }

    fn decode(&self, entry: &[u8; ENTRY]) -> (i64, i64) {
        let [a, b, c, d, e, f, g, h, i, j, k, l] = *entry;
        let relative = u32::from_be_bytes([i, j, k, l]);
        (i64::from_be_bytes([a, b, c, d, e, f, g, h]), self.base_offset + i64::from(relative))
    }

    pub(crate) fn file(&self) -> &IndexFile<ENTRY> {
        &self.file
    }
}

/// Encodes one entry.
pub(crate) fn encode(base_offset: i64, greatest: MaxTimestampEntry) -> [u8; ENTRY] {
    let relative =
        u32::try_from(greatest.last_offset - base_offset).unwrap_or(u32::MAX).to_be_bytes();
    let mut entry = [0; ENTRY];
    let bytes = greatest.timestamp.to_be_bytes().into_iter().chain(relative);
    for (byte, value) in entry.iter_mut().zip(bytes) {
        *byte = value;
    }
    entry
}
