//! Tracks stale tables: tables whose rows a DDL statement changed without producing change records.
//! A table stays stale until a full snapshot delivers its rows again (rule R7).

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::StaleTable;

use super::output::RecordOutput;
use super::snapshot_reader::Chunk;
use super::{Engine, Stopped};
use crate::position::table_flags;
use crate::schema::ddl_class::exchanges_with;
use crate::schema::{Ddl, Effect, LayoutVersion, silent_change};
use crate::{Scn, TableName};

/// The explanation shown in the connector status for every stale table. The specific cause is only
/// logged, because storing it would enlarge the offset.
const STALE_REASON: &str = "rows changed without change records, or a snapshot was cancelled";

/// The tables that need a snapshot because DDL changed their rows without change records. The value
/// is true once a full snapshot of the table has begun. This map is stored in the offset as JSON.
type StaleMarks = BTreeMap<String, bool>;

/// Stale names that belonged to no captured table at some SCN.
#[derive(Debug)]
pub(super) struct OrphanedMarks {
    names: BTreeSet<String>,
    at: Scn,
}

impl<O: RecordOutput> Engine<O> {
    /// Notes the marks of tables that no longer exist or are no longer captured. No snapshot would
    /// ever remove them from the offset.
    pub(super) fn note_orphaned_marks(&mut self) -> Result<(), Stopped> {
        let names = self.orphaned_names();
        if self.orphaned_marks.is_none() && !names.is_empty() {
            let at = self.query(|session| session.current_scn())?;
            self.orphaned_marks = Some(OrphanedMarks { names, at });
        }
        Ok(())
    }

    /// Removes the noted marks once mining has caught up with them. Until then, a RENAME may still
    /// pass one on to a captured table.
    pub(super) fn forget_orphaned_marks(&mut self) {
        let reached = self.miner.cursor().scn;
        let Some(noted) = self.orphaned_marks.take_if(|it| it.at <= reached) else { return };
        let orphaned = &noted.names & &self.orphaned_names();
        self.change_marks(|marks| marks.retain(|name, _| !orphaned.contains(name)));
    }

    fn orphaned_names(&self) -> BTreeSet<String> {
        let mut names: BTreeSet<_> = self.marks().into_keys().collect();
        if !names.is_empty() {
            let existing = self.miner.objects().tables();
            let known = self.captured().map(|it| &it.table).chain(self.migrations.waiting.keys());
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
        let name = ddl.table.to_string();
        match effect {
            // The changes that follow are not delivered either.
            Effect::Truncated if self.migrations.waiting.contains_key(ddl.table) => {}
            Effect::Truncated => self.change_marks(|marks| {
                marks.remove(&name);
            }),
            Effect::Forgotten { renamed_to } => {
                let new = renamed_to.as_ref().filter(|to| self.settings.tables.captures(to));
                self.change_marks(|marks| {
                    // A stale table stays stale under its new name.
                    let moved = marks.remove(&name).and(new);
                    marks.extend(moved.map(|new| (new.to_string(), false)));
                });
            }
            _ => {
                let versions = before.zip(self.layouts.current(ddl.table));
                let cause = versions.and_then(|(before, after)| {
                    silent_change(ddl, before, after, |name| !self.layouts.withholds(after, name))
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
        let captured = self.captured().map(|version| version.table.clone());
        let exchanged: Vec<_> =
            captured.filter(|table| exchanges_with(sql, altered, table)).collect();
        for table in exchanged {
            self.outdate(&table, &format!("it was exchanged with a partition of {altered}"));
        }
    }

    pub(super) fn is_stale(&self, table: &TableName) -> bool {
        self.marks().contains_key(&table.to_string())
    }

    pub(super) fn forget_stale(&mut self, table: &TableName) {
        self.change_marks(|marks| {
            marks.remove(&table.to_string());
        });
    }

    pub(super) fn mark_stale(&mut self, table: &TableName) {
        self.change_marks(|marks| {
            marks.insert(table.to_string(), false);
        });
        self.change_baselines(|baselines| {
            baselines.remove(&table.to_string());
        });
    }

    /// Notes the progress of a stale table's baseline. New consumers can start from it only if it
    /// began after the table last became stale.
    pub(super) fn note_baseline(&mut self, chunk: &Chunk) {
        self.change_baselines(|baselines| {
            if chunk.after.is_none() || baselines.contains_key(&chunk.table) {
                baselines.insert(chunk.table.clone(), chunk.is_last);
            }
        });
    }

    /// Changes the stale tables' baselines, and forgets those of tables that are not stale.
    fn change_baselines(&mut self, change: impl FnOnce(&mut BTreeMap<String, bool>)) {
        let before = table_flags(self.progress.position().base.stale_baselines.as_deref());
        let mut baselines = before.clone();
        let marks = self.marks();
        change(&mut baselines);
        baselines.retain(|table, _| marks.contains_key(table));
        if baselines != before {
            self.progress.base().stale_baselines =
                serde_json::to_string(&baselines).ok().filter(|_| !baselines.is_empty());
        }
    }

    /// Removes a table from the list of stale tables when `chunk` completes a full snapshot of it.
    /// The snapshot must have no row filter, and must have begun after the table became stale.
    pub(super) fn clear_stale_if_reread(&mut self, chunk: &Chunk) {
        self.change_marks(|marks| {
            let Some(has_begun) = marks.get_mut(&chunk.table) else { return };
            *has_begun = chunk.condition.is_none() && (*has_begun || chunk.after.is_none());
            if *has_begun && chunk.is_last {
                marks.remove(&chunk.table);
            }
        });
    }

    /// Returns the captured tables that need a snapshot because DDL changed their rows without
    /// change records. Tables whose snapshot is already queued or running are omitted.
    pub(super) fn stale_tables(&self) -> Vec<StaleTable> {
        let marks = self.marks();
        if marks.is_empty() {
            return Vec::new();
        }

        let waiting = self.pending().0;
        let snapshot = &self.snapshots.progress;
        let stale = self.captured().filter_map(|version| {
            let table = version.table.to_string();
            let is_due =
                waiting.contains(&table) || (!snapshot.is_baseline() && snapshot.wants(&table));
            let reason = match self.migrations.waiting.get(&version.table) {
                Some(cause) => cause.as_str(),
                None if is_due => return None,
                None => STALE_REASON,
            };
            marks.contains_key(&table).then(|| StaleTable { table, reason: reason.to_owned() })
        });
        // A new table that waits has no definition yet, so it is not among the captured ones.
        let undefined =
            self.migrations.waiting.iter().filter(|(it, _)| self.layouts.current(it).is_none());
        let undefined = undefined
            .map(|(table, cause)| StaleTable { table: table.to_string(), reason: cause.clone() });
        stale.chain(undefined).collect()
    }

    fn marks(&self) -> StaleMarks {
        table_flags(self.progress.position().base.stale_tables.as_deref())
    }

    fn change_marks(&mut self, change: impl FnOnce(&mut StaleMarks)) {
        let before = self.marks();
        let mut marks = before.clone();
        change(&mut marks);
        if marks != before {
            self.progress.base().stale_tables =
                serde_json::to_string(&marks).ok().filter(|_| !marks.is_empty());
            // Drops the baselines of the tables that are no longer stale.
            self.change_baselines(|_| {});
        }
    }
}
