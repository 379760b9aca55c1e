//! Queues, finishes and cancels the snapshots that run while changes flow.

use std::collections::{BTreeMap, HashSet};

use highwater_connector::{CONNECTOR_NAME, StaleTable};

use super::Tracker;
use super::compare::{Comparison, Drift, DriftKind, Survey};
use super::state::{Ending, Job, Outcome, PublicationState, Scope, Snapshots};
use crate::error::code;
use crate::name::TableName;
use crate::schema::key_order::Key;
use crate::settings::ChangeHandling;

/// Maximum number of partial snapshots that may wait for one table. Beyond it, they are replaced by
/// one snapshot of the whole table.
const WAITING_JOBS: usize = 64;

/// The rows that a job repairs one by one. With more, the table is read again.
const REPAIRS: usize = 100;

impl Snapshots {
    /// Adds a job. One that replaces the table supersedes all others, and starts from the beginning.
    fn queue(&mut self, mut job: Job) {
        if self.jobs.len() >= WAITING_JOBS {
            job.scope = Scope::Whole;
        }
        if job.scope.replaces() {
            for old in std::mem::take(&mut self.jobs) {
                job.reason = job.reason.or(old.reason);
                job.request = job.request.or(old.request);
                job.is_repeat = job.is_repeat.or(old.is_repeat.filter(|_| old.scope.replaces()));
            }
        }
        self.jobs.push_back(job);
    }
}

impl Tracker {
    /// Stores the result of a comparison as the table state, and responds to each table that
    /// changed without row events. Returns a message for each affected table name.
    pub(crate) fn apply(
        &mut self,
        survey: &Survey,
        comparison: Comparison,
    ) -> BTreeMap<TableName, String> {
        let Comparison { tables, mut drifts, .. } = comparison;
        let gone: Vec<u32> =
            self.tables.keys().copied().filter(|oid| !tables.contains_key(oid)).collect();
        gone.into_iter().for_each(|oid| self.set_table(oid, None));
        tables.into_iter().for_each(|(oid, state)| self.set_table(oid, Some(state)));
        let inventory = &survey.inventory;
        self.horizon = Some(inventory.visibility.horizon);
        self.offset.publication = inventory.publication.as_ref().map(|it| it.row.clone());
        let (publication, fingerprint) =
            (PublicationState::of(inventory), &self.settings.fingerprint);
        if (&publication, fingerprint) != (&self.header.publication, &self.header.fingerprint) {
            self.header.fingerprint = fingerprint.clone();
            self.header_mut().publication = publication;
        }
        self.keep_families(inventory);
        self.forget_unused_names();
        // The whole table comes first, and makes reading a partition unnecessary.
        drifts.sort_by_key(|it| (!it.scope.replaces(), it.kind != DriftKind::Changed));
        let (mut replaced, mut notices) = (HashSet::new(), BTreeMap::new());
        for drift in drifts {
            if replaced.contains(&drift.name) {
                continue;
            }
            replaced.extend(drift.scope.replaces().then(|| drift.name.clone()));
            notices.extend(self.respond(&drift).map(|notice| (drift.name, notice)));
        }
        notices
    }

    /// Handles a table that no longer exists and for which no tracking state was stored.
    pub(crate) fn note_missing(&mut self, name: TableName) {
        let kind = match self.settings.filter.captures(&name, &[]) {
            true => DriftKind::Removed,
            false => DriftKind::Changed,
        };
        let reason = format!("{name} no longer exists");
        self.respond(&Drift { name, scope: Scope::Empty, reason, kind });
    }

    pub(super) fn forget_unused_names(&mut self) {
        let used: HashSet<&TableName> =
            self.tables.values().filter_map(|it| it.output.as_ref()).collect();
        let is_awaited = |it: &Snapshots| {
            it.has_leftovers
                || it.jobs.iter().any(|job| job.scope == Scope::Empty || job.request.is_some())
        };
        let unused =
            self.snapshots.iter().filter(|(name, it)| !used.contains(name) && !is_awaited(it));
        for name in unused.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.change_snapshots(&name, |it| {
                *it = Snapshots { family: it.family.take(), ..Snapshots::default() };
            });
        }
    }

    fn respond(&mut self, drift: &Drift) -> Option<String> {
        let Drift { name, scope, reason, kind } = drift;
        let settings = &self.settings;
        let is_read = match kind {
            DriftKind::Added | DriftKind::Unreadable if !settings.snapshot.reads_data() => {
                tracing::info!(
                    "{reason}; its existing rows are not read under snapshot.mode=no_data"
                );
                return None;
            }
            DriftKind::Added => true,
            DriftKind::Unreadable => false,
            // A topic outlives its table, as with Debezium.
            DriftKind::Removed if settings.is_per_table() => false,
            // With deletes skipped, consumers keep the rows of a table that is gone.
            _ if *scope == Scope::Empty && settings.skipped.delete => false,
            // A filtered snapshot would leave the other rows that consumers have as they are.
            _ if self.snapshot_condition(name).is_some() => false,
            _ => settings.change_handling == ChangeHandling::Snapshot,
        };
        let response = match (scope, is_read) {
            (Scope::Empty, false) => format!("consumers keep the rows of {name}"),
            (_, false) => stale_notice(name),
            (Scope::Empty, true) => format!("consumers' copies of {name} are emptied"),
            (Scope::Partition(_), true) => "that partition is read".to_owned(),
            (_, true) => format!("{name} is read in a snapshot"),
        };
        self.change_snapshots(name, |it| match is_read {
            true => it.queue(Job {
                scope: scope.clone(),
                reason: Some(reason.clone()),
                ..Job::default()
            }),
            false if *scope == Scope::Empty => it.has_leftovers = true,
            false => it.last = Some(Outcome { stale: Some(reason.clone()), ..Outcome::default() }),
        });
        tracing::warn!(code = code::TABLE_CHANGED, "{reason}; {response}");
        // A stale table is reported for as long as it is stale.
        (is_read || *scope == Scope::Empty).then(|| format!("{reason}; {response}"))
    }

    /// Queues a snapshot job for a table.
    pub(crate) fn queue_job(&mut self, name: &TableName, job: Job) {
        self.change_snapshots(name, |it| it.queue(job));
    }

    /// Returns the first snapshot job in the queue of each table that has one.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = (&TableName, &Job)> {
        self.queue.iter().filter_map(|name| Some((name, self.job(name)?)))
    }

    /// Returns the first snapshot job in a table's queue.
    pub(crate) fn job(&self, name: &TableName) -> Option<&Job> {
        self.snapshots.get(name)?.jobs.front()
    }

    pub(crate) fn change_job(&mut self, name: &TableName, change: impl FnOnce(&mut Job)) {
        self.change_snapshots(name, |it| it.jobs.front_mut().map_or((), change));
    }

    /// Ends the first snapshot job in a table's queue. `failure` is the cause if the job did not
    /// complete.
    pub(crate) fn end_job(&mut self, name: &TableName, ending: Ending, failure: Option<String>) {
        self.change_snapshots(name, |it| {
            let Some(job) = it.jobs.pop_front() else { return };
            let was_stale = it.last.take().and_then(|last| last.stale);
            let is_cut = job.begun.is_some() && job.scope.replaces();
            let stale = match ending {
                Ending::Completed => was_stale.filter(|_| !job.scope.replaces()),
                _ if is_cut => Some(format!("the snapshot of {name} is incomplete")),
                _ => job.reason.clone().or(was_stale),
            };
            it.has_leftovers &= ending != Ending::Completed || !job.scope.replaces();
            let reason = failure.or(job.reason);
            it.last = Some(Outcome { ending, rows: job.rows, request: job.request, reason, stale });
        });
    }

    /// Cancels every snapshot job, and returns the names of the tables that had any.
    pub(crate) fn cancel_jobs(&mut self) -> Vec<TableName> {
        let names: Vec<TableName> = self.queue.iter().cloned().collect();
        for name in &names {
            while self.job(name).is_some() {
                self.end_job(name, Ending::Cancelled, None);
            }
        }
        names
    }

    /// Schedules a re-read of a row whose TOASTed values consumers may lack. The row moved to `key`
    /// from a key that a snapshot had not delivered.
    pub(crate) fn repair(&mut self, name: &TableName, key: Key) {
        self.change_snapshots(name, |it| {
            if it.jobs.is_empty() {
                it.jobs.push_back(Job { scope: Scope::Repair, is_read: true, ..Job::default() });
            }
            let Some(job) = it.jobs.front_mut() else { return };
            if job.repair.len() >= REPAIRS {
                it.queue(Job::default());
            } else if !job.repair.contains(&key) {
                job.repair.push(key);
            }
        });
    }

    /// Returns the tables whose consumers have a stale copy that no queued snapshot replaces.
    pub(crate) fn stale(&self) -> impl Iterator<Item = StaleTable> {
        let stale =
            self.snapshots.iter().filter(|(_, it)| !it.jobs.iter().any(|job| job.scope.replaces()));
        stale.filter_map(|(name, snapshots)| {
            let reason = snapshots.last.as_ref()?.stale.clone()?;
            Some(StaleTable { table: name.to_string(), reason })
        })
    }
}

/// Returns the remedy for a stale table.
pub(crate) fn stale_notice(name: &impl ToString) -> String {
    let quoted = format!("'{}'", name.to_string().replace('\'', r"'\''"));
    format!(
        "consumers' copies are stale until you run: highwater snapshot {CONNECTOR_NAME} {quoted}"
    )
}
