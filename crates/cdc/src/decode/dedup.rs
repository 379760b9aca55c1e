//! Duplicate detection for ordered sources (rules P4 to P6).

use std::collections::BTreeMap;

use highwater_connector::{Generation, Hw};

/// The greatest position seen in one lane (an ordered sequence of a source's changes).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LaneMark {
    /// See [`Hw::position`].
    pub position: String,
    /// See [`Hw::index`].
    pub index: u64,
    /// See [`Hw::part`].
    pub part: u32,
    /// The number of records at this position that the reader passed to [`DedupState::count`].
    pub shown: u64,
}

/// The greatest position seen in each lane (an ordered sequence of changes) of one generation.
///
/// Duplicates do not change the state. It therefore depends only on the records in the log, and not
/// on which of them a reader delivered (rule S1).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DedupState {
    /// The generation of the last record, if there was one.
    pub generation: Option<Generation>,
    /// The greatest position seen in each lane, by lane name.
    pub lanes: BTreeMap<String, LaneMark>,
}

impl DedupState {
    #[inline]
    fn mark(&self, hw: &Hw) -> Option<&LaneMark> {
        self.lanes.get(hw.lane.as_ref()?).filter(|_| self.generation == Some(hw.generation))
    }

    /// Returns whether the record was seen before. A record of another generation is always new
    /// (rule P4), and so is a record without a lane (rule P5).
    #[inline]
    pub fn is_duplicate(&self, hw: &Hw) -> bool {
        self.mark(hw).is_some_and(|mark| {
            (&hw.position, hw.index, hw.part) <= (&mark.position, mark.index, mark.part)
        })
    }

    /// Returns true if the record directly follows the last record of its lane (an ordered sequence
    /// of changes) and belongs to the same event.
    pub fn continues(&self, hw: &Hw) -> bool {
        self.within(hw)
            .is_some_and(|mark| mark.index == hw.index && mark.part.checked_add(1) == Some(hw.part))
    }

    /// Returns the greatest position seen in the record's lane, if that position is in the record's
    /// transaction.
    #[inline]
    pub fn within(&self, hw: &Hw) -> Option<&LaneMark> {
        self.mark(hw).filter(|mark| mark.position == hw.position)
    }

    /// Increments [`LaneMark::shown`] for the record's lane. A reader calls this after
    /// [`Self::advance`] for each record that passes its filters.
    #[inline]
    pub fn count(&mut self, hw: &Hw) {
        if let Some(mark) = hw.lane.as_ref().and_then(|lane| self.lanes.get_mut(lane)) {
            mark.shown = mark.shown.saturating_add(1);
        }
    }

    /// Makes the record's position the greatest one seen in its lane, unless the record is a
    /// duplicate.
    pub fn advance(&mut self, hw: &Hw) {
        if self.generation != Some(hw.generation) {
            self.generation = Some(hw.generation);
            self.lanes.clear();
        }
        let Some(lane) = &hw.lane else { return };
        if self.is_duplicate(hw) {
            return;
        }
        let mark = match self.lanes.get_mut(lane) {
            Some(mark) => mark,
            None => self.lanes.entry(lane.clone()).or_default(),
        };
        if mark.position != hw.position {
            mark.position.clone_from(&hw.position);
            mark.shown = 0;
        }
        (mark.index, mark.part) = (hw.index, hw.part);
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
