//! Lets a table that cannot proceed wait at its own position in the trail, while the others continue
//! (rule R20). Both engines use this module. Only `subject` does I/O.
//!
//! A table *stops* when its store refuses it, when its rules fail, or until somebody has reviewed it.
//! From then on it is *held*: its records are withheld, and so are those of the tables that are *tied*
//! to it. The checkpoint, or *head*, passes those records, and each held table stores its own *position*.
//!
//! To continue, the engine reads the trail again from the earliest position. During that *replay*, a
//! table receives only the records that it lacks. Causes are not stored, because they can quote rows.
//! A new task therefore replays too, finds the causes again, and skips ahead once every table that is
//! behind has stopped.
//!
//! - `subject` finds the tables that a record concerns.
//! - `holds` has the stops and their ties, which last as long as the task.
//! - `positions` has the stored positions.
//! - `status` reports both.

mod holds;
mod positions;
mod status;
mod subject;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use highwater_cdc::apply::Applied;
use highwater_connector::ConnectorError;

pub use self::holds::{Holds, Reach, Sequel, Stop, StopKind};
use self::positions::Positions;
pub use self::positions::{note_of_position, waiting_tables};
pub use self::status::WaitStatus;
pub use self::subject::{Concern, Effect, Subject, Subjects, TableRef};

/// The number of records from which skipping ahead is worth opening the target again.
const MIN_SKIPPED_RECORDS: i64 = 10_000;

/// The waiting tables of one trail, during one pass through it.
#[derive(Clone, Debug, Default)]
pub struct Waits {
    positions: Positions,
    holds: Holds,
}

impl Waits {
    /// Loads the positions among a destination's stored `notes`. `holds` are those of the task's
    /// previous pass.
    pub fn new(head: &Applied, notes: &[String], holds: Holds) -> Self {
        Self { positions: Positions::load(head, notes), holds }
    }

    /// Returns the stops and their ties, for the task's next pass.
    pub fn into_holds(self) -> Holds {
        self.holds
    }

    /// Returns the stops and their ties.
    pub const fn holds(&self) -> &Holds {
        &self.holds
    }

    /// Returns the stops and their ties, to retry or release them.
    pub const fn holds_mut(&mut self) -> &mut Holds {
        &mut self.holds
    }

    /// Moves the tables that wait before `offset` there, because the trail no longer has their
    /// records, or an operator has skipped them. Returns the tables that have lost changes.
    pub fn give_up_before(&mut self, offset: i64) -> Vec<String> {
        let tables = self.positions.give_up_before(offset);
        for table in &tables {
            self.holds.release_with(table);
        }
        tables
    }

    /// Chooses the place from which this pass reads. Returns `None` if that is the head.
    pub fn begin(&mut self) -> Option<Applied> {
        self.positions.begin(&self.holds)
    }

    /// Notes the offset of a record that has been read. Only the first call of a pass has an effect,
    /// and only for a destination without a checkpoint.
    pub fn note_read(&mut self, offset: i64) {
        self.positions.note_read(offset);
    }

    /// Returns the first offset that each table which is behind still needs.
    pub fn behind(&self) -> BTreeMap<String, i64> {
        self.positions.offsets().map(|(table, offset)| (table.to_owned(), offset)).collect()
    }

    /// Returns the offset before which a table's refused rows may be skipped, because a new read of
    /// the table replaces them.
    pub fn excuses(&self) -> BTreeMap<String, i64> {
        self.positions.excuses()
    }

    /// Stops a table at the record at `offset`, or else at its stored position. Returns false if it
    /// was stopped already, in which case only the error is replaced.
    pub fn stop(
        &mut self,
        table: &str,
        offset: Option<i64>,
        kind: StopKind,
        error: ConnectorError,
    ) -> bool {
        let first = offset.unwrap_or(0).max(self.positions.of(table));
        self.holds.stop(table, first, offset.is_some(), kind, error)
    }

    /// Returns the stopped table for which a record must wait, if there is one. The record's other
    /// tables then wait too. Call it in the trail's order, for each record that a table lacks.
    pub fn withhold(&mut self, subject: &Subject, offset: i64) -> Option<String> {
        let cause = self.holds.cause_of(subject, offset)?.to_owned();
        self.tie(subject, offset, &cause);
        self.holds.note_withheld(&cause, offset);
        let is_first_reading = offset >= self.positions.head_offset();
        let excused_until = self.positions.excused_until(&subject.table.name);
        self.holds.note_later_record(subject, offset, is_first_reading, excused_until);
        Some(cause)
    }

    /// Holds the tables of a record from `offset` on, until the table `cause` continues.
    pub fn tie(&mut self, subject: &Subject, offset: i64, cause: &str) {
        let Some(reach) = self.holds.stop_of(cause).map(|stop| stop.kind.reach()) else { return };
        for table in subject.tables_within(reach) {
            self.holds.tie(table, offset.max(self.positions.of(&table.name)), cause);
        }
    }

    /// Holds one table from `offset` on, until the stopped table `cause` continues.
    pub fn hold(&mut self, table: &str, offset: i64, cause: &str) {
        if self.holds.stop_of(cause).is_some() {
            self.holds.hold(table, offset.max(self.positions.of(table)), cause);
        }
    }

    /// Moves the positions to `reading`, up to which every record has been delivered or withheld.
    /// The destination must store [`Self::changes`] before, or together with, the head that passes them.
    pub fn advance(&mut self, reading: &Applied) {
        self.positions.advance(reading, &self.holds);
    }

    /// Returns the id of each note that has changed, with its text, or `None` if it must be deleted.
    pub fn changes(&self) -> Vec<(String, Option<String>)> {
        self.positions.changes()
    }

    /// Notes that [`Self::changes`] are stored.
    pub fn note_stored(&mut self) {
        self.positions.note_stored();
    }

    /// Returns true if no table needs the many records that follow, so that a new pass would be faster.
    pub fn can_skip_ahead(&self) -> bool {
        self.positions.needless_records(&self.holds) >= MIN_SKIPPED_RECORDS
    }

    /// Returns the report of the waiting tables.
    pub fn status(&self) -> WaitStatus {
        WaitStatus::of(&self.positions, &self.holds)
    }
}
