//! The state of a consumer that began with `begin=snapshot`, until it is like any other.

use highwater_cdc::baseline::Filter;
use highwater_cdc::decode::DedupState;
use highwater_connector::Hw;

use crate::position::token::SnapshotsEnd;

/// Hides each table's records before the snapshot from which the table starts.
#[derive(Clone, Eq, Debug)]
pub(crate) struct SnapshotStart {
    /// The end of the last of the snapshots. Resume tokens carry it.
    pub(crate) until: SnapshotsEnd,
    pub(crate) filter: Filter,
}

/// Filters with the same end differ only about records that retention has deleted.
impl PartialEq for SnapshotStart {
    fn eq(&self, other: &Self) -> bool {
        self.until == other.until
    }
}

impl SnapshotStart {
    /// Returns true if this record starts a transaction after the snapshots. The state must last
    /// that long, because a transaction with hidden records is counted to its end.
    pub(super) fn ends_at(&self, offset: i64, hw: &Hw, dedup: &DedupState) -> bool {
        offset >= self.until.offset
            && hw.lane.is_some()
            && dedup.within(hw).is_none()
            && !dedup.is_duplicate(hw)
    }
}
