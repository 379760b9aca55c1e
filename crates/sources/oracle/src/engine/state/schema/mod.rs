//! The definitions of the tables over time, and what the settings capture of them.
//!
//! A *layout* is a table's columns and keys. A *version* is a layout with the SCN from which it
//! applies. Mining is behind the database, so the data dictionary may show a layout whose DDL
//! statement is still to be mined. The table's rows are then *lagging*.

mod defects;
mod dictionary;
mod hidden_columns;
mod setting_names;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::snapshot::Refusal;
use highwater_cdc::source::{CodedWarning, Warnings, warning_code};

use crate::delivery::{Form, hash_of};
use crate::engine::EngineSettings;
use crate::engine::state::OffsetFields;
use crate::mining::objects::CapturedObjects;
use crate::schema::{LayoutVersion, Layouts};
use crate::transaction::lob::assembler::LobMode;
use crate::{Change, ColumnLayout, Image, OracleError, RedoRow, Scn, TableLayout, TableName, Verb};

pub(in crate::engine) use defects::Defect;

/// The kind of the warnings about columns that a rule hides by a former name.
pub(in crate::engine) const HIDDEN_COLUMNS: &str = "hidden columns";

/// The versions of each table, with the settings that select tables and columns.
pub(in crate::engine) struct Schema {
    settings: Arc<EngineSettings>,
    pub(in crate::engine) layouts: Layouts,
    /// Table definitions from the data dictionary that differ from the version in use. Each is
    /// paired with the SCN by which the corresponding DDL statement must appear in the redo.
    pub(in crate::engine) pending_layouts: BTreeMap<TableName, (TableLayout, Scn)>,
    /// Tables whose rows in the current mining step were written under an older table definition
    /// than the data dictionary now shows.
    pub(in crate::engine) lagging: BTreeSet<TableName>,
}

impl Schema {
    pub(in crate::engine) fn new(settings: Arc<EngineSettings>, layouts: Layouts) -> Self {
        Self { settings, layouts, pending_layouts: BTreeMap::new(), lagging: BTreeSet::new() }
    }

    /// Returns the current definition of each captured table, ordered by table name.
    pub(in crate::engine) fn captured(&self) -> impl Iterator<Item = &Arc<LayoutVersion>> {
        self.layouts.all_current().filter(|version| self.settings.tables.captures(&version.table))
    }

    /// Finds a captured table by name. An exact match is preferred to a case-insensitive one.
    pub(in crate::engine) fn captured_as(&self, name: &str) -> Result<TableName, Refusal> {
        let tables = self.captured().map(|version| &version.table);
        let matches = tables.filter(|table| table.to_string().eq_ignore_ascii_case(name));
        let found = matches.min_by_key(|table| table.to_string() != name).cloned();
        found.ok_or_else(|| Refusal::Invalid(format!("table {name} is not captured")))
    }

    /// Returns the tables whose name belongs to another object than their current version has,
    /// according to the miner's last query of the dictionary.
    pub(in crate::engine) fn tables_with_other_objects<'a>(
        &'a self,
        objects: &'a CapturedObjects,
    ) -> impl Iterator<Item = &'a TableName> {
        // Listing the objects is costly, so it waits until the caller needs the first table.
        std::iter::once(objects).flat_map(CapturedObjects::listed_numbers).filter_map(
            |(table, numbers)| {
                let own = self.layouts.current(table)?.identity.object?;
                (!numbers.contains(&own)).then_some(table)
            },
        )
    }

    /// Returns the columns whose values appear in records.
    pub(in crate::engine) fn read_columns(&self, version: &LayoutVersion) -> Vec<ColumnLayout> {
        version.columns.iter().filter(|column| self.is_read(version, column)).cloned().collect()
    }

    /// A hidden column is read only if records carry its hash.
    fn is_read(&self, version: &LayoutVersion, column: &ColumnLayout) -> bool {
        let has_large = self.settings.lobs.mode != LobMode::Skip;
        (has_large || !Form::of(column).is_large())
            && (!self.layouts.withholds(version, &column.name)
                || hash_of(&self.settings.columns, version, column).is_some())
    }

    pub(in crate::engine) fn has_column(
        &self,
        change: &Change,
        test: fn(&ColumnLayout) -> bool,
    ) -> bool {
        let version = self.layouts.numbered(&change.table, change.table_version);
        version.is_ok_and(|version| version.columns.iter().any(test))
    }

    /// Converts a redo row into a `Change`, using the table definition that was valid when the row
    /// was written.
    pub(in crate::engine) fn change_from_row(
        &self,
        objects: &CapturedObjects,
        row: RedoRow,
        verb: Verb,
        table: Arc<TableName>,
        image: Image,
    ) -> Result<Change, OracleError> {
        let version = match self.layouts.current(&table) {
            Some(current) if !self.is_lagging(objects, &row, &table) => current,
            _ => self.layouts.at(&table, row.at.scn)?,
        };
        Ok(Change {
            at: row.at,
            verb,
            table_version: version.number,
            table,
            row_id: row.row_id.into(),
            image,
            sql: row.sql_redo.unwrap_or_default().into(),
            lobs: Vec::new(),
        })
    }

    /// Returns true if a DDL statement changed the table after this redo row was written. Also
    /// returns true if the row's database object no longer exists.
    pub(in crate::engine) fn is_lagging(
        &self,
        objects: &CapturedObjects,
        row: &RedoRow,
        table: &TableName,
    ) -> bool {
        self.lagging.contains(table) || !objects.holds(row.object)
    }

    /// Returns true if a version of `table` is known with which `row` can be decoded.
    pub(in crate::engine) fn has_layout_for(
        &self,
        objects: &CapturedObjects,
        row: &RedoRow,
        table: &TableName,
    ) -> bool {
        self.layouts.current(table).is_some()
            && (!self.is_lagging(objects, row, table) || self.layouts.at(table, row.at.scn).is_ok())
    }

    /// Stores the renames of hidden columns in the offset, unless a stored version has them.
    /// Otherwise a restart would forget that such a column is hidden.
    pub(in crate::engine) fn store_renames(&mut self, offset: &mut impl OffsetFields) {
        let renames = self.layouts.unstored_renames();
        if offset.position().base.renamed_columns != renames {
            offset.base().renamed_columns = renames;
        }
    }

    /// Replaces a table's warnings about columns that a rule hides only under a former name.
    pub(in crate::engine) fn warn_of_hidden_columns(
        &self,
        warnings: &mut Warnings,
        version: &LayoutVersion,
    ) {
        let code = warning_code::RULE_OUTDATED;
        let texts = self.layouts.hiding_warnings(version).into_iter();
        let coded = texts.map(|text| CodedWarning::new(code, [&version.table], text));
        warnings.put(HIDDEN_COLUMNS, &version.table, coded);
    }

    /// Returns a warning for each captured table that the include list still has under a former
    /// name.
    pub(in crate::engine) fn rename_warnings(&self) -> Vec<CodedWarning> {
        let names = self.settings.tables.followed().0.into_iter();
        names.filter(|(_, name)| self.layouts.current(name).is_some()).map(rename_warning).collect()
    }
}

fn rename_warning((listed, name): (TableName, TableName)) -> CodedWarning {
    let text = format!(
        "table {listed} was renamed to {name}, and stays in the pipeline until another table \
                 takes its former name; update the name in the pipeline file, or in cdc.tables.include"
    );
    CodedWarning::new(warning_code::RULE_OUTDATED, [listed], text)
}
