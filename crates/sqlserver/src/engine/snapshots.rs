//! Reads tables in chunks, between two windows of changes.
//!
//! A chunk contains every change that was delivered before it. It may also contain changes that the
//! capture job has not copied yet. Those follow it with whole rows, so a copy by key converges.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::decode::TABLE_HEADER;
use highwater_cdc::task::reread::{Removal, TableRead, repeated_rows};
use highwater_cdc::task::{Background, now_us, vanished};
use highwater_cdc::{Op, Origin, SnapshotMark};
use highwater_connector::{Position, SourceOffset};

use super::{BATCH_BYTES, Engine, PAGE_BYTES};
use crate::delivery::state::{Job, JobId, Outcome};
use crate::delivery::{SourceBlock, Table};
use crate::error::{Result, transient};
use crate::position::{Offset, Reading};
use crate::preflight::{Session, row_security, tables};
use crate::schema::{Image, SortColumn, Style, Values, text};
use crate::server::history::{self, Clock};
use crate::server::{Connection, Failure, sql};
use crate::settings::Settings;

/// The maximum number of snapshot attempts for a table without a key that changes while it is read.
const ATTEMPTS: u32 = 3;

/// The longest time that an open query waits for the worker. The limit exists because the query may
/// hold a lock (rule R8).
const PAUSE_LIMIT: Duration = Duration::from_secs(30);

/// The position after a snapshot row. Few positions are stored, so the offset is built only on
/// demand.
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

/// One step of a table's snapshot.
struct Chunk {
    table: Arc<Table>,
    job: Job,
    /// The position text of the chunk's records.
    point: String,
    time_us: i64,
    index: u64,
}

impl Engine {
    /// Reads the next snapshot chunk. Returns true if the snapshot made progress.
    pub(super) async fn read_chunk(&mut self) -> Result<bool> {
        let next = self.next_job().filter(|(name, job)| self.obstacle(name, job).is_none());
        let next =
            next.and_then(|(name, job)| Some((Arc::clone(self.tables.get(name)?), job.clone())));
        let Some((table, mut job)) = next.filter(|_| !self.state.header().is_paused) else {
            self.reader = None;
            return Ok(false);
        };
        if job.request.is_none() {
            let names = [&table.name.plain(), &self.settings.full_name(&table.name.plain())];
            let configured =
                self.settings.options.snapshot.condition_of_any(&names.map(String::as_str));
            // As in Debezium, earlier signals are not delivered.
            job.condition =
                table.is_signal_table.then_some("1 = 0").or(configured).map(str::to_owned);
        }
        let (time_us, is_paged) = (now_us(), !table.layout.order().is_empty());
        let tag = job.tag(&table.order_text());
        let point = format!("{}/{time_us:016x}/{tag}", self.offset.lsn.sortable());
        let mut chunk = Chunk { table, job, point, time_us, index: 0 };
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => self.open_reader().await?,
        };
        // A listener may give the two connections different replicas. Older rows would undo changes.
        if self.session.database.is_replica {
            let newest = history::bounds(&mut reader).await?.map(|it| it.1);
            if newest < self.offset.anchor.map(|it| it.lsn) {
                self.reader = Some(reader);
                return Ok(false);
            }
        }
        let read = match is_paged {
            true => self.read_keyed(&mut reader, &mut chunk).await?,
            false => self.read_whole(&mut reader, &mut chunk).await?,
        };
        self.reader = Some(reader);
        if read.is_ok() {
            self.blocked.remove(&chunk.table.id);
        }
        match read {
            Ok(false) => {}
            Ok(true) => self.finish(&mut chunk).await?,
            Err(failure) => return self.fail(&chunk, failure).await.map(|()| false),
        }
        Ok(true)
    }

    /// Abandons a requested snapshot and returns true if row-level security may filter the table.
    /// Any other snapshot of such a table stops the task.
    async fn refuse_filtered(&mut self, Chunk { table, job, .. }: &Chunk) -> Result<bool> {
        let (connection, source) = (&mut self.session.connection, (&table.name, &table.instance));
        match row_security::filtered(&self.settings, connection, source).await? {
            None => return Ok(false),
            Some(error) if job.request.is_none() => return Err(error),
            Some(error) => self.abandon(table, error.what),
        }
        Ok(true)
    }

    /// Ends a requested snapshot, or stops the task, as [`Self::refuse_filtered`] does, if the
    /// number of rows reveals a hidden row-level security policy. Returns true if a request was
    /// ended.
    async fn refuse_incomplete(&mut self, chunk: &Chunk, rows: u64) -> Result<bool> {
        let (Chunk { table, job, .. }, Session { connection, database, .. }) =
            (chunk, &mut self.session);
        let (subject, source) = ((&*self.settings, &*database), (&table.name, &table.instance));
        let Some(error) = row_security::incomplete(subject, connection, source, rows).await? else {
            return Ok(false);
        };
        if job.request.is_some() {
            self.abandon(table, error.what);
            return Ok(true);
        }
        // A restart must not continue after these rows. It finds them by the job's id.
        self.state.table_mut(&table.id).jobs.iter_mut().for_each(|it| it.id = JobId::default());
        self.save();
        self.offset.reading = None;
        self.checkpoint().await?;
        Err(error)
    }

    fn abandon(&mut self, table: &Table, reason: String) {
        self.end_job(&table.id, "failed", Some(reason));
        self.save();
        self.offset.reading = None;
    }

    async fn open_reader(&mut self) -> Result<Connection> {
        let mut reader = Connection::open(&self.settings.login).await?;
        reader.all(sql::LOCK_TIMEOUT).await?;
        if self.session.database.allows_snapshots {
            reader.all(sql::SNAPSHOT_ISOLATION).await?;
        }
        Ok(reader)
    }

    /// Reads the next chunk of a table with a key, starting after the last key read. Returns true
    /// if the table has no more rows.
    async fn read_keyed(
        &mut self,
        reader: &mut Connection,
        chunk: &mut Chunk,
    ) -> Result<Result<bool, Failure>> {
        let table = Arc::clone(&chunk.table);
        let columns = table.layout.order();
        let order = table.order_text();
        let begun =
            self.offset.reading.clone().filter(|it| it.table == table.id && it.order == order);
        let frontier = begun.as_ref().map_or(&[][..], |it| &it.frontier);
        let top = table.page_rows(self.settings.chunk_rows, PAGE_BYTES);
        let source = (&table.name, table.source_list.as_str());
        let query =
            sql::chunk(source, (&columns, frontier), chunk.job.condition.as_deref(), Some(top));
        let page = match reader.page(query, top, PAGE_BYTES).await {
            Ok(page) => page,
            Err(failure) => return Ok(Err(failure)),
        };
        table.observe(&page);
        // These checks follow the read, so that a new mask or policy cannot have affected the page.
        if self.follow_catalog().await? || self.refuse_filtered(chunk).await? {
            return Ok(Ok(false));
        }
        if begun.is_none() {
            self.begin_table(chunk, order)?;
        }
        let (before_chunk, mut buffer) = (Arc::new(self.offset.clone()), String::new());
        let first = begun.map_or(0, |it| it.rows) + 1;
        chunk.index = first;
        for (rows, (at, values)) in (first..).zip(page.rows.iter().enumerate()) {
            let part = |it: &SortColumn<'_>| {
                Some(text(values.get(it.index)?, Style::Sql, &mut buffer)?.to_owned())
            };
            let frontier = columns.iter().map(part).collect::<Option<_>>();
            let frontier =
                frontier.ok_or_else(|| transient(format!("a key of {} is NULL", table.id)))?;
            let position =
                Arc::new(RowPosition { before_chunk: Arc::clone(&before_chunk), frontier, rows });
            let is_chunk_end = at + 1 == page.rows.len();
            self.row(chunk, values, (rows == 1, is_chunk_end && page.is_last), position.clone())?;
            if is_chunk_end || self.output.bytes >= BATCH_BYTES {
                self.offset = position.get();
                self.flush_if_full().await?;
            }
        }
        Ok(Ok(page.is_last))
    }

    /// Reads a table without a key in one statement. A restart reads it from the beginning.
    async fn read_whole(
        &mut self,
        reader: &mut Connection,
        chunk: &mut Chunk,
    ) -> Result<Result<bool, Failure>> {
        if self.follow_catalog().await? || self.refuse_filtered(chunk).await? {
            return Ok(Ok(false));
        }
        let (table, mut count) = (Arc::clone(&chunk.table), 0);
        let source = (&table.name, table.source_list.as_str());
        let query = sql::chunk(source, (&[], &[]), chunk.job.condition.as_deref(), None);
        let mut rows = match reader.query(query).await {
            Ok(rows) => rows,
            Err(failure) => return Ok(Err(failure)),
        };
        self.begin_table(chunk, String::new())?;
        let position = self.position();
        loop {
            let values = match rows.next().await {
                Ok(Some(values)) => values,
                end => {
                    self.offset.reading.iter_mut().for_each(|it| Arc::make_mut(it).rows = count);
                    let is_whole = end.is_ok() && !self.refuse_filtered(chunk).await?;
                    return Ok(end.map(|_| is_whole));
                }
            };
            count += 1;
            self.row(chunk, &values, (count == 1, false), Arc::clone(&position))?;
            let flushed = tokio::time::timeout(PAUSE_LIMIT, self.flush_if_full()).await;
            flushed.map_err(|_| {
                transient(format!("the snapshot of {} waited too long for the log", table.id))
            })??;
        }
    }

    fn begin_table(&mut self, chunk: &mut Chunk, order: String) -> Result<()> {
        self.save();
        let (table, began) =
            (chunk.table.id.clone(), (chunk.point.clone(), self.output.factory.generation));
        self.offset.reading =
            Some(Arc::new(Reading { table, began, order, frontier: Vec::new(), rows: 0 }));
        let point = self.offset.lsn.to_string();
        self.mark(chunk, Op::SnapshotBegin(&point))
    }

    /// Returns the method by which consumers learn to remove rows that the snapshot does not
    /// deliver.
    fn removal(&self, table: &Table, job: &Job) -> Removal {
        let Settings { is_per_table, skipped, .. } = *self.settings;
        let is_partial = job.condition.is_some() && (is_per_table || !table.is_signal_table);
        let (path, is_repeat) = (self.settings.options.path, job.has_old_keys);
        TableRead { is_per_table, skipped, path, is_partial, is_repeat }.removal()
    }

    /// Writes a snapshot's begin or end mark, which tells consumers that the snapshot contains all
    /// rows (rule R2).
    fn mark(&mut self, chunk: &mut Chunk, op: Op<'_, Image<'_>>) -> Result<()> {
        if self.removal(&chunk.table, &chunk.job) != Removal::Marks {
            return Ok(());
        }
        let mark = if chunk.job.is_first { SnapshotMark::True } else { SnapshotMark::Incremental };
        self.record(chunk, (op, mark), self.position())
    }

    fn row(
        &mut self,
        chunk: &mut Chunk,
        values: &Values,
        (is_first, is_last): (bool, bool),
        position: Arc<dyn Position>,
    ) -> Result<()> {
        let is_untouched = || self.state.tables().values().all(|it| it.last.is_none());
        let mark = match () {
            () if !chunk.job.is_first => SnapshotMark::Incremental,
            () if is_last && self.state.waiting().nth(1).is_none() => SnapshotMark::Last,
            () if is_last => SnapshotMark::LastOfTable,
            () if is_first && is_untouched() => SnapshotMark::First,
            () if is_first => SnapshotMark::FirstOfTable,
            () => SnapshotMark::True,
        };
        let table = Arc::clone(&chunk.table);
        self.record(chunk, (Op::Read(table.image(values)), mark), position)
    }

    fn record(
        &mut self,
        chunk: &mut Chunk,
        (op, mark): (Op<'_, Image<'_>>, SnapshotMark),
        position: Arc<dyn Position>,
    ) -> Result<()> {
        let Chunk { table, point, time_us, index, .. } = &*chunk;
        let (index, time_us, snapshot) = (*index, *time_us, Some(mark));
        let origin = Origin { position: point, index, time_us, snapshot, ..Origin::default() };
        let source = SourceBlock { commit: self.offset.lsn, change: None };
        self.output.change((table, op), (origin, source), |_| Arc::clone(&position))?;
        chunk.index += 1;
        Ok(())
    }

    async fn finish(&mut self, chunk: &mut Chunk) -> Result<()> {
        let (table, Some(reading)) = (Arc::clone(&chunk.table), self.offset.reading.clone()) else {
            return Ok(());
        };
        if chunk.job.condition.is_none() && self.refuse_incomplete(chunk, reading.rows).await? {
            return Ok(());
        }
        let has_keys = self.settings.options.has_row_keys() && !table.layout.key.is_empty();
        if has_keys && self.removal(&table, &chunk.job) == Removal::Tombstones {
            // Delivered keys are recognised by their generation and position.
            if reading.began.1 != self.output.factory.generation {
                self.offset.reading = None;
                return Ok(());
            }
            self.sweep(chunk, &reading).await?;
        }
        let now = match table.layout.key.is_empty() {
            true => Clock::read(&mut self.session.connection, &self.settings).await?.now,
            false => self.session.clock.now,
        };
        if table.layout.key.is_empty() && chunk.job.has_old_keys && self.settings.skipped.delete {
            self.warn(repeated_rows(&table.id));
        }
        self.complete(&table, now);
        let point = self.offset.lsn.to_string();
        self.mark(chunk, Op::SnapshotEnd(&point))
    }

    /// Stores the end of a table's snapshot. `now` is a time on the server's clock after the read.
    pub(super) fn complete(&mut self, table: &Table, now: i64) {
        self.end_job(&table.id, "completed", None);
        if let Some(last) = &mut self.state.table_mut(&table.id).last {
            last.read_until = table.layout.key.is_empty().then_some(now);
        }
        self.save();
        self.offset.reading = None;
    }

    /// Ends a table's current snapshot job. The caller must save the state, and then clear the
    /// progress.
    pub(super) fn end_job(&mut self, table: &str, state: &str, reason: Option<String>) {
        let rows =
            self.offset.reading.as_ref().filter(|it| it.table == table).map_or(0, |it| it.rows);
        tracing::info!(rows, "the snapshot of {table} ended as {state}");
        let table = self.state.table_mut(table);
        let mut job = table.jobs.pop_front().unwrap_or_default();
        job.reason = reason.or(job.reason);
        table.last = Some(Outcome { state: state.to_owned(), rows, job, read_until: None });
    }

    async fn fail(&mut self, chunk: &Chunk, failure: Failure) -> Result<()> {
        let Chunk { table, job, time_us, .. } = chunk;
        if failure.number.is_none() {
            return Err(failure.into());
        }
        if failure.is_blocked() {
            let spent = Duration::from_micros((now_us() - time_us).try_into().unwrap_or(0));
            self.back_off(&table.id, spent);
        }
        if failure.is_blocked() || self.follow_catalog().await? {
            tracing::warn!("a chunk of {} is read again: {}", table.id, failure.message);
            return Ok(());
        }
        match (&job.request, failure.is_denied()) {
            (Some(_), _) => self.abandon(table, failure.message),
            (None, true) => return Err(tables::denied(&self.session.database, &table.name)),
            (None, false) => return Err(failure.into()),
        }
        Ok(())
    }

    /// Flags a table without a key as stale if a change may already be in its last snapshot, and
    /// queues another attempt if possible. Without a key, consumers cannot merge the change with
    /// the snapshot.
    pub(super) fn check_overlap(&mut self, table: &Table, commit_time: i64) {
        // A commit time is rounded to 1/300 s.
        let overlaps = |it: &&Outcome| it.read_until.is_some_and(|end| commit_time <= end + 4_000);
        let last = self.state.tables().get(&table.id).and_then(|it| it.last.as_ref());
        let Some(job) = last.filter(overlaps).map(|it| it.job.clone()) else { return };
        let has_marks = self.removal(table, &job) == Removal::Marks;
        let state = self.state.table_mut(&table.id);
        state.mark_stale(
            "it has no key and changed during its snapshot, so rows may be repeated".to_owned(),
        );
        // Only marks can void the rows of the earlier attempt.
        if has_marks && job.attempts + 1 < ATTEMPTS && state.jobs.is_empty() {
            state.jobs.push_back(Job { id: JobId::default(), attempts: job.attempts + 1, ..job });
        }
    }

    /// Writes a tombstone for each key in the table's topic that the snapshot did not deliver (rule R7).
    async fn sweep(&mut self, chunk: &mut Chunk, reading: &Reading) -> Result<()> {
        self.checkpoint().await?;
        let (sender, mut found) = tokio::sync::mpsc::channel(4);
        let search =
            vanished::Search::new(&chunk.table.schema, &self.output.topics, reading.began.clone());
        let _search = Background::spawn(search.run(Arc::clone(&self.store), sender));
        let ended = || Err(transient("the search for vanished keys ended early"));
        while let Some(keys) = found.recv().await.unwrap_or_else(ended)? {
            for (partition, key) in keys {
                self.record(chunk, (Op::Truncate, SnapshotMark::Incremental), self.position())?;
                if let Some(record) = self.output.records.last_mut() {
                    (record.partition, record.key, record.value) =
                        (Some(partition), Some(key), None);
                    record.headers.push((TABLE_HEADER, chunk.table.id.clone().into()));
                    // A tombstone is the second part of a delete.
                    record.hw.iter_mut().for_each(|hw| hw.part = 1);
                }
            }
            self.flush().await?;
        }
        Ok(())
    }
}
