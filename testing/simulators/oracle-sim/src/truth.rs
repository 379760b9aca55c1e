//! The simulated database's own record of committed changes. Tests compare the engine's output with
//! it.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_oracle::{RedoPoint, RedoThread, Scn, TableName, TransactionKey, Verb};

use crate::logs::record::RowChange;
use crate::storage::table::Layout;
use crate::storage::value::Value;

/// Values by column name; `None` is NULL. Columns that the redo does not contain are absent.
pub type RowImage = BTreeMap<String, Option<String>>;

/// A committed change that no rollback to a savepoint has undone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommittedChange {
    /// Table of the row.
    pub table: TableName,
    /// The operation.
    pub verb: Verb,
    /// The primary key columns after the change, or before it for a delete.
    pub key: RowImage,
    /// The before image, limited to the columns in the WHERE clause of the redo statement.
    pub before: Option<RowImage>,
    /// The after image, limited to the columns that the redo contains.
    pub after: Option<RowImage>,
    /// LOB columns that changed but whose new value is not in the redo. Their previous values are
    /// stale.
    pub lost: Vec<String>,
}

/// A committed transaction that changed captured tables.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommittedTransaction {
    /// The container and XID.
    pub key: TransactionKey,
    /// Position of the COMMIT row. The address is set even if LogMiner does not report it.
    pub commit: RedoPoint,
    /// The start SCN.
    pub start: Scn,
    /// Time of the commit, in microseconds since 1970.
    pub time_us: i64,
    /// The user who ran the transaction.
    pub user: Option<String>,
    /// Changes of captured tables, in redo order.
    pub changes: Vec<CommittedChange>,
}

/// The committed transactions of one redo thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ThreadHistory {
    /// The redo thread.
    pub thread: RedoThread,
    /// Transactions, in the redo order of their COMMIT rows.
    pub transactions: Vec<CommittedTransaction>,
}

/// A DDL statement on a captured table that changed its definition or removed rows without
/// row-level redo.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DdlStatement {
    /// Position of the DDL row.
    pub at: RedoPoint,
    /// Time of the statement, in microseconds since 1970.
    pub time_us: i64,
    /// The affected table.
    pub table: TableName,
    /// The SQL text.
    pub text: String,
    /// Keys of the rows that the statement removed.
    pub removed: Vec<RowImage>,
}

/// An open transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OpenNow {
    /// The container and XID.
    pub key: TransactionKey,
    /// The redo thread.
    pub thread: RedoThread,
    /// The start SCN.
    pub start: Scn,
    /// The user who runs the transaction.
    pub user: String,
    /// Number of changes to captured tables that a commit would include now.
    pub changes: usize,
}

/// A commit as the simulation records it.
#[derive(Clone, Debug)]
pub(crate) struct CommitRecord {
    pub(crate) key: TransactionKey,
    pub(crate) commit: RedoPoint,
    pub(crate) start: Scn,
    pub(crate) time_us: i64,
    pub(crate) user: Option<String>,
    pub(crate) changes: Vec<Arc<RowChange>>,
}

impl CommitRecord {
    pub(crate) fn committed(&self) -> CommittedTransaction {
        CommittedTransaction {
            key: self.key,
            commit: self.commit,
            start: self.start,
            time_us: self.time_us,
            user: self.user.clone(),
            changes: self.changes.iter().map(|change| committed(change)).collect(),
        }
    }
}

fn committed(change: &RowChange) -> CommittedChange {
    let layout = &change.layout;
    let newest = change.after.as_ref().or(change.before.as_ref());
    CommittedChange {
        table: layout.name.clone(),
        verb: change.verb,
        key: newest
            .map(|row| image(layout, row, |place| layout.key.contains(&place)))
            .unwrap_or_default(),
        before: change.before.as_ref().map(|row| image(layout, row, |place| change.names(place))),
        after: change.after.as_ref().map(|row| image(layout, row, |place| change.tells(place))),
        lost: change
            .lost_lobs
            .iter()
            .filter_map(|place| Some(layout.columns.get(*place)?.name.clone()))
            .collect(),
    }
}

/// Returns the image of the columns of `row` whose index satisfies `wanted`.
pub(crate) fn image(layout: &Layout, row: &[Value], wanted: impl Fn(usize) -> bool) -> RowImage {
    let columns = layout.columns.iter().zip(row).enumerate().filter(|(place, _)| wanted(*place));
    columns.map(|(_, (column, value))| (column.name.clone(), text(value))).collect()
}

fn text(value: &Value) -> Option<String> {
    value.as_deref().map(str::to_owned)
}
