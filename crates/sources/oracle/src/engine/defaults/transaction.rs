//! Tracks what a transaction's earlier changes mean for the NULLs of its later ones.
//!
//! A query shows a row only before or after the whole transaction. A NULL that an earlier change
//! has written is real, although the query from before the transaction shows another value. And the
//! insert of a row that moves may hide a default, like the delete before it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::engine::lob_reselect::at_row_id;
use crate::{Change, Committed, Scn, TableName, Verb};

/// Limit on the queries for one transaction, and on the rows that are remembered.
const MAX_ROWS: usize = 10_000;

/// A deleted row that may have hidden a default. The table's next insert may store it again.
#[derive(Debug)]
pub(super) struct DeletedRow {
    pub(super) row_id: Box<str>,
    pub(super) sql: Box<str>,
}

/// The state of one transaction while its changes are delivered.
#[derive(Debug)]
pub(in crate::engine) struct TransactionNulls {
    pub(super) commit: Scn,
    pub(super) has_several_changes: bool,
    /// The ROWID and column of each value that a change has set to NULL.
    cleared: BTreeSet<(Box<str>, String)>,
    /// The ROWIDs of new rows, which store all of their values.
    inserted: BTreeSet<Box<str>>,
    /// False if `cleared` may lack an entry. The row from before the transaction then proves
    /// nothing about a nullable column, unless it shows NULL.
    pub(super) knows_all_cleared: bool,
    /// The latest deleted row that may have hidden a default, for each table, until the table's
    /// next insert or delete.
    deleted: BTreeMap<Arc<TableName>, DeletedRow>,
    /// The tables in which the insert of a moved row may not follow its delete, because changes are
    /// reordered or omitted. Any insert into them may be a move.
    pub(super) unpaired: BTreeSet<Arc<TableName>>,
    /// The tables that cannot be read as of this transaction.
    pub(super) unreadable: BTreeSet<Arc<TableName>>,
    /// The tables for which an omitted value has been reported.
    pub(super) reported: BTreeSet<Arc<TableName>>,
    queries: usize,
}

impl TransactionNulls {
    /// `skipped` is the number of changes that were delivered before a restart. Their NULLs are
    /// unknown.
    pub(in crate::engine) fn new(
        committed: &Committed,
        skipped: u64,
        unpaired: BTreeSet<Arc<TableName>>,
    ) -> Self {
        Self {
            commit: committed.commit.scn,
            has_several_changes: committed.count > 1,
            cleared: BTreeSet::new(),
            inserted: BTreeSet::new(),
            knows_all_cleared: skipped == 0,
            deleted: BTreeMap::new(),
            unpaired,
            unreadable: BTreeSet::new(),
            reported: BTreeSet::new(),
            queries: 0,
        }
    }

    /// Notes a change that is not delivered, and therefore not examined.
    pub(in crate::engine) fn pass_over(&mut self, change: &Change) {
        self.knows_all_cleared &= change.verb != Verb::Update;
        self.take_deleted(change);
        if change.verb == Verb::Delete && change.sql.contains("NULL") {
            self.note_deleted(change);
        }
    }

    /// Notes that a change has set a column to NULL.
    pub(super) fn note_cleared(&mut self, change: &Change, column: &str) {
        if at_row_id(change).is_some() && self.cleared.len() < MAX_ROWS {
            self.cleared.insert((change.row_id.clone(), column.to_owned()));
        } else {
            self.knows_all_cleared = false;
        }
    }

    /// Notes the delete of a row that may have hidden a default.
    pub(super) fn note_deleted(&mut self, change: &Change) {
        let row = DeletedRow { row_id: change.row_id.clone(), sql: change.sql.clone() };
        self.deleted.insert(Arc::clone(&change.table), row);
    }

    /// Returns the deleted row that an insert may store again. Only the first insert after a delete
    /// can do that, so each insert or delete uses up the table's entry.
    pub(super) fn take_deleted(&mut self, change: &Change) -> Option<DeletedRow> {
        match change.verb {
            Verb::Insert | Verb::Delete => self.deleted.remove(&change.table),
            Verb::Update => None,
        }
    }

    /// Notes the insert of a new row.
    pub(super) fn note_new_row(&mut self, change: &Change) {
        if at_row_id(change).is_some() && self.inserted.len() < MAX_ROWS {
            self.inserted.insert(change.row_id.clone());
        }
    }

    /// Returns true if the NULL in a column of a change's row comes from an earlier change.
    pub(super) fn has_written_null(&self, change: &Change, column: &str) -> bool {
        self.inserted.contains(&change.row_id)
            || self.cleared.contains(&(change.row_id.clone(), column.to_owned()))
    }

    /// Counts a query of a table. Returns false if it must not run.
    pub(super) fn begin_query(&mut self, table: &TableName) -> bool {
        let is_allowed = self.queries < MAX_ROWS && !self.unreadable.contains(table);
        self.queries += usize::from(is_allowed);
        is_allowed
    }
}
