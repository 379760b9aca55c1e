//! Decides which table is read next, and when a failed attempt is repeated. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::group;
use crate::name::TableName;
use crate::source::Context;
use crate::tracking::awaits_parent;

/// The number of rows in a table's first chunk, when the row size is not known yet.
const FIRST_CHUNK_ROWS: usize = 256;

/// The number of failed snapshot attempts after which the connector briefly locks a table that has
/// no usable key.
const ATTEMPTS_WITHOUT_LOCK: u32 = 3;

/// The pause before the snapshot of a locked table is tried again.
const LOCK_PAUSE: Duration = Duration::from_secs(1);

/// The in-memory state of the table snapshot in progress. It is not kept across restarts.
#[derive(Debug)]
pub(crate) struct TableAttempt {
    name: TableName,
    /// The number of consecutive attempts that had to be repeated.
    pub(super) failures: u32,
    /// The greatest number of rows in the next chunk.
    pub(super) limit: usize,
    /// Whether the table's definition has been compared with the data dictionary since the last
    /// failed attempt.
    pub(super) is_checked: bool,
    not_before: Instant,
}

impl TableAttempt {
    pub(super) const fn needs_lock(&self) -> bool {
        self.failures >= ATTEMPTS_WITHOUT_LOCK
    }
}

/// The scheduler that chooses which table's snapshot runs next, and delays retries.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    reading: Option<TableAttempt>,
    /// The tables whose snapshots are postponed until all others finish, because concurrent writes
    /// made repeated attempts fail.
    deferred: BTreeSet<TableName>,
    /// The tables that another session has locked, each with the time of its next attempt.
    locked: BTreeMap<TableName, Instant>,
    /// The tables that join no group, such as those that one has found to be large, busy or unreadable.
    alone: BTreeSet<TableName>,
}

impl Schedule {
    /// Returns the table whose snapshot job runs next. Returns `None` if no job can run, or if the
    /// next job is waiting to retry.
    pub(crate) fn next(&mut self, cx: &Context) -> Option<TableName> {
        let jobs = &cx.jobs;
        self.reading.take_if(|reading| jobs.job(&reading.name).is_none());
        self.deferred.retain(|name| jobs.job(name).is_some());
        self.locked.retain(|name, _| jobs.job(name).is_some());
        let is_due =
            |name: &&TableName| self.locked.get(*name).is_none_or(|until| *until <= Instant::now());
        let mut names = jobs.runnable().map(|(name, _)| name).filter(is_due);
        let mut ready = names.clone().filter(|name| !self.deferred.contains(*name));
        let unblocked = ready.clone().find(|name| !awaits_parent(cx, name));
        // Parents are read before their children. In a cycle every table waits, so any first snapshot starts.
        let is_first = |name: &&TableName| jobs.job(name).is_some_and(|job| job.is_first);
        let name = unblocked.or_else(|| ready.find(is_first)).or_else(|| names.next())?;
        let waits = self.current(name).is_some_and(|reading| reading.not_before > Instant::now());
        (!waits).then(|| name.clone())
    }

    /// Returns the tables that are read together with `next`, beginning with it. The result is empty
    /// if `next` is read alone.
    pub(super) fn group(&mut self, cx: &Context, next: &TableName) -> Vec<TableName> {
        // A table that has had an attempt continues alone. It may have rows in its topic already.
        self.alone.extend(self.reading.as_ref().map(|reading| reading.name.clone()));
        self.alone.retain(|name| cx.jobs.job(name).is_some());

        let queue = cx
            .jobs
            .runnable()
            .filter(|(name, _)| !self.deferred.contains(*name) && !self.locked.contains_key(*name));
        let names = group::candidates(cx, queue, &self.alone);
        if names.first() == Some(next) { names } else { Vec::new() }
    }

    /// Keeps a table out of all later groups.
    pub(super) fn read_alone(&mut self, name: &TableName) {
        self.alone.insert(name.clone());
    }

    /// Returns false if the table's next attempt must still wait.
    pub(super) fn is_due(&self, name: &TableName) -> bool {
        let retry = self.current(name).map(|reading| &reading.not_before);
        self.locked.get(name).into_iter().chain(retry).all(|time| *time <= Instant::now())
    }

    /// Returns the in-memory state of the snapshot in progress, or `None` if that snapshot is not
    /// of the table `name`.
    pub(super) fn current(&self, name: &TableName) -> Option<&TableAttempt> {
        self.reading.as_ref().filter(|reading| reading.name == *name)
    }

    /// Makes `name` the table whose snapshot is in progress, and returns the state of that
    /// snapshot.
    pub(crate) fn select(&mut self, name: &TableName) -> &mut TableAttempt {
        self.reading.take_if(|reading| reading.name != *name);
        self.reading.get_or_insert_with(|| TableAttempt {
            name: name.clone(),
            failures: 0,
            limit: FIRST_CHUNK_ROWS,
            is_checked: false,
            not_before: Instant::now(),
        })
    }

    /// Counts a failed snapshot attempt, and delays the next with exponential backoff.
    ///
    /// If the table is read in a single query (`is_read_whole`) and keeps failing, it is postponed
    /// until after the other tables.
    pub(super) fn retry_later(&mut self, name: &TableName, is_read_whole: bool) {
        let reading = self.select(name);
        (reading.failures, reading.is_checked) = (reading.failures.saturating_add(1), false);
        reading.not_before = Instant::now() + Duration::from_millis(10 << reading.failures.min(9));
        if is_read_whole && reading.failures > ATTEMPTS_WITHOUT_LOCK + 1 {
            self.deferred.insert(name.clone());
        }
    }

    /// Postpones the snapshot of a table that another session has locked, so that other tables are
    /// read in the meantime.
    pub(super) fn wait_for_lock(&mut self, name: &TableName) {
        // Many locked tables must not take up all of the task's time.
        let factor = 1 + u32::try_from(self.locked.len() / 8).unwrap_or(0);
        self.locked.insert(name.clone(), Instant::now() + LOCK_PAUSE * factor);
    }

    /// Removes `name` from the tables that are waiting for a lock. Returns true if it was among
    /// them.
    pub(super) fn take_locked(&mut self, name: &TableName) -> bool {
        self.locked.remove(name).is_some()
    }

    /// Returns the warning that names the tables whose snapshots wait for a lock.
    pub(crate) fn lock_notice(&self) -> Option<String> {
        let names: Vec<String> = self.locked.keys().map(ToString::to_string).collect();
        (!names.is_empty()).then(|| {
            format!("the snapshot of {} waits for another session's table lock", names.join(", "))
        })
    }

    /// Returns a status message if the table's snapshot has been retried more than twice in a row.
    pub(crate) fn obstacle(&self, name: &TableName) -> Option<String> {
        let failures = self.current(name)?.failures;
        (failures > 2).then(|| format!("repeated {failures} times because the table changed"))
    }
}
