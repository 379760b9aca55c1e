//! Test doubles for sink tasks: a sink whose store outlives its tasks, and a log to read from.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_broker::{CoordinatorConfig, GroupSettings};
use highwater_connector::{
    Config, ConfigDef, ConnectorError, ErrorKind, SinkConnector, SinkContext, SinkOffsets,
    SinkRecord, SinkTask, TopicPartition, Value,
};
use highwater_kafka_client::{NewTopic, OutgoingRecord, WriterSettings, at_least_once};
use highwater_test_broker::{BrokerSettings, TestBroker};
use highwater_testkit::Deadline;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::config::WorkerConfig;
use crate::plan::SinkPipeline;
use crate::plugins::{Plugin, Plugins};
use crate::status::Status;
use crate::storage::Cluster;
use crate::task::sink::startup;
use crate::telemetry::TaskMetrics;

pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(30);
pub(crate) const TOPIC: &str = "orders";
/// The record value that the sink reports as bad.
pub(crate) const BAD: &str = "bad";

/// The scripted result of one call of `put`.
#[derive(Clone, Debug)]
pub(crate) enum Put {
    /// Accepts at most this many records.
    Take(usize),
    Fail(ConnectorError),
}

/// The contents and scripted behaviour of the fake sink's external system.
#[derive(Default)]
pub(crate) struct Shelf {
    /// The offsets of the records that the fake sink has stored durably, by partition. A record
    /// that was stored twice appears twice.
    pub(crate) durable: BTreeMap<TopicPartition, Vec<i64>>,
    /// The results of the next calls of `put`. Afterwards, `put` accepts everything.
    pub(crate) script: VecDeque<Put>,
    /// While true, the fake sink accepts records but does not make them durable.
    pub(crate) soft: bool,
    /// The partition and offset to which the fake sink asks to rewind when `open` is next called.
    pub(crate) rewind: Option<(TopicPartition, i64)>,
    /// The offsets of all records passed to `put`, whether accepted or not.
    pub(crate) given: Vec<i64>,
    /// The topics of the records in `given`, after transforms.
    pub(crate) topics: Vec<String>,
    /// The number of calls of `pre_commit`.
    pub(crate) asked: usize,
    pub(crate) closed: usize,
    pub(crate) stopped: usize,
}

#[derive(Clone, Default)]
pub(crate) struct Shelves(pub(crate) Arc<Mutex<Shelf>>);

impl Shelves {
    pub(crate) fn shelf(&self) -> MutexGuard<'_, Shelf> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of distinct durable records.
    pub(crate) fn kept(&self) -> usize {
        self.shelf()
            .durable
            .values()
            .map(|offsets| offsets.iter().collect::<std::collections::BTreeSet<_>>().len())
            .sum()
    }
}

pub(crate) struct ShelfConnector {
    shelves: Shelves,
    config: ConfigDef,
}

/// Returns the plugins of a worker that has only the fake sink.
pub(crate) fn shelf_plugins() -> Plugins {
    let shelf = ShelfConnector { shelves: Shelves::default(), config: ConfigDef::new(vec![]) };
    Plugins::new(vec![Plugin::Sink(Arc::new(shelf))], Vec::new())
}

impl SinkConnector for ShelfConnector {
    fn classes(&self) -> &'static [&'static str] {
        &["example.Shelf"]
    }

    fn version(&self) -> &'static str {
        "1"
    }

    fn config(&self) -> &ConfigDef {
        &self.config
    }

    fn task(&self, _config: &Config) -> Result<Box<dyn SinkTask>, ConnectorError> {
        let shelves = self.shelves.clone();
        Ok(Box::new(ShelfTask { shelves, context: None, staged: Vec::new() }))
    }
}

/// The fake sink's task. Its staged records are lost when it is dropped.
struct ShelfTask {
    shelves: Shelves,
    context: Option<Arc<dyn SinkContext>>,
    staged: Vec<(TopicPartition, i64)>,
}

#[async_trait]
impl SinkTask for ShelfTask {
    async fn start(&mut self, context: Arc<dyn SinkContext>) -> Result<(), ConnectorError> {
        self.context = Some(context);
        Ok(())
    }

    async fn open(&mut self, _partitions: &SinkOffsets) -> Result<(), ConnectorError> {
        if let Some((partition, offset)) = self.shelves.shelf().rewind.take() {
            self.context.as_ref().unwrap().rewind(&partition, offset);
        }
        Ok(())
    }

    async fn put(&mut self, records: &[SinkRecord]) -> Result<usize, ConnectorError> {
        let step = {
            let mut shelf = self.shelves.shelf();
            shelf.given.extend(records.iter().map(|record| record.original.offset));
            shelf.topics.extend(records.iter().map(|record| record.topic.to_string()));
            shelf.script.pop_front().unwrap_or(Put::Take(usize::MAX))
        };
        let taken = match step {
            Put::Take(most) => most.min(records.len()),
            Put::Fail(error) => return Err(error),
        };
        for record in &records[..taken] {
            if record.value.value == Value::text(BAD) {
                let error = ConnectorError::stop("SPOILT", ErrorKind::Data, "it is bad", "mend it");
                self.context.as_ref().unwrap().report(record, error).await?;
            } else {
                self.staged.push((record.original.from.clone(), record.original.offset));
            }
        }
        Ok(taken)
    }

    async fn pre_commit(&mut self, accepted: &SinkOffsets) -> Result<SinkOffsets, ConnectorError> {
        let mut shelf = self.shelves.shelf();
        shelf.asked += 1;
        if shelf.soft {
            return Ok(SinkOffsets::new());
        }
        for (partition, offset) in self.staged.drain(..) {
            shelf.durable.entry(partition).or_default().push(offset);
        }
        Ok(accepted.clone())
    }

    async fn close(&mut self, partitions: &[TopicPartition]) {
        self.staged.retain(|(partition, _)| !partitions.contains(partition));
        self.shelves.shelf().closed += partitions.len();
    }

    async fn stop(&mut self) {
        self.shelves.shelf().stopped += 1;
    }

    fn activity(&self) -> String {
        "Fills the shelf".to_owned()
    }
}

/// A test fixture with a log, an input topic and a fake sink that reads the topic.
pub(crate) struct Rig {
    pub(crate) cluster: Cluster,
    pub(crate) shelves: Shelves,
    bootstrap: String,
    pub(crate) config: WorkerConfig,
    broker: Option<TestBroker>,
    _dir: tempfile::TempDir,
}

impl Rig {
    pub(crate) async fn start(partitions: i32) -> Self {
        Self::start_with(partitions, 500).await
    }

    /// Starts a rig whose broker has the given minimum session timeout.
    pub(crate) async fn start_with(partitions: i32, min_session_timeout_ms: i32) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let groups = GroupSettings { min_session_timeout_ms, ..GroupSettings::default() };
        let coordinator = CoordinatorConfig { groups, ..CoordinatorConfig::default() };
        let settings = BrokerSettings { coordinator, ..BrokerSettings::default() };
        let broker = TestBroker::start(dir.path(), settings).await;
        let bootstrap = broker.bootstrap();
        let config = WorkerConfig::new(bootstrap.as_str(), "w");
        let cluster = Cluster::new(&config);
        let topic = NewTopic { partitions, ..NewTopic::of_one(TOPIC) };
        cluster.admin.create_topic(&topic).await.unwrap();
        let shelves = Shelves::default();
        let broker = Some(broker);
        Self { cluster, shelves, bootstrap, config, broker, _dir: dir }
    }

    pub(crate) async fn write(&self, partition: i32, values: &[&str]) {
        let mut writer = at_least_once(&WriterSettings::new(self.bootstrap.as_str())).unwrap();
        for value in values {
            let record = OutgoingRecord {
                topic: TOPIC.into(),
                partition: Some(partition),
                key: None,
                value: Some(Bytes::copy_from_slice(value.as_bytes())),
                headers: vec![("own".into(), "1".into())],
            };
            writer.send(record).await.unwrap();
        }
        writer.commit().await.unwrap();
    }

    /// Runs task `task` with these properties, on top of defaults with short intervals.
    pub(crate) async fn run(&self, task: u32, properties: &[(&str, &str)]) -> Running {
        let quick = [
            ("connector.class", "example.Shelf"),
            ("topics", TOPIC),
            ("value.converter", "StringConverter"),
            ("offset.flush.interval.ms", "20"),
            ("errors.retry.delay.max.ms", "50"),
            ("consumer.override.session.timeout.ms", "1000"),
            ("consumer.override.heartbeat.interval.ms", "100"),
        ];
        let all = quick.iter().chain(properties);
        let properties = all.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let shelf =
            ShelfConnector { shelves: self.shelves.clone(), config: ConfigDef::new(vec![]) };
        let connector: Arc<dyn SinkConnector> = Arc::new(shelf);
        let planned = SinkPipeline::plan("shelf", task, &connector, &properties, &self.config);
        let Ok(pipeline) = planned else { panic!("{:?}", planned.err()) };
        let (stop, stopped) = watch::channel(None);
        let (paused, is_paused) = watch::channel(false);
        let (status, seen) = watch::channel(Status::unassigned());
        let meter = Arc::default();
        let shown = (status, Arc::clone(&meter));
        let opened = startup::open(&pipeline, &self.cluster, None, stopped, is_paused, shown).await;
        let task = tokio::spawn(opened.unwrap().run());
        Running { task, stop, paused, status: seen, meter }
    }

    pub(crate) async fn committed(&self, partition: i32) -> Option<i64> {
        let offsets = self.cluster.admin.group_offsets("connect-shelf").await.unwrap();
        offsets.get(&TopicPartition::new(TOPIC, partition)).copied()
    }

    pub(crate) async fn until(&self, what: &str, mut done: impl AsyncFnMut(&Self) -> bool) {
        let deadline = Deadline::start();
        while !done(self).await {
            let state = format!("{what}: {:?}", self.shelves.shelf().durable);
            deadline.sleep(state).await;
        }
    }

    pub(crate) async fn until_kept(&self, count: usize) {
        self.until("kept", async |rig| rig.shelves.kept() >= count).await;
    }

    pub(crate) async fn until_committed(&self, partition: i32, offset: i64) {
        self.until("committed", async |rig| rig.committed(partition).await == Some(offset)).await;
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        drop(self.broker.take());
    }
}

/// A running sink task.
pub(crate) struct Running {
    pub(crate) task: JoinHandle<Result<(), ConnectorError>>,
    pub(crate) stop: watch::Sender<Option<tokio::time::Instant>>,
    pub(crate) paused: watch::Sender<bool>,
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) meter: Arc<TaskMetrics>,
}

impl Running {
    pub(crate) async fn stop(self) {
        self.stop.send_replace(Some(tokio::time::Instant::now()));
        tokio::time::timeout(TEST_TIMEOUT, self.task).await.unwrap().unwrap().unwrap();
    }

    /// Waits until the status has this activity text.
    pub(crate) async fn until_says(&mut self, activity: &str) {
        let says = |status: &Status| status.activity == activity;
        let said = tokio::time::timeout(TEST_TIMEOUT, self.status.wait_for(says)).await.is_ok();
        assert!(said, "{activity}: {}", self.status.borrow().activity);
    }

    /// Aborts the task without any cleanup, as a crash would.
    pub(crate) async fn kill(self) {
        self.task.abort();
        drop(self.task.await);
    }

    pub(crate) async fn failed(self) -> ConnectorError {
        tokio::time::timeout(TEST_TIMEOUT, self.task).await.unwrap().unwrap().unwrap_err()
    }
}
