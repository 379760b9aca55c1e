//! Follows a table through renames that are mined late.
//!
//! The dictionary shows only the present, so it may lack the name that a statement uses. The
//! statement's object number still identifies the table.

use std::sync::Arc;

use crate::engine::output::RecordOutput;
use crate::engine::stream::TableEnd;
use crate::engine::{Engine, Stopped};
use crate::schema::{Ddl, LayoutVersion, classify};
use crate::{OracleError, RedoRow, TableLayout, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Returns true if a statement may give a table another layout than the dictionary shows. That
    /// requires a later snapshot, which only a new statement can request.
    pub(in crate::engine) fn may_derive(
        &self,
        ddl: &RedoRow,
        table: &TableName,
    ) -> Result<bool, OracleError> {
        Ok(self.migrations.rereads
            && !self.waiting.contains(table)
            && !self.stream.progress().was_acknowledged(ddl)?)
    }

    /// Applies a rename to the table's new name, and returns the version that it has there.
    pub(in crate::engine) fn begin_renamed(
        &mut self,
        row: &RedoRow,
        created: &Ddl<'_>,
        before: Option<&LayoutVersion>,
    ) -> Result<Option<Arc<LayoutVersion>>, Stopped> {
        let to = created.table;
        let class = classify(created.sql);
        let present = self.layout_after(row, &class, to, before)?;
        if present.as_ref().is_some_and(|layout| self.must_wait(layout)) {
            return Ok(None);
        }

        let derived = match before {
            Some(before) => self.layout_after_rename(row, before, to, present.as_ref())?,
            None => None,
        };
        let is_derived = derived.is_some();
        let provisional = self.schema.layouts.current(to).cloned();
        let layout = derived.or(present);
        if self.waits_for_key(to, |layouts| drop(layouts.apply(created, layout.clone()))) {
            return Ok(None);
        }

        self.schema.layouts.apply(created, layout)?;
        let after = self.schema.layouts.current(to).cloned();
        // After the statement's record, a restart could not derive this version again.
        if is_derived && let Some(after) = &after {
            let position = self.stream.safe_position();
            self.describe(after, &position);
        }
        if let Some((provisional, after)) = provisional.as_ref().zip(after.as_ref()) {
            self.retract(row, provisional, after)?;
        }
        Ok(after)
    }

    /// Reports as dropped the table that the dictionary showed under a name before the rename to it
    /// was mined. A gap record has made sinks create a copy of it, which they would set aside.
    fn retract(
        &mut self,
        rename: &RedoRow,
        provisional: &LayoutVersion,
        after: &LayoutVersion,
    ) -> Result<(), Stopped> {
        let is_due = provisional.ddl.is_none()
            && provisional.identity.table != after.identity.table
            && self.outdated.has_gap(&provisional.table)
            && self.schema.layouts.has_own_id(provisional)
            && !self.stream.progress().was_acknowledged(rename)?;
        if is_due {
            // Once the id has ended, a restart must not continue with it.
            let position = self.stream.safe_position();
            self.describe(after, &position);
            let layouts = &self.schema.layouts;
            self.stream.report_dropped(provisional, rename.at.scn, TableEnd::Displaced, layouts)?;
        }
        Ok(())
    }

    /// Returns the layout that a rename gives to the name `to`, if `present`, the dictionary's, is
    /// missing or shows later changes of columns.
    fn layout_after_rename(
        &mut self,
        row: &RedoRow,
        before: &LayoutVersion,
        to: &TableName,
        present: Option<&TableLayout>,
    ) -> Result<Option<TableLayout>, Stopped> {
        if !self.may_derive(row, &before.table)? || self.waiting.contains(to) {
            return Ok(None);
        }
        let found = match present {
            Some(_) => None,
            None => self.schema.layout_by_object(&mut self.stream, row, to, before)?,
        };
        let unchanged = present
            .or(found.as_ref())
            .and_then(|present| self.schema.layouts.interim_of_rename(before, row, present));
        Ok(unchanged.or(found))
    }
}
