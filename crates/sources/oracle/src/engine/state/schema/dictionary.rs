//! Compares the stored definitions of tables (their *versions*) with the data dictionary, which
//! shows only the present name and columns.

use crate::engine::Stopped;
use crate::engine::queries::Queries;
use crate::engine::state::Schema;
use crate::schema::LayoutVersion;
use crate::{RedoRow, SupplementalLogging, TableLayout, TableName};

impl Schema {
    /// Returns the present layout of the table that `row` alters, under its former name `table`. It
    /// serves a statement whose table was renamed later, and so must be found by its object number.
    /// `before` is the table's version before the statement.
    ///
    /// Returns `None` unless the table still exists and can be captured. Also returns `None` if a
    /// column is excluded or masked under either name, because the other name might reveal it.
    pub(in crate::engine) fn layout_by_object(
        &self,
        database: &mut impl Queries,
        row: &RedoRow,
        table: &TableName,
        before: &LayoutVersion,
    ) -> Result<Option<TableLayout>, Stopped> {
        if !self.layouts.may_follow(before, row) {
            return Ok(None);
        }
        let listed = database.query(|session| session.table_objects())?;
        let present = listed.into_iter().find(|it| it.id == row.object).map(|it| it.table);
        let Some(present) = present.filter(|it| self.settings.tables.captures(it)) else {
            return Ok(None);
        };
        let layout = database.query(|session| session.layout(&present))?;
        let layout = layout
            .filter(|it| it.logging != SupplementalLogging::None && !self.layouts.has_rule(it));
        let renamed = layout.map(|layout| TableLayout { name: table.clone(), ..layout });
        // The settings choose a key by the table's name, so the former name must have one too.
        Ok(renamed.filter(|layout| self.layouts.keyed(layout.clone()).is_ok()))
    }

    /// Returns true if a table's stored layout differs from `layout` only in invisible columns,
    /// which Highwater 0.1.0 did not store.
    pub(in crate::engine) fn lacks_only_invisible(
        &self,
        database: &mut impl Queries,
        layout: &TableLayout,
    ) -> Result<bool, Stopped> {
        let stored = self.layouts.current(&layout.name).filter(|it| it.columns != layout.columns);
        let Some(stored) = stored.cloned() else { return Ok(false) };
        let invisible = database.query(|session| session.invisible_columns(&layout.name))?;
        Ok(layout.columns.iter().filter(|it| !invisible.contains(&it.name)).eq(&stored.columns))
    }
}
