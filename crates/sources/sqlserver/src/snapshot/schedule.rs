//! Decides which table's snapshot is read next. No I/O.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::catalog::instances::successor;
use crate::offset::Reading;
use crate::schema::TableName;
use crate::source::SqlServer;

const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(300);

/// The pause of a table's snapshot after a lock timeout or a deadlock.
pub(super) struct Backoff {
    pause: Duration,
    until: Instant,
}

impl SqlServer {
    /// Returns the progress of a table's current snapshot job. Progress that the offset still holds
    /// for a replaced or cancelled job is ignored.
    pub(crate) fn reading(&self, name: &TableName) -> Option<&Arc<Reading>> {
        let reading = self.context.offset.reading.as_ref().filter(|read| read.table == *name)?;
        let tag = self.context.jobs.job(name)?.cursor.tag(&reading.order);
        let (position, _) = &reading.began;
        position.ends_with(&tag).then_some(reading)
    }

    /// Chooses the table whose snapshot is read next. A partly read table has priority, because the
    /// offset can store the progress of only one table.
    pub(crate) fn choose_job(&mut self) -> Option<TableName> {
        let current = self.context.offset.reading.as_ref();
        let is_ended = current.is_some_and(|reading| self.reading(&reading.table).is_none());
        // The stored state must show that the job has ended before the offset forgets its progress.
        if is_ended && !self.context.has_changes() {
            self.context.offset.reading = None;
        }

        // `false` sorts first: a partly read table, then one without an obstacle, then a begun one.
        let rank = |name: &&TableName| {
            let reading = self.reading(name);
            let is_partly_read = reading.is_some_and(|reading| !reading.frontier.is_empty());
            (!is_partly_read, self.obstacle(name).is_some(), reading.is_none())
        };
        let next = self.context.jobs.runnable().map(|(name, _)| name).min_by_key(rank);
        let next = next.filter(|name| self.obstacle(name).is_none()).cloned();
        self.snapshots.reader.take_if(|_| next.is_none());
        next
    }

    /// Returns the reason that a table's snapshot job cannot proceed. The text is worded to follow
    /// "waiting" in a status message.
    pub(crate) fn obstacle(&self, name: &TableName) -> Option<&'static str> {
        let table = self.tables.get(name)?;
        let job = self.context.jobs.job(name)?;
        let catalog = &self.session.catalog;
        // A snapshot that is requested after a second capture instance was added is meant to read its columns.
        if job.request.is_some()
            && self.reading(name).is_none()
            && successor(self.candidates(name), catalog.candidate(&table.instance)).is_some()
        {
            Some("until changes reach the new capture instance")
        } else if table.layout.is_being_altered() {
            Some("until the capture job applies ALTER TABLE")
        } else if self.polling.has_backlog && table.layout.order().is_empty() {
            Some("until the backlog of changes is read")
        } else {
            let backoff = self.snapshots.blocked.get(name);
            let is_blocked = backoff.is_some_and(|backoff| Instant::now() < backoff.until);
            is_blocked.then_some("to retry after a lock conflict")
        }
    }

    /// Pauses a table's snapshot after a lock conflict, so that change streaming can catch up. The
    /// pause grows with `spent`, the time for which the blocked query delayed streaming.
    pub(super) fn back_off(&mut self, name: &TableName, spent: Duration) {
        let blocked = &mut self.snapshots.blocked;
        let last = blocked.get(name).map_or(Duration::ZERO, |backoff| backoff.pause);
        let pause = (last * 2).max(spent * 3).clamp(MIN_PAUSE, MAX_PAUSE);
        blocked.insert(name.clone(), Backoff { pause, until: Instant::now() + pause });
    }
}
