//! Implements barriers: waits until every transaction that committed before a given time has been
//! read.
//!
//! The change tables lag behind the transaction log, so the connector first needs proof that the
//! capture job has passed that time. The proof is a later commit in `cdc.lsn_time_mapping`, or a
//! later log scan that found nothing. The connector then reads up to the newest captured LSN.
//!
//! All times are in the server's local time. After the clock is set back, an earlier commit can
//! have a later time.

use std::time::Duration;

use highwater_cdc::source::StoredOffset as _;
use tokio::time::Instant;

use crate::catalog::capture_job;
use crate::catalog::history::{self, Clock};
use crate::catalog::instances::last_switch;
use crate::error::Result;
use crate::offset::{Anchor, Lsn};
use crate::preflight::Session;
use crate::source::SqlServer;

/// Returns the pause between two queries of the capture job's progress. It grows with the time that
/// the barrier has `waited`, which can be minutes in an idle database.
fn query_pause(waited: Duration) -> Duration {
    (waited / 10).clamp(Duration::from_millis(200), Duration::from_secs(5))
}

/// The progress of the current barrier: a wait until every transaction that committed before a
/// given time has been read.
#[derive(Debug, Default)]
pub(crate) struct Barrier {
    first_query: Option<Instant>,
    next_query: Option<Instant>,
    /// The newest commit that was captured before the barrier began.
    known_commit: Option<Lsn>,
    /// The earliest commit time seen that is later than the time which the barrier waits for. Only
    /// commits captured since the barrier began count.
    later_commit: Option<i64>,
    /// The end time of the first log scan seen to finish after the time that the barrier waits for.
    /// Any later scan started after that time, so it covers all earlier commits.
    first_scan: Option<i64>,
    /// The LSN up to which changes must be read to pass the barrier, once it is known.
    target: Option<Lsn>,
    /// The time of the last barrier that was passed, on the server's clock.
    pub(crate) passed: Option<i64>,
}

impl Barrier {
    /// Records the newest captured commit, and returns the earliest commit time seen so far that is
    /// later than `time`.
    ///
    /// The caller must wait until the server's clock reaches the returned time. If the clock was
    /// set back, that commit may really be older than `time`.
    fn observe(&mut self, newest: Option<Anchor>, time: i64) -> Option<i64> {
        let later =
            newest.filter(|commit| Some(commit.lsn) > self.known_commit && commit.time > time);
        self.later_commit =
            later.map(|commit| commit.time).into_iter().chain(self.later_commit).min();
        self.later_commit
    }
}

impl SqlServer {
    /// Starts waiting for all transactions committed so far to be read. Returns the cutoff, which
    /// is the server's current local time.
    pub(crate) async fn open_barrier(&mut self) -> Result<i64> {
        let newest = history::newest(&mut self.session.connection).await?;
        let known_commit = newest.map(|commit| commit.lsn);
        self.barrier = Barrier { known_commit, passed: self.barrier.passed, ..Barrier::default() };
        let clock = Clock::read(&mut self.session.connection, &self.settings).await?;
        Ok(clock.now + history::TIME_ROUNDING)
    }

    /// Returns true once every transaction that committed before `time` has been read.
    pub(crate) async fn has_read_until(&mut self, time: i64) -> Result<bool> {
        if self.barrier.target.is_none() && self.is_captured_until(time).await? {
            // A new capture instance may have a low bound above the newest commit.
            self.follow_catalog().await?;
            let newest = history::newest(&mut self.session.connection).await?;
            let newest = newest.map(|commit| commit.lsn).max(last_switch(&self.session.catalog));
            self.barrier.target = Some(newest.unwrap_or_default());
            self.polling.next_poll = Instant::now();
        }

        let offset = &self.context.offset;
        let is_read =
            |target| offset.lsn > target || offset.lsn == target && !offset.is_inside_transaction();
        if !self.barrier.target.is_some_and(is_read) {
            return Ok(false);
        }

        self.barrier.passed = Some(time);
        self.follow_catalog().await?;
        self.check_switches().await?;
        Ok(true)
    }

    /// Returns true if the capture job is known to have passed `time`. Returns false without a query
    /// if the last one was too recent.
    async fn is_captured_until(&mut self, time: i64) -> Result<bool> {
        if self.barrier.next_query.is_some_and(|next| Instant::now() < next) {
            return Ok(false);
        }

        let waited = self.barrier.first_query.get_or_insert_with(Instant::now).elapsed();
        self.barrier.next_query = Some(Instant::now() + query_pause(waited));
        let Session { connection, .. } = &mut self.session;
        if let Some(later) = self.barrier.observe(history::newest(connection).await?, time) {
            let clock = Clock::read(connection, &self.settings).await?;
            if clock.is_repeated(later) {
                self.barrier.later_commit = None;
            } else if later <= clock.now + history::TIME_ROUNDING {
                return Ok(true);
            }
        }

        let scan = capture_job::last_scan(connection).await?.filter(|scan| scan.ended > time);
        // A scan that found transactions may have stopped at its limit, before the end of the log.
        Ok(scan.is_some_and(|scan| {
            scan.ended > *self.barrier.first_scan.get_or_insert(scan.ended) && scan.is_empty
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_between_queries_grows_with_the_wait_within_limits() {
        let pause = |seconds| query_pause(Duration::from_secs(seconds)).as_millis();
        assert_eq!([0, 2, 20, 300].map(pause), [200, 200, 2_000, 5_000]);
    }

    #[test]
    fn a_commit_from_before_the_clock_was_set_back_proves_nothing() {
        let known = Lsn::ZERO.next();
        let mut barrier = Barrier { known_commit: Some(known), ..Barrier::default() };
        let mut observe = |lsn, time| barrier.observe(Some(Anchor { lsn, time }), 100);
        assert_eq!(observe(known, 158), None);
        // A commit that is captured late has a time which the clock has not reached again.
        assert_eq!(observe(known.next(), 159), Some(159));
        assert_eq!(observe(known.next().next(), 101), Some(101));
    }
}
