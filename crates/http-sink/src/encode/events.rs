//! Separates the application's changes from snapshots, and notes the changes that never reached the
//! topic, for `http.mode=events`. No I/O.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_cdc::baseline::is_baseline;
use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::schema::MERGED_HEADER;
use highwater_connector::{Generation, LogRecord};

use super::{MAX_WARNINGS, row};

/// Returns false for the records of a snapshot.
pub(super) fn is_event(change: &ChangeEvent<'_>) -> bool {
    match change.operation {
        Operation::SnapshotRow | Operation::SnapshotBegin | Operation::SnapshotEnd => false,
        // A gap outside a lane stands for a snapshot's row.
        Operation::Gap => change.hw.lane.is_some() || row::is_replaced_by_snapshot(change),
        _ => true,
    }
}

#[derive(Default)]
pub(crate) struct MissedChanges {
    /// The generation of each topic's latest change.
    generations: HashMap<Arc<str>, Generation>,
    pub(crate) warnings: BTreeSet<String>,
}

impl MissedChanges {
    /// Examines a record. `is_selected` is false if the rules exclude it, and `is_resumed` is true if
    /// an earlier run may have sent changes.
    pub(super) fn note(
        &mut self,
        (record, change): (&LogRecord, &ChangeEvent<'_>),
        is_selected: bool,
        is_resumed: bool,
    ) {
        let (topic, generation) = (&record.from.topic, change.hw.generation);
        let earlier = self.generations.get(topic).copied();
        if change.hw.lane.is_some() && earlier != Some(generation) {
            self.generations.insert(Arc::clone(topic), generation);
        }
        let table = change.qualified_table().unwrap_or("a table");
        if earlier.is_some_and(|earlier| earlier != generation) {
            self.warn(format!(
                "the source of topic {topic} was moved to another position, so the receiver may \
                 have missed changes, or may get some again"
            ));
        }
        match change.operation {
            Operation::Gap if is_selected && is_event(change) => {
                let code = change.envelope.code.as_deref().unwrap_or("a gap");
                self.warn(format!("the receiver has missed changes of {table} ({code})"));
            }
            // Without an earlier change to compare with, a snapshot is the only sign of a move.
            Operation::SnapshotBegin
                if is_selected
                    && is_resumed
                    && earlier.is_none()
                    && !is_baseline(&record.headers) =>
            {
                self.warn(format!(
                    "a snapshot of {table} was not sent; if the source took it after losing its \
                     position, the receiver has missed changes"
                ));
            }
            _ => {}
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
        // Like a gap, the record stands for any operation on any row.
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
    fn gaps_and_moves_are_reported_and_a_migration_is_not() {
        // Each record is an operation and its generation.
        for (history, is_resumed, expected) in [
            ("snapshot_begin:1 r:1 c:1", false, None),
            ("ddl:1 snapshot_begin:1 r:1", true, None),
            ("snapshot_begin:1", true, Some("was not sent")),
            ("c:1 snapshot_begin:2 c:2", false, Some("was moved")),
            ("gap:1", false, Some("has missed changes of s.t")),
        ] {
            let mut missed = MissedChanges::default();
            for (operation, generation) in history.split(' ').filter_map(|it| it.split_once(':')) {
                let record = change_record(json!({"op": operation}));
                let mut change = decode(&record).unwrap();
                change.hw.generation = Generation::from_bits(generation.parse().unwrap());
                missed.note((&record, &change), true, is_resumed);
            }
            assert_eq!(missed.warnings.len(), usize::from(expected.is_some()), "{history}");
            assert!(missed.warnings.iter().all(|text| text.contains(expected.unwrap())));
        }
    }
}
