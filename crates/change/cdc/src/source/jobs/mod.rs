//! The queue of snapshot jobs.

mod command;
mod job;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{Generation, StaleTable};

use super::{Name, SourceSettings};
use crate::SnapshotMark;
use crate::debezium::side::Notification;
use crate::read_reason::ReadReason;
use crate::repair::Repair;
pub use command::{CapturedTables, Command, Plan, check_partial_read, plan_action};
pub use job::{BaselineOutcome, Cursor, Ending, Job, Outcome, TableJobs};
pub use report::{TableReport, baseline_report, pending_requests, snapshot_report};

/// The sort key of a table in the snapshot queue. A table whose job has begun sorts first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct QueuePlace<N> {
    is_waiting: bool,
    name: N,
}

/// The queue of snapshot jobs for all of a source's tables. `N` is the table name type, and `C` is
/// the source-specific progress of a job.
///
/// The caller must persist [`Self::is_paused`] and the jobs of the tables that
/// [`Self::take_changed`] returns. It must also write the notifications that
/// [`Self::take_notifications`] returns.
#[derive(Clone, Debug)]
pub struct Jobs<N, C> {
    /// Whether a signal has paused the jobs. A table's first snapshot runs regardless.
    pub is_paused: bool,
    tables: BTreeMap<N, TableJobs<C>>,
    queue: BTreeSet<QueuePlace<N>>,
    stale: BTreeSet<N>,
    changed: BTreeSet<N>,
    /// Snapshot progress notifications that are not yet written. `None` if notifications are
    /// disabled.
    notifications: Option<Vec<Notification>>,
}

impl<N: Name, C: Cursor> Jobs<N, C> {
    /// Returns an empty queue.
    pub fn new(settings: &SourceSettings) -> Self {
        let options = &settings.options;
        let notifies = options.logs_notifications || options.notification_topic.is_some();
        Self {
            is_paused: false,
            tables: BTreeMap::new(),
            queue: BTreeSet::new(),
            stale: BTreeSet::new(),
            changed: BTreeSet::new(),
            notifications: notifies.then(Vec::new),
        }
    }

    /// Returns the queued jobs and last outcome of each table that has either.
    pub const fn tables(&self) -> &BTreeMap<N, TableJobs<C>> {
        &self.tables
    }

    /// Calls `change` on a table's jobs and last outcome, and updates the queue to match.
    pub fn change_table<T>(&mut self, name: &N, change: impl FnOnce(&mut TableJobs<C>) -> T) -> T {
        let queue_place = |table: &TableJobs<C>| {
            Some(QueuePlace {
                is_waiting: !table.jobs.front()?.cursor.has_begun(),
                name: name.clone(),
            })
        };
        let before = self.tables.remove(name).unwrap_or_default();
        let mut after = before.clone();
        let result = change(&mut after);

        if after != before {
            self.changed.insert(name.clone());
            if let Some(old) = queue_place(&before) {
                self.queue.remove(&old);
            }
            if let Some(new) = queue_place(&after) {
                self.queue.insert(new);
            }

            self.stale.remove(name);
            if after.stale_reason().is_some() {
                self.stale.insert(name.clone());
            }
        }

        if !after.jobs.is_empty() || after.last.is_some() || after.baseline.is_some() {
            self.tables.insert(name.clone(), after);
        }
        result
    }

    /// Removes and returns a table's jobs and last outcome.
    pub fn remove(&mut self, name: &N) -> TableJobs<C> {
        self.change_table(name, std::mem::take)
    }

    /// Replaces a table's snapshot jobs and last outcome, for example when they are loaded at
    /// startup or the table is renamed.
    pub fn set(&mut self, name: &N, snapshots: TableJobs<C>) {
        self.change_table(name, |table| *table = snapshots);
    }

    /// Returns a table's current or next job.
    pub fn job(&self, name: &N) -> Option<&Job<C>> {
        self.tables.get(name)?.jobs.front()
    }

    /// Modifies a table's current or next job, if it has one.
    pub fn change_job(&mut self, name: &N, change: impl FnOnce(&mut Job<C>)) {
        self.change_table(name, |table| table.jobs.front_mut().map(change));
    }

    /// Returns each table that has a job, with that job. Jobs that have begun come first.
    pub fn waiting(&self) -> impl Iterator<Item = (&N, &Job<C>)> + Clone {
        self.queue.iter().filter_map(|place| Some((&place.name, self.job(&place.name)?)))
    }

    /// Returns each table whose current snapshot job is not paused, with that job.
    pub fn runnable(&self) -> impl Iterator<Item = (&N, &Job<C>)> + Clone {
        self.waiting().filter(|(_, job)| job.is_first || !self.is_paused)
    }

    /// Returns the number of tables that have a job.
    pub fn waiting_count(&self) -> usize {
        self.queue.len()
    }

    /// Returns true if no table has a job.
    pub fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    /// Queues a snapshot job for a table.
    ///
    /// An initial snapshot goes to the front of the table's queue. Any other job that reads the
    /// whole table replaces all of the table's jobs, even a running one, except an initial
    /// snapshot. A job that the connector started by itself is dropped if a waiting job will read
    /// the same rows. A baseline is dropped if the table has any job, except that one sink's read
    /// of the whole table follows those of other sinks.
    pub fn queue(&mut self, name: &N, job: Job<C>) {
        self.change_table(name, |table| table.queue(job));
    }

    /// Queues a baseline of a table for each sink that has missed its direct copy.
    pub fn queue_missed_copy(&mut self, name: &N, sinks: &[String]) {
        for sink in sinks {
            tracing::warn!("sink {sink} has missed the direct copy of {name}, and gets a baseline");
            let repair = Repair {
                id: ReadReason::Baseline.request_id(&Generation::mint().to_string()),
                sink: sink.clone(),
                table: name.to_string(),
                ..Repair::default()
            };

            // Bypass `queue`, which drops a baseline if the table has another job. Nobody would request it again.
            let job = repair.into_job(C::requested(None));
            self.change_table(name, |table| table.jobs.push_back(job));
        }
    }

    /// Ends a table's current snapshot job with the status `ending`. `failure` is the error message
    /// if the job failed.
    ///
    /// A job that did not complete leaves the table marked as stale in two cases: it had started to
    /// read the whole table, or the connector had queued it to bring the table up to date.
    pub fn end(&mut self, name: &N, ending: Ending, failure: Option<String>) {
        let tables = self.job(name).map(|job| self.request_table_list(job)).unwrap_or_default();
        let Some(job) = self.change_table(name, |table| table.end(0, ending, failure)) else {
            return;
        };

        let (result, status) = match ending {
            Ending::Completed if job.rows == 0 && !job.is_first => ("is complete", "EMPTY"),
            Ending::Completed => ("is complete", "SUCCEEDED"),
            _ => ("ended without completing", "SQL_EXCEPTION"),
        };
        tracing::info!(rows = job.rows, "the snapshot of {name} {result}");

        if job.request.is_some() || job.is_first {
            let request = job.request.as_deref();
            self.notify_scanned(request, &name.plain(), &tables, job.rows, status);
            if self.request_table_list(&job).is_empty() {
                self.notify(request, "COMPLETED", &[]);
            }
        }
    }

    /// Ends a table's current job as failed if it is a baseline, and returns true if it was.
    pub fn fail_baseline(&mut self, name: &N, cause: &str) -> bool {
        let is_baseline = self.job(name).is_some_and(Job::is_baseline);
        if is_baseline {
            self.end(name, Ending::Failed, Some(cause.to_owned()));
        }
        is_baseline
    }

    /// Cancels a table's snapshot jobs. Its initial snapshot cannot be cancelled and is kept.
    pub fn cancel(&mut self, name: &N) {
        self.change_table(name, |table| {
            // End every job after the first snapshot, if that is at the front of the queue.
            let first_cancellable = usize::from(table.jobs.front().is_some_and(|job| job.is_first));
            while table.end(first_cancellable, Ending::Cancelled, None).is_some() {
                tracing::warn!("the snapshot of {name} was cancelled and is incomplete");
            }
        });
    }

    /// Marks a table as stale until a snapshot of the whole table completes.
    pub fn mark_stale(&mut self, name: &N, reason: String) {
        let outcome = Outcome { state: Ending::Stale, reason: Some(reason), ..Outcome::default() };
        self.fail_baseline(name, "it changed without row events");
        self.change_table(name, |table| {
            table.last = Some(outcome);
            table.baseline = None;
        });
    }

    /// Returns the stale tables, except those that a queued job will read again in full.
    pub fn stale_tables(&self) -> Vec<StaleTable> {
        let stale = |name: &N| {
            let reason = self.tables.get(name)?.stale_reason()?.clone();
            Some(StaleTable { table: name.to_string(), reason })
        };
        self.stale.iter().filter_map(stale).collect()
    }

    /// Returns the value of the `source.snapshot` field for the `row`-th row of a snapshot job,
    /// counting from 1.
    ///
    /// `last` must be `None` except for the table's last row. For that row, pass `Last` if no later
    /// table has rows, and `LastOfTable` otherwise.
    #[inline]
    pub fn row_mark(&self, job: &Job<C>, row: u64, last: Option<SnapshotMark>) -> SnapshotMark {
        let has_no_rows = |table: &TableJobs<C>| table.last.is_none();
        match last {
            _ if !job.is_first => job.mark(),
            Some(mark) => mark,
            None if row > 1 => SnapshotMark::True,
            None if self.tables.values().all(has_no_rows) => SnapshotMark::First,
            None => SnapshotMark::FirstOfTable,
        }
    }

    /// Returns true if any snapshot job has changed since it was stored, or a notification is
    /// waiting to be written.
    #[inline]
    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty() || self.notifications.as_ref().is_some_and(|all| !all.is_empty())
    }

    /// Returns the tables whose jobs or last outcome changed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<N> {
        std::mem::take(&mut self.changed)
    }

    /// Returns the notifications since the last call.
    pub fn take_notifications(&mut self) -> Vec<Notification> {
        self.notifications.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Queues a Debezium notification about snapshot progress, if notifications are enabled.
    /// `request` is the id of the snapshot request, or `None` for the initial snapshot.
    pub fn notify(
        &mut self,
        request: Option<&str>,
        kind: &'static str,
        data: &[(&'static str, &str)],
    ) {
        if let Some(notifications) = &mut self.notifications {
            let data = data.iter().map(|(name, text)| (*name, (*text).to_owned())).collect();
            notifications.push(Notification { request: request.map(str::to_owned), kind, data });
        }
    }

    /// Queues the `TABLE_SCAN_COMPLETED` notification for `table`. `tables` is the comma-separated
    /// list of tables in the same snapshot.
    pub fn notify_scanned(
        &mut self,
        request: Option<&str>,
        table: &str,
        tables: &str,
        rows: u64,
        status: &str,
    ) {
        let data = [
            ("data_collections", tables),
            ("scanned_collection", table),
            ("total_rows_scanned", &rows.to_string()),
            ("status", status),
        ];
        self.notify(request, "TABLE_SCAN_COMPLETED", &data);
    }

    /// Queues an `IN_PROGRESS` notification for the table's snapshot. Does nothing unless a user
    /// requested the snapshot.
    pub fn notify_progress(&mut self, name: &N) {
        let Some(job) = self.job(name).filter(|job| job.request.is_some()) else { return };
        let request = job.request.clone();
        let tables = self.request_table_list(job);
        let data =
            [("data_collections", &*tables), ("current_collection_in_progress", &name.plain())];
        self.notify(request.as_deref(), "IN_PROGRESS", &data);
    }

    /// Returns the names of the tables queued by the same request as `job`, for use in
    /// notifications.
    fn request_table_list(&self, job: &Job<C>) -> String {
        if self.notifications.is_none() {
            return String::new();
        }
        let is_related =
            |other: &Job<C>| other.request == job.request && other.is_first == job.is_first;
        let related = self.tables.iter().filter(|(_, table)| table.jobs.iter().any(is_related));
        related.map(|(name, _)| name.plain()).collect::<Vec<_>>().join(",")
    }
}
