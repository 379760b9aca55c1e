//! Tests that a connector configuration change takes effect if and only if it was written to the
//! configuration topic.

use std::time::Duration;

use highwater_testkit::Deadline;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::support::bench::{Answer, Bench, TestWorker, config, written};
use crate::support::gate::Gate;
use crate::support::source::Server;

fn with_password(trail: &str, password: &str) -> Value {
    let mut config = config(trail);
    config["database.password"] = json!(password);
    config
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configuration_runs_only_after_it_is_in_the_log() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let (gate, writers) = Gate::after(usize::MAX);
    let mut gated = bench.config();
    gated.writers = writers;
    let life = bench.life_of(gated).await;
    life.api.create("a", with_password("shop", "old")).await.expect(201);
    life.api.until_task("a", "RUNNING").await;

    gate.configs.close();
    let api = life.api.clone();
    let put = tokio::spawn(async move {
        let changed = Some(with_password("shop", "new"));
        api.call(Method::PUT, "/connectors/a/config", changed).await
    });
    gate.configs.reached().await;
    // Another worker's commit record makes this worker replan `a`. Connector `b` follows it, and
    // shows when it has been read.
    let b = json!({ "properties": config("crm") });
    let state = json!({ "state": "STARTED", "state.v2": "STARTED" });
    let commit = json!({ "tasks": 1 });
    let told =
        [("commit-a", commit.clone()), ("target-state-b", state), ("connector-b", b.clone())];
    bench.write_configs(&told).await;
    bench.write_configs(&[("task-b-0", b), ("commit-b", commit)]).await;
    life.api.until_task("b", "RUNNING").await;
    let passwords = || -> Vec<String> {
        bench.server.state().starts.iter().map(|start| start.password.clone()).collect()
    };
    assert!(!passwords().contains(&"new".to_owned()), "it is run before it is written");

    gate.configs.open();
    put.await.unwrap().expect(200);
    let changed = |_: &Value| passwords().contains(&"new".to_owned());
    life.api.until("a", changed).await;
    life.worker.shutdown().await;
}

/// Returns a configuration whose validation blocks while the fake source's barrier is closed.
fn waiting(trail: &str) -> Value {
    let mut config = config(trail);
    config["check"] = json!("waits");
    config
}

/// Sends a request in the background.
fn asked(life: &TestWorker, method: Method, path: &'static str, body: Value) -> JoinHandle<Answer> {
    let api = life.api.clone();
    tokio::spawn(async move { api.call(method, path, Some(body)).await })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_validation_does_not_block_other_changes() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    bench.server.checks.close();
    let given = |name: &str| json!({ "name": name, "config": waiting("shop") });
    let hanging = asked(&life, Method::POST, "/connectors", given("a"));
    bench.server.checks.reached().await;
    life.api.get("/health").await.expect(200);
    life.api.create("b", config("crm")).await.expect(201);
    life.api.until_task("b", "RUNNING").await;
    // Take the topic that was free when the hanging request began.
    life.api.create("c", config("shop")).await.expect(201);
    bench.server.checks.open();
    let refusal = hanging.await.unwrap().refusal(400).to_owned();
    assert!(refusal.contains("which connector c owns"), "{refusal}");
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn patch_validated_during_another_update_keeps_both_changes() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    life.api.create("a", config("shop")).await.expect(201);
    bench.server.checks.close();
    let patch = json!({ "check": "waits" });
    let hanging = asked(&life, Method::PATCH, "/connectors/a/config", patch);
    bench.server.checks.reached().await;
    let mut changed = config("shop");
    changed["tables"] = json!("t,u");
    life.api.call(Method::PUT, "/connectors/a/config", Some(changed)).await.expect(200);
    bench.server.checks.open();
    hanging.await.unwrap().expect(200);
    let config = life.api.get("/connectors/a/config").await.expect(200);
    assert_eq!((&config["tables"], &config["check"]), (&json!("t,u"), &json!("waits")));
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_plan_does_not_block_reading_the_config_topic() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    bench.server.checks.close();
    bench.write_configs(&written("a", &waiting("shop"))).await;
    bench.server.checks.reached().await;
    bench.write_configs(&written("b", &config("crm"))).await;
    let names = async || life.api.get("/connectors").await.expect(200);
    let deadline = Deadline::start();
    while names().await != json!(["a", "b"]) {
        deadline.sleep("it is not read").await;
    }
    bench.server.checks.open();
    for name in ["a", "b"] {
        life.api.until_task(name, "RUNNING").await;
    }
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connectors_are_validated_concurrently_at_startup() {
    let bench = Bench::start(Server::new(5, 7)).await;
    bench.life().await.worker.shutdown().await;
    for (name, trail) in [("a", "shop"), ("b", "crm")] {
        bench.write_configs(&written(name, &waiting(trail))).await;
    }
    bench.server.checks.close();
    let (life, ()) = tokio::join!(bench.life(), async {
        bench.server.checks.reached_by(2).await;
        bench.server.checks.open();
    });
    for name in ["a", "b"] {
        life.api.until_task(name, "RUNNING").await;
    }
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stop_request_returns_when_the_connector_is_resumed_meanwhile() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    life.api.create("a", config("shop")).await.expect(201);
    life.api.until_task("a", "RUNNING").await;
    bench.server.stops.close();
    let api = life.api.clone();
    let stopping = tokio::spawn(async move { api.put("/connectors/a/stop").await });
    bench.server.stops.reached().await;
    life.api.put("/connectors/a/resume").await.expect(202);
    // The request would otherwise wait for the drain timeout plus 10 s.
    let answered = tokio::time::timeout(Duration::from_secs(5), stopping).await;
    answered.expect("it waits for what is wanted no more").unwrap().expect(204);
    bench.server.stops.open();
    life.api.until_task("a", "RUNNING").await;
    life.worker.shutdown().await;
}
