//! Reporting and releasing the resources that a source retains for a connector that is not running.

use highwater_connector::Hold;
use highwater_connector::remedy::RESUME;
use reqwest::Method;
use serde_json::{Value, json};

use crate::support::bench::{Bench, TestWorker, WAIT_TIMEOUT, config};
use crate::support::source::{Server, lasting, passing};
use crate::support::trail;

fn hold() -> Hold {
    Hold {
        says: "the slot holds 7 bytes".to_owned(),
        remedy: RESUME.into(),
        by_hand: "drop the slot".to_owned(),
        pressing: true,
        facts: vec![("held_bytes", "7".to_owned())],
    }
}

/// Waits until the connector's status reports the resources that the source system retains for it.
async fn held(life: &TestWorker) -> Value {
    let ours = |status: &Value| status["connector"]["highwater"].get("hold").cloned();
    ours(&life.api.until("a", |status| ours(status).is_some()).await).unwrap()
}

async fn running() -> (Bench, TestWorker) {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    life.api.create("a", config("shop")).await.expect(201);
    tokio::time::timeout(WAIT_TIMEOUT, bench.server.all_told()).await.unwrap();
    (bench, life)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connector_shows_what_its_source_retains() {
    let (bench, life) = running().await;
    bench.server.state().hold = Some(Ok(hold()));
    for (verb, code) in [("stop", 204), ("resume", 202), ("pause", 202)] {
        life.api.put(&format!("/connectors/a/{verb}")).await.expect(code);
        if verb == "resume" {
            life.api.until_task("a", "RUNNING").await;
            continue;
        }
        if verb == "pause" {
            life.api.until_task("a", "PAUSED").await;
        }
        let shown = held(&life).await;
        assert_eq!(shown["says"], "the slot holds 7 bytes", "{verb}");
        assert_eq!(shown["do"], "highwater connector resume a", "{verb}");
        assert_eq!(shown["facts"], json!({ "held_bytes": "7" }), "{verb}");
    }
    // This matters most for a failed task, because nothing reads the source.
    bench.server.state().failures.push(lasting());
    life.api.put("/connectors/a/resume").await.expect(202);
    life.api.until_task("a", "FAILED").await;
    assert_eq!(held(&life).await["pressing"], true);
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_retention_query_is_shown_in_the_status() {
    let (bench, life) = running().await;
    bench.server.state().hold = Some(Err(passing()));
    life.api.put("/connectors/a/stop").await.expect(204);
    let says = held(&life).await["says"].as_str().unwrap().to_owned();
    assert!(says.contains("is unknown: the source went away"), "{says}");
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delete_releases_source_resources_only_on_request() {
    let (bench, life) = running().await;
    bench.server.state().hold = Some(Ok(hold()));
    life.api.call(Method::DELETE, "/connectors/a", None).await.expect(204);
    assert_eq!(bench.server.state().released, []);

    life.api.create("a", config("shop")).await.expect(201);
    life.api.until_task("a", "RUNNING").await;
    let path = "/connectors/a?release=true";
    let done = life.api.call(Method::DELETE, path, None).await.expect(200);
    assert_eq!(done, json!({ "released": "the slot is dropped" }));
    let expected = vec![Some(bench.server.end().offset())];
    assert_eq!(bench.server.state().released, expected, "with the offset that proves whose it is");
    assert_eq!(life.api.get("/connectors").await.expect(200), json!([]));
    let newest = trail::offset_rows(&bench.reader).await.last().unwrap().offset.clone();
    assert_eq!(newest, None, "nothing continues from it any more");
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_release_keeps_the_connector() {
    let (bench, life) = running().await;
    bench.server.state().hold = Some(Err(lasting()));
    let path = "/connectors/a?release=true";
    let refusal = life.api.call(Method::DELETE, path, None).await.refusal(400).to_owned();
    assert!(refusal.contains("FAKE_ODD") && refusal.contains("now stopped"), "{refusal}");
    let status = life.api.get("/connectors/a/status").await.expect(200);
    assert_eq!(status["connector"]["state"], "STOPPED");
    life.worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claimed_resource_cannot_be_used_by_a_second_connector() {
    let bench = Bench::start(Server::new(5, 7)).await;
    let life = bench.life().await;
    let claiming = |prefix: &str, slot: &str| {
        let mut config = config(prefix);
        config["slot"] = json!(slot);
        config
    };
    life.api.create("a", claiming("shop", "s")).await.expect(201);
    let refusal = life.api.create("b", claiming("crm", "s")).await.refusal(400).to_owned();
    let said = "slot refers to slot s of the server, which connector a uses; two connectors cannot share it";
    assert!(refusal.contains(said), "{refusal}");
    life.api.create("b", claiming("crm", "other")).await.expect(201);
    // An update cannot take the claim either, but may keep the connector's own.
    let put = |config: Value| life.api.call(Method::PUT, "/connectors/b/config", Some(config));
    put(claiming("crm", "s")).await.refusal(400);
    put(claiming("crm", "other")).await.expect(200);
    life.worker.shutdown().await;
}
