//! Reads the binary log, and turns its committed transactions into records. Uses `client`,
//! `binlog`, `tracking` and `output`.
//!
//! After a restart, the events of a transaction must get the same numbers as before. A change to
//! the table state that cannot be derived again from the log is therefore stored before any further
//! record is written.

mod cascades;
mod progress;
mod transaction;
mod window;
mod xa;

use std::time::{Duration, Instant};

use crate::binlog::transaction::{Step, Transaction};
use crate::catalog::skips_numbers;
use crate::client::Dump;
use crate::error::Result;
use crate::offset::Gtid;
use crate::output::OpenTransaction;
use crate::source::Context;
use crate::tracking::Tracker;
pub(crate) use progress::Progress;
use transaction::Delivery;
pub(crate) use window::{OwnedRow, Window, key_of, sort_key};

/// The time for which a server's filter or cluster explains gaps in MariaDB's sequence numbers,
/// before its settings are read again.
const GAPS_EXPLAINED: Duration = Duration::from_mins(1);

/// Reads committed transactions from one server's binary log and delivers their changes.
pub(crate) struct LogReader {
    dump: Dump,
    prepared: xa::PreparedTransactions,
    pub(crate) progress: Progress,
    /// The row changes collected for a table while one of its snapshot chunks is being read.
    pub(crate) window: Option<Window>,
    /// The number of transactions that have been read.
    pub(crate) transactions: u64,
    /// Whether a transaction was read since the status was last reported.
    pub(crate) is_busy: bool,
    /// The time at which the server's settings last explained a gap in its sequence numbers.
    gap_explained: Option<Instant>,
}

impl LogReader {
    pub(crate) fn new(dump: Dump, progress: Progress) -> Self {
        Self {
            dump,
            prepared: xa::PreparedTransactions::default(),
            progress,
            window: None,
            transactions: 0,
            is_busy: false,
            gap_explained: None,
        }
    }

    /// Processes the next received transaction, or the next binlog event outside a transaction.
    /// Returns false if neither has arrived yet.
    pub(crate) async fn step(&mut self, cx: &mut Context, tracker: &mut Tracker) -> Result<bool> {
        match self.dump.buffered_step()? {
            Some(Step::Ended(transaction)) => self.transaction(cx, tracker, *transaction).await?,
            Some(Step::Between(earlier)) => {
                if let Some(earlier) = earlier {
                    self.progress.begin_file(&mut cx.offset, earlier);
                }
                self.progress.advance(&mut cx.offset, &self.dump.assembler);
            }
            Some(Step::Inside) | None => return Ok(false),
        }
        Ok(true)
    }

    /// Waits up to `limit` for more binary log data from the server.
    pub(crate) async fn wait(&mut self, limit: Duration) -> Result<()> {
        self.dump.wait(limit).await
    }

    /// Marks the tables as stale if MariaDB has skipped sequence numbers before `next`. They may
    /// belong to transactions that were loaded without logging, but need not.
    async fn check_sequence(
        &mut self,
        cx: &mut Context,
        tracker: &mut Tracker,
        next: &Gtid,
    ) -> Result<()> {
        if self.gap_explained.is_some_and(|at| at.elapsed() < GAPS_EXPLAINED) {
            return Ok(());
        }
        let tables = tracker.trusted_tables(cx);
        if tables.is_empty() {
            return Ok(());
        }
        if skips_numbers(tracker.catalog.session().await?).await? {
            self.gap_explained = Some(Instant::now());
            return Ok(());
        }
        let reason = format!("the binary log lacks the transactions just before GTID {next}");
        tracker.suspect(cx, tables, &reason)?;
        cx.checkpoint().await
    }

    async fn transaction(
        &mut self,
        cx: &mut Context,
        tracker: &mut Tracker,
        mut transaction: Transaction,
    ) -> Result<()> {
        if let (Some(next), Some(gtids)) = (&transaction.gtid, &cx.offset.gtids)
            && gtids.has_gap_before(next)
            && !cx.settings.expects_gtid_gaps
        {
            Box::pin(self.check_sequence(cx, tracker, next)).await?;
        }

        let body = self.prepared.committed_body(&mut tracker.catalog, &mut transaction).await?;
        // A body without buffered events is read again. One with an empty buffer has nothing to deliver.
        let body = body.filter(|body| body.events.as_ref().is_none_or(|events| !events.is_empty()));
        let mut open = None;
        if let Some(body) = body {
            let open = open.insert(OpenTransaction::new(cx, &transaction, &body));
            let window = self.window.as_mut();
            Delivery { cx, tracker, window, open, maps: Vec::new() }.deliver(body).await?;
        }

        self.progress.commit(&mut cx.offset, &transaction);
        self.progress.advance(&mut cx.offset, &self.dump.assembler);
        self.is_busy = true;
        self.transactions += 1;
        match open {
            Some(open) => open.finish(cx).await,
            None => Ok(()),
        }
    }
}
