//! A partition's written, synced and visible positions. No I/O.

use crate::segment::end::LogPosition;
use crate::{Flush, PartitionState, Watermarks};

/// The log start, log end, synced end and watermarks of one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Positions {
    pub(crate) log_start: i64,
    /// The position after the last record.
    pub(crate) log_end: LogPosition,
    /// The position after the last fsynced record.
    pub(crate) synced: LogPosition,
    /// The high watermark. It moves back only on truncation.
    pub(crate) high_watermark: LogPosition,
    /// The last stable offset, which limits `read_committed` readers.
    ///
    /// It is the start of the oldest transaction that is open or whose end marker is not yet
    /// visible. Without such a transaction, it equals the high watermark.
    pub(crate) stable: LogPosition,
    pub(crate) leader_epoch: i32,
    pub(crate) state: PartitionState,
}

impl Positions {
    /// Returns the positions of a fully synced partition.
    pub(super) fn all_at(end: LogPosition, log_start: i64, leader_epoch: i32) -> Self {
        let state = PartitionState::Online;
        Self {
            log_start,
            log_end: end,
            synced: end,
            high_watermark: end,
            stable: end,
            leader_epoch,
            state,
        }
    }

    /// Returns the positions of an offline partition.
    pub(crate) fn offline() -> Self {
        let state = PartitionState::Offline;
        Self { state, ..Self::all_at(LogPosition::start(0), 0, 0) }
    }

    /// Advances the high watermark as far as the flush policy allows (rule L1).
    pub(crate) fn advance_high_watermark(&mut self, flush: Flush) {
        let end = match flush {
            Flush::Durable => self.synced,
            Flush::Interval | Flush::Os => self.log_end,
        };
        if (end.offset, end.segment) > (self.high_watermark.offset, self.high_watermark.segment) {
            self.high_watermark = end;
        }
    }

    /// Updates the last stable offset, keeping it between the log start offset and the high
    /// watermark.
    ///
    /// `unstable` is the start of the oldest transaction that is open or whose end marker is not
    /// yet visible. If it is `None`, the high watermark is used.
    pub(crate) fn update_last_stable(&mut self, unstable: Option<LogPosition>) {
        self.stable = match unstable {
            Some(first) if first.offset < self.high_watermark.offset => {
                LogPosition { offset: first.offset.max(self.log_start), ..first }
            }
            _ => self.high_watermark,
        };
    }

    /// Advances the synced position after a successful fsync. `before_sync` contains the positions from
    /// when the fsync began. Does nothing unless the partition is online.
    pub(super) fn mark_synced(&mut self, before_sync: &Self) {
        if self.state == PartitionState::Online && self.synced.offset < before_sync.log_end.offset {
            self.synced = before_sync.log_end;
        }
    }

    /// Applies a truncation: every position that is after `to` moves back to `to`.
    pub(crate) fn truncate_to(&mut self, to: LogPosition) {
        for mark in [&mut self.log_end, &mut self.synced, &mut self.high_watermark] {
            if mark.offset > to.offset {
                *mark = to;
            }
        }
    }

    pub(super) fn is_synced(&self) -> bool {
        self.synced.offset >= self.log_end.offset
    }

    pub(crate) fn watermarks(&self) -> Watermarks {
        Watermarks {
            log_start: self.log_start,
            high_watermark: self.high_watermark.offset,
            last_stable_offset: self.stable.offset,
            log_end: self.log_end.offset,
            leader_epoch: self.leader_epoch,
            state: self.state,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(offset: i64) -> LogPosition {
        LogPosition { offset, segment: 0, position: offset.unsigned_abs() * 10 }
    }

    fn written(log_end: i64, synced: i64) -> Positions {
        let mut positions = Positions::all_at(at(synced), 0, 0);
        positions.log_end = at(log_end);
        positions
    }

    #[test]
    fn high_watermark_follows_the_flush_policy() {
        for (flush, shown) in [(Flush::Durable, 3), (Flush::Interval, 8), (Flush::Os, 8)] {
            let mut positions = written(8, 3);
            positions.advance_high_watermark(flush);
            assert_eq!(positions.watermarks().high_watermark, shown, "{flush:?}");
        }
    }

    #[test]
    fn high_watermark_does_not_move_back_under_a_stricter_policy() {
        let mut positions = written(8, 3);
        positions.advance_high_watermark(Flush::Os);
        positions.advance_high_watermark(Flush::Durable);
        assert_eq!(positions.watermarks().high_watermark, 8);
    }

    #[test]
    fn last_stable_offset_stays_between_log_start_and_high_watermark() {
        let mut positions = written(8, 5);
        for (first, log_start, stable) in
            [(Some(3), 0, 3), (Some(6), 0, 5), (Some(3), 4, 4), (None, 0, 5)]
        {
            positions.log_start = log_start;
            positions.update_last_stable(first.map(at));
            assert_eq!(
                positions.watermarks().last_stable_offset,
                stable,
                "{first:?} from {log_start}"
            );
        }
    }

    #[test]
    fn sync_that_completes_after_poisoning_is_ignored() {
        let then = written(8, 3);
        let mut positions = Positions { state: PartitionState::Poisoned, ..then };
        positions.mark_synced(&then);
        assert_eq!(positions.synced, at(3));
    }

    #[test]
    fn sync_covers_only_records_appended_before_it_began() {
        let mut grown = written(9, 3);
        grown.mark_synced(&written(5, 3));
        assert_eq!(grown.synced, at(5), "what was appended during the sync is not covered");
        let older = written(5, 3);
        let mut positions = written(9, 7);
        positions.mark_synced(&older);
        assert_eq!(positions.synced, at(7));
    }
}
