//! Tracks why a copy may differ from its table, and whether a snapshot may remove rows. No I/O.
//!
//! A *defect* is such a reason. The end of a snapshot repairs the defects from before its
//! beginning, and removes the rows that it has not delivered. A snapshot that may have lost a
//! record is abandoned, and does neither. If the *guard on removals* objects to a removal, the rows
//! are *kept* and reported.
//!
//! A sink commits the state with its checkpoint. Its JSON is a stored format: fields may only be
//! added.

mod histories;
#[cfg(test)]
mod tests;

use highwater_cdc::batch::Gap;
use serde::{Deserialize, Serialize};

pub use self::histories::short_histories;
use crate::KeptRows;

/// A reason why a copy may differ from its table.
///
/// The order of the variants matters. Of several defects only the last declared is kept, and it
/// decides the warning and whether the sink requests a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Defect {
    /// The copy had other programs' rows, so the sink may remove none.
    NotAdopted,
    /// Another program has changed the copy's rows.
    OutsideChange,
    /// The checkpoint was lost, so the copy may have some changes twice.
    RepeatedChanges,
    /// The copy was dropped in the target, and only an operator may have it read again.
    LostCopy,
    /// A change lacked values, and the copy could not supply them.
    PartialRow,
    /// The source or the sink has skipped a record.
    SkippedChange,
    /// The source may have run a foreign key action without logging it.
    UnloggedCascade,
    /// The copy, its table or the form of its rows was replaced, or the trail relies on a snapshot.
    Replaced,
}

/// An event that affects what is known about a copy.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CopyEvent {
    /// A snapshot's begin mark.
    SnapshotBegan,
    /// A snapshot's end mark, with the rows that the guard on removals has kept.
    SnapshotEnded(Option<KeptRows>),
    /// A gap record.
    Gap(Gap),
    /// The copy has got a defect. A running snapshot may have read the affected rows already.
    Damaged(Defect),
    /// An update lacked values, and the copy lacks its row. A running snapshot has yet to read that
    /// row.
    RowNotFound,
    /// The sink continues at another position in the trail, so a running snapshot may lack rows.
    PositionChanged,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
struct RunningSnapshot {
    /// The defect that has arisen since the snapshot began, and therefore outlasts it.
    lasting_defect: Option<Defect>,
}

/// The state of one table's copy. The default is a complete copy.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CopyState {
    defect: Option<Defect>,
    kept_rows: Option<KeptRows>,
    /// The snapshot of which the copy has received every record so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    snapshot: Option<RunningSnapshot>,
}

impl CopyState {
    /// Moves to the state after `event`.
    pub fn apply(&mut self, event: CopyEvent) {
        match event {
            // The snapshot may be cancelled, so its beginning repairs nothing.
            CopyEvent::SnapshotBegan => self.snapshot = Some(RunningSnapshot::default()),
            CopyEvent::SnapshotEnded(kept_rows) => {
                if let Some(snapshot) = self.snapshot.take() {
                    self.defect = snapshot.lasting_defect;
                    self.kept_rows = kept_rows;
                }
            }
            CopyEvent::Gap(Gap::SkippedChange) | CopyEvent::Damaged(Defect::SkippedChange) => {
                // The defect that the running snapshot was to repair is dropped. It could outrank
                // `SkippedChange` and cause another snapshot, which would meet the same bad record.
                self.defect = self.lasting_defect();
                self.abandon_snapshot_with(Defect::SkippedChange);
            }
            // The trail lacks records, which may include rows of the running snapshot.
            CopyEvent::Gap(Gap::NeedsSnapshot | Gap::DirectCopy) => {
                self.abandon_snapshot_with(Defect::Replaced);
            }
            // Existing rows lack a new column's default. No row is lost, so the snapshot continues.
            CopyEvent::Gap(Gap::MissingDefault) => self.add_lasting_defect(Defect::Replaced),
            CopyEvent::Damaged(defect) => self.add_lasting_defect(defect),
            // This is not a lasting defect, because a running snapshot still delivers the row.
            CopyEvent::RowNotFound => self.defect = self.defect.max(Some(Defect::PartialRow)),
            CopyEvent::PositionChanged if self.is_reading() => {
                self.abandon_snapshot_with(Defect::SkippedChange);
            }
            // A caller that knows of skipped records reports them with another event.
            CopyEvent::PositionChanged => {}
        }
    }

    /// Returns true if `event` would change the state, which must then be stored.
    pub fn changes_with(&self, event: &CopyEvent) -> bool {
        let mut next = self.clone();
        next.apply(event.clone());
        next != *self
    }

    /// Returns true if a snapshot is running, and its end may remove the rows that it lacks.
    pub const fn is_reading(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Returns true if the copy has exactly the table's rows, as of the sink's position.
    pub const fn is_complete(&self) -> bool {
        self.defect.is_none() && self.kept_rows.is_none() && self.snapshot.is_none()
    }

    /// Returns the reason why the copy may differ now.
    pub const fn defect(&self) -> Option<Defect> {
        self.defect
    }

    /// Returns the defect that will remain even if the running snapshot ends.
    pub fn lasting_defect(&self) -> Option<Defect> {
        self.snapshot.map_or(self.defect, |snapshot| snapshot.lasting_defect)
    }

    /// Returns the rows that the last whole snapshot lacked, and that the copy still has.
    pub const fn kept_rows(&self) -> Option<&KeptRows> {
        self.kept_rows.as_ref()
    }

    /// Replaces the kept rows outside a snapshot's end, as after a truncate or an operator's consent.
    pub fn set_kept_rows(&mut self, rows: Option<KeptRows>) {
        self.kept_rows = rows;
    }

    fn add_lasting_defect(&mut self, defect: Defect) {
        self.defect = self.defect.max(Some(defect));
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.lasting_defect = snapshot.lasting_defect.max(Some(defect));
        }
    }

    /// Adds a defect after a loss of records. The running snapshot's end would treat a lost row as
    /// deleted.
    fn abandon_snapshot_with(&mut self, defect: Defect) {
        self.snapshot = None;
        self.add_lasting_defect(defect);
    }
}
