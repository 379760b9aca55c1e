//! Undo rows, and the rules that match them to earlier changes of their transaction.
//!
//! A rollback to a savepoint, or of one failed statement, undoes changes from the newest to the
//! oldest. Each undo is a row with the inverse verb and the ROWID of the changed row. Its redo
//! address does not refer to the change, so the match relies on the ROWID and the order.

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
pub struct UndoCounts {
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
    /// The undo row reverses an earlier change to the same table row. That restores the table row
    /// to a state before the newest change, so the newest change is removed too.
    Voids,
    /// The undo row belongs to a large object change that an earlier undo row already affected, and
    /// has no effect.
    Surplus,
}

impl Undo {
    /// Returns true if this undo row reverses `newest`, the transaction's newest remaining change,
    /// when that change lacks its real ROWID. The two are then matched by table and operation.
    pub(super) fn takes_placeholder(&self, newest: &ChangeKey) -> bool {
        lacks_row_id(newest) && newest.table == self.table && newest.verb.inverse() == self.verb
    }
}

/// Returns the effect of an undo row on the newest remaining change to the same table row. `undo`
/// and `newest` are the operations of the undo row and the change.
///
/// An UPDATE never undoes an INSERT or a DELETE. Several calls on a large object form one change
/// with several undo rows, and the leftover undo rows would otherwise remove the table row itself.
pub(super) fn verdict(undo: Verb, newest: Verb) -> UndoEffect {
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
        assert_eq!(verdict(Verb::Delete, Verb::Insert), UndoEffect::Takes);
        assert_eq!(verdict(Verb::Insert, Verb::Delete), UndoEffect::Takes);
        assert_eq!(verdict(Verb::Update, Verb::Update), UndoEffect::Takes);
    }

    #[test]
    fn leftover_update_undo_removes_no_insert_or_delete() {
        assert_eq!(verdict(Verb::Update, Verb::Insert), UndoEffect::Surplus);
        assert_eq!(verdict(Verb::Update, Verb::Delete), UndoEffect::Surplus);
    }

    #[test]
    fn undo_of_an_insert_or_delete_voids_later_changes_of_the_row() {
        assert_eq!(verdict(Verb::Delete, Verb::Update), UndoEffect::Voids);
        assert_eq!(verdict(Verb::Delete, Verb::Delete), UndoEffect::Voids);
        assert_eq!(verdict(Verb::Insert, Verb::Update), UndoEffect::Voids);
    }

    #[test]
    fn a_change_without_a_row_id_is_known_by_table_and_verb() {
        let table = |table: &str| {
            Arc::new(TableName { pdb: None, owner: "SHOP".into(), table: table.into() })
        };
        let at = RedoPoint { thread: RedoThread(1), scn: Scn(9), address: None };
        let (orders, row_id) = (table("ORDERS"), "AAAR3qAAEAAAACXAAA".into());
        let undo = Undo { at, verb: Verb::Delete, table: Arc::clone(&orders), row_id };
        let newest = |table, verb, row_id: &str| {
            let (image, row_id) = (Image::Statement, row_id.into());
            ChangeKey { number: 0, verb, image, table, row_id }
        };
        let (insert, made) = (Verb::Insert, "AAAAAAAAAAAAAAAAAA#9");
        assert!(undo.takes_placeholder(&newest(Arc::clone(&orders), insert, made)));
        assert!(undo.takes_placeholder(&newest(Arc::clone(&orders), insert, PLACEHOLDER)));
        assert!(!undo.takes_placeholder(&newest(Arc::clone(&orders), insert, &undo.row_id)));
        assert!(!undo.takes_placeholder(&newest(Arc::clone(&orders), Verb::Update, made)));
        assert!(!undo.takes_placeholder(&newest(table("LINES"), insert, made)));
    }
}
