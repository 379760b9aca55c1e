//! Tests of rows that cannot be delivered, with and without `errors.tolerance=all`. No row may be
//! skipped silently.

use std::sync::Arc;

use bytes::Bytes;
use highwater_cdc::route::plain_record;
use highwater_connector::{Generation, HW_HEADER, Hw, RecordKind, SkippedRow, SourceRecord};
use highwater_kafka_client::{NewTopic, ReadRecord};
use serde_json::{Value, json};

use crate::support::bench::{Bench, TestWorker, WAIT_TIMEOUT, config};
use crate::support::source::{EventPosition, Server, lasting};
use crate::support::trail;

const KEY: &str = r#"{"id":4711}"#;

/// Returns the only record of transaction 0.
fn change(topic: &str, op: &str, size: usize) -> SourceRecord {
    let source = json!({ "schema": "public", "table": "t" });
    let value = json!({ "after": { "v": "x".repeat(size) }, "source": source, "op": op });
    let hw = Hw {
        generation: Generation::from_bits(1),
        lane: Some("fake".to_owned()),
        position: "0".to_owned(),
        index: 0,
        part: 0,
        commit_time_us: None,
        table_version: Some(1),
        xid: None,
        count: Some(1),
        repeats_from_us: None,
    };
    let position = Arc::new(EventPosition { tx: 1, event: 0 }.offset());
    let record = plain_record(&topic.into(), KEY.into(), value.to_string().into(), position);
    SourceRecord { hw: Some(hw), ..record }
}

fn tolerant() -> Value {
    let mut config = config("shop");
    config["producer.override.max.request.size"] = json!("10000");
    config["errors.tolerance"] = json!("all");
    config["errors.deadletterqueue.topic.name"] = json!("dead");
    config["errors.deadletterqueue.context.headers.enable"] = json!("true");
    config
}

async fn start(config: Value, script: impl FnOnce(&Server)) -> (Bench, TestWorker) {
    let bench = Bench::start(Server::new(0, 7)).await;
    script(&bench.server);
    let life = bench.life().await;
    life.api.create("shop", config).await.expect(201);
    (bench, life)
}

/// Waits until the source offset after transaction 0 is stored and the task's status reports one
/// skipped row.
async fn passed(bench: &Bench, life: &TestWorker) {
    let mut tells = bench.server.tells.subscribe();
    let stored =
        tells.wait_for(|_| bench.server.state().told.contains(&EventPosition { tx: 1, event: 0 }));
    drop(tokio::time::timeout(WAIT_TIMEOUT, stored).await.unwrap());
    life.api.until("shop", |it| it["tasks"][0]["highwater"]["facts"]["skipped_rows"] == "1").await;
}

async fn only(bench: &Bench, topic: &str) -> ReadRecord {
    let [record] = trail::all(&bench.reader, topic).await.try_into().unwrap();
    record
}

fn context<'a>(letter: &'a ReadRecord, name: &str) -> &'a str {
    str::from_utf8(letter.header(&format!("__connect.errors.{name}")).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oversized_row_becomes_a_gap_and_a_dead_letter() {
    for (size, keeps_value) in [(11_000, true), (200_000, false)] {
        let row = change("shop", "c", size);
        let (bench, life) = start(tolerant(), |it| it.state().scripted = vec![row.clone()]).await;
        passed(&bench, &life).await;
        let gap = only(&bench, "shop").await;
        assert_eq!((&gap.key, Hw::decode(gap.header(HW_HEADER).unwrap()).ok()), (&row.key, row.hw));
        let value: Value = serde_json::from_slice(&gap.value.unwrap()).unwrap();
        assert_eq!([&value["op"], &value["code"]], ["gap", "RECORD_TOO_LARGE"]);
        assert!(value["after"].is_null() && !value.to_string().contains("4711"), "{value}");
        let letter = only(&bench, "dead").await;
        assert_eq!((&letter.key, &letter.value), (&row.key, &row.value.filter(|_| keeps_value)));
        assert_eq!(context(&letter, "topic"), "shop");
        assert_eq!(context(&letter, "exception.class.name"), "RECORD_TOO_LARGE");
        life.worker.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_tolerated_rows_are_skipped() {
    let large = |topic, op| change(topic, op, 11_000);
    let description =
        SourceRecord { kind: RecordKind::TableDescription, ..large("shop.schema", "c") };
    for (tolerance, has_own, record) in [
        ("none", false, large("shop", "c")),
        ("all", true, large("shop", "c")),
        ("all", false, large("shop", "ddl")),
        ("all", false, large("shop.audit", "c")),
        ("all", false, description),
    ] {
        let mut config = tolerant();
        (config["errors.tolerance"], config["audit"]) = (json!(tolerance), json!("shop.audit"));
        let (_bench, life) = start(config, |server| {
            server.state().scripted = vec![record];
            server.state().has_own_error_handling = has_own;
        })
        .await;
        let status = life.api.until_task("shop", "FAILED").await;
        assert_eq!(status["tasks"][0]["highwater"]["error"]["code"], "RECORD_TOO_LARGE");
        life.worker.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_truncate_on_a_compacted_topic_stops_or_is_skipped() {
    let truncate = SourceRecord { key: None, ..change("shop.public.t", "t", 0) };
    for tolerance in ["none", "all"] {
        let mut config = tolerant();
        (config["errors.tolerance"], config["topic.routing"]) = (json!(tolerance), json!("table"));
        config["topic.creation.default.cleanup.policy"] = json!("compact");
        let (bench, life) = start(config, |it| it.state().scripted = vec![truncate.clone()]).await;
        if tolerance == "all" {
            passed(&bench, &life).await;
            assert_eq!(trail::all(&bench.reader, "shop.public.t").await, []);
            assert_eq!(only(&bench, "dead").await.value, truncate.value);
        } else {
            let status = life.api.until_task("shop", "FAILED").await;
            let remedy = status["tasks"][0]["highwater"]["error"]["do"].as_str().unwrap();
            assert!(remedy.contains("connector patch shop skipped.operations=t"), "{remedy}");
        }
        life.worker.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_skipped_by_the_source_is_dead_lettered_before_skip_returns() {
    let bench = Bench::start(Server::new(0, 7)).await;
    let configs = [("max.message.bytes".to_owned(), "2000".to_owned())].into();
    bench.admin.create_topic(&NewTopic { configs, ..NewTopic::of_one("dead") }).await.unwrap();
    let life = bench.life().await;
    let value = Some(Bytes::from("x".repeat(3_000)));
    let row = SkippedRow {
        error: lasting(),
        topic: "shop".into(),
        key: Some(KEY.into()),
        value,
        hw: None,
    };
    for (name, config) in [("strict", config("strict")), ("shop", tolerant())] {
        life.api.create(name, config).await.expect(201);
        life.api.until_task(name, "RUNNING").await;
        let store = bench.server.state().store.clone().unwrap();
        assert_eq!(store.tolerates_errors(), name == "shop");
        assert_eq!(store.skip(row.clone()).await.is_ok(), name == "shop");
    }
    let letter = only(&bench, "dead").await;
    assert_eq!((&letter.key, &letter.value), (&row.key, &None));
    assert_eq!(letter.header("hw.omitted").unwrap(), "value");
    assert_eq!(context(&letter, "exception.message"), "a row is odd");

    let mut own_trail = tolerant();
    own_trail["topic.prefix"] = json!("dead");
    let refused = life.api.create("other", own_trail).await;
    assert!(refused.refusal(400).contains("own records"), "{refused:?}");
    let unsupported = life.api.get("/highwater/v1/connectors/shop/snapshots").await;
    assert!(unsupported.refusal(404).contains("does not support snapshots"));
    life.worker.shutdown().await;
}
