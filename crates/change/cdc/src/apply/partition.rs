//! Tracks one topic partition. It detects records that were already applied, duplicates from the
//! source, and the ends of source transactions.

use bytes::Bytes;
use highwater_connector::remedy::{Action, DISCARDS};
use highwater_connector::{
    Begin, ConnectorError, ErrorKind, Hw, LogRecord, TopicPartition, advice,
};

use super::{Applied, LastRecord};
use crate::decode::{DedupState, Overlap};

/// The error for a checkpoint whose position is no longer in the topic.
#[derive(Debug)]
pub struct PositionLost(pub String);

impl PositionLost {
    /// Returns the error that stops a sink, with the sink's own code.
    pub fn stop(self, code: &'static str) -> ConnectorError {
        let remedy = advice!(
            "apply what the log still has: {}. Then request a snapshot of the source's \
             tables to repair the copy, {DISCARDS}",
            Action::DeleteOffsets.while_stopped()
        );
        ConnectorError::stop(code, ErrorKind::Position, self.0, remedy)
    }
}

/// The sink's state for one topic partition. It reflects all records queued for the writer,
/// including those not yet committed.
#[derive(Debug, Default)]
pub struct PartitionState {
    /// The offset of the next record. `None` if there is no checkpoint and no record has been read.
    pub next_offset: Option<i64>,
    /// The checkpoint's last applied record, which must still be at its offset.
    expected: Option<LastRecord>,
    /// The source positions up to which a record is a repeat.
    marks: DedupState,
    overlap: Overlap,
    /// Whether a source transaction has begun and not ended.
    pub is_open: bool,
    /// The key of the previous record, if that was a delete.
    pub deleted_key: Option<Bytes>,
    /// The offsets of bad records that the worker skipped.
    pub skipped: Vec<i64>,
}

impl PartitionState {
    /// Continues after the records that a target has applied.
    pub fn new(applied: &Applied) -> Self {
        let Applied { next_offset, last_record, marks, .. } = applied.clone();
        Self { next_offset, expected: last_record, marks, ..Self::default() }
    }

    /// Returns true if the checkpoint shows that the record was already applied.
    ///
    /// Fails if the record has the offset of the last applied record but a different timestamp. The
    /// topic was then restored or replaced.
    pub fn is_applied(&self, record: &LogRecord) -> Result<bool, PositionLost> {
        let LogRecord { from, offset, timestamp, .. } = record;
        if self.expected.is_some_and(|last| last.offset == *offset && last.timestamp != *timestamp)
        {
            return Err(PositionLost(format!(
                "offset {offset} of {from} is not the record that the target applied; the log was restored or replaced"
            )));
        }
        Ok(self.next_offset.is_some_and(|next| *offset < next))
    }

    /// Checks a jump of the consumer's position from offset `from` to offset `to`. Fails if
    /// retention deleted unapplied records, or if the checkpoint is beyond the end of the log.
    pub fn check_move(
        &self,
        partition: &TopicPartition,
        from: i64,
        to: i64,
    ) -> Result<(), PositionLost> {
        match self.next_offset {
            Some(next) if to < from => Err(PositionLost(format!(
                "the target's checkpoint is at offset {next} of {partition}, which is beyond the end of the log"
            ))),
            Some(next) if to > next.max(from) => Err(PositionLost(format!(
                "retention deleted offsets {} to {} of {partition} before the sink applied them",
                next.max(from),
                to - 1
            ))),
            _ => Ok(()),
        }
    }

    /// Returns true if the source has sent this record before.
    pub fn is_repeat(&self, hw: &Hw) -> bool {
        self.marks.is_duplicate(hw) || hw.repeats_from_us.is_some() && self.overlap.contains(hw)
    }

    /// Returns true if the record has another generation than the one before it.
    pub fn starts_generation(&self, hw: &Hw) -> bool {
        self.marks.generation != Some(hw.generation)
    }

    /// Returns where a sink starts. Without a checkpoint, it needs all rows of the source.
    pub const fn begin(&self) -> Begin {
        if self.next_offset.is_none() { Begin::Complete } else { Begin::Earliest }
    }

    /// Handles the last record of a transaction, which the worker has withheld. Returns true if it
    /// ends the open transaction.
    pub fn pass_end(&mut self, hw: &Hw) -> bool {
        let ends_transaction = self.is_open && !self.starts_generation(hw) && !self.is_repeat(hw);
        self.is_open &= !ends_transaction;
        ends_transaction
    }

    /// Returns true if the record belongs to a transaction, and is not marked as its last.
    pub fn expects_more(hw: &Hw) -> bool {
        hw.lane.is_some() && hw.count.is_none_or(|count| hw.index.saturating_add(1) < count)
    }

    /// Updates the partition's state for a new record. Returns true if the record implicitly ends
    /// an open source transaction, whose last record never arrived.
    pub fn advance(&mut self, hw: &Hw, is_trail: bool) -> bool {
        // Only the records of a transaction have a lane; snapshot rows have none.
        let is_other_transaction =
            self.starts_generation(hw) || hw.lane.is_some() && self.marks.within(hw).is_none();
        let ends_previous = self.is_open && is_other_transaction;
        self.is_open = match hw.lane {
            Some(_) => is_trail && Self::expects_more(hw),
            // A restarted source can repeat snapshot rows in the middle of a transaction.
            None => self.is_open && !is_other_transaction,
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
        let lane = lane.map(str::to_owned);
        let position = position.to_owned();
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
