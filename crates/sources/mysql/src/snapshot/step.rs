//! Takes one step of a snapshot job, and handles its failure.

use std::sync::Arc;

use highwater_cdc::source::{Cleanup, Ending, Stamp, after_last_row};
use highwater_connector::{ConnectorError, Retry};
use highwater_database::mysql::ClientError;

use super::KeyOrdering;
use super::batch::Batch;
use super::read::LOCK_WARNING;
use crate::catalog::{is_locked, probe};
use crate::error::Result;
use crate::name::TableName;
use crate::output::{SourceBlock, Table};
use crate::schema::Layout;
use crate::source::MySqlSource;
use crate::tracking::{
    ComparisonPoint, Job, Known, Reach, end_jobs, next_point, restart, table_read, withdraw_offer,
};

/// The server's error for a table whose tablespace is discarded.
const TABLESPACE_DISCARDED: u16 = 1814;

/// The next unit of work in a table's current snapshot, such as reading one chunk.
pub(crate) struct Step<'a> {
    pub(crate) source: &'a mut MySqlSource,
    pub(crate) name: &'a TableName,
}

impl Step<'_> {
    /// Runs the next step of the table's snapshot. Returns false if the snapshot made no progress.
    pub(crate) async fn run(mut self) -> Result<bool> {
        if self.source.direct.table().is_some() {
            return self.continue_transfer().await;
        }

        let name = self.name;
        if self.is_still_locked().await? {
            return Ok(false);
        }

        let MySqlSource { cx, schedule, .. } = &mut *self.source;
        if schedule.current(name).is_none() {
            // The keys that a restart found belong to one table.
            cx.output.delivered.clear();
        }

        let group = schedule.group(cx, name);
        if !group.is_empty() {
            return Box::pin(self.source.read_group(&group)).await.map(|()| true);
        }

        let has_begun = cx.jobs.job(name).is_some_and(|job| job.cursor.began.is_some());
        // The definition is checked before a job begins, and once after each selection or failure.
        if !std::mem::replace(&mut schedule.select(name).is_checked, true) || !has_begun {
            self.check_definition().await?;
        }

        let MySqlSource { cx, schedule, tracker, log, .. } = &mut *self.source;
        // The check has read the log, which may have ended the job or put another table first.
        let job = cx.jobs.job(name).filter(|_| schedule.next(cx).as_ref() == Some(name));
        let Some(job) = job.cloned() else { return Ok(true) };
        if job.cursor.is_read {
            return self.sweep(&job).await.map(|()| true);
        }

        if job.cursor.is_offered() {
            // An offer does not survive a restart. It is withdrawn only after the catch-up above,
            // because replayed events must keep their numbers, which depend on the stored reach.
            cx.jobs.change_job(name, |job| withdraw_offer(job, true));
            return cx.checkpoint().await.map(|()| true);
        }

        let Some(known) = cx.state.tables().get(name).filter(|known| **known != Known::Sequence)
        else {
            if job.is_optional() || cx.shared().is_per_table {
                end_jobs(cx, name);
            } else {
                // The table is gone, and an empty snapshot tells consumers so.
                let table = Table::without_columns(cx, name)?;
                Batch::begin(cx, &log.progress.at, table, Reach::All).await?.end(cx, true)?;
            }
            return Ok(true);
        };

        let Some(definition) = known.traced().cloned() else {
            // 1146 is the server's error for a table that does not exist.
            let error = ClientError::Server(1146, format!("{name} cannot be found"));
            return self.handle_failure(error).await.map(|()| false);
        };

        let is_read_whole = KeyOrdering::of(&definition) == KeyOrdering::None;
        let layout = Arc::new(tracker.catalog.layout(definition, Vec::new()).await?);
        let outcome = self.read(&layout, job).await;
        self.source.log.window = None;
        match outcome {
            Ok(true) => {
                self.source.schedule.select(name).failures = 0;
                self.source.cx.warnings.clear(LOCK_WARNING, name);
                return Ok(true);
            }
            Ok(false) => self.source.schedule.retry_later(name, is_read_whole),
            Err(error) if is_locked(&error) => self.source.schedule.wait_for_lock(name),
            Err(error) => self.handle_failure(error).await?,
        }
        Ok(false)
    }

    /// Offers the table to the sinks, or delivers its next rows. Returns false if they must be read
    /// again.
    async fn read(&mut self, layout: &Arc<Layout>, mut job: Job) -> Result<bool, ClientError> {
        if job.cursor.direct.take().is_some() {
            if self.offer(layout, &job).await? {
                return Ok(true);
            }
            self.source.cx.jobs.change_job(self.name, |job| job.cursor.direct = None);
        }
        self.source.direct.explain_interruption(self.name);

        if KeyOrdering::of(&layout.definition) == KeyOrdering::None {
            self.read_whole(layout, &job).await
        } else {
            self.read_chunk(layout, job).await
        }
    }

    /// Returns true if the table's last snapshot query failed on a lock, and the table is still
    /// locked.
    pub(super) async fn is_still_locked(&mut self) -> Result<bool> {
        let MySqlSource { schedule, tracker, .. } = &mut *self.source;
        if !schedule.take_locked(self.name) {
            return Ok(false);
        }
        match probe(tracker.catalog.session().await?, self.name).await {
            Err(error) if is_locked(&error) => schedule.wait_for_lock(self.name),
            Err(ClientError::Broken(error)) => return Err(error),
            // The snapshot's own query reports any other error.
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Reads to the end of the binary log, then compares the table's definition with the data
    /// dictionary. The comparison also detects DDL that was not logged. Returns true if the
    /// definition changed.
    async fn check_definition(&mut self) -> Result<bool> {
        let before = self.source.cx.state.tables().get(self.name).cloned();
        self.source.catch_up().await?;
        let MySqlSource { cx, tracker, log, .. } = &mut *self.source;
        tracker.check(cx, &ComparisonPoint::current(&log.progress.at), self.name).await?;
        Ok(cx.state.tables().get(self.name) != before.as_ref())
    }

    /// Handles a failed snapshot query by retrying, ending the job or returning the error.
    ///
    /// The table's definition is checked first, because the cause may be DDL that the connector has
    /// not read yet or that was not logged.
    async fn handle_failure(&mut self, error: ClientError) -> Result<()> {
        let ClientError::Server(number, _) = error else { return Err(error.into()) };
        let name = self.name;
        let error = ConnectorError::from(error);
        let is_changed = self.check_definition().await?;
        let MySqlSource { cx, schedule, .. } = &mut *self.source;
        let Some(job) = cx.jobs.job(name) else { return Ok(()) };
        let may_be_temporary =
            is_changed || error.retry == Retry::Backoff || schedule.select(name).failures < 2;
        let what = format!("the snapshot of {name} failed: {}", error.what);
        // A discarded tablespace is not retried, because its import triggers a new snapshot.
        if may_be_temporary && number != TABLESPACE_DISCARDED {
            schedule.retry_later(name, false);
        } else if job.request.is_some() || job.is_baseline() || number == TABLESPACE_DISCARDED {
            tracing::warn!(code = error.code, "{what}");
            cx.jobs.end(name, Ending::Failed, Some(error.what));
        } else {
            return Err(ConnectorError { what, ..error });
        }
        Ok(())
    }

    /// Writes a tombstone for each key in the table's topic that the snapshot did not deliver (rule R7).
    async fn sweep(&mut self, job: &Job) -> Result<()> {
        let MySqlSource { cx, log, .. } = &mut *self.source;
        let name = self.name;
        // The settings may have changed after the rows were read.
        if after_last_row(cx.shared(), table_read(job, cx.shared(), true)) == Cleanup::Tombstones {
            // Delivered keys are recognized by their generation and position.
            let began =
                job.cursor.began.clone().filter(|began| began.generation == cx.output.generation());
            let Some(began) = began else {
                cx.jobs.change_job(name, restart);
                return Ok(());
            };
            let location = &log.progress.at;
            let table = Table::without_columns(cx, name)?;
            let mut stamp = Stamp::new(next_point(cx, location));
            cx.write_tombstones(&table.schema, began.point, &mut stamp, SourceBlock::at(location))
                .await?;
        }
        cx.jobs.end(name, Ending::Completed, None);
        Ok(())
    }
}
