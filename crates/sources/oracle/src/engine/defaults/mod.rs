//! Supplies the column defaults that exist only in the data dictionary.
//!
//! `ALTER TABLE ... ADD ... DEFAULT` changes no row. A query shows the default for the older rows,
//! but their redo has NULL (averemee-si/oracdc, issue 1). The dictionary's views show only the
//! newest default, as an expression, so the value is read from the row as it was before the
//! transaction.
//!
//! A *guard column* is the hidden column whose bits tell which added nullable columns a row stores.
//! A column is *doubtful* if its NULL in the redo may stand for a default. An *old row* is one from
//! before such a column was added.
//!
//! - `columns` decides which NULLs need proof, and remembers the values that were found.
//! - `transaction` tracks the NULLs that the transaction has written itself.
//! - `old_row` resolves updates and deletes.
//! - `new_row` resolves the inserts that store an old row again.
//! - `reads` queries a row.
//! - `repair` paces the snapshots of tables whose values stay unknown.

mod columns;
mod new_row;
mod old_row;
mod reads;
mod repair;
mod transaction;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_cdc::source::Warnings;
use highwater_connector::advice;
use highwater_connector::remedy::RESTART_CONNECTOR;

use super::Stopped;
use super::lob_reselect::{at_row_id, key};
use super::queries::Queries;
use crate::schema::{KeySource, LayoutVersion, Layouts};
use crate::statement::{Columns, Literal, Quoting, WrittenColumn, read_lob, read_row};
use crate::{
    Change, ColumnDefaults, ColumnLayout, ErrorClass, Image, Scn, Session, SessionError, TableName,
    Verb,
};
use columns::{Doubt, DoubtfulColumns};
use repair::Repairs;
use transaction::DeletedRow;

pub(super) use transaction::TransactionNulls;

/// The engine's knowledge of defaults. None of it is stored.
#[derive(Debug)]
pub(super) struct DictionaryDefaults {
    quoting: Quoting,
    /// The doubtful columns of each table version that has had a NULL since its table's last DDL.
    tables: HashMap<(Arc<TableName>, u32), DoubtfulColumns>,
    repairs: Repairs,
}

impl DictionaryDefaults {
    pub(super) fn new(quoting: Quoting) -> Self {
        Self { quoting, tables: HashMap::new(), repairs: Repairs::default() }
    }

    /// Replaces each NULL of a change that stands for a default. A value that cannot be proven is
    /// omitted. Returns a cause if consumers then need a snapshot of the table.
    ///
    /// Runs for each change while its transaction is delivered, in order. `is_reinserted` is true
    /// for an insert that was made from an update to break a cycle of keys.
    pub(super) fn supply(
        &mut self,
        database: &mut impl Queries,
        layouts: &Layouts,
        warnings: &mut Warnings,
        change: &mut Change,
        is_reinserted: bool,
        transaction: &mut TransactionNulls,
    ) -> Result<Option<String>, Stopped> {
        // This precedes the early returns, because a change without NULL uses up the delete too.
        let deleted = transaction.take_deleted(change);
        if !change.sql.contains("NULL") {
            return Ok(None);
        }

        let key = (Arc::clone(&change.table), change.table_version);
        // `None` until the dictionary was read for this version. Any column may be doubtful then.
        let known = self.tables.get(&key);
        let may_be_old =
            is_reinserted || deleted.is_some() || transaction.unpaired.contains(&change.table);
        // A new row's NULLs are real, also when later changes of the transaction show them. The
        // row is noted here, because most inserts return before `resolve_new_row`.
        if change.verb == Verb::Insert
            && !may_be_old
            && known.is_none_or(DoubtfulColumns::has_nullable)
        {
            transaction.note_new_row(change);
        }
        // A test of the text spares most changes the parsing.
        let is_doubtful = known.is_none_or(|table| match change.verb {
            Verb::Insert => may_be_old || table.may_be_inserted(&change.sql),
            Verb::Update | Verb::Delete => table.has_null_in(&change.sql),
        });
        if !is_doubtful {
            return Ok(None);
        }

        // Delivery reports an unknown version.
        let Ok(version) = layouts.numbered(&change.table, change.table_version).cloned() else {
            return Ok(None);
        };
        let mut table = match self.tables.remove(&key) {
            Some(table) => table,
            None => doubtful_columns(database, layouts, warnings, &version)?,
        };
        let mut nulls = ChangeNulls {
            quoting: self.quoting,
            warnings,
            change,
            version: &version,
            is_reinserted,
            deleted,
            old_key: None,
            new_key: None,
            table: &mut table,
            transaction,
            stale_cause: None,
        };
        let sql = nulls.resolved_sql(database)?;
        let stale_cause = nulls.stale_cause;

        self.tables.insert(key, table);
        if let Some(sql) = sql {
            change.sql = sql.into();
        }
        Ok(stale_cause)
    }

    /// Returns true if the database has recently refused a query of a table.
    fn is_refused(&self, table: &TableName) -> bool {
        self.tables.iter().any(|((name, _), columns)| **name == *table && columns.is_refused())
    }

    /// Forgets what is known about a table, because a DDL statement may have changed it.
    pub(super) fn forget(&mut self, table: &TableName) {
        self.tables.retain(|(known, _), _| **known != *table);
    }
}

/// The columns and values of a key by which a query can find a row.
type RowKey = Vec<(ColumnLayout, String)>;

/// One change while its NULLs are resolved.
struct ChangeNulls<'a> {
    quoting: Quoting,
    warnings: &'a mut Warnings,
    change: &'a Change,
    version: &'a LayoutVersion,
    /// Whether the change is an insert that was made from an update.
    is_reinserted: bool,
    /// The row that the table's previous change has deleted, if that may have hidden a default.
    deleted: Option<DeletedRow>,
    /// The row's keys before and after the change, if a query needs them in place of a ROWID.
    old_key: Option<RowKey>,
    new_key: Option<RowKey>,
    table: &'a mut DoubtfulColumns,
    transaction: &'a mut TransactionNulls,
    /// The reason why consumers need a snapshot of the table after this change.
    stale_cause: Option<String>,
}

impl ChangeNulls<'_> {
    /// Returns the change's SQL with its defaults, or `None` if it stays as it is. Delivery reports
    /// SQL that cannot be parsed.
    fn resolved_sql(&mut self, database: &mut impl Queries) -> Result<Option<String>, Stopped> {
        let change = self.change;
        // A write to a large object. Its SQL has only a WHERE clause.
        if change.image == Image::Locator {
            let Ok(block) = read_lob(&change.sql) else { return Ok(None) };
            let Some((column, mut row)) = block.column.zip(block.row) else { return Ok(None) };
            self.note_keys(&row.before, &Vec::new());
            let has_changed = self.resolve_old_row(database, &mut row.before, &mut Vec::new())?;
            return Ok(has_changed.then(|| WrittenColumn { column, row }.to_sql()));
        }

        let Ok(mut row) = read_row(&change.sql, self.quoting) else {
            return Ok(None);
        };
        self.note_keys(&row.before, &row.after);
        let has_changed = match row.verb {
            Verb::Insert => self.resolve_new_row(database, &mut row.after)?,
            Verb::Update | Verb::Delete => {
                self.resolve_old_row(database, &mut row.before, &mut row.after)?
            }
        };
        if row.verb == Verb::Update && row.after.is_empty() {
            // Only unchanged values were listed, and SET cannot be empty.
            row.after.extend(row.before.first().cloned());
        }
        Ok(has_changed.then(|| row.to_sql()))
    }

    fn doubt(&self, column: &str) -> Option<Doubt> {
        Some(self.table.columns.get(column)?.doubt)
    }

    fn is_key(&self, column: &str) -> bool {
        self.version.key.columns.iter().any(|key| key == column)
    }

    /// Returns true if a query is sure to find the change's own row. A ROWID ensures that. A key
    /// does only in a transaction of one change, because other changes may pass it to another row.
    fn is_identified(&self) -> bool {
        at_row_id(self.change).is_some() || !self.transaction.has_several_changes
    }

    /// Sets `old_key` and `new_key`, if the change has no ROWID.
    fn note_keys(&mut self, before: &Columns<'_>, after: &Columns<'_>) {
        // A query by any other key could scan the table.
        let is_indexed =
            matches!(self.version.key.source, KeySource::PrimaryKey | KeySource::UniqueIndex(_));
        if is_indexed && at_row_id(self.change).is_none() {
            self.old_key = key(self.version, before, &Vec::new());
            self.new_key = key(self.version, before, after);
        }
    }

    /// Requests a snapshot, because consumers may not get the value of `column` otherwise.
    fn request_snapshot(&mut self, column: &str) {
        let commit = self.transaction.commit;
        self.stale_cause = Some(unreadable_default(column, commit));
    }
}

/// Decides from the dictionary which columns of a version are doubtful.
fn doubtful_columns(
    database: &mut impl Queries,
    layouts: &Layouts,
    warnings: &mut Warnings,
    version: &LayoutVersion,
) -> Result<DoubtfulColumns, Stopped> {
    // `query` retries a transient error, and stops the task at any other. So any other error is
    // returned in an inner result.
    let found = database.query(|session| match present_defaults(session, version) {
        Err(error) if !is_retried(&error) => Ok(Err(error)),
        found => found.map(Ok),
    })?;
    // Without the dictionary, assume the worst: every column has a default, under a guard.
    let defaults =
        found.unwrap_or_else(|error| {
            warnings.ask_for_review("column defaults", &version.table, advice!(
            "cannot list the column defaults of {}, so each NULL in its redo is checked with a \
             query; {RESTART_CONNECTOR} to end that: {error}",
            version.table
        ));
            let columns = Vec::from_iter(version.columns.iter().map(|it| it.name.clone()));
            let defaulted = BTreeSet::from_iter(columns.iter().cloned());
            ColumnDefaults { columns, defaulted, has_guard: true, ..ColumnDefaults::default() }
        });

    Ok(DoubtfulColumns::new(&version.columns, &defaults, |column| {
        layouts.was_required(&version.table, column)
    }))
}

/// Reads the defaults of a version's table, under whatever name it has now.
fn present_defaults(
    session: &mut dyn Session,
    version: &LayoutVersion,
) -> Result<ColumnDefaults, SessionError> {
    if let Some(defaults) = session.column_defaults(&version.table)? {
        return Ok(defaults);
    }

    let objects = session.table_objects()?;
    let Some(present) = version.present_name(&objects) else {
        return Ok(ColumnDefaults::default());
    };
    Ok(session.column_defaults(present)?.unwrap_or_default())
}

const fn is_retried(error: &SessionError) -> bool {
    matches!(error.class, ErrorClass::Transient | ErrorClass::StepRetry)
}

fn is_null(clause: &Columns<'_>, column: &str) -> bool {
    clause.iter().any(|(name, value)| *value == Literal::Null && name == column)
}

fn replace(clause: &mut Columns<'_>, column: &str, value: &Literal<'static>) {
    for (_, old) in clause.iter_mut().filter(|(name, _)| name == column) {
        *old = value.clone();
    }
}

fn remove(clause: &mut Columns<'_>, column: &str) {
    clause.retain(|(name, _)| name != column);
}

fn unreadable_default(column: &str, commit: Scn) -> String {
    format!("the default of column {column} cannot be read as of SCN {commit}")
}
