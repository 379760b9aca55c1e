//! Tracks stale tables: tables whose rows a DDL statement changed without producing change records.
//! A table stays stale until a full snapshot delivers its rows again (rule R7).

use std::collections::BTreeSet;

use highwater_connector::StaleTable;

use super::output::RecordOutput;
use super::queries::Queries;
use super::state::OffsetFields;
use super::{Engine, Stopped};
use crate::TableName;
use crate::schema::ddl_class::exchanges_with;
use crate::schema::{Ddl, Effect, LayoutVersion, silent_change};

/// The explanation shown in the connector status for every stale table. The specific cause is only
/// logged, because storing it would enlarge the offset.
const STALE_REASON: &str = "rows changed without change records, or a snapshot was cancelled";

impl<O: RecordOutput> Engine<O> {
    /// Notes the marks of tables that no longer exist or are no longer captured. No snapshot would
    /// ever remove them from the offset.
    pub(super) fn note_orphaned_marks(&mut self) -> Result<(), Stopped> {
        let names = self.orphaned_names();
        if !self.stale.has_orphans() && !names.is_empty() {
            let at = self.stream.query(|session| session.current_scn())?;
            self.stale.note_orphans(names, at);
        }
        Ok(())
    }

    /// Removes the noted marks once mining has caught up with them. Until then, a RENAME may still
    /// pass one on to a captured table.
    pub(super) fn forget_orphaned_marks(&mut self) {
        let reached = self.stream.mined_to();
        let Some(noted) = self.stale.take_due_orphans(reached) else { return };
        let orphaned = &noted & &self.orphaned_names();
        self.stale.forget_names(self.stream.offset_mut(), &orphaned);
    }

    fn orphaned_names(&self) -> BTreeSet<String> {
        let mut names = self.stale.names();
        if !names.is_empty() {
            let existing = self.stream.objects().tables();
            let known = self.schema.captured().map(|it| &it.table).chain(self.waiting.tables());
            for table in known.chain(existing.iter().map(|table| &**table)) {
                names.remove(&table.to_string());
            }
        }
        names
    }

    /// Updates the list of stale tables, whose rows DDL has changed without change records.
    /// `before` is the table's definition before the statement `ddl`.
    pub(super) fn follow_staleness(
        &mut self,
        ddl: &Ddl<'_>,
        before: Option<&LayoutVersion>,
        effect: &Effect,
    ) {
        match effect {
            // The changes that follow are not delivered either.
            Effect::Truncated if self.waiting.contains(ddl.table) => {}
            Effect::Truncated => self.stale.forget(self.stream.offset_mut(), ddl.table),
            Effect::Forgotten { renamed_to } => {
                let new = renamed_to.as_ref().filter(|to| self.settings.tables.captures(to));
                self.stale.follow_rename(self.stream.offset_mut(), ddl.table, new);
            }
            _ => {
                let versions = before.zip(self.schema.layouts.current(ddl.table));
                let cause = versions.and_then(|(before, after)| {
                    silent_change(ddl, before, after, |name| {
                        !self.schema.layouts.withholds(after, name)
                    })
                });
                if let Some(cause) = cause {
                    self.outdate(ddl.table, &cause);
                }
                self.follow_key(ddl, before, effect);
            }
        }
    }

    /// Marks a captured table as stale if a statement exchanged it with a partition of `altered`.
    pub(super) fn mark_exchanged(&mut self, altered: &TableName, sql: &str) {
        let captured = self.schema.captured().map(|version| version.table.clone());
        let exchanged: Vec<_> =
            captured.filter(|table| exchanges_with(sql, altered, table)).collect();
        for table in exchanged {
            self.outdate(&table, &format!("it was exchanged with a partition of {altered}"));
        }
    }

    /// Returns the captured tables that need a snapshot because DDL changed their rows without
    /// change records. Tables whose snapshot is already queued or running are omitted.
    pub(super) fn stale_tables(&self) -> Vec<StaleTable> {
        if self.stale.is_empty() {
            return Vec::new();
        }

        let waiting = self.stream.progress().pending_snapshots().0;
        let snapshot = self.snapshots.progress();
        let stale = self.schema.captured().filter_map(|version| {
            let table = version.table.to_string();
            let is_due =
                waiting.contains(&table) || (!snapshot.is_baseline() && snapshot.wants(&table));
            let reason = match self.waiting.cause(&version.table) {
                Some(cause) => cause,
                None if is_due => return None,
                None => STALE_REASON,
            };
            self.stale
                .contains(&version.table)
                .then(|| StaleTable { table, reason: reason.to_owned() })
        });
        // A new table that waits has no definition yet, so it is not among the captured ones.
        let undefined =
            self.waiting.causes().filter(|(it, _)| self.schema.layouts.current(it).is_none());
        let undefined = undefined
            .map(|(table, cause)| StaleTable { table: table.to_string(), reason: cause.clone() });
        stale.chain(undefined).collect()
    }
}
