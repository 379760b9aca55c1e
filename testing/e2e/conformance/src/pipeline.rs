//! A database, its source, and the part of a worker that starts, polls and acknowledges the task.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::{
    Config, ConnectorError, Generation, RecordPath, Retry, SourceConnector, SourceTask, Start,
    TaskStore, Topics,
};
use parking_lot::MutexGuard;

use crate::event::{Delivered, Op};
use crate::fault::{Fault, FaultyTask};
use crate::log::{Log, SharedLog};
use crate::model::{ADDED, COLUMNS, Model, TABLES};
use crate::verify::{self, Violation};
use crate::{Change, Database, KEY, Options, Outcome, Row, Source};

/// The table whose rows show how far the source has read. Its name sorts last, and the checks ignore it.
pub(crate) const MARKERS: &str = "zz_markers";

/// Ends a test whose source hangs. No result depends on a shorter wait.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Pipeline<D> {
    pub(crate) database: D,
    options: Options,
    pub(crate) model: Model,
    /// A fault to inject into the task.
    pub(crate) fault: Option<Fault>,
    pub(crate) log: Arc<SharedLog>,
    pub(crate) task: Option<Box<dyn SourceTask>>,
    /// The connector's topics, known from the first start on.
    topics: Option<Topics>,
    next_marker: u32,
}

impl<D: Database> Pipeline<D> {
    /// Creates a database with empty tables. The source is not started.
    pub(crate) async fn new(options: Options) -> Self {
        let mut database = D::create().await;
        for table in TABLES {
            database.create_table(table, &COLUMNS).await;
        }
        database.create_table(MARKERS, &[]).await;
        let (model, log) = (Model::new(options), Arc::default());
        let (fault, task, topics) = (None, None, None);
        let mut pipeline =
            Self { database, options, model, fault, log, task, topics, next_marker: 0 };
        pipeline.insert_marker().await;
        pipeline
    }

    /// Commits the statements that `build` makes with the model.
    pub(crate) async fn commit(&mut self, build: impl FnOnce(&mut Model) -> Vec<Change>) {
        let changes = build(&mut self.model);
        self.database.transact(&changes, Outcome::Commit).await;
    }

    /// Runs the statements that `build` makes with a copy of the model, and rolls them back.
    pub(crate) async fn roll_back(&mut self, build: impl FnOnce(&mut Model) -> Vec<Change>) {
        let changes = build(&mut self.model.clone());
        self.database.transact(&changes, Outcome::Rollback).await;
    }

    /// Commits the rows with the keys 1 to `rows` to every table.
    pub(crate) async fn fill(&mut self, rows: u32) {
        for table in TABLES {
            self.commit(|model| (1..=rows).map(|id| model.insert(table, id)).collect()).await;
        }
    }

    pub(crate) async fn truncate(&mut self, table: &'static str) {
        if !D::CAN_TRUNCATE {
            return self.commit(|model| model.delete_all(table)).await;
        }
        self.prepare_ddl(table).await;
        self.model.truncate(table);
        self.database.truncate(table).await;
    }

    pub(crate) async fn add_column(&mut self, table: &str) {
        self.prepare_ddl(table).await;
        self.model.add_column(table);
        self.database.add_column(table, ADDED).await;
    }

    /// See [`Database::READS_LAYOUTS_FROM_CATALOG`].
    async fn prepare_ddl(&mut self, table: &str) {
        if D::READS_LAYOUTS_FROM_CATALOG && self.log().pending_until_described(table) != Some(0) {
            self.catch_up().await;
            let count = self.log().pending_until_described(table);
            self.acknowledge(count.unwrap_or_default()).await;
        }
    }

    /// Starts the task at the stored offset unless it is running. Retries as a worker does.
    pub(crate) async fn start(&mut self) {
        if self.topics.is_none() {
            // Earlier changes are in the snapshot, or are not captured at all.
            self.model.expected.clear();
        }
        let began = Instant::now();
        while self.task.is_none() {
            if let Err(error) = self.try_start().await {
                let is_retried = error.retry == Retry::Backoff && began.elapsed() < TIMEOUT;
                assert!(is_retried, "the task does not start: {error}");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }

    /// Returns the connector, and its configuration as a worker would complete it.
    pub(crate) fn connector(&mut self) -> (Box<dyn SourceConnector>, Config) {
        let Source { connector, mut properties } = self.database.source(&self.options);
        let settings = self.options.settings.iter();
        properties.extend(settings.map(|&(key, value)| (key.to_owned(), value.to_owned())));
        let config = connector.config().parse(&properties, &[]).expect("a valid configuration");
        let path =
            if self.options.is_converted { RecordPath::Converted } else { RecordPath::Direct };
        (connector, path.applied(config))
    }

    async fn try_start(&mut self) -> Result<(), ConnectorError> {
        let (connector, config) = self.connector();
        self.topics = Some(connector.topics(&config));
        let mut task = connector.task(&config)?;
        if let Some(fault) = self.fault {
            task = Box::new(FaultyTask::new(task, fault));
        }
        let (offset, tables) = {
            let log = self.log();
            (log.offset.clone(), log.descriptions())
        };
        let start = Start { offset, generation: Generation::from_bits(1), tables };
        task.start(start, Arc::clone(&self.log) as Arc<dyn TaskStore>).await?;
        self.task = Some(task);
        Ok(())
    }

    /// Polls until the snapshot and every committed change are delivered. Acknowledges only what the task waits for.
    pub(crate) async fn catch_up(&mut self) {
        while self.advance().await.is_none() {
            self.acknowledge_all().await;
        }
    }

    /// Starts the task if necessary, and polls as [`Self::catch_up`] does without acknowledging anything. Returns
    /// `None` if the task stopped early to wait for a stored offset.
    pub(crate) async fn advance(&mut self) -> Option<()> {
        self.start().await;
        if self.options.snapshot {
            self.poll_until_marker(0).await?;
        }
        // A marker that arrives in a snapshot does not show that the earlier changes have arrived.
        loop {
            let marker = self.insert_marker().await;
            if self.poll_until_marker(marker).await? == Op::Create {
                return Some(());
            }
        }
    }

    async fn insert_marker(&mut self) -> u32 {
        let marker = self.next_marker;
        self.next_marker += 1;
        let row = Row::from([(KEY.to_owned(), Some(marker.to_string()))]);
        self.database.transact(&[Change::Insert { table: MARKERS, row }], Outcome::Commit).await;
        marker
    }

    async fn poll_until_marker(&mut self, marker: u32) -> Option<Op> {
        let began = Instant::now();
        loop {
            let arrived = self.log().events().find_map(|(entry, Delivered { event, .. })| {
                let is_marker = event.table == MARKERS && event.key == Some(marker);
                let is_kept = !entry.is_uncovered || (marker == 0 && D::RESUMES_SNAPSHOT_FROM_LOG);
                (is_marker && is_kept).then_some(event.op)
            });
            let task = self.task.as_mut().expect("the task is running");
            if arrived.is_some() || task.awaits_commit() {
                return arrived;
            }
            assert!(began.elapsed() < TIMEOUT, "marker {marker} is missing: {}", task.activity());
            self.poll().await;
        }
    }

    /// Polls the task once, and appends its items to the log.
    async fn poll(&mut self) {
        match self.task.as_mut().expect("the task is running").poll().await {
            Ok(items) => {
                let topics = self.topics.as_ref().expect("the task has started");
                items.into_iter().for_each(|item| self.log().append(item, topics));
            }
            Err(error) => self.recover(&error).await,
        }
    }

    /// Polls and acknowledges until `is_done` holds. `goal` names the condition if it never does.
    pub(crate) async fn run_until(
        &mut self,
        goal: &str,
        mut is_done: impl AsyncFnMut(&mut Self) -> bool,
    ) {
        self.start().await;
        let began = Instant::now();
        while !is_done(self).await {
            let activity = self.task.as_ref().expect("the task is running").activity();
            assert!(began.elapsed() < TIMEOUT, "timed out waiting for {goal}: {activity}");
            self.poll().await;
            self.acknowledge_all().await;
        }
    }

    /// Catches up, stores the offset and starts a new task.
    pub(crate) async fn restart(&mut self) {
        self.catch_up().await;
        self.acknowledge_all().await;
        self.task.take().expect("the task is running").stop().await;
        self.start().await;
    }

    pub(crate) async fn acknowledge_all(&mut self) {
        let pending = self.log().pending();
        self.acknowledge(pending).await;
    }

    /// Restarts the task after an error that a worker would retry, such as a `TRUNCATE` during a snapshot.
    async fn recover(&mut self, error: &ConnectorError) {
        assert_eq!(error.retry, Retry::Backoff, "the task failed: {error}");
        self.task.take().expect("the task is running").stop().await;
        let pending = self.log().pending();
        self.crash(pending, pending);
        self.start().await;
    }

    /// Stores the offset that covers the first `count` pending entries, and reports it to the task.
    pub(crate) async fn acknowledge(&mut self, count: usize) {
        let stored = self.log().store(count);
        if let (Some(position), Some(task)) = (stored, &mut self.task) {
            task.committed(&*position).await.expect("the task accepts a stored position");
        }
    }

    /// Drops the task without stopping it. See [`Log::crash`] for the arguments.
    pub(crate) fn crash(&mut self, kept: usize, stored: usize) {
        self.task = None;
        self.log().crash(kept, stored);
    }

    pub(crate) fn log(&self) -> MutexGuard<'_, Log> {
        self.log.0.lock()
    }

    /// Returns the delivered events of one table, including repeated ones.
    pub(crate) fn delivered(&self, table: &str) -> Vec<Delivered> {
        let log = self.log();
        let events = log.events().map(|(_, delivered)| delivered);
        events.filter(|delivered| delivered.event.table == table).cloned().collect()
    }

    /// Returns the operations that were delivered for one table.
    pub(crate) fn operations(&self, table: &str) -> Vec<Op> {
        self.delivered(table).iter().map(|delivered| delivered.event.op).collect()
    }

    /// Stops the task and destroys the database. For scenarios in which consumers differ from it on purpose.
    pub(crate) async fn finish_unchecked(mut self) {
        self.task.take().expect("the task is running").stop().await;
        self.database.destroy().await;
    }

    /// Catches up, stops the task, destroys the database and checks everything that was delivered.
    pub(crate) async fn finish(mut self) -> Result<(), Violation> {
        self.catch_up().await;
        self.task.take().expect("the task is running").stop().await;
        let mut tables = Vec::new();
        for table in TABLES.into_iter().filter(|table| self.options.captures(table)) {
            tables.push((table, self.database.read(table).await));
        }
        self.database.destroy().await;
        let topics = self.topics.expect("the task has started");
        verify::all(&self.log.0.lock(), &self.options, &topics, &self.model.expected, &tables)
    }
}
