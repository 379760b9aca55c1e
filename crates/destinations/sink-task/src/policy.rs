//! Decides the size of batches and the time of commits, without I/O.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

use crate::Entry;

/// The default size of the records in one batch, and in the queue, in bytes.
pub const BATCH_BYTES: usize = 4 << 20;

/// The minimum number of bytes that a record occupies. It limits how many small records can wait.
pub(crate) const MIN_RECORD_BYTES: usize = 256;

/// The number of waiting records, and the age of the newest, from which they count as a backlog.
const BACKLOG_RECORDS: usize = 100;
const BACKLOG_AGE: Duration = Duration::from_secs(1);

/// The longest time that a part of a backlog waits for a full batch.
pub(crate) const BACKLOG_LINGER: Duration = Duration::from_millis(100);

/// Returns true if more records probably follow the `count` waiting ones, the newest of which the
/// source committed at `commit_time_us`. Fresh changes never wait, whatever their rate.
pub(crate) fn is_backlog(count: usize, commit_time_us: Option<i64>, now: SystemTime) -> bool {
    let committed = commit_time_us.and_then(|it| u64::try_from(it).ok()).map(Duration::from_micros);
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    count >= BACKLOG_RECORDS && committed.is_some_and(|it| now.saturating_sub(it) >= BACKLOG_AGE)
}

/// The rule by which a destination's batches are formed and committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommitPolicy {
    /// For a target whose commits are cheap, and whose uncommitted rows hold locks. Every batch that
    /// ends between two source transactions commits at once.
    EachBatch {
        /// The maximum number of records in a batch.
        records: usize,
    },
    /// For a target whose commits are expensive. Records are written as they arrive, and commit
    /// about once per interval.
    Interval(Duration),
}

impl CommitPolicy {
    pub(crate) const fn holds_locks(self) -> bool {
        matches!(self, Self::EachBatch { .. })
    }

    /// Returns the time without records after which the writer is idle.
    pub(crate) const fn idle_after(self) -> Duration {
        match self {
            Self::EachBatch { .. } => Duration::from_secs(5),
            Self::Interval(_) => Duration::from_millis(300),
        }
    }

    /// Returns the number of entries to write now. The first part of a source transaction waits in
    /// memory until the transaction is complete or fills a batch, so that earlier ones can commit.
    /// `is_open` says that the target already has an uncommitted part of a source transaction.
    pub(crate) fn next_batch<T>(
        self,
        pending: &[Entry<T>],
        batch_bytes: usize,
        is_open: bool,
        needs_next: impl Fn(&Entry<T>) -> bool,
    ) -> usize {
        let limit = match self {
            Self::EachBatch { records } => records,
            Self::Interval(_) => batch_bytes / MIN_RECORD_BYTES,
        };
        let batch = &pending[..pending.len().min(limit)];

        // An open transaction that holds locks commits at the first opportunity.
        let boundary = if is_open && self.holds_locks() {
            batch.iter().position(|entry| entry.is_boundary)
        } else {
            batch.iter().rposition(|entry| entry.is_boundary)
        };
        if let Some(boundary) = boundary {
            return boundary + 1;
        }

        let Some(last) = batch.len().checked_sub(1) else { return 0 };
        // No transaction ends here. Write if the batch is full, or if it continues a transaction without locks.
        let is_ready = is_open && !self.holds_locks()
            || batch.len() == limit
            || batch.iter().map(Entry::bytes).sum::<usize>() >= batch_bytes;
        if !is_ready {
            return 0;
        }

        // The batch grows beyond its limit until its last entry does not need the next one.
        let ends_batch = |entry: &Entry<T>| entry.is_boundary || !needs_next(entry);
        pending[last..].iter().position(ends_batch).map_or(0, |more| last + more + 1)
    }
}

/// The times that decide whether a commit is due.
pub(crate) struct Schedule {
    interval: Duration,
    started: Instant,
    /// The time of the first uncommitted change.
    began: Option<Instant>,
    /// The time from which an idle writer commits.
    early_commit: Instant,
}

impl Schedule {
    pub(crate) const fn new(policy: CommitPolicy, now: Instant) -> Self {
        let interval = match policy {
            CommitPolicy::EachBatch { .. } => Duration::ZERO,
            CommitPolicy::Interval(interval) => interval,
        };
        Self { interval, started: now, began: None, early_commit: now }
    }

    pub(crate) fn note_change(&mut self, now: Instant) {
        self.began.get_or_insert(now);
    }

    pub(crate) const fn allow_early_commit(&mut self, now: Instant) {
        self.early_commit = now;
    }

    pub(crate) fn note_commit(&mut self, now: Instant) {
        self.began = None;
        // A task that has just started commits whenever it has caught up.
        if now - self.started >= self.interval {
            self.early_commit = now + self.interval;
        }
    }

    pub(crate) fn is_due(&self, now: Instant, is_idle: bool) -> bool {
        let is_early = is_idle && now >= self.early_commit;
        self.began.is_some_and(|began| is_early || now - began >= self.interval)
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::TopicPartition;

    use super::*;

    const TEN_SECONDS: CommitPolicy = CommitPolicy::Interval(Duration::from_secs(10));

    /// In `pending`, `|` ends a transaction, and `+` needs the next entry.
    fn next_batch(policy: CommitPolicy, pending: &str, is_open: bool) -> usize {
        let entry = |item| Entry {
            item,
            is_boundary: item == '|',
            ..Entry::boundary(TopicPartition::new("t", 0), 1)
        };
        let pending: Vec<_> = pending.chars().map(entry).collect();
        policy.next_batch(&pending, BATCH_BYTES, is_open, |entry| entry.item == '+')
    }

    #[test]
    fn a_transaction_is_split_only_if_it_fills_a_batch() {
        let policy = CommitPolicy::EachBatch { records: 4 };
        let cases = [("...", 0), ("|.|.|", 3), (".....|", 4), ("...++..", 6), ("...+", 0)];
        for (pending, expected) in cases {
            assert_eq!(next_batch(policy, pending, false), expected, "{pending}");
        }
        assert_eq!(next_batch(policy, "|.|", true), 1);
        assert_eq!(next_batch(policy, "..", true), 0);
        assert_eq!(next_batch(TEN_SECONDS, "..", false), 0);
        assert_eq!(next_batch(TEN_SECONDS, "..", true), 2);
    }

    #[test]
    fn only_many_old_changes_wait_for_a_full_batch() {
        let now = UNIX_EPOCH + Duration::from_secs(9);
        assert!(is_backlog(100, Some(8_000_000), now));
        assert!(!is_backlog(99, Some(8_000_000), now));
        for committed in [Some(8_000_001), Some(i64::MAX), Some(-1), None] {
            assert!(!is_backlog(4000, committed, now), "{committed:?}");
        }
    }

    #[test]
    fn after_its_first_interval_an_idle_writer_commits_once_per_interval() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut schedule = Schedule::new(TEN_SECONDS, start);
        schedule.note_commit(at(1));
        assert!(!schedule.is_due(at(2), true));
        schedule.note_change(at(2));
        assert!(schedule.is_due(at(3), true));
        schedule.note_change(at(11));
        assert!(!schedule.is_due(at(11), false));
        assert!(schedule.is_due(at(12), false));

        schedule.note_commit(at(12));
        schedule.note_change(at(20));
        assert!(!schedule.is_due(at(21), true));
        assert!(schedule.is_due(at(22), true));
        schedule.allow_early_commit(at(21));
        assert!(schedule.is_due(at(21), true));
    }
}
