//! Tests of the REST barrier request, which waits until a connector has delivered the source's
//! committed changes, and of the reporting of stale tables.

use std::time::Duration;

use highwater_connector::StaleTable;
use highwater_worker::ExactlyOnceSupport;
use reqwest::Method;
use serde_json::{Value, json};

use crate::support::bench::{Bench, WAIT_TIMEOUT, config};
use crate::support::source::{Server, events_before, lasting, passing};
use crate::support::trail;

const PATH: &str = "/highwater/v1/connectors/a/barrier";

/// Asserts that the change topic contains every committed source event. Also asserts that all its
/// records are below the end offset in the barrier response `answer`.
async fn assert_complete(bench: &Bench, answer: &Value) {
    let offset: i64 = answer["offset"].as_str().unwrap().parse().unwrap();
    let records = trail::all(&bench.reader, "shop").await;
    assert!(records.iter().all(|record| record.offset < offset), "{answer}");
    let mut places: Vec<_> =
        trail::rows(&bench.reader, "shop").await.iter().map(|row| row.place).collect();
    places.sort();
    places.dedup();
    assert_eq!(places, events_before(bench.server.end()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn barrier_commits_its_records_without_waiting_for_an_interval() {
    for boundary in [None, Some("poll"), Some("interval"), Some("connector")] {
        let bench = Bench::start(Server::new(50, 7)).await;
        let (mut settings, mut connector) = (bench.config(), config("shop"));
        settings.offset_flush_interval = Duration::from_secs(50);
        if let Some(boundary) = boundary {
            settings.exactly_once = ExactlyOnceSupport::Enabled;
            connector["transaction.boundary"] = json!(boundary);
        }
        let life = bench.life_of(settings).await;
        life.api.create("a", connector).await.expect(201);
        // The last barrier finds an idle source.
        for more in [0, 30, 0] {
            bench.server.state().committed += more;
            assert_complete(&bench, &life.api.barrier("a").await.expect(200)).await;
            let told = bench.server.state().told.last().copied();
            assert_eq!(told, Some(bench.server.end()));
        }
        life.worker.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn barrier_waits_for_the_source_across_restarts_of_the_task_and_the_worker() {
    let bench = Bench::start(Server::new(20, 7)).await;
    let mut settings = bench.config();
    settings.request_timeout = Duration::from_secs(4);
    bench.server.state().dam = Some(10);
    let life = bench.life_of(settings).await;
    life.api.create("a", config("shop")).await.expect(201);
    life.api.until_task("a", "RUNNING").await;
    let waiting = life.api.call(Method::POST, PATH, Some(json!({}))).await.expect(200);
    assert_eq!(waiting["state"], "waiting");
    let ticket = json!({ "barrier": waiting["barrier"].as_str().unwrap() });

    bench.server.state().failures.push(passing());
    life.api.until("a", |_| bench.server.state().starts.len() > 1).await;
    bench.server.state().dam = None;
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    let reached = life.api.call(Method::POST, PATH, Some(ticket.clone())).await.expect(200);
    assert_complete(&bench, &reached).await;
    life.worker.shutdown().await;

    bench.server.state().committed += 5;
    let life = bench.life().await;
    life.api.until_task("a", "RUNNING").await;
    assert_complete(&bench, &life.api.call(Method::POST, PATH, Some(ticket)).await.expect(200))
        .await;
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn barrier_that_cannot_be_reached_is_an_error() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    assert_eq!(life.api.barrier("a").await.expect(404)["code"], "CONNECTOR_NOT_FOUND");
    life.api.create("a", config("shop")).await.expect(201);
    life.api.call(Method::POST, PATH, Some(json!({ "barrier": "x" }))).await.expect(400);
    for (verb, status) in [("pause", 202), ("stop", 204)] {
        life.api.put(&format!("/connectors/a/{verb}")).await.expect(status);
        assert_eq!(life.api.barrier("a").await.expect(400)["code"], "CONNECTOR_NOT_RUNNING");
        life.api.put("/connectors/a/resume").await.expect(202);
        life.api.barrier("a").await.expect(200);
    }
    bench.server.state().lacks_barriers = true;
    assert_eq!(life.api.barrier("a").await.expect(400)["code"], "BARRIER_UNSUPPORTED");
    bench.server.state().failures.push(lasting());
    life.api.until_task("a", "FAILED").await;
    assert_eq!(life.api.barrier("a").await.expect(400)["code"], "FAKE_ODD");
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_table_shows_in_barrier_status_doctor_and_metric_until_it_is_repaired() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    // With a password, the task runs behind the wrapper that redacts it.
    let mut connector = config("shop");
    connector["database.password"] = json!("s3cret-word");
    life.api.create("a", connector).await.expect(201);
    let stale = StaleTable { table: "public.t".to_owned(), reason: "it was rewritten".to_owned() };
    let expected = json!([{ "table": "public.t", "reason": "it was rewritten" }]);
    let remedy = async || {
        let found =
            life.worker.examine().await.into_iter().find(|finding| finding.code == "TABLE_STALE");
        found.map(|finding| finding.remedy)
    };
    let metric = |count: u8| {
        format!("highwater_source_stale_tables{{connector=\"a\",task=\"0\"}} {count}\n")
    };

    bench.server.state().stale_tables.push(stale);
    assert_eq!(life.api.barrier("a").await.expect(200)["stale_tables"], expected);
    life.api.put("/connectors/a/pause").await.expect(202);
    let status = life.api.until_task("a", "PAUSED").await;
    assert_eq!(status["tasks"][0]["highwater"]["stale_tables"], expected);
    assert_eq!(remedy().await.as_deref(), Some("highwater snapshot a public.t"));
    assert!(life.worker.metrics().contains(&metric(1)));

    bench.server.state().stale_tables.clear();
    life.api.put("/connectors/a/resume").await.expect(202);
    assert_eq!(life.api.barrier("a").await.expect(200)["stale_tables"], json!([]));
    assert_eq!(remedy().await, None);
    assert!(life.worker.metrics().contains(&metric(0)));
    life.worker.shutdown().await;
}
