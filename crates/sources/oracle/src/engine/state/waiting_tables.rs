//! The tables that cannot be captured until an operator has fixed them.

use std::collections::BTreeMap;

use highwater_cdc::source::{Warnings, warning_code};

use crate::TableName;
use crate::engine::table_check::DEFECT;

/// Keeps the cause of each wait, with its remedy, and a warning for as long as the table waits.
#[derive(Debug, Default)]
pub(in crate::engine) struct WaitingTables {
    causes: BTreeMap<TableName, String>,
}

impl WaitingTables {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.causes.is_empty()
    }

    pub(in crate::engine) fn contains(&self, table: &TableName) -> bool {
        self.causes.contains_key(table)
    }

    pub(in crate::engine) fn cause(&self, table: &TableName) -> Option<&str> {
        self.causes.get(table).map(String::as_str)
    }

    pub(in crate::engine) fn tables(&self) -> impl Iterator<Item = &TableName> {
        self.causes.keys()
    }

    pub(in crate::engine) fn causes(&self) -> impl Iterator<Item = (&TableName, &String)> {
        self.causes.iter()
    }

    pub(in crate::engine) fn begin(
        &mut self,
        warnings: &mut Warnings,
        table: &TableName,
        cause: String,
    ) {
        let warning = format!(
            "{table} waits, and other tables continue: {cause}; the table is then read automatically"
        );
        warnings.warn(DEFECT, warning_code::TABLE_WAITING, table, warning);
        self.causes.insert(table.clone(), cause);
    }

    /// Ends the wait of a table, and returns true if it was waiting.
    pub(in crate::engine) fn end(&mut self, warnings: &mut Warnings, table: &TableName) -> bool {
        let was_waiting = self.causes.remove(table).is_some();
        // A table that does not wait may have another warning of this kind.
        if was_waiting {
            warnings.clear(DEFECT, table);
        }
        was_waiting
    }
}
