//! Tests of duplicate suppression for a source whose changes have no fixed order, and that sends
//! its most recent records again after a restart.

use highwater_connector::{Generation, Hw};
use serde_json::{Value, json};

use super::client::{Server, log};
use super::memory::MemoryLog;
use super::sessions::pos;
use super::trails::{TRAIL, hw, insert, record};
use crate::source::log::TopicPartition;
use crate::source::overlap::read_back;

/// Returns the `hw` header of a row that was committed at `time`. `repeats_from` is the earliest
/// commit time that the source may send again.
fn unordered(time: i64, repeats_from: i64) -> Hw {
    let commit_time_us = Some(time);
    let repeats_from_us = Some(repeats_from);
    Hw { lane: None, commit_time_us, repeats_from_us, count: Some(1), ..hw(time as u64, 0) }
}

fn append(log: &MemoryLog, times: impl IntoIterator<Item = i64>, repeats_from: i64) {
    for time in times {
        log.append(TRAIL, record(&unordered(time, repeats_from), &insert(time as u64)));
    }
}

#[tokio::test]
async fn repeats_are_suppressed_and_late_rows_are_not_wherever_a_client_resumes() {
    let log = log();
    append(&log, [1, 2, 4], 0);
    append(&log, [5, 6, 4, 3, 5], 2);
    append(&log, [6, 7], 4);
    log.append(
        TRAIL,
        record(&Hw { generation: Generation::from_bits(99), ..unordered(6, 0) }, &insert(6)),
    );
    let server = Server::with_stream(&log, json!({})).await;
    let all = [1, 2, 4, 5, 6, 3, 7, 6];
    let mut client = server.connect("orders").await;
    for (at, id) in all.into_iter().enumerate() {
        let record: Value = client.data().await;
        assert_eq!(record["after"]["id"], id);
        let mut resumed = server.connect(&format!("orders?begin={}", pos(&record))).await;
        assert_eq!(resumed.ids(all.len() - at - 1).await, all[at + 1..]);
    }
}

#[tokio::test]
async fn read_back_searches_past_a_long_run_of_older_records() {
    let log = log();
    append(&log, [9_000, 1], 0);
    append(&log, (10..3_000).chain([5_000]).chain(10..3_000), 10);
    let end = log.records(TRAIL).len() as i64;
    let source = TopicPartition::first(TRAIL);
    let mut overlap = read_back(&*log, &source, (end, 4_000), 5).await.unwrap();
    assert_eq!(
        [2_999, 5_000, 9_000].map(|time| overlap.contains(&unordered(time, 0))),
        [false, true, false]
    );
    overlap.insert(&unordered(6_000, 5_001), 5_001);
    assert!(!overlap.contains(&unordered(5_000, 0)));
}
