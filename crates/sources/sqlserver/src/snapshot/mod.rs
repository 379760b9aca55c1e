//! Reads table snapshots in chunks, between polls of the change tables.
//!
//! A chunk reflects every change that was delivered before it. It may also reflect changes that the
//! capture job has not copied yet. Those changes are delivered later with whole rows, so a consumer
//! that applies rows by key converges to the source table.

mod ending;
mod keyless_baseline;
pub(crate) mod request;
mod schedule;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::repair::Repair;
use highwater_cdc::source::{Cleanup, Job, Stamp, TableRead, before_first_row};
use highwater_cdc::task::now_us;
use highwater_cdc::{Op, ReadReason, SnapshotMark};
use highwater_connector::{Position, SourceOffset, SourceRecord};

use crate::catalog::history;
use crate::client::{Connection, Failure, sql};
use crate::error::{Result, transient};
use crate::offset::{Offset, Reading};
use crate::output::{PAGE_BYTES, SourceBlock, Table};
use crate::schema::{SortColumn, Style, TableName, Values, text};
use crate::settings::Settings;
use crate::source::SqlServer;
use crate::tracking::state::Cursor;

/// The maximum time that an open snapshot query waits for the worker to accept records. The wait is
/// limited because the query may hold a lock (rule R8).
const PAUSE_LIMIT: Duration = Duration::from_secs(30);

/// The connection and retry state that a task's table snapshots share.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// The dedicated connection for snapshot queries. `None` while no snapshot is running.
    reader: Option<Connection>,
    /// The tables whose last snapshot statement was blocked by a lock.
    blocked: BTreeMap<TableName, schedule::Backoff>,
    unconfirmed: Option<keyless_baseline::Unconfirmed>,
}

/// The position from which a restart resumes after a given snapshot row. It is converted to a full
/// offset only on demand, because few of these positions are ever stored.
#[derive(Debug)]
struct RowPosition {
    before_chunk: Arc<Offset>,
    frontier: Vec<String>,
    rows: u64,
}

impl RowPosition {
    fn get(&self) -> Offset {
        let mut offset = Offset::clone(&self.before_chunk);
        if let Some(reading) = offset.reading.as_mut().map(Arc::make_mut) {
            (reading.frontier, reading.rows) = (self.frontier.clone(), self.rows);
        }
        offset
    }
}

impl Position for RowPosition {
    fn offset(&self) -> SourceOffset {
        self.get().offset()
    }
}

/// The table and the job for which one chunk of a snapshot is read.
struct Chunk {
    table: Arc<Table>,
    job: Job<Cursor>,
    stamp: Stamp,
    /// The repair that the job performs, whose records only one sink receives.
    repair: Option<Repair>,
}

impl Chunk {
    fn reason(&self) -> ReadReason {
        match ReadReason::of_job(&self.job) {
            ReadReason::Change if self.job.cursor.follows_gap => ReadReason::Gap,
            reason => reason,
        }
    }

    /// Addresses the records that were just written to the repair's sink.
    fn address(&self, records: &mut [SourceRecord]) {
        if let Some(repair) = &self.repair {
            records.iter_mut().for_each(|record| repair.address(record));
        }
    }
}

/// The result of the query for one chunk.
enum ChunkEnd {
    /// The table has more rows, or the chunk must be read again.
    More,
    Last,
    Failed(Failure),
}

/// Returns the snapshot job with its row filter filled in from the settings. A requested job and a
/// repair keep their own filter.
fn with_configured_condition(
    settings: &Settings,
    name: &TableName,
    job: Job<Cursor>,
) -> Job<Cursor> {
    match job.request.is_some() || Repair::of_job(&job).is_some() {
        true => job,
        false => Job { condition: settings.snapshot_condition(name), ..job },
    }
}

impl SqlServer {
    /// Reads the next chunk of a table. Returns true if the snapshot made progress.
    pub(crate) async fn snapshot_step(&mut self, name: &TableName) -> Result<bool> {
        let Some(job) = self.context.jobs.job(name).cloned() else { return Ok(false) };
        let Some(table) = self.tables.get(name).cloned() else {
            return self.empty_departed(name, &job).map(|()| true);
        };

        let job = with_configured_condition(&self.settings, name, job);
        let stamp = self.stamp(&job, &table.order_text());
        let mut chunk = Chunk { table, repair: Repair::of_job(&job), job, stamp };
        if let Some(read) = self.take_unconfirmed(name) {
            return self.confirm(read, &mut chunk).await;
        }

        let mut reader = match self.snapshots.reader.take() {
            Some(reader) => reader,
            None => self.open_reader().await?,
        };
        // A listener may give the two connections different replicas. Older rows would undo changes.
        if self.session.database.is_replica {
            let newest = history::bounds(&mut reader).await?.map(|(_, newest)| newest);
            if newest < self.context.offset.anchor.map(|anchor| anchor.lsn) {
                self.snapshots.reader = Some(reader);
                return Ok(false);
            }
        }

        let end = if chunk.table.layout.order().is_empty() {
            self.read_whole(&mut reader, &mut chunk).await?
        } else {
            self.read_keyed(&mut reader, &mut chunk).await?
        };
        self.snapshots.reader = Some(reader);
        self.copy_progress_to_job();
        match end {
            ChunkEnd::More => self.context.jobs.notify_progress(name),
            ChunkEnd::Last if chunk.job.is_baseline() && chunk.table.layout.key.is_empty() => {
                self.await_changes(name).await?
            }
            ChunkEnd::Last => self.finish(&mut chunk).await?,
            ChunkEnd::Failed(failure) => return self.fail(&chunk, failure).await.map(|()| false),
        }

        self.snapshots.blocked.remove(name);
        self.context.save_state();
        Ok(true)
    }

    /// Returns the position and time for a chunk's records. The position consists of the current
    /// LSN, the current time and the job's tag.
    fn stamp(&self, job: &Job<Cursor>, order: &str) -> Stamp {
        let lsn = self.context.offset.lsn.sortable();
        let time_us = now_us();
        Stamp {
            point: format!("{lsn}/{time_us:016x}/{}", job.cursor.tag(order)),
            index: 0,
            time_us,
        }
    }

    /// Copies the snapshot progress from the offset to the snapshot job, where the status and the
    /// snapshot report read it.
    pub(crate) fn copy_progress_to_job(&mut self) {
        let reading = self.context.offset.reading.as_ref();
        if let Some(reading) = reading.and_then(|reading| self.reading(&reading.table)).cloned() {
            self.context.jobs.change_job(&reading.table, |job| {
                (job.rows, job.cursor.is_begun) = (reading.rows, true);
            });
        }
    }

    pub(crate) async fn open_reader(&mut self) -> Result<Connection> {
        let mut reader = Connection::open(&self.settings.login).await?;
        reader.all(sql::LOCK_TIMEOUT).await?;
        if self.session.database.allows_snapshots {
            reader.all(sql::SNAPSHOT_ISOLATION).await?;
        }
        Ok(reader)
    }

    /// Reads the next chunk of a table with a key, starting after the last key read.
    async fn read_keyed(&mut self, reader: &mut Connection, chunk: &mut Chunk) -> Result<ChunkEnd> {
        let table = Arc::clone(&chunk.table);
        let columns = table.layout.order();
        let order = table.order_text();
        let begun = self.reading(&table.name).filter(|reading| reading.order == order).cloned();
        let frontier = begun.as_ref().map_or(&[][..], |reading| &reading.frontier);
        let limit = table.page_rows(self.settings.source.chunk_rows, PAGE_BYTES);
        let condition = chunk.job.condition.as_deref();
        // One more row shows whether the chunk's last row is the table's.
        let query = sql::chunk(
            &table.name,
            &table.source_list,
            &columns,
            frontier,
            condition,
            Some(limit + 1),
        );
        let mut page = match reader.page(query, limit + 1, PAGE_BYTES).await {
            Ok(page) => page,
            Err(failure) => return Ok(ChunkEnd::Failed(failure)),
        };
        table.observe(&page);
        page.rows.truncate(limit);
        // These checks follow the read, so that a new mask or policy cannot have affected the page.
        if self.follow_catalog().await? || self.refuse_filtered(chunk).await? {
            return Ok(ChunkEnd::More);
        }

        let has_last_row = page.is_last && !page.rows.is_empty();
        let last_mark =
            if has_last_row { Some(self.last_mark(reader, chunk).await?) } else { None };
        if begun.is_none() {
            self.begin_table(chunk, order)?;
        }

        let before_chunk = Arc::new(self.context.offset.clone());
        let mut buffer = String::new();
        let first = begun.map_or(0, |reading| reading.rows) + 1;
        chunk.stamp.index = first;
        for (rows, (index, values)) in (first..).zip(page.rows.iter().enumerate()) {
            let part = |column: &SortColumn<'_>| {
                Some(text(values.get(column.index)?, Style::Sql, &mut buffer)?.to_owned())
            };
            let frontier = columns.iter().map(part).collect::<Option<_>>();
            let frontier =
                frontier.ok_or_else(|| transient(format!("a key of {} is NULL", table.name)))?;
            let position =
                Arc::new(RowPosition { before_chunk: Arc::clone(&before_chunk), frontier, rows });
            let is_chunk_end = index + 1 == page.rows.len();
            self.write_row(
                chunk,
                values,
                rows,
                last_mark.filter(|_| is_chunk_end),
                position.clone(),
            )?;
            if is_chunk_end || self.context.is_full() {
                self.context.offset = position.get();
                self.flush_if_full().await?;
            }
        }
        Ok(if page.is_last { ChunkEnd::Last } else { ChunkEnd::More })
    }

    /// Reads a table without a key in one statement. A restart reads it from the beginning.
    async fn read_whole(&mut self, reader: &mut Connection, chunk: &mut Chunk) -> Result<ChunkEnd> {
        if self.follow_catalog().await? || self.refuse_filtered(chunk).await? {
            return Ok(ChunkEnd::More);
        }

        let table = Arc::clone(&chunk.table);
        let condition = chunk.job.condition.as_deref();
        let query = sql::chunk(&table.name, &table.source_list, &[], &[], condition, None);
        let mut rows = match reader.query(query).await {
            Ok(rows) => rows,
            Err(failure) => return Ok(ChunkEnd::Failed(failure)),
        };
        self.begin_table(chunk, String::new())?;
        let too_slow =
            |_| transient(format!("the snapshot of {} waited too long for the log", table.name));
        if self.settings.source.is_per_table {
            // A restart must know that the topic may have rows of this attempt.
            tokio::time::timeout(PAUSE_LIMIT, self.context.checkpoint())
                .await
                .map_err(too_slow)??;
        }

        // Each row is held until the next one shows that it is not the last.
        let position = self.context.position();
        let mut count = 0;
        let mut held = None;
        let end = loop {
            let values = match rows.next().await {
                Ok(Some(values)) => values,
                end => break end,
            };
            let Some(values) = held.replace(values) else { continue };
            count += 1;
            self.write_row(chunk, &values, count, None, Arc::clone(&position))?;
            tokio::time::timeout(PAUSE_LIMIT, self.flush_if_full()).await.map_err(too_slow)??;
        };
        drop(rows);
        if let Some(values) = held.filter(|_| end.is_ok()) {
            let last = self.last_mark(reader, chunk).await?;
            count += 1;
            self.write_row(chunk, &values, count, Some(last), position)?;
        }

        self.context.offset.reading.iter_mut().for_each(|read| Arc::make_mut(read).rows = count);
        Ok(match end {
            Err(failure) => ChunkEnd::Failed(failure),
            Ok(_) if self.refuse_filtered(chunk).await? => ChunkEnd::More,
            Ok(_) => ChunkEnd::Last,
        })
    }

    /// Chooses the marker for a table's final snapshot row: `Last` if no other table in the initial
    /// snapshot has rows left to read, and `LastOfTable` otherwise.
    ///
    /// A table that cannot be queried at the moment is assumed to have rows.
    async fn last_mark(&mut self, reader: &mut Connection, chunk: &Chunk) -> Result<SnapshotMark> {
        // Visit the other tables in the order of their names, until one has rows.
        let mut after = None;
        loop {
            let is_next = |(name, job): &(&TableName, &Job<Cursor>)| {
                job.is_first && **name != chunk.table.name && Some(*name) > after.as_ref()
            };
            let others = self.context.jobs.waiting().filter(is_next);
            let Some(name) = others.map(|(name, _)| name).min().cloned() else {
                return Ok(SnapshotMark::Last);
            };
            if !chunk.job.is_first || self.snapshots.blocked.contains_key(&name) {
                return Ok(SnapshotMark::LastOfTable);
            }

            let query = sql::any_row(&name, self.settings.snapshot_condition(&name).as_deref());
            match reader.all(query).await {
                Ok(rows) if rows.is_empty() => after = Some(name),
                Err(failure) if failure.number.is_none() => return Err(failure.into()),
                _ => return Ok(SnapshotMark::LastOfTable),
            }
        }
    }

    /// Records that a table's snapshot has begun, and writes any record that precedes its first row.
    fn begin_table(&mut self, chunk: &mut Chunk, order: String) -> Result<()> {
        let context = &mut self.context;
        let table = chunk.table.name.clone();
        let cursor = &mut chunk.job.cursor;
        // On a trail, the new begin mark discards the rows of an earlier attempt.
        cursor.has_old_keys |= cursor.is_begun && self.settings.source.is_per_table;
        cursor.is_begun = true;
        context.jobs.change_job(&table, |job| job.cursor = cursor.clone());
        context.save_state();
        let began = (chunk.stamp.point.clone(), context.output.generation());
        context.offset.reading =
            Some(Arc::new(Reading { table, began, order, frontier: Vec::new(), rows: 0 }));
        let read = self.table_read(&chunk.table, &chunk.job);
        self.write_cleanup(chunk, before_first_row(&self.settings.source, read))
    }

    fn table_read(&self, table: &Table, job: &Job<Cursor>) -> TableRead {
        let is_per_table = self.settings.source.is_per_table;
        TableRead {
            is_partial: job.condition.is_some() && (is_per_table || !table.is_signal_table),
            is_repeat: job.cursor.has_old_keys,
            has_key: table.schema.key_columns().next().is_some(),
        }
    }

    /// Writes the record, if `cleanup` requires one, that tells consumers to discard a table's old
    /// rows. It is a snapshot marker or a truncate record.
    fn write_cleanup(&mut self, chunk: &mut Chunk, cleanup: Cleanup) -> Result<()> {
        let lsn = self.context.offset.lsn;
        let position = self.context.position();
        let point = lsn.to_string();
        let Some(op) = cleanup.op(&point) else { return Ok(()) };
        let mark = chunk.job.mark();
        let table = &chunk.table.schema;
        let origin = chunk.stamp.origin(mark);
        let output = &mut self.context.output;
        let first = output.records.len();
        output.change(table, op, origin, SourceBlock::at(lsn), |_| Arc::clone(&position))?;
        chunk.address(&mut output.records[first..]);

        if let Some(record) = output.records.last_mut()
            && cleanup != Cleanup::Truncate
        {
            chunk.reason().attach(record);
        }
        Ok(())
    }

    /// Writes one snapshot row. `number` counts the table's rows from 1. For the table's final row,
    /// `last` gives the marker that flags the record as final.
    fn write_row(
        &mut self,
        chunk: &mut Chunk,
        values: &Values,
        number: u64,
        last: Option<SnapshotMark>,
        position: Arc<dyn Position>,
    ) -> Result<()> {
        let context = &mut self.context;
        let Chunk { table, job, stamp, .. } = &mut *chunk;
        let first = context.output.records.len();
        let origin = stamp.origin(context.jobs.row_mark(job, number, last));
        let op = Op::Read(table.image(values));
        let source = SourceBlock::at(context.offset.lsn);
        table.write(&mut context.output, op, origin, source, |_| Arc::clone(&position))?;
        chunk.address(&mut context.output.records[first..]);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::source::DatabasePlugin as _;

    use super::*;

    #[test]
    fn a_job_that_nobody_requested_has_the_configured_condition() {
        let keys = ["database.hostname", "database.user", "database.names", "topic.prefix"];
        let filter =
            [("topic.routing", "table"), ("snapshot.include.collection.list", "dbo[.]other")];
        let values = keys.map(|key| (key, "shop")).into_iter().chain(filter);
        let values = values.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let config = SqlServer::definition().parse(&values, &[]).unwrap();
        let settings = SqlServer::settings(&config).unwrap();
        let name = TableName::new("dbo", "k");
        let replaces = |job| with_configured_condition(&settings, &name, job).replaces();
        assert!(!replaces(Job { is_first: true, ..Job::default() }));
        assert!(replaces(Job { request: Some("1".to_owned()), ..Job::default() }));
    }
}
