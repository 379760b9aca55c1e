//! Converts the stored data of earlier releases to today's form. No I/O.

use std::collections::BTreeMap;

use highwater_cdc::apply::Applied;
use highwater_sink_task::copy::{CopyEvent, Defect};
use highwater_sink_task::waits::note_of_position;
use serde::{Deserialize, Serialize};

use crate::state::{OUTBOX, TopicState};

impl TopicState {
    pub(crate) fn upgrade(&mut self) {
        let is_reading = self.snapshot_from.is_some() || self.copy.is_reading();
        // Releases up to 0.5.0 store only the offsets of a running snapshot, and its lasting defect.
        let lasting_defect = self.copy.lasting_defect();

        // Releases up to 0.6.0 left out the changes of a stopped table, until a read had ended.
        if std::mem::take(&mut self.needs_catch_up) {
            self.copy.apply(CopyEvent::Damaged(Defect::Replaced));
        }
        if is_reading {
            self.copy.apply(CopyEvent::SnapshotBegan);
            if let Some(defect) = lasting_defect {
                self.apply(CopyEvent::Damaged(defect));
            }
        }
    }
}

/// The next offset of each table in releases up to 0.6.0, whose checkpoint stayed before the first
/// record that a table lacked.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct EarlierPositions {
    /// The next offset of all other tables.
    head: i64,
    behind: BTreeMap<String, i64>,
}

impl EarlierPositions {
    pub(crate) fn is_empty(&self) -> bool {
        self.behind.is_empty()
    }

    /// Moves the checkpoint to the head, and returns the engine's note of each table that is behind.
    /// `outbox_tables` are the names in the outbox's records, which shared one position.
    pub(crate) fn into_notes(
        mut self,
        checkpoint: &mut Applied,
        outbox_tables: Vec<String>,
    ) -> Vec<(String, String)> {
        let Some(start) = checkpoint.next_offset.filter(|start| *start < self.head) else {
            return Vec::new();
        };
        if let Some(offset) = self.behind.get(OUTBOX).copied() {
            self.behind.extend(outbox_tables.into_iter().map(|table| (table, offset)));
        }

        // The source's positions at the head are unknown, until the first replay has arrived there.
        let topic_id = checkpoint.topic_id.clone();
        let head = Applied { topic_id, next_offset: Some(self.head), ..Applied::default() };
        let from = std::mem::replace(checkpoint, head);
        let behind = self.behind.into_iter();
        behind.map(|(table, offset)| note_of_position(&table, offset.max(start), &from)).collect()
    }
}

#[cfg(test)]
mod tests {
    use highwater_sink_task::waits::{Holds, Waits};

    use super::*;
    use crate::state::OwnedCheckpoint;

    /// Returns the head, the start of the replay and the positions, after a checkpoint at `start`.
    fn migrate(start: i64) -> (Option<i64>, Option<i64>, Vec<(String, i64)>) {
        let mut lines = include_str!("state.fixture").lines();
        let stored = lines.find_map(|line| line.strip_prefix(r#""checkpoint" {"#)).unwrap();
        let tables = r#"{"tables":{"head":90,"behind":{"outbox":70,"s.notes":50}},"#;
        let stored: OwnedCheckpoint = serde_json::from_str(&[tables, stored].concat()).unwrap();

        let mut head = Applied { next_offset: Some(start), ..stored.position.restore() };
        let notes = stored.notes.tables.into_notes(&mut head, vec!["s.events".to_owned()]);
        let notes = Vec::from_iter(notes.into_iter().map(|(_, text)| text));
        let mut waits = Waits::new(&head, &notes, Holds::default());
        let replay = waits.begin().and_then(|it| it.next_offset);
        (head.next_offset, replay, Vec::from_iter(waits.behind()))
    }

    #[test]
    fn each_table_continues_at_its_stored_position() {
        let behind = |notes| {
            let tables = [("outbox", 70), ("s.events", 70), ("s.notes", notes)];
            Vec::from(tables.map(|(table, offset)| (table.to_owned(), offset)))
        };
        assert_eq!(migrate(40), (Some(90), Some(40), behind(50)));
        // An operator has moved the checkpoint forwards.
        assert_eq!(migrate(60), (Some(90), Some(60), behind(60)));
        assert_eq!(migrate(95), (Some(95), None, Vec::new()));
    }
}
