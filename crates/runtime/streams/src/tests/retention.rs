//! Tests of the reported write rate of a topic, and of client lag as a fraction of the topic's
//! retention limit.

use highwater_kafka_client::ReadRecord;
use jiff::Timestamp;
use serde_json::json;

use super::client::{Server, log};
use super::trails::{TRAIL, row};
use crate::position::query::ConnectionRequest;
use crate::registry::Progress;
use crate::resource::qos::QualityOfService;
use crate::retention;
use crate::source::log::Log;

fn is_near(value: f64, wanted: f64) -> bool {
    (value / wanted - 1.0).abs() < 0.01
}

#[tokio::test]
async fn lag_is_measured_against_the_tighter_retention_limit() {
    let log = log();
    // Ten records of 100 bytes each, 10,000 seconds apart.
    for age in (1..=10).rev() {
        let timestamp = Timestamp::now().as_millisecond() - age * 10_000_000;
        log.append(TRAIL, ReadRecord { timestamp, ..row(1) });
    }

    let server = Server::with_stream(&log, json!({})).await;
    let registry = &server.streams.service.registry;
    let stream = registry.get("orders").unwrap();
    let request = ConnectionRequest::parse(&[], QualityOfService::ExactlyOnce).unwrap();
    let client = registry.admit(&stream, &request).unwrap();
    *client.status.watermarks.lock() = log.watch(&stream.resource.source()).await.ok();
    client.status.progress.lock().next = 5;
    for (name, limit, kept, used) in
        [("retention.ms", "200000000", 2e5, 0.25), ("retention.bytes", "1000", 1e5, 0.5)]
    {
        log.settings.lock().insert(name.to_owned(), limit.to_owned());
        let trail = retention::measure(&*log, &stream).await.unwrap();
        assert!(is_near(trail.kept_seconds().unwrap(), kept), "{trail:?}");
        let [seconds, share] = retention::lag(&*log, &stream).await.unwrap();
        assert!(is_near(seconds, 50_000.0) && is_near(share, used), "{seconds} {share}");
    }
}

#[tokio::test(start_paused = true)]
async fn drain_rate_counts_only_the_time_spent_behind() {
    let mut progress = Progress::default();
    for (seconds, next, is_drained) in
        [(0, 0, true), (60, 100, false), (10, 600, false), (60, 601, true)]
    {
        tokio::time::advance(std::time::Duration::from_secs(seconds)).await;
        progress.reach(next, is_drained);
    }
    assert_eq!(progress.drain_rate, Some(50.0));
}
