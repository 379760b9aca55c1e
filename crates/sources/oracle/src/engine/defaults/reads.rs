//! Queries a change's row for the columns whose NULL in the redo may stand for a default. The query
//! is a flashback query, by ROWID or else by key.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ChangeNulls, is_retried};
use crate::delivery::{Form, redo_literal};
use crate::engine::Stopped;
use crate::engine::lob_reselect::{Reselected, at_row_id, query_single_row};
use crate::engine::queries::Queries;
use crate::statement::Literal;
use crate::{ColumnLayout, ErrorClass, TableRead, TableRows};

/// The state of a row that a query shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReadTime {
    /// Without any change of the transaction.
    BeforeCommit,
    /// With all changes of the transaction, including those after the present one.
    Commit,
}

/// The result of a query for the doubtful columns of one row.
#[derive(PartialEq, Eq)]
pub(super) enum QueriedRow {
    Row(BTreeMap<String, Literal<'static>>),
    /// The query has succeeded, and the row did not exist at that time.
    NoRow,
    /// The query has failed, or was not run.
    Unreadable,
}

impl QueriedRow {
    pub(super) fn value(&self, column: &ColumnLayout) -> Option<Literal<'static>> {
        match self {
            Self::Row(values) => values.get(&column.name).cloned(),
            Self::NoRow | Self::Unreadable => None,
        }
    }
}

impl ChangeNulls<'_> {
    /// Reads columns of the change's row. Before the commit, the result may be another row unless
    /// [`Self::is_identified`].
    pub(super) fn read_values(
        &mut self,
        database: &mut impl Queries,
        columns: &[ColumnLayout],
        time: ReadTime,
    ) -> Result<QueriedRow, Stopped> {
        let change = self.change;
        let table = &change.table;
        let commit = self.transaction.commit;
        let (key, as_of) = match time {
            ReadTime::BeforeCommit => (self.old_key.as_deref(), commit.previous()),
            ReadTime::Commit if self.is_identified() => (self.new_key.as_deref(), commit),
            // The change has no ROWID, and its key may be another row's by then, so no query runs.
            ReadTime::Commit => (None, commit),
        };
        let Some(rows) = at_row_id(change).or_else(|| key.map(TableRows::Keyed)) else {
            return Ok(QueriedRow::Unreadable);
        };
        if columns.is_empty() || self.table.is_refused() || !self.transaction.begin_query(table) {
            return Ok(QueriedRow::Unreadable);
        }

        // A transaction can take many queries, during which the task may be stopped.
        database.check_running()?;
        let read = TableRead { table, as_of, columns, large_max_bytes: 0, rows };
        // `query` retries a transient error, and stops the task at any other. So any other error is
        // returned in an inner result.
        let row = database.query(|session| match query_single_row(session, &read) {
            Err(error) if !is_retried(&error) => Ok(Err(error)),
            row => row.map(Ok),
        })?;
        // A connector without snapshots need not have the grants to read its tables.
        if row.as_ref().is_err_and(|error| error.class == ErrorClass::Privilege) {
            self.table.note_refusal();
        }

        Ok(match row.unwrap_or(Reselected::Unreadable) {
            Reselected::Row(row) => QueriedRow::Row(
                std::iter::zip(columns, row.values)
                    .map(|(it, value)| (it.name.clone(), redo_literal(Form::of(it), value)))
                    .collect(),
            ),
            Reselected::Gone => QueriedRow::NoRow,
            Reselected::Unreadable => {
                self.transaction.unreadable.insert(Arc::clone(table));
                QueriedRow::Unreadable
            }
        })
    }
}
