//! The part of a table that a snapshot chunk covers.

use crate::engine::snapshot_reader::Chunk;

/// The place of a delivered chunk in the read of its table.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct ChunkSpan<'a> {
    pub(super) table: &'a str,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    /// Whether a request or a setting restricts the rows.
    pub(super) has_condition: bool,
}

impl<'a> ChunkSpan<'a> {
    pub(in crate::engine) fn of(chunk: &'a Chunk) -> Self {
        Self {
            table: &chunk.table,
            is_first: chunk.after.is_none(),
            is_last: chunk.is_last,
            has_condition: chunk.condition.is_some(),
        }
    }

    /// Returns true if every row up to this chunk's end has been read again. `has_begun` is the
    /// result for the previous chunk, or false if the table has changed since.
    pub(super) const fn continues_whole_read(self, has_begun: bool) -> bool {
        !self.has_condition && (has_begun || self.is_first)
    }
}
