//! A minimal Kafka Connect worker for testing the sink. It simulates the input topic, committed
//! offsets, the dead-letter topic and the report topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, ErrorKind, Header, LogRecord, Receipt, Retry, SchemaAndValue,
    SinkConnector as _, SinkContext, SinkFailure, SinkOffsets, SinkRecord, SinkTask,
    TopicPartition, Value,
};
use highwater_servicenow::ServiceNowSink;
use parking_lot::Mutex;
use serde_json::Value as Json;

use crate::world::{World, properties, wait};

pub(crate) const REPORTED: &str = "behavior.on.api.errors=log; reporter.error.topic=errors";

#[derive(Default)]
pub(crate) struct TestSinkContext {
    pub(crate) receipts: Mutex<Vec<Receipt>>,
    /// The records that were sent to the dead-letter topic, or `None` if no such topic is
    /// configured.
    pub(crate) dead_letters: Mutex<Option<Vec<LogRecord>>>,
    pub(crate) is_log_away: AtomicBool,
}

#[async_trait]
impl SinkContext for TestSinkContext {
    fn rewind(&self, _: &TopicPartition, _: i64) {}

    fn request_commit(&self) {}

    async fn report(
        &self,
        record: &SinkRecord,
        error: ConnectorError,
    ) -> Result<(), ConnectorError> {
        self.dead_letters.lock().as_mut().map(|all| all.push(record.original.clone())).ok_or(error)
    }

    fn keeps_dead_letters(&self) -> bool {
        self.dead_letters.lock().is_some()
    }

    async fn publish(&self, receipts: &[Receipt]) -> Result<(), ConnectorError> {
        wait(30).await;
        if self.is_log_away.load(Ordering::Relaxed) {
            return Err(ConnectorError::again("LOG_UNREACHABLE", ErrorKind::Log, "away"));
        }
        self.receipts.lock().extend_from_slice(receipts);
        Ok(())
    }
}

pub(crate) struct Sink {
    world: World,
    keys: String,
    pub(crate) desk: Arc<TestSinkContext>,
    pub(crate) topic: Vec<SinkRecord>,
    pub(crate) committed: SinkOffsets,
    /// The running tasks, each with its read positions.
    pub(crate) tasks: Vec<(Box<dyn SinkTask>, SinkOffsets)>,
}

pub(crate) fn id(number: usize) -> String {
    format!("{:032x}", 0xabc000 + number)
}

fn text(json: &Json) -> SchemaAndValue {
    SchemaAndValue::schemaless(match json {
        Json::Null => Value::Null,
        Json::String(text) => Value::text(&**text),
        other => Value::text(other.to_string()),
    })
}

impl Sink {
    pub(crate) fn new(world: &World, keys: &str) -> Self {
        let (desk, topic, committed, tasks) = Default::default();
        Self {
            world: world.clone(),
            keys: format!("snow.sink.table=incident; {keys}"),
            desk,
            topic,
            committed,
            tasks,
        }
    }

    /// Appends a record, given as JSON `{key, value, headers}`, to the input topic. Its timestamp
    /// is 0, so the sink assumes that an earlier task may already have written it.
    pub(crate) fn produce(&mut self, partition: usize, record: &Json) -> &mut LogRecord {
        let from = TopicPartition::new("tickets", partition as i32);
        self.committed.entry(from.clone()).or_default();
        let offset = self.topic.iter().filter(|it| it.original.from == from).count() as i64;
        let original =
            LogRecord { from, offset, timestamp: 0, key: None, value: None, headers: Vec::new() };
        let headers = record["headers"].as_object().into_iter().flatten();
        let headers = headers
            .map(|(name, it)| Header { name: name.as_str().into(), value: text(it) })
            .collect();
        let (key, value) = (text(&record["key"]), text(&record["value"]));
        self.topic.push(SinkRecord { original, topic: "tickets".into(), key, value, headers });
        &mut self.topic.last_mut().unwrap().original
    }

    /// Kills the running tasks, and starts `tasks` new ones at the committed offsets.
    pub(crate) async fn start(&mut self, tasks: i32) -> Result<(), ConnectorError> {
        self.tasks.clear();
        let connector = ServiceNowSink::new(self.world.instances.clone());
        let config = connector.config().parse(&properties(&self.keys), &[]).unwrap();
        for number in 0..tasks {
            let (mut task, mut own) = (connector.task(&config)?, self.committed.clone());
            own.retain(|partition, _| partition.partition % tasks == number);
            task.start(self.desk.clone()).await?;
            task.open(&own).await?;
            self.tasks.push((task, own));
        }
        Ok(())
    }

    pub(crate) async fn put(&mut self) -> Result<(), ConnectorError> {
        for (task, accepted) in &mut self.tasks {
            let is_due = |it: &&SinkRecord| {
                accepted.get(&it.original.from).is_some_and(|next| it.original.offset >= *next)
            };
            let due = Vec::from_iter(self.topic.iter().filter(is_due).cloned());
            let taken = passing(task.put(&due).await)?;
            accepted.extend(
                due[..taken].iter().map(|it| (it.original.from.clone(), it.original.offset + 1)),
            );
        }
        Ok(())
    }

    pub(crate) async fn commit(&mut self) -> Result<(), ConnectorError> {
        for (task, accepted) in &mut self.tasks {
            self.committed.extend(passing(task.pre_commit(accepted).await)?);
        }
        Ok(())
    }

    /// Takes all partitions away from the tasks, as in a clean rebalance. The tasks finish their
    /// writes, commit their offsets and close the partitions.
    pub(crate) async fn revoke(&mut self) -> Result<(), ConnectorError> {
        for (task, accepted) in &mut self.tasks {
            let own = Vec::from_iter(accepted.keys().cloned());
            task.drain(&own).await;
            self.committed.extend(passing(task.pre_commit(accepted).await)?);
            task.close(&own).await;
        }
        Ok(())
    }

    /// Runs the sink until all records are committed or a task fails.
    pub(crate) async fn finish(&mut self) -> Result<(), ConnectorError> {
        if self.tasks.is_empty() {
            self.start(1).await?;
        }
        for _ in 0..10_000 {
            self.put().await?;
            wait(5_000).await;
            self.commit().await?;
            if let Some(SinkFailure::Failed(error)) =
                self.tasks.iter().find_map(|(task, _)| task.trouble())
            {
                self.revoke().await?;
                return Err(error);
            }
            if self.passed() == self.topic.len() as i64 {
                return Ok(());
            }
        }
        panic!("it never ends: {}", self.tasks[0].0.activity());
    }

    /// Returns the number of records that the committed offsets cover.
    pub(crate) fn passed(&self) -> i64 {
        self.committed.values().sum()
    }

    pub(crate) fn reports(&self) -> Vec<Json> {
        self.desk
            .receipts
            .lock()
            .iter()
            .map(|it| serde_json::from_slice(&it.value).unwrap())
            .collect()
    }
}

fn passing<T: Default>(outcome: Result<T, ConnectorError>) -> Result<T, ConnectorError> {
    outcome
        .or_else(|error| if error.retry == Retry::Backoff { Ok(T::default()) } else { Err(error) })
}
