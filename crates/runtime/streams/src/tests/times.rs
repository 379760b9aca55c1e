//! Tests of connections that start at a commit timestamp (rule L6 in
//! `internals/invariants.md`).

use std::sync::Arc;

use highwater_connector::Hw;
use highwater_kafka_client::ReadRecord;
use serde_json::json;

use super::client::{Server, log};
use super::memory::MemoryLog;
use super::trails::{TRAIL, hw, insert, record};

/// Creates an in-memory log with one row for each entry of `times`, numbered from 1. Each entry is
/// the row's commit time and append time, in Unix seconds.
fn trail(times: &[(i64, i64)]) -> Arc<MemoryLog> {
    let log = log();
    for (id, (committed, appended)) in (1..).zip(times) {
        let hw = Hw { commit_time_us: Some(committed * 1_000_000), count: Some(1), ..hw(id, 0) };
        log.append(TRAIL, ReadRecord { timestamp: appended * 1_000, ..record(&hw, &insert(id)) });
    }
    log
}

async fn ids(server: &Server, time: &str) -> Vec<u64> {
    let records = server.backlog(&format!("begin={time}")).await;
    records.iter().map(|record| record["after"]["id"].as_u64().unwrap()).collect()
}

#[tokio::test]
async fn begins_at_the_first_record_committed_at_or_after_the_time() {
    // The rows are captured hours later, and the source's clock goes back after the fourth.
    let log = trail(&[(10, 9_000), (20, 9_000), (20, 9_001), (40, 9_001), (5, 9_002)]);
    let server = Server::with_stream(&log, json!({})).await;
    for (time, expected) in [
        ("1900-01-01T00:00:00Z", &[1, 2, 3, 4, 5][..]),
        ("1970-01-01T00:00:20Z", &[2, 3, 4, 5]),
        ("1970-01-01T02:00:20+02:00", &[2, 3, 4, 5]),
        ("1970-01-01%2002:00:20%2B02:00", &[2, 3, 4, 5]),
        ("1970-01-01T00:00:20.000001Z", &[4, 5]),
        ("1970-01-01T00:00:41Z", &[]),
        ("9999-01-01T00:00:00Z", &[]),
    ] {
        assert_eq!(ids(&server, time).await, expected, "{time}");
    }
}

#[tokio::test]
async fn the_clock_of_a_source_may_be_ahead_by_the_slack() {
    let log = trail(&[(600, 299), (600, 300), (601, 700)]);
    let server = Server::with_stream(&log, json!({})).await;
    assert_eq!(ids(&server, "1970-01-01T00:10:00Z").await, [2, 3]);
}

#[tokio::test]
async fn begin_at_a_time_suppresses_repeats_and_keeps_positions() {
    let log = trail(&[(10, 10), (20, 20)]);
    log.append(TRAIL, log.records(TRAIL).remove(0));
    let server = Server::with_stream(&log, json!({})).await;
    assert_eq!(server.backlog("begin=1970-01-01T00:00:15Z").await, server.backlog("").await[1..]);
}

#[tokio::test]
async fn time_before_the_retained_records_is_rejected_or_a_gap() {
    let log = trail(&[(20, 20), (20, 20), (30, 30)]);
    log.purge(TRAIL, 1);
    let server = Server::with_stream(&log, json!({})).await;
    let (status, error) = server.refused("orders?begin=1970-01-01T00:00:20Z").await;
    assert_eq!((status, &error["code"]), (410, &json!("time_gone")));
    assert_eq!(error["positions"]["oldest"]["time"], "1970-01-01T00:00:20.000000Z");
    let records = server.backlog("begin=1970-01-01T00:00:20Z&onGone=next").await;
    assert_eq!((&records[0]["op_type"], records.len()), (&json!("GAP"), 3));
    assert_eq!(ids(&server, "1970-01-01T00:00:21Z").await, [3]);
    log.purge(TRAIL, 3);
    assert_eq!(server.refused("orders?begin=1970-01-01T00:00:31Z").await.0, 410);
    assert!(ids(&server, "9999-01-01T00:00:00Z").await.is_empty());
}
