//! Keeps the hidden (excluded or masked) columns of tables that wait, or that were renamed before
//! they were described (rule R10).
//!
//! A *sighting* is a stored table version that no row uses. It only records the hidden columns.

use crate::engine::output::RecordOutput;
use crate::engine::queries::Queries;
use crate::engine::{Engine, RecordPosition, Stopped};
use crate::schema::{DdlClass, LastDdl, Layouts, Skipped};
use crate::{Cursor, Marks, RedoRow, TableLayout, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Follows the hidden columns of `table` through a statement.
    pub(in crate::engine) fn follow_hidden(
        &mut self,
        row: &RedoRow,
        table: &TableName,
        class: &DdlClass,
        sql: &str,
    ) -> Result<(), Stopped> {
        let leaving =
            self.schema.columns_leaving_rules(&mut self.stream, row, table, class, sql)?;
        let renames = self.schema.layouts.unstored_renames();
        self.schema.layouts.follow_hidden(table, row.object.number, row.at, sql, &leaving);
        let is_renamed = self.schema.layouts.has_aliases(table, row.object.number);
        if !leaving.is_empty() || is_renamed && renames != self.schema.layouts.unstored_renames() {
            // The following rows may already have the table's later name.
            self.follow_objects();
        }
        // The objects are looked up only after the new name has its first version.
        if let DdlClass::Rename { to } = class
            && self.schema.layouts.has_sighting(table, row.object.number)
        {
            self.schema.layouts.note_object(&to.beside(table), row.object.number);
        }
        self.schema.store_renames(self.stream.offset_mut());
        Ok(())
    }

    /// Stores what a statement on a waiting table has shown about its hidden columns.
    pub(in crate::engine) fn pass_over_ddl(
        &mut self,
        row: &RedoRow,
        table: &TableName,
        layout: Option<&TableLayout>,
    ) {
        let position = self.stream.safe_position();
        if let Some(version) = self.schema.layouts.keep_renames(table, row.at) {
            self.describe(&version, &position);
        }
        if let Some(layout) = layout {
            if row.object.number != 0 {
                self.schema.layouts.note_object(table, row.object.number);
            }
            self.record_sighting(layout, &position);
        }
    }

    /// Stores the hidden columns of a waiting table that has no version.
    pub(in crate::engine) fn record_sighting(
        &mut self,
        layout: &TableLayout,
        position: &RecordPosition,
    ) {
        if let Some(sighting) = self.schema.layouts.sight(layout, self.stream.mined_to()) {
            self.stream.store_sighting(&sighting, &self.schema.layouts, position);
        }
    }

    /// Stores, at a start, that skipped redo may have renamed a table's hidden columns. The table
    /// may get its next version only after another restart.
    pub(in crate::engine) fn note_missed_ddl(
        &mut self,
        layout: &TableLayout,
        position: &RecordPosition,
    ) -> Result<(), Stopped> {
        let table = &layout.name;
        let skipped = self.schema.layouts.skipped;
        if self.migrations.is_running
            || skipped == Skipped::Nothing
            || self.settings.columns.is_empty()
        {
            return Ok(());
        }

        let last_ddl = self.stream.last_ddl(layout)?;
        self.schema.warn_of_unseen_columns(
            &mut self.warnings,
            self.stream.progress(),
            layout,
            last_ddl,
        );
        for sighting in self.schema.layouts.doubt_sightings(layout, skipped, last_ddl) {
            self.stream.store_sighting(&sighting, &self.schema.layouts, position);
        }

        let is_waiting = self.waiting.contains(table);
        let is_doubtful = self.schema.layouts.current(table).is_some_and(|current| {
            let differs = current.columns != layout.columns;
            let is_missed = skipped.may_hide(last_ddl, current.from);
            (is_waiting && (differs || is_missed))
                || (differs && last_ddl.is_after(self.stream.mined_to()))
        });
        if is_doubtful && let Some(version) = self.schema.layouts.doubt_current(table) {
            self.describe(&version, position);
        }
        Ok(())
    }

    /// Returns true if a table must wait because the dictionary's key is withheld. The decision is
    /// left to the redo if that may still explain a difference in the columns.
    pub(in crate::engine) fn still_waits_for_key(&mut self, layout: &TableLayout) -> bool {
        let table = &layout.name;
        let is_due = self.waiting.contains(table)
            || self.schema.layouts.current(table).is_none_or(|it| it.columns == layout.columns);
        let now = Cursor { scn: self.stream.mined_to(), marks: Marks::None };
        is_due
            && self
                .waits_for_key(table, |it| drop(it.begin(layout.clone(), LastDdl::LongAgo, &now)))
    }

    /// Makes a table wait if it would withhold a key column after `change`, and returns true then.
    pub(in crate::engine) fn waits_for_key(
        &mut self,
        table: &TableName,
        change: impl FnOnce(&mut Layouts),
    ) -> bool {
        if !self.migrations.rereads || self.settings.columns.is_empty() {
            return false;
        }
        let Some(column) = self.schema.layouts.withheld_key(table, change) else { return false };
        let cause = format!(
            "its key column {column} may hold the values of an excluded or masked column; name \
             another key in cdc.key.columns ({table}:COLUMN), or remove the rule that hides them"
        );
        self.begin_wait(table, cause);
        true
    }
}
