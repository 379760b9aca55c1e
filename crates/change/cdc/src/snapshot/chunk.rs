//! A chunk of rows, and the steps in which it is delivered.

use std::ops::ControlFlow;
use std::sync::Arc;

use super::Progress;
use crate::change::SnapshotMark;

/// The size limit of a snapshot chunk, in bytes. A chunk that reaches it accepts no more rows.
const MAX_BYTES: usize = 16 << 20;

/// A batch of consecutive rows that a snapshot read from one table.
///
/// `R` is the row type and `P` is the log position type. `C` is the source-specific data needed to
/// deliver the rows.
#[derive(Debug)]
pub struct Chunk<P, C, R> {
    /// The table's name.
    pub table: String,
    /// The log position as of which the rows were read. They reflect every commit before this
    /// position, and none at or after it.
    pub until: P,
    /// Source-specific data, such as the table's version.
    pub context: C,
    /// The names of the columns by which the rows are sorted. It is empty if they are sorted by the
    /// database's row id.
    pub order: Vec<String>,
    /// The sort key of the row after which the chunk starts. `None` for the table's first chunk.
    pub after: Option<Vec<String>>,
    /// The SQL condition that rows must meet.
    pub condition: Option<String>,
    /// Whether the table ends with this chunk.
    pub is_last: bool,
    /// The rows, each with its sort key. After a restart, the snapshot resumes after the sort key
    /// of the last delivered row.
    pub(super) rows: Vec<(R, Vec<String>)>,
    pub(super) max_rows: usize,
    pub(super) bytes: usize,
}

/// Distinguishes the records that mark the beginning and the end of a table's snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotEdge {
    /// The record before a table's snapshot rows. It tells consumers to discard the rows that they
    /// already have of the table.
    Begin,
    /// The record after a table's last snapshot row.
    End,
}

/// An instruction to the source while it delivers a snapshot chunk: write a row, or update the
/// snapshot progress.
#[derive(Debug)]
pub enum Step<R> {
    /// Replace the snapshot progress with this value. If the second field is set, also write that
    /// snapshot begin or end record with the given record index.
    Advance(Progress, Option<(SnapshotEdge, u64)>),
    /// Write a snapshot row. The fields are the row, its record index, its `source.snapshot` value
    /// and the snapshot progress after it.
    Row(R, u64, SnapshotMark, RowProgress),
}

/// The snapshot progress after one row. The full [`Progress`] is built on demand, because only a
/// few rows' positions are ever stored.
#[derive(Debug)]
pub struct RowProgress {
    /// The snapshot progress before this chunk's rows, the table's name, and the names of its sort
    /// columns.
    chunk: Arc<(Progress, String, Vec<String>)>,
    /// The row's sort key.
    frontier: Vec<String>,
    /// The number of snapshot records up to and including this row.
    records: u64,
}

impl RowProgress {
    /// Builds the full snapshot progress as of this row.
    pub fn get(&self) -> Progress {
        let (before, table, order) = &*self.chunk;
        let mut progress = before.clone();
        // `rule!` runs the code before `=>`. The code after it is a deliberate fault for mutation tests.
        rule!("snapshot.frontier", progress.reach(table, order, &self.frontier) => ());
        progress.records = self.records;
        progress
    }
}

impl<P, C, R> Chunk<P, C, R> {
    /// Adds a row of about `bytes` bytes, whose sort key is `frontier`. If the chunk is already
    /// full, rejects the row with `Break` and clears `is_last`.
    pub fn push(&mut self, row: R, frontier: Vec<String>, bytes: usize) -> ControlFlow<()> {
        if self.rows.len() >= self.max_rows || self.bytes >= MAX_BYTES {
            self.is_last = false;
            return ControlFlow::Break(());
        }
        self.bytes += bytes;
        self.rows.push((row, frontier));
        ControlFlow::Continue(())
    }

    /// Returns the most rows that the chunk accepts.
    pub const fn max_rows(&self) -> usize {
        self.max_rows
    }

    /// Returns the number of rows.
    pub const fn row_count(&self) -> usize {
        self.rows.len()
    }

    /// Updates `progress` to record that all rows of this chunk were delivered.
    pub fn advance(&self, progress: &mut Progress) {
        match self.rows.last() {
            Some((_, frontier)) if !self.is_last => {
                progress.reach(&self.table, &self.order, frontier)
            }
            _ => progress.finish(&self.table),
        }
    }

    /// Takes the rows out of the chunk, and returns the steps that the source must perform to
    /// deliver them.
    ///
    /// `progress` is the snapshot progress before this chunk. `ends_snapshot` is true if no table
    /// is left to read afterwards.
    pub fn steps(
        &mut self,
        mut progress: Progress,
        ends_snapshot: bool,
    ) -> impl Iterator<Item = Step<R>> + use<P, C, R> {
        // Marks tell a consumer that these are all rows, so a filtered snapshot has none (rule R2).
        // A baseline has only the configured condition, and its consumers have no other rows.
        let is_baseline = progress.is_baseline();
        let has_marks = self.condition.is_none() || is_baseline;
        // A mark takes a record index even if it is not written.
        let mark_step = |progress: &mut Progress, edge| {
            progress.records += 1;
            Step::Advance(progress.clone(), has_marks.then_some((edge, progress.records - 1)))
        };

        let begin = if self.after.is_none() {
            progress.reach(&self.table, &self.order, &[]);
            Some(mark_step(&mut progress, SnapshotEdge::Begin))
        } else {
            None
        };

        // Each row's progress is derived from the progress before the chunk's rows.
        let chunk = Arc::new((progress.clone(), self.table.clone(), self.order.clone()));
        let first_index = progress.records;
        let is_scoped = progress.is_scoped();
        let is_new = progress.is_untouched();

        self.advance(&mut progress);
        progress.records += self.rows.len() as u64;
        let index_after_rows = progress.records;
        let end = if self.is_last {
            mark_step(&mut progress, SnapshotEdge::End)
        } else {
            Step::Advance(progress, None)
        };

        let rows = (first_index..).zip(std::mem::take(&mut self.rows));
        let rows = rows.map(move |(index, (row, frontier))| {
            let records = index + 1;
            let mark = if is_baseline {
                SnapshotMark::Baseline
            } else if is_scoped {
                SnapshotMark::Incremental
            } else if ends_snapshot && records == index_after_rows {
                SnapshotMark::Last
            } else if is_new && index == first_index {
                SnapshotMark::First
            } else {
                SnapshotMark::True
            };
            Step::Row(
                row,
                index,
                mark,
                RowProgress { chunk: Arc::clone(&chunk), frontier, records },
            )
        });
        begin.into_iter().chain(rows).chain([end])
    }
}
