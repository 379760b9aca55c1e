//! Merges pages of rows from several change tables into change events, in transaction log order.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use crate::offset::RowKey;
use crate::offset::operation::{AFTER, BEFORE, DELETE, INSERT};
use crate::schema::ChangeRow;

/// The number of rows to keep buffered for each change table. An update takes two rows, and a third
/// shows whether the transaction ends there.
const LOOKAHEAD: usize = 3;

/// An insert, an update or a delete.
#[derive(Debug)]
pub(crate) struct Event {
    /// The index of the event's table.
    pub(crate) table: usize,
    pub(crate) before: Option<ChangeRow>,
    pub(crate) after: Option<ChangeRow>,
    /// The sort key of the last change table row that belongs to this event.
    pub(crate) key: RowKey,
    /// Whether the event ends its transaction.
    pub(crate) is_last: bool,
}

#[derive(Default)]
struct Queue {
    rows: VecDeque<ChangeRow>,
    is_complete: bool,
}

/// Merges the rows of several change tables into log order, for one range of whole transactions.
pub(crate) struct Merge {
    queues: Vec<Queue>,
    /// A min-heap with the sort key of each table's next buffered row, and that table's index.
    heads: BinaryHeap<Reverse<(RowKey, usize)>>,
    /// The indexes of the change tables whose buffers are low, so that another page of rows must be
    /// fetched.
    starved: Vec<usize>,
    joins: bool,
}

impl Merge {
    /// Creates a merge of `tables` change tables. If `joins` is true, a delete and an insert from
    /// the same log record are combined into one update (rule R2).
    pub(crate) fn new(tables: usize, joins: bool) -> Self {
        let queues = (0..tables).map(|_| Queue::default()).collect();
        Self { queues, heads: BinaryHeap::new(), starved: (0..tables).rev().collect(), joins }
    }

    /// Returns the index of a change table whose next page of rows must be fetched before merging
    /// can continue.
    pub(crate) fn starved(&self) -> Option<usize> {
        self.starved.last().copied()
    }

    /// Adds a page of the table that [`Self::starved`] returned.
    pub(crate) fn add(&mut self, rows: Vec<ChangeRow>, is_last: bool) {
        let Some(table) = self.starved.pop() else { return };
        let queue = &mut self.queues[table];
        if queue.rows.is_empty() {
            self.heads.extend(rows.first().map(|row| Reverse((row.key, table))));
        }
        queue.rows.extend(rows);
        queue.is_complete = is_last;
        self.starved.extend((!is_last && queue.rows.len() < LOOKAHEAD).then_some(table));
    }

    /// Returns the next change event. Returns `None` if another page must be added first, or if all
    /// rows are consumed.
    ///
    /// # Errors
    /// Returns the table's index and the row's key if a row has an unknown operation, or if an
    /// update lacks one of its two rows.
    pub(crate) fn next(&mut self) -> Result<Option<Event>, (usize, RowKey)> {
        let head = if self.starved.is_empty() { self.heads.pop() } else { None };
        let Some(Reverse((first, table))) = head else { return Ok(None) };
        let queue = &mut self.queues[table];
        let other_head = self.heads.peek().map(|Reverse((key, _))| *key);
        let row = queue.rows.pop_front();
        let second = queue.rows.front().map(|row| row.key).filter(|key| key.lsn == first.lsn);
        // A row of another table between the two would be lost by a restart after the second.
        let is_joined = |second: RowKey| {
            self.joins
                && second.seqval == first.seqval
                && other_head.is_none_or(|other| other > second)
        };
        let (before, after) = match (first.operation, second) {
            (BEFORE, Some(next)) if next.operation == AFTER => (row, queue.rows.pop_front()),
            (DELETE, Some(next)) if next.operation == INSERT && is_joined(next) => {
                (row, queue.rows.pop_front())
            }
            (DELETE, _) => (row, None),
            (INSERT, _) => (None, row),
            _ => return Err((table, first)),
        };
        self.heads.extend(queue.rows.front().map(|row| Reverse((row.key, table))));
        self.starved.extend((!queue.is_complete && queue.rows.len() < LOOKAHEAD).then_some(table));
        let key = after.as_ref().map_or(first, |row| row.key);
        let is_last = self.heads.peek().is_none_or(|Reverse((next, _))| next.lsn != key.lsn);
        Ok(Some(Event { table, before, after, key, is_last }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offset::Lsn;

    /// Merges test change tables, given as lists of (command id, operation), with one row per page.
    /// All rows have the same `__$seqval`.
    fn events(tables: &[&[(i32, i32)]]) -> Result<String, i32> {
        let mut pages: Vec<_> = tables.iter().map(|table| table.iter()).collect();
        let mut merge = Merge::new(tables.len(), true);
        let mut found = String::new();
        loop {
            if let Some(table) = merge.starved() {
                let row = pages[table].next().map(|&(command, operation)| {
                    let lsn = Lsn::ZERO;
                    let command = Some(command);
                    let key = RowKey { lsn, command, seqval: lsn, instance: 0, operation };
                    ChangeRow { key, mask: Vec::new(), values: Vec::new() }
                });
                let is_last = row.is_none();
                merge.add(Vec::from_iter(row), is_last);
                continue;
            }

            let Some(event) = merge.next().map_err(|(_, key)| key.operation)? else {
                return Ok(found);
            };

            found.push(match (event.before, event.after) {
                (Some(_), Some(_)) => 'u',
                (Some(_), None) => 'd',
                _ => 'c',
            });
            found.extend(event.is_last.then_some('.'));
        }
    }

    #[test]
    fn halves_are_joined_only_if_they_are_neighbours() {
        let halves = [(1, DELETE), (3, INSERT)];
        assert_eq!(events(&[&halves, &[(4, BEFORE), (4, AFTER)]]).unwrap(), "uu.");
        assert_eq!(events(&[&halves, &[(2, INSERT)]]).unwrap(), "dcc.");
    }

    #[test]
    fn half_of_an_update_is_an_error() {
        assert_eq!(events(&[&[(1, BEFORE), (2, INSERT)]]), Err(BEFORE));
        assert_eq!(events(&[&[(1, AFTER)]]), Err(AFTER));
    }
}
