//! Decides which tables are read again, and queues their snapshots.

use std::sync::Arc;

use super::rename_warnings::UNFOLLOWED;
use crate::delivery::SnapshotTable;
use crate::engine::output::RecordOutput;
use crate::engine::state::{HIDDEN_COLUMNS, OffsetFields};
use crate::engine::{Engine, Stopped};
use crate::schema::ddl_words::words;
use crate::schema::{Ddl, DdlClass, Effect, LayoutVersion};
use crate::{RedoRow, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Marks a table as stale, and ensures that a snapshot of all its rows begins after this point.
    pub(in crate::engine) fn reread(&mut self, table: &TableName) {
        self.stale.mark(self.stream.offset_mut(), table);
        let name = table.to_string();
        if self.waiting.contains(table) {
            return;
        }
        if !self.snapshots.is_reading_whole(&name) {
            self.stream.offset_mut().add_pending_snapshots([name]);
        } else if self.snapshots.progress().named_tables().get(name.as_str()) == Some(&true) {
            // The table's read has begun. The rows that it delivered are outdated, so it starts over.
            self.snapshots
                .change(self.stream.offset_mut(), |snapshots| snapshots.rename(&name, &name));
        }
    }

    /// Responds to a table whose rows have changed without change records.
    pub(in crate::engine) fn outdate(&mut self, table: &TableName, cause: &str) {
        if self.migrations.rereads {
            self.warnings.note(format!("{table} is read again: {cause}"));
            self.reread(table);
        } else {
            tracing::warn!("{table} is stale: {cause}");
            self.stale.mark(self.stream.offset_mut(), table);
        }
    }

    /// Queues the stale tables at a start. They include those that were fixed while no task ran,
    /// and those from before the mode was turned on.
    pub(in crate::engine) fn reread_stale(&mut self, is_new: impl Fn(&TableName) -> bool) {
        for table in self.stream.objects().tables() {
            // A snapshot with a condition repairs nothing, so each start would repeat it.
            let is_wanted = (self.migrations.rereads || is_new(&table))
                && self.stale.contains(&table)
                && !self.schema.has_override(&table);
            if is_wanted && !self.snapshots.is_reading_whole(&table.to_string()) {
                self.reread(&table);
            }
        }
    }

    /// Reads again each table whose name has come to mean another object without a statement that
    /// says so, as after an online redefinition.
    pub(in crate::engine) fn follow_replaced_objects(&mut self) -> Result<(), Stopped> {
        if !self.migrations.rereads {
            return Ok(());
        }
        for table in self.schema.layouts.renew_replaced(self.stream.mined_to()) {
            self.redefinitions.explain(&table);
            self.outdate(&table, "its name now belongs to another object");
            self.load_layout_now(&table)?;
        }
        Ok(())
    }

    /// Responds to a new statement that creates, drops or renames `table`. This precedes the
    /// statement's record, whose position must include the snapshots that it causes.
    pub(in crate::engine) fn follow_name(
        &mut self,
        row: &RedoRow,
        table: &TableName,
        class: &DdlClass,
    ) -> Result<(), Stopped> {
        let is_captured = self.settings.tables.captures(table);
        if matches!(class, DdlClass::Drop | DdlClass::Rename { .. }) {
            self.warnings.clear(HIDDEN_COLUMNS, table);
        }
        match class {
            DdlClass::Create if is_captured => {
                self.joins.forget(self.stream.offset_mut(), &mut self.warnings, table);
                // Sinks give the emptied copy to a table that is new to them.
                self.warnings.clear(UNFOLLOWED, table);
                if self.migrations.rereads
                    && self.schema.layouts.had_version_before(table, row.at.scn)
                {
                    self.outdate(table, "a new table has taken its name");
                }
            }
            DdlClass::Drop if is_captured => self.write_empty_snapshot(row, table)?,
            DdlClass::Rename { to } => {
                let to = to.beside(table);
                if !is_captured
                    || self.schema.layouts.current(table).is_some() && !self.joins.is_joining(table)
                {
                    self.joins.forget(self.stream.offset_mut(), &mut self.warnings, &to);
                }
                if !is_captured || self.schema.layouts.current(table).is_none() {
                    self.warnings.clear(UNFOLLOWED, &to);
                }
                if !self.keeps_copies(row, table, &to) {
                    self.write_empty_snapshot(row, table)?;
                }
                // Consumers that know only names have no rows under the new one.
                if self.migrations.rereads && self.settings.tables.captures(&to) {
                    self.outdate(&to, &format!("{table} was renamed to it"));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns true if the copies of a renamed table keep their rows. They must be complete, because
    /// only a snapshot closes a gap.
    fn keeps_copies(&self, rename: &RedoRow, table: &TableName, to: &TableName) -> bool {
        let tables = &self.settings.tables;

        (tables.follows(to) || tables.loses_listed(table, to))
            && self.stream.objects().holds(rename.object)
            && !self.stale.contains(table)
            && !self.snapshots.progress().wants(&table.to_string())
    }

    /// Writes an empty snapshot of a table whose name ceases to exist.
    pub(super) fn write_empty_snapshot(
        &mut self,
        row: &RedoRow,
        table: &TableName,
    ) -> Result<(), Stopped> {
        // With deletes skipped, consumers keep such rows on purpose.
        let is_wanted = self.migrations.rereads
            && self.settings.tables.captures(table)
            && !self.settings.output.debezium.skips_deletes();
        if !is_wanted {
            return Ok(());
        }
        let Some(version) = self.schema.layouts.current(table) else { return Ok(()) };

        let version = version.number;
        let name = Arc::new(table.clone());
        let marked =
            SnapshotTable { table: &name, version, point: row.at.scn, time_us: row.time_us };
        // Objects are looked up by their present names, so the query may have lacked this one.
        let was_mined = self.stream.objects().holds(row.object);
        self.stream.emit_empty_snapshot(&marked, was_mined, &self.schema.layouts)?;
        self.outdated.close_gap(&mut self.warnings, table);
        Ok(())
    }

    /// Reads a table again if a statement has changed its key, under which consumers keep the rows.
    pub(in crate::engine) fn follow_key(
        &mut self,
        ddl: &Ddl<'_>,
        before: Option<&LayoutVersion>,
        effect: &Effect,
    ) {
        if !self.migrations.rereads {
            return;
        }
        let Some(before) = before else { return };
        let has_changed = match effect {
            Effect::Next { version, .. } => {
                *ddl.class != DdlClass::Create && before.key_ids() != version.key_ids()
            }
            // The dictionary showed the key before this statement, while it was not yet unique.
            Effect::Kept => {
                *ddl.class == DdlClass::Constraints && words(ddl.sql).any(|it| it.is("PRIMARY"))
            }
            _ => false,
        };
        if has_changed {
            self.outdate(ddl.table, "its key has changed");
        }
    }
}
