//! Tests tables that change while the connector is stopped, and killing the task while it reports
//! those changes to consumers.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::{
    ConnectorError, Generation, OwnRecord, RecordKind, SourceConnector as _, SourceItem,
    SourceOffset, SourceRecord, Start, TaskStore,
};
use highwater_sqlserver::SqlServerConnector;
use serde_json::Value;

use crate::double::TestDatabase;

/// A test log that saves the source offset as soon as each record is written.
#[derive(Default)]
struct Log {
    records: Mutex<Vec<SourceRecord>>,
    offset: Mutex<Option<SourceOffset>>,
}

#[async_trait]
impl TaskStore for Log {
    async fn store(&self, offset: &SourceOffset) -> Result<(), ConnectorError> {
        *self.offset.lock().unwrap() = Some(offset.clone());
        Ok(())
    }

    async fn read_back(
        &self,
        topic: &str,
        _: i64,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        let records = self.records.lock().unwrap();
        for record in records.iter().filter(|record| *record.topic == *topic) {
            take(OwnRecord { offset: 0, key: record.key.clone(), value: record.value.clone() });
        }
        Ok(())
    }
}

impl Log {
    fn start(&self) -> Start {
        let records = self.records.lock().unwrap();
        let tables = records
            .iter()
            .filter(|record| record.kind == RecordKind::TableDescription)
            .map(|record| serde_json::from_slice(record.value.as_ref().unwrap()).unwrap());
        let offset = self.offset.lock().unwrap().clone();
        Start { offset, generation: Generation::from_bits(1), tables: tables.collect() }
    }
}

/// Returns the operation and the table of a change event.
fn event(record: &SourceRecord) -> Option<String> {
    record.hw.as_ref()?;
    let value: Value = serde_json::from_slice(record.value.as_ref()?).unwrap();
    Some(format!("{} {}", value["op"].as_str()?, value["source"]["table"].as_str()?))
}

struct Pipeline {
    database: TestDatabase,
    log: Arc<Log>,
}

impl Pipeline {
    /// Creates captured tables with one row each.
    async fn new(tables: &[&str]) -> Self {
        let mut database = TestDatabase::new().await;
        for table in tables {
            database
                .run(&format!("CREATE TABLE {table} (id int PRIMARY KEY, n decimal(5, 2))"))
                .await;
            database.run(&format!("INSERT INTO {table} VALUES (1, 1.26)")).await;
            database.enable(table, table).await;
        }
        Self { database, log: Arc::default() }
    }

    /// Runs a task until it has caught up, and returns its events.
    async fn run(&self, settings: &[(&str, &str)]) -> Vec<String> {
        self.run_until(settings, None).await
    }

    /// Runs a task and returns its events. If `lost` is set, the task is killed just before that
    /// event is written. Otherwise it runs until it has caught up.
    async fn run_until(&self, settings: &[(&str, &str)], lost: Option<&str>) -> Vec<String> {
        let connector = SqlServerConnector::default();
        let config = connector.config().parse(&self.database.properties(settings), &[]).unwrap();
        let mut task = connector.task(&config).unwrap();
        task.start(self.log.start(), Arc::<Log>::clone(&self.log)).await.unwrap();
        task.request_barrier();
        let (mut events, began) = (Vec::new(), Instant::now());
        while !task.has_passed_barrier() {
            assert!(began.elapsed() < Duration::from_secs(120), "{}", task.activity());
            for item in task.poll().await.unwrap() {
                let SourceItem::Record(record) = item else { continue };
                let event = event(&record);
                if lost.is_some() && event.as_deref() == lost {
                    return events;
                }
                events.extend(event);
                self.log.store(&record.position.offset()).await.unwrap();
                self.log.records.lock().unwrap().push(record);
            }
        }
        assert_eq!(lost, None, "the task wrote only {events:?}");
        events
    }
}

#[tokio::test]
async fn initial_only_reads_an_added_table_and_leaves_the_other_copies_alone() {
    let mut pipeline = Pipeline::new(&["a", "b", "c"]).await;
    let only = |tables| [("snapshot.mode", "initial_only"), ("table.include.list", tables)];
    assert_eq!(pipeline.run(&only("dbo.a,dbo.b")).await.len(), 6);
    pipeline.database.run("DROP TABLE a; ALTER TABLE b ALTER COLUMN n decimal(5, 1)").await;
    let all = only("dbo.a,dbo.b,dbo.c");
    let mut events = pipeline.run(&all).await;
    events.retain(|event| event != "ddl b");
    assert_eq!(events, ["ddl c", "snapshot_begin c", "r c", "snapshot_end c"]);
    assert!(pipeline.run(&all).await.is_empty());
}

#[tokio::test]
async fn a_drop_is_announced_once_after_a_kill_before_its_record() {
    let mut pipeline = Pipeline::new(&["a", "b"]).await;
    pipeline.run(&[]).await;
    pipeline.database.run("DROP TABLE a").await;
    pipeline.run_until(&[], Some("ddl a")).await;
    assert_eq!(pipeline.run(&[]).await, ["ddl a", "snapshot_begin a", "snapshot_end a"]);
    assert!(pipeline.run(&[]).await.is_empty());
}

#[tokio::test]
async fn a_gap_is_announced_once_after_a_kill_before_its_record() {
    let mut pipeline = Pipeline::new(&["a", "b"]).await;
    pipeline.run(&[]).await;
    let disable = "EXEC sys.sp_cdc_disable_table @source_schema = 'dbo', @source_name = 'a', \
                   @capture_instance = 'all'; UPDATE a SET n = 2";
    pipeline.database.run(disable).await;
    pipeline.database.enable("a", "a").await;
    pipeline.run_until(&[], Some("gap a")).await;
    assert_eq!(pipeline.run(&[]).await, ["gap a", "snapshot_begin a", "r a", "snapshot_end a"]);
    assert!(pipeline.run(&[]).await.is_empty());
}

#[tokio::test]
async fn a_reused_column_name_causes_a_second_read_unless_consumers_follow_ids() {
    for (follows_ids, is_read) in [("false", true), ("true", false)] {
        let settings = [("consumers.follow.ids", follows_ids)];
        let mut pipeline = Pipeline::new(&["a"]).await;
        pipeline.run(&settings).await;
        pipeline.database.run("ALTER TABLE a DROP COLUMN n").await;
        assert_eq!(pipeline.run(&settings).await, ["ddl a"]);
        pipeline.database.run("ALTER TABLE a ADD n decimal(5, 2)").await;
        pipeline.database.enable("a", "a_v2").await;
        let events = pipeline.run(&settings).await;
        assert_eq!(events.iter().any(|event| event == "r a"), is_read, "{events:?}");
    }
}

#[tokio::test]
async fn a_ddl_record_that_waits_for_the_end_of_a_transaction_survives_a_kill() {
    let mut pipeline = Pipeline::new(&["a", "b"]).await;
    pipeline.run(&[]).await;
    pipeline
        .database
        .run("BEGIN TRAN; INSERT INTO b VALUES (2, 1); DELETE b WHERE id = 1; COMMIT")
        .await;
    pipeline.run_until(&[], Some("d b")).await;
    pipeline.database.run("ALTER TABLE a ALTER COLUMN n decimal(9, 2)").await;
    // The start after the capture job's scan describes the table in the middle of the transaction.
    pipeline.database.run("EXEC sys.sp_cdc_scan").await;
    pipeline.run_until(&[], Some("ddl a")).await;
    assert_eq!(pipeline.run(&[]).await, ["ddl a"]);
    assert!(pipeline.run(&[]).await.is_empty());
}

/// The first run stores what release 0.5.0 stored for a table whose newest instance is narrower.
#[tokio::test]
async fn a_table_returns_from_a_narrower_instance_and_is_read_again() {
    let mut pipeline = Pipeline::new(&["a"]).await;
    let follows_ids = ("consumers.follow.ids", "true");
    pipeline.run(&[follows_ids]).await;
    let narrow = "EXEC sys.sp_cdc_enable_table 'dbo', 'a', @role_name = NULL, \
                  @capture_instance = 'other_tool', @captured_column_list = 'id'";
    pipeline.database.run(&format!("{narrow}; UPDATE a SET n = 2")).await;
    assert_eq!(pipeline.run(&[follows_ids]).await, ["u a"]);

    let forced = [follows_ids, ("internal.capture.instance.include.list", "other_tool")];
    assert_eq!(pipeline.run(&forced).await, ["ddl a"]);
    pipeline.database.run("UPDATE a SET n = NULL; INSERT INTO a VALUES (2, NULL)").await;
    assert_eq!(pipeline.run(&forced).await, ["c a"]);

    let events = pipeline.run(&[follows_ids]).await;
    assert_eq!(events, ["ddl a", "snapshot_begin a", "r a", "r a", "snapshot_end a"]);
    assert!(pipeline.run(&[follows_ids]).await.is_empty());
}
