//! A sink task on a folder, with a trail in memory and a source that can offer its tables.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use highwater_cdc::decode::hw_header;
use highwater_cdc::direct::{self, Rows};
use highwater_cdc::{DirectOutcome, DirectReport, DirectSinks};
use highwater_connector::{
    Column, ConnectorError, Generation, HW_HEADER, Hw, LogRecord, Receipt, SinkContext, SinkRecord,
    SinkTask as _, SourceBarrier, TableDescription, TableIdentity, TopicPartition,
};
use highwater_sink_conformance::Subject as _;
use highwater_sink_task::CopyTask;
use serde_json::{Value, json};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::Folder;
use crate::catalog::TableName;
use crate::settings::Settings;
use crate::sink::IcebergStore;
use crate::sink::errors::Result;
use crate::table::COMPLETE;

const TOPIC: &str = "shop";

/// Ends a wait that would never end.
const TIMEOUT: Duration = Duration::from_mins(2);

fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

/// Describes a table with the columns `id` and `note`. Only `t` has a key.
fn description(table: &str) -> TableDescription {
    let column = |name: &str, source_type: &str, key: bool| Column {
        name: name.to_owned(),
        id: Some(name.to_owned()),
        source_type: source_type.to_owned(),
        nullable: !key,
        key,
        ..Column::default()
    };
    let id = Some(table.to_owned());

    TableDescription {
        table: format!("public.{table}"),
        version: 1,
        columns: vec![column("id", "integer", table == "t"), column("note", "text", false)],
        identity: TableIdentity { id, revision: 1, ..TableIdentity::default() },
        ..TableDescription::default()
    }
}

struct TaskServices {
    /// The offset of the next record to deliver.
    position: AtomicI64,
    /// Whether the source's snapshot is running, so that it passes no barrier.
    is_reading: watch::Sender<bool>,
}

#[async_trait]
impl SinkContext for TaskServices {
    fn rewind(&self, _partition: &TopicPartition, offset: i64) {
        self.position.store(offset, Ordering::Relaxed);
    }

    fn request_commit(&self) {}

    async fn report(&self, _record: &SinkRecord, error: ConnectorError) -> Result<()> {
        Err(error)
    }

    fn keeps_dead_letters(&self) -> bool {
        false
    }

    async fn publish(&self, _receipts: &[Receipt]) -> Result<()> {
        Ok(())
    }

    async fn source_barrier(&self, _topic: &str) -> Result<Option<SourceBarrier>> {
        self.is_reading.subscribe().wait_for(|is_reading| !is_reading).await.unwrap();
        Ok(None)
    }

    async fn table_descriptions(&self, _topic: &str) -> Result<Vec<TableDescription>> {
        Ok(vec![description("t"), description("bag")])
    }
}

/// The source's side of an offer that the sink has answered.
pub(super) struct Transfer {
    sinks: DirectSinks,
    /// `None` if the sink has not accepted the offer.
    rows: Option<mpsc::Sender<Rows>>,
    report: JoinHandle<DirectReport>,
}

impl Transfer {
    pub(super) async fn send(&self, batch: &'static str) {
        self.pass(Rows::Batch(batch.into())).await;
    }

    async fn pass(&self, rows: Rows) {
        if let Some(queue) = &self.rows {
            // The sink may have given up.
            let _ = queue.send(rows).await;
        }
    }

    pub(super) async fn finish(self) -> DirectOutcome {
        self.pass(Rows::End(0)).await;
        self.abandon().await
    }

    /// Sends nothing more.
    pub(super) async fn abandon(mut self) -> DirectOutcome {
        drop(self.rows);
        self.sinks.conclude(self.report.await.unwrap())
    }
}

pub(super) struct TestPipeline {
    pub(super) folder: Folder,
    /// The source's name of its connector.
    pub(super) source: &'static str,
    configure: fn(&mut Settings),
    trail: Vec<LogRecord>,
    services: Arc<TaskServices>,
    task: CopyTask<IcebergStore>,
}

impl TestPipeline {
    pub(super) async fn start(configure: fn(&mut Settings)) -> Self {
        let mut folder = Folder::new();
        folder.reset().await;
        let services =
            TaskServices { position: AtomicI64::new(0), is_reading: watch::Sender::new(true) };

        let mut pipeline = Self {
            task: CopyTask::new(IcebergStore::new(folder.settings())),
            folder,
            source: "postgresql",
            configure,
            trail: Vec::new(),
            services: Arc::new(services),
        };
        pipeline.restart().await;
        pipeline
    }

    /// Ends the task without a last commit.
    pub(super) async fn kill(&mut self) {
        self.task.stop().await;
    }

    pub(super) async fn restart(&mut self) {
        let mut settings = self.folder.settings();
        (self.configure)(&mut settings);

        self.task = CopyTask::new(IcebergStore::new(settings));
        self.task.start(Arc::clone(&self.services) as _).await.unwrap();
        self.open().await;
    }

    async fn open(&mut self) {
        self.task.open(&[(partition(), 0)].into()).await.unwrap();
    }

    /// Appends a record. A change is a transaction of its own.
    pub(super) fn append(&mut self, table: &str, op: &str, after: &Value) -> &mut LogRecord {
        let offset = self.trail.len() as i64;
        let is_change = matches!(op, "c" | "u");
        let hw = Hw {
            generation: Generation::from_bits(1),
            lane: is_change.then(|| "log".to_owned()),
            position: format!("{offset:08}"),
            index: 0,
            part: 0,
            commit_time_us: None,
            table_version: Some(1),
            xid: None,
            count: is_change.then_some(1),
            repeats_from_us: None,
        };

        let source =
            json!({ "connector": self.source, "name": TOPIC, "schema": "public", "table": table });
        let mut value = json!({ "before": null, "after": after, "source": source, "op": op });
        if op == "gap" {
            value["code"] = DirectSinks::GAP_CODE.into();
        }

        self.trail.push(LogRecord {
            from: partition(),
            offset,
            timestamp: offset,
            key: None,
            value: Some(value.to_string().into()),
            headers: vec![(HW_HEADER.to_owned(), hw.encode().into())],
        });
        self.trail.last_mut().unwrap()
    }

    /// Appends the inserts of one source transaction.
    pub(super) fn append_transaction(&mut self, rows: &[(&str, Value)]) {
        let position = format!("{:08}", self.trail.len());
        for (index, (table, row)) in (0..).zip(rows) {
            let record = self.append(table, "c", row);
            let count = Some(index + 1).filter(|count| *count == rows.len() as u64);
            let own = hw_header(&record.headers).unwrap();
            let hw = Hw { position: position.clone(), index, count, ..own };
            record.headers = vec![(HW_HEADER.to_owned(), hw.encode().into())];
        }
    }

    /// Appends a snapshot whose rows have the ids from 1.
    pub(super) fn append_snapshot(&mut self, table: &str, notes: &[&str]) {
        self.append(table, "snapshot_begin", &Value::Null);
        for (id, note) in (1..).zip(notes) {
            self.append(table, "r", &json!({ "id": id, "note": note }));
        }
        self.append(table, "snapshot_end", &Value::Null);
    }

    pub(super) fn announce(&mut self, table: &str, offer: Bytes) {
        self.append(table, "gap", &Value::Null).headers.push((direct::HEADER.to_owned(), offer));
    }

    /// Offers the cells `note` and `id`, which is not the table's order.
    pub(super) async fn offer(&mut self, table: &str) -> Transfer {
        let sinks = DirectSinks::new("copy").unwrap();
        let invitation = sinks.invite(["note", "id"].map(direct::Column::of_cells).into(), 1);
        self.announce(table, invitation.id());
        self.deliver().await;

        let (demand, fanout) = invitation.gather().await;
        let rows = demand.map(|demand| demand.rows);
        Transfer { sinks, rows, report: tokio::spawn(fanout.run()) }
    }

    pub(super) async fn copy(&mut self, table: &str, batches: &[&'static str]) -> DirectOutcome {
        let transfer = self.offer(table).await;
        for batch in batches {
            transfer.send(batch).await;
        }
        transfer.finish().await
    }

    pub(super) fn end_first_snapshot(&self) {
        self.services.is_reading.send_replace(false);
    }

    /// Passes the unread records to the task, and opens it again whenever it needs a new pass.
    async fn deliver(&mut self) {
        let services = Arc::clone(&self.services);
        loop {
            if self.task.needs_reopening() {
                self.open().await;
            }
            let unread = &self.trail[services.position.load(Ordering::Relaxed) as usize..];
            if unread.is_empty() {
                return;
            }
            let records: Vec<_> = unread.iter().cloned().map(SinkRecord::raw).collect();
            let count = self.task.put(&records).await.unwrap();
            services.position.fetch_add(count as i64, Ordering::Relaxed);
        }
    }

    pub(super) async fn wait_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let began = Instant::now();
        while !is_done(self) {
            assert!(self.task.trouble().is_none(), "{:?}", self.task.trouble());
            assert!(began.elapsed() < TIMEOUT, "{:?}", self.task.facts());
            tokio::time::sleep(Duration::from_millis(10)).await;
            self.deliver().await;
        }
    }

    /// Waits until the sink has committed the whole trail.
    pub(super) async fn settle(&mut self) {
        self.deliver().await;
        let end = [(partition(), self.trail.len() as i64)].into();
        self.wait_until(|pipeline| pipeline.task.progress(&end).unwrap().confirmed == end).await;
    }

    pub(super) fn fact(&self, name: &str) -> Option<String> {
        self.task.facts().into_iter().find(|(own, _)| *own == name).map(|(_, text)| text)
    }

    fn is_marked_complete(&self, name: &TableName) -> bool {
        let table = self.folder.settings().target.connect().unwrap().peek(name).unwrap();
        table.is_some_and(|table| table.metadata.properties[COMPLETE] == "true")
    }

    pub(super) fn is_complete(&self, table: &str) -> bool {
        self.is_marked_complete(&self.folder.settings().table_name(&format!("public.{table}")))
    }

    pub(super) fn is_lake_complete(&self) -> bool {
        self.is_marked_complete(&self.folder.settings().state_table())
    }

    pub(super) async fn notes(&mut self, table: &str) -> Vec<String> {
        let mut notes = self.folder.notes(table).await;
        notes.sort();
        notes
    }

    /// Checks that a table is complete with these sorted notes, and that the status has no complaint.
    pub(super) async fn assert_equal(&mut self, table: &str, notes: &[&str]) {
        assert_eq!(self.notes(table).await, notes);
        assert!(self.is_complete(table));
        for name in ["gaps", "tables_incomplete", "warnings"] {
            assert_eq!(self.fact(name), None, "{name}");
        }
    }
}
