//! Rejects, at start, the tables that cannot be captured correctly.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use highwater_cdc::source::internal::warning_code;

use super::opaque_rows::is_boolean;
use super::output::RecordOutput;
use super::{Engine, Stopped};
use crate::delivery::OnDecodeError;
use crate::mining::ora;
use crate::schema::{ColumnType, LayoutVersion};
use crate::snapshot::SnapshotMode;
use crate::transaction::lob::assembler::LobMode;
use crate::{
    Code, ColumnLayout, ErrorClass, OracleError, SupplementalLogging, TableName, TableRead,
    TableRows,
};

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

/// A reason why a table's changes cannot be captured correctly.
pub(super) struct Defect {
    pub(super) what: String,
    pub(super) remedy: String,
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
        for version in Vec::from_iter(self.captured().cloned()) {
            if self.migrations.waiting.contains_key(&version.table) {
                continue;
            }
            self.check_redo(&version, described.contains(&version.table))?;
            self.check_national_text(&version)?;
        }

        self.report_vanished_tables(described);
        self.warn_of_unmatched_settings();
        Ok(())
    }

    /// Replaces the warnings about settings that name no captured table or column.
    pub(super) fn warn_of_unmatched_settings(&mut self) {
        let texts = [self.unmatched_settings(), self.unmatched_conditions()].concat();
        self.warnings.replace_general("unmatched", warning_code::WITHOUT_EFFECT, texts);
    }

    /// Returns a warning for each `cdc.snapshot.select.override.*` key that names no captured table
    /// (rule U5).
    fn unmatched_conditions(&self) -> Vec<String> {
        let is_captured = |name: &str| {
            self.captured().any(|version| name.eq_ignore_ascii_case(&version.table.to_string()))
        };
        let unmatched = self.settings.snapshot.conditions.keys().filter(|name| !is_captured(name));
        unmatched
            .map(|name| format!("cdc.snapshot.select.override.{name} matches no captured table"))
            .collect()
    }

    /// Updates the warning about a table that was created or altered while the task runs.
    pub(super) fn update_defect_warning(&mut self, table: &TableName) {
        if self.migrations.waiting.contains_key(table) {
            return;
        }
        let version = self.layouts.current(table);
        match version.and_then(|it| self.defect(table, &it.columns, it.logging)) {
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

    /// Returns a warning for each Debezium setting that names no captured table or column (rule
    /// U5).
    fn unmatched_settings(&self) -> Vec<String> {
        let output = &self.settings.output;
        let mut tables = Vec::new();
        let mut columns = Vec::new();
        let options = &output.debezium.options;
        for version in self.captured() {
            let names = output.debezium_names(&version.table);
            let named = names.iter().filter(|_| options.columns.has_patterns());
            columns.extend(named.flat_map(|table| {
                version.columns.iter().map(move |it| format!("{table}.{}", it.name))
            }));
            tables.extend(names);
        }

        let has_signals = self.captured().any(|it| self.is_signal_table(&it.table));
        let signals = options.signal_table.as_deref().filter(|_| !has_signals);
        let of_tables = options.snapshot.unmatched(&tables).into_iter().chain(signals);
        let of_tables = of_tables.map(|name| format!("{name} matches no captured table"));
        let of_columns = options.columns.unmatched(&columns).into_iter();
        of_tables
            .chain(of_columns.map(|name| format!("{name} matches no captured column")))
            .collect()
    }

    fn check_redo(&mut self, version: &LayoutVersion, is_described: bool) -> Result<(), Stopped> {
        let table = &version.table;
        if self.settings.snapshot.mode == SnapshotMode::Only
            || self.defect(table, &version.columns, version.logging).is_none()
        {
            return Ok(());
        }

        // The version is the one at the stored position, and the table may have been fixed since.
        let layout = self.query(|session| session.layout(table))?;
        let Some(defect) = layout.and_then(|it| self.defect(table, &it.columns, it.logging)) else {
            return Ok(());
        };
        if is_described {
            self.warn(table, &defect);
            return Ok(());
        }

        let what = format!("cannot capture {table}: {}", defect.what);
        let remedy = format!(
            "{}, or exclude the table with cdc.tables.exclude; highwater oracle check lists all such tables",
            defect.remedy
        );
        Err(OracleError::new(Code::Decode, what, remedy).into())
    }

    pub(super) fn defect(
        &self,
        table: &TableName,
        columns: &[ColumnLayout],
        logging: SupplementalLogging,
    ) -> Option<Defect> {
        let mut names = [&table.table].into_iter().chain(columns.iter().map(|it| &it.name));
        if let Some(name) = names.find(|name| is_too_long_for_logminer(name)) {
            let what =
                format!("LogMiner ignores it because the name {name} is longer than 30 characters");
            return Some(Defect { what, remedy: "shorten the name".to_owned() });
        }

        if let Some(column) = columns.iter().find(|column| self.is_unsupported(table, column)) {
            let what = format!(
                "column {} has the unsupported type {}",
                column.name,
                column.declared_type()
            );
            // True if excluding the column would not help.
            let remedy = match is_unsupported(column, true) {
                true if is_boolean(column) => "set cdc.lob.mode=reselect",
                true => "change the column's type",
                false => "list the column in cdc.columns.exclude, change its type",
            };
            return Some(Defect { what, remedy: remedy.to_owned() });
        }

        (logging == SupplementalLogging::None).then(|| Defect {
            what: "it has no supplemental logging, so the key of an updated row is unknown"
                .to_owned(),
            remedy: table.alter("ADD SUPPLEMENTAL LOG DATA (ALL) COLUMNS"),
        })
    }

    fn is_unsupported(&self, table: &TableName, column: &ColumnLayout) -> bool {
        if is_boolean(column) && self.captures_booleans() {
            return false;
        }

        let is_withheld = self
            .layouts
            .current(table)
            .is_some_and(|version| self.layouts.withholds(version, &column.name));
        is_unsupported(column, is_withheld || self.layouts.is_excluded(table, &column.name))
            && self.settings.output.on_decode_error != OnDecodeError::DeadLetter
    }

    /// Checks that a table's NCHAR, NVARCHAR2 and NCLOB columns can be read, by running a query
    /// that returns no rows.
    ///
    /// Only a session in the table's container can determine this. Unrelated errors are ignored
    /// here, because the real read retries them.
    fn check_national_text(&mut self, version: &LayoutVersion) -> Result<(), Stopped> {
        let table = &version.table;
        let in_snapshot = self.snapshots.progress.wants(&table.to_string());
        let reselects = self.settings.lobs.mode == LobMode::Reselect;
        let mut columns = self.read_columns(version);
        columns.retain(|column| {
            let kind = column.column_type();
            kind.is_national() && (in_snapshot || (reselects && kind.is_lob()))
        });
        if columns.is_empty() {
            return Ok(());
        }

        let as_of = self.query(|session| session.current_scn())?;
        let rows = TableRows::Meeting("1 = 0");
        let read = TableRead { table, as_of, columns: &columns, large_max_bytes: 0, rows };
        match self.session.table_rows(&read, &mut |_| ControlFlow::Break(())) {
            Err(error) if error.class == ErrorClass::Unfit => Err(ora::stop(&error).into()),
            _ => Ok(()),
        }
    }
}
