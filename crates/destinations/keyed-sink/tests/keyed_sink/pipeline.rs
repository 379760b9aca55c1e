//! A trail in memory, and a worker that starts a new task after each failure.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::schema::SchemaChange;
use highwater_connector::{
    Column, Generation, HW_HEADER, Hw, LogRecord, Retry, SinkFailure, SinkRecord, SinkTask,
    TableDescription, TableIdentity, TopicPartition,
};
use highwater_keyed_sink::keyed::{InvalidatingSink, KeyedSink, Space};
use highwater_sink_task::CopyTask;
use highwater_sink_task::selection::Selection;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::memory::{Memory, Model, Result};
use crate::worker::Worker;

const TOPIC: &str = "shop";

fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

pub(crate) struct Pipeline {
    pub(crate) store: Memory,
    pub(crate) worker: Arc<Worker>,
    pub(crate) selection: Selection,
    /// The table of the following records. At first it is `s.t (id PRIMARY KEY, a, b)`.
    pub(crate) table: TableDescription,
    pub(crate) only_invalidates: bool,
    pub(crate) trail: Vec<LogRecord>,
    pub(crate) task: Option<Box<dyn SinkTask>>,
    /// The consumer group's offset.
    confirmed: i64,
}

impl Pipeline {
    pub(crate) fn new() -> Self {
        Self::of(Model::Indexes)
    }

    pub(crate) fn of(model: Model) -> Self {
        let columns = ["id", "a", "b"].map(|name| Column {
            name: name.to_owned(),
            id: Some(name.to_owned()),
            source_type: "text".to_owned(),
            key: name == "id",
            ..Column::default()
        });
        let table = TableDescription {
            table: "s.t".to_owned(),
            columns: columns.into(),
            identity: TableIdentity { id: Some("t".to_owned()), ..TableIdentity::default() },
            ..TableDescription::default()
        };

        let mut pipeline = Self {
            store: Memory::new(model),
            worker: Arc::default(),
            selection: Selection::default(),
            table,
            trail: Vec::new(),
            task: None,
            only_invalidates: false,
            confirmed: 0,
        };
        pipeline.describe(|_| {});
        pipeline
    }

    /// Publishes another version of the table, without a record.
    pub(crate) fn describe(&mut self, edit: impl FnOnce(&mut TableDescription)) {
        edit(&mut self.table);
        self.table.version += 1;
        self.table.identity.revision += 1;
        self.worker.descriptions.lock().push(self.table.clone());
    }

    pub(crate) fn migrate(&mut self, edit: impl FnOnce(&mut TableDescription)) {
        let before = self.table.clone();
        self.describe(edit);
        let change = SchemaChange::between(Some(&before), &self.table);
        self.push(json!({ "before": null, "after": null, "op": "ddl", "schema_change": change }));
    }

    pub(crate) fn append(&mut self, op: &str, before: &Value, after: &Value) {
        self.push(json!({ "before": before, "after": after, "op": op }));
    }

    pub(crate) fn snapshot(&mut self, rows: &[Value]) {
        self.append("snapshot_begin", &Value::Null, &Value::Null);
        rows.iter().for_each(|row| self.append("r", &Value::Null, row));
        self.append("snapshot_end", &Value::Null, &Value::Null);
    }

    /// Appends a record as a transaction of its own.
    fn push(&mut self, mut value: Value) {
        let offset = self.trail.len() as i64;
        let hw = Hw {
            generation: Generation::from_bits(1),
            lane: Some("log".to_owned()),
            position: format!("{offset:08}"),
            index: 0,
            part: 0,
            commit_time_us: None,
            table_version: Some(self.table.version),
            xid: None,
            count: Some(1),
            repeats_from_us: None,
        };
        let table = self.table.table.trim_start_matches("s.");
        value["source"] =
            json!({ "connector": "postgresql", "name": TOPIC, "schema": "s", "table": table });

        self.trail.push(LogRecord {
            from: partition(),
            offset,
            timestamp: offset,
            key: None,
            value: Some(value.to_string().into()),
            headers: vec![(HW_HEADER.to_owned(), hw.encode().into())],
        });
    }

    /// Waits until the sink has committed the whole trail.
    pub(crate) async fn settle(&mut self) {
        for _ in 0..1_000 {
            match self.deliver().await {
                Ok(true) => {
                    self.confirmed = self.trail.len() as i64;
                    return;
                }
                Ok(false) => {}
                Err(error) => {
                    assert_eq!(error.retry, Retry::Backoff, "{error}");
                    self.task = None;
                }
            }
        }
        panic!("the sink did not settle");
    }

    /// Lets the sink do the work of an idle one.
    pub(crate) async fn idle(&mut self) {
        self.settle().await;
        // A table that resumes needs the worker in between, to read the trail again.
        for _ in 0..4 {
            sleep(Duration::from_secs(3)).await;
            self.settle().await;
        }
    }

    fn new_task(&self) -> Box<dyn SinkTask> {
        let store = self.store.clone();
        if self.only_invalidates {
            let sink = InvalidatingSink::new(store).with_selection(self.selection.clone());
            return Box::new(CopyTask::new(sink));
        }
        Box::new(CopyTask::new(
            KeyedSink::new("copy", store).with_selection(self.selection.clone()),
        ))
    }

    /// Offers the unread records. Returns true if all are committed.
    async fn deliver(&mut self) -> Result<bool> {
        if self.task.is_none() {
            let mut task = self.new_task();
            task.start(Arc::clone(&self.worker) as _).await?;
            task.open(&[(partition(), self.confirmed)].into()).await?;
            self.task = Some(task);
        }

        let task = self.task.as_mut().unwrap();
        if task.needs_reopening() {
            *self.worker.position.lock() = self.confirmed;
            task.open(&[(partition(), self.confirmed)].into()).await?;
        }
        let position = *self.worker.position.lock() as usize;
        let records: Vec<_> = self.trail[position..].iter().cloned().map(SinkRecord::raw).collect();
        if !records.is_empty() {
            let count = task.put(&records).await?;
            *self.worker.position.lock() += count as i64;
        }

        sleep(Duration::from_millis(10)).await;
        if let Some(SinkFailure::Failed(error)) = task.trouble() {
            return Err(error);
        }
        if task.needs_reopening() {
            return Ok(false);
        }
        let end = [(partition(), self.trail.len() as i64)].into();
        // An invalidation has no checkpoint, so a new task confirms nothing before its first record.
        let is_read = self.only_invalidates && self.confirmed == self.trail.len() as i64;
        Ok(self.trail.is_empty() || is_read || task.progress(&end).unwrap().confirmed == end)
    }

    pub(crate) fn rows(&self, copy: &str) -> Vec<Value> {
        let container = if let Model::Indexes = self.store.model { copy } else { "" };
        let mut server = self.store.server();
        server.space(container, Space::Rows).values().map(|it| it.parse().unwrap()).collect()
    }

    /// Returns a pair of the id and one column's value for each row of `s.t`.
    pub(crate) fn ids_and_values(&self, column: &str) -> Value {
        self.rows("s.t").iter().map(|row| json!([row["id"], row[column]])).collect()
    }

    /// Adds keys as an application does, in a store without containers.
    pub(crate) fn plant(&self, ids: &[&str]) {
        let keys = ids.iter().map(|id| ((*id).to_owned(), "{}".to_owned()));
        self.store.server().space("", Space::Rows).extend(keys);
    }

    pub(crate) fn ids(&self) -> Vec<String> {
        self.store.server().space("", Space::Rows).keys().cloned().collect()
    }

    /// Gives a column another type, without a record.
    pub(crate) fn declare(&mut self, column: usize, source_type: &str) {
        self.describe(|table| source_type.clone_into(&mut table.columns[column].source_type));
    }

    pub(crate) fn fact(&self, name: &str) -> Option<String> {
        let facts = self.task.as_ref()?.facts();
        facts.into_iter().find(|(own, _)| *own == name).map(|(_, text)| text)
    }
}
