//! The test fixture: a PostgreSQL database, a connector that reads it, and a simulated worker that
//! keeps records and offsets in memory.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use highwater_connector::{
    ActionWrite, Config, ConnectorError, ErrorKind, Finding, Generation, Hold, Hw, LoggedRecord,
    OffsetChange, OffsetDecision, OperatorAction, OtherKey, OwnRecord, Position, RecordKind,
    SideTopics, SkippedRow, SourceConnector as _, SourceItem, SourceOffset, SourceTask, Start,
    TableDescription, TaskStore,
};
use highwater_postgres::{Lsn, PostgresConnector};
use highwater_testkit::{Deadline, PostgresServer};
use serde_json::Value;
use tokio_postgres::Client;

/// The timeout of every wait in these tests.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(90);

/// A record as the log would store it.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub(crate) topic: String,
    pub(crate) key: Option<Value>,
    /// The serialized key.
    pub(crate) key_bytes: Option<Bytes>,
    /// The record's value as JSON. It is null for a tombstone.
    pub(crate) value: Value,
    pub(crate) other_key: Option<OtherKey>,
    pub(crate) hw: Hw,
    pub(crate) unchanged: Vec<String>,
    pub(crate) boundary: bool,
    pub(crate) offset: SourceOffset,
}

impl Event {
    /// Returns the envelope, without the optional schema wrapper.
    pub(crate) fn payload(&self) -> &Value {
        self.value.get("payload").unwrap_or(&self.value)
    }

    pub(crate) fn op(&self) -> &str {
        self.payload()["op"].as_str().unwrap_or("tombstone")
    }

    /// Returns the table name from the record, or from the topic for a tombstone.
    pub(crate) fn table(&self) -> &str {
        let named = self.payload()["source"]["table"].as_str();
        named.unwrap_or_else(|| self.topic.rsplit('.').next().unwrap_or_default())
    }

    /// Formats the operation and the JSON row images on one line.
    pub(crate) fn line(&self) -> String {
        let mut line = self.op().to_owned();
        for image in ["before", "after"] {
            if !self.value[image].is_null() {
                line = format!(
                    "{line} {}{}",
                    if image == "before" { "-" } else { "+" },
                    self.value[image]
                );
            }
        }
        line
    }
}

/// An in-memory store for the task. The fields are the stored offsets, the number of offset writes
/// that succeed before one fails, and the written records.
#[derive(Default)]
pub(crate) struct Stored(
    pub(crate) Mutex<Vec<SourceOffset>>,
    pub(crate) Mutex<Option<u32>>,
    pub(crate) Mutex<Log>,
);

#[derive(Default)]
pub(crate) struct Log {
    /// Every record with its topic.
    pub(crate) records: Vec<(String, LoggedRecord)>,
    /// The skipped rows. `None` if errors are not tolerated.
    pub(crate) skipped: Option<Vec<SkippedRow>>,
    /// The id of the new generation of records, if the task has started one.
    pub(crate) generation: Option<Generation>,
}

impl Stored {
    pub(crate) fn last(&self) -> Option<SourceOffset> {
        self.0.lock().unwrap().last().cloned()
    }

    pub(crate) fn put(&self, offset: SourceOffset) {
        self.0.lock().unwrap().push(offset);
    }
}

#[async_trait]
impl TaskStore for Stored {
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError> {
        if let Some(left) = &mut *self.1.lock().unwrap() {
            *left = left.checked_sub(1).ok_or_else(|| {
                ConnectorError::again("LOG_AWAY", ErrorKind::Log, "the log does not answer")
            })?;
        }
        self.put(offset.clone());
        Ok(())
    }

    async fn read_back(
        &self,
        topic: &str,
        from: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        let log = self.2.lock().unwrap();
        let records = (0..).zip(log.records.iter().filter(|(name, _)| name == topic));
        for (offset, (_, record)) in records.filter(|(offset, _)| *offset >= from) {
            take(OwnRecord { offset, key: record.key.clone(), value: record.value.clone() });
        }
        Ok(())
    }

    async fn read_newest_first(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(LoggedRecord) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        let log = self.2.lock().unwrap();
        let mut records = log.records.iter().rev().filter(|(name, _)| name == topic);
        let _ = records.try_for_each(|(_, record)| take(record.clone()));
        Ok(())
    }

    async fn start_generation(&self, offset: &SourceOffset) -> Result<Generation, ConnectorError> {
        self.store(offset).await?;
        Ok(*self.2.lock().unwrap().generation.insert(Generation::mint()))
    }

    fn tolerates_errors(&self) -> bool {
        self.2.lock().unwrap().skipped.is_some()
    }

    async fn skip(&self, row: SkippedRow) -> Result<(), ConnectorError> {
        self.2.lock().unwrap().skipped.as_mut().expect("errors are tolerated").push(row);
        Ok(())
    }
}

#[async_trait]
impl SideTopics for Stored {
    async fn read(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        self.read_back(topic, 0, take).await
    }
}

/// A test database, a connector for it, and an in-memory worker.
pub(crate) struct Rig {
    pub(crate) db: Client,
    pub(crate) database: String,
    pub(crate) values: BTreeMap<String, String>,
    pub(crate) stored: Arc<Stored>,
    pub(crate) descriptions: Vec<TableDescription>,
    /// All change events that the task has written, including those from before a restart.
    pub(crate) trail: Vec<Event>,
    /// Whether written records are acknowledged, and their offsets stored, at once.
    pub(crate) acknowledge: bool,
    /// The position of the last record written while `acknowledge` was false.
    pub(crate) unstored: Option<Arc<dyn Position>>,
    pub(crate) task: Option<Box<dyn SourceTask>>,
    /// The name of a table whose events [`Rig::events`] omits, in addition to the marker table.
    pub(crate) ignored: Option<&'static str>,
    marks: u32,
}

impl Rig {
    /// Creates a rig with a new database on the shared server, and runs `schema` in it.
    pub(crate) async fn new(schema: &str) -> Self {
        Self::on(PostgresServer::shared(), schema).await
    }

    /// Creates a rig with a new database on `server`, and runs `schema` in it.
    pub(crate) async fn on(server: &PostgresServer, schema: &str) -> Self {
        let (database, db) = server.database().await;
        db.batch_execute("CREATE TABLE hw_mark (n int PRIMARY KEY)").await.unwrap();
        db.batch_execute(schema).await.unwrap();
        let values = [
            ("database.hostname", "127.0.0.1".to_owned()),
            ("database.port", server.port.to_string()),
            ("database.user", "postgres".to_owned()),
            ("database.password", "secret".to_owned()),
            ("database.dbname", database.clone()),
            ("topic.prefix", "shop".to_owned()),
            ("slot.name", format!("slot_{database}")),
            ("status.update.interval.ms", "200".to_owned()),
            ("slot.create.timeout.ms", "20000".to_owned()),
        ];
        Self {
            db,
            database,
            values: values.map(|(name, value)| (name.to_owned(), value)).into(),
            stored: Arc::default(),
            descriptions: Vec::new(),
            trail: Vec::new(),
            acknowledge: true,
            unstored: None,
            task: None,
            ignored: None,
            marks: 0,
        }
    }

    /// Sets a key of the configuration.
    pub(crate) fn set(&mut self, key: &str, value: &str) -> &mut Self {
        self.values.insert(key.to_owned(), value.to_owned());
        self
    }

    pub(crate) async fn sql(&self, sql: &str) {
        self.db.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }

    /// Runs a query that returns one text value.
    pub(crate) async fn ask(&self, sql: &str) -> Option<String> {
        self.db.query_one(sql, &[]).await.unwrap_or_else(|error| panic!("{sql}: {error:?}")).get(0)
    }

    pub(crate) fn slot(&self) -> &str {
        &self.values["slot.name"]
    }

    /// Returns the slot's confirmed position.
    pub(crate) async fn confirmed(&self) -> Lsn {
        let sql = format!(
            "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_name = '{}'",
            self.slot()
        );
        self.ask(&sql).await.unwrap().parse().unwrap()
    }

    /// Polls until the slot's confirmed position is beyond `lsn`.
    pub(crate) async fn told(&mut self, lsn: Lsn) {
        let deadline = Deadline::start();
        while self.confirmed().await <= lsn {
            deadline.check(format_args!("the slot passes {lsn}"));
            self.poll().await.unwrap();
        }
    }

    pub(crate) fn config(&self) -> Config {
        PostgresConnector::new().config().parse(&self.values, &[]).unwrap()
    }

    /// Starts the task at the stored offset.
    pub(crate) async fn start(&mut self) -> Result<(), ConnectorError> {
        let start = Start {
            offset: self.stored.last(),
            generation: self
                .stored
                .2
                .lock()
                .unwrap()
                .generation
                .unwrap_or(Generation::from_bits(7)),
            tables: self.descriptions.clone(),
        };
        let mut task = PostgresConnector::new().task(&self.config())?;
        task.start(start, Arc::<Stored>::clone(&self.stored)).await?;
        self.task = Some(task);
        Ok(())
    }

    /// Starts the task, retrying retriable errors as a worker would.
    pub(crate) async fn started(&mut self) {
        let begun = Instant::now();
        while let Err(error) = self.start().await {
            let again = error.retry == highwater_connector::Retry::Backoff;
            assert!(again && begun.elapsed() < WAIT_TIMEOUT, "{error}");
        }
    }

    /// Starts the task, expects the start to fail, and returns the error.
    pub(crate) async fn refused(&mut self) -> ConnectorError {
        match self.start().await {
            Err(error) => error,
            Ok(()) => panic!("the start was not refused"),
        }
    }

    /// Returns the slot's WAL retention as the running task reports it.
    pub(crate) fn held(&self) -> Option<Hold> {
        self.task.as_ref()?.hold()
    }

    /// Queries the slot's WAL retention without a task.
    pub(crate) async fn idle_hold(&self) -> Option<Hold> {
        PostgresConnector::new().hold(&self.config()).await.unwrap()
    }

    /// Returns the doctor's findings.
    pub(crate) async fn examine(&self) -> Result<Vec<Finding>, ConnectorError> {
        let offset = self.stored.last();
        PostgresConnector::new().examine(&self.config(), offset.as_ref()).await
    }

    /// Asks the connector to drop its replication slot.
    pub(crate) async fn release(
        &self,
        offset: Option<SourceOffset>,
    ) -> Result<Option<String>, ConnectorError> {
        PostgresConnector::new().release(&self.config(), offset.as_ref()).await
    }

    /// Drops the task without storing an offset or confirming a position.
    pub(crate) fn crash(&mut self) {
        self.task = None;
    }

    /// Polls once and writes the records. Stores their offset if `acknowledge` is set.
    pub(crate) async fn poll(&mut self) -> Result<usize, ConnectorError> {
        let task = self.task.as_mut().expect("a task");
        let items = task.poll().await?;
        let mut position: Option<Arc<dyn Position>> = None;
        let count = items.len();
        for item in items {
            match item {
                // After records in the same poll, the idle position is the newest one.
                SourceItem::Idle(idle) if position.is_some() => position = Some(idle),
                SourceItem::Idle(idle) => {
                    // The task yields an idle position only when all earlier records are stored.
                    self.stored.put(idle.offset());
                    task.committed(idle.as_ref()).await?;
                }
                SourceItem::Values(record) => panic!("a change is bytes: {record:?}"),
                SourceItem::Record(record) => {
                    position = Some(Arc::clone(&record.position));
                    let (key, value, hw) =
                        (record.key.clone(), record.value.clone(), record.hw.clone());
                    let logged = LoggedRecord { partition: 0, key, value, hw };
                    self.stored.2.lock().unwrap().records.push((record.topic.to_string(), logged));
                    if record.topic.ends_with(".state") {
                        continue;
                    }
                    let value = record.value.as_deref().unwrap_or(b"null");
                    let value: Value = serde_json::from_slice(value).unwrap();
                    if record.kind == RecordKind::TableDescription {
                        self.descriptions.push(serde_json::from_value(value).unwrap());
                        continue;
                    }
                    self.trail.push(Event {
                        topic: record.topic.to_string(),
                        key: record.key.as_deref().map(|key| serde_json::from_slice(key).unwrap()),
                        key_bytes: record.key,
                        value,
                        other_key: record.other_key,
                        hw: record.hw.unwrap(),
                        unchanged: record.states.unchanged,
                        boundary: record.boundary,
                        offset: record.position.offset(),
                    });
                }
            }
        }
        if !self.acknowledge {
            self.unstored = position.or(self.unstored.take());
        } else if let Some(position) = position {
            self.stored.put(position.offset());
            task.committed(position.as_ref()).await?;
        }
        Ok(count)
    }

    /// Polls until `holds` returns true.
    pub(crate) async fn until(&mut self, what: &str, mut holds: impl FnMut(&Self) -> bool) {
        let deadline = Deadline::start();
        while !holds(self) {
            deadline.check(what);
            self.poll().await.unwrap_or_else(|error| panic!("waiting for {what}: {error}"));
        }
    }

    /// Commits a marker row and polls until it arrives, so that all earlier changes have arrived
    /// too.
    pub(crate) async fn settle(&mut self) {
        self.marks += 1;
        let mark = self.marks;
        self.sql(&format!("INSERT INTO public.hw_mark VALUES ({mark})")).await;
        self.until("the mark", |rig| {
            rig.trail
                .iter()
                .rev()
                .any(|event| event.table() == "hw_mark" && event.payload()["after"]["n"] == mark)
        })
        .await;
    }

    /// Polls until the task fails, and returns the error.
    pub(crate) async fn fails(&mut self) -> ConnectorError {
        let deadline = Deadline::start();
        loop {
            deadline.check("an error");
            if let Err(error) = self.poll().await {
                return error;
            }
        }
    }

    /// Returns [`Rig::events`] formatted as lines.
    pub(crate) fn lines(&self) -> Vec<String> {
        self.events().map(Event::line).collect()
    }

    /// Returns the delivered events. Omits the marker rows that [`Rig::settle`] writes, and the
    /// events of the table in `ignored`.
    pub(crate) fn events(&self) -> impl DoubleEndedIterator<Item = &Event> {
        self.trail
            .iter()
            .filter(|event| event.table() != "hw_mark" && Some(event.table()) != self.ignored)
    }

    /// Runs `sql` and returns the resulting events, formatted as lines. If the task is not running,
    /// it is first started without a snapshot.
    pub(crate) async fn stream(&mut self, sql: &str) -> Vec<String> {
        if self.task.is_none() {
            self.set("snapshot.mode", "no_data");
            self.started().await;
        }
        let before = self.events().count();
        self.run(sql).await;
        self.settle().await;
        self.events().skip(before).map(Event::line).collect()
    }

    /// Runs an operator action as the worker does, and returns its response.
    pub(crate) async fn order(
        &self,
        name: &str,
        arguments: Value,
    ) -> Result<Value, ConnectorError> {
        let order = OperatorAction { name: name.to_owned(), arguments, offset: self.stored.last() };
        let outcome = PostgresConnector::new().order(&self.config(), &order).await?.unwrap();
        for write in outcome.writes {
            let ActionWrite::Record { topic, key, value } = write else { panic!("{write:?}") };
            let record =
                LoggedRecord { partition: 0, key: Some(key), value: Some(value), hw: None };
            self.stored.2.lock().unwrap().records.push((topic, record));
        }
        Ok(outcome.answer)
    }

    /// Returns the connector's JSON report on snapshot progress.
    pub(crate) async fn report(&self) -> Value {
        let (connector, offset) = (PostgresConnector::new(), self.stored.last());
        connector
            .report(&self.config(), "snapshot", offset.as_ref(), &*self.stored)
            .await
            .unwrap()
            .unwrap()
    }

    /// Returns the events that the task has reported as handled.
    pub(crate) fn handled(&self) -> String {
        let facts = self.task.as_ref().unwrap().facts();
        facts.into_iter().filter(|(name, _)| *name == "events").map(|it| it.1).collect()
    }

    /// Returns the warnings in the task's status.
    pub(crate) fn warnings(&self) -> String {
        let facts = self.task.as_ref().unwrap().facts();
        facts.into_iter().find(|(name, _)| *name == "warnings").map(|it| it.1).unwrap_or_default()
    }

    /// Stops the task gracefully, as `connector stop` does.
    pub(crate) async fn stopped(&mut self) {
        self.task.take().unwrap().stop().await;
    }

    /// Runs statements that are separated by `;;`, each in its own transaction.
    pub(crate) async fn run(&self, statements: &str) {
        for statement in statements.split(";;").filter(|it| !it.trim().is_empty()) {
            self.sql(statement).await;
        }
    }

    /// Returns the number of a table's events with this operation.
    pub(crate) fn count(&self, table: &str, op: &str) -> usize {
        self.events().filter(|event| event.table() == table && event.op() == op).count()
    }

    /// Asks the connector to validate a change of the stored offset to `wanted`.
    pub(crate) async fn edit(&self, wanted: &str, allow_skip: bool) -> OffsetDecision {
        let change = OffsetChange {
            current: self.stored.last(),
            wanted: Some(serde_json::from_str(wanted).unwrap()),
            allow_skip,
        };
        let connector = PostgresConnector::new();
        connector.check_offset_change(&self.config(), &change).await.unwrap()
    }
}

/// Replays events into the rows that a consumer would hold for one table.
pub(crate) fn replayed<'a>(events: impl Iterator<Item = &'a Event>) -> BTreeMap<String, Value> {
    let mut rows = BTreeMap::new();
    for event in events {
        let key = event.key.as_ref().map(ToString::to_string).unwrap_or_default();
        match event.op() {
            // A new snapshot or a TRUNCATE discards the table's earlier rows.
            "snapshot_begin" | "t" => rows.clear(),
            "d" => drop(rows.remove(&key)),
            "tombstone" => assert!(!rows.contains_key(&key), "a row lives under {key}"),
            "c" | "r" | "u" => {
                let old = event.value["before"].get("id").map(|id| format!("{{\"id\":{id}}}"));
                rows.remove(&old.unwrap_or_default());
                rows.insert(key, event.value["after"].clone());
            }
            _ => {}
        }
    }
    rows
}

/// Returns true if the shared PostgreSQL server is older than the version `release`. In that case,
/// also reports the test as skipped.
pub(crate) async fn is_before(release: u32) -> bool {
    let client = PostgresServer::shared().client("postgres").await;
    let sql = format!("select current_setting('server_version_num')::int < {release}0000");
    let is_before = client.query_one(&sql, &[]).await.unwrap().get(0);
    if is_before {
        highwater_testkit::skip(&format!("needs PostgreSQL {release}"));
    }
    is_before
}
