//! A connector whose code panics or hangs affects no other connector.

use std::time::Duration;

use highwater_worker::ValidationPool;
use serde_json::json;

use crate::support::bench::{Bench, WAIT_TIMEOUT, config};
use crate::support::source::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panicking_task_is_reported_and_restarted_while_others_run() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    bench.server.state().panics = 2;
    let before = bench.server.state().starts.len();
    life.api.create("a", config("shop")).await.expect(201);
    let status = life.api.until_task("a", "RESTARTING").await;
    let error = &status["tasks"][0]["highwater"]["error"];
    assert_eq!(error["code"], "TASK_PANICKED");
    assert!(error["what"].as_str().unwrap().ends_with("the poll is odd"), "{error}");
    assert_eq!(status["connector"]["state"], "RUNNING");
    life.api.create("b", config("crm")).await.expect(201);
    life.api.until_task("b", "RUNNING").await;
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    // Two panics cause two more starts, and the task runs briefly between them.
    let started = || bench.server.state().starts.len() >= before + 4;
    life.api.until("a", |status| started() && status["tasks"][0]["state"] == "RUNNING").await;

    // A panic follows the same retry policy as any other error.
    let mut impatient = config("hr");
    impatient["errors.retry.timeout"] = json!("0");
    life.api.create("c", impatient).await.expect(201);
    life.api.until_task("c", "RUNNING").await;
    for name in ["a", "b"] {
        life.api.put(&format!("/connectors/{name}/stop")).await.expect(204);
    }
    bench.server.state().panics = 1;
    let status = life.api.until_task("c", "FAILED").await;
    assert_eq!(status["tasks"][0]["highwater"]["error"]["code"], "TASK_PANICKED");
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn panicking_or_hanging_validation_rejects_the_configuration() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let mut hurried = bench.config();
    hurried.source_timeout = Duration::from_secs(3);
    let life = bench.life_of(hurried).await;
    let checked = |check: &str| {
        let mut config = config("shop");
        config["check"] = json!(check);
        config
    };
    let refusal = life.api.create("a", checked("panics")).await.refusal(400).to_owned();
    assert!(refusal.contains("panicked: the check is odd"), "{refusal}");
    let refusal = life.api.create("a", checked("hangs")).await.refusal(400).to_owned();
    assert!(refusal.contains("did not validate this configuration within 3s"), "{refusal}");
    life.api.create("a", checked("")).await.expect(201);
    life.api.until_task("a", "RUNNING").await;
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hanging_validations_are_limited_to_the_validation_pool() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let mut hurried = bench.config();
    hurried.source_timeout = Duration::from_secs(2);
    hurried.checks = ValidationPool::new(1);
    let life = bench.life_of(hurried).await;
    bench.server.checks.close();
    let mut waits = config("shop");
    waits["check"] = json!("waits");
    let refusal = life.api.create("a", waits).await.refusal(400).to_owned();
    assert!(refusal.contains("did not validate this configuration within 2s"), "{refusal}");
    let refusal = life.api.create("b", config("crm")).await.refusal(400).to_owned();
    assert!(refusal.contains("all 1 validation threads are busy"), "{refusal}");
    bench.server.checks.open();
    life.api.create("b", config("crm")).await.expect(201);
    life.worker.shutdown().await;
}
