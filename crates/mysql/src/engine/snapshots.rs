//! Reads tables between transactions, one chunk at a time and without locks.
//!
//! Each chunk is delivered as of the stream's position. In a first snapshot, the changes of keys that
//! are still to be read are left out, so that a row arrives either as read or as inserted. That needs
//! keys that can be compared here. Otherwise all changes flow from the table's first record on.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_cdc::decode::TABLE_HEADER;
use highwater_cdc::task::reread::{Removal, repeated_rows};
use highwater_cdc::task::{Background, now_us, vanished};
use highwater_cdc::{Cell, Op, Origin, SnapshotMark};
use highwater_connector::{ConnectorError, Position, Retry};
use highwater_database::mysql::{ClientError, Connection, Flavor};
use tokio::time::Instant;

use super::{BATCH_BYTES, Engine};
use crate::binlog::rows::Field;
use crate::catalog::{self, is_visible, log_end, snapshot_location};
use crate::delivery::state::{Intent, Job, Known, Reach};
use crate::delivery::{SourceBlock, Table, describe};
use crate::error::{Result, connection};
use crate::name::{TableName, quoted};
use crate::preflight;
use crate::schema::{Image, Layout};
use crate::snapshot::{Order, OwnedRow, Window, key_of, select, selected_row, sort_key};

const MAX_CHUNK_BYTES: usize = 16 << 20;

/// The number of rows in a table's first chunk, when the row size is not known yet.
const FIRST_CHUNK_ROWS: usize = 256;

/// Number of failed attempts after which a table without a key is briefly locked.
const ATTEMPTS_WITHOUT_LOCK: u32 = 3;

/// The in-memory state of one table's snapshot.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) name: TableName,
    /// The keys of rows that reached the table's topic before a crash.
    pub(super) delivered: HashSet<Bytes>,
    /// The number of consecutive attempts that had to be repeated.
    pub(super) failures: u32,
    limit: usize,
    /// Whether the stream has reached the end of the log, so that the stored definition is current.
    is_current: bool,
    not_before: Instant,
}

impl Reading {
    pub(super) fn new(name: &TableName) -> Self {
        let (name, delivered) = (name.clone(), HashSet::new());
        Self {
            name,
            delivered,
            failures: 0,
            limit: FIRST_CHUNK_ROWS,
            is_current: false,
            not_before: Instant::now(),
        }
    }
}

/// The records of one step, which share a position in the log.
struct Batch {
    table: Table,
    point: String,
    index: u64,
    time_us: i64,
    position: Arc<dyn Position>,
    job: Job,
    /// Whether no later table of the first snapshot has rows.
    is_final: bool,
}

impl Engine {
    /// Returns the table whose job runs next, if one is due.
    pub(super) fn next_job(&self) -> Option<TableName> {
        let may_run = |name: &&TableName| {
            !self.state.header().is_paused || self.state.job(name).is_some_and(|it| it.is_first)
        };
        let mut names = self.state.waiting().filter(may_run);
        let name =
            names.clone().find(|it| !self.deferred.contains(*it)).or_else(|| names.next())?;
        let waits = self
            .reading
            .as_ref()
            .is_some_and(|it| it.name == *name && it.not_before > Instant::now());
        (!waits).then(|| name.clone())
    }

    fn reading(&mut self, name: &TableName) -> &mut Reading {
        self.reading.take_if(|reading| reading.name != *name);
        self.reading.get_or_insert_with(|| Reading::new(name))
    }

    pub(super) async fn snapshot_step(&mut self, name: &TableName) -> Result<()> {
        if !std::mem::replace(&mut self.reading(name).is_current, true) {
            return self.catch_up().await;
        }
        let Some(job) = self.state.job(name).cloned() else { return Ok(()) };
        if job.is_read {
            return self.sweep(name, job).await;
        }
        if !self.state.tables().contains_key(name)
            && job.request.is_none()
            && !self.settings.is_per_table
        {
            // The table is gone, and an empty snapshot tells consumers so.
            let table = self.output.without_columns(name)?;
            let batch = self.open_batch(|_, _| Ok(table), name, Reach::All).await?;
            return self.end_step(batch, true);
        }
        let Some(definition) = self.state.tables().get(name).and_then(Known::definition).cloned()
        else {
            return self
                .failed(name, ClientError::Server(1146, format!("{name} cannot be found")))
                .await;
        };
        let layout = self.layout(definition.clone(), Vec::new()).await?;
        let outcome = match Order::of(&definition) {
            Order::None => self.read_whole(name, &layout, job).await,
            order => self.read_chunk(name, &layout, job, order).await,
        };
        self.window = None;
        match outcome {
            Ok(true) => self.reading(name).failures = 0,
            Ok(false) => {
                self.retry_later(name);
                if self.reading(name).failures > ATTEMPTS_WITHOUT_LOCK + 1
                    && Order::of(&definition) == Order::None
                {
                    self.deferred.insert(name.clone());
                }
            }
            Err(error) => self.failed(name, error).await?,
        }
        Ok(())
    }

    fn retry_later(&mut self, name: &TableName) {
        let reading = self.reading(name);
        (reading.failures, reading.is_current) = (reading.failures.saturating_add(1), false);
        reading.not_before = Instant::now() + Duration::from_millis(10 << reading.failures.min(9));
    }

    /// Handles a failed snapshot query. A query fails if the table was altered after the stream's
    /// position, or without being logged.
    async fn failed(&mut self, name: &TableName, error: ClientError) -> Result<()> {
        let (is_missing, is_answer) =
            (error.is_missing(), matches!(error, ClientError::Server(..)));
        let is_discarded = matches!(error, ClientError::Server(1814, _));
        let error = ConnectorError::from(error);
        if !is_answer {
            return Err(error);
        }
        let before = self.state.tables().get(name).cloned();
        self.catch_up().await?;
        if before.is_some() && !self.state.tables().contains_key(name) {
            // The table was dropped, which ended this job.
            return Ok(());
        }
        let start = crate::position::Start::File(self.at.clone(), None);
        let current = self.resolve(name, &start).await?;
        let is_same = before.as_ref().and_then(Known::definition)
            == current.as_ref().and_then(Known::definition);
        if current.is_some() && !is_same {
            self.state.set_table(name, current);
            self.maps.clear();
        }
        let job = self.state.job(name).cloned().unwrap_or_default();
        // The import of a tablespace causes the next snapshot.
        let is_gone = is_discarded
            || is_missing
                && matches!(
                    catalog::definition(self.session().await?, name).await?,
                    catalog::DictionaryLookup::Missing | catalog::DictionaryLookup::Sequence
                );
        if !is_gone
            && (!is_same || error.retry == Retry::Backoff || self.reading(name).failures < 2)
        {
            self.retry_later(name);
        } else if is_gone || job.request.is_some() {
            tracing::warn!(code = error.code, "the snapshot of {name} failed: {}", error.what);
            self.end_job(name, "failed", Some(error.what), &self.position());
        } else {
            return Err(ConnectorError {
                what: format!("the snapshot of {name} failed: {}", error.what),
                ..error
            });
        }
        self.checkpoint().await.map(drop)
    }

    /// Starts collecting the table's streamed changes, and waits until queries see all earlier
    /// changes.
    async fn open_window(&mut self, name: &TableName, layout: &Layout) -> Result<()> {
        let (location, seen) = (self.at.clone(), self.seen.clone());
        self.window = Some(Window::new(name, &layout.definition));
        for pause in (0..).map(|attempt: u32| Duration::from_millis(1 << attempt.min(9))) {
            let later = self.window.as_ref().map_or(0, |window| window.transactions);
            if is_visible(self.session().await?, (&location, &seen), later).await? {
                break;
            }
            if pause >= Duration::from_millis(512) {
                self.warn(("a snapshot waits, or has waited, for a commit that is logged and not visible, as when a semi-synchronous replica is missing").to_owned());
            }
            let until = Instant::now() + pause;
            while Instant::now() < until {
                self.step(pause).await?;
            }
        }
        Ok(())
    }

    /// Delivers the next chunk. Returns false if it must be read again.
    async fn read_chunk(
        &mut self,
        name: &TableName,
        layout: &Arc<Layout>,
        mut job: Job,
        order: Order,
    ) -> Result<bool, ClientError> {
        let definition = &layout.definition;
        let is_exact = job.reach != Reach::All && order == Order::Known && job.condition.is_none();
        if !is_exact && job.began.is_none() {
            // Inserts will be left to the stream, so the mark that voids earlier rows must precede them.
            let batch = self.begin_batch(name, layout, Reach::All).await?;
            self.end_step(batch, false)?;
            job = self.state.job(name).cloned().unwrap_or_default();
        }
        self.open_window(name, layout).await?;
        let limit = self.reading(name).limit.min(self.settings.chunk_rows);
        let columns = describe(&self.settings, name, definition)?;
        let sql = select(
            (name, definition),
            &columns,
            job.condition.as_deref(),
            Some((job.frontier.as_deref(), limit)),
        );
        let (rows, bytes, is_last) = fetch(self.session().await?, layout, &sql, limit).await?;
        self.reading(name).limit =
            (MAX_CHUNK_BYTES / 2 / (bytes / rows.len().max(1)).max(1)).max(1);
        let last_key = |rows: &[OwnedRow]| rows.last().and_then(|row| key_of(layout, row));
        let mut frontier = last_key(&rows);
        if frontier.is_none() && !is_last || frontier == job.frontier && frontier.is_some() {
            return Err(ClientError::Server(
                0,
                "a key cannot be decoded, or does not sort as it compares".to_owned(),
            ));
        }
        self.catch_up().await?;
        let window = self
            .window
            .take()
            .filter(|window| !window.is_void && self.state.job(name) == Some(&job));
        let Some(window) = window else { return Ok(false) };
        let rows = {
            let [after, last] = [&job.frontier, &frontier]
                .map(|key| key.as_deref().map(|it| sort_key(definition, it)));
            let in_range = |key: &[String]| {
                let key = Some(sort_key(definition, key));
                key > after && (is_last || key <= last)
            };
            window.apply(layout, rows, is_exact.then_some(&in_range))
        };
        if is_exact {
            frontier = last_key(&rows).or(job.frontier.clone());
        }
        let reach = match (&job.reach, &frontier) {
            _ if is_last || !is_exact => Reach::All,
            (Reach::UpTo(old), Some(new))
                if sort_key(definition, old) > sort_key(definition, new) =>
            {
                job.reach.clone()
            }
            (_, Some(new)) => Reach::UpTo(new.clone()),
            (_, None) => return Ok(false),
        };
        let is_final = is_last && !rows.is_empty() && job.is_first && self.is_final(name).await?;
        let mut batch = Batch { is_final, ..self.begin_batch(name, layout, reach).await? };
        for (row, left) in rows.iter().zip((0..rows.len()).rev()) {
            // A restart finds the rows of a chunk only on a trail, so a log transaction ends with the chunk.
            self.snapshot_row(&mut batch, row, is_last && left == 0, false).await?;
        }
        batch.job.frontier = frontier;
        self.end_step(batch, is_last)?;
        Ok(true)
    }

    /// Delivers a table without an ordered key, read in one transaction. That needs an exact log
    /// position, which MySQL gives only if the table is briefly unchanged. Returns false if the
    /// table changed and must be read again.
    async fn read_whole(
        &mut self,
        name: &TableName,
        layout: &Arc<Layout>,
        job: Job,
    ) -> Result<bool, ClientError> {
        let (mut reader, mut lock) = (self.source.reader().await?, None);
        self.open_window(name, layout).await?;
        if self.source.flavor == Flavor::MySql
            && self.reading(name).failures >= ATTEMPTS_WITHOUT_LOCK
        {
            lock = self.lock(name).await?;
        }
        reader.query("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
        let (point, is_exact) = match self.source.flavor {
            Flavor::MariaDb => (snapshot_location(&mut reader).await?, true),
            Flavor::MySql => (log_end(&mut reader).await?, lock.is_some()),
        };
        drop(lock);
        // From here on DDL waits, so the definition cannot change.
        reader.query(&format!("SELECT 1 FROM {} LIMIT 1", name.sql())).await?;
        self.run_to(&point).await?;
        let is_valid =
            self.window.take().is_some_and(|it| it.is_quiet() || is_exact && !it.is_void);
        if !is_valid || self.state.job(name) != Some(&job) {
            return Ok(false);
        }
        let columns = describe(&self.settings, name, &layout.definition)?;
        reader
            .start(&select((name, &layout.definition), &columns, job.condition.as_deref(), None))
            .await?;
        self.state.change_job(name, Job::restart);
        let mut next = reader.next_row().await?;
        let is_final = next.is_some() && job.is_first && self.is_final(name).await?;
        let mut batch = Batch { is_final, ..self.begin_batch(name, layout, Reach::All).await? };
        while let Some(row) = next {
            // Rows are written, so a failure must restart the task.
            next = reader.next_row().await.map_err(ConnectorError::from)?;
            self.snapshot_row(&mut batch, &selected_row(layout, &row)?, next.is_none(), true)
                .await?;
        }
        self.end_step(batch, true)?;
        Ok(true)
    }

    /// Returns true if the other tables of the first snapshot are empty, so that this one has its last row.
    async fn is_final(&mut self, name: &TableName) -> Result<bool> {
        let mut after = name.clone();
        loop {
            let is_later = |it: &&TableName| {
                **it > after && self.state.job(it).is_some_and(|job| job.is_first)
            };
            let Some(other) = self.state.waiting().find(is_later).cloned() else { return Ok(true) };
            let sql = format!(
                "SELECT 1 FROM {} WHERE ({}) LIMIT 1",
                other.sql(),
                self.settings.snapshot_condition(&other).as_deref().unwrap_or("TRUE")
            );
            if self.session().await?.optional(&sql).await?.is_some_and(|rows| !rows.is_empty()) {
                return Ok(false);
            }
            after = other;
        }
    }

    /// Takes a read lock on the table, waiting up to a second for its writers. Writers do not queue
    /// behind this request. Returns the connection that holds the lock, or `None` if the lock was
    /// not granted.
    async fn lock(&mut self, name: &TableName) -> Result<Option<Connection>> {
        let mut lock = self.source.connect().await?;
        lock.query("SET lock_wait_timeout = 1").await?;
        match lock.query(&format!("LOCK TABLES {} READ", name.sql())).await {
            Ok(_) => return Ok(Some(lock)),
            Err(error) if error.is_denied() => {
                let what = format!(
                    "{name} has no usable key and changes all the time, so its snapshot needs a brief lock"
                );
                let error = preflight::denied(
                    &mut lock,
                    what,
                    [format!("LOCK TABLES ON {}.*", quoted(&name.database))],
                )
                .await?;
                self.warn(format!("{}: {}; {}", error.code, error.what, error.remedy));
            }
            Err(_) => {}
        }
        Ok(None)
    }

    /// Begins a snapshot step: stores the intent to write its records, and writes the table's begin
    /// mark if this is the first step.
    async fn begin_batch(
        &mut self,
        name: &TableName,
        layout: &Arc<Layout>,
        reach: Reach,
    ) -> Result<Batch> {
        self.open_batch(
            |engine, point| engine.output.table(name, layout, (point, 0), engine.position()),
            name,
            reach,
        )
        .await
    }

    async fn open_batch(
        &mut self,
        table: impl FnOnce(&mut Self, &str) -> Result<Table>,
        name: &TableName,
        reach: Reach,
    ) -> Result<Batch> {
        let (point, generation) = (self.next_point(), self.output.generation());
        let table = table(self, &point)?;
        self.state.change_job(name, |job| {
            job.intent = Some(Intent {
                point: point.clone(),
                generation,
                reach: std::mem::replace(&mut job.reach, reach),
            });
        });
        self.checkpoint().await?;
        let job = self.state.job(name).cloned().unwrap_or_default();
        let mut batch = Batch {
            table,
            point,
            index: 0,
            time_us: now_us(),
            position: self.position(),
            job,
            is_final: false,
        };
        if batch.job.began.is_none() {
            // The sweep would take keys from before this reading for vanished.
            if !batch.job.is_first || batch.job.is_repeat {
                self.reading(name).delivered.clear();
            }
            batch.job.began = Some((batch.point.clone(), generation));
            self.mark(&mut batch, true)?;
        }
        Ok(batch)
    }

    /// Returns a position that sorts after the last transaction and before the next.
    fn next_point(&mut self) -> String {
        self.state.header_mut().steps += 1;
        format!("{}s{:08}", self.at.sortable(), self.state.header().steps)
    }

    fn end_step(&mut self, mut batch: Batch, is_last: bool) -> Result<()> {
        if is_last {
            self.mark(&mut batch, false)?;
        }
        let Batch { table: Table { name, layout, .. }, job, position, .. } = batch;
        let (removal, has_key) = (job.removal(&self.settings), !layout.definition.key.is_empty());
        let sweeps = removal == Removal::Tombstones && has_key;
        let was_delivered = !job.is_first || job.is_returning;
        if is_last && !has_key && was_delivered && self.settings.skipped.delete {
            self.warn(repeated_rows(&name));
        }
        self.state
            .change_job(&name, |stored| *stored = Job { intent: None, is_read: is_last, ..job });
        if is_last && !sweeps {
            self.end_job(&name, "completed", None, &position);
        }
        self.write_state(&position);
        Ok(())
    }

    /// Writes a snapshot's begin or end mark, which tells a trail's consumers that the snapshot
    /// contains all rows (rule R2).
    fn mark(&mut self, batch: &mut Batch, is_begin: bool) -> Result<()> {
        if batch.job.removal(&self.settings) != Removal::Marks {
            return Ok(());
        }
        let point = batch.job.began.as_ref().map(|it| it.0.clone()).unwrap_or_default();
        let op = if is_begin { Op::SnapshotBegin(&point) } else { Op::SnapshotEnd(&point) };
        let mark = if batch.job.is_first { SnapshotMark::True } else { SnapshotMark::Incremental };
        self.snapshot_record(batch, op, mark, false)?;
        batch.index += 1;
        Ok(())
    }

    async fn snapshot_row(
        &mut self,
        batch: &mut Batch,
        row: &[Field<'_>],
        is_last: bool,
        is_boundary: bool,
    ) -> Result<()> {
        let mark = match batch.job.rows {
            _ if !batch.job.is_first => SnapshotMark::Incremental,
            _ if is_last && batch.is_final => SnapshotMark::Last,
            _ if is_last => SnapshotMark::LastOfTable,
            0 if self.state.snapshots().values().all(|it| it.last.is_none()) => SnapshotMark::First,
            0 => SnapshotMark::FirstOfTable,
            _ => SnapshotMark::True,
        };
        let image = batch.table.image(row, Cell::Unavailable);
        let delivered =
            self.reading.as_mut().map(|it| &mut it.delivered).filter(|it| !it.is_empty());
        if !delivered.is_some_and(|keys| {
            self.output.key(&batch.table, image).is_some_and(|key| keys.remove(&key))
        }) {
            self.snapshot_record(batch, Op::Read(image), mark, is_boundary)?;
        }
        (batch.index, batch.job.rows) = (batch.index + 1, batch.job.rows + 1);
        if self.output.bytes >= BATCH_BYTES {
            self.send_first(self.output.records.len(), None).await?;
            self.report_rows(&batch.table.name, batch.job.rows);
        }
        Ok(())
    }

    fn snapshot_record(
        &mut self,
        batch: &Batch,
        op: Op<'_, Image<'_>>,
        mark: SnapshotMark,
        is_boundary: bool,
    ) -> Result<()> {
        let origin = Origin {
            position: &batch.point,
            index: batch.index,
            time_us: batch.time_us,
            snapshot: Some(mark),
            ..Origin::default()
        };
        let (source, from) = (
            SourceBlock { file: &self.at.file, pos: self.at.offset, ..SourceBlock::default() },
            self.output.records.len(),
        );
        self.output
            .change((&batch.table, op), (origin, source), |_| Arc::clone(&batch.position))?;
        self.output.records[from..].iter_mut().for_each(|record| record.boundary = is_boundary);
        Ok(())
    }

    /// Writes a tombstone for each key in the table's topic that the snapshot did not deliver (rule R7).
    async fn sweep(&mut self, name: &TableName, job: Job) -> Result<()> {
        if job.removal(&self.settings) != Removal::Tombstones {
            // The settings changed after the rows were read.
            self.end_job(name, "completed", None, &self.position());
            return self.checkpoint().await.map(drop);
        }
        // Delivered keys are recognised by their generation and position.
        let Some(began) = job.began.clone().filter(|it| it.1 == self.output.generation()) else {
            self.state.change_job(name, Job::restart);
            return Ok(());
        };
        let (point, table) = (self.next_point(), self.output.without_columns(name)?);
        self.checkpoint().await?.await.map_err(|_| connection("the task was stopped"))?;
        let (sender, mut found) = tokio::sync::mpsc::channel(4);
        let search = vanished::Search::new(&table.schema, &self.output.topics, began);
        let _search = Background::spawn(search.run(Arc::clone(&self.store), sender));
        let mut batch = Batch {
            table,
            point,
            index: 0,
            time_us: now_us(),
            position: self.position(),
            job,
            is_final: false,
        };
        while let Some(keys) = found
            .recv()
            .await
            .unwrap_or_else(|| Err(connection("the search for vanished keys ended early")))?
        {
            for (partition, key) in keys {
                self.snapshot_record(&batch, Op::Truncate, SnapshotMark::Incremental, true)?;
                batch.index += 1;
                if let Some(record) = self.output.records.last_mut() {
                    (record.partition, record.key, record.value, record.values) =
                        (Some(partition), Some(key), None, None);
                    record.headers.push((TABLE_HEADER, name.to_string().into()));
                    // A tombstone is the second part of a delete.
                    record.hw.iter_mut().for_each(|hw| hw.part = 1);
                }
            }
            self.flush().await?;
        }
        self.end_job(name, "completed", None, &batch.position);
        self.checkpoint().await.map(drop)
    }
}

/// Returns the rows of a chunk, their size, and whether no row follows them.
async fn fetch(
    session: &mut Connection,
    layout: &Layout,
    sql: &str,
    limit: usize,
) -> Result<(Vec<OwnedRow>, usize, bool), ClientError> {
    let (mut rows, mut bytes, mut count) = (Vec::new(), 0, 0);
    session.start(sql).await?;
    while let Some(row) = session.next_row().await? {
        count += 1;
        if bytes < MAX_CHUNK_BYTES {
            let row = selected_row(layout, &row)?;
            bytes += row.iter().map(Field::size).sum::<usize>();
            rows.push(row);
        }
    }
    let is_last = count < limit && count == rows.len();
    Ok((rows, bytes, is_last))
}
