//! Resolves the NULLs of an insert that stores an old row again.
//!
//! The redo of a row that moves is a delete, followed by an insert. Any other insert stores all of
//! its values, so its NULLs are real.
//!
//! An *old row* is one from before a column was added with a default. It stores NULL there, while a
//! query shows the default. A *reinserted* row is an insert that the engine has made from an
//! update. An inserted row can be queried only as of the commit.

use super::columns::{Doubt, Guard};
use super::reads::{QueriedRow, ReadTime};
use super::transaction::DeletedRow;
use super::{ChangeNulls, is_null, remove, replace};
use crate::engine::Stopped;
use crate::engine::lob_reselect::at_row_id;
use crate::engine::queries::Queries;
use crate::statement::{Columns, Literal, Quoting, read_row};
use crate::{Change, ColumnLayout};

/// The number of characters at the start of a ROWID that name its segment.
const SEGMENT_CHARACTERS: usize = 6;

impl ChangeNulls<'_> {
    /// Replaces or removes the NULLs of an inserted `row` that may stand for a default. Returns
    /// true if `row` has changed.
    pub(super) fn resolve_new_row(
        &mut self,
        database: &mut impl Queries,
        row: &mut Columns<'_>,
    ) -> Result<bool, Stopped> {
        let change = self.change;
        let quoting = self.quoting;
        let guard = self.table.guard_in(row);
        let may_have_moved = self.transaction.unpaired.contains(&change.table)
            || self.deleted.as_ref().is_some_and(|it| may_be_same_row(it, change, row, quoting));
        // A guard column that is NULL proves an old row. Without one in the redo, any moved row may
        // be old.
        let may_be_old =
            self.is_reinserted || guard == Guard::Null || guard == Guard::Unknown && may_have_moved;
        if !may_be_old && !may_have_moved {
            self.transaction.note_new_row(change);
        }

        let mut has_changed = false;
        let mut unknown = Vec::new();
        for (name, column) in &self.table.columns {
            if !is_null(row, name) {
                continue;
            }

            // The update that became this insert may have cleared the column.
            self.transaction.knows_all_cleared &=
                !(self.is_reinserted && column.layout.is_nullable);
            // A NOT NULL column with a default can store NULL only in an old row.
            let may_be_default = match column.doubt {
                Doubt::Required => true,
                Doubt::RequiredLater => self.is_reinserted,
                Doubt::EachRow | Doubt::Unguarded => may_be_old,
            };
            if !may_be_default {
                continue;
            }
            match column.known(&guard) {
                Some(Literal::Null) => {}
                Some(value) => {
                    replace(row, name, value);
                    has_changed = true;
                }
                None => unknown.push(column.layout.clone()),
            }
        }

        let found = self.read_values(database, &unknown, ReadTime::Commit)?;
        for column in &unknown {
            has_changed |= self.use_later_value(column, &found, may_be_old, row);
            // A later change may have set the column, so nothing else is learned from this query.
            if self.doubt(&column.name) == Some(Doubt::Unguarded)
                && found.value(column) == Some(Literal::Null)
            {
                self.table.learn(&column.name, &guard, &Literal::Null);
            }
        }
        Ok(has_changed)
    }

    /// Resolves an inserted NULL with the row's state at the commit. Returns true if `row` has
    /// changed.
    fn use_later_value(
        &mut self,
        column: &ColumnLayout,
        found: &QueriedRow,
        may_be_old: bool,
        row: &mut Columns<'_>,
    ) -> bool {
        let name = &column.name;
        let default = self.table.columns.get(name).and_then(|it| it.default.as_ref());
        match found.value(column) {
            Some(Literal::Null) => return false,
            // The value is taken for the default, unless it differs from one that is known.
            Some(value) if self.is_reinserted || default.is_none_or(|it| *it == value) => {
                replace(row, name, &value);
                return true;
            }
            // The row was not read, but a default is unlikely, so the NULL stays.
            None if !may_be_old || self.doubt(name) == Some(Doubt::RequiredLater) => return false,
            // A later change has set the column or removed the row, unless the query has failed.
            _ => {}
        }

        // The value is unknown. A key column keeps its NULL, because a change without it could not
        // be delivered at all.
        if column.is_nullable && self.is_key(name) {
            self.request_snapshot(name);
            return false;
        }

        // `complete_insert` reports what a reinserted row lacks.
        if *found == QueriedRow::Unreadable && !self.is_reinserted {
            self.request_snapshot(name);
        }
        remove(row, name);
        true
    }
}

/// Returns true if an insert may store the row that was just deleted. A row changes its values
/// while it moves only if it goes to another partition.
fn may_be_same_row(
    deleted: &DeletedRow,
    insert: &Change,
    row: &Columns<'_>,
    quoting: Quoting,
) -> bool {
    let is_same_segment = at_row_id(insert).is_some()
        && deleted.row_id.get(..SEGMENT_CHARACTERS) == insert.row_id.get(..SEGMENT_CHARACTERS);
    let Ok(old) = read_row(&deleted.sql, quoting) else { return true };

    !is_same_segment
        || old.before.iter().all(|(name, value)| {
            row.iter().all(|(other, inserted)| other != name || inserted == value)
        })
}
