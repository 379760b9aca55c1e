//! Runs a trail through the event engine into a real file.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{
    AllowedPaths, Column, ConnectorError, LogRecord, OwnRecord, Receipt, SideTopics,
    SinkConnector as _, SinkContext, SinkOffsets, SinkRecord, TableDescription, TopicPartition,
};
use highwater_example_transport::FileEventSink;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

/// The worker's services for a trail with the table `public.orders`.
#[derive(Default)]
struct Worker {
    /// The offset and the error code of each dead letter.
    dead_letters: Mutex<Vec<(i64, &'static str)>>,
}

#[async_trait]
impl SinkContext for Worker {
    fn rewind(&self, _: &TopicPartition, _: i64) {}

    fn request_commit(&self) {}

    async fn report(
        &self,
        record: &SinkRecord,
        error: ConnectorError,
    ) -> Result<(), ConnectorError> {
        self.dead_letters.lock().push((record.original.offset, error.code));
        Ok(())
    }

    fn keeps_dead_letters(&self) -> bool {
        true
    }

    fn side_topics(&self) -> Option<&dyn SideTopics> {
        Some(self)
    }

    async fn publish(&self, _: &[Receipt]) -> Result<(), ConnectorError> {
        Ok(())
    }
}

#[async_trait]
impl SideTopics for Worker {
    async fn read(
        &self,
        _: &str,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        let text = |name| column(name, "text", "string");
        let orders = TableDescription {
            table: "public.orders".to_owned(),
            version: 1,
            columns: vec![column("id", "integer", "number"), text("note"), text("card")],
            ..TableDescription::default()
        };
        let value = Some(serde_json::to_vec(&orders).unwrap().into());
        take(OwnRecord { offset: 0, key: None, value });
        Ok(())
    }
}

fn column(name: &str, source_type: &str, json_type: &str) -> Column {
    Column {
        name: name.to_owned(),
        source_type: source_type.to_owned(),
        json_type: json_type.to_owned(),
        type_id: if source_type == "text" { "25:-1" } else { "23:-1" }.to_owned(),
        key: name == "id",
        nullable: name != "id",
        id: None,
    }
}

/// Returns the record of a new row, whose id is its offset.
fn record(id: i64, operation: &str, note: &str) -> SinkRecord {
    let value = json!({
        "before": null,
        "after": {"id": id, "note": note, "card": "4111"},
        "source": {"name": "shop", "schema": "public", "table": "orders"},
        "transaction": null, "op": operation, "ts_ms": 0,
    });
    let hw = json!({"v": 1, "g": "07", "lane": "pg", "pos": "1", "i": id, "tv": 1});
    SinkRecord::raw(LogRecord {
        from: TopicPartition::new("shop", 0),
        offset: id,
        timestamp: 0,
        key: Some(json!({"id": id}).to_string().into()),
        value: Some(value.to_string().into()),
        headers: vec![("hw".to_owned(), hw.to_string().into())],
    })
}

#[tokio::test]
async fn the_file_gets_the_selected_and_masked_events_in_order() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("events.jsonl");
    std::fs::write(&file, r#"{"torn"#).unwrap();

    let sink = FileEventSink::new(AllowedPaths::new("allowed", [folder.path().to_owned()]));
    let shape = json!({"public.orders": {"where": "id <> 2", "mask": {"card": "null"}}});
    let values = [("events.file", file.display().to_string()), ("shape", shape.to_string())];
    let values = values.map(|(key, value)| (key.to_owned(), value)).into();
    let mut task = sink.task(&sink.config().parse(&values, &[]).unwrap()).unwrap();
    let worker = Arc::new(Worker::default());
    task.start(worker.clone()).await.unwrap();

    let records = [
        record(0, "r", "a snapshot's row is no event"),
        record(1, "c", "first"),
        record(2, "c", "fails the condition"),
        record(3, "c", &"too large ".repeat(10_000)),
        record(4, "c", "second"),
    ];
    assert!(records.iter().all(|record| task.reads_raw(&record.original)));
    assert_eq!(task.put(&records).await.unwrap(), 5, "{:?}", task.trouble());

    let end = SinkOffsets::from([(TopicPartition::new("shop", 0), 5)]);
    let durable = async {
        while task.pre_commit(&end).await.unwrap() != end {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(60), durable).await.unwrap();

    let text = std::fs::read_to_string(&file).unwrap();
    let events = text.lines().skip(1).map(|line| line.parse::<Value>().unwrap());
    let rows: Vec<_> = events.map(|event| event["row"].clone()).collect();
    let row = |id: i64, note: &str| json!({"id": id, "note": note, "card": null});
    assert_eq!(rows, [row(1, "first"), row(4, "second")]);
    assert_eq!(*worker.dead_letters.lock(), [(3, "FILE_REJECTED")]);
}
