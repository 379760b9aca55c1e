//! Decides whether a client can resume from its saved position, and at which offset. This module
//! does no I/O.
//!
//! The position must still match the log's history (rule S2 in `internals/invariants.md`).

use highwater_kafka_client::{EpochEnd, Watermarks};

use super::fingerprint::Fingerprint;
use super::token::RecordPosition;

/// The facts about the log that are needed to validate a client's resume position. If a fact is
/// missing, [`decide`] asks its caller to look it up.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct LogState {
    pub(crate) watermarks: Watermarks,
    pub(crate) record: Option<RecordAtOffset>,
    pub(crate) epoch: Option<Epoch>,
    /// True if the server has already waited for the end of the log to reach the client's resume
    /// position.
    pub(crate) held: bool,
}

/// The content of the log at the offset of a client's resume position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RecordAtOffset {
    /// The offset contains a record. The value is the record's hash, or `None` if the record cannot
    /// be decoded.
    Record(Option<Fingerprint>),
    /// The offset holds no record, because compaction removed the record.
    Nothing,
}

/// The broker's information about the leader epoch that is stored in a client's resume token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Epoch {
    /// The offset at which the epoch ends, as reported by Kafka's `OffsetForLeaderEpoch` request.
    pub(crate) end: EpochEnd,
    /// The current leader epoch, if the log reports it.
    pub(crate) current: Option<i32>,
}

/// The result of validating a client's saved position: a final outcome, or a further lookup that
/// the caller must perform.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Decision {
    /// The caller must fetch the record at the resume position's offset, then call [`decide`]
    /// again.
    AskRecord,
    /// The caller must look up the end offset of the resume position's leader epoch, then call
    /// [`decide`] again.
    AskEpoch,
    /// The caller must wait for the log to reach the resume position's offset, then call [`decide`]
    /// again.
    Hold,
    /// The client can resume, starting at this offset.
    Resume(i64),
    /// Records after the client's resume position were deleted from the log.
    Gone,
    /// The log no longer contains the record that the position was issued for.
    HistoryChanged,
    /// The client's resume position is beyond the end of the log, even after waiting for the log to
    /// catch up.
    AheadOfLog,
}

/// Decides whether a client can resume at the saved `position`. If `facts` is not sufficient,
/// the result names the lookup that the caller must perform first.
pub(crate) fn decide(position: &RecordPosition, facts: &LogState) -> Decision {
    if position.offset >= facts.watermarks.last_stable {
        decide_ahead_of_log(position, facts)
    } else if position.offset < facts.watermarks.log_start {
        decide_below_log_start(position, facts)
    } else {
        decide_within_log(position, facts)
    }
}

/// Decides how to handle a resume position at or beyond the end of the log. Either the log was
/// truncated, or this server's copy of the log has not caught up yet.
fn decide_ahead_of_log(position: &RecordPosition, facts: &LogState) -> Decision {
    let Some(Epoch { end, current }) = facts.epoch else { return Decision::AskEpoch };
    // The position's epoch has ended if a newer epoch exists, or if the log continues past its end.
    // If it ended at or before the position, the position's record was truncated.
    let has_epoch_ended = current.is_some_and(|current| current > position.leader_epoch)
        || (end.end_offset >= 0 && end.end_offset < facts.watermarks.high_watermark);
    match (has_epoch_ended && end.end_offset <= position.offset, facts.held) {
        (true, _) => Decision::HistoryChanged,
        (false, false) => Decision::Hold,
        (false, true) => Decision::AheadOfLog,
    }
}

/// Decides how to handle a resume position whose record was deleted by retention.
///
/// The client can resume only if no record after that position was deleted. For example, a client
/// that had read to the end before all records expired has missed nothing.
fn decide_below_log_start(position: &RecordPosition, facts: &LogState) -> Decision {
    let log_start = facts.watermarks.log_start;
    // `vacant` offsets after the position held nothing to deliver, so their deletion loses nothing.
    if log_start - position.offset - 1 > position.vacant.into() {
        return Decision::Gone;
    }
    match facts.epoch {
        None => Decision::AskEpoch,
        Some(epoch) if epoch.holds(&RecordPosition { offset: log_start - 1, ..*position }) => {
            Decision::Resume(log_start)
        }
        Some(_) => Decision::Gone,
    }
}

/// Decides how to handle a resume position within the log's retained range.
///
/// The record at that offset must match the token's fingerprint. If compaction removed the record,
/// the token's leader epoch is checked instead.
fn decide_within_log(position: &RecordPosition, facts: &LogState) -> Decision {
    match (facts.record, facts.epoch) {
        (None, _) => Decision::AskRecord,
        (Some(RecordAtOffset::Record(fingerprint)), _)
            if fingerprint == Some(position.fingerprint) =>
        {
            Decision::Resume(position.offset + 1)
        }
        (Some(RecordAtOffset::Record(_)), _) => Decision::HistoryChanged,
        (Some(RecordAtOffset::Nothing), None) => Decision::AskEpoch,
        (Some(RecordAtOffset::Nothing), Some(epoch)) if epoch.holds(position) => {
            Decision::Resume(position.offset + 1)
        }
        (Some(RecordAtOffset::Nothing), Some(_)) => Decision::HistoryChanged,
    }
}

impl Epoch {
    /// Returns true if the resume position's leader epoch ends after the position's offset. This
    /// shows that the log was not truncated at or before that offset.
    fn holds(&self, position: &RecordPosition) -> bool {
        self.end.leader_epoch == position.leader_epoch && self.end.end_offset > position.offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resource::contract::ContractHash;

    const MINE: Fingerprint = Fingerprint([1; 8]);
    const OTHER: Fingerprint = Fingerprint([2; 8]);

    fn position(offset: i64, leader_epoch: i32) -> RecordPosition {
        RecordPosition {
            offset,
            leader_epoch,
            contract: ContractHash([0; 8]),
            fingerprint: MINE,
            grants: None,
            vacant: 0,
            shard: None,
            snapshots_until: None,
        }
    }

    fn log(log_start: i64, end: i64) -> LogState {
        let watermarks = Watermarks { log_start, high_watermark: end, last_stable: end };
        LogState { watermarks, record: None, epoch: None, held: false }
    }

    fn epoch(leader_epoch: i32, end_offset: i64, current: Option<i32>) -> Option<Epoch> {
        Some(Epoch { end: EpochEnd { leader_epoch, end_offset }, current })
    }

    #[test]
    fn matching_record_resumes_at_the_next_offset() {
        let facts = log(0, 10);
        assert_eq!(decide(&position(5, 3), &facts), Decision::AskRecord);
        let facts = LogState { record: Some(RecordAtOffset::Record(Some(MINE))), ..facts };
        assert_eq!(decide(&position(5, 3), &facts), Decision::Resume(6));
        assert_eq!(decide(&position(0, 3), &facts), Decision::Resume(1));
        assert_eq!(decide(&position(9, 3), &facts), Decision::Resume(10));
    }

    #[test]
    fn different_record_means_history_changed() {
        for found in [Some(OTHER), None] {
            let facts = LogState { record: Some(RecordAtOffset::Record(found)), ..log(0, 10) };
            assert_eq!(decide(&position(5, 3), &facts), Decision::HistoryChanged);
        }
    }

    #[test]
    fn a_compacted_record_resumes_while_its_epoch_covers_it() {
        let facts = LogState { record: Some(RecordAtOffset::Nothing), ..log(0, 10) };
        assert_eq!(decide(&position(5, 3), &facts), Decision::AskEpoch);
        let covered = LogState { epoch: epoch(3, 6, Some(4)), ..facts };
        assert_eq!(decide(&position(5, 3), &covered), Decision::Resume(6));
        for lost in [epoch(3, 5, Some(4)), epoch(2, 9, Some(4)), epoch(-1, -1, None)] {
            let facts = LogState { epoch: lost, ..facts };
            assert_eq!(decide(&position(5, 3), &facts), Decision::HistoryChanged, "{lost:?}");
        }
    }

    #[test]
    fn ended_epoch_beyond_the_log_end_means_history_changed() {
        let facts = log(0, 10);
        assert_eq!(decide(&position(10, 3), &facts), Decision::AskEpoch);
        for ended in [epoch(3, 8, Some(4)), epoch(3, 10, Some(4)), epoch(2, 8, Some(4))] {
            let facts = LogState { epoch: ended, ..facts };
            assert_eq!(decide(&position(10, 3), &facts), Decision::HistoryChanged, "{ended:?}");
        }
        let silent = LogState { epoch: epoch(3, 8, None), ..facts };
        assert_eq!(decide(&position(10, 3), &silent), Decision::HistoryChanged);
    }

    #[test]
    fn position_ahead_in_the_same_epoch_waits_and_then_fails() {
        for same in [epoch(3, 10, Some(3)), epoch(2, 10, Some(2)), epoch(3, 10, None)] {
            let waiting = LogState { epoch: same, ..log(0, 10) };
            assert_eq!(decide(&position(12, 3), &waiting), Decision::Hold, "{same:?}");
            let held = LogState { held: true, ..waiting };
            assert_eq!(decide(&position(12, 3), &held), Decision::AheadOfLog, "{same:?}");
        }
    }

    #[test]
    fn ended_epoch_that_covers_the_position_still_waits() {
        // The record is in the log but not yet readable.
        let waiting = LogState { epoch: epoch(3, 15, Some(4)), ..log(0, 10) };
        assert_eq!(decide(&position(12, 3), &waiting), Decision::Hold);
    }

    #[test]
    fn position_before_the_log_start_is_gone() {
        let facts = LogState { epoch: epoch(3, 20, Some(3)), ..log(10, 20) };
        assert_eq!(decide(&position(8, 3), &facts), Decision::Gone);
        assert_eq!(decide(&position(0, 3), &facts), Decision::Gone);
    }

    #[test]
    fn position_just_before_the_log_start_resumes_if_the_epoch_is_known() {
        let facts = log(10, 10);
        assert_eq!(decide(&position(9, 3), &facts), Decision::AskEpoch);
        let known = LogState { epoch: epoch(3, 10, Some(3)), ..facts };
        assert_eq!(decide(&position(9, 3), &known), Decision::Resume(10));
        let unknown = LogState { epoch: epoch(-1, -1, Some(4)), ..facts };
        assert_eq!(decide(&position(9, 3), &unknown), Decision::Gone);
    }
}
