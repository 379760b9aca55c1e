//! Runs incremental snapshots, one table at a time, while changes continue to be streamed.
//!
//! A snapshot job runs in steps. Each step writes its records between two streamed transactions,
//! and ends by storing an offset. The first step writes the `SNAPSHOT_BEGIN` marker, each further
//! step writes one chunk of rows, and the last step writes `SNAPSHOT_END`. A table without a
//! sortable key is read in a single step, during which streaming pauses.
//!
//! For the design, see ADR 20 in `docs/adr`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use highwater_cdc::SnapshotMark;
use highwater_cdc::repair::Repair;
use highwater_cdc::schema::MERGED_HEADER;
use highwater_cdc::source::{Cleanup, Ending, TableRead, after_last_row, before_first_row};
use highwater_cdc::task::inserted::InsertedRows;
use highwater_cdc::task::vanished::{Search, Vanished};
use highwater_connector::{ConnectorError, Fact, Generation, Retry, SourceItem, TaskStore};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::changes::ChangeLog;
use super::chunk::{self, Chunk, ChunkEnd, ChunkQuery, Rows, altered_reason, is_newly_attached};
use super::readers::{self, Batch};
use super::{Background, copy_text, recovery};
use crate::catalog::Catalog;
use crate::catalog::server::QueryPoint;
use crate::error::{code, connection};
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::output::delivery::{Delivery, SnapshotStamp};
use crate::output::describe::SchemaMoment;
use crate::output::now_us;
use crate::output::row::Image;
use crate::preflight::retained_wal::grouped;
use crate::schema::table_schema::Table;
use crate::settings::Settings;
use crate::tracking::Tracker;
use crate::tracking::job::{Job, Scope, identity, read_reason, restart};

/// The pause before retrying a chunk whose query could not yet see a committed transaction.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The pause between two checks whether the sinks are ready for the next chunk.
const PACING_PAUSE: Duration = Duration::from_millis(25);

/// The pause before a chunk is read again after an error.
const ERROR_PAUSE: Duration = Duration::from_secs(2);

/// The time that a snapshot job waits for a catalog check to find its table. After this time, the
/// job fails.
const TABLE_WAIT: Duration = Duration::from_secs(60);

/// The state of the streaming phase that one step of an incremental snapshot needs to read and
/// modify.
pub(crate) struct StepContext<'a> {
    pub(crate) delivery: &'a mut Delivery,
    pub(crate) changes: &'a mut ChangeLog,
    pub(crate) store: &'a Arc<dyn TaskStore>,
    /// The current position of the replication stream. All transactions that committed before it
    /// have been delivered, and no later ones.
    pub(crate) passed: Lsn,
    pub(crate) items: &'a mut Vec<SourceItem>,
}

enum JobStep {
    /// The job is pausing. It reads its next chunk at this time.
    Pausing(Instant),
    /// A chunk's query is running.
    Reading(Background<Result<Chunk, ConnectorError>>),
    /// The chunk is read, and waits for the stream to reach its position.
    Due(Box<Chunk>),
    /// A new table's chunk is due. The next step searches the trail for the table's inserts.
    Searching(Box<Chunk>),
    /// A table without a sortable key is being read in one query.
    Copying(Box<(Table, SnapshotStamp)>, mpsc::Receiver<Batch>, Background<()>),
    /// All rows are delivered. The next step scans the table's topic for keys that no longer exist
    /// in the table.
    Sweep(Box<Table>, (Lsn, Generation)),
    /// Tombstones are being written for the keys that the scan finds.
    Deleting(Box<Table>, mpsc::Receiver<Vanished>, Background<()>),
}

/// The snapshot job that is running.
struct ActiveJob {
    name: TableName,
    /// A copy of the running job without its progress. If it differs from the stored job, the job
    /// was cancelled or replaced.
    identity: Job,
    /// The request, if the job is for one destination.
    repair: Option<Repair>,
    step: JobStep,
    started: Instant,
    /// Whether the table has no key that an index can sort, so that it cannot be read in chunks.
    is_unordered: bool,
    /// Whether the job has checked that its queries can see every transaction that was streamed
    /// before the job began.
    ///
    /// A streamed commit can still be invisible to queries while it waits for a synchronous
    /// standby.
    is_verified: bool,
    /// The ids of the transactions that must end before the job begins.
    ///
    /// They may have written rows before the table was added to the publication. The stream never
    /// sends those rows, so the snapshot must be able to see them.
    blockers: Option<Vec<u32>>,
    chunk_rows: usize,
    /// The number of rows copied so far from a table that is read in a single query.
    copied: u64,
    /// The transaction snapshot and WAL position at which the previous chunk was read.
    previous: Option<QueryPoint>,
    /// The reason that the snapshot job is not making progress, if any.
    obstacle: Option<String>,
    /// Whether the job needs a catalog check that has not been requested yet.
    wants_survey: bool,
    /// The rows of a new table that need no late insert.
    inserted: Option<InsertedRows>,
}

/// Runs the queued incremental snapshot jobs, one at a time.
pub(crate) struct Incremental {
    settings: Arc<Settings>,
    active: Option<ActiveJob>,
    connection: Option<Catalog>,
    /// The LSN at which this task started streaming.
    started: Lsn,
}

/// Returns the configured SQL condition that filters the rows of an automatic snapshot job. Returns
/// `None` for a job that an operator or a signal requested.
fn condition<'a>(tracker: &'a Tracker, name: &TableName, job: &Job) -> Option<&'a str> {
    tracker.snapshot_condition(name).filter(|_| job.request.is_none())
}

/// Summarizes a snapshot job: whether it reads only some rows, whether the table was delivered
/// before, and whether it has a key.
///
/// The summary determines which markers or tombstones tell consumers to remove old rows.
fn table_read(delivery: &Delivery, name: &TableName, job: &Job, has_key: bool) -> TableRead {
    let is_per_table = delivery.output.is_per_table();
    TableRead {
        is_partial: !job.replaces()
            || is_per_table && condition(&delivery.tracker, name, job).is_some(),
        // Release 0.2.0 did not store the flag, and always wrote the first mark.
        is_repeat: is_per_table
            || !job.is_baseline() && job.cursor.is_repeat.unwrap_or(job.cursor.begun.is_none()),
        has_key,
    }
}

impl Incremental {
    pub(crate) const fn new(settings: Arc<Settings>, started: Lsn) -> Self {
        Self { settings, active: None, connection: None, started }
    }

    pub(crate) const fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Returns and clears the job's request for a catalog check. If its table was dropped or attached
    /// as a partition, only such a check ends the job.
    pub(crate) fn take_survey_request(&mut self) -> bool {
        self.active.as_mut().is_some_and(|active| std::mem::take(&mut active.wants_survey))
    }

    /// Returns the WAL position that the stream must reach before the chunk that was just read can
    /// be delivered. Returns `None` if no chunk is waiting.
    pub(crate) fn barrier(&self) -> Option<Lsn> {
        match &self.active.as_ref()?.step {
            JobStep::Due(chunk) => Some(chunk.point.barrier),
            _ => None,
        }
    }

    /// Returns true while streaming must pause for the snapshot: while a table is read in a single
    /// query, or while the table's topic is searched.
    pub(crate) fn holds_stream(&self) -> bool {
        self.active.as_ref().is_some_and(|active| match active.step {
            JobStep::Reading(_) => active.is_unordered,
            JobStep::Searching(_)
            | JobStep::Copying(..)
            | JobStep::Sweep(..)
            | JobStep::Deleting(..) => true,
            JobStep::Pausing(_) | JobStep::Due(_) => false,
        })
    }

    /// Abandons the current step of the snapshot job if the job is reading the table `name`. Called
    /// when a catalog check finds that the table has changed.
    pub(crate) fn reset(&mut self, name: &TableName) {
        self.active.take_if(|active| active.name == *name);
    }

    /// Discards the pending snapshot chunk of table `name`, if any, so that the chunk is read
    /// again.
    pub(crate) fn reread(&mut self, name: &TableName) {
        let is_pending = |active: &&mut ActiveJob| {
            matches!(active.step, JobStep::Reading(_) | JobStep::Due(_) | JobStep::Searching(_))
        };
        if let Some(active) = self.active.as_mut().filter(|it| it.name == *name).filter(is_pending)
        {
            active.step = JobStep::Pausing(Instant::now());
        }
    }

    /// Advances the current snapshot job by one step, without waiting for its background query.
    ///
    /// # Errors
    /// When a row cannot be delivered, or when the snapshot of a table that changed without row
    /// events fails.
    pub(crate) async fn step(
        &mut self,
        context: &mut StepContext<'_>,
    ) -> Result<(), ConnectorError> {
        let tracker = &context.delivery.tracker;
        if tracker.header().is_paused && !self.holds_stream() {
            (self.active, self.connection) = (None, None);
            context.changes.follow(None);
            return Ok(());
        }

        let current = self
            .active
            .take()
            .filter(|it| tracker.jobs.job(&it.name).map(identity).as_ref() == Some(&it.identity));
        let Some(mut active) = (match current {
            Some(active) => Some(active),
            None => self.activate(context).await?,
        }) else {
            self.connection = None;
            context.changes.follow(None);
            return Ok(());
        };

        let step = std::mem::replace(&mut active.step, JobStep::Pausing(Instant::now()));
        let first_item = context.items.len();
        active.step = match step {
            JobStep::Pausing(until) if Instant::now() < until => step,
            JobStep::Pausing(_)
                if !active.identity.is_baseline() && context.store.must_pace_snapshot().await =>
            {
                active.obstacle = Some("waiting for the sinks to apply earlier rows".to_owned());
                JobStep::Pausing(Instant::now() + PACING_PAUSE)
            }
            JobStep::Pausing(_) => self.start_read(&mut active, context)?,
            JobStep::Reading(mut read) => match (&mut read.0).now_or_never() {
                None => JobStep::Reading(read),
                Some(Ok(Ok(chunk))) => {
                    self.deliver_when_due(&mut active, Box::new(chunk), context)?
                }
                Some(Ok(Err(error))) => handle_error(&mut active, error, context)?,
                Some(Err(_)) => return Err(connection("a snapshot reader ended early")),
            },
            JobStep::Due(chunk) => self.deliver_when_due(&mut active, chunk, context)?,
            JobStep::Searching(chunk) => {
                if let Some(inserted) = &mut active.inserted {
                    let position = context.passed.sortable();
                    inserted.catch_up(&**context.store, &self.settings.prefix, &position).await?;
                }
                self.deliver_when_due(&mut active, chunk, context)?
            }
            JobStep::Copying(version, rows, work) => {
                self.continue_copy(&mut active, version, (rows, work), context)?
            }
            JobStep::Sweep(table, began) => {
                let (sender, keys) = mpsc::channel(4);
                let topics = &context.delivery.output.shared.topics;
                let search = Search::new(&table.schema, topics, began.0.sortable(), began.1);
                let work = Background::spawn(search.run(Arc::clone(context.store), sender));
                JobStep::Deleting(table, keys, work)
            }
            JobStep::Deleting(table, keys, work) => {
                write_tombstones(&active, table, (keys, work), context)?
            }
        };
        if let Some(repair) = &active.repair {
            for item in &mut context.items[first_item..] {
                if let SourceItem::Record(record) = item {
                    repair.address(record);
                }
            }
        }

        // An ended job must not be mistaken for an equal one that follows it.
        let job = context.delivery.tracker.jobs.job(&active.name);
        self.active = Some(active).filter(|it| job.map(identity).as_ref() == Some(&it.identity));
        Ok(())
    }

    /// Selects the snapshot job to run: the one already in progress, or else the first in the
    /// queue.
    async fn activate(
        &self,
        context: &mut StepContext<'_>,
    ) -> Result<Option<ActiveJob>, ConnectorError> {
        let delivery = &mut *context.delivery;
        let next = delivery.tracker.jobs.waiting().next();
        let Some((name, mut job)) = next.map(|(name, job)| (name.clone(), job.clone())) else {
            return Ok(None);
        };

        delivery.output.shared.delivered.clear();
        match job.cursor.begun.filter(|_| delivery.output.is_per_table()) {
            // The search for vanished keys distinguishes them from delivered keys by generation and
            // position.
            Some((_, generation))
                if generation != delivery.output.generation()
                    && job.cursor.scope != Scope::Repair =>
            {
                restart(&mut job);
                delivery.tracker.jobs.change_job(&name, restart);
                delivery.flush(context.items);
            }
            Some(_) if !job.cursor.is_read => {
                let topic = delivery.output.topic(&name)?;
                recovery::load_delivered(
                    delivery,
                    context.store.as_ref(),
                    &topic,
                    job.cursor.index,
                    self.started,
                )
                .await?;
            }
            _ => {}
        }

        context.changes.follow(Some(&name));
        Ok(Some(ActiveJob {
            name,
            identity: identity(&job),
            repair: Repair::of_job(&job),
            step: JobStep::Pausing(Instant::now()),
            started: Instant::now(),
            is_unordered: false,
            is_verified: false,
            blockers: None,
            chunk_rows: self.settings.chunk_rows,
            copied: 0,
            previous: None,
            obstacle: None,
            wants_survey: false,
            inserted: None,
        }))
    }

    /// Starts the query for the job's next chunk, or ends the job if nothing is left to read.
    fn start_read(
        &mut self,
        active: &mut ActiveJob,
        context: &mut StepContext<'_>,
    ) -> Result<JobStep, ConnectorError> {
        let tracker = &context.delivery.tracker;
        let job = tracker.jobs.job(&active.name).cloned().unwrap_or_default();
        let output = tracker
            .tables()
            .find(|(_, it)| it.name == active.name && it.is_output() && it.first_seen.is_none());
        let source = match job.cursor.scope {
            // A row to repair may have moved to any partition.
            Scope::Partition(oid) if !job.cursor.is_read => {
                tracker.table(oid).map(|state| (oid, state))
            }
            Scope::Empty => None,
            _ => output,
        };
        let is_read = job.cursor.is_read && job.cursor.repair.is_empty();
        let Some((output, source)) = output.zip(source).filter(|_| !is_read) else {
            return match job.cursor.scope {
                // The next survey finds a table that is new, or cancels the job of one that is gone.
                Scope::Whole | Scope::Where(_)
                    if !is_read && active.started.elapsed() < TABLE_WAIT =>
                {
                    Ok(JobStep::Pausing(Instant::now() + RETRY_PAUSE))
                }
                Scope::Whole | Scope::Where(_) if !is_read => {
                    let failure = format!("{} is not captured", active.name);
                    context.delivery.tracker.end_job(&active.name, Ending::Failed, Some(failure));
                    context.delivery.checkpoint(context.items);
                    Ok(JobStep::Pausing(Instant::now()))
                }
                _ => self.finish(active, &job, context),
            };
        };

        let query = ChunkQuery {
            output: super::target(tracker, output.0, output.1),
            source: super::target(tracker, source.0, source.1),
            condition: match &job.cursor.scope {
                Scope::Where(condition) => Some(condition.clone()),
                _ => condition(tracker, &active.name, &job)
                    .filter(|_| !job.cursor.is_read)
                    .map(str::to_owned),
            },
            rows: match () {
                () if active.is_unordered => Rows::All,
                () if job.cursor.is_read => Rows::Keys(job.cursor.repair),
                () if job.cursor.begun.is_none() => Rows::Probe,
                () => Rows::After(job.cursor.after, active.chunk_rows),
            },
            lists_writers: !active.is_verified,
            previous: active.previous.clone(),
        };
        let read = chunk::read(Arc::clone(&self.settings), self.connection.take(), query);
        Ok(JobStep::Reading(Background::spawn(read)))
    }

    /// Delivers a snapshot chunk if the stream has reached the WAL position at which the chunk was
    /// read. Otherwise the chunk keeps waiting.
    ///
    /// The chunk's rows are first updated with the changes that were streamed since the read. If
    /// that is not possible, the chunk is read again.
    fn deliver_when_due(
        &mut self,
        active: &mut ActiveJob,
        mut chunk: Box<Chunk>,
        context: &mut StepContext<'_>,
    ) -> Result<JobStep, ConnectorError> {
        let is_whole = chunk.query.rows == Rows::All;
        if !is_whole {
            self.connection = chunk.catalog.take().or(self.connection.take());
        }

        context.changes.forget_seen(&chunk.point.visibility);
        if context.passed < chunk.point.barrier {
            return Ok(JobStep::Due(chunk));
        }

        // Rows that are read again by key have had their turn.
        if active.identity.cursor.is_new_table && !matches!(chunk.query.rows, Rows::Keys(_)) {
            let search = || context.delivery.inserted_rows(&active.name, context.passed);
            if !active.inserted.get_or_insert_with(search).has_reached(&context.passed.sortable()) {
                // The search must not start before the log has everything that was written so far.
                context.delivery.checkpoint(context.items);
                return Ok(JobStep::Searching(chunk));
            }
        } else {
            active.inserted = None;
        }

        active.previous = Some(chunk.point.clone());
        if is_newly_attached(&chunk, &context.delivery.tracker) {
            active.wants_survey = true;
            return Ok(JobStep::Pausing(Instant::now() + ERROR_PAUSE));
        }

        active.obstacle = reread_reason(active, &chunk, context.changes)
            .or_else(|| altered_reason(&chunk, context.delivery));
        if active.obstacle.is_some() {
            return Ok(JobStep::Pausing(Instant::now() + RETRY_PAUSE));
        }
        if chunk.layout.order.is_none() && !is_whole {
            active.is_unordered = true;
            return Ok(JobStep::Pausing(Instant::now()));
        }

        let mark = if active.identity.repairs() && active.identity.request.is_none() {
            SnapshotMark::True
        } else {
            SnapshotMark::Incremental
        };
        let mut stamp = SnapshotStamp::new(context.passed, chunk.point.time_us, mark);
        if active.identity.cursor.is_repeat.is_none() && active.identity.cursor.begun.is_none() {
            let is_repeat =
                Some(context.delivery.output.shared.history.knows(&active.name.to_string()));
            context
                .delivery
                .tracker
                .jobs
                .change_job(&active.name, |job| job.cursor.is_repeat = is_repeat);
            active.identity.cursor.is_repeat = is_repeat;
        }

        let replaces = active.identity.repairs() && active.identity.cursor.begun.is_none();
        let table = describe(&chunk, &stamp, replaces, context)?;
        // Every consumer needs the schema change that the description may have written.
        if active.identity.is_baseline() {
            stamp.mark = SnapshotMark::Baseline;
        }

        match chunk.query.rows {
            Rows::Probe => begin(active, &table, &stamp, context)?,
            Rows::All => {
                begin(active, &table, &stamp, context)?;
                return Ok(start_copy(active, *chunk, (table, stamp), context));
            }
            _ => deliver(active, *chunk, &table, &stamp, context)?,
        }
        context.delivery.checkpoint(context.items);
        Ok(JobStep::Pausing(Instant::now()))
    }

    /// Delivers the next batch of a table that is read in one query.
    fn continue_copy(
        &self,
        active: &mut ActiveJob,
        version: Box<(Table, SnapshotStamp)>,
        (mut rows, work): (mpsc::Receiver<Batch>, Background<()>),
        context: &mut StepContext<'_>,
    ) -> Result<JobStep, ConnectorError> {
        let (table, stamp) = &*version;
        match rows.try_recv() {
            Err(mpsc::error::TryRecvError::Empty) => {}
            Err(_) => return Err(connection("a snapshot reader ended early")),
            Ok(Err(error)) => return handle_error(active, error, context),
            Ok(Ok(Some(lines))) => {
                for line in lines {
                    let row = copy_text::row(&line, table.schema.columns().len());
                    let inserted = active.inserted.as_mut();
                    context.delivery.row_or_insert(
                        table,
                        row.as_ref(),
                        stamp,
                        inserted,
                        context.items,
                    )?;
                    active.copied += 1;
                }
            }
            Ok(Ok(None)) => {
                let copied = std::mem::take(&mut active.copied);
                context.delivery.tracker.jobs.change_job(&active.name, |job| {
                    (job.cursor.is_read, job.rows) = (true, copied);
                    job.cursor.repair.clear();
                });
                context.delivery.checkpoint(context.items);
                active.is_unordered = false;
                return Ok(JobStep::Pausing(Instant::now()));
            }
        }
        Ok(JobStep::Copying(version, rows, work))
    }

    /// Ends a snapshot job, and tells consumers to remove rows that no longer exist. Called when
    /// all rows are delivered, or when the job's table is gone.
    fn finish(
        &self,
        active: &ActiveJob,
        job: &Job,
        context: &mut StepContext<'_>,
    ) -> Result<JobStep, ConnectorError> {
        let delivery = &mut *context.delivery;
        let mark = if job.is_baseline() { SnapshotMark::Baseline } else { SnapshotMark::True };
        let stamp = SnapshotStamp::new(context.passed, now_us(), mark);
        let description = delivery.newest(&active.name);
        let has_key =
            description.as_ref().is_some_and(|table| table.key_columns().next().is_some());
        let read = table_read(delivery, &active.name, job, has_key);
        let is_repeat =
            job.cursor.is_read && job.cursor.is_repeat == Some(true) && !job.is_baseline();
        if (TableRead { is_repeat, ..read }).repeats_rows(&self.settings) {
            delivery.warnings.raise_repeated_rows(&active.name);
        }
        if (TableRead { is_repeat, ..read }).keeps_vanished_rows(&self.settings) {
            delivery.warnings.raise_vanished_rows(&active.name);
        }

        let cleanup = after_last_row(&self.settings, read);
        // Emptying a name that a partitioned table has taken would remove its partitions' rows.
        let description = description.filter(|table| !delivery.describes_merged_root(table));
        let Some(description) = description.filter(|_| cleanup != Cleanup::Nothing) else {
            return Ok(complete(active, context));
        };

        let table = delivery.output.bare_table(&description)?;

        let id = description.identity.id.as_deref().filter(|_| job.cursor.scope == Scope::Empty);
        let holder = id.and_then(|id| delivery.output.shared.history.by_id(id));
        if let Some(holder) = holder.filter(|holder| holder.table == description.table) {
            delivery.tracker.note_emptied(&holder);
        }

        let reason = read_reason(job);
        if !job.cursor.is_read {
            let begin = before_first_row(&self.settings, read);
            delivery.clean_up(&table, begin, reason, &stamp, context.items)?;
        }

        delivery.clean_up(&table, cleanup, reason, &stamp, context.items)?;
        let has_merged = job.cursor.has_merged && job.rows > 0 && cleanup == Cleanup::EndMark;
        if let Some(SourceItem::Record(end)) = context.items.last_mut().filter(|_| has_merged) {
            end.headers.push((MERGED_HEADER, "1".into()));
        }
        if cleanup != Cleanup::Tombstones {
            return Ok(complete(active, context));
        }

        let began = job
            .cursor
            .begun
            .filter(|_| job.cursor.is_read)
            .unwrap_or((context.passed, delivery.output.generation()));
        // The search must not start before the log has everything that was written so far.
        context.delivery.checkpoint(context.items);
        Ok(JobStep::Sweep(Box::new(table), began))
    }

    /// Returns a phrase for the task's status, such as `snapshot of public.orders: 1,000 rows`.
    /// Returns `None` if no snapshot is running or paused.
    pub(crate) fn activity(&self, delivery: &Delivery) -> Option<String> {
        let Some(active) = &self.active else {
            return delivery
                .tracker
                .header()
                .is_paused
                .then(|| "a signal has paused snapshots".to_owned());
        };

        let rows = grouped(delivery.tracker.jobs.job(&active.name)?.rows + active.copied);
        let state = match (&active.obstacle, &active.step) {
            (_, JobStep::Deleting(..)) => ", changes wait while tombstones are written".to_owned(),
            (_, JobStep::Copying(..)) => {
                ", changes wait because the table has no sortable key".to_owned()
            }
            (Some(obstacle), _) => format!(", {obstacle}"),
            _ => String::new(),
        };
        Some(format!("snapshot of {}: {rows} rows{state}", active.name))
    }

    /// Returns the running snapshot job's progress as name-value pairs for the task's status.
    pub(crate) fn facts(&self, delivery: &Delivery) -> Vec<Fact> {
        let jobs = &delivery.tracker.jobs;
        let is_paused = jobs.is_paused && !jobs.is_idle() && !self.holds_stream();
        let mut facts = Vec::from_iter(is_paused.then(|| ("snapshot_paused", "true".to_owned())));
        if let Some(active) = &self.active {
            let rows = jobs.job(&active.name).map_or(0, |job| job.rows) + active.copied;
            facts.extend([
                ("snapshot_table", active.name.to_string()),
                ("snapshot_rows", rows.to_string()),
                ("snapshot_tables", jobs.waiting_count().to_string()),
            ]);
        }
        facts
    }
}

/// Starts a background `COPY` of a whole table, in the transaction that `chunk` left open. Used for
/// a table without a sortable key.
fn start_copy(
    active: &mut ActiveJob,
    chunk: Chunk,
    version: (Table, SnapshotStamp),
    context: &mut StepContext<'_>,
) -> JobStep {
    active.copied = 0;
    context.delivery.checkpoint(context.items);
    let (sender, rows) = mpsc::channel(4);
    let work = Background::spawn(async move {
        let Chunk { query, layout, catalog: Some(catalog), .. } = chunk else { return };
        let copy = async {
            let statement =
                catalog.prepare_copy(&query.source, &layout, &query.condition()).await?;
            readers::copy(&catalog, &query.source, statement, &sender).await
        };
        let _ = sender.send(copy.await.map(|()| None)).await;
    });
    JobStep::Copying(Box::new(version), rows, work)
}

/// Returns the reason that a snapshot chunk cannot be delivered and must be read again, or `None`
/// if it can be delivered.
fn reread_reason(active: &mut ActiveJob, chunk: &Chunk, changes: &mut ChangeLog) -> Option<String> {
    if changes.take_overflow() {
        active.is_verified = false;
        return Some("reading a chunk again after a large transaction".to_owned());
    }

    if active.identity.reason.is_some() && active.identity.cursor.begun.is_none() {
        let blockers = active.blockers.get_or_insert_with(|| chunk.writers.clone());
        blockers.retain(|xid| chunk.writers.contains(xid));
        if let Some(xid) = blockers.first() {
            return Some(format!(
                "waiting for transaction {xid}, which wrote to the table, to end"
            ));
        }
    }

    if let Some(xid) = changes.missed_writer(&chunk.writers, &chunk.point.visibility) {
        return Some(format!(
            "waiting for transaction {xid} to end or to reach a synchronous standby"
        ));
    }

    active.is_verified = true;
    let is_current = match chunk.query.rows {
        Rows::Probe => true,
        Rows::All => changes.is_empty(),
        _ => changes.fits(chunk.layout.columns.iter().map(|column| column.name.as_str())),
    };
    (!is_current).then(|| "reading again because the table changed during the read".to_owned())
}

/// Describes the chunk's table, and remembers the query's snapshot if that appended records.
fn describe(
    chunk: &Chunk,
    stamp: &SnapshotStamp,
    replaces: bool,
    context: &mut StepContext<'_>,
) -> Result<Table, ConnectorError> {
    let Chunk { query: ChunkQuery { output, .. }, layout, point, .. } = chunk;
    let from = context.items.len();
    let table = context.delivery.describe(output, layout, stamp, replaces, context.items)?;
    if context.items.len() > from {
        let moment = SchemaMoment::Query(point.visibility.clone());
        context.delivery.described.note(output.oid, layout.facts.root(output.oid), &moment);
    }
    Ok(table)
}

/// Appends the records that precede the job's first row, and records that the job has begun.
fn begin(
    active: &mut ActiveJob,
    table: &Table,
    stamp: &SnapshotStamp,
    context: &mut StepContext<'_>,
) -> Result<(), ConnectorError> {
    let has_key = table.schema.key_columns().next().is_some();
    let read = table_read(context.delivery, &active.name, &active.identity, has_key);
    let cleanup = before_first_row(&context.delivery.output.settings, read);
    let reason = read_reason(&active.identity);
    context.delivery.clean_up(table, cleanup, reason, stamp, context.items)?;
    if let Some(repair) = &active.repair {
        context.delivery.removals(table, repair, stamp, context.items)?;
    }

    let begun = Some((context.passed, context.delivery.output.generation()));
    let index = context.delivery.index;
    context
        .delivery
        .tracker
        .jobs
        .change_job(&active.name, |job| (job.cursor.begun, job.cursor.index) = (begun, index));
    // The mark makes consumers discard the earlier changes, so the next chunk must see all of them.
    context.changes.follow(Some(&active.name));
    (active.identity.cursor.begun, active.is_verified) = (begun, false);
    Ok(())
}

/// Applies the streamed changes to a chunk, delivers its rows, and advances the job's cursor.
fn deliver(
    active: &mut ActiveJob,
    mut chunk: Chunk,
    table: &Table,
    stamp: &SnapshotStamp,
    context: &mut StepContext<'_>,
) -> Result<(), ConnectorError> {
    if chunk.end == ChunkEnd::Full {
        active.chunk_rows = chunk.rows.len();
        let last =
            chunk.rows.iter().rev().flatten().find_map(|row| Image::after(table, row).ok()?.key());
        chunk.end = ChunkEnd::Key(last.ok_or_else(|| connection("a chunk has no readable key"))?);
    }

    context.changes.apply(table, &mut chunk.rows);
    let rows = chunk.rows.iter().flatten();
    for row in rows.clone() {
        let inserted = active.inserted.as_mut();
        context.delivery.row_or_insert(table, Ok(row), stamp, inserted, context.items)?;
    }
    let count = rows.count() as u64;
    let index = context.delivery.index;
    if count > 0 {
        context.delivery.tracker.jobs.notify_progress(&active.name);
    }

    context.delivery.tracker.jobs.change_job(&active.name, |job| {
        (job.rows, job.cursor.index) = (job.rows + count, index);
        match (&chunk.query.rows, chunk.end) {
            // A row that arrived after the query is not repaired yet.
            (Rows::Keys(keys), _) => job
                .cursor
                .repair
                .retain(|key| !keys.contains(key) || context.changes.moved_to(table, key)),
            (_, ChunkEnd::Key(key)) => job.cursor.after = Some(key),
            _ => (job.cursor.after, job.cursor.is_read) = (None, true),
        }
    });
    Ok(())
}

/// Writes tombstones for the next batch of keys that no longer exist in the table.
fn write_tombstones(
    active: &ActiveJob,
    table: Box<Table>,
    (mut keys, work): (mpsc::Receiver<Vanished>, Background<()>),
    context: &mut StepContext<'_>,
) -> Result<JobStep, ConnectorError> {
    let stamp = SnapshotStamp::new(context.passed, now_us(), SnapshotMark::True);
    match keys.try_recv() {
        Err(mpsc::error::TryRecvError::Empty) => {}
        Err(_) => return Err(connection("the search for deleted keys ended early")),
        Ok(found) => match found? {
            None => return Ok(complete(active, context)),
            Some(keys) => keys.into_iter().try_for_each(|key| {
                context.delivery.tombstone(&table, key, &stamp, context.items)
            })?,
        },
    }
    Ok(JobStep::Deleting(table, keys, work))
}

fn complete(active: &ActiveJob, context: &mut StepContext<'_>) -> JobStep {
    context.delivery.tracker.end_job(&active.name, Ending::Completed, None);
    context.delivery.checkpoint(context.items);
    JobStep::Pausing(Instant::now())
}

/// Handles an error in a snapshot job. A transient error is retried.
///
/// After a permanent error, a job that an operator requested is marked as failed, and streaming
/// continues. If the job was needed to correct consumers' data after a table changed without row
/// events, the task stops.
///
/// See rule R7 in `internals/invariants.md`.
fn handle_error(
    active: &mut ActiveJob,
    error: ConnectorError,
    context: &mut StepContext<'_>,
) -> Result<JobStep, ConnectorError> {
    if error.retry == Retry::Backoff {
        // The table's key has changed, so the keys in the cursor are no longer valid.
        if error.code == code::KEY {
            context.delivery.tracker.jobs.change_job(&active.name, |job| {
                restart(job);
                job.cursor.scope = if job.cursor.scope == Scope::Repair {
                    Scope::Whole
                } else {
                    job.cursor.scope.clone()
                };
            });
            context.delivery.checkpoint(context.items);
        }

        let obstacle = Some(format!("retrying after: {}", error.what));
        if active.obstacle != obstacle {
            active.wants_survey = true;
            tracing::warn!(
                code = error.code,
                "retrying the snapshot of {}: {}",
                active.name,
                error.what
            );
        }
        (active.obstacle, active.previous) = (obstacle, None);
        // The read may start again, and must then know the late inserts that it has written.
        active.inserted = None;
        return Ok(JobStep::Pausing(Instant::now() + ERROR_PAUSE));
    }

    if !active.identity.is_optional() {
        return Err(error);
    }

    tracing::warn!(code = error.code, "the snapshot of {} failed: {}", active.name, error.what);
    context.delivery.tracker.end_job(
        &active.name,
        Ending::Failed,
        Some(format!("{}: {}", error.code, error.what)),
    );
    context.delivery.checkpoint(context.items);
    Ok(JobStep::Pausing(Instant::now()))
}
