//! Decides which table's snapshot is read next. No I/O.

use std::time::Duration;

use tokio::time::Instant;

use super::Engine;
use crate::delivery::state::Job;
use crate::schema::Instance;

const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// The pause of a table's snapshot after a lock timeout or a deadlock.
pub(super) struct Backoff {
    pause: Duration,
    until: Instant,
}

impl Engine {
    /// Returns the first snapshot job that can proceed, or else the first job. The offset holds the
    /// progress of only one table, so a partly read table stays first.
    pub(super) fn next_job(&self) -> Option<(&String, &Job)> {
        let reading = self.offset.reading.as_deref();
        let rank = |(name, job): &(&String, &Job)| {
            let reading = reading.filter(|it| it.table == **name);
            let is_partly_read = reading.is_some_and(|it| !it.frontier.is_empty());
            (!is_partly_read, self.obstacle(name, job).is_some(), reading.is_none())
        };
        self.state.waiting().min_by_key(rank)
    }

    /// Returns the reason that a job cannot proceed, as the words after "waiting".
    pub(super) fn obstacle(&self, name: &str, job: &Job) -> Option<&'static str> {
        let Some(table) = self.tables.get(name) else { return Some("for its capture instance") };
        let is_begun = self.offset.reading.as_ref().is_some_and(|it| it.table == name);
        let own = &table.instance;
        let is_newer = |it: &Instance| it.source == own.source && it.created > own.created;
        // A snapshot that is requested after a second capture instance was added is meant to read its columns.
        if job.request.is_some() && !is_begun && self.session.catalog.instances.iter().any(is_newer)
        {
            Some("until changes reach the new capture instance")
        } else if table.layout.is_being_altered() {
            Some("until the capture job applies ALTER TABLE")
        } else if self.has_backlog && table.layout.order().is_empty() {
            Some("until the backlog of changes is read")
        } else {
            let is_blocked = self.blocked.get(name).is_some_and(|it| Instant::now() < it.until);
            is_blocked.then_some("to retry after a lock conflict")
        }
    }

    /// Pauses a table's snapshot after a lock conflict. No changes were read during `spent`, so the
    /// pause is longer than `spent`.
    pub(super) fn back_off(&mut self, table: &str, spent: Duration) {
        let last = self.blocked.get(table).map_or(Duration::ZERO, |it| it.pause);
        let pause = (last * 2).max(spent * 3).clamp(MIN_PAUSE, MAX_PAUSE);
        self.blocked.insert(table.to_owned(), Backoff { pause, until: Instant::now() + pause });
    }
}
