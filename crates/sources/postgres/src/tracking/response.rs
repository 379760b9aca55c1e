//! Acts on the table changes that a catalog check detected. Stores the new table state, and queues
//! a snapshot or logs a warning for each changed table.

use std::collections::{BTreeMap, HashSet};

use highwater_cdc::source::{Command, Ending};
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice, DISCARDS};

use super::Tracker;
use super::compare::{Comparison, DriftKind, Survey, TableDrift};
use super::job::{Job, JobCursor, Scope};
use super::state::{PublicationState, Snapshots};
use crate::error::code;
use crate::name::TableName;
use crate::schema::key_order::Key;
use crate::settings::ChangeHandling;

/// The maximum number of individual rows that a snapshot job re-reads to supply missing TOASTed
/// values. Above this limit, the whole table is read again.
const MAX_REPAIRS: usize = 100;

/// A sentence about a table change.
#[derive(Debug)]
pub(crate) enum Notice {
    /// The connector has done all that its settings ask for.
    Handled(Advice),
    /// Some consumer lacks changes, or a person must decide.
    Warning(Advice),
}

impl Tracker {
    /// Stores the new table state from `comparison`, and queues a snapshot or logs a warning for
    /// each table that changed without row events.
    ///
    /// Returns the messages for the task's status, by table name.
    pub(crate) fn apply(
        &mut self,
        survey: &Survey,
        comparison: Comparison,
    ) -> BTreeMap<TableName, Notice> {
        let Comparison { tables, mut drifts, new_tables, merged, .. } = comparison;
        let gone: Vec<u32> =
            self.tables.keys().copied().filter(|oid| !tables.contains_key(oid)).collect();
        gone.into_iter().for_each(|oid| self.set_table(oid, None));
        tables.into_iter().for_each(|(oid, state)| self.set_table(oid, Some(state)));
        let inventory = &survey.inventory;
        self.horizon = Some(inventory.visibility.horizon);
        self.offset.publication = inventory.publication.as_ref().map(|it| it.row.clone());
        let publication = PublicationState::of(inventory);
        let fingerprint = &self.settings.fingerprint;
        if (&publication, fingerprint) != (&self.header.publication, &self.header.fingerprint) {
            self.header.fingerprint = fingerprint.clone();
            self.header_mut().publication = publication;
        }

        self.keep_families(inventory);
        self.keep_renames(inventory);
        self.forget_unused_names();
        // The whole table comes first, and makes reading a partition unnecessary.
        drifts.sort_by_key(|it| (!it.scope.replaces(), it.kind != DriftKind::Changed));
        let mut replaced = HashSet::new();
        let mut notices = BTreeMap::new();
        for drift in drifts {
            if replaced.contains(&drift.name) {
                continue;
            }
            replaced.extend(drift.scope.replaces().then(|| drift.name.clone()));
            let cursor = JobCursor {
                is_new_table: new_tables.contains(&drift.name),
                has_merged: merged.contains(&drift.name),
                ..JobCursor::new(drift.scope.clone())
            };
            let notice = self.respond(&drift, cursor);
            notices.extend(notice.map(|notice| (drift.name, notice)));
        }
        notices
    }

    /// Reports a previously delivered table that no longer exists and has no stored state.
    /// Depending on the settings, consumers are told to remove its rows.
    pub(crate) fn note_missing(&mut self, name: TableName) {
        let kind = match self.settings.filter.captures(&name, &[]) {
            true => DriftKind::Removed,
            false => DriftKind::Changed,
        };
        let reason = format!("{name} no longer exists");
        let drift = TableDrift { name, scope: Scope::Empty, reason, kind };
        if let Some(Notice::Handled(text)) = self.respond(&drift, JobCursor::new(Scope::Empty)) {
            tracing::info!("{text}");
        }
    }

    /// Removes the snapshot state and jobs of names that no table uses, unless they still have work pending.
    pub(super) fn forget_unused_names(&mut self) {
        let used: HashSet<&TableName> =
            self.tables.values().filter_map(|it| it.output.as_ref()).collect();
        let is_awaited = |name: &TableName| {
            let mut jobs = self.jobs.tables().get(name).into_iter().flat_map(|table| &table.jobs);
            self.has_old_rows(name) || jobs.any(|job| job.request.is_some())
        };
        let names = self.snapshots.keys().chain(self.jobs.tables().keys());
        let unused = names.filter(|name| !used.contains(name) && !is_awaited(name));
        for name in unused.cloned().collect::<Vec<_>>() {
            self.jobs.remove(&name);
            self.change_snapshots(&name, |it| {
                *it = Snapshots { family: it.family.take(), ..Snapshots::default() };
            });
        }
    }

    /// Queues a snapshot for a table change, or marks the table as stale. Returns the status message.
    fn respond(&mut self, drift: &TableDrift, cursor: JobCursor) -> Option<Notice> {
        let TableDrift { name, scope, reason, kind } = drift;
        let settings = &self.settings;
        let takes_snapshot = match kind {
            DriftKind::Added | DriftKind::Unreadable if !settings.snapshot.reads_data() => {
                tracing::info!(
                    "{reason}; its existing rows are not read under snapshot.mode=no_data"
                );
                return None;
            }
            DriftKind::Added => true,
            DriftKind::Unreadable | DriftKind::Withdrawn => false,
            // A topic outlives its table, as with Debezium.
            DriftKind::Removed if settings.is_per_table => false,
            // With deletes skipped, consumers keep the rows of a table that is gone.
            _ if *scope == Scope::Empty && settings.skipped.delete => false,
            // A filtered snapshot would leave the other rows that consumers have as they are.
            _ if self.snapshot_condition(name).is_some() => false,
            _ => settings.on_table_change == ChangeHandling::Snapshot,
        };
        let response = match (scope, takes_snapshot) {
            (Scope::Empty, false) => advice!("consumers keep the rows of {name}"),
            (_, false) => advice!(
                "consumers' copies are stale until you take a snapshot, {DISCARDS}: {}",
                Action::snapshot(name)
            ),
            (Scope::Empty, true) => advice!("consumers' copies of {name} are emptied"),
            (Scope::Partition(_), true) => "that partition is read".into(),
            (_, true) => advice!("{name} is read in a snapshot"),
        };
        let is_kept_on_purpose =
            settings.skipped.delete || settings.is_per_table && *kind == DriftKind::Removed;
        match (takes_snapshot, scope) {
            (true, _) => self
                .jobs
                .queue(name, Job { reason: Some(reason.clone()), cursor, ..Job::default() }),
            (false, Scope::Empty) => {
                self.change_snapshots(name, |snapshots| snapshots.has_leftovers = true)
            }
            (false, _) => self.jobs.mark_stale(name, reason.clone()),
        }

        let text = advice!("{reason}; {response}");
        if takes_snapshot || *scope == Scope::Empty && is_kept_on_purpose {
            return Some(Notice::Handled(advice!("{text} ({})", code::TABLE_CHANGED)));
        }

        tracing::warn!(code = code::TABLE_CHANGED, "{text}");
        // A stale table is reported for as long as it is stale.
        (*scope == Scope::Empty).then_some(Notice::Warning(text))
    }

    /// Ends a table's current job. `failure` is the cause if the job did not complete.
    pub(crate) fn end_job(&mut self, name: &TableName, ending: Ending, failure: Option<String>) {
        if ending == Ending::Completed && self.jobs.job(name).is_some_and(Job::repairs) {
            self.change_snapshots(name, |snapshots| snapshots.has_leftovers = false);
        }
        self.jobs.end(name, ending, failure);
    }

    /// Applies an operator's request or a signal to the snapshot jobs, for example to start, cancel
    /// or pause a snapshot.
    pub(crate) fn apply_command(&mut self, command: Command<TableName>) {
        self.jobs.apply(command);
        if self.jobs.is_paused != self.header.is_paused {
            self.header_mut().is_paused = self.jobs.is_paused;
        }
    }

    /// Returns true if consumers still have rows under `name` that came from a table that has since
    /// been dropped or renamed.
    pub(super) fn has_old_rows(&self, name: &TableName) -> bool {
        let mut jobs = self.jobs.tables().get(name).into_iter().flat_map(|table| &table.jobs);
        self.snapshots(name).is_some_and(|snapshots| snapshots.has_leftovers)
            || jobs.any(|job| job.cursor.scope == Scope::Empty)
    }

    /// Schedules the row with this `key` to be read again, because consumers may lack its TOASTed
    /// values.
    ///
    /// That happens when an UPDATE changes a row's key before a snapshot has delivered the row.
    pub(crate) fn repair(&mut self, name: &TableName, key: Key) {
        if self.jobs.job(name).is_some_and(|job| job.cursor.repair.len() >= MAX_REPAIRS)
            && self.jobs.fail_baseline(name, "too many keys changed while it was read")
        {
            return;
        }

        self.jobs.change_table(name, |table| {
            if table.jobs.is_empty() {
                let cursor = JobCursor { is_read: true, ..JobCursor::new(Scope::Repair) };
                table.jobs.push_back(Job { cursor, ..Job::default() });
            }
            let Some(Job { cursor, .. }) = table.jobs.front_mut() else { return };
            if cursor.repair.len() >= MAX_REPAIRS {
                table.queue(Job::default());
            } else if !cursor.repair.contains(&key) {
                cursor.repair.push(key);
            }
        });
    }
}
