//! Tells the application's changes from the records of snapshots and repairs.
//!
//! A *repair* sends rows again for one sink whose copy differs from the source. A *gap* is a record
//! that stands in for a row or for changes that the source could not deliver.

use highwater_connector::LogRecord;

use crate::decode::{ChangeEvent, Operation};
use crate::header_names;
use crate::schema::CHANGES_REPLACED;

/// The worker's setting for the start of a new sink. Events start `now`, or with a `snapshot`.
pub const BEGIN: &str = "begin";

/// Returns true if a record reports what the application did, or that such a report is lost.
pub fn is_event(record: &LogRecord, change: &ChangeEvent<'_>) -> bool {
    if is_repair(record) {
        return false;
    }

    match change.operation {
        Operation::SnapshotRow | Operation::SnapshotBegin | Operation::SnapshotEnd => false,
        // Only changes from the database's log have a lane, so a gap without one replaces a snapshot's row.
        Operation::Gap => {
            change.hw.lane.is_some()
                || change.is_late
                || change.envelope.code.as_deref() == Some(CHANGES_REPLACED)
        }
        _ => true,
    }
}

pub(super) fn is_repair(record: &LogRecord) -> bool {
    record.headers.iter().any(|(name, _)| name == header_names::REPAIR)
}
