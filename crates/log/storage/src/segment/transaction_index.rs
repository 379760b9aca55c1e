//! The transaction index (`.txnindex`) in Kafka's format. It lists the transactions whose abort
//! markers are in this segment, in the order of those markers.
//!
//! A closed segment always has the file, even if it is empty. If the file is missing, it was lost
//! and is rebuilt from the segment's data. For the active segment, the file is created at the first
//! abort.

use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use parking_lot::RwLock;

use super::index_file::IndexFile;
use crate::LogError;
use crate::disk::atomic_file;
use crate::disk::fs::{FileSystem, OpenMode};

/// Size of an entry: a version (16 bits), then producer id, first offset, last offset and last
/// stable offset (64 bits each), big-endian.
const ENTRY: usize = 2 + 4 * 8;

const VERSION: i16 = 0;

/// An aborted transaction, whose records `read_committed` readers skip.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Aborted {
    /// The producer that owned the transaction.
    pub producer_id: i64,
    /// The transaction's first offset.
    pub first_offset: i64,
    /// The offset of the transaction's abort marker.
    pub last_offset: i64,
}

/// An entry of the transaction index, which describes one aborted transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) aborted: Aborted,
    /// The partition's last stable offset just after this abort. No transaction that is aborted
    /// later has records below this offset.
    pub(crate) last_stable_offset: i64,
}

impl Entry {
    pub(crate) fn encode(self) -> [u8; ENTRY] {
        let mut entry = [0; ENTRY];
        let mut fields = entry.as_mut_slice();
        fields.put_i16(VERSION);
        fields.put_i64(self.aborted.producer_id);
        fields.put_i64(self.aborted.first_offset);
        fields.put_i64(self.aborted.last_offset);
        fields.put_i64(self.last_stable_offset);
        entry
    }

    /// Decodes an entry. Returns `None` for an unknown version.
    pub(crate) fn decode(entry: &[u8; ENTRY]) -> Option<Self> {
        let mut fields = entry.as_slice();
        if fields.get_i16() != VERSION {
            return None;
        }
        let aborted = Aborted {
            producer_id: fields.get_i64(),
            first_offset: fields.get_i64(),
            last_offset: fields.get_i64(),
        };
        Some(Self { aborted, last_stable_offset: fields.get_i64() })
    }

    /// Returns true if this entry's offsets are consistent and its abort marker lies in the offset
    /// range `from..end`. Returns false for an entry of all zero bytes.
    fn fits(&self, from: i64, end: i64) -> bool {
        let Aborted { producer_id, first_offset, last_offset } = self.aborted;
        producer_id >= 0
            && (from..end).contains(&last_offset)
            && (0..last_offset).contains(&first_offset)
            && (0..=last_offset + 1).contains(&self.last_stable_offset)
    }
}

/// The transaction index of one segment. One thread appends, any may read.
#[derive(Debug)]
pub(crate) struct TransactionIndex {
    path: PathBuf,
    /// The open index file, or `None` if the file is missing or invalid.
    file: RwLock<Option<IndexFile<ENTRY>>>,
}

impl TransactionIndex {
    /// Opens the index. A file that is missing or has an invalid length is treated as absent.
    pub(crate) fn open(fs: &dyn FileSystem, path: &Path) -> Result<Self, LogError> {
        let exists_on_disk = fs.exists(path).map_err(LogError::io("open", path))?;
        let file = if exists_on_disk { IndexFile::open(fs, path)? } else { None };
        Ok(Self { path: path.to_owned(), file: RwLock::new(file) })
    }

    /// Creates an empty file if the index has none.
    pub(crate) fn create_if_missing(&self, fs: &dyn FileSystem) -> Result<(), LogError> {
        let mut file = self.file.write();
        if file.is_none() {
            let create = fs.open(&self.path, OpenMode::Create);
            create.map_err(LogError::io("create", &self.path))?;
            *file = IndexFile::open(fs, &self.path)?;
        }
        Ok(())
    }

    /// Closes the file and treats it as absent.
    pub(crate) fn forget(&self) {
        *self.file.write() = None;
    }

    /// Replaces the file with `entries`. The change is durable after the folder is synced.
    pub(crate) fn rewrite(&self, fs: &dyn FileSystem, entries: &[Entry]) -> Result<(), LogError> {
        let content: Vec<u8> = entries.iter().flat_map(|entry| entry.encode()).collect();
        atomic_file::put(fs, &self.path, &content)?;
        *self.file.write() = IndexFile::open(fs, &self.path)?;
        Ok(())
    }

    /// Removes the file if it exists.
    pub(crate) fn remove(&self, fs: &dyn FileSystem) -> Result<(), LogError> {
        self.forget();
        atomic_file::remove_if_exists(fs, &self.path)
    }

    /// Returns true if the file exists and all entries are plausible for a segment with offsets
    /// `from..end`.
    pub(crate) fn is_whole(&self, from: i64, end: i64) -> Result<bool, LogError> {
        let file = self.file.read();
        let Some(file) = &*file else { return Ok(false) };
        let mut min_offset = from;
        for number in 0..file.count() {
            match Entry::decode(&file.get(number)?) {
                Some(entry) if entry.fits(min_offset, end) => {
                    min_offset = entry.aborted.last_offset + 1
                }
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    pub(crate) fn count(&self) -> u64 {
        self.file.read().as_ref().map_or(0, IndexFile::count)
    }

    /// Preallocates space for one more entry, creating the file if necessary.
    pub(crate) fn reserve(&self, fs: &dyn FileSystem) -> Result<(), LogError> {
        self.create_if_missing(fs)?;
        self.file.read().as_ref().map_or(Ok(()), |file| file.reserve(1))
    }

    /// Appends an entry. Its space must have been reserved.
    pub(crate) fn push(&self, entry: Entry) -> Result<(), LogError> {
        self.file.read().as_ref().map_or(Ok(()), |file| file.push(entry.encode()))
    }

    /// Truncates the index to `count` entries.
    pub(crate) fn undo_to(&self, count: u64) -> Result<(), LogError> {
        self.file.read().as_ref().map_or(Ok(()), |file| file.undo_to(count))
    }

    /// Truncates the file to its entries.
    pub(crate) fn trim(&self) -> Result<(), LogError> {
        self.file.read().as_ref().map_or(Ok(()), IndexFile::trim)
    }

    pub(crate) fn sync(&self) -> Result<(), LogError> {
        self.file.read().as_ref().map_or(Ok(()), IndexFile::sync)
    }

    /// Appends all entries to `into`.
    pub(crate) fn entries(&self, into: &mut Vec<Entry>) -> Result<(), LogError> {
        let file = self.file.read();
        let Some(file) = &*file else { return Ok(()) };
        for number in 0..file.count() {
            into.extend(Entry::decode(&file.get(number)?));
        }
        Ok(())
    }

    /// Adds to `into` this segment's aborted transactions that overlap the offsets `from..to`.
    /// Returns true if later segments need not be searched.
    pub(crate) fn collect(
        &self,
        from: i64,
        to: i64,
        into: &mut Vec<Aborted>,
    ) -> Result<bool, LogError> {
        let file = self.file.read();
        let Some(file) = &*file else { return Ok(false) };
        let ends_before_range = |entry: &[u8; ENTRY]| {
            Entry::decode(entry).is_some_and(|entry| entry.aborted.last_offset < from)
        };
        for number in file.partition_point(ends_before_range)?..file.count() {
            let Some(entry) = Entry::decode(&file.get(number)?) else { continue };
            if entry.aborted.first_offset < to {
                into.push(entry.aborted);
            }
            if entry.last_stable_offset >= to {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::fs::RealFileSystem;

    fn entry(producer_id: i64, first_offset: i64, last_offset: i64, lso: i64) -> Entry {
        let aborted = Aborted { producer_id, first_offset, last_offset };
        Entry { aborted, last_stable_offset: lso }
    }

    #[test]
    fn entry_round_trips_in_kafka_format() {
        let bytes = entry(1, 2, 3, 4).encode();
        let mut due = vec![0, 0];
        (1..=4i64).for_each(|field| due.extend(field.to_be_bytes()));
        assert_eq!(bytes.as_slice(), due);
        assert_eq!(Entry::decode(&bytes), Some(entry(1, 2, 3, 4)));
        let mut other = bytes;
        other[1] = 1;
        assert_eq!(Entry::decode(&other), None);
    }

    #[test]
    fn collect_finds_overlapping_transactions_and_stops_early() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("00000000000000000000.txnindex");
        let index = TransactionIndex::open(&RealFileSystem, &path).unwrap();
        assert!(!index.is_whole(0, 100).unwrap(), "it is missing");
        assert!(!index.collect(0, 100, &mut Vec::new()).unwrap());
        // Producer 2 stays open from 5 to 40, and holds the last stable offset there.
        let entries =
            [entry(1, 0, 9, 5), entry(3, 12, 20, 5), entry(2, 5, 40, 41), entry(1, 50, 60, 61)];
        for entry in entries {
            index.reserve(&RealFileSystem).unwrap();
            index.push(entry).unwrap();
        }

        assert!(index.is_whole(0, 61).unwrap());
        assert!(!index.is_whole(10, 61).unwrap() && !index.is_whole(0, 60).unwrap());
        let find = |from, to| {
            let mut found = Vec::new();
            let complete = index.collect(from, to, &mut found).unwrap();
            (found.iter().map(|found| found.first_offset).collect::<Vec<_>>(), complete)
        };
        assert_eq!(find(0, 3), (vec![0], true));
        assert_eq!(find(10, 15), (vec![12, 5], true));
        assert_eq!(find(21, 41), (vec![5], true));
        assert_eq!(find(41, 45), (vec![], true));
        assert_eq!(find(41, 62), (vec![50], false));
        index.undo_to(1).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().len(), 34);
    }

    #[test]
    fn zeroed_unordered_or_torn_index_is_invalid() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("i");
        let whole = |entries: &[Entry]| {
            let index = TransactionIndex::open(&RealFileSystem, &path).unwrap();
            index.rewrite(&RealFileSystem, entries).unwrap();
            index.is_whole(0, 100).unwrap()
        };
        assert!(whole(&[]) && whole(&[entry(0, 0, 1, 2)]));
        assert!(!whole(&[entry(0, 0, 0, 0)]));
        assert!(!whole(&[entry(0, 0, 9, 10), entry(1, 3, 9, 10)]));
        std::fs::write(&path, [0; 33]).unwrap();
        let torn = TransactionIndex::open(&RealFileSystem, &path).unwrap();
        assert!(!torn.is_whole(0, 100).unwrap());
    }
}
