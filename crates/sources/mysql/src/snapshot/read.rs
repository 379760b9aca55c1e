//! Queries a table, and orders its rows among the changes in the binary log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_cdc::SnapshotMark;
use highwater_cdc::source::warning_code;
use highwater_connector::{ConnectorError, advice};
use highwater_database::Engine;
use highwater_database::mysql::{ClientError, Connection, Flavor};

use super::Step;
use super::batch::Batch;
use super::boundary::Boundary;
use super::chunk::{Fetched, FetchedRow, is_exact};
use super::query::{select, select_keys, selected_row};
use super::readers::ChunkQuery;
use crate::catalog::{is_locked, is_visible, log_end, snapshot_location, with_brief_wait};
use crate::changes::{OwnedRow, Window};
use crate::error::Result;
use crate::name::TableName;
use crate::preflight;
use crate::schema::Layout;
use crate::source::MySqlSource;
use crate::tracking::{Job, Reach, Tracker, restart};

/// The category of the warning raised when a snapshot needs a table lock and the user lacks the
/// privilege to take it.
pub(super) const LOCK_WARNING: &str = "lock";

/// The maximum polling interval while a snapshot waits for a logged commit to become visible to
/// queries.
const LONGEST_PAUSE: Duration = Duration::from_millis(512);

impl Step<'_> {
    /// Reads and delivers the table's next snapshot chunk. Returns false if the chunk must be read
    /// again.
    pub(super) async fn read_chunk(
        &mut self,
        layout: &Arc<Layout>,
        mut job: Job,
    ) -> Result<bool, ClientError> {
        let name = self.name;
        let definition = &layout.definition;
        if !is_exact(&job, definition) && job.cursor.began.is_none() {
            // Inserts will be delivered as changes, so the mark that voids earlier rows must precede them.
            self.begin_batch(layout, Reach::All).await?.end(&mut self.source.cx, false)?;
            job = self.source.cx.jobs.job(name).cloned().unwrap_or_default();
        }

        let after = Boundary::stored(&job.cursor);
        let connections = self.source.cx.settings.snapshot_threads;
        let fetched = self.fetch::<OwnedRow>(layout, &job, after, connections).await?;
        let has_cascades =
            self.source.log.window.as_ref().is_some_and(|window| window.has_cascades);
        let chunk = self.close_window(&job).and_then(|window| fetched.merge(window, layout, &job));
        let Some(chunk) = chunk else { return Ok(false) };
        if has_cascades && !self.has_same_parents(layout, &job, &chunk.rows).await? {
            return Ok(false);
        }

        let last = match chunk.is_last && !chunk.rows.is_empty() {
            true => Some(self.last_mark(&job).await?),
            false => None,
        };
        let mut batch = self.begin_batch(layout, chunk.reach).await?;
        let cx = &mut self.source.cx;
        for (row, remaining) in chunk.rows.iter().zip((0..chunk.rows.len()).rev()) {
            batch.row(cx, layout, row, last.filter(|_| remaining == 0)).await?;
        }

        batch.job.cursor.frontier = chunk.frontier;
        batch.job.cursor.frontier_bytes = chunk.frontier_bytes;
        batch.end(cx, chunk.is_last)?;
        Ok(true)
    }

    /// Opens a window, queries the chunks after the key `after`, and reads the log to its end.
    pub(super) async fn fetch<R: FetchedRow>(
        &mut self,
        layout: &Arc<Layout>,
        job: &Job,
        after: Option<Boundary>,
        connections: usize,
    ) -> Result<Fetched<R>, ClientError> {
        self.open_window(layout).await?;

        let MySqlSource { cx, schedule, tracker, readers, .. } = &mut *self.source;
        let name = self.name;
        let definition = &layout.definition;
        let condition = job.condition.as_deref();
        let query = ChunkQuery {
            layout: Arc::clone(layout),
            rows: select(name, definition, &Tracker::newest_shape(cx, name, definition), condition),
            keys: select_keys(name, definition, condition),
            limit: schedule.select(name).limit.min(cx.shared().chunk_rows),
            connections,
        };
        let fetched = readers.fetch::<R>(&mut tracker.catalog, query, after.clone()).await?;
        schedule.select(name).limit = fetched.next_limit();
        if !fetched.advances(after.as_ref()) {
            let why = "a key cannot be decoded, or does not sort as it compares";
            return Err(ClientError::Server(0, why.to_owned()));
        }

        self.source.catch_up().await?;
        Ok(fetched)
    }

    /// Snapshots a table in a single query, because its key does not allow reading in chunks.
    /// Returns false if the table changed and must be read again.
    pub(super) async fn read_whole(
        &mut self,
        layout: &Layout,
        job: &Job,
    ) -> Result<bool, ClientError> {
        let Some(mut reader) = self.start_whole(layout, job).await? else { return Ok(false) };

        self.source.cx.jobs.change_job(self.name, restart);
        let mut next = reader.next_row().await?;
        let last = if next.is_some() { Some(self.last_mark(job).await?) } else { None };
        let mut batch = self.begin_batch(layout, Reach::All).await?;
        batch.may_split = true;
        let cx = &mut self.source.cx;
        while let Some(row) = next {
            // Some rows are already written, so the conversion makes a failure restart the task, not the query.
            next = reader.next_row().await.map_err(ConnectorError::from)?;
            batch
                .row(cx, layout, &selected_row(layout, &row)?, last.filter(|_| next.is_none()))
                .await?;
        }
        batch.end(cx, true)?;
        Ok(true)
    }

    /// Starts the query for all rows of a table, and reads the log up to the query's position.
    /// Returns `None` if the table changed and must be read again.
    ///
    /// The read needs an exact binlog position. On MySQL, that position is known only if the table
    /// is briefly unchanged.
    pub(super) async fn start_whole(
        &mut self,
        layout: &Layout,
        job: &Job,
    ) -> Result<Option<Connection>, ClientError> {
        let name = self.name;
        let definition = &layout.definition;
        let mut reader = self.source.tracker.catalog.endpoint.reader().await?;
        let mut lock = None;
        self.open_window(layout).await?;
        if reader.flavor == Flavor::MySql && self.source.schedule.select(name).needs_lock() {
            lock = self.lock().await?;
        }

        reader.query("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
        let (point, is_exact) = match reader.flavor {
            Flavor::MariaDb => (snapshot_location(&mut reader).await?, true),
            Flavor::MySql => (log_end(&mut reader).await?, lock.is_some()),
        };
        drop(lock);
        // From here on DDL waits, so the definition cannot change.
        let flavor = reader.flavor;
        reader
            .query(&with_brief_wait(flavor, &format!("SELECT 1 FROM {} LIMIT 1", name.sql())))
            .await?;
        self.source.run_to(&point).await?;
        if !self.close_window(job).is_some_and(|window| is_exact || window.is_quiet()) {
            return Ok(None);
        }

        let shape = Tracker::newest_shape(&self.source.cx, name, definition);
        let sql = select(name, definition, &shape, job.condition.as_deref());
        reader.start(&with_brief_wait(flavor, &sql)).await?;
        Ok(Some(reader))
    }

    async fn begin_batch(&mut self, layout: &Layout, reach: Reach) -> Result<Batch> {
        let MySqlSource { cx, tracker, log, .. } = &mut *self.source;
        let table = tracker.table_at(cx, &log.progress.at, self.name, &layout.definition)?.table;
        Batch::begin(cx, &log.progress.at, table, reach).await
    }

    /// Starts collecting the table's streamed changes, and waits until queries see all earlier
    /// changes.
    async fn open_window(&mut self, layout: &Layout) -> Result<()> {
        self.source.log.window = Some(Window::new(self.name, &layout.definition));
        self.source.tracker.undisturbed = Some(self.name.clone());
        self.source.await_visibility().await
    }

    /// Stops buffering the table's binlog changes, and returns the buffer. Returns `None` if the
    /// buffer is incomplete, or if the snapshot job changed in the meantime.
    pub(super) fn close_window(&mut self, job: &Job) -> Option<Window> {
        let MySqlSource { cx, tracker, log, .. } = &mut *self.source;
        // A merged or delivered change is noted in the job, and does not void the read.
        let mut stored = cx.jobs.job(self.name).cloned();
        if let Some(stored) = &mut stored {
            stored.cursor.has_merged = job.cursor.has_merged;
            stored.cursor.direct = job.cursor.direct;
        }
        let is_intact = tracker.undisturbed.take().is_some() && stored.as_ref() == Some(job);
        log.window.take().filter(|window| is_intact && !window.is_void)
    }

    /// Chooses the marker for the table's final snapshot row. In the initial snapshot, it is `Last`
    /// if no remaining table has rows, and `LastOfTable` otherwise. Later snapshots use
    /// `Incremental`.
    async fn last_mark(&mut self, job: &Job) -> Result<SnapshotMark> {
        if !job.is_first {
            return Ok(SnapshotMark::Incremental);
        }

        let has_more = self.source.may_have_other_first_rows(&[self.name]).await?;
        Ok(if has_more { SnapshotMark::LastOfTable } else { SnapshotMark::Last })
    }

    /// Takes a read lock on the table, waiting up to a second for its writers. Writers do not queue
    /// behind this request. Returns the connection that holds the lock, or `None` if the lock was
    /// not granted.
    async fn lock(&mut self) -> Result<Option<Connection>> {
        let mut lock = self.source.tracker.catalog.endpoint.connect().await?;
        let name = self.name;
        lock.query("SET lock_wait_timeout = 1").await?;
        match lock.query(&format!("LOCK TABLES {} READ", name.sql())).await {
            Ok(_) => return Ok(Some(lock)),
            Err(error) if error.is_denied() => {
                let what = format!(
                    "{name} has no usable key and changes all the time, so its snapshot needs a brief lock"
                );
                let grant = format!("LOCK TABLES ON {}.*", Engine::MySql.quoted(&name.database));
                let error = preflight::denied(&mut lock, what, [grant]).await?;
                let text = advice!("{}: {}; {}", error.code, error.what, error.remedy);
                self.source.cx.warnings.warn(LOCK_WARNING, error.code, name, text);
            }
            Err(_) => {}
        }
        Ok(None)
    }
}

impl MySqlSource {
    /// Waits until queries see every transaction that has been read so far. Reads the log meanwhile.
    pub(super) async fn await_visibility(&mut self) -> Result<()> {
        const WARNING: &str = "invisible commit";
        let location = self.log.progress.at.clone();
        let seen = self.log.progress.seen.clone();
        let transactions = self.log.transactions;
        let mut pause = Duration::from_millis(1);
        loop {
            let later = self.log.transactions - transactions;
            if is_visible(self.tracker.catalog.session().await?, &location, &seen, later).await? {
                self.cx.warnings.clear(WARNING, "");
                return Ok(());
            }
            if pause == LONGEST_PAUSE {
                let text = "a snapshot waits for a commit that is logged and not visible, as when a \
                            semi-synchronous replica is missing";
                self.cx.warnings.warn(WARNING, warning_code::TABLE_WAITING, "", text.to_owned());
            }
            let until = Instant::now() + pause;
            while Instant::now() < until {
                self.read_and_tick(pause).await?;
            }
            pause = LONGEST_PAUSE.min(2 * pause);
        }
    }

    /// Returns true if a table of the initial snapshot that is not in `read` may have rows.
    pub(super) async fn may_have_other_first_rows(&mut self, read: &[&TableName]) -> Result<bool> {
        let Self { cx, tracker, .. } = self;
        // Test the other tables in turn, until one may have rows.
        for empty_tables in 0.. {
            let other = cx
                .jobs
                .waiting()
                .filter(|(name, job)| job.is_first && !read.contains(name))
                .nth(empty_tables);
            let Some((name, job)) = other else { break };

            let condition = job.condition.as_deref().unwrap_or("TRUE");
            let sql = format!("SELECT 1 FROM {} WHERE ({condition}) LIMIT 1", name.sql());
            let session = tracker.catalog.session().await?;
            let may_have_rows = match session.optional(&with_brief_wait(session.flavor, &sql)).await
            {
                Err(error) if is_locked(&error) => true,
                rows => rows?.is_some_and(|rows| !rows.is_empty()),
            };
            if may_have_rows {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
