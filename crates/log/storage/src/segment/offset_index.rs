//! The offset index (`.index`), which maps offsets to byte positions. It has one entry per
//! `index.interval.bytes`.

use std::path::Path;

use super::index_file::IndexFile;
use crate::LogError;
use crate::disk::fs::FileSystem;

/// Size of an offset index entry, in bytes.
pub(crate) const ENTRY: usize = 8;

/// Kafka's offset index. An entry is a batch's last offset, relative to the segment's base offset,
/// and the byte position at which that batch begins. Both are 32 bits, big-endian.
#[derive(Debug)]
pub(crate) struct OffsetIndex {
    base_offset: i64,
    file: IndexFile<ENTRY>,
}

impl OffsetIndex {
    pub(crate) fn open(
        fs: &dyn FileSystem,
        path: &Path,
        base_offset: i64,
    ) -> Result<Option<Self>, LogError> {
        Ok(IndexFile::open(fs, path)?.map(|file| Self { base_offset, file }))
    }

    /// Returns the position at which to start scanning for `offset`.
    pub(crate) fn position_before(&self, offset: i64) -> Result<u64, LogError> {
        let floor = self.file.floor(|entry| self.decode(entry).0 <= offset)?;
        Ok(floor.map_or(0, |entry| self.decode(&entry).1))
    }

    /// Returns the start of the last indexed batch at or before `position`.
    pub(crate) fn floor_position(&self, position: u64) -> Result<u64, LogError> {
        let floor = self.file.floor(|entry| self.decode(entry).1 <= position)?;
        Ok(floor.map_or(0, |entry| self.decode(&entry).1))
    }

    /// Returns the last entry: a batch's last offset and its start position.
    pub(crate) fn last(&self) -> Result<Option<(i64, u64)>, LogError> {
        Ok(self.file.last()?.map(|entry| self.decode(&entry)))
    }

    pub(crate) fn push(&self, last_offset: i64, position: u64) -> Result<(), LogError> {
        self.file.push(encode(self.base_offset, last_offset, position))
    }

    fn decode(&self, entry: &[u8; ENTRY]) -> (i64, u64) {
        let [a, b, c, d, e, f, g, h] = *entry;
        let relative = u32::from_be_bytes([a, b, c, d]);
        (self.base_offset + i64::from(relative), u64::from(u32::from_be_bytes([e, f, g, h])))
    }

    pub(crate) fn file(&self) -> &IndexFile<ENTRY> {
        &self.file
    }
}

/// Encodes one entry. A segment rolls before its relative offsets or positions exceed 31 bits.
pub(crate) fn encode(base_offset: i64, last_offset: i64, position: u64) -> [u8; ENTRY] {
    let relative = u32::try_from(last_offset - base_offset).unwrap_or(u32::MAX).to_be_bytes();
    let position = u32::try_from(position).unwrap_or(u32::MAX).to_be_bytes();
    let mut entry = [0; ENTRY];
    for (byte, value) in entry.iter_mut().zip(relative.into_iter().chain(position)) {
        *byte = value;
    }
    entry
}
