//! Decides which tables are read again, and queues their snapshots.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_cdc::source::internal::{CodedWarning, warning_code};

use super::renaming::UNFOLLOWED;
use crate::delivery::{SnapshotEdge, SnapshotTable};
use crate::engine::ddl::HIDDEN_COLUMNS;
use crate::engine::output::RecordOutput;
use crate::engine::snapshot_reader::Chunk;
use crate::engine::{Engine, Stopped};
use crate::schema::ddl_words::words;
use crate::schema::{Ddl, DdlClass, Effect, LayoutVersion};
use crate::{RedoRow, TableName};

/// The kind of the warning about a table that is read again.
pub(super) const REPLACED: &str = "replaced changes";

const NEEDS_SNAPSHOT: &str = "needs snapshot";

/// The warnings that ask for a snapshot of one table.
#[derive(Clone, Debug, Default)]
pub(in crate::engine) struct SnapshotRequest {
    reasons: BTreeSet<String>,
    /// Whether a read of the whole table has begun since the latest warning.
    has_begun: bool,
}

impl<O: RecordOutput> Engine<O> {
    /// Marks a table as stale, and ensures that a snapshot of all its rows begins after this point.
    pub(in crate::engine) fn reread(&mut self, table: &TableName) {
        self.mark_stale(table);
        let name = table.to_string();
        if self.migrations.waiting.contains_key(table) {
            return;
        }
        if !self.is_reading_whole(&name) {
            self.add_pending([name]);
        } else if self.snapshots.progress.named_tables().get(name.as_str()) == Some(&true) {
            // The table's read has begun. The rows that it delivered are outdated, so it starts over.
            self.change_snapshot(|snapshots| snapshots.rename(&name, &name));
        }
    }

    /// Responds to a table whose rows have changed without change records.
    pub(in crate::engine) fn outdate(&mut self, table: &TableName, cause: &str) {
        if self.migrations.rereads {
            self.warnings.note(format!("{table} is read again: {cause}"));
            self.reread(table);
        } else {
            tracing::warn!("{table} is stale: {cause}");
            self.mark_stale(table);
        }
    }

    /// Returns true if the running snapshot has yet to finish a table, without a row condition and
    /// for all consumers.
    pub(in crate::engine) fn is_reading_whole(&self, name: &str) -> bool {
        let progress = &self.snapshots.progress;
        progress.wants(name) && !progress.is_baseline() && progress.condition().is_none()
    }

    /// Queues the stale tables at a start. They include those that were fixed while no task ran,
    /// and those from before the mode was turned on.
    pub(in crate::engine) fn reread_stale(&mut self, is_new: impl Fn(&TableName) -> bool) {
        for table in self.miner.objects().tables() {
            // A snapshot with a condition repairs nothing, so each start would repeat it.
            let is_wanted = (self.migrations.rereads || is_new(&table))
                && self.is_stale(&table)
                && !self.has_override(&table);
            if is_wanted && !self.is_reading_whole(&table.to_string()) {
                self.reread(&table);
            }
        }
    }

    /// Notes a delivered chunk of a snapshot for all consumers.
    pub(in crate::engine) fn note_reread(&mut self, chunk: &Chunk) {
        if chunk.after.is_none() {
            self.migrations.gapped.remove(&chunk.table);
        }
        if chunk.is_last && !self.migrations.gapped.contains(&chunk.table) {
            self.warnings.clear(REPLACED, &chunk.table);
        }

        if let Some(request) = self.migrations.snapshot_requests.get_mut(&chunk.table) {
            // The chunk's condition includes that of the settings, and leaves the other rows wrong.
            request.has_begun =
                chunk.condition.is_none() && (request.has_begun || chunk.after.is_none());
            if chunk.is_last && request.has_begun {
                self.migrations.snapshot_requests.remove(&chunk.table);
                self.warnings.clear(NEEDS_SNAPSHOT, &chunk.table);
            }
        }
    }

    /// Warns that consumers' rows of a table are wrong, until a later snapshot has read all of it.
    pub(in crate::engine) fn warn_until_reread(&mut self, table: &TableName, text: String) {
        let request = self.migrations.snapshot_requests.entry(table.to_string()).or_default();
        request.has_begun = false;
        if request.reasons.insert(text) {
            let code = warning_code::COPY_INCOMPLETE;
            let warnings =
                request.reasons.iter().map(|it| CodedWarning::new(code, [table], it.clone()));
            self.warnings.put(NEEDS_SNAPSHOT, table, warnings);
        }
    }

    /// Reads again each table whose name has come to mean another object without a statement that
    /// says so, as after an online redefinition.
    pub(in crate::engine) fn follow_replaced_objects(&mut self) -> Result<(), Stopped> {
        if !self.migrations.rereads {
            return Ok(());
        }
        for table in self.layouts.renew_replaced(self.miner.cursor().scn) {
            self.migrations.redefinitions.explain(&table);
            self.outdate(&table, "its name now belongs to another object");
            let position = self.safe_position();
            self.load_layout(&table, &position)?;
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
                self.forget_join(table);
                // Sinks give the emptied copy to a table that is new to them.
                self.warnings.clear(UNFOLLOWED, table);
                if self.migrations.rereads && self.layouts.had_version_before(table, row.at.scn) {
                    self.outdate(table, "a new table has taken its name");
                }
            }
            DdlClass::Drop if is_captured => self.write_empty_snapshot(row, table)?,
            DdlClass::Rename { to } => {
                let to = to.beside(table);
                if !is_captured || self.layouts.current(table).is_some() && !self.is_joining(table)
                {
                    self.forget_join(&to);
                }
                if !is_captured || self.layouts.current(table).is_none() {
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
            && self.miner.objects().holds(rename.object)
            && !self.is_stale(table)
            && !self.snapshots.progress.wants(&table.to_string())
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
        let Some(version) = self.layouts.current(table).filter(|_| is_wanted) else {
            return Ok(());
        };

        let version = version.number;
        let name = Arc::new(table.clone());
        let position = self.safe_position();
        let marked =
            SnapshotTable { table: &name, version, point: row.at.scn, time_us: row.time_us };
        let layouts = &self.layouts;
        let out = &mut self.records;
        // Objects are looked up by their present names, so the query may have lacked this one.
        if !self.miner.objects().holds(row.object) {
            let what = format!("the last changes of {table} before its name ended were not read");
            self.delivery.gap((&marked, CHANGES_REPLACED, &what), 0, layouts, &position, out)?;
        }

        for (index, edge) in (0..).zip([SnapshotEdge::Begin, SnapshotEdge::End]) {
            self.delivery.snapshot_edge((&marked, edge), index, layouts, &position, out)?;
        }

        self.migrations.gapped.remove(&table.to_string());
        self.warnings.clear(REPLACED, table);
        Ok(())
    }

    /// Reads a table again if a statement has changed its key, under which consumers keep the rows.
    pub(in crate::engine) fn follow_key(
        &mut self,
        ddl: &Ddl<'_>,
        before: Option<&LayoutVersion>,
        effect: &Effect,
    ) {
        let Some(before) = before.filter(|_| self.migrations.rereads) else { return };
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
