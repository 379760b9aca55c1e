//! The ordered log of one transaction's changes and undos. The newest frames are in memory, and
//! older ones are in a file once the transaction has spilled.

use std::ops::Range;

use super::file::{SpillDirectory, SpillError, SpillFile};
use super::frame::{Frame, Head, TableDictionary, encode_change, encode_undo};
use super::reader::{FrameReader, InFile, damaged};
use crate::transaction::undo::{ChangeKey, Undo};
use crate::transaction::undo_resolver::{Blocks, Mark};
use crate::{Change, OracleError, TransactionKey};

/// Number of bytes that a spilled transaction buffers before it writes.
const WRITE_BYTES: usize = if cfg!(test) { 300 } else { 64 << 10 };

/// Approximate size in bytes of the blocks in which the log is read backwards.
const BLOCK_BYTES: u64 = if cfg!(test) { 400 } else { 64 << 10 };

/// Size in bytes at which the in-memory buffer switches from growing fourfold to growing twofold.
const FAST_GROWTH_BYTES: usize = if cfg!(test) { 100 } else { 8 << 10 };

/// Approximate size of a change without its SQL, in bytes.
const HEAD_BYTES: usize = 100;

/// Approximate memory per table in a dictionary, in bytes.
const TABLE_BYTES: usize = 48;

/// A transaction's changes and undo rows, encoded in order as frames. A frame's offset is the total
/// size of all earlier frames, and does not change when frames move to the spill file.
#[derive(Debug, Default)]
pub(crate) struct FrameLog {
    file: Option<SpillFile>,
    memory: Vec<u8>,
    tables: TableDictionary,
    changes: u64,
    undos: u64,
    /// Size in bytes of the longest frame.
    longest: u64,
    /// The starting points that divide the transaction's log into blocks, so that it can be read
    /// backwards one block at a time. The first block starts at 0 and is not listed.
    blocks: Vec<BlockStart>,
}

#[derive(Clone, Copy, Debug, Default)]
struct BlockStart {
    offset: u64,
    /// Number of changes before the block. A block may have only undos.
    change: u64,
}

impl FrameLog {
    /// Returns the number of changes, including undone ones.
    pub(crate) const fn changes(&self) -> u64 {
        self.changes
    }

    /// Returns the number of undos.
    pub(crate) const fn undos(&self) -> u64 {
        self.undos
    }

    /// Returns the total size of all frames, in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.spilled() + self.memory.len() as u64
    }

    /// Returns the number of bytes in the spill file.
    pub(crate) fn spilled(&self) -> u64 {
        self.file.as_ref().map_or(0, SpillFile::len)
    }

    /// Returns the number of bytes that spilling would free.
    pub(crate) const fn spillable(&self) -> usize {
        self.memory.len()
    }

    /// Returns the memory in use, in bytes.
    pub(crate) const fn memory(&self) -> usize {
        self.memory.capacity()
            + self.blocks.capacity() * size_of::<BlockStart>()
            + self.tables.len() * TABLE_BYTES
    }

    /// Adds a change.
    pub(crate) fn push(&mut self, change: &Change) {
        self.start_block();
        self.make_room(change.sql.len());
        let before = self.memory.len();
        encode_change(change, &mut self.tables, &mut self.memory);
        self.changes += 1;
        self.longest = self.longest.max((self.memory.len() - before) as u64);
    }

    /// Adds an undo.
    pub(crate) fn push_undo(&mut self, undo: &Undo) {
        self.start_block();
        let before = self.memory.len();
        encode_undo(undo, &mut self.tables, &mut self.memory);
        self.undos += 1;
        self.longest = self.longest.max((self.memory.len() - before) as u64);
    }

    /// Grows a small buffer fourfold instead of twofold. Most transactions have only a few changes,
    /// and faster growth avoids reallocating the buffer for each change.
    fn make_room(&mut self, more: usize) {
        let length = self.memory.len();
        let capacity = self.memory.capacity();
        if (1..FAST_GROWTH_BYTES).contains(&length) && length + HEAD_BYTES + more > capacity {
            self.memory.reserve(3 * capacity);
        }
    }

    fn start_block(&mut self) {
        let last = self.blocks.last().copied().unwrap_or_default();
        let offset = self.len();
        if offset - last.offset >= BLOCK_BYTES {
            self.blocks.push(BlockStart { offset, change: self.changes });
        }
    }

    /// Returns true if the log has a spill file and has buffered enough bytes in memory for another
    /// write to that file.
    pub(crate) const fn is_write_due(&self) -> bool {
        self.file.is_some() && self.memory.len() >= WRITE_BYTES
    }

    /// Moves all frames to the file.
    pub(crate) fn spill(
        &mut self,
        key: TransactionKey,
        directory: &mut SpillDirectory,
    ) -> Result<(), SpillError> {
        let file = self.file.get_or_insert_with(|| directory.file(key));
        file.append(&self.memory)?;
        self.memory.clear();
        self.memory.shrink_to(WRITE_BYTES);
        Ok(())
    }

    /// Returns the frames from `offset` on, which must be the start of a frame.
    pub(crate) fn read(&self, offset: u64) -> Result<Frames<'_>, OracleError> {
        let at = offset.saturating_sub(self.spilled()) as usize;
        let reader = FrameReader::new(in_file(&self.file, offset, self.longest), &self.memory, at)?;
        Ok(Frames { reader, tables: &self.tables })
    }

    /// Consumes the log and returns a reader over its changes.
    pub(crate) fn into_changes(self) -> Result<LoggedChanges, OracleError> {
        let reader = FrameReader::new(in_file(&self.file, 0, self.longest), self.memory, 0)?;
        Ok(LoggedChanges { reader, tables: self.tables, _file: self.file })
    }

    fn block_start(&self, block: usize) -> BlockStart {
        block.checked_sub(1).map_or(BlockStart::default(), |index| self.blocks[index])
    }
}

fn in_file(file: &Option<SpillFile>, offset: u64, longest: u64) -> Option<InFile<'_>> {
    file.as_ref().map(|file| InFile { file, offset, longest })
}

impl Blocks for FrameLog {
    fn blocks(&self) -> usize {
        self.blocks.len() + 1
    }

    fn numbers(&self, block: usize) -> Range<u64> {
        let end = self.blocks.get(block).map_or(self.changes, |next| next.change);
        self.block_start(block).change..end
    }

    fn marks(&self, block: usize) -> Result<Vec<Mark>, OracleError> {
        let BlockStart { offset, change } = self.block_start(block);
        let end = self.blocks.get(block).map_or(self.len(), |next| next.offset);
        let mut frames = self.read(offset)?;
        let mut number = change;
        let mut marks = Vec::new();
        let mut at = offset;
        while at < end {
            let (mark, length) = frames.next_mark(number)?;
            number += u64::from(matches!(mark, Mark::Change(_)));
            marks.push(mark);
            at += length;
        }
        Ok(marks)
    }
}

/// A single-pass reader over a log's changes. Dropping it removes the spill file.
#[derive(Debug)]
pub(crate) struct LoggedChanges {
    reader: FrameReader<Vec<u8>>,
    tables: TableDictionary,
    _file: Option<SpillFile>,
}

impl LoggedChanges {
    /// Returns the next wanted change. `is_wanted` is called once per change, in order. Unwanted
    /// changes are not decoded.
    pub(crate) fn next_wanted(
        &mut self,
        mut is_wanted: impl FnMut() -> bool,
    ) -> Result<Option<Change>, OracleError> {
        while let Some(payload) = self.reader.next_payload()? {
            if Head::is_undo(payload) || !is_wanted() {
                continue;
            }
            let frame = Frame::from_payload(payload, &self.tables);
            if let Frame::Change(change) =
                frame.map_err(|error| damaged("its spill frames", error))?
            {
                return Ok(Some(change));
            }
        }
        Ok(None)
    }
}

/// Iterator over a transaction's frames, oldest first: all changes, including undone ones, and the
/// undos.
#[derive(Debug)]
pub(crate) struct Frames<'a> {
    reader: FrameReader<&'a Vec<u8>>,
    tables: &'a TableDictionary,
}

impl Frames<'_> {
    /// Returns the identifying fields of the next frame, and its length.
    fn next_mark(&mut self, number: u64) -> Result<(Mark, u64), OracleError> {
        let payload = self.reader.next_payload()?;
        let payload =
            payload.ok_or_else(|| damaged("its spill frames", "some frames are missing"))?;
        let head = Head::of(payload).map_err(|error| damaged("its spill frames", error))?;
        let verb = head.verb;
        let image = head.image;
        let row_id = head.row_id.into();
        let mark = if head.is_undo {
            Mark::Undo { verb, row_id }
        } else {
            let table = self.tables.name(head.table).cloned();
            let table = table
                .ok_or_else(|| damaged("its spill frames", "a frame refers to an unknown table"))?;
            Mark::Change(ChangeKey { number, verb, image, table, row_id })
        };
        Ok((mark, Head::frame_length(payload)))
    }

    fn next_frame(&mut self) -> Result<Option<Frame>, OracleError> {
        let Some(payload) = self.reader.next_payload()? else { return Ok(None) };
        let frame = Frame::from_payload(payload, self.tables);
        frame.map(Some).map_err(|error| damaged("its spill frames", error))
    }
}

impl Iterator for Frames<'_> {
    type Item = Result<Frame, OracleError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_frame().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verb;
    use crate::transaction::tests::buffer_model::{change, undo};

    #[test]
    fn a_long_rollback_is_divided_into_blocks() {
        const ROW_ID: &str = "AAAR3qAAEAAAACXAA1";
        let mut log = FrameLog::default();
        log.push(&change(0, Verb::Insert, ROW_ID));
        for number in 1..1000 {
            log.push_undo(&undo(number, Verb::Delete, ROW_ID));
        }

        let sizes: Vec<usize> =
            (0..log.blocks()).map(|block| log.marks(block).unwrap().len()).collect();
        assert_eq!(sizes.iter().sum::<usize>(), 1000);
        assert!(sizes.iter().all(|size| *size as u64 <= BLOCK_BYTES), "{sizes:?}");
        assert!(log.numbers(1).is_empty());
    }
}
