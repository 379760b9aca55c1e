//! The renames of tables that a search of the redo after the cursor has found.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::objects::named_table;
use crate::schema::{DdlClass, classify};
use crate::{RedoRow, Scn, TableName};

/// The statements that give a table another name, and are not mined yet.
#[derive(Debug, Default)]
pub(super) struct LaterRenames {
    /// The first SCN that was not searched.
    pub(super) scanned: Scn,
    /// The SCN of each statement, with the name that it gives.
    new_names: BTreeSet<(Scn, TableName)>,
}

impl LaterRenames {
    /// Notes a DDL row if it renames a table.
    pub(super) fn scan(&mut self, ddl: &RedoRow) {
        if let DdlClass::Rename { to } = classify(ddl.sql_redo.as_deref().unwrap_or_default())
            && let Some(table) = named_table(ddl)
        {
            self.new_names.insert((ddl.at.scn, to.beside(&table)));
        }
    }

    /// Returns true if a statement in the range `during` renames some table to `table`.
    pub(super) fn gives_name(&self, table: &TableName, during: &RangeInclusive<Scn>) -> bool {
        self.new_names.iter().any(|(scn, name)| name == table && during.contains(scn))
    }

    /// Forgets the statements before `cursor`.
    pub(super) fn advance(&mut self, cursor: Scn) {
        self.new_names.retain(|(scn, _)| *scn >= cursor);
    }
}
