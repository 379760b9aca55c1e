//! Tests that connections at the same position share fetched records.

use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use serde_json::json;

use crate::tests::client::Server;
use crate::tests::sessions::{large, rows};
use crate::tests::trails::{TRAIL, row};

#[tokio::test]
async fn tail_record_is_fetched_once_for_all_connections() {
    let log = rows(0);
    let server = Server::with_stream(&log, json!({})).await;
    let mut clients = Vec::new();
    for id in 1..=20 {
        let begin = if id % 2 == 0 { "now" } else { "earliest" };
        clients.push(server.connect(&format!("orders?begin={begin}")).await);
        log.append(TRAIL, row(id));
    }
    for client in &mut clients {
        while client.ids(1).await != [20] {}
    }
    let before = log.fetches.load(Ordering::SeqCst);
    log.append(TRAIL, row(21));
    assert_eq!(join_all(clients.iter_mut().map(|client| client.ids(1))).await, [[21]; 20]);
    assert_eq!(log.fetches.load(Ordering::SeqCst) - before, 1);
}

#[tokio::test]
async fn stalled_client_blocks_nobody_and_misses_nothing() {
    let log = rows(0);
    let server = Server::with_stream(&log, json!({"bufferSize": 131_072})).await;
    let mut asleep = server.connect("orders").await;
    let mut awake = server.connect("orders").await;
    for id in 1..=200 {
        log.append(TRAIL, large(id, 100_000));
        assert_eq!(awake.ids(1).await, [id]);
    }
    assert_eq!(asleep.ids(200).await, Vec::from_iter(1..=200));
}

#[tokio::test]
async fn chunks_cached_before_a_truncation_are_not_sent_after_it() {
    let log = rows(0);
    let server = Server::with_stream(&log, json!({})).await;
    // These connections keep the fan-out group and its cached chunks alive.
    let mut others = join_all([(); 2].map(|()| server.connect("orders"))).await;
    log.append(TRAIL, row(1));
    join_all(others.iter_mut().map(|client| client.ids(1))).await;
    log.cut(TRAIL, 0);
    log.append(TRAIL, row(2));
    assert_eq!(server.connect("orders").await.ids(1).await, [2]);
}
