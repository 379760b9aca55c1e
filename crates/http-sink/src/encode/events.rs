//! Separates the application's changes from snapshots, and notes the changes that never reached the
//! topic, for `http.mode=events`. No I/O.

use std::collections::BTreeSet;

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::schema::MERGED_HEADER;
use highwater_connector::LogRecord;

use super::{MAX_WARNINGS, row};

/// Returns false for the records of a snapshot.
pub(super) fn is_event(change: &ChangeEvent<'_>) -> bool {
    match change.operation {
        Operation::SnapshotRow | Operation::SnapshotBegin | Operation::SnapshotEnd => false,
        // Only changes from the database's log have a lane, so a gap without one replaces a snapshot's row.
        Operation::Gap => change.hw.lane.is_some() || row::is_replaced_by_snapshot(change),
        _ => true,
    }
}

/// The warnings about changes that the receiver did not get.
#[derive(Default)]
pub(crate) struct MissedChanges {
    pub(crate) warnings: BTreeSet<String>,
}

impl MissedChanges {
    /// Warns if a selected record is a gap. A move of the source's offset is reported by the worker instead.
    pub(super) fn note(&mut self, change: &ChangeEvent<'_>) {
        let table = change.qualified_table().unwrap_or("a table");
        if change.operation == Operation::Gap && is_event(change) {
            let code = change.envelope.code.as_deref().unwrap_or("a gap");
            self.warn(format!("the receiver has missed changes of {table} ({code})"));
        }
    }

    /// Warns if a first snapshot has taken the place of changes that `selects` may accept.
    pub(super) fn note_merged(
        &mut self,
        (record, change): (&LogRecord, &ChangeEvent<'_>),
        selects: impl Fn(&ChangeEvent<'_>) -> bool,
    ) {
        if !record.headers.iter().any(|(name, _)| name == MERGED_HEADER) {
            return;
        }
        // Test the record as a gap, because it can replace any operation on any row.
        let mut gap = change.clone();
        gap.operation = Operation::Gap;
        if selects(&gap) {
            let table = change.qualified_table().unwrap_or("a table");
            self.warn(format!(
                "the receiver may have missed changes of {table} from the time of its first snapshot"
            ));
        }
    }

    pub(crate) fn warn(&mut self, warning: String) {
        if self.warnings.len() < MAX_WARNINGS && !self.warnings.contains(&warning) {
            tracing::warn!(cause = warning, "the receiver may have missed changes");
            self.warnings.insert(warning);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::encode::decode;
    use crate::encode::tests::change_record;

    #[test]
    fn a_gap_is_reported_and_a_migration_is_not() {
        for (operation, count) in [("ddl", 0), ("snapshot_begin", 0), ("r", 0), ("gap", 1)] {
            let mut missed = MissedChanges::default();
            missed.note(&decode(&change_record(json!({"op": operation}))).unwrap());
            assert_eq!(missed.warnings.len(), count, "{operation}");
        }
    }
}
