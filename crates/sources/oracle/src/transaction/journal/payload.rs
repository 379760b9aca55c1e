//! The binary payload of a journal record. It contains encoded changes and undo rows together with
//! their table names, so that each record can be decoded on its own.

use super::record::{ChunkHead, ChunkKey, damaged};
use crate::transaction::spill::frame::{Frame, TableDictionary};
use crate::{OracleError, RedoPoint};

/// The payload of a journal chunk while its frames (changes and undo rows) are being collected.
#[derive(Debug, Default)]
pub(crate) struct Payload {
    tables: TableDictionary,
    frames: Vec<u8>,
    span: Option<(RedoPoint, RedoPoint)>,
    events: u64,
    undos: u64,
}

impl Payload {
    /// Returns the redo positions at which the chunk's first change or undo row starts and its last
    /// one ends.
    pub(crate) const fn span(&self) -> Option<(RedoPoint, RedoPoint)> {
        self.span
    }

    /// Returns the numbers of changes and undos.
    pub(crate) const fn counts(&self) -> (u64, u64) {
        (self.events, self.undos)
    }

    /// Adds a frame (a change or undo row) to the chunk, and returns true if the frame was
    /// accepted.
    ///
    /// All frames of a chunk must belong to one redo thread. Only a chunk with a single frame may
    /// exceed `limit` bytes.
    pub(crate) fn push(&mut self, frame: &Frame, limit: usize) -> bool {
        let length = self.frames.len();
        let at = begin(frame);
        let first = self.span.map_or(at, |(first, _)| first);
        if first.thread != at.thread {
            return false;
        }

        frame.encode(&mut self.tables, &mut self.frames);
        if length > 0 && self.frames.len() > limit {
            self.frames.truncate(length);
            return false;
        }

        self.span = Some((first, end(frame)));
        match frame {
            Frame::Change(_) => self.events += 1,
            Frame::Undo(_) => self.undos += 1,
        }
        true
    }

    /// Serializes the table dictionary and the frames.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64 + self.frames.len());
        self.tables.encode(&mut bytes);
        bytes.extend(self.frames);
        bytes
    }
}

/// Decodes the changes and undo rows of a journal chunk.
pub(crate) fn frames(
    key: &ChunkKey,
    head: &ChunkHead,
    mut payload: &[u8],
) -> Result<Vec<Frame>, OracleError> {
    let bytes = &mut payload;
    let tables = TableDictionary::decode(bytes).map_err(|error| damaged(key, &error))?;
    let mut frames = Vec::new();
    let mut counts = (0, 0);
    while !bytes.is_empty() {
        let frame = Frame::decode(bytes, &tables).map_err(|error| damaged(key, &error))?;
        match frame {
            Frame::Change(_) => counts.0 += 1,
            Frame::Undo(_) => counts.1 += 1,
        }
        frames.push(frame);
    }

    let (events, undos) = counts;
    if counts != (head.events, head.undos) {
        let of_events = head.events;
        let of_undos = head.undos;
        let why = format!(
            "the chunk contains {events} changes and {undos} undos, but declares {of_events} and {of_undos}"
        );
        return Err(damaged(key, &why));
    }
    Ok(frames)
}

/// Returns the redo position at which a change or undo row starts.
pub(crate) const fn begin(frame: &Frame) -> RedoPoint {
    match frame {
        Frame::Change(change) => change.at,
        Frame::Undo(undo) => undo.at,
    }
}

/// Returns the redo position at which a change or undo row ends, including the pieces of its large
/// objects.
pub(crate) fn end(frame: &Frame) -> RedoPoint {
    match frame {
        Frame::Change(change) => change.last(),
        Frame::Undo(undo) => undo.at,
    }
}
