//! The stored positions of the tables that are behind the head. No I/O.
//!
//! Each is one *note*: a text under an id, which a destination stores with its checkpoint.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cdc::apply::Applied;
use serde::{Deserialize, Serialize};

use super::{Holds, StopKind};
use crate::StoredCheckpoint;

/// The place at which one table waits. Its JSON is a stored format: fields may only be added.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Position {
    /// The table's qualified name in the records that it lacks.
    waiting_table: String,
    /// The offset of the first record that the table may lack.
    offset: i64,
    /// A place at or before `offset`, with the marks by which a replay recognizes the source's repeats.
    from: StoredCheckpoint,
    /// The offset before which a refused row may be skipped.
    #[serde(default)]
    excused_until: i64,
    /// Whether the table's later records have been read while it waited here. One may end its wait.
    #[serde(default)]
    is_scanned: bool,
    /// Whether the table waits for a review, so that its copy does not count as incomplete.
    #[serde(default)]
    is_review: bool,
}

impl Position {
    fn new(table: &str, offset: i64, from: &Applied) -> Self {
        Self {
            waiting_table: table.to_owned(),
            offset,
            from: stored_start(from),
            excused_until: 0,
            is_scanned: false,
            is_review: false,
        }
    }

    fn start(&self) -> i64 {
        self.from.next_offset.unwrap_or(self.offset)
    }

    fn note(&self) -> String {
        // Strings and numbers always serialise.
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// Returns the start of a replay. It has no last record, which retention may delete.
fn stored_start(applied: &Applied) -> StoredCheckpoint {
    (&Applied { last_record: None, ..applied.clone() }).into()
}

fn note_id(table: &str) -> String {
    format!("wait:{table}")
}

fn parse(notes: &[String]) -> impl Iterator<Item = Position> {
    notes.iter().filter_map(|note| serde_json::from_str(note).ok())
}

/// Returns the tables that lack changes according to a destination's stored notes, apart from those
/// that wait for a review.
pub fn waiting_tables(notes: &[String]) -> BTreeSet<String> {
    parse(notes).filter(|it| !it.is_review).map(|it| it.waiting_table).collect()
}

/// Returns the id and the text of the note for a table that lacks its records from `offset` on, for
/// the migration of a store's own format. `from` is a checkpoint at or before `offset`.
pub fn note_of_position(table: &str, offset: i64, from: &Applied) -> (String, String) {
    (note_id(table), Position::new(table, offset, from).note())
}

/// The positions as of the last advance.
#[derive(Clone, Debug, Default)]
pub(super) struct Positions {
    /// The next offset of all tables that are not behind.
    head: i64,
    /// The place up to which this pass has delivered or withheld all records.
    reading: Applied,
    behind: BTreeMap<String, Position>,
    /// The tables whose notes are not stored.
    changed: BTreeSet<String>,
    /// The tables whose positions belong to an earlier topic of the same name.
    orphaned: Vec<String>,
}

impl Positions {
    pub(super) fn load(head: &Applied, notes: &[String]) -> Self {
        let mut positions =
            Self { head: head.next_offset.unwrap_or(0), reading: head.clone(), ..Self::default() };
        for position in parse(notes) {
            let table = position.waiting_table.clone();
            let topic_id = position.from.restore().topic_id;
            // All notes are stored again, because a store may have derived them from an older format.
            positions.changed.insert(table.clone());
            if topic_id.is_some() && head.topic_id.is_some() && topic_id != head.topic_id {
                positions.orphaned.push(table);
            } else if position.offset < positions.head {
                // Otherwise an operator has moved the head back, or has reset it.
                positions.behind.insert(table, position);
            }
        }
        positions
    }

    pub(super) const fn head_offset(&self) -> i64 {
        self.head
    }

    /// Returns the first offset that a table may lack.
    pub(super) fn of(&self, table: &str) -> i64 {
        self.behind.get(table).map_or(self.head, |position| position.offset)
    }

    pub(super) fn offsets(&self) -> impl Iterator<Item = (&str, i64)> {
        self.behind.iter().map(|(table, position)| (table.as_str(), position.offset))
    }

    /// Returns the tables that are behind for another reason than a review.
    pub(super) fn incomplete(&self) -> impl Iterator<Item = &str> {
        self.behind.iter().filter(|(_, it)| !it.is_review).map(|(table, _)| table.as_str())
    }

    /// Returns the first offset that a replay would read.
    pub(super) fn needed_from(&self) -> Option<i64> {
        self.behind.values().map(Position::start).min()
    }

    pub(super) fn excused_until(&self, table: &str) -> i64 {
        self.behind.get(table).map_or(0, |position| position.excused_until)
    }

    pub(super) fn excuses(&self) -> BTreeMap<String, i64> {
        let excused = self.behind.iter().filter(|(_, it)| it.excused_until > it.offset);
        excused.map(|(table, it)| (table.clone(), it.excused_until)).collect()
    }

    pub(super) fn give_up_before(&mut self, offset: i64) -> Vec<String> {
        let mut tables = std::mem::take(&mut self.orphaned);
        for (table, position) in self.behind.iter_mut().filter(|(_, it)| it.start() < offset) {
            position.from.next_offset = Some(offset);
            self.changed.insert(table.clone());
            if position.offset < offset {
                position.offset = offset;
                position.is_scanned = false;
                tables.push(table.clone());
            }
        }
        self.behind.retain(|_, position| position.offset < self.head);
        tables
    }

    /// Returns the earliest position from which a table needs records. A table needs none once it has
    /// stopped again at its position, and its later records have been scanned.
    fn first_needed(&self, holds: &Holds) -> Option<&Position> {
        let is_settled = |position: &Position| {
            let hold = holds.get(&position.waiting_table);
            position.is_scanned
                && hold.is_some_and(|it| it.has_withheld && it.offset <= position.offset)
        };
        self.behind.values().filter(|it| !is_settled(it)).min_by_key(|it| it.start())
    }

    pub(super) fn begin(&mut self, holds: &Holds) -> Option<Applied> {
        let first = self.first_needed(holds)?;
        let start = Applied {
            topic_id: self.reading.topic_id.clone(),
            next_offset: Some(first.start()),
            ..first.from.restore()
        };
        self.reading.clone_from(&start);
        Some(start)
    }

    pub(super) fn note_read(&mut self, offset: i64) {
        self.reading.next_offset.get_or_insert(offset);
    }

    /// Returns the number of records after the last advance that no table needs.
    pub(super) fn needless_records(&self, holds: &Holds) -> i64 {
        let next = self.first_needed(holds).map_or(self.head, Position::start);
        next - self.reading.next_offset.unwrap_or(next)
    }

    pub(super) fn advance(&mut self, reading: &Applied, holds: &Holds) {
        let Some(next) = reading.next_offset else { return };
        let earlier = std::mem::replace(&mut self.reading, reading.clone());
        let first = earlier.next_offset.unwrap_or(0);
        self.head = self.head.max(next);

        // A table has all its records up to its hold, or else up to the reading position.
        for (table, position) in self.behind.iter_mut().filter(|(_, it)| it.offset < next) {
            let (offset, from) = match holds.get(table).filter(|hold| hold.offset < next) {
                Some(hold) => (hold.offset, &earlier),
                None => (next, reading),
            };
            if offset > position.offset {
                position.offset = offset;
                position.from = stored_start(from);
                position.is_scanned = false;
                self.changed.insert(table.clone());
            }
        }
        self.behind.retain(|_, position| position.offset < self.head);

        for (table, hold) in holds.iter() {
            // A destination without a checkpoint can begin after a hold of its previous pass.
            let offset = hold.offset.max(first);
            if offset < next && !self.behind.contains_key(table) {
                self.behind.insert(table.to_owned(), Position::new(table, offset, &earlier));
                self.changed.insert(table.to_owned());
            }

            let Some(position) = self.behind.get_mut(table) else { continue };
            let before = (position.is_scanned, position.is_review, position.excused_until);
            // Only the task knows of a later record that it has yet to act on.
            let has_sequel = holds.stop_of(table).is_some_and(|stop| stop.sequel.is_some());
            position.is_scanned = !has_sequel && (position.is_scanned || next == self.head);
            position.is_review =
                holds.stop_of(&hold.cause).is_some_and(|stop| stop.kind == StopKind::Review);
            position.excused_until = position.excused_until.max(hold.excused_until);
            if before != (position.is_scanned, position.is_review, position.excused_until) {
                self.changed.insert(table.to_owned());
            }
        }
    }

    pub(super) fn changes(&self) -> Vec<(String, Option<String>)> {
        let tables = self.changed.iter();
        tables.map(|table| (note_id(table), self.behind.get(table).map(Position::note))).collect()
    }

    pub(super) fn note_stored(&mut self) {
        self.changed.clear();
    }
}
