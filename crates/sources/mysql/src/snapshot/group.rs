//! Chooses the small tables whose first snapshots are read together, and limits their rows. No I/O.
//!
//! A *group* is a run of tables in the snapshot queue whose queries share one request. Any other
//! table is read *alone*, in chunks. A *job* is the pending snapshot of one table.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::chunk::MAX_CHUNK_BYTES;
use super::direct::{MIN_BYTES as MIN_DIRECT_COPY_BYTES, ROW_OVERHEAD};
use crate::name::TableName;
use crate::source::Context;
use crate::tracking::{Job, Reach, unread_parents};

/// The fewest tables for which a group saves round trips.
const MIN_TABLES: usize = 3;

const MAX_TABLES: usize = 64;

/// A table with this many rows is not small. Its rows are discarded, and it is read again alone.
const MAX_TABLE_ROWS: usize = 1024;

/// Returns true for a first snapshot of a whole table, of which consumers have no row yet.
pub(super) fn may_join(cx: &Context, job: &Job) -> bool {
    let is_whole_table = job.condition.is_none();
    let has_begun = job.cursor.began.is_some();
    // Consumers may still have the rows of an earlier table of this name.
    let is_name_reused = job.cursor.is_returning;
    // `reach` has the keys whose changes are delivered. On per-table topics, it has any before the first
    // row only after an interruption.
    let is_interrupted = cx.shared().is_per_table && job.cursor.reach != Reach::Nothing;

    job.is_first && is_whole_table && !has_begun && !is_name_reused && !is_interrupted
}

/// Returns the tables of `queue`, up to the first that must be read alone. Each table follows its
/// parents. The result is empty if there are too few tables.
pub(super) fn candidates<'a>(
    cx: &Context,
    queue: impl Iterator<Item = (&'a TableName, &'a Job)>,
    alone: &BTreeSet<TableName>,
) -> Vec<TableName> {
    let mut names: Vec<TableName> = Vec::new();
    for (name, job) in queue {
        // A table waits for the tables to which its foreign keys refer, and does not end the group.
        if !unread_parents(cx, name).all(|parent| names.contains(parent)) {
            continue;
        }
        if names.len() == MAX_TABLES || alone.contains(name) || !may_join(cx, job) {
            break;
        }
        names.push(name.clone());
    }

    if names.len() < MIN_TABLES {
        names.clear();
    }
    names
}

/// The encoded rows of one table.
#[derive(Clone, Default)]
struct TableRows {
    /// Empty once the table has turned out to be large.
    rows: Vec<Bytes>,
    bytes: usize,
    is_large: bool,
}

/// Collects the results of a group's queries, and finds the tables that are not small.
pub(super) struct GroupRows {
    tables: Vec<TableRows>,
    /// The `LIMIT` of each query.
    pub(super) row_limit: usize,
    /// The size of all received rows, including those that were discarded.
    received_bytes: usize,
    /// The index of the newest row's table.
    pub(super) current: usize,
}

impl GroupRows {
    pub(super) fn new(tables: usize, chunk_rows: usize) -> Self {
        Self {
            tables: vec![TableRows::default(); tables],
            row_limit: chunk_rows.min(MAX_TABLE_ROWS),
            received_bytes: 0,
            current: 0,
        }
    }

    /// Adds a row of the table with this index. Breaks once the group has exceeded a chunk's size.
    pub(super) fn add(&mut self, index: usize, row: Bytes) -> ControlFlow<()> {
        let Some(table) = self.tables.get_mut(index) else { return ControlFlow::Break(()) };
        let bytes = ROW_OVERHEAD + row.len();
        self.current = index;
        self.received_bytes += bytes;

        table.bytes += bytes;
        table.rows.push(row);
        // A direct copy bypasses the trail. Only a table that is read alone can get one.
        // A result that reaches the query's `LIMIT` may be incomplete.
        table.is_large |=
            table.bytes >= MIN_DIRECT_COPY_BYTES || table.rows.len() >= self.row_limit;
        if table.is_large {
            table.rows.clear();
        }

        if self.received_bytes > MAX_CHUNK_BYTES {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    /// Returns the rows of the first `completed` tables, whose queries have ended, with `None` for
    /// each large one.
    ///
    /// One more `None` follows if a query did not end, so that its table is read alone. The tables
    /// after it have no item, and can join another group.
    pub(super) fn finish(self, completed: usize) -> Vec<Option<Vec<Bytes>>> {
        let tables = self.tables.into_iter().take(completed + 1).enumerate();
        tables
            .map(|(index, table)| (index < completed && !table.is_large).then_some(table.rows))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(bytes: usize) -> Bytes {
        Bytes::from(vec![0; bytes])
    }

    fn row_counts(rows: GroupRows, completed: usize) -> Vec<Option<usize>> {
        rows.finish(completed).into_iter().map(|rows| rows.map(|rows| rows.len())).collect()
    }

    #[test]
    fn a_table_that_reaches_a_limit_of_rows_or_bytes_is_not_small() {
        let mut rows = GroupRows::new(5, 3);
        for (index, bytes) in
            [(0, 1), (0, 1), (1, 1), (1, 1), (1, 1), (1, 1), (2, MIN_DIRECT_COPY_BYTES), (4, 1)]
        {
            assert!(rows.add(index, row(bytes)).is_continue());
        }
        assert_eq!(row_counts(rows, 5), [Some(2), None, None, Some(0), Some(1)]);
    }

    #[test]
    fn a_table_whose_query_did_not_complete_has_no_result() {
        let mut rows = GroupRows::new(4, 10);
        assert!(rows.add(0, row(1)).is_continue());
        assert!(rows.add(1, row(1)).is_continue());
        assert_eq!(row_counts(rows, 1), [Some(1), None]);
    }

    #[test]
    fn discarded_rows_count_towards_the_size_of_a_group() {
        let mut rows = GroupRows::new(3, 10);
        assert!(rows.add(0, row(MAX_CHUNK_BYTES / 2)).is_continue());
        assert!(rows.add(1, row(MAX_CHUNK_BYTES / 2)).is_break());
        assert_eq!(rows.current, 1);
    }
}
