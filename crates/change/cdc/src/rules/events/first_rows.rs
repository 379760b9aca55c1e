//! Admits one snapshot of each table, for a destination of events with `begin: snapshot`.
//!
//! The worker starts such a sink at a snapshot, whose rows are the table's *first rows*. Every
//! later snapshot follows a migration, a request or a recovery, and must send no row again. A
//! restart repeats records, so the end of the first snapshot is stored as an offset.
//!
//! The *trail* is the topic from which the sink reads. A *gap* is a record that stands in for a row
//! that the source could not deliver. A *repair* sends rows again for one sink's copy.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::LogRecord;
use serde::{Deserialize, Serialize};

use super::kind::is_repair;
use crate::decode::{ChangeEvent, Operation};
use crate::read_reason::ReadReason;
use crate::schema::SchemaAction;

/// The progress of one table's first rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Progress {
    /// The table has had changes, but no snapshot.
    Changing,
    /// The first snapshot has begun, and has not ended.
    Reading,
    /// The first snapshot ended, or was ruled out, at the record with this offset and timestamp. No
    /// later snapshot row is sent. The timestamp matters because a recreated trail repeats offsets.
    Done { offset: i64, timestamp: i64 },
}

/// One table. Its JSON is a stored format.
#[derive(Serialize, Deserialize)]
struct StoredTable {
    /// The table's qualified name. The member's name sets the entry apart from the sink's others.
    first_rows_of: String,
    progress: Progress,
}

/// The tables whose first rows have begun or ended.
#[derive(Default, Debug)]
pub struct FirstRows {
    tables: BTreeMap<String, Progress>,
    /// Whether `tables` has changed since the last call of [`Self::take_unstored`].
    is_unstored: bool,
}

impl FirstRows {
    /// Restores the tables among a sink's stored entries. Entries of other kinds are ignored.
    pub fn recall(stored: &BTreeSet<String>) -> Self {
        let tables =
            stored.iter().filter_map(|json| serde_json::from_str::<StoredTable>(json).ok());
        let tables = tables.map(|table| (table.first_rows_of, table.progress)).collect();
        Self { tables, is_unstored: false }
    }

    /// Returns the entries to store.
    pub fn stored(&self) -> impl Iterator<Item = String> {
        self.tables.iter().filter_map(|(table, progress)| {
            let stored = StoredTable { first_rows_of: table.clone(), progress: *progress };
            serde_json::to_string(&stored).ok()
        })
    }

    /// Returns true if the entries have changed since the last call. They must then be stored
    /// before the record that changed them is committed.
    pub fn take_unstored(&mut self) -> bool {
        std::mem::take(&mut self.is_unstored)
    }

    /// Returns true for a row of a table's first snapshot, or for the gap that replaces one. It
    /// must see every record of the trail, in order. The caller still sends changes and reports
    /// other gaps, for which this returns false.
    pub fn admits(&mut self, record: &LogRecord, change: &ChangeEvent<'_>) -> bool {
        let Some(table) = change.qualified_table() else { return false };
        if is_repair(record) {
            return false;
        }

        let done = Progress::Done { offset: record.offset, timestamp: record.timestamp };
        match (change.operation, self.tables.get(table).copied()) {
            (Operation::SnapshotRow | Operation::Gap, Some(Progress::Reading)) => return true,
            (Operation::SnapshotRow, None) => {
                // The sink has missed the begin mark, as after a moved offset. A change between the
                // rows must not make the remaining ones look like a later snapshot.
                self.set(table, Progress::Reading);
                return true;
            }
            (
                Operation::SnapshotRow | Operation::Gap,
                Some(Progress::Done { offset, timestamp }),
            ) => {
                // A restart repeats the records of the first snapshot that were not committed.
                return record.offset < offset && record.timestamp <= timestamp;
            }
            (Operation::SnapshotBegin, None) => self.set(table, Progress::Reading),
            (Operation::SnapshotBegin, Some(Progress::Changing)) => {
                // Changes can precede a first snapshot, so the mark's reason decides. A snapshot
                // for any other reason would repeat rows that were already sent as inserts.
                let reason = ReadReason::of_mark(&record.headers);
                let is_first = matches!(reason, ReadReason::First | ReadReason::Baseline);
                self.set(table, if is_first { Progress::Reading } else { done });
            }
            (Operation::SnapshotEnd, None | Some(Progress::Reading)) => self.set(table, done),
            (Operation::Insert | Operation::Update | Operation::Delete, None) => {
                self.set(table, Progress::Changing);
            }
            (Operation::Ddl, _) => self.follow_rename(change),
            _ => {}
        }
        false
    }

    /// Gives a renamed table the progress of its former name.
    fn follow_rename(&mut self, change: &ChangeEvent<'_>) {
        let Ok(Some(schema_change)) = change.schema_change() else { return };
        for action in &schema_change.actions {
            if let SchemaAction::TableRenamed { from } = action
                && !self.tables.contains_key(&schema_change.table)
                && let Some(progress) = self.tables.get(from).copied()
            {
                self.set(&schema_change.table, progress);
            }
        }
    }

    fn set(&mut self, table: &str, progress: Progress) {
        self.tables.insert(table.to_owned(), progress);
        self.is_unstored = true;
    }
}
