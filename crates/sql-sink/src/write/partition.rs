//! Tracks one topic partition. It detects records that were already applied, duplicates from the
//! source, and the ends of source transactions.

use bytes::Bytes;
use highwater_cdc::decode::{DedupState, Overlap};
use highwater_connector::{Hw, LogRecord, TopicPartition};

use crate::error::{Result, position_lost};
use crate::target::Checkpoint;

/// The sink's state for one topic partition. It reflects all records queued for the writer,
/// including those not yet committed.
#[derive(Debug, Default)]
pub(super) struct PartitionState {
    /// The offset of the next record. `None` if there is no checkpoint and no record has been read.
    pub(super) next_offset: Option<i64>,
    expected: Option<(i64, i64)>,
    marks: DedupState,
    overlap: Overlap,
    /// Whether a source transaction has begun and not ended.
    pub(super) is_open: bool,
    /// The key of the previous record, if that was a delete.
    pub(super) deleted_key: Option<Bytes>,
    /// The offsets of bad records that the worker skipped.
    pub(super) skipped: Vec<i64>,
}

impl PartitionState {
    pub(super) fn new(checkpoint: &Checkpoint) -> Self {
        let Checkpoint { next_offset, last_record, marks, .. } = checkpoint.clone();
        Self { next_offset, expected: last_record, marks, ..Self::default() }
    }

    /// Returns true if the checkpoint shows that the record was already applied.
    ///
    /// Fails if the record has the offset of the last applied record but a different timestamp. The
    /// topic was then restored or replaced.
    pub(super) fn is_applied(&self, record: &LogRecord) -> Result<bool> {
        let LogRecord { from, offset, timestamp, .. } = record;
        if self.expected.is_some_and(|(at, time)| at == *offset && time != *timestamp) {
            return Err(position_lost(format!(
                "offset {offset} of {from} is not the record that the target applied; the log was restored or replaced"
            )));
        }
        Ok(self.next_offset.is_some_and(|next| *offset < next))
    }

    /// Checks a jump of the consumer's position from offset `from` to offset `to`. Fails if
    /// retention deleted unapplied records, or if the checkpoint is beyond the end of the log.
    pub(super) fn check_move(&self, partition: &TopicPartition, from: i64, to: i64) -> Result<()> {
        match self.next_offset {
            Some(next) if to < from => Err(position_lost(format!(
                "the target's checkpoint is at offset {next} of {partition}, which is beyond the end of the log"
            ))),
            Some(next) if to > next.max(from) => Err(position_lost(format!(
                "retention deleted offsets {} to {} of {partition} before the sink applied them",
                next.max(from),
                to - 1
            ))),
            _ => Ok(()),
        }
    }

    pub(super) fn is_repeat(&self, hw: &Hw) -> bool {
        self.marks.is_duplicate(hw) || hw.repeats_from_us.is_some() && self.overlap.contains(hw)
    }

    pub(super) fn starts_generation(&self, hw: &Hw) -> bool {
        self.marks.generation != Some(hw.generation)
    }

    /// Updates the partition's state for a new record. Returns true if the record implicitly ends
    /// an open source transaction, whose last record never arrived.
    pub(super) fn advance(&mut self, hw: &Hw, is_trail: bool) -> bool {
        let is_other =
            self.starts_generation(hw) || hw.lane.is_some() && self.marks.within(hw).is_none();
        let ends_previous = self.is_open && is_other;
        self.is_open = match hw.lane {
            Some(_) => is_trail && hw.count.is_none_or(|count| hw.index.saturating_add(1) < count),
            // A restarted source can repeat snapshot rows in the middle of a transaction.
            None => self.is_open && !is_other,
        };
        self.marks.advance(hw);
        if let Some(from) = hw.repeats_from_us {
            self.overlap.insert(hw, from);
        }
        ends_previous
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::Generation;

    use super::*;

    fn hw(lane: Option<&str>, position: &str, index: u64, count: Option<u64>) -> Hw {
        let header = br#"{"v":1,"g":"0000000000000001","pos":"","i":0}"#;
        let (lane, position) = (lane.map(str::to_owned), position.to_owned());
        Hw { lane, position, index, count, ..Hw::decode(header).unwrap() }
    }

    #[test]
    fn a_transaction_stays_open_until_its_last_record_or_the_next_one() {
        let mut state = PartitionState::default();
        let mut step = |hw: Hw| (state.advance(&hw, true), state.is_open);
        assert_eq!(step(hw(Some("a"), "1", 0, Some(2))), (false, true));
        assert_eq!(step(hw(None, "0", 0, None)), (false, true));
        assert_eq!(step(hw(Some("a"), "1", 1, Some(2))), (false, false));
        assert_eq!(step(hw(Some("a"), "2", 0, None)), (false, true));
        assert_eq!(step(hw(Some("a"), "3", 0, None)), (true, true));
        assert_eq!(
            step(Hw { generation: Generation::from_bits(2), ..hw(None, "0", 0, None) }),
            (true, false)
        );
    }

    #[test]
    fn only_a_move_past_unread_records_is_an_error() {
        let state = PartitionState { next_offset: Some(10), ..PartitionState::default() };
        let is_ok = |from, to| state.check_move(&TopicPartition::new("t", 0), from, to).is_ok();
        assert_eq!([is_ok(9, 10), is_ok(9, 11), is_ok(9, 0)], [true, false, false]);
    }
}
