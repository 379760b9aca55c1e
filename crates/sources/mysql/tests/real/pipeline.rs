//! A test harness that runs a source task, and stores the task's records and offset as a worker
//! would.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use highwater_cdc::decode::DedupState;
use highwater_connector::{
    ActionWrite, Config, ConnectorError, Finding, Generation, LoggedRecord, OperatorAction,
    OwnRecord, RecordKind, SourceConnector as _, SourceItem, SourceOffset, SourceRecord,
    SourceTask, Start, TaskStore,
};
use highwater_mysql::MySqlConnector;
use highwater_testkit::Deadline;
use highwater_testkit::mysql::{Server, Session};
use serde_json::Value;

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) records: Vec<SourceRecord>,
    pub(crate) offset: Option<SourceOffset>,
    /// The record count and the source offset at the last call of `store`.
    stored: (usize, Option<SourceOffset>),
    generation: u64,
    signals: Vec<OwnRecord>,
}

#[derive(Default)]
pub(crate) struct Store(pub(crate) Mutex<Log>);

#[async_trait]
impl TaskStore for Store {
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError> {
        let mut log = self.0.lock().unwrap();
        (log.stored, log.offset) =
            ((log.records.len(), Some(offset.clone())), Some(offset.clone()));
        Ok(())
    }

    async fn start_generation(&self, offset: &SourceOffset) -> Result<Generation, ConnectorError> {
        self.store(offset).await?;
        let mut log = self.0.lock().unwrap();
        log.generation += 1;
        Ok(Generation::from_bits(log.generation))
    }

    async fn read_back(
        &self,
        topic: &str,
        from: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        let log = self.0.lock().unwrap();
        match topic {
            "shop.signals" => {
                log.signals.iter().filter(|it| it.offset >= from).cloned().for_each(take)
            }
            _ => {
                let own = |it: &SourceRecord| OwnRecord {
                    offset: 0,
                    key: it.key.clone(),
                    value: it.value.clone(),
                };
                log.records.iter().filter(|it| &*it.topic == topic).map(own).for_each(take);
            }
        }
        Ok(())
    }

    async fn read_newest_first(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(LoggedRecord) -> ControlFlow<()> + Send),
    ) -> Result<(), ConnectorError> {
        let log = self.0.lock().unwrap();
        let logged = |it: &SourceRecord| LoggedRecord {
            partition: 0,
            key: it.key.clone(),
            value: it.value.clone(),
            hw: it.hw.clone(),
        };
        let _ = log
            .records
            .iter()
            .rev()
            .filter(|it| &*it.topic == topic)
            .map(logged)
            .try_for_each(take);
        Ok(())
    }
}

pub(crate) struct Pipeline {
    pub(crate) db: Session,
    pub(crate) store: Arc<Store>,
    properties: BTreeMap<String, String>,
    task: Option<Box<dyn SourceTask>>,
}

impl Pipeline {
    /// Creates a database with `setup`. The task starts at the first poll.
    pub(crate) fn new(server: &Server, setup: &str, settings: &[(&str, &str)]) -> Self {
        let mut db = server.database();
        db.run(setup);
        let basics = [
            ("database.hostname", "127.0.0.1"),
            ("database.port", &server.port),
            ("database.user", "root"),
            ("database.ssl.mode", "disabled"),
            ("database.include.list", &db.database),
            ("topic.prefix", "shop"),
        ];
        let properties = basics
            .iter()
            .chain(settings)
            .map(|(key, value)| ((*key).to_owned(), value.replace("$DB", &db.database)));
        Self { properties: properties.collect(), db, store: Arc::default(), task: None }
    }

    /// Creates a pipeline as `new` does, then starts the task and waits until it has caught up.
    pub(crate) async fn started(server: &Server, setup: &str, settings: &[(&str, &str)]) -> Self {
        let mut pipeline = Self::new(server, setup, settings);
        pipeline.sync().await.unwrap();
        pipeline
    }

    /// Stops the task and changes a setting.
    pub(crate) fn set(&mut self, key: &str, value: &str) {
        self.stop();
        self.properties.insert(key.to_owned(), value.replace("$DB", &self.db.database));
    }

    pub(crate) fn config(&self) -> Config {
        MySqlConnector::default().config().parse(&self.properties, &[]).unwrap()
    }

    pub(crate) fn offset(&self) -> SourceOffset {
        self.store.0.lock().unwrap().offset.clone().unwrap_or_default()
    }

    pub(crate) async fn findings(&self) -> Vec<Finding> {
        MySqlConnector::default().examine(&self.config(), Some(&self.offset())).await.unwrap()
    }

    /// Stops the task cleanly, so that the stored offset includes every record written.
    pub(crate) fn stop(&mut self) {
        self.task = None;
    }

    /// Simulates a crash, which loses some of the records written since the last `store` and may
    /// leave the offset behind the rest.
    ///
    /// `pick(n)` chooses these cut points, and must return a number up to `n`.
    pub(crate) fn crash(&mut self, mut pick: impl FnMut(usize) -> usize) {
        self.stop();
        let mut log = self.store.0.lock().unwrap();
        let (durable, offset) = log.stored.clone();
        let kept = durable + pick(log.records.len() - durable);
        let covered = log.records[durable..durable + pick(kept - durable)].last();
        log.offset = covered.map(|it| it.position.offset()).or(offset);
        log.records.truncate(kept);
        log.stored = (kept, log.offset.clone());
    }

    pub(crate) async fn poll(&mut self) -> Result<(), ConnectorError> {
        let mut task = match self.task.take() {
            Some(task) => task,
            None => self.start().await?,
        };
        let items = task.poll().await?;
        let mut log = self.store.0.lock().unwrap();
        log.offset = items.last().map_or(log.offset.clone(), |item| match item {
            SourceItem::Record(record) => Some(record.position.offset()),
            SourceItem::Idle(position) => Some(position.offset()),
            SourceItem::Values(_) => unreachable!(),
        });
        log.records.extend(
            items
                .into_iter()
                .filter_map(|it| if let SourceItem::Record(it) = it { Some(it) } else { None }),
        );
        self.task = Some(task);
        Ok(())
    }

    async fn start(&mut self) -> Result<Box<dyn SourceTask>, ConnectorError> {
        let start = {
            let mut log = self.store.0.lock().unwrap();
            log.stored = (log.records.len(), log.offset.clone());
            let described = log.records.iter().filter(|it| it.kind == RecordKind::TableDescription);
            let tables = described
                .map(|it| serde_json::from_slice(it.value.as_ref().unwrap()).unwrap())
                .collect();
            Start {
                offset: log.offset.clone(),
                generation: Generation::from_bits(log.generation),
                tables,
            }
        };
        let mut task = MySqlConnector::default().task(&self.config())?;
        task.start(start, Arc::clone(&self.store) as _).await.map(|()| task)
    }

    pub(crate) fn fact(&self, name: &str) -> String {
        self.task
            .iter()
            .flat_map(|it| it.facts())
            .find(|it| it.0 == name)
            .map(|it| it.1)
            .unwrap_or_default()
    }

    /// Returns true once `snapshot.mode=initial_only` has stored its last record.
    pub(crate) fn is_complete(&self) -> bool {
        self.task.as_ref().is_some_and(|task| task.activity().contains("the snapshot is complete"))
    }

    pub(crate) async fn until(
        &mut self,
        is_done: impl Fn(&Self) -> bool,
    ) -> Result<(), ConnectorError> {
        let deadline = Deadline::start();
        self.poll().await?;
        while !is_done(self) {
            deadline.check(format_args!("{:?}", self.task.as_ref().map(|task| task.activity())));
            self.poll().await?;
        }
        Ok(())
    }

    /// Polls the task until it has delivered all changes logged so far, and has finished any
    /// snapshots that those changes trigger.
    pub(crate) async fn sync(&mut self) -> Result<(), ConnectorError> {
        let end = self.db.log_end();
        let is_idle = |it: &Self| {
            let at = it
                .fact("binlog_position")
                .split_once(':')
                .map(|(file, pos)| (file.to_owned(), pos.parse().unwrap()));
            at.is_some_and(|at| at >= end) && it.fact("snapshot_table").is_empty()
        };
        self.until(is_idle).await?;
        // The status is ahead of the records. The position after a further statement is not.
        self.db.run("DROP DATABASE IF EXISTS marker");
        let end = self.db.log_end();
        let place = |it: SourceOffset| {
            Some((it.text("file")?.to_owned(), it.number("pos")?.unsigned_abs()))
        };
        self.until(|it| place(it.offset()).is_some_and(|at| at >= end)).await
    }

    /// Requests a barrier, a marker that follows all changes committed so far, and polls until the
    /// task has reached it.
    pub(crate) async fn barrier(&mut self) {
        self.poll().await.unwrap();
        assert!(self.task.as_mut().unwrap().request_barrier());
        let has_passed = |pipeline: &Self| pipeline.task.as_ref().unwrap().has_passed_barrier();
        self.until(has_passed).await.unwrap();
    }

    /// Returns the error that stops the task.
    pub(crate) async fn failure(&mut self) -> ConnectorError {
        self.sync().await.expect_err("the task should have stopped")
    }

    /// Requests a snapshot, and polls until the task has taken the request.
    pub(crate) async fn request(&mut self, arguments: Value) -> Result<(), ConnectorError> {
        let order =
            OperatorAction { name: "snapshot".to_owned(), arguments, offset: Some(self.offset()) };
        let mut outcome = MySqlConnector::default().order(&self.config(), &order).await?.unwrap();
        let ActionWrite::Record { key, value, .. } = outcome.writes.remove(0) else {
            unreachable!()
        };
        {
            let signals = &mut self.store.0.lock().unwrap().signals;
            signals.push(OwnRecord {
                offset: signals.len() as i64,
                key: Some(key),
                value: Some(value),
            });
        }
        let id = outcome.answer["request"].as_str().unwrap();
        let has_id = |it: &SourceRecord| {
            it.value.as_ref().is_some_and(|it| String::from_utf8_lossy(it).contains(id))
        };
        self.until(|it| it.store.0.lock().unwrap().records.iter().any(has_id)).await
    }

    /// Returns the change events that an `exactlyOnce` stream would deliver. Each event's record
    /// key is added as the field `key`.
    pub(crate) fn events(&self) -> Vec<Value> {
        let (log, mut marks) = (self.store.0.lock().unwrap(), DedupState::default());
        let event = |record: &SourceRecord| {
            let hw = record.hw.as_ref().filter(|hw| !marks.is_duplicate(hw))?;
            marks.advance(hw);
            let json = |bytes: &Option<bytes::Bytes>| {
                bytes.as_ref().map_or(Value::Null, |it| serde_json::from_slice(it).unwrap())
            };
            let mut event = json(&record.value);
            (event["key"], event["count"]) = (json(&record.key), hw.count.into());
            event["version"] = hw.table_version.into();
            event["table"] =
                event["source"]["table"].as_str().or(record.topic.rsplit('.').next()).into();
            Some(event)
        };
        log.records.iter().filter_map(event).collect()
    }

    /// Formats each change event as a line with its operation, table and row. Snapshot begin and
    /// end markers are omitted.
    pub(crate) fn changes(&self) -> Vec<String> {
        let shown = |it: &Value| {
            let image = [&it["after"], &it["before"]]
                .into_iter()
                .find(|it| !it.is_null())
                .map(|it| format!(" {it}"));
            format!(
                "{} {}{}",
                it["op"].as_str().unwrap_or("tombstone"),
                it["table"].as_str().unwrap(),
                image.unwrap_or_default()
            )
        };
        self.events()
            .iter()
            .map(shown)
            .filter(|it| !it.starts_with("snapshot_"))
            .map(|it| it.replace('"', ""))
            .collect()
    }

    /// Replays a table's events as a consumer does, and returns its rows by key.
    pub(crate) fn copy_of(&self, table: &str) -> BTreeMap<String, Value> {
        let mut rows = BTreeMap::new();
        for event in self.events().iter().filter(|it| it["table"] == table) {
            let key = |image: &Value| {
                let columns = event["key"].as_object().map(|key| {
                    key.keys().map(|it| image[it].to_string()).collect::<Vec<_>>().join(",")
                });
                columns.unwrap_or_else(|| image.to_string())
            };
            match event["op"].as_str() {
                Some("snapshot_begin" | "t") => rows.clear(),
                Some("c" | "r" | "u" | "d") => {
                    let mut row = rows
                        .remove(&key(&event["before"]))
                        .unwrap_or_else(|| serde_json::json!({}));
                    if let Some(after) = event["after"].as_object() {
                        row.as_object_mut().unwrap().extend(after.clone());
                        rows.insert(key(&event["after"]), row);
                    }
                }
                None => drop(rows.remove(&key(&event["key"]))),
                _ => {}
            }
        }
        rows
    }

    /// Asserts that the replayed table has the values that the database has in these columns.
    #[track_caller]
    pub(crate) fn assert_copied(&mut self, table: &str, columns: &[&str]) {
        let text = |value: &Value| {
            value.as_str().map_or_else(|| value.to_string().replace("null", "NULL"), str::to_owned)
        };
        let line =
            |row: &Value| columns.iter().map(|it| text(&row[it])).collect::<Vec<_>>().join("\t");
        let mut copied: Vec<String> = self.copy_of(table).values().map(line).collect();
        let mut rows = self.db.run(&format!("SELECT {} FROM {table}", columns.join(", ")));
        copied.sort();
        rows.sort();
        assert_eq!(copied, rows, "{table}");
    }
}

/// Returns a subquery with the numbers from 1 to `count` in its column `n`.
pub(crate) fn numbers(count: usize) -> String {
    let digit = (0..32).map(|n| format!("SELECT {n} d")).collect::<Vec<_>>().join(" UNION ALL ");
    format!(
        "(SELECT n FROM (SELECT 1 + a.d + 32 * b.d + 1024 * c.d n FROM ({digit}) a, ({digit}) b, ({digit}) c) x WHERE n <= {count}) numbers"
    )
}
