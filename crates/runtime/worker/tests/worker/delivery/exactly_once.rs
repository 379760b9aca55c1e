//! Tests of exactly-once sources: after any crash, `read_committed` consumers see each event once.

use std::time::Duration;

use highwater_kafka_client::{
    KafkaError, OutgoingRecord, Reader, TransactionSettings, Writer, WriterSettings, at_least_once,
    writer,
};
use highwater_worker::{ExactlyOnceSupport, WorkerConfig};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::support::bench::{Bench, KillableWorker, TestWorker, WAIT_TIMEOUT, config};
use crate::support::source::{EventPosition, Server, events_before};
use crate::support::trail::{self, Row};

fn enabled(bootstrap: &str) -> WorkerConfig {
    let mut config = WorkerConfig::new(bootstrap, "worker-1:8083");
    config.offset_flush_interval = Duration::from_millis(20);
    config.exactly_once = ExactlyOnceSupport::Enabled;
    config
}

/// Waits until no Kafka transaction is open, then returns the records of the source's change topic.
async fn settled(reader: &Reader) -> Vec<Row> {
    let ended = async {
        loop {
            let edges = reader.fetch("shop", 0, 0, 1).await.unwrap().watermarks;
            if edges.last_stable == edges.high_watermark {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, ended).await.unwrap();
    trail::rows(reader, "shop").await
}

fn places(rows: &[Row]) -> Vec<EventPosition> {
    rows.iter().map(|row| row.place).collect()
}

fn boundary(which: &str) -> Value {
    let mut wanted = config("shop");
    wanted["exactly.once.support"] = json!("required");
    wanted["transaction.boundary"] = json!(which);
    wanted
}

/// Starts and kills a worker `lives` times, at random moments and with random
/// `transaction.boundary` values. Then runs one more worker to completion.
async fn is_killed(bootstrap: &str, server: &Server, lives: u64, seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    for life in 0..lives {
        server.state().committed += 40;
        let polled = server.after_polled(random.random_range(1..90));
        let doomed = KillableWorker::start(enabled(bootstrap), server).await;
        let which = ["poll", "interval", "connector"].choose(&mut random).unwrap();
        let path = "/connectors/shop/config";
        let put = doomed.api().call(reqwest::Method::PUT, path, Some(boundary(which))).await;
        put.expect(if life == 0 { 201 } else { 200 });
        tokio::time::timeout(WAIT_TIMEOUT, polled).await.unwrap();
        tokio::time::sleep(Duration::from_micros(random.random_range(0..20_000))).await;
        doomed.crash();
    }
    let life = TestWorker::start(enabled(bootstrap), server).await;
    // Each killed worker leaves a backlog, so the timeout grows with their number.
    let patience = WAIT_TIMEOUT * u32::try_from(2 + lives / 5).unwrap();
    tokio::time::timeout(patience, server.all_told()).await.unwrap();
    life.worker.shutdown().await;
}

fn check(rows: &[Row], server: &Server) {
    assert_eq!(places(rows), events_before(server.end()), "missing, twice, or out of order");
    for (run, start) in server.state().starts.iter().enumerate() {
        let origin = start.offset.as_ref().and_then(EventPosition::of).unwrap_or_default();
        assert!(Some(origin) >= start.told, "run {run} forgot what the source was told");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_kills_cause_no_loss_and_no_duplicates() {
    let bench = Bench::start(Server::new(0, 7)).await;
    let lives = highwater_testkit::rounds(highwater_testkit::sample(20)).into();
    is_killed(&bench.bootstrap, &bench.server, lives, 0x5EED).await;
    check(&settled(&bench.reader).await, &bench.server);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts Apache Kafka"]
async fn on_apache_kafka_random_kills_cause_no_loss_and_no_duplicates() {
    let bootstrap = highwater_testkit::KafkaNode::shared().address.to_string();
    let server = Server::new(0, 7);
    is_killed(&bootstrap, &server, 6, 0x5EED).await;
    check(&settled(&Reader::new(&bootstrap)).await, &server);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_of_two_workers_with_the_same_ids_is_fenced_and_fails() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let older = TestWorker::start(enabled(&bench.bootstrap), &bench.server).await;
    older.api.create("shop", boundary("poll")).await.expect(201);
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();

    let mut config = enabled(&bench.bootstrap);
    config.worker_id = "worker-2:8083".to_owned();
    let newer = TestWorker::start(config, &bench.server).await;
    newer.api.until_task("shop", "RUNNING").await;
    bench.server.state().committed += 40;
    let fenced = older.api.until_task("shop", "FAILED").await;
    let error = &fenced["tasks"][0]["highwater"]["error"];
    assert_eq!(error["code"], "PRODUCER_FENCED", "{error}");
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    newer.api.until_task("shop", "RUNNING").await;
    bench.server.state().committed += 1;
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    newer.worker.shutdown().await;
    older.worker.shutdown().await;
    let rows = settled(&bench.reader).await;
    assert_eq!(places(&rows), events_before(bench.server.end()));
    let of_the_older = rows.iter().filter(|row| row.run == 0);
    assert!(of_the_older.map(|row| row.place.tx).max() < Some(5), "the zombie got through");
}

/// Starts a connector whose Kafka transaction timeout is one second, with a source transaction that
/// takes longer to read.
async fn hesitant(which: &str, give_up_after: &str) -> (Bench, TestWorker) {
    let bench = Bench::start(Server::new(6, 1)).await;
    let slow = |event, millis| (EventPosition { tx: 3, event }, Duration::from_millis(millis));
    // The first event is acknowledged meanwhile.
    bench.server.state().slow = vec![slow(1, 300), slow(2, 2500)];
    let life = TestWorker::start(enabled(&bench.bootstrap), &bench.server).await;
    let mut wanted = boundary(which);
    wanted["producer.override.transaction.timeout.ms"] = json!("1000");
    wanted["errors.retry.timeout"] = json!(give_up_after);
    life.api.create("shop", wanted).await.expect(201);
    (bench, life)
}

async fn all_once(bench: &Bench, life: TestWorker) {
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    life.worker.shutdown().await;
    check(&settled(&bench.reader).await, &bench.server);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_out_transaction_is_reread_from_the_stored_position() {
    let (bench, life) = hesitant("poll", "-1").await;
    let again = life.api.until_task("shop", "RESTARTING").await;
    let error = &again["tasks"][0]["highwater"]["error"];
    assert_eq!(error["code"], "TRANSACTION_TIMED_OUT", "{error}");
    bench.server.state().slow.clear();
    all_once(&bench, life).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_but_aborted_records_do_not_count_as_progress() {
    let (bench, life) = hesitant("poll", "1000").await;
    let failed = life.api.until_task("shop", "FAILED").await;
    assert_eq!(failed["tasks"][0]["highwater"]["error"]["code"], "TRANSACTION_TIMED_OUT");
    assert_eq!(bench.server.state().starts.len(), 2, "it gives up behind its second attempt");
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn source_transaction_that_always_times_out_fails_the_task() {
    let (bench, life) = hesitant("connector", "-1").await;
    let failed = life.api.until_task("shop", "FAILED").await;
    let error = &failed["tasks"][0]["highwater"]["error"];
    assert_eq!(error["code"], "TRANSACTION_TIMED_OUT", "{error}");
    let what = error["what"].as_str().unwrap();
    assert!(what.contains("a source transaction takes longer than 1000 ms"), "{what}");
    assert_eq!(bench.server.state().starts.len(), 2, "it was tried once more");
    bench.server.state().slow.clear();
    life.api.call(reqwest::Method::POST, "/connectors/shop/tasks/0/restart", None).await;
    all_once(&bench, life).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn required_exactly_once_is_rejected_where_it_is_unsupported() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let refused = async |support, wanted: Value| {
        let mut config = enabled(&bench.bootstrap);
        config.exactly_once = support;
        let life = TestWorker::start(config, &bench.server).await;
        let message = life.api.create("shop", wanted).await.refusal(400).to_owned();
        life.worker.shutdown().await;
        message
    };
    let said = refused(ExactlyOnceSupport::Preparing, boundary("poll")).await;
    assert!(said.contains("exactly_once_source_support is preparing"), "{said}");
    bench.server.state().inexact = true;
    let said = refused(ExactlyOnceSupport::Enabled, boundary("poll")).await;
    assert!(said.contains("cannot resume exactly where it stopped"), "{said}");
    let said = refused(ExactlyOnceSupport::Required, config("shop")).await;
    assert!(said.contains("is required by this worker"), "{said}");
    let mut requested = boundary("connector");
    requested["exactly.once.support"] = json!("requested");
    let said = refused(ExactlyOnceSupport::Enabled, requested).await;
    assert!(said.contains("does not define transaction boundaries"), "{said}");
}

fn record(topic: &str, key: &str, value: &Value) -> OutgoingRecord {
    OutgoingRecord {
        topic: topic.into(),
        partition: Some(0),
        key: Some(key.to_owned().into()),
        value: Some(value.to_string().into()),
        headers: Vec::new(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_previous_tasks_are_fenced_before_new_ones_start() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = TestWorker::start(enabled(&bench.bootstrap), &bench.server).await;
    life.api.create("shop", boundary("poll")).await.expect(201);
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    assert_eq!(fenced(&bench.reader).await, Some(json!({ "task-count": 1 })));
    life.worker.shutdown().await;

    // Simulate a worker that ran three tasks of the connector and is now cut off.
    let mut journal = at_least_once(&WriterSettings::new(&bench.bootstrap)).unwrap();
    let three = record("highwater.configs", "tasks-fencing-shop", &json!({ "task-count": 3 }));
    journal.send(three).await.unwrap();
    journal.commit().await.unwrap();
    let mut zombie = zombie(&bench, "highwater-shop-2").await;

    let starts = bench.server.state().starts.len();
    let life = TestWorker::start(enabled(&bench.bootstrap), &bench.server).await;
    life.api.until_task("shop", "RUNNING").await;
    assert_eq!(bench.server.state().starts.len(), starts + 1);
    let commit = tokio::time::timeout(WAIT_TIMEOUT, zombie.commit()).await.unwrap();
    assert!(matches!(commit, Err(KafkaError::Fenced { .. })), "{commit:?}");
    assert_eq!(fenced(&bench.reader).await, Some(json!({ "task-count": 1 })));
    life.worker.shutdown().await;
    check(&settled(&bench.reader).await, &bench.server);
}

/// Returns the connector's newest fencing record.
async fn fenced(reader: &Reader) -> Option<Value> {
    let mut newest = None;
    let mut each = |record: highwater_kafka_client::ReadRecord| {
        if record.key.as_deref() == Some(b"tasks-fencing-shop") {
            newest = serde_json::from_slice(&record.value.unwrap_or_default()).ok();
        }
    };
    reader.read_all("highwater.configs", 0, &mut each).await.unwrap();
    newest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn zombie_task_is_fenced_before_the_offset_is_changed() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = TestWorker::start(enabled(&bench.bootstrap), &bench.server).await;
    life.api.create("shop", boundary("poll")).await.expect(201);
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    life.api.put("/connectors/shop/stop").await.expect(204);
    let mut zombie = zombie(&bench, "highwater-shop-0").await;
    let delete = life.api.call(reqwest::Method::DELETE, "/connectors/shop/offsets", None);
    delete.await.expect(200);
    let commit = tokio::time::timeout(WAIT_TIMEOUT, zombie.commit()).await.unwrap();
    assert!(matches!(commit, Err(KafkaError::Fenced { .. })), "{commit:?}");
    life.worker.shutdown().await;
}

/// Returns a Kafka writer with an open transaction. It simulates an old task that is still running
/// after it was replaced.
async fn zombie(bench: &Bench, id: &str) -> Box<dyn Writer> {
    let timeout = Duration::from_secs(60);
    let transactions = Some(TransactionSettings { id: id.to_owned(), timeout });
    let settings = WriterSettings { transactions, ..WriterSettings::new(&bench.bootstrap) };
    let mut zombie = writer(&settings).unwrap();
    zombie.begin().await.unwrap();
    zombie.send(record("shop", "k", &json!({}))).await.unwrap();
    zombie.ready().await.unwrap();
    zombie
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connector_resumes_from_its_separate_offsets_topic() {
    let bench = Bench::start(Server::new(0, 7)).await;
    // Use a separate source, which does not verify confirmed offsets against the worker's topic.
    let server = Server::new(5, 7);
    let life = TestWorker::start(enabled(&bench.bootstrap), &server).await;
    life.api.create("shop", boundary("poll")).await.expect(201);
    tokio::time::timeout(WAIT_TIMEOUT, server.all_told()).await.unwrap();
    let own = trail::offset_rows(&bench.reader).await.len();

    let mut named = boundary("poll");
    named["offsets.storage.topic"] = json!("shop.offsets");
    let path = "/connectors/shop/config";
    let starts = server.state().starts.len();
    life.api.call(reqwest::Method::PUT, path, Some(named.clone())).await.expect(200);
    life.api.until("shop", |_| server.state().starts.len() > starts).await;
    server.state().committed += 40;
    tokio::time::timeout(WAIT_TIMEOUT, server.all_told()).await.unwrap();
    assert_eq!(trail::offset_rows(&bench.reader).await.len(), own, "the server's own was written");
    let shown = life.api.get("/connectors/shop/offsets").await.expect(200);
    assert_eq!(shown["offsets"][0]["offset"]["tx"], server.end().tx);
    life.worker.shutdown().await;
    let life = TestWorker::start(enabled(&bench.bootstrap), &server).await;
    life.api.until_task("shop", "RUNNING").await;
    assert_eq!(server.last_start().offset, Some(server.end().offset()));
    check(&settled(&bench.reader).await, &server);

    named["offsets.storage.topic"] = json!("shop");
    let refused = life.api.call(reqwest::Method::PUT, path, Some(named)).await;
    assert!(refused.refusal(400).contains("writes its records to"), "{refused:?}");
    life.api.put("/connectors/shop/stop").await.expect(204);
    life.api.call(reqwest::Method::DELETE, "/connectors/shop/offsets", None).await.expect(200);
    let shown = life.api.get("/connectors/shop/offsets").await.expect(200);
    assert_eq!(shown["offsets"], json!([]));
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_waits_for_an_offset_after_another_open_transaction() {
    let bench = Bench::start(Server::new(0, 7)).await;
    // Use a separate source, which does not verify confirmed offsets. They are not readable yet.
    let server = Server::new(5, 7);
    let life = TestWorker::start(enabled(&bench.bootstrap), &server).await;
    life.api.create("shop", boundary("poll")).await.expect(201);
    tokio::time::timeout(WAIT_TIMEOUT, server.all_told()).await.unwrap();
    let mut other = zombie(&bench, "somebody").await;
    other.send(record("highwater.offsets", "k", &json!({}))).await.unwrap();
    other.ready().await.unwrap();
    server.state().committed += 40;
    tokio::time::timeout(WAIT_TIMEOUT, server.all_told()).await.unwrap();
    life.worker.shutdown().await;

    let starts = server.state().starts.len();
    let life = TestWorker::start(enabled(&bench.bootstrap), &server).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(server.state().starts.len(), starts, "it took an older offset for the newest");
    other.abort().await.unwrap();
    life.api.until_task("shop", "RUNNING").await;
    assert_eq!(server.last_start().offset, Some(server.end().offset()));
    check(&settled(&bench.reader).await, &server);
    life.worker.shutdown().await;
}
