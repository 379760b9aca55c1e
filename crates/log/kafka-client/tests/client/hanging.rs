//! Tests of a client whose broker hangs or throttles it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_kafka_client::{Admin, OffsetSpec, Reader, ReaderSettings};
use highwater_protocol::{
    ApiKey, ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
    MetadataResponse, MetadataResponseBroker,
};
use tokio::time::Instant;

use crate::fake::{Asked, Fake, Reply, metadata};

/// Creates a reader whose retries end long before a single connection or request times out.
fn patient(bootstrap: &str) -> Reader {
    let settings = ReaderSettings {
        connect_timeout: Duration::from_secs(600),
        request_timeout: Duration::from_secs(600),
        retry_for: Duration::from_secs(60),
    };
    Reader::with_settings(bootstrap, settings)
}

fn list_offset(asked: &Asked, offset: i64) -> Reply {
    let partitions = vec![ListOffsetsPartitionResponse { offset, ..Default::default() }];
    let topics = vec![ListOffsetsTopicResponse { name: "trail".to_owned(), partitions }];
    asked.answer(&ListOffsetsResponse { topics, throttle_time_ms: 0 })
}

async fn latest_offset(reader: &Reader) -> i64 {
    reader.list_offset("trail", 0, OffsetSpec::Latest).await.unwrap().unwrap().offset
}

#[tokio::test]
async fn hanging_bootstrap_brokers_are_passed_over() {
    let silent = Fake::start(|_| Reply::Silence).await;
    let silent_after_login = Fake::start(|asked| match asked.header.api_key {
        ApiKey::ApiVersions => asked.basics(),
        _ => Reply::Silence,
    })
    .await;
    let healthy = Fake::start(Asked::basics).await;

    let addresses = [silent.bootstrap(), silent_after_login.bootstrap(), healthy.bootstrap()];
    let admin = Admin::new(patient(&addresses.join(",")));
    assert_eq!(admin.cluster_id().await.unwrap(), "fake");
    admin.check_release().await.unwrap();
}

#[tokio::test]
async fn request_leaves_a_hanging_leader_that_the_cluster_has_removed() {
    let is_removed = Arc::new(AtomicBool::new(false));
    let removal = Arc::clone(&is_removed);
    let leader = Fake::start(move |asked| {
        if asked.header.api_key == ApiKey::ApiVersions {
            return asked.basics();
        }
        removal.fetch_or(asked.header.api_key == ApiKey::ListOffsets, Ordering::SeqCst);
        Reply::Silence
    })
    .await;

    let leader_port = leader.address.port();
    let successor = Fake::start(move |asked| match asked.header.api_key {
        ApiKey::Metadata if !is_removed.load(Ordering::SeqCst) => {
            let mut both = metadata(leader_port);
            let port = asked.port.into();
            let host = "127.0.0.1".to_owned();
            both.brokers.push(MetadataResponseBroker { node_id: 2, host, port, rack: None });
            asked.answer(&both)
        }
        ApiKey::ListOffsets => list_offset(asked, 7),
        _ => asked.basics(),
    })
    .await;

    assert_eq!(latest_offset(&patient(&successor.bootstrap())).await, 7);
}

#[tokio::test]
async fn throttled_connection_is_not_used_before_its_throttle_time_ends() {
    const THROTTLE_MS: u16 = 300;
    let throttled = OnceLock::new();
    let fake = Fake::start(move |asked| match asked.header.api_key {
        ApiKey::Metadata => {
            throttled.get_or_init(|| (asked.connection, Instant::now()));
            let throttle_time_ms = THROTTLE_MS.into();
            asked.answer(&MetadataResponse { throttle_time_ms, ..metadata(asked.port) })
        }
        // The offset reports how long the throttled connection was left alone.
        ApiKey::ListOffsets => match throttled.get() {
            Some((connection, since)) if *connection == asked.connection => {
                list_offset(asked, i64::try_from(since.elapsed().as_millis()).unwrap())
            }
            _ => list_offset(asked, 0),
        },
        _ => asked.basics(),
    })
    .await;

    // The pool uses its two connections in turn.
    let reader = patient(&fake.bootstrap());
    let waited_ms = latest_offset(&reader).await.max(latest_offset(&reader).await);
    assert!(waited_ms >= i64::from(THROTTLE_MS), "{waited_ms}");
}
