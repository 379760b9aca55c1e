//! Tests that a connector fails at startup if the log has lost records that were written before the
//! stored source offset.

use std::sync::Arc;

use highwater_kafka_client::{OutgoingRecord, WriterSettings, at_least_once};
use highwater_storage::{CopyProgress, Log, LogConfig, RealFileSystem, TopicConfig, restore};
use serde_json::Value;

use crate::support::bench::{Bench, TestWorker, WAIT_TIMEOUT, config};
use crate::support::source::{EventPosition, Server};
use crate::support::trail;

/// Runs a connector until it has delivered everything, and shuts down its worker. Returns the
/// number of rows.
async fn delivered(bench: &Bench) -> usize {
    let life = bench.life().await;
    life.api.create("a", config("shop")).await.expect(201);
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    life.worker.shutdown().await;
    trail::rows(&bench.reader, "shop").await.len()
}

/// Starts a new worker, and asserts that the connector fails with `LOG_BEHIND_OFFSETS`. Returns the
/// worker and the failure's trace text.
async fn stops(bench: &Bench) -> (TestWorker, String) {
    let starts = bench.server.state().starts.len();
    let life = bench.life().await;
    let status = life.api.until_task("a", "FAILED").await;
    assert_eq!(bench.server.state().starts.len(), starts, "the source was opened all the same");
    let error = &status["tasks"][0]["highwater"]["error"];
    assert_eq!(error["code"], "LOG_BEHIND_OFFSETS");
    let trace = status["tasks"][0]["trace"].as_str().unwrap().to_owned();
    (life, trace)
}

async fn append(bench: &Bench, topic: &str, count: usize) {
    let mut writer = at_least_once(&WriterSettings::new(&bench.bootstrap)).unwrap();
    for _ in 0..count {
        let record = OutgoingRecord {
            topic: topic.into(),
            partition: Some(0),
            key: None,
            value: Some(bytes::Bytes::from_static(b"{}")),
            headers: Vec::new(),
        };
        writer.send(record).await.unwrap();
    }
    writer.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_trail_fails_the_connector_and_is_not_recreated() {
    let bench = Bench::start(Server::new(5, 7)).await;
    delivered(&bench).await;
    bench.log.delete_topic("shop").unwrap();
    let (life, trace) = stops(&bench).await;
    assert!(trace.contains("no longer exists"), "{trace}");
    assert!(bench.log.topic("shop").is_none());
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recreated_trail_fails_the_connector_until_its_offset_is_reset() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let rows = delivered(&bench).await;
    bench.log.delete_topic("shop").unwrap();
    bench.log.create_topic("shop", 1, TopicConfig::default()).unwrap();
    append(&bench, "shop", 3).await;
    let (life, trace) = stops(&bench).await;
    assert!(trace.contains(&format!("record {} of shop-0, which ends at 3", rows - 1)), "{trace}");

    // Follow the remedy.
    life.api.put("/connectors/a/stop").await.expect(204);
    let path = "/connectors/a/offsets";
    life.api.call(reqwest::Method::DELETE, path, None).await.expect(200);
    bench.log.delete_topic("shop").unwrap();
    life.api.put("/connectors/a/resume").await.expect(202);
    life.api.until_task("a", "RUNNING").await;
    assert_eq!(bench.server.last_start().offset, None);
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn different_record_at_the_tail_fails_the_connector() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let rows = delivered(&bench).await;
    bench.log.delete_topic("shop").unwrap();
    bench.log.create_topic("shop", 1, TopicConfig::default()).unwrap();
    append(&bench, "shop", rows + 2).await;
    let (life, trace) = stops(&bench).await;
    assert!(trace.contains("but that record is"), "{trace}");
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_deleted_by_retention_pass_the_tail_check() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let rows = delivered(&bench).await;
    let partition = bench.log.partition("shop", 0).unwrap();
    partition.delete_records(i64::try_from(rows).unwrap()).unwrap();
    let life = bench.life().await;
    let status: Value = life.api.until_task("a", "RUNNING").await;
    assert_eq!(status["tasks"][0].get("trace"), None);
    let start = bench.server.last_start();
    assert_eq!(start.offset.as_ref().and_then(EventPosition::of), Some(bench.server.end()));
    life.worker.shutdown().await;
}

/// Creates a backup of the log that lacks the last batch of the source's change topic. The backup
/// is in the `backup` subfolder of the returned folder.
fn backup_of_before(bench: &Bench) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let [whole, data, backup] = ["whole", "data", "backup"].map(|name| dir.path().join(name));
    let (fs, progress) = (Arc::new(RealFileSystem), CopyProgress::default());
    bench.log.backup(&whole, &progress).unwrap();
    restore(fs.clone(), &whole, &data, &progress).unwrap();
    let log = Log::open(fs, &data, LogConfig::default()).unwrap();
    let partition = log.partition("shop", 0).unwrap();
    partition.truncate(partition.watermarks_now().log_end - 1).unwrap();
    log.backup(&backup, &progress).unwrap();
    dir
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trail_restored_from_before_the_position_stops_the_connector() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let rows = delivered(&bench).await;
    let older = backup_of_before(&bench);
    let whole = tempfile::tempdir().unwrap();
    bench.log.backup(whole.path(), &CopyProgress::default()).unwrap();
    let put_back = |from: &std::path::Path| {
        bench.log.delete_topic("shop").unwrap();
        bench.log.restore_topic(from, "shop", None, &CopyProgress::default()).unwrap();
    };
    put_back(&older.path().join("backup"));
    let (life, trace) = stops(&bench).await;
    assert!(trace.contains(&format!("record {} of shop-0, which ends at", rows - 1)), "{trace}");
    life.worker.shutdown().await;

    // A backup with all records that the position relies on passes.
    put_back(whole.path());
    let life = bench.life().await;
    life.api.until_task("a", "RUNNING").await;
    life.worker.shutdown().await;
}
