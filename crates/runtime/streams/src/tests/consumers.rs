//! Tests that a new connection closes an older connection with the same consumer name.

use std::time::Duration;

use serde_json::json;

use super::client::{Server, config};
use super::sessions::{large, rows};
use super::trails::{TRAIL, row};
use crate::StreamsConfig;

#[tokio::test]
async fn newest_connection_fences_older_ones_across_servers() {
    let log = rows(0);
    drop(Server::with_stream(&log, json!({})).await);
    let shared = || Server::start(&log, StreamsConfig { is_shared: true, ..config() });
    let one = shared().await;
    let other = shared().await;
    let mut bystander = one.connect("orders?consumer=audit").await;
    let mut older = Vec::new();
    for server in [&other, &one, &one] {
        older.push(server.connect("orders?consumer=ledger").await);
    }

    let mut newest = other.connect("orders?consumer=ledger").await;
    assert_eq!(other.refused("orders?consumer=ledger&begin=AAAAAAAAAAAAAAAAAAAA").await.0, 409);
    for mut client in older {
        assert_eq!(client.rest().await.1.code, 4003);
    }

    other.streams.service.leases.follow(&*log).await.unwrap();
    log.append(TRAIL, row(1));
    assert_eq!([newest.ids(1).await, bystander.ids(1).await], [[1], [1]]);
}

#[tokio::test]
async fn busy_consumer_learns_it_was_fenced_when_it_reads_again() {
    let log = rows(0);
    (1..=100).for_each(|id| _ = log.append(TRAIL, large(id, 100_000)));
    drop(Server::with_stream(&log, json!({})).await);
    let mut hasty = config();
    hasty.limits.close_wait = Duration::ZERO;
    let server = Server::start(&log, hasty).await;
    let mut busy = server.connect("orders?consumer=ledger").await;
    for query in ["orders", "orders?consumer=ledger"] {
        server.connect(query).await.ids(100).await;
    }
    assert_eq!(busy.rest().await.1.code, 4003);
}
