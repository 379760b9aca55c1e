//! Finds the column names that a table had right after a DDL statement. Runs when that statement is
//! mined.
//!
//! The dictionary shows only the present names, which later renames may have changed. With those
//! names, a column would seem to vanish and another to appear, so consumers could not follow it.
//! The later redo is therefore searched for the renames, which are undone.

use crate::engine::output::RecordOutput;
use crate::engine::queries::Queries;
use crate::engine::{Engine, Stopped};
use crate::schema::{DdlClass, LayoutVersion, keeps_all, may_show_later_renames};
use crate::{RedoRow, TableLayout, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Returns the layout of `table` after the statement `row`. That is the dictionary's, unless
    /// later renames are proven. `before` is the table's version before the statement.
    pub(in crate::engine) fn layout_after(
        &mut self,
        row: &RedoRow,
        class: &DdlClass,
        table: &TableName,
        before: Option<&LayoutVersion>,
    ) -> Result<Option<TableLayout>, Stopped> {
        let present = self.stream.query(|session| session.layout(table))?;
        let sql = row.sql_redo.as_deref().unwrap_or_default();
        let Some(before) = before else { return Ok(present) };
        // The earlier columns that the statement keeps, under the names that it gives them.
        let Some(expected) = before.columns_after(class, sql) else { return Ok(present) };
        let needs_search = match &present {
            Some(present) => may_show_later_renames(present, &expected, sql),
            // The table has lost its name since. If tables are read again automatically, the module
            // `renaming` handles that.
            None => !self.migrations.rereads && before.table == *table,
        };
        // The search proves nothing if `before` may be outdated, as when DDL was skipped. A table
        // in `waiting` cannot be captured now, and its DDL is passed over too.
        if !needs_search || self.waiting.contains(table) || self.schema.layouts.may_lack_ddl(before)
        {
            return Ok(present);
        }

        let version = LayoutVersion { table: table.clone(), ..before.clone() };
        let was_searched = self.stream.search_later_ddl(&version, row)?;
        if !was_searched {
            return Ok(present);
        }
        // The row of a statement on an index does not name the table's object.
        let object = (!matches!(class, DdlClass::Index { .. })).then_some(row.object);
        let proven = self.stream.miner().layout_after(table, row.at.scn, object);
        // A result that lacks an expected column contradicts the statement, and is discarded.
        Ok(proven.filter(|layout| keeps_all(layout, &expected)).or(present))
    }
}
