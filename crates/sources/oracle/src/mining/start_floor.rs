//! Filters the redo rows below the SCN at which a new connector starts capturing. Only rows of
//! transactions that may be open at that SCN are kept.

use std::collections::BTreeSet;

use crate::model::row::{Operation, RedoRow};
use crate::{Scn, TransactionKey};

/// The SCN from which a new connector captures commits, and a filter for the redo rows below that
/// SCN.
///
/// Mining begins earlier than this SCN, so that transactions that were open at the start are read
/// completely. An earlier row is kept if the database listed its transaction as open. It is also
/// kept if its SCN is at least `open_scn`, because its transaction may have begun after the list
/// was read.
///
/// The decision depends only on the row, so a restart keeps the same rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartFloor {
    /// First SCN whose commits are captured.
    pub scn: Scn,
    /// The database's current SCN, read just before the open transactions were listed.
    pub open_scn: Scn,
    /// The transactions that the database listed as open at the connector's first start.
    pub open: BTreeSet<TransactionKey>,
}

impl StartFloor {
    /// Returns true if a redo row must be processed after a first start. A DDL row below the start
    /// SCN is dropped, because the data dictionary read at startup already reflects it.
    pub(crate) fn keeps(&self, row: &RedoRow) -> bool {
        let is_captured = rule!("start.began_since", row.at.scn >= self.open_scn => false)
            || rule!("start.open", self.open.contains(&row.transaction) => false);
        // The commit of an uncaptured transaction has no effect, but the next row may need its
        // address.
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
    fn below_the_floor_only_open_or_later_transactions_are_kept() {
        let floor = floor();
        assert!(floor.keeps(&row(1, 20, 1, Operation::Insert, transaction(1))));
        assert!(!floor.keeps(&row(1, 20, 2, Operation::Insert, transaction(2))));
        assert!(!floor.keeps(&row(1, 49, 3, Operation::Start, transaction(3))));
        assert!(!floor.keeps(&row(1, 61, 8, Operation::Ddl, transaction(1))));
    }

    /// Checks that a row is kept even if its transaction's START row was not seen, as after a
    /// restart between the START row and the first change.
    #[test]
    fn a_row_is_kept_whether_or_not_its_start_was_seen() {
        assert!(floor().keeps(&row(1, 60, 6, Operation::Insert, transaction(4))));
        assert!(floor().keeps(&row(1, 61, 7, Operation::Commit, transaction(4))));
    }
}
