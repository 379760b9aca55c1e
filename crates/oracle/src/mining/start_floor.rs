//! Which rows from before the start of a first start are captured.

use std::collections::BTreeSet;

use crate::model::row::{Operation, RedoRow};
use crate::{Scn, TransactionKey};

/// A first start begins to read before the SCN that it captures from, so that a transaction open then
/// arrives whole. Below that SCN rows of transactions that were listed as open are kept, and all rows from
/// `open_scn` on: who is not listed began there, or has ended before the floor, and then its commit is not
/// captured. It is told by the row alone, so that a restart in between keeps the same rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartFloor {
    /// First SCN whose commits are captured.
    pub scn: Scn,
    /// SCN that was taken before the open transactions were listed.
    pub open_scn: Scn,
    /// Transactions that were listed as open.
    pub open: BTreeSet<TransactionKey>,
}

impl StartFloor {
    /// Whether a row is kept. A DDL from below the floor is not: the dictionary that was read at the start
    /// knows it.
    pub fn keeps(&self, row: &RedoRow) -> bool {
        let is_captured = rule!("start.began_since", row.at.scn >= self.open_scn => false)
            || rule!("start.open", self.open.contains(&row.transaction) => false);
        // Of who is not captured a commit ends nothing, but the row behind it may need its address.
        let is_harmless = row.operation == Operation::Commit;
        row.at.scn >= self.scn
            || is_harmless
            || (rule!("start.ended", is_captured => true) && row.operation != Operation::Ddl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mining::fake::{row, transaction};

    fn floor() -> StartFloor {
        StartFloor { scn: Scn(100), open_scn: Scn(50), open: [transaction(1)].into() }
    }

    #[test]
    fn above_the_floor_every_row_is_kept() {
        assert!(floor().keeps(&row(1, 100, 1, Operation::Insert, transaction(9))));
        assert!(floor().keeps(&row(1, 100, 1, Operation::Ddl, transaction(9))));
    }

    #[test]
    fn below_it_what_was_open_or_may_have_begun_since() {
        let floor = floor();
        assert!(floor.keeps(&row(1, 20, 1, Operation::Insert, transaction(1))));
        assert!(!floor.keeps(&row(1, 20, 2, Operation::Insert, transaction(2))));
        assert!(!floor.keeps(&row(1, 49, 3, Operation::Start, transaction(3))));
        assert!(!floor.keeps(&row(1, 61, 8, Operation::Ddl, transaction(1))));
    }

    /// A restart between the START row of a transaction and its first change does not see that row again.
    #[test]
    fn a_row_is_kept_whether_or_not_its_start_was_seen() {
        assert!(floor().keeps(&row(1, 60, 6, Operation::Insert, transaction(4))));
        assert!(floor().keeps(&row(1, 61, 7, Operation::Commit, transaction(4))));
    }
}
