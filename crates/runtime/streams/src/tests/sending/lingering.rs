//! Tests of how long records wait before their WebSocket message is sent. A paused clock makes the
//! times exact to the millisecond.
//!
//! See rule S4 in `internals/invariants.md`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use highwater_kafka_client::ReadRecord;
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;

use crate::Streams;
use crate::position::query::ConnectionRequest;
use crate::registry::Stream;
use crate::resource::Resource;
use crate::resource::qos::QualityOfService;
use crate::session::Session;
use crate::session::frame_writer::FrameWriter;
use crate::session::send_loop::SendLoop;
use crate::session::upgrade;
use crate::tests::client::config;
use crate::tests::memory::MemoryLog;
use crate::tests::trails::{TRAIL, envelope, hw, record, row};

/// Creates an in-memory log with these records. Each fetch from it takes `fetch_time`.
fn trail(records: impl IntoIterator<Item = ReadRecord>, fetch_time: Duration) -> Arc<MemoryLog> {
    let log = MemoryLog::new();
    log.make(TRAIL, 1);
    for record in records {
        log.append(TRAIL, record);
    }
    log.set_fetch_time(fetch_time);
    log
}

/// Returns a stream resource that sends only rows.
fn resource() -> Resource {
    let rows_alone = json!({
        "includeJSONSchemaRecord": false,
        "includeObjectMetadataRecords": false,
        "includeStreamMetadataRecord": false,
    });
    let body = json!({
        "source": {"trail": TRAIL}, "bufferSize": 131_072, "encoding": {"json": rows_alone},
    });
    Resource::parse(&body).unwrap()
}

async fn session(log: Arc<MemoryLog>) -> Session {
    let mut config = config();
    config.limits.fetch_bytes = 1;
    let service = Streams::start_over(log, config).await.unwrap().service;
    let request = ConnectionRequest::parse(&[], QualityOfService::ExactlyOnce).unwrap();
    upgrade::open(&service, &Stream::new("orders", resource(), Default::default()), request, None)
        .await
        .unwrap()
}

/// Runs a connection for one second. Returns, for each message that it sent, the time in
/// milliseconds and the number of records.
async fn sent(log: &Arc<MemoryLog>) -> Vec<(u128, usize)> {
    let session = session(log.clone()).await;
    let (server, client) = tokio::io::duplex(1 << 20);
    let began = Instant::now();
    tokio::spawn(async move { SendLoop::new(&session, &FrameWriter::new(server)).run().await });
    let messages =
        WebSocketStream::from_raw_socket(client, Role::Client, None).await.map(|message| {
            let records: Vec<Value> =
                serde_json::from_slice(&message.unwrap().into_data()).unwrap();
            (began.elapsed().as_millis(), records.len())
        });
    messages.take_until(tokio::time::sleep(Duration::from_secs(1))).collect().await
}

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

#[tokio::test(start_paused = true)]
async fn last_available_record_is_sent_immediately() {
    assert_eq!(sent(&trail([row(1)], Duration::ZERO)).await, [(0, 1)]);
}

#[tokio::test(start_paused = true)]
async fn available_records_share_a_message() {
    assert_eq!(sent(&trail((1..=10).map(row), Duration::ZERO)).await, [(0, 10)]);
}

#[tokio::test(start_paused = true)]
async fn a_steady_trickle_is_held_for_the_linger_and_no_longer() {
    // One record is fetched every 2 ms and more are always available, so each message's first
    // record waits 5 ms.
    let log = trail((1..=10).map(row), millis(2));
    assert_eq!(sent(&log).await, [(7, 3), (13, 3), (19, 3), (20, 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_full_message_does_not_wait() {
    let text = "x".repeat(140_000);
    let large = envelope(&format!(r#""op":"c","before":null,"after":{{"id":1,"note":"{text}"}}"#));
    let records = (1..=2).map(|at| record(&hw(at, 0), &large));
    assert_eq!(sent(&trail(records, millis(100))).await, [(100, 1), (200, 1)]);
}

#[tokio::test(start_paused = true)]
async fn slow_fetch_does_not_delay_a_message_beyond_the_linger() {
    // More records are available after the first, but the second takes 40 ms to arrive.
    let log = trail([row(1), row(2)], millis(40));
    assert_eq!(sent(&log).await, [(45, 1), (80, 1)]);
}
