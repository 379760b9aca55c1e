//! The connector's checkpoint, and what it knows about each table as of that offset.

use std::collections::BTreeMap;

use highwater_cdc::apply::{Applied, LastRecord, StoredMarks};
use highwater_connector::Generation;
use highwater_sink_task::KeptRows;
use highwater_sink_task::copy::Defect;
use highwater_sink_task::selection::Selection;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::checkpoint::Stored;
use super::defects::{self, Defects};
use crate::catalog::Catalog;
use crate::error::Result;
use crate::settings::Settings;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    /// The id of the only task that may commit.
    pub(super) owner: String,
    /// The ids of the clusters that have written the tables. The last one owns them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) clusters: Vec<String>,
    /// The id of this pass through the topic. The offsets of different passes are unrelated.
    pub(crate) pass: String,
    pub(super) topic: Option<String>,
    pub(crate) topic_id: Option<String>,
    /// All tables have the effects of the records before this offset, except those that wait.
    pub(crate) next_offset: Option<i64>,
    last_record: Option<LastRecord>,
    generation: Option<Generation>,
    lane_marks: StoredMarks,
    /// Whether reading began after the topic's first record.
    pub(super) began_late: bool,
    /// The tables, by their qualified names in the source.
    pub(crate) tables: BTreeMap<String, LedgerEntry>,
    /// The engine's notes, by their ids: what the selection has left out, and where tables wait.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) omissions: BTreeMap<String, String>,
    /// The source's commit time of the last applied change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) source_time_us: Option<i64>,
    /// The offset of the last direct copy, until a barrier has shown that no further table follows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) last_direct_copy: Option<i64>,
}

impl Stored for Ledger {
    const PROPERTY: &str = "highwater.ledger";
}

impl Ledger {
    /// Reads the ledger without claiming it.
    pub(crate) fn load(catalog: &dyn Catalog, settings: &Settings) -> Result<Option<Self>> {
        catalog.peek(&settings.state_table())?.map_or(Ok(None), |table| Self::read(&table))
    }

    /// Lets the rule `rename` follow the tables that the source has renamed.
    pub(crate) fn note_former_names(&self, selection: &Selection) {
        let removed = self.tables.iter().filter(|(_, it)| it.is_removed && it.table_id.is_some());
        for (former, old) in removed {
            for (table, _) in self.tables.iter().filter(|(_, it)| it.table_id == old.table_id) {
                selection.note_former_name(table, former);
            }
        }
    }

    pub(super) fn notes(&self) -> Vec<String> {
        self.omissions.values().cloned().collect()
    }

    pub(super) fn applied(&self) -> Applied {
        Applied {
            topic_id: self.topic_id.clone(),
            next_offset: self.next_offset,
            last_record: self.last_record,
            marks: self.lane_marks.clone().restore(self.generation),
        }
    }

    pub(super) fn set_applied(&mut self, applied: &Applied) {
        self.topic_id.clone_from(&applied.topic_id);
        self.next_offset = applied.next_offset;
        self.last_record = applied.last_record;
        self.generation = applied.marks.generation;
        self.lane_marks = StoredMarks::of(&applied.marks);
    }

    /// Starts a new pass, so that all tables apply the following records regardless of their offsets.
    pub(super) fn begin_pass(&mut self) {
        self.pass = Uuid::new_v4().simple().to_string();
        self.last_direct_copy = self.last_direct_copy.map(|_| -1);
        for entry in self.tables.values_mut() {
            if entry.snapshot_from.take().is_some() {
                entry.note(Defect::SkippedChange, -1);
            }
            entry.defects.values_mut().for_each(|offset| *offset = -1);
        }
    }

    /// Sets or deletes the offset at an operator's request.
    pub(super) fn move_to(&mut self, offset: Option<i64>) {
        let mut moved = self.applied().moved_to(offset);
        match offset {
            _ if offset.is_none() || offset < self.next_offset => self.begin_pass(),
            Some(next) if offset > self.next_offset => self.begin_at(next),
            _ => {}
        }
        self.topic = self.topic.take().filter(|_| offset.is_some());
        // A later start must still notice a recreated topic, or tables would skip its records. The removal
        // of a destination deletes its offset, and the id then shows which source the tables belong to.
        let keeps_id = offset.is_none() || offset >= self.next_offset;
        moved.topic_id = self.topic_id.take().filter(|_| keeps_id);
        self.set_applied(&moved);
    }

    /// Records the first offset that is read. Only a snapshot supplies the rows from before it.
    pub(super) fn begin_at(&mut self, offset: i64) {
        self.began_late = offset > 0;
        if self.began_late {
            self.note_all(Defect::SkippedChange, offset - 1);
        }
    }

    pub(super) fn entry(&mut self, source: &str) -> &mut LedgerEntry {
        self.tables.entry(source.to_owned()).or_default()
    }

    pub(super) fn note_all(&mut self, defect: Defect, offset: i64) {
        self.tables.values_mut().for_each(|entry| entry.note(defect, offset));
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LedgerEntry {
    /// The id of the source table that last had the name.
    pub(super) table_id: Option<String>,
    /// The UUID of the Iceberg table that received the commits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) copy_id: Option<String>,
    /// The table's number of commits. A table with fewer was replaced.
    pub(super) commits: u64,
    /// Whether the source table was dropped or renamed.
    pub(crate) is_removed: bool,
    /// Whether the table's rows arrive under the names of its partitions.
    pub(super) is_split: bool,
    /// The offset at which the running snapshot began.
    pub(super) snapshot_from: Option<i64>,
    #[serde(with = "defects")]
    pub(super) defects: Defects,
    /// A copy of the checkpoint's kept rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kept: Option<KeptRows>,
    /// The time since which readers have had an earlier version, or an unfinished first copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pending_since_ms: Option<i64>,
}

impl LedgerEntry {
    /// Returns the reason why the table needs a snapshot, worded to follow "table NAME".
    pub(crate) fn defect(&self) -> Option<&'static str> {
        let kept = self.kept.as_ref().map(|_| "keeps rows that the source did not deliver");
        defects::describe(&self.defects).or(kept).filter(|_| !self.is_removed)
    }

    /// Returns true if the table needs an operator's decision on its kept rows, and no other snapshot.
    pub(crate) fn has_only_kept_rows(&self) -> bool {
        self.kept.is_some() && self.defects.is_empty()
    }

    /// Returns true if the table has `defect`, and the sink may read it again without an operator's decision.
    pub(super) fn awaits_read_for(&self, defect: Defect) -> bool {
        self.defects.contains_key(&defect)
            && !self.defects.contains_key(&Defect::OutsideChange)
            && !self.is_removed
    }

    pub(super) fn note(&mut self, defect: Defect, offset: i64) {
        let last = self.defects.entry(defect).or_insert(offset);
        *last = offset.max(*last);
    }

    /// Ends the running snapshot, and clears the defects that it has repaired. Returns true if none
    /// of its records is missing.
    pub(super) fn end_snapshot(&mut self, end: i64) -> bool {
        let Some(begin) = self.snapshot_from.take() else { return false };
        // During a snapshot, a change can precede the row that it changes.
        self.defects.retain(|defect, offset| match defect {
            Defect::PartialRow => *offset > end,
            _ => *offset >= begin,
        });
        !self.defects.contains_key(&Defect::SkippedChange)
    }
}

#[cfg(test)]
mod tests {
    use highwater_sink_task::copy::{CopyEvent, CopyState, short_histories};

    use super::*;

    const TABLE: &str = "s.t";

    /// Records an event of the shared rules. Returns true if it is an end mark that may remove rows.
    fn apply(ledger: &mut Ledger, event: &CopyEvent, offset: i64) -> bool {
        let entry = ledger.entry(TABLE);
        match event {
            CopyEvent::SnapshotBegan => entry.snapshot_from = Some(offset),
            CopyEvent::SnapshotEnded(_) => return entry.end_snapshot(offset),
            CopyEvent::Gap(_) => entry.note(Defect::SkippedChange, offset),
            CopyEvent::Damaged(_) => entry.note(Defect::UnloggedCascade, offset),
            CopyEvent::RowNotFound => entry.note(Defect::PartialRow, offset),
            CopyEvent::PositionChanged => ledger.begin_pass(),
        }
        false
    }

    #[test]
    fn a_table_that_another_writer_has_changed_awaits_no_read() {
        let mut entry = LedgerEntry::default();
        entry.note(Defect::UnloggedCascade, 7);
        assert!(entry.awaits_read_for(Defect::UnloggedCascade));
        assert!(!entry.awaits_read_for(Defect::Replaced));

        entry.note(Defect::OutsideChange, 8);
        assert!(!entry.awaits_read_for(Defect::UnloggedCascade));
    }

    #[test]
    fn every_short_history_has_the_outcome_of_the_shared_rules() {
        for history in short_histories() {
            let mut reference = CopyState::default();
            let mut ledger = Ledger::default();
            for (offset, event) in (0..).zip(&history) {
                let sweeps = reference.is_reading() && matches!(event, CopyEvent::SnapshotEnded(_));
                assert_eq!(apply(&mut ledger, event, offset), sweeps, "{history:?}");
                reference.apply(event.clone());
            }

            let has_defect = ledger.entry(TABLE).defect().is_some();
            assert_eq!(has_defect, reference.defect().is_some(), "{history:?}");
        }
    }
}
