//! Remembers the fresh reads: the snapshots at whose start the receiver had no rows of the table. No I/O.
//!
//! A snapshot's rows lie between a begin mark and an end mark in the trail. In a fresh read, a row that
//! fails `where` cannot be at the receiver, so it needs neither a delete nor a warning. The offsets of
//! the marks are stored, because a restarted task may resume after the begin mark.

use std::collections::BTreeSet;

use highwater_connector::LogRecord;
use serde::{Deserialize, Serialize};

/// The most snapshots that are stored. Forgetting one only causes a needless warning.
const MAX_READS: usize = 64;

/// The offsets of one snapshot's marks. Its JSON is a stored format.
#[derive(Serialize, Deserialize)]
struct FreshRead {
    trail: String,
    /// The name of this field tells these entries from the other stored ones.
    read_table: String,
    begin: i64,
    end: Option<i64>,
}

impl FreshRead {
    fn is_of(&self, record: &LogRecord, table: &str) -> bool {
        self.read_table == table && self.trail.as_str() == &*record.from.topic
    }

    fn covers(&self, record: &LogRecord, table: &str) -> bool {
        self.is_of(record, table)
            && self.begin < record.offset
            && self.end.is_none_or(|end| record.offset < end)
    }
}

/// The latest fresh read of each table, oldest first.
#[derive(Default)]
pub(in crate::encode) struct FreshReads(Vec<FreshRead>);

impl FreshReads {
    /// Restores the fresh reads from a sink's stored JSON entries, and ignores other kinds of entry.
    pub(in crate::encode) fn recall(stored: &BTreeSet<String>) -> Self {
        let mut reads: Vec<FreshRead> =
            stored.iter().filter_map(|json| serde_json::from_str(json).ok()).collect();
        reads.sort_by_key(|read| read.begin);
        Self(reads)
    }

    pub(in crate::encode) fn stored(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|read| serde_json::to_string(read).ok())
    }

    /// Notes a begin mark. Returns true if the stored form has changed.
    pub(in crate::encode) fn begin(
        &mut self,
        mark: &LogRecord,
        table: &str,
        is_fresh: bool,
    ) -> bool {
        // A restart can repeat the mark.
        if self.0.iter().any(|read| read.is_of(mark, table) && read.begin == mark.offset) {
            return false;
        }

        // Any new snapshot replaces the earlier read, which has no end mark if it was cancelled.
        let count = self.0.len();
        self.0.retain(|read| !read.is_of(mark, table));
        if !is_fresh {
            return self.0.len() != count;
        }

        if self.0.len() >= MAX_READS {
            self.0.remove(0);
        }
        self.0.push(FreshRead {
            trail: mark.from.topic.to_string(),
            read_table: table.to_owned(),
            begin: mark.offset,
            end: None,
        });
        true
    }

    /// Notes an end mark. Returns true if the stored form has changed.
    pub(in crate::encode) fn end(&mut self, mark: &LogRecord, table: &str) -> bool {
        let Some(read) = self.0.iter_mut().find(|read| read.covers(mark, table)) else {
            return false;
        };
        read.end = Some(mark.offset);
        true
    }

    /// Returns true if a row lies between the marks of a fresh read.
    pub(in crate::encode) fn covers(&self, row: &LogRecord, table: &str) -> bool {
        self.0.iter().any(|read| read.covers(row, table))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::encode::tests::change_record;

    fn at(offset: i64) -> LogRecord {
        LogRecord { offset, ..change_record(json!({"op": "snapshot_begin"})) }
    }

    #[test]
    fn a_restart_keeps_the_rows_between_the_marks_of_a_fresh_read() {
        let mut before = FreshReads::default();
        assert!(before.begin(&at(10), "s.t", true));
        let mut reads = FreshReads::recall(&before.stored().collect());

        assert!(!reads.begin(&at(10), "s.t", false));
        assert!(reads.end(&at(20), "s.t"));
        let covered = [9, 15, 21].map(|offset| reads.covers(&at(offset), "s.t"));
        assert_eq!(covered, [false, true, false]);
        assert!(!reads.covers(&at(15), "s.other"));
    }

    #[test]
    fn a_later_read_ends_one_that_was_cancelled() {
        let mut reads = FreshReads::default();
        reads.begin(&at(10), "s.t", true);
        assert!(reads.begin(&at(20), "s.t", false));
        assert!(!reads.covers(&at(25), "s.t"));
    }
}
