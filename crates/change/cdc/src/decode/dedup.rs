//! Duplicate detection for ordered sources (rules P4 to P6).

use std::cmp::Ordering;
use std::collections::BTreeMap;

use highwater_connector::{Generation, Hw};

/// The position of the newest record seen in one ordered stream of changes (a lane). A record at or
/// before this position is a duplicate.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LaneMark {
    /// The record's position in the source database's log, from [`Hw::position`].
    pub position: String,
    /// The index of the change among those with the same log position, from [`Hw::index`].
    pub index: u64,
    /// The index of the record among those that one change produced, from [`Hw::part`].
    pub part: u32,
    /// The number of records with this log position that passed the reader's filters.
    /// [`DedupState::count`] increments it.
    pub shown: u64,
}

/// Detects duplicate change records by remembering the newest source position in each ordered
/// stream of changes (lane).
///
/// Duplicates do not change the state. It therefore depends only on the records in the log, and not
/// on which of them a reader delivered (rule S1).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DedupState {
    /// The source generation of the last record seen. Positions are comparable only within one
    /// generation. `None` before the first record.
    pub generation: Option<Generation>,
    /// The newest position seen in each ordered stream of changes (lane), by the lane's name.
    pub lanes: BTreeMap<String, LaneMark>,
}

impl DedupState {
    #[inline]
    fn mark(&self, hw: &Hw) -> Option<&LaneMark> {
        self.lanes.get(hw.lane.as_ref()?).filter(|_| self.generation == Some(hw.generation))
    }

    /// Returns true if the record's position is not after the newest one seen in its ordered stream
    /// (lane).
    ///
    /// A record from another source generation is never a duplicate (rule P4). Neither is a record
    /// without a lane, such as a snapshot row (rule P5).
    #[inline]
    pub fn is_duplicate(&self, hw: &Hw) -> bool {
        self.mark(hw).is_some_and(|mark| {
            (&hw.position, hw.index, hw.part) <= (&mark.position, mark.index, mark.part)
        })
    }

    /// Returns true if this record is the next part of the same change as the previous record, such
    /// as the tombstone after a delete.
    pub fn continues(&self, hw: &Hw) -> bool {
        self.within(hw)
            .is_some_and(|mark| mark.index == hw.index && mark.part.checked_add(1) == Some(hw.part))
    }

    /// Returns the position of the newest record seen from the same transaction as `hw`. Returns
    /// `None` if `hw` starts another transaction.
    #[inline]
    pub fn within(&self, hw: &Hw) -> Option<&LaneMark> {
        self.mark(hw).filter(|mark| mark.position == hw.position)
    }

    /// Counts a record that passed the reader's filters, by incrementing [`LaneMark::shown`]. Call
    /// it after [`Self::advance`].
    #[inline]
    pub fn count(&mut self, hw: &Hw) {
        if let Some(mark) = hw.lane.as_ref().and_then(|lane| self.lanes.get_mut(lane)) {
            mark.shown = mark.shown.saturating_add(1);
        }
    }

    /// Remembers the record's position, so that later records at or before it are recognized as
    /// duplicates. A duplicate changes nothing.
    pub fn advance(&mut self, hw: &Hw) {
        if self.generation != Some(hw.generation) {
            self.generation = Some(hw.generation);
            self.lanes.clear();
        }

        let Some(lane) = &hw.lane else { return };
        // `get_mut` avoids a copy of the lane's name for each record.
        let mark = match self.lanes.get_mut(lane) {
            Some(mark) => mark,
            None => self.lanes.entry(lane.clone()).or_default(),
        };

        match hw.position.cmp(&mark.position) {
            Ordering::Greater => {
                mark.position.clone_from(&hw.position);
                mark.shown = 0;
            }
            Ordering::Equal if (hw.index, hw.part) > (mark.index, mark.part) => {}
            _ => return,
        }
        mark.index = hw.index;
        mark.part = hw.part;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(generation: u64, lane: Option<&str>, position: &str, index: u64) -> Hw {
        Hw {
            generation: Generation::from_bits(generation),
            lane: lane.map(str::to_owned),
            position: position.to_owned(),
            index,
            part: 0,
            commit_time_us: None,
            table_version: None,
            xid: None,
            count: None,
            repeats_from_us: None,
        }
    }

    #[test]
    fn record_at_or_before_the_lane_mark_is_a_duplicate() {
        let mut marks = DedupState::default();
        marks.advance(&at(1, Some("a"), "05", 3));
        assert!(marks.is_duplicate(&at(1, Some("a"), "05", 3)));
        assert!(marks.is_duplicate(&at(1, Some("a"), "04", 9)));
        assert!(!marks.is_duplicate(&at(1, Some("a"), "05", 4)));
        assert!(!marks.is_duplicate(&at(1, Some("b"), "01", 0)));
    }

    #[test]
    fn a_duplicate_does_not_lower_a_mark() {
        let mut marks = DedupState::default();
        marks.advance(&at(1, Some("a"), "05", 3));
        let before = marks.clone();
        marks.advance(&at(1, Some("a"), "02", 0));
        assert_eq!(marks, before);
    }

    #[test]
    fn records_of_another_generation_are_never_duplicates() {
        let mut marks = DedupState::default();
        marks.advance(&at(1, Some("a"), "05", 3));
        assert!(!marks.is_duplicate(&at(2, Some("a"), "01", 0)));
        marks.advance(&at(2, Some("a"), "01", 0));
        assert!(!marks.is_duplicate(&at(2, Some("a"), "05", 3)));
    }

    #[test]
    fn snapshot_row_is_never_a_duplicate_and_moves_no_mark() {
        let mut marks = DedupState::default();
        marks.advance(&at(1, Some("a"), "05", 3));
        let before = marks.clone();
        assert!(!marks.is_duplicate(&at(1, None, "01", 0)));
        marks.advance(&at(1, None, "09", 0));
        assert_eq!(marks, before);
    }
}
