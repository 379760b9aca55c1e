//! Resolves the NULLs of an update or a delete, whose WHERE clause shows the row as it was stored.
//!
//! In a *doubtful* column, a stored NULL may stand for a default that only a query shows. Each such
//! NULL has one of three outcomes:
//! - It is proven to be NULL, and stays.
//! - It is proven to be a default, which replaces it.
//! - It is not proven. The column is omitted, so that consumers keep their value. If they cannot, a
//!   snapshot is requested.
//!
//! A column's `Doubt` is one of four kinds:
//! - `Required`: NOT NULL with a default. Every stored NULL shows the same value.
//! - `RequiredLater`: NOT NULL without a default, so probably nullable when the row changed.
//! - `EachRow`: nullable, and each row may show either NULL or the default.
//! - `Unguarded`: nullable with a default, in a table without a guard. All rows behave alike.
//!
//! The *guard* is a hidden column, in which Oracle marks the added columns that a row has stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::columns::Doubt;
use super::reads::{QueriedRow, ReadTime};
use super::{ChangeNulls, is_null, remove, replace};
use crate::Verb;
use crate::engine::Stopped;
use crate::engine::queries::Queries;
use crate::schema::{KeySource, LayoutVersion};
use crate::statement::{Columns, Literal};

impl ChangeNulls<'_> {
    /// Resolves the NULLs in the WHERE clause (`before`) of a change, and those that its SET clause
    /// repeats. Returns true if a clause has changed.
    pub(super) fn resolve_old_row(
        &mut self,
        database: &mut impl Queries,
        before: &mut Columns<'_>,
        set: &mut Columns<'_>,
    ) -> Result<bool, Stopped> {
        let change = self.change;
        let changes_key = set.iter().any(|it| self.is_key(&it.0) && !before.contains(it));
        let mut has_changed = false;
        for (name, value) in self.old_values(database, before)? {
            if value == Some(Literal::Null)
                || value.is_none() && self.keeps_unproven_null(&name, set)
            {
                continue;
            }

            let may_keep_column = self.resolve_assignment(database, &name, value.as_ref(), set)?;
            match value {
                Some(value) if may_keep_column => {
                    replace(before, &name, &value);
                    self.check_key_order(&name, set);
                }
                _ => {
                    remove(before, &name);
                    self.report_omission(&name, changes_key);
                }
            }
            has_changed = true;
        }

        // The NULLs that remain in SET are real, also when later changes show them.
        for name in self.table.columns.keys().filter(|name| is_null(set, name)) {
            self.transaction.note_cleared(change, name);
        }
        // The next insert may store this row again, with the same hidden defaults.
        if has_changed && change.verb == Verb::Delete {
            self.transaction.note_deleted(change);
        }
        Ok(has_changed)
    }

    /// Returns the values that the NULLs of the doubtful columns in a WHERE clause stand for. Omits
    /// the NULLs that the transaction has written itself.
    fn old_values(
        &mut self,
        database: &mut impl Queries,
        before: &Columns<'_>,
    ) -> Result<Values, Stopped> {
        let guard = self.table.guard_in(before);
        // The row from before the transaction may show a value that has been cleared since.
        let knows_all_cleared = self.transaction.knows_all_cleared;
        // True if a query is sure to find this row: the change has a ROWID, or is the only one of
        // its transaction.
        let is_identified = self.is_identified();

        let mut values = Values::new();
        let mut unknown = Vec::new();
        for (name, column) in self.table.columns.iter().filter(|(it, _)| is_null(before, it)) {
            if self.transaction.has_written_null(self.change, name) {
                continue;
            }

            let known = column.known(&guard).cloned();
            // A query helps only if it finds the change's own row. An unguarded column is the
            // exception: any row that shows NULL ends its doubt.
            if known.is_none() && is_identified || column.doubt == Doubt::Unguarded {
                unknown.push(column.layout.clone());
            }
            values.insert(name.clone(), known);
        }

        let found = self.read_values(database, &unknown, ReadTime::BeforeCommit)?;
        for column in unknown {
            // A default is proven only by the change's own row, and only if no earlier change can
            // have cleared the column unnoticed.
            let is_provable = is_identified && (!column.is_nullable || knows_all_cleared);
            if let Some(value) = found.value(&column)
                && (is_provable || value == Literal::Null)
            {
                self.table.learn(&column.name, &guard, &value);
                values.insert(column.name, Some(value));
            }
        }
        Ok(values)
    }

    /// Resolves `SET name = NULL` in a row that stored no value. Oracle may list the columns that
    /// precede a changed one like that, without changing them (oracdc's `OraCdcLogMinerTable`). So
    /// the NULL is either an assignment, or the unchanged default.
    ///
    /// `default` is the column's old value, if that is proven. Returns false if it stays unknown
    /// whether the update has changed the column, so that neither image can have it.
    fn resolve_assignment(
        &mut self,
        database: &mut impl Queries,
        name: &str,
        default: Option<&Literal<'static>>,
        set: &mut Columns<'_>,
    ) -> Result<bool, Stopped> {
        let version = self.version;
        let Some(column) = version.column(name) else { return Ok(true) };
        // A nullable column that precedes no other was listed because it was really set to NULL.
        if !is_null(set, name) || column.is_nullable && !precedes_another(version, set, name) {
            return Ok(true);
        }

        // Only here can an assigned NULL differ from the default, so the row is read as of the
        // commit. In any other column, a stored NULL shows the same value before and after.
        if self.doubt(name) == Some(Doubt::EachRow) {
            let found =
                self.read_values(database, std::slice::from_ref(column), ReadTime::Commit)?;
            match found.value(column) {
                // The assignment is real.
                Some(Literal::Null) => return Ok(true),
                // The column was only listed.
                Some(value) if Some(&value) == default => {}
                // A key column cannot be omitted, so it keeps the NULL.
                _ if self.is_key(name) => {
                    self.request_snapshot(name);
                    return Ok(true);
                }
                _ => {
                    // If the query has succeeded, a later change has set the column or removed the
                    // row, which corrects the consumers' value.
                    if found == QueriedRow::Unreadable {
                        self.request_snapshot(name);
                    }
                    self.transaction.knows_all_cleared = false;
                    remove(set, name);
                    return Ok(false);
                }
            }
        }

        match default {
            Some(default) => replace(set, name, default),
            None => remove(set, name),
        }
        Ok(true)
    }

    /// Reports that a column's old value was omitted: with a snapshot if consumers lose the value,
    /// and otherwise with one note for each table and transaction.
    fn report_omission(&mut self, column: &str, changes_key: bool) {
        if self.doubt(column) == Some(Doubt::RequiredLater) {
            return;
        }

        let table = &self.change.table;
        // Consumers keep a value only under the same key.
        if self.version.key.source == KeySource::None || changes_key {
            self.request_snapshot(column);
        } else if self.transaction.reported.insert(Arc::clone(table)) {
            self.warnings.note(format!(
                "records of {table} omit the old value of column {column}, because the redo's NULL \
                 may stand for a default and the row could not be read; consumers keep their value"
            ));
        }
    }

    /// Returns true if a NULL that could not be checked is delivered instead of being omitted.
    /// `set` is the change's SET clause.
    fn keeps_unproven_null(&mut self, column: &str, set: &Columns<'_>) -> bool {
        match self.doubt(column) {
            // A change without a key column could not be delivered at all.
            Some(Doubt::EachRow | Doubt::Unguarded) if self.is_key(column) => {
                self.request_snapshot(column);
                true
            }
            Some(Doubt::Required | Doubt::EachRow | Doubt::Unguarded) => false,
            // The dictionary rules out a default. The value is still omitted where that costs
            // consumers nothing.
            Some(Doubt::RequiredLater) => {
                self.change.verb == Verb::Delete
                    || self.version.key.source == KeySource::None
                    || self.is_key(column)
                    || set.iter().any(|(name, _)| name == column)
            }
            None => true,
        }
    }

    /// Requests a snapshot if an update changes a key of which `column` had NULL in the redo. The
    /// order of the transaction's changes was planned with that NULL.
    fn check_key_order(&mut self, column: &str, set: &Columns<'_>) {
        let sets_key = set.iter().any(|(name, _)| self.is_key(name));
        if self.is_key(column) && sets_key && self.transaction.has_several_changes {
            // Setting `stale_cause` is the request. `request_snapshot` sets it to another reason.
            self.stale_cause = Some(format!(
                "keys have changed at SCN {}, and the redo lacks the default of key column {column}",
                self.transaction.commit
            ));
        }
    }
}

/// The values that a change's NULLs stand for, by column. `None` if a value is not proven.
type Values = BTreeMap<String, Option<Literal<'static>>>;

/// Returns true if SET has a column that may be stored after `column`. The version lists invisible
/// columns last, so the order of SET counts too.
fn precedes_another(version: &LayoutVersion, set: &Columns<'_>, column: &str) -> bool {
    let mut later = version.columns.iter().skip_while(|it| it.name != column).skip(1);

    set.last().is_some_and(|(last, _)| last != column)
        || later.any(|it| set.iter().any(|(name, _)| *name == it.name))
}
