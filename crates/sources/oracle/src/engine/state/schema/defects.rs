//! Finds the reasons why a table cannot be captured.

use super::Schema;
use crate::delivery::{Form, OnDecodeError};
use crate::engine::captures_booleans;
use crate::engine::opaque_rows::is_boolean;
use crate::engine::table_check::{is_too_long_for_logminer, is_unsupported};
use crate::{ColumnLayout, SupplementalLogging, TableLayout, TableName};

/// A reason why a table's changes cannot be captured correctly.
pub(in crate::engine) struct Defect {
    pub(in crate::engine) what: String,
    pub(in crate::engine) remedy: String,
}

impl Schema {
    /// Returns the first defect in a table's names, column types or supplemental logging.
    pub(in crate::engine) fn defect(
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

        if let Some(column) = columns.iter().find(|column| self.prevents_capture(table, column)) {
            let what = format!(
                "column {} has the unsupported type {}",
                column.name,
                column.declared_type()
            );
            let is_unsupported_if_excluded = is_unsupported(column, true);
            let remedy = match is_unsupported_if_excluded {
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

    /// Returns the problem and its remedy as one text, if no key can be chosen for a table.
    pub(in crate::engine) fn key_defect(&self, layout: &TableLayout) -> Option<String> {
        let table = &layout.name;
        let error = self.layouts.keyed(layout.clone()).err()?;
        Some(match self.settings.keys.lacks_key(layout) {
            true => format!(
                "it has no key; name one in cdc.key.columns ({table}:COLUMN), or {}",
                table.alter("ADD PRIMARY KEY (COLUMN)")
            ),
            false => format!("{}; {}", error.what, error.remedy),
        })
    }

    /// Returns true if a column prevents the capture of its table under the present settings. No
    /// column does if undecodable changes go to the dead letter topic.
    fn prevents_capture(&self, table: &TableName, column: &ColumnLayout) -> bool {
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

    /// Returns true if a snapshot cannot deliver a column.
    pub(in crate::engine) fn is_unreadable(&self, column: &ColumnLayout) -> bool {
        Form::of(column) == Form::Unread || is_boolean(column) && !self.captures_booleans()
    }

    pub(in crate::engine) fn captures_booleans(&self) -> bool {
        captures_booleans(self.settings.lobs.mode, self.settings.output.on_decode_error)
    }
}
