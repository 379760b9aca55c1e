//! Decides where a saved position resumes (rule S2), without I/O.

use highwater_kafka::{EpochEnd, Watermarks};

use super::fingerprint::Fingerprint;
use super::token::RecordPosition;

/// The known state of the log. [`decide`] requests any fact that is missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LogState {
    pub(crate) edges: Watermarks,
    pub(crate) record: Option<RecordAtOffset>,
    pub(crate) epoch: Option<Epoch>,
    /// True if the server has already waited for the log to catch up.
    pub(crate) held: bool,
}

/// The content of the log at the position's offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecordAtOffset {
    /// A record, with its fingerprint if it is a valid trail record.
    Record(Option<Fingerprint>),
    /// No record, because compaction removed it.
    Nothing,
}

/// The log's information about the position's leader epoch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Epoch {
    /// The OffsetForLeaderEpoch result.
    pub(crate) end: EpochEnd,
    /// The current leader epoch, if the log reports it.
    pub(crate) current: Option<i32>,
}

/// The next step for a saved position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Decision {
    /// Fetch the record at the offset.
    AskRecord,
    /// Look up the end offset of the epoch.
    AskEpoch,
    /// Wait for the log to reach the offset.
    Hold,
    /// Resume at this offset.
    Resume(i64),
    /// The records after the position were deleted.
    Gone,
    /// The log no longer contains the record that the position was issued for.
    HistoryChanged,
    /// The log has not reached the position.
    AheadOfLog,
}

/// Returns the decision, or the fact that is needed to make it.
pub(crate) fn decide(place: &RecordPosition, facts: &LogState) -> Decision {
    if place.offset >= facts.edges.last_stable {
        ahead(place, facts)
    } else if place.offset < facts.edges.log_start {
        below(place, facts)
    } else {
        inside(place, facts)
    }
}

/// Decides for a position at or beyond the end of the log. Either the log was truncated and has
/// diverged, or it is lagging.
fn ahead(place: &RecordPosition, facts: &LogState) -> Decision {
    let Some(Epoch { end, current }) = facts.epoch else { return Decision::AskEpoch };
    let left = current.is_some_and(|current| current > place.leader_epoch)
        || (end.end_offset >= 0 && end.end_offset < facts.edges.high_watermark);
    match (left && end.end_offset <= place.offset, facts.held) {
        (true, _) => Decision::HistoryChanged,
        (false, false) => Decision::Hold,
        (false, true) => Decision::AheadOfLog,
    }
}

/// Decides for a position before the log start. It is gone unless its next record is the first
/// retained one: a client that had read to the end before all records expired has missed nothing.
fn below(place: &RecordPosition, facts: &LogState) -> Decision {
    let log_start = facts.edges.log_start;
    if log_start - place.offset - 1 > place.vacant.into() {
        return Decision::Gone;
    }
    match facts.epoch {
        None => Decision::AskEpoch,
        Some(epoch) if epoch.holds(&RecordPosition { offset: log_start - 1, ..*place }) => {
            Decision::Resume(log_start)
        }
        Some(_) => Decision::Gone,
    }
}

/// Decides for a position within the log by comparing the record's fingerprint. If compaction
/// removed the record, its epoch is checked instead.
fn inside(place: &RecordPosition, facts: &LogState) -> Decision {
    match (facts.record, facts.epoch) {
        (None, _) => Decision::AskRecord,
        (Some(RecordAtOffset::Record(fingerprint)), _)
            if fingerprint == Some(place.fingerprint) =>
        {
            Decision::Resume(place.offset + 1)
        }
        (Some(RecordAtOffset::Record(_)), _) => Decision::HistoryChanged,
        (Some(RecordAtOffset::Nothing), None) => Decision::AskEpoch,
        (Some(RecordAtOffset::Nothing), Some(epoch)) if epoch.holds(place) => {
            Decision::Resume(place.offset + 1)
        }
        (Some(RecordAtOffset::Nothing), Some(_)) => Decision::HistoryChanged,
    }
}

impl Epoch {
    /// Returns true if the position's epoch extends beyond the position's offset.
    fn holds(&self, place: &RecordPosition) -> bool {
        self.end.leader_epoch == place.leader_epoch && self.end.end_offset > place.offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::contract::ContractHash;

    const MINE: Fingerprint = Fingerprint([1; 8]);
    const OTHER: Fingerprint = Fingerprint([2; 8]);

    fn place(offset: i64, leader_epoch: i32) -> RecordPosition {
        RecordPosition {
            offset,
            leader_epoch,
            contract: ContractHash([0; 8]),
            fingerprint: MINE,
            grants: None,
            vacant: 0,
        }
    }

    fn log(log_start: i64, end: i64) -> LogState {
        let edges = Watermarks { log_start, high_watermark: end, last_stable: end };
        LogState { edges, record: None, epoch: None, held: false }
    }

    fn epoch(leader_epoch: i32, end_offset: i64, current: Option<i32>) -> Option<Epoch> {
        Some(Epoch { end: EpochEnd { leader_epoch, end_offset }, current })
    }

    #[test]
    fn matching_record_resumes_at_the_next_offset() {
        let facts = log(0, 10);
        assert_eq!(decide(&place(5, 3), &facts), Decision::AskRecord);
        let facts = LogState { record: Some(RecordAtOffset::Record(Some(MINE))), ..facts };
        assert_eq!(decide(&place(5, 3), &facts), Decision::Resume(6));
        assert_eq!(decide(&place(0, 3), &facts), Decision::Resume(1));
        assert_eq!(decide(&place(9, 3), &facts), Decision::Resume(10));
    }

    #[test]
    fn different_record_means_history_changed() {
        for found in [Some(OTHER), None] {
            let facts = LogState { record: Some(RecordAtOffset::Record(found)), ..log(0, 10) };
            assert_eq!(decide(&place(5, 3), &facts), Decision::HistoryChanged);
        }
    }

    #[test]
    fn a_compacted_record_resumes_while_its_epoch_covers_it() {
        let facts = LogState { record: Some(RecordAtOffset::Nothing), ..log(0, 10) };
        assert_eq!(decide(&place(5, 3), &facts), Decision::AskEpoch);
        let covered = LogState { epoch: epoch(3, 6, Some(4)), ..facts };
        assert_eq!(decide(&place(5, 3), &covered), Decision::Resume(6));
        for lost in [epoch(3, 5, Some(4)), epoch(2, 9, Some(4)), epoch(-1, -1, None)] {
            let facts = LogState { epoch: lost, ..facts };
            assert_eq!(decide(&place(5, 3), &facts), Decision::HistoryChanged, "{lost:?}");
        }
    }

    #[test]
    fn ended_epoch_beyond_the_log_end_means_history_changed() {
        let facts = log(0, 10);
        assert_eq!(decide(&place(10, 3), &facts), Decision::AskEpoch);
        for ended in [epoch(3, 8, Some(4)), epoch(3, 10, Some(4)), epoch(2, 8, Some(4))] {
            let facts = LogState { epoch: ended, ..facts };
            assert_eq!(decide(&place(10, 3), &facts), Decision::HistoryChanged, "{ended:?}");
        }
        let silent = LogState { epoch: epoch(3, 8, None), ..facts };
        assert_eq!(decide(&place(10, 3), &silent), Decision::HistoryChanged);
    }

    #[test]
    fn position_ahead_in_the_same_epoch_waits_and_then_fails() {
        for same in [epoch(3, 10, Some(3)), epoch(2, 10, Some(2)), epoch(3, 10, None)] {
            let waiting = LogState { epoch: same, ..log(0, 10) };
            assert_eq!(decide(&place(12, 3), &waiting), Decision::Hold, "{same:?}");
            let held = LogState { held: true, ..waiting };
            assert_eq!(decide(&place(12, 3), &held), Decision::AheadOfLog, "{same:?}");
        }
    }

    #[test]
    fn ended_epoch_that_covers_the_position_still_waits() {
        // The record is in the log but not yet readable.
        let waiting = LogState { epoch: epoch(3, 15, Some(4)), ..log(0, 10) };
        assert_eq!(decide(&place(12, 3), &waiting), Decision::Hold);
    }

    #[test]
    fn position_before_the_log_start_is_gone() {
        let facts = LogState { epoch: epoch(3, 20, Some(3)), ..log(10, 20) };
        assert_eq!(decide(&place(8, 3), &facts), Decision::Gone);
        assert_eq!(decide(&place(0, 3), &facts), Decision::Gone);
    }

    #[test]
    fn position_just_before_the_log_start_resumes_if_the_epoch_is_known() {
        let facts = log(10, 10);
        assert_eq!(decide(&place(9, 3), &facts), Decision::AskEpoch);
        let known = LogState { epoch: epoch(3, 10, Some(3)), ..facts };
        assert_eq!(decide(&place(9, 3), &known), Decision::Resume(10));
        let unknown = LogState { epoch: epoch(-1, -1, Some(4)), ..facts };
        assert_eq!(decide(&place(9, 3), &unknown), Decision::Gone);
    }
}
