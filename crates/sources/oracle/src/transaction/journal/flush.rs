//! Splits the changes of an open transaction that are not yet in the journal topic into
//! size-limited records (chunks).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::payload::Payload;
use super::record::{ChunkHead, ChunkKey, JournalRecord};
use super::{JournalSettings, Journaled};
use crate::transaction::entry::Entry;
use crate::transaction::spill::frame::Frame;
use crate::transaction::spill::log::Frames;
use crate::{OracleError, RedoPoint, TableName};

/// Iterator over a transaction's new chunk records, oldest first. It holds one chunk in memory at a
/// time.
#[derive(Debug)]
pub struct ChunkRecords<'a> {
    settings: &'a JournalSettings,
    generation: u64,
    journaled: &'a mut Journaled,
    entry: &'a Entry,
    frames: Frames<'a>,
    /// A change or undo row that did not fit into the previous chunk and begins the next one.
    next: Option<Frame>,
    /// The table versions that the written changes refer to.
    versions: BTreeSet<(Arc<TableName>, u32)>,
    /// The redo position of the first row of each journal chunk returned so far.
    firsts: Vec<RedoPoint>,
}

impl<'a> ChunkRecords<'a> {
    pub(super) const fn new(
        settings: &'a JournalSettings,
        generation: u64,
        journaled: &'a mut Journaled,
        entry: &'a Entry,
        frames: Frames<'a>,
    ) -> Self {
        Self {
            settings,
            generation,
            journaled,
            entry,
            frames,
            next: None,
            versions: BTreeSet::new(),
            firsts: Vec::new(),
        }
    }

    /// Returns the table versions that the changes written since the last call refer to. The caller
    /// must store these versions, because restoring the journal chunk after a restart needs them.
    pub(crate) fn take_versions(&mut self) -> BTreeSet<(Arc<TableName>, u32)> {
        std::mem::take(&mut self.versions)
    }

    /// Returns the redo position of the first row of each journal chunk that the iterator produced.
    pub(crate) fn into_firsts(self) -> Vec<RedoPoint> {
        self.firsts
    }

    fn gather(&mut self) -> Result<Payload, OracleError> {
        let mut payload = Payload::default();
        while let Some(frame) = self.next_frame()? {
            if !payload.push(&frame, self.settings.chunk_bytes) {
                self.next = Some(frame);
                break;
            }
            if let Frame::Change(change) = frame {
                self.versions.insert((change.table, change.table_version));
            }
        }
        Ok(payload)
    }

    fn next_frame(&mut self) -> Result<Option<Frame>, OracleError> {
        match self.next.take() {
            Some(frame) => Ok(Some(frame)),
            None => self.frames.next().transpose(),
        }
    }

    fn record(&mut self, payload: Payload) -> Option<JournalRecord> {
        let (first, last) = payload.span()?;
        let (events, undos) = payload.counts();
        let number = self.journaled.chunks.len() as u32;
        let head = ChunkHead {
            first,
            last,
            after: (number > 0).then_some(self.journaled.last),
            events,
            undos,
            first_captured: self.entry.first(),
            start: self.entry.start().cloned(),
        };
        let key = ChunkKey {
            server: self.settings.server.clone(),
            transaction: self.entry.key(),
            number,
            generation: self.generation,
        };
        self.journaled.chunks.push(self.generation);
        self.journaled.last = last;
        self.firsts.push(first);
        let value = head.encode(&payload.into_bytes());
        Some(JournalRecord { key: key.encode(), value: Some(value) })
    }
}

impl Iterator for ChunkRecords<'_> {
    type Item = Result<JournalRecord, OracleError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.gather() {
            Ok(payload) => self.record(payload).map(Ok),
            Err(error) => Some(Err(error)),
        }
    }
}
