//! Compares transaction ids, and decides whether a committed transaction is visible in a
//! transaction snapshot.

use serde::{Deserialize, Serialize};

use crate::offset::lsn::Lsn;

/// Returns true if `first` was assigned before `second`. Transaction ids wrap around.
pub(crate) const fn precedes(first: u32, second: u32) -> bool {
    first.wrapping_sub(second).cast_signed() < 0
}

/// A committed transaction of the replication stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Commit {
    pub(crate) xid: u32,
    /// The LSN at which the transaction's commit record starts.
    pub(crate) lsn: Lsn,
}

/// The `xmin` and `xmax` of a transaction snapshot. When the snapshot was taken, all transactions
/// before `xmin` had ended, and none from `xmax` on had.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Horizon {
    pub(crate) xmin: u32,
    pub(crate) xmax: u32,
}

/// A transaction snapshot, used to decide whether a query could see a given commit.
///
/// On a primary, comparing LSNs is not enough. While a commit waits for a synchronous standby, it
/// is already in the WAL and in the replication stream, but is not yet visible to queries.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Visibility {
    pub(crate) horizon: Horizon,
    running: Vec<u32>,
    /// On a standby, the WAL replay position read just before the snapshot was taken. It is needed
    /// because a standby's snapshot lists no running transactions.
    pub(crate) replayed: Option<Lsn>,
}

impl Visibility {
    /// Parses the text of `pg_current_snapshot()`, such as `10:20:10,14`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // The stream has only the low half of each id.
        let xid = |text: &str| u32::try_from(text.parse::<u64>().ok()? & 0xFFFF_FFFF).ok();
        let mut parts = text.split(':');
        let horizon = Horizon { xmin: xid(parts.next()?)?, xmax: xid(parts.next()?)? };
        let running = parts.next()?.split(',').filter(|it| !it.is_empty()).map(xid);
        Some(Self { horizon, running: running.collect::<Option<_>>()?, replayed: None })
    }

    /// Returns true if the snapshot is known to contain the commit.
    pub(crate) fn sees(&self, commit: Commit) -> bool {
        self.replayed.map_or_else(|| self.has_ended(commit.xid), |replayed| commit.lsn < replayed)
    }

    /// Returns true if the snapshot contains every commit that `other` contains.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        self.replayed >= other.replayed
            && !precedes(self.horizon.xmax, other.horizon.xmax)
            && self.running.iter().all(|xid| !other.has_ended(*xid))
    }

    /// Returns true if transaction `xid` had ended when the snapshot was taken. Valid only for
    /// top-level transactions on a primary.
    pub(crate) fn has_ended(&self, xid: u32) -> bool {
        precedes(xid, self.horizon.xmax) && !self.running.contains(&xid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn visibility_holds_across_a_wraparound() {
        let snapshot = Visibility::parse("4294967290:4294967306:4294967290,4294967300").unwrap();
        let sees = |xid| snapshot.sees(Commit { xid, lsn: Lsn(0) });
        assert!(sees(4_294_967_289) && sees(4_294_967_295) && sees(9));
        assert!(!sees(4_294_967_290) && !sees(4) && !sees(10));
    }

    #[test]
    fn standby_visibility_uses_the_replay_position() {
        let snapshot = Visibility { replayed: Some(Lsn(7)), ..Visibility::parse("1:9:").unwrap() };
        assert!(snapshot.sees(Commit { xid: 5, lsn: Lsn(6) }));
        assert!(!snapshot.sees(Commit { xid: 5, lsn: Lsn(7) }));
    }
}
