//! Holds back a table that cannot be captured, and reads it once it can.

use crate::engine::output::RecordOutput;
use crate::engine::{Engine, Stopped};
use crate::snapshot::SnapshotMode;
use crate::{SupplementalLogging, TableLayout, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Returns true if a table with this layout must wait, and reports that. Its definition then
    /// stays as it is, and its changes are not delivered.
    pub(in crate::engine) fn must_wait(&mut self, layout: &TableLayout) -> bool {
        let Some(cause) = self.wait_cause(layout) else { return false };
        self.begin_wait(&layout.name, cause);
        true
    }

    pub(super) fn begin_wait(&mut self, table: &TableName, cause: String) {
        self.waiting.begin(&mut self.warnings, table, cause);
        if self.migrations.is_running {
            self.schema.layouts.note_wait(table);
        }
        self.schema.layouts.note_skipped_ddl(table);
        // The mark outlasts a restart, during which the table may be fixed.
        self.stale.mark(self.stream.offset_mut(), table);
    }

    /// Returns the cause and the remedy if a table with this layout must wait.
    fn wait_cause(&self, layout: &TableLayout) -> Option<String> {
        let migrations = &self.migrations;
        let table = &layout.name;
        let defect = self.schema.defect(table, &layout.columns, layout.logging);
        let defect = defect.map(|it| format!("{}; {}", it.what, it.remedy));
        if migrations.rereads {
            // A first start rejects the table, because the operator is there to fix it.
            if !migrations.is_running && !migrations.has_run {
                return None;
            }
            let causes: Vec<_> = self.schema.key_defect(layout).into_iter().chain(defect).collect();
            return (!causes.is_empty()).then(|| causes.join("; also, "));
        }

        // In every mode, a new table waits rather than deliver updates that identify no row.
        let may_wait = layout.logging == SupplementalLogging::None
            && self.settings.snapshot.mode == SnapshotMode::Initial
            && self.schema.layouts.current(table).is_none()
            && (migrations.is_running || self.stale.contains(table));
        if may_wait { defect } else { None }
    }

    /// Checks the waiting tables again. A new index or the database's supplemental logging can fix
    /// a table without a DDL statement that names it.
    pub(super) fn check_waiting(&mut self) -> Result<(), Stopped> {
        // Unless tables are reread, wait until mining has caught up. Otherwise the older, keyless
        // updates would be delivered.
        if self.waiting.is_empty()
            || !(self.migrations.rereads || self.stream.miner().is_caught_up())
        {
            return Ok(());
        }

        let existing = self.stream.objects().tables();
        for table in Vec::from_iter(self.waiting.tables().cloned()) {
            if existing.contains(&table) {
                self.load_layout_now(&table)?;
            } else {
                self.waiting.end(&mut self.warnings, &table);
            }
        }
        Ok(())
    }
}
