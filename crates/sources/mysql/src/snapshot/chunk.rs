//! Merges the rows of a snapshot chunk with concurrent binlog changes, and tracks the key range
//! that the snapshot has covered. Does no I/O.

use bytes::Bytes;
use highwater_database::mysql::reader::Parsed;

use super::KeyOrdering;
use super::boundary::Boundary;
use super::query::selected_row;
use crate::binlog::rows::Field;
use crate::changes::{OwnedRow, Window, key_of, sort_key};
use crate::schema::{Definition, Layout};
use crate::tracking::{Job, Reach};

/// The size in bytes after which a chunk takes no more rows.
pub(super) const MAX_CHUNK_BYTES: usize = 16 << 20;

/// The form in which a chunk holds a row of its query.
pub(super) trait FetchedRow: Default + Send + 'static {
    fn of(layout: &Layout, encoded: &Bytes) -> Parsed<Self>;

    /// Returns the approximate size in memory.
    fn size(&self) -> usize;
}

impl FetchedRow for OwnedRow {
    fn of(layout: &Layout, encoded: &Bytes) -> Parsed<Self> {
        selected_row(layout, encoded)
    }

    fn size(&self) -> usize {
        self.iter().map(Field::size).sum()
    }
}

/// The rows of one query or of consecutive queries, in key order.
#[derive(Default)]
pub(super) struct Fetched<R> {
    pub(super) rows: Vec<R>,
    pub(super) bytes: usize,
    /// The key of the last row. `None` if there is no row, or its key cannot be decoded.
    pub(super) last: Option<Boundary>,
    /// Whether the query reached the end of the table.
    pub(super) is_last: bool,
}

/// One chunk of a table's rows, brought up to date with the changes streamed while the chunk was
/// read.
pub(super) struct Chunk {
    pub(super) rows: Vec<OwnedRow>,
    /// The frontier: the key after which the next chunk begins.
    pub(super) frontier: Option<Vec<String>>,
    /// The stored bytes of the text columns of `frontier`.
    pub(super) frontier_bytes: Vec<String>,
    /// The range of keys whose streamed changes are delivered after this chunk is written.
    pub(super) reach: Reach,
    pub(super) is_last: bool,
}

/// Returns true if binlog changes can be skipped for the rows that the snapshot `job` has not read
/// yet. This requires an unfiltered snapshot, and keys that the connector can compare.
pub(super) fn is_exact(job: &Job, definition: &Definition) -> bool {
    job.cursor.reach != Reach::All
        && KeyOrdering::of(definition) == KeyOrdering::Known
        && job.condition.is_none()
}

impl<R> Fetched<R> {
    /// Appends `next`, the rows of the following chunk.
    pub(super) fn append(&mut self, mut next: Self) {
        if !next.rows.is_empty() {
            self.last = next.last;
        }
        self.rows.append(&mut next.rows);
        (self.bytes, self.is_last) = (self.bytes + next.bytes, next.is_last);
    }

    /// Returns the row limit for the next snapshot chunk. The limit is the number of rows that fill
    /// half of `MAX_CHUNK_BYTES`, at this chunk's average row size.
    pub(super) fn next_limit(&self) -> usize {
        let row_bytes = (self.bytes / self.rows.len().max(1)).max(1);
        (MAX_CHUNK_BYTES / 2 / row_bytes).max(1)
    }

    /// Returns false if the snapshot would make no progress, because the next chunk would start at
    /// the same key, `after`, as this one.
    pub(super) fn advances(&self, after: Option<&Boundary>) -> bool {
        if self.last.is_none() { self.is_last } else { self.last.as_ref() != after }
    }
}

impl Fetched<OwnedRow> {
    /// Applies the binlog changes that were buffered during the query to these rows. Returns `None`
    /// if this is the table's first chunk and all its rows were deleted. It must then be read
    /// again.
    pub(super) fn merge(self, window: Window, layout: &Layout, job: &Job) -> Option<Chunk> {
        let definition = &layout.definition;
        let is_last = self.is_last;
        let frontier = last_key(layout, &self.rows);
        // The bytes exist only for a key with text. Such a key is not compared here, so its frontier remains
        // the last fetched key, to which the bytes belong.
        let frontier_bytes = self.last.map(|last| last.bytes).unwrap_or_default();
        let [after, last] = [&job.cursor.frontier, &frontier]
            .map(|key| key.as_deref().map(|key| sort_key(definition, key)));
        let in_range = |key: &[String]| {
            let key = Some(sort_key(definition, key));
            key > after && (is_last || key <= last)
        };

        let is_exact = is_exact(job, definition);
        let rows = window.apply(layout, self.rows, is_exact.then_some(&in_range));
        let frontier = match is_exact {
            true => last_key(layout, &rows).or_else(|| job.cursor.frontier.clone()),
            false => frontier.clone(),
        };
        // The reach never shrinks.
        let reach = match (&job.cursor.reach, &frontier) {
            _ if is_last || !is_exact => Reach::All,
            (Reach::UpTo(old), Some(new))
                if sort_key(definition, old) > sort_key(definition, new) =>
            {
                job.cursor.reach.clone()
            }
            (_, new) => Reach::UpTo(new.clone()?),
        };
        Some(Chunk { rows, frontier, frontier_bytes, reach, is_last })
    }
}

fn last_key(layout: &Layout, rows: &[OwnedRow]) -> Option<Vec<String>> {
    key_of(layout, rows.last()?)
}
