//! Tests of the `HEARTBEAT` and `CAUGHT_UP` records.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::tests::client::{Client, Server, config};
use crate::tests::sessions::{pos, rows};
use crate::tests::trails::{TRAIL, row};

/// Waits for a heartbeat that reports zero lag and has a different resume token than the record
/// `from`, and returns that heartbeat.
async fn moved_on(client: &mut Client, from: &Value) -> Value {
    loop {
        let record = client.data().await;
        assert_eq!(record["op_type"], "HEARTBEAT");
        if record["pos"] != from["pos"] && record["lag"] == "0" {
            return record;
        }
    }
}

#[tokio::test]
async fn heartbeat_position_survives_retention_of_filtered_records() {
    let log = rows(1);
    let rules = json!([{"action": "include", "filter": {"columnValues": {"id": [1, 9]}}}]);
    let server = Server::with_stream(&log, json!({"rules": rules})).await;
    let mut client = server.connect("orders?heartbeat=1").await;
    let last = client.backlog().await.pop().unwrap();
    for id in 2..=4 {
        log.append(TRAIL, row(id));
    }

    let heartbeat = moved_on(&mut client, &last).await;
    log.purge(TRAIL, 3);
    log.append(TRAIL, row(9));
    assert_eq!(server.refused(&format!("orders?begin={}", pos(&last))).await.0, 410);
    assert_eq!(
        server.connect(&format!("orders?begin={}", pos(&heartbeat))).await.ids(1).await,
        [9]
    );
}

#[tokio::test]
async fn begin_now_provides_a_position_immediately() {
    let log = rows(2);
    let server = Server::with_stream(&log, json!({})).await;
    let caught_up = server.connect("orders?begin=now&heartbeat=3600").await.data().await;
    assert_eq!(caught_up["op_type"], "CAUGHT_UP");
    log.append(TRAIL, row(3));
    assert_eq!(
        server.connect(&format!("orders?begin={}", pos(&caught_up))).await.ids(1).await,
        [3]
    );
    assert_eq!(server.refused("orders?heartbeat=0").await.0, 400);
}

#[tokio::test]
async fn caught_up_waits_for_records_written_before_connecting() {
    let log = rows(2);
    let server = Server::with_stream(&log, json!({})).await;
    log.delay_watch(TRAIL, 0);
    let mut client = server.connect("orders?heartbeat=1").await;
    let mut told = client.next().await.unwrap();
    while told.get("lag").is_none() {
        told = client.next().await.unwrap();
    }
    assert_eq!((&told["op_type"], &told["lag"]), (&json!("HEARTBEAT"), &json!("2")));
    log.append(TRAIL, row(3));
    assert_eq!(client.backlog().await.iter().filter(|it| it["op_type"] == "INSERT").count(), 3);
}

#[tokio::test]
async fn heartbeat_reports_the_oldest_record_and_connector_state() {
    let log = rows(3);
    let second = Server::with_stream(&log, json!({})).await.backlog("").await.remove(1);
    log.purge(TRAIL, 1);
    let mut config = config();
    config.writer_of = Arc::new(|topic| Some((format!("of-{topic}"), "FAILED")));
    let server = Server::start(&log, config).await;
    let told = server.connect("orders?begin=now&heartbeat=3600").await.data().await;
    assert_eq!(told["capture"], json!({"connector": "of-shop", "state": "FAILED"}));
    assert_eq!((pos(&told["oldest"]), &told["oldest"]["time"]), (pos(&second), &second["op_ts"]));
}

#[tokio::test]
async fn heartbeat_position_survives_deletion_of_a_following_marker() {
    let log = rows(2);
    log.compact_away(TRAIL, 1);
    let server = Server::with_stream(&log, json!({})).await;
    let caught_up = server.connect("orders?begin=now&heartbeat=3600").await.data().await;
    let resumed = format!("orders?begin={}", pos(&caught_up));
    log.append(TRAIL, row(3));
    log.purge(TRAIL, 2);
    assert_eq!(server.connect(&resumed).await.ids(1).await, [3]);
    log.purge(TRAIL, 3);
    assert_eq!(server.refused(&resumed).await.0, 410);
}

#[tokio::test]
async fn heartbeat_after_a_gap_omits_the_old_position() {
    let log = rows(1);
    let server = Server::with_stream(&log, json!({})).await;
    let mut client = server.connect("orders?onGone=next&heartbeat=1").await;
    client.backlog().await;
    log.append(TRAIL, row(2));
    log.purge(TRAIL, 2);
    while client.next().await.unwrap()["op_type"] != "GAP" {}
    assert_eq!(client.next().await.unwrap().get("pos"), None);
}

#[tokio::test]
async fn heartbeats_do_not_keep_a_frozen_client_connected() {
    let server = Server::with_stream(&rows(1), json!({"tcpKeepAliveTimeout": 2})).await;
    let _frozen = server.connect("orders?heartbeat=1").await;
    server.status_once("orders", |status| status["connections"] == 0).await;
}
