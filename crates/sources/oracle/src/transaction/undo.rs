//! Undo rows, and the rules that match each one to the change that it reverses.
//!
//! Oracle writes undo rows when it rolls back to a savepoint or rolls back a failed statement. They
//! reverse the changes from the newest to the oldest. An undo row has the opposite operation, such
//! as DELETE for an INSERT, and the ROWID of the changed row. It has no other reference to the
//! change, so matching relies on the ROWID and the order.

use std::sync::Arc;

use super::lob::row_id::PLACEHOLDER;
use crate::{Image, RedoPoint, TableName, Verb};

/// A row with `ROLLBACK` = 1, which undoes one earlier change of its transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Undo {
    /// Position of the undo row.
    pub at: RedoPoint,
    /// The verb of the undo row itself: [`Verb::Delete`] undoes an insert.
    pub verb: Verb,
    /// Table of the row.
    pub table: Arc<TableName>,
    /// The ROWID. It is the real one even if the change had only a placeholder.
    pub row_id: Box<str>,
}

/// Returns true if a change has the placeholder ROWID or a synthetic one derived from it.
fn lacks_row_id(change: &ChangeKey) -> bool {
    change.row_id.starts_with(PLACEHOLDER)
}

/// Counts of the outcomes of undo rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct UndoCounts {
    /// Number of changes that were removed.
    pub removed: u64,
    /// Number of large object changes that were kept as updates with unavailable values. Such a
    /// change may consist of several `DBMS_LOB` calls, and an undo row reverses only one.
    pub downgraded: u64,
    /// Number of undo rows that matched no change.
    pub unmatched: u64,
}

impl UndoCounts {
    /// Adds another set of counts to this one.
    pub(super) const fn add(&mut self, other: Self) {
        self.removed += other.removed;
        self.downgraded += other.downgraded;
        self.unmatched += other.unmatched;
    }
}

/// The fields that identify a change for matching with undo rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ChangeKey {
    /// The change's index in the transaction, from 0.
    pub(super) number: u64,
    /// The kind of change.
    pub(super) verb: Verb,
    /// The kind of SQL text that the change has.
    pub(super) image: Image,
    /// The changed table.
    pub(super) table: Arc<TableName>,
    /// The changed row's ROWID.
    pub(super) row_id: Box<str>,
}

/// The effect of an undo row on the newest remaining change of its row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum UndoEffect {
    /// The undo row reverses the newest remaining change to its table row.
    Takes,
    /// The undo row reverses an older change to the same table row. The newest change to that row
    /// must then have been rolled back too, so it is also removed.
    Voids,
    /// The undo row is ignored, because it is an additional undo row for a large object change that
    /// was already undone.
    Surplus,
}

impl Undo {
    /// Returns true if this undo row reverses `newest` although the ROWID of `newest` is unknown.
    ///
    /// `newest` is the transaction's last change that has not been undone. Without a ROWID, the
    /// match uses only the table and the operation.
    pub(super) fn takes_placeholder(&self, newest: &ChangeKey) -> bool {
        lacks_row_id(newest) && newest.table == self.table && newest.verb.inverse() == self.verb
    }
}

/// Decides how an undo row affects the newest remaining change to the same table row. `undo` is the
/// undo row's operation, and `newest` is the change's operation.
///
/// An undo row of type UPDATE never reverses an INSERT or a DELETE. One large object change can
/// have several such undo rows, and the extra ones must not remove the row's INSERT.
pub(super) fn undo_effect(undo: Verb, newest: Verb) -> UndoEffect {
    if newest.inverse() == undo {
        UndoEffect::Takes
    } else if undo == Verb::Update {
        UndoEffect::Surplus
    } else {
        UndoEffect::Voids
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RedoThread, Scn};

    #[test]
    fn undo_reverses_a_change_with_the_inverse_verb() {
        assert_eq!(undo_effect(Verb::Delete, Verb::Insert), UndoEffect::Takes);
        assert_eq!(undo_effect(Verb::Insert, Verb::Delete), UndoEffect::Takes);
        assert_eq!(undo_effect(Verb::Update, Verb::Update), UndoEffect::Takes);
    }

    #[test]
    fn leftover_update_undo_removes_no_insert_or_delete() {
        assert_eq!(undo_effect(Verb::Update, Verb::Insert), UndoEffect::Surplus);
        assert_eq!(undo_effect(Verb::Update, Verb::Delete), UndoEffect::Surplus);
    }

    #[test]
    fn undo_of_an_insert_or_delete_voids_later_changes_of_the_row() {
        assert_eq!(undo_effect(Verb::Delete, Verb::Update), UndoEffect::Voids);
        assert_eq!(undo_effect(Verb::Delete, Verb::Delete), UndoEffect::Voids);
        assert_eq!(undo_effect(Verb::Insert, Verb::Update), UndoEffect::Voids);
    }

    #[test]
    fn a_change_without_a_row_id_is_known_by_table_and_verb() {
        let table = |table: &str| {
            Arc::new(TableName { pdb: None, owner: "SHOP".into(), table: table.into() })
        };
        let at = RedoPoint { thread: RedoThread(1), scn: Scn(9), address: None };
        let orders = table("ORDERS");
        let row_id = "AAAR3qAAEAAAACXAAA".into();
        let undo = Undo { at, verb: Verb::Delete, table: Arc::clone(&orders), row_id };
        let newest = |table, verb, row_id: &str| {
            let image = Image::Statement;
            let row_id = row_id.into();
            ChangeKey { number: 0, verb, image, table, row_id }
        };
        let insert = Verb::Insert;
        let made = "AAAAAAAAAAAAAAAAAA#9";
        assert!(undo.takes_placeholder(&newest(Arc::clone(&orders), insert, made)));
        assert!(undo.takes_placeholder(&newest(Arc::clone(&orders), insert, PLACEHOLDER)));
        assert!(!undo.takes_placeholder(&newest(Arc::clone(&orders), insert, &undo.row_id)));
        assert!(!undo.takes_placeholder(&newest(Arc::clone(&orders), Verb::Update, made)));
        assert!(!undo.takes_placeholder(&newest(table("LINES"), insert, made)));
    }
}
