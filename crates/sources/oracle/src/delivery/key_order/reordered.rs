//! Returns the changes of a transaction in a planned order.

use std::collections::HashMap;
use std::io;

use super::schedule::{Part, Step};
use crate::statement::{Quoting, RowStatement, read_row};
use crate::transaction::allowance::{Allowance, ScratchFile};
use crate::transaction::spill::frame::{Frame, TableDictionary, encode_change};
use crate::transaction::spill::reader::damaged;
use crate::{Change, Changes, OracleError, Verb};

/// Size in bytes above which the waiting changes are moved to a file.
const MEMORY_BYTES: usize = if cfg!(test) { 300 } else { 1 << 20 };

const FILE_DESCRIPTION: &str = "the temporary file of changes that wait for their keys";

pub(super) struct Reordered {
    changes: Changes,
    /// Number of changes read from `changes`.
    read: u32,
    steps: std::vec::IntoIter<Step>,
    waiting: WaitingChanges,
    quoting: Quoting,
    /// Keeps the memory reserved until the transaction is delivered.
    _allowance: Allowance,
}

impl Reordered {
    pub(super) fn new(
        changes: Changes,
        steps: Vec<Step>,
        quoting: Quoting,
        allowance: Allowance,
    ) -> Self {
        let waiting = WaitingChanges {
            file: allowance.file(),
            written: 0,
            memory: Vec::new(),
            tables: TableDictionary::default(),
            frames: HashMap::new(),
        };
        Self { changes, read: 0, steps: steps.into_iter(), waiting, quoting, _allowance: allowance }
    }

    fn take(&mut self, Step { index, part }: Step) -> Result<Change, OracleError> {
        let mut change = self.fetch(index)?;
        if part == Part::Whole {
            return Ok(change);
        }
        if part == Part::Delete {
            // Keep the update, because its insert half follows in a later step.
            self.waiting.put(index, &change)?;
            change.lobs.clear();
        }
        let row = read_row(&change.sql, self.quoting)
            .map_err(|error| damaged(FILE_DESCRIPTION, error))?;
        let half = half_of(row, part);
        let verb = half.verb;
        let sql = half.to_sql().into();
        Ok(Change { verb, sql, ..change })
    }

    /// Returns the change with this index in redo order. Changes that are read on the way wait.
    fn fetch(&mut self, index: u32) -> Result<Change, OracleError> {
        while self.read <= index {
            let change = self
                .changes
                .next()
                .ok_or_else(|| damaged(FILE_DESCRIPTION, "a change is missing"))??;
            self.read += 1;
            if self.read > index {
                return Ok(change);
            }
            self.waiting.put(self.read - 1, &change)?;
        }
        self.waiting.take(index).map_err(|error| damaged(FILE_DESCRIPTION, error))
    }
}

/// Returns the delete of an update's old row, or the insert of its new row.
fn half_of(mut row: RowStatement<'_>, part: Part) -> RowStatement<'_> {
    if part == Part::Delete {
        return RowStatement { verb: Verb::Delete, after: Vec::new(), ..row };
    }

    // The new row has the columns of SET, and the old values of all other columns.
    let mut unchanged = std::mem::take(&mut row.before);
    unchanged.retain(|(name, _)| row.after.iter().all(|(set, _)| set != name));
    row.after.append(&mut unchanged);
    RowStatement { verb: Verb::Insert, ..row }
}

impl Iterator for Reordered {
    type Item = Result<Change, OracleError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.steps.next() {
            Some(step) => Some(self.take(step)),
            None => self.changes.next(),
        }
    }
}

/// The changes that were read but not yet returned, as frames. The oldest are in an unnamed file.
struct WaitingChanges {
    file: ScratchFile,
    /// Number of bytes in `file`. The offsets of the frames in `memory` continue from there.
    written: u64,
    memory: Vec<u8>,
    tables: TableDictionary,
    /// The offset and length of each change's frame, by the change's index.
    frames: HashMap<u32, (u64, usize)>,
}

impl WaitingChanges {
    fn put(&mut self, index: u32, change: &Change) -> Result<(), OracleError> {
        if self.frames.is_empty() {
            self.written = 0;
            self.memory.clear();
        }
        let start = self.memory.len();
        encode_change(change, &mut self.tables, &mut self.memory);
        self.frames.insert(index, (self.written + start as u64, self.memory.len() - start));
        if self.memory.len() > MEMORY_BYTES {
            self.file.write_at(&self.memory, self.written)?;
            self.written += self.memory.len() as u64;
            self.memory.clear();
        }
        Ok(())
    }

    fn take(&mut self, index: u32) -> io::Result<Change> {
        let (offset, length) = self.frames.remove(&index).ok_or(io::ErrorKind::NotFound)?;
        let mut frame = vec![0; length];
        if offset < self.written {
            self.file.read_at(&mut frame, offset)?;
        } else {
            frame.copy_from_slice(&self.memory[(offset - self.written) as usize..][..length]);
        }
        match Frame::decode(&mut &frame[..], &self.tables).map_err(io::Error::other)? {
            Frame::Change(change) => Ok(change),
            Frame::Undo(_) => Err(io::ErrorKind::InvalidData.into()),
        }
    }
}
