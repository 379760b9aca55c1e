//! Decides when every transaction that committed before a given time has been read.
//!
//! The change tables trail the transaction log, so the capture job must first be seen to have
//! passed that time: by a later commit in `cdc.lsn_time_mapping`, or by a later scan that found
//! nothing. Only then does the newest captured LSN cover those transactions.

use std::time::Duration;

use highwater_cdc::source::StoredOffset as _;
use tokio::time::Instant;

use crate::catalog::capture_job;
use crate::catalog::history::{self, Clock};
use crate::catalog::instances::last_switch;
use crate::error::Result;
use crate::offset::Lsn;
use crate::preflight::Session;
use crate::source::SqlServer;

/// The pause between two queries of the capture job's progress.
const QUERY_PAUSE: Duration = Duration::from_millis(200);

/// The progress of the current barrier.
#[derive(Debug, Default)]
pub(crate) struct Barrier {
    next_query: Option<Instant>,
    /// The end of the first scan that was seen to end after the barrier's time. The next scan has
    /// certainly begun after that time.
    first_scan: Option<i64>,
    /// The LSN that covers the barrier, once it is known.
    target: Option<Lsn>,
    /// The time of the last barrier that was passed, on the server's clock.
    pub(crate) passed: Option<i64>,
}

impl SqlServer {
    /// Starts a barrier, and returns its time on the server's clock.
    pub(crate) async fn open_barrier(&mut self) -> Result<i64> {
        self.barrier = Barrier { passed: self.barrier.passed, ..Barrier::default() };
        let clock = Clock::read(&mut self.session.connection, &self.settings).await?;
        Ok(clock.now + history::TIME_ROUNDING)
    }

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
        Ok(true)
    }

    async fn is_captured_until(&mut self, time: i64) -> Result<bool> {
        if self.barrier.next_query.is_some_and(|next| Instant::now() < next) {
            return Ok(false);
        }
        self.barrier.next_query = Some(Instant::now() + QUERY_PAUSE);
        let Session { connection, .. } = &mut self.session;
        if history::newest(connection).await?.is_some_and(|commit| commit.time > time) {
            return Ok(true);
        }
        let scan = capture_job::last_scan(connection).await?.filter(|scan| scan.ended > time);
        // A scan that found transactions may have stopped at its limit, before the end of the log.
        Ok(scan.is_some_and(|scan| {
            scan.ended > *self.barrier.first_scan.get_or_insert(scan.ended) && scan.is_empty
        }))
    }
}
