//! `GET /health` reports whether the worker makes progress, not only that it is alive.

use std::time::Duration;

use highwater_testkit::Deadline;
use reqwest::Method;
use serde_json::{Value, json};

use crate::support::bench::{Bench, WAIT_TIMEOUT, config};
use crate::support::gate::Gate;
use crate::support::source::{Server, lasting};

/// The message that Kafka Connect's `GET /health` returns for a healthy worker.
const HEALTHY: &str = "Worker has completed startup and is ready to handle requests.";
const STUCK: &str =
    "Worker was unable to handle this request and may be unable to handle other requests. ";

fn why(health: &Value) -> &str {
    assert_eq!(health["status"], "unhealthy");
    health["message"].as_str().unwrap().strip_prefix(STUCK).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn healthy_worker_lists_its_failed_tasks() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    let health = life.api.get("/health").await.expect(200);
    assert_eq!((&health["status"], &health["message"]), (&json!("healthy"), &json!(HEALTHY)));
    let nothing = json!({ "worker_id": "worker-1:8083", "tasks": {}, "failed": [], "still": [] });
    assert_eq!(health["highwater"], nothing, "nor does it speak of others: there are none");
    life.api.create("a", config("shop")).await.expect(201);
    life.api.until_task("a", "RUNNING").await;
    bench.server.state().failures.push(lasting());
    life.api.until_task("a", "FAILED").await;
    let health = life.api.get("/health").await.expect(200);
    assert_eq!(health["status"], "healthy", "the worker is");
    let failed = &health["highwater"]["failed"];
    assert_eq!((&failed[0]["connector"], &failed[0]["task"]), (&json!("a"), &json!(0)));
    assert!(failed[0]["what"].as_str().unwrap().contains("a row is odd"), "{failed}");
    assert_eq!(health["highwater"]["tasks"], json!({ "FAILED": 1 }));
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_change_makes_the_worker_unhealthy_until_it_ends() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let mut hurried = bench.config();
    hurried.health_timeout = Duration::from_millis(200);
    let (gate, writers) = Gate::after(usize::MAX);
    hurried.writers = writers;
    let life = bench.life_of(hurried).await;
    gate.configs.close();
    let api = life.api.clone();
    let creating = tokio::spawn(async move { api.create("a", config("shop")).await.status });
    gate.configs.reached().await;
    let stuck = life.api.get("/health").await.expect(500);
    assert_eq!(why(&stuck), "a connector change has been running for 0.2 s");
    gate.configs.open();
    assert_eq!(creating.await.unwrap(), 201);
    life.api.get("/health").await.expect(200);
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unresponsive_log_makes_the_worker_unhealthy_until_it_responds() {
    // Run the broker on a single thread that the test can block, so that connections stay open but
    // get no response.
    let threads =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let threads = threads.unwrap();
    let bench = threads.spawn(Bench::start(Server::new(5, 7))).await.unwrap();
    let mut hurried = bench.config();
    hurried.health_timeout = Duration::from_millis(300);
    let life = bench.life_of(hurried).await;
    life.api.create("a", config("shop")).await.expect(201);
    life.api.until_task("a", "RUNNING").await;
    life.api.get("/health").await.expect(200);
    let (go_on, stands) = std::sync::mpsc::channel::<()>();
    threads.spawn(async move { stands.recv() });
    let deadline = Deadline::start();
    let health = async || {
        let answer = life.api.call(Method::GET, "/health", None).await;
        deadline.check(format_args!("it stays {answer:?}"));
        answer
    };
    let stuck = loop {
        let answer = health().await;
        // The previous probe's result is cached for a second.
        if answer.status == 500 {
            break answer.expect(500);
        }
    };
    assert!(why(&stuck).contains("the log d"), "{stuck}");
    assert_eq!(
        stuck["highwater"]["tasks"]["RUNNING"], 1,
        "the tasks are told all the same: {stuck}"
    );
    drop(go_on);
    while health().await.status != 200 {}
    life.worker.shutdown().await;
    threads.shutdown_background();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_log_is_reported_within_the_health_timeout() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let mut hurried = bench.config();
    hurried.health_timeout = Duration::from_millis(300);
    let life = bench.life_of(hurried).await;
    life.api.get("/health").await.expect(200);
    drop(bench);
    let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
    loop {
        let answer = tokio::time::timeout_at(deadline, life.api.call(Method::GET, "/health", None));
        let answer = answer.await.expect("the health check does not wait for the log");
        if answer.status == 500 {
            let why = why(&answer.expect(500)).to_owned();
            assert!(why.contains("log") || why.contains("highwater.configs"), "{why}");
            break;
        }
        assert!(tokio::time::Instant::now() < deadline, "it is well without a log");
    }
}
