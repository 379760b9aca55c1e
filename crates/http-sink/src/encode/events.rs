//! Separates the application's changes from snapshots, and notes the changes that never reached the
//! topic, for `http.mode=events`. No I/O.

use std::collections::BTreeMap;

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::schema::{CHANGES_REPLACED, MERGED_HEADER};
use highwater_cdc::source::internal::CodedWarning;
use highwater_connector::LogRecord;

use super::{MAX_WARNINGS, row};
use crate::error::RECEIVER_DIFFERS;

/// Stands for the warnings beyond the limit, which those that are acknowledged must not hide.
const MORE_WARNINGS: &str = "the receiver has missed more changes than these warnings name";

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
    /// The warnings, by their texts.
    pub(crate) warnings: BTreeMap<String, CodedWarning>,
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
            let text = format!(
                "the receiver may have missed changes of {table} from the time of its first snapshot"
            );
            self.add(CodedWarning::new(CHANGES_REPLACED, change.qualified_table(), text));
        }
    }

    pub(crate) fn warn(&mut self, text: String) {
        self.add(CodedWarning::new(RECEIVER_DIFFERS, None::<&str>, text));
    }

    pub(super) fn add(&mut self, mut warning: CodedWarning) {
        if self.warnings.len() > MAX_WARNINGS || self.warnings.contains_key(&warning.text) {
            return;
        }

        tracing::warn!(cause = warning.text, "the receiver may have missed changes");
        if self.warnings.len() == MAX_WARNINGS {
            warning = CodedWarning::new(RECEIVER_DIFFERS, None::<&str>, MORE_WARNINGS.to_owned());
        }
        self.warnings.insert(warning.text.clone(), warning);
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

    #[test]
    fn a_warning_beyond_the_limit_is_not_lost() {
        let mut missed = MissedChanges::default();
        for table in 0..MAX_WARNINGS + 5 {
            missed.add(CodedWarning::new(CHANGES_REPLACED, [table], table.to_string()));
        }
        assert_eq!(missed.warnings.len(), MAX_WARNINGS + 1);
        assert_eq!(missed.warnings[MORE_WARNINGS].code, RECEIVER_DIFFERS);
    }
}
