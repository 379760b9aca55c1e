//! Ends a table's snapshot: as complete, as failed, or as one that must be repeated.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::SnapshotMark;
use highwater_cdc::source::{Cleanup, Ending, Job, after_last_row, before_first_row};
use highwater_cdc::task::now_us;

use super::{Chunk, with_configured_condition};
use crate::catalog::history::{Clock, TIME_ROUNDING};
use crate::client::Failure;
use crate::error::Result;
use crate::output::{SourceBlock, Table};
use crate::preflight::{Session, row_security, tables};
use crate::schema::TableName;
use crate::source::SqlServer;
use crate::tracking::LOST_CHANGES;
use crate::tracking::state::{Cursor, JobId, KeylessRead};

/// The maximum number of snapshot attempts for a table without a key that changes while it is read.
const MAX_ATTEMPTS: u32 = 3;

impl SqlServer {
    /// Ends a job whose rows are all delivered.
    pub(super) async fn finish(&mut self, chunk: &mut Chunk) -> Result<()> {
        let table = Arc::clone(&chunk.table);
        let Some(reading) = self.reading(&table.name).cloned() else { return Ok(()) };
        if chunk.job.condition.is_none() && self.refuse_incomplete(chunk, reading.rows).await? {
            return Ok(());
        }

        let read = self.table_read(&table, &chunk.job);
        let cleanup = after_last_row(&self.settings.source, read);
        if cleanup == Cleanup::Tombstones {
            let (began, generation) = reading.began.clone();
            // Delivered keys are recognized by their generation and position. After a change of
            // generation, the table is therefore read again.
            if generation != self.context.output.generation() {
                self.context.offset.reading = None;
                return Ok(());
            }
            let source = SourceBlock::at(self.context.offset.lsn);
            self.context.write_tombstones(&table.schema, began, &mut chunk.stamp, source).await?;
        }

        if read.repeats_rows(&self.settings.source) {
            self.context.warnings.raise_repeated_rows(&table.name);
        }
        if read.keeps_vanished_rows(&self.settings.source) {
            self.context.warnings.raise_vanished_rows(&table.name);
        }
        if table.layout.key.is_empty() {
            self.session.clock = Clock::read(&mut self.session.connection, &self.settings).await?;
        }
        self.complete(&table);
        self.write_cleanup(chunk, cleanup)
    }

    /// Records that a table's snapshot is complete. The caller must refresh the session's clock
    /// after reading the last row, because that time is stored as the snapshot's end.
    pub(crate) fn complete(&mut self, table: &Table) {
        if self.context.jobs.job(&table.name).is_some_and(Job::is_baseline) {
            return self.end_job(&table.name, Ending::Completed, None);
        }
        let job = self.context.jobs.job(&table.name).filter(|_| table.layout.key.is_empty());
        let read = job.cloned().map(|job| KeylessRead { job, until: self.session.clock.now });
        self.context.state.change_table(&table.name, |state| state.keyless_read = read);
        self.context.warnings.clear(LOST_CHANGES, &table.name);
        self.end_job(&table.name, Ending::Completed, None);
    }

    fn end_job(&mut self, name: &TableName, ending: Ending, failure: Option<String>) {
        let stale = self.context.jobs.job(name).and_then(|job| job.cursor.leaves_stale.clone());
        self.context.jobs.end(name, ending, failure);
        if let Some(reason) = stale {
            self.context.jobs.mark_stale(name, reason);
        }
        self.context.save_state();
        self.context.offset.reading.take_if(|reading| reading.table == *name);
    }

    /// Writes an empty snapshot for a dropped or renamed table, so that consumers delete the rows
    /// that they hold under its old name.
    pub(super) fn empty_departed(&mut self, name: &TableName, job: &Job<Cursor>) -> Result<()> {
        if !self.settings.source.is_per_table && job.reason.is_some() {
            let table = self.without_columns(name, 0)?;
            let mut stamp = self.stamp(job, "");
            let lsn = self.context.offset.lsn;
            let position = self.context.position();
            let point = lsn.to_string();
            let output = &mut self.context.output;
            for op in
                [Cleanup::BeginMark, Cleanup::EndMark].iter().filter_map(|mark| mark.op(&point))
            {
                let origin = stamp.origin(SnapshotMark::Incremental);
                output
                    .change(&table, op, origin, SourceBlock::at(lsn), |_| Arc::clone(&position))?;
                // A table version would make a sink that follows ids create the table again.
                if let Some(hw) = output.records.last_mut().and_then(|record| record.hw.as_mut()) {
                    hw.table_version = None;
                }
            }
        }
        self.context.jobs.remove(name);
        Ok(())
    }

    /// Handles a failed snapshot query. After a lock conflict or a schema change, the chunk is
    /// retried. Any other server error fails a requested snapshot, or stops the task if the
    /// snapshot is automatic.
    pub(super) async fn fail(&mut self, chunk: &Chunk, failure: Failure) -> Result<()> {
        let name = &chunk.table.name;
        if failure.number.is_none() {
            return Err(failure.into());
        }
        if failure.is_blocked() {
            let spent = (now_us() - chunk.stamp.time_us).try_into().unwrap_or(0);
            self.back_off(name, Duration::from_micros(spent));
        }

        if failure.is_blocked() || self.follow_catalog().await? {
            tracing::warn!("a chunk of {name} is read again: {}", failure.message);
        } else if chunk.job.is_optional() {
            self.end_job(name, Ending::Failed, Some(failure.message));
        } else if failure.is_denied() {
            return Err(tables::denied(&self.session.database, name));
        } else {
            return Err(failure.into());
        }
        Ok(())
    }

    /// Checks for a row-level security filter on the table, and returns true if the snapshot was
    /// abandoned because of one.
    ///
    /// A snapshot that an operator requested is marked as failed. An automatic snapshot returns an
    /// error instead, which stops the task.
    pub(super) async fn refuse_filtered(
        &mut self,
        Chunk { table, job, .. }: &Chunk,
    ) -> Result<bool> {
        let connection = &mut self.session.connection;
        match row_security::filtered(&self.settings, connection, &table.name, &table.instance)
            .await?
        {
            None => return Ok(false),
            Some(error) if !job.is_optional() => return Err(error),
            Some(error) => self.end_job(&table.name, Ending::Failed, Some(error.what)),
        }
        Ok(true)
    }

    /// Checks whether a snapshot read too few `rows`, which indicates a hidden row-level security
    /// policy. Returns true if the snapshot was abandoned.
    ///
    /// A snapshot that an operator requested is marked as failed. An automatic snapshot returns an
    /// error instead, which stops the task.
    async fn refuse_incomplete(
        &mut self,
        Chunk { table, job, .. }: &Chunk,
        rows: u64,
    ) -> Result<bool> {
        let Session { connection, database, .. } = &mut self.session;
        let error =
            row_security::incomplete(&self.settings, database, connection, table, rows).await?;
        let Some(error) = error else { return Ok(false) };
        if job.is_optional() {
            self.end_job(&table.name, Ending::Failed, Some(error.what));
            return Ok(true);
        }
        // A restart finds a job's rows by its id. A new, random id keeps it from continuing after them.
        self.context.jobs.change_job(&table.name, |job| job.cursor.id = JobId::default());
        self.context.checkpoint_and_wait().await?;
        Err(error)
    }

    /// Handles a change to a table without a key that committed before the table's last snapshot
    /// ended. Marks the table as stale, and queues another snapshot if possible.
    ///
    /// The snapshot may already include the change. Without a key, consumers cannot detect the
    /// duplicate.
    pub(crate) fn check_overlap(&mut self, table: &Table, commit_time: i64) {
        self.check_baseline_overlap(&table.name, commit_time);
        let state = self.context.state.tables().get(&table.name);
        let read = state.and_then(|state| state.keyless_read.as_ref());
        let Some(read) = read.filter(|read| commit_time <= read.until + TIME_ROUNDING) else {
            return;
        };

        let settings = &self.settings.source;
        let earlier = &read.job.cursor;
        let cursor = Cursor {
            attempts: earlier.attempts + 1,
            has_old_keys: earlier.has_old_keys || settings.is_per_table,
            ..Cursor::default()
        };
        let retry = Job { rows: 0, cursor, ..read.job.clone() };
        // A filtered snapshot removes nothing, so another attempt would repeat every row.
        let filtered_retry = with_configured_condition(&self.settings, &table.name, retry.clone());
        let discards_rows =
            before_first_row(settings, self.table_read(table, &filtered_retry)) != Cleanup::Nothing;
        self.context.state.change_table(&table.name, |state| state.keyless_read = None);
        let jobs = &mut self.context.jobs;
        let reason = "it has no key and changed during its snapshot, so rows may be repeated";
        jobs.mark_stale(&table.name, reason.to_owned());
        if discards_rows
            && retry.cursor.attempts < MAX_ATTEMPTS
            && jobs.job(&table.name).is_none_or(Job::is_baseline)
        {
            jobs.queue(&table.name, retry);
        }
    }
}
