//! Rejects, at start, the tables that cannot be captured correctly.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use highwater_connector::advice;

use super::output::RecordOutput;
use super::queries::Queries;
use super::state::Defect;
use super::{Engine, Stopped};
use crate::mining::ora;
use crate::schema::{ColumnType, LayoutVersion};
use crate::snapshot::SnapshotMode;
use crate::transaction::lob::assembler::LobMode;
use crate::{Code, ColumnLayout, ErrorClass, OracleError, TableName, TableRead, TableRows};

/// Returns true if a table or column name is too long for LogMiner, which ignores the whole table
/// in that case.
///
/// See Oracle Database Utilities, "Unsupported Data Types and Table Storage Attributes".
pub fn is_too_long_for_logminer(name: &str) -> bool {
    name.chars().count() > 30
}

/// Returns true if a column prevents the capture of its table.
pub fn is_unsupported(column: &ColumnLayout, is_excluded: bool) -> bool {
    match column.column_type() {
        // One such column makes LogMiner withhold the whole row, so excluding the column does not help.
        ColumnType::Boolean | ColumnType::Json | ColumnType::Vector => true,
        // The format of the pieces of a longer value is not published.
        ColumnType::Raw => column.length > Some(4_000) && !is_excluded,
        kind => !kind.can_be_read() && !is_excluded,
    }
}

/// The kind of the warning about a table that cannot be captured.
pub(super) const DEFECT: &str = "defect";

/// The code of that warning.
pub(super) const NOT_CAPTURED: &str = "ORACLE_TABLES_NOT_CAPTURED";

impl TableName {
    /// Returns the instruction to run `ALTER TABLE` with this clause.
    pub(crate) fn alter(&self, clause: &str) -> String {
        let Self { pdb, owner, table } = self;
        let place = pdb.as_ref().map(|pdb| format!(" in {pdb}")).unwrap_or_default();
        format!(r#"run{place}: ALTER TABLE "{owner}"."{table}" {clause}"#)
    }
}

impl<O: RecordOutput> Engine<O> {
    /// Checks that every selected table can be captured correctly.
    ///
    /// `described` lists the tables that an earlier run already captured. For those tables, a
    /// problem with their redo only causes a warning, so that an existing connector still starts
    /// (rule U5).
    pub(super) fn check_tables(&mut self, described: &BTreeSet<TableName>) -> Result<(), Stopped> {
        for version in Vec::from_iter(self.schema.captured().cloned()) {
            if self.waiting.contains(&version.table) {
                continue;
            }
            self.check_redo(&version, described.contains(&version.table))?;
            self.check_national_text(&version)?;
        }

        self.rename_warnings.check_tables(&mut self.warnings, self.stream.objects(), described);
        self.schema.warn_of_unmatched_settings(&mut self.warnings);
        Ok(())
    }

    /// Updates the warning about a table that was created or altered while the task runs.
    pub(super) fn update_defect_warning(&mut self, table: &TableName) {
        if self.waiting.contains(table) {
            return;
        }
        let version = self.schema.layouts.current(table);
        match version.and_then(|it| self.schema.defect(table, &it.columns, it.logging)) {
            Some(defect) => self.warn(table, &defect),
            None => self.warnings.clear(DEFECT, table),
        }
    }

    fn warn(&mut self, table: &TableName, Defect { what, remedy }: &Defect) {
        self.warnings.warn(
            DEFECT,
            NOT_CAPTURED,
            table,
            format!("cannot capture {table}: {what}; {remedy}"),
        );
    }

    fn check_redo(&mut self, version: &LayoutVersion, is_described: bool) -> Result<(), Stopped> {
        let table = &version.table;
        if self.settings.snapshot.mode == SnapshotMode::Only
            || self.schema.defect(table, &version.columns, version.logging).is_none()
        {
            return Ok(());
        }

        // The version is the one at the stored position, and the table may have been fixed since.
        let layout = self.stream.query(|session| session.layout(table))?;
        let Some(defect) = layout.and_then(|it| self.schema.defect(table, &it.columns, it.logging))
        else {
            return Ok(());
        };
        if is_described {
            self.warn(table, &defect);
            return Ok(());
        }

        let what = format!("cannot capture {table}: {}", defect.what);
        let remedy = advice!(
            "{}, or exclude the table with cdc.tables.exclude; highwater oracle check lists all such tables",
            defect.remedy
        );
        Err(OracleError::new(Code::Decode, what, remedy).into())
    }

    /// Checks that a table's NCHAR, NVARCHAR2 and NCLOB columns can be read, by running a query
    /// that returns no rows.
    ///
    /// Only a session in the table's container can determine this. Unrelated errors are ignored
    /// here, because the real read retries them.
    fn check_national_text(&mut self, version: &LayoutVersion) -> Result<(), Stopped> {
        let table = &version.table;
        let in_snapshot = self.snapshots.progress().wants(&table.to_string());
        let reselects = self.settings.lobs.mode == LobMode::Reselect;
        let mut columns = self.schema.read_columns(version);
        columns.retain(|column| {
            let kind = column.column_type();
            kind.is_national() && (in_snapshot || (reselects && kind.is_lob()))
        });
        if columns.is_empty() {
            return Ok(());
        }

        let as_of = self.stream.query(|session| session.current_scn())?;
        let rows = TableRows::Meeting("1 = 0");
        let read = TableRead { table, as_of, columns: &columns, large_max_bytes: 0, rows };
        match self.stream.session().table_rows(&read, &mut |_| ControlFlow::Break(())) {
            Err(error) if error.class == ErrorClass::Unfit => Err(ora::stop(&error).into()),
            _ => Ok(()),
        }
    }
}
