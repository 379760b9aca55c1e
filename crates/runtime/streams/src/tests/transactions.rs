//! Tests that transaction boundaries are marked correctly when filter rules exclude records, and
//! tests of the query option `transactions=whole`.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{Generation, Hw};
use highwater_kafka_client::ReadRecord;
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::client::{Server, config, log};
use super::memory::MemoryLog;
use super::sessions::pos;
use super::trails::{TRAIL, hw, insert, record, row};

/// Builds the records of a transaction. Row `i` passes the stream's filter rules if `shown[i]` is
/// true. As with PostgreSQL, only the last record carries the transaction's record count.
fn transaction(lane: usize, number: u64, shown: &[bool]) -> Vec<ReadRecord> {
    let row = |(index, is_shown): (u64, &bool)| {
        let count = Some(index + 1).filter(|count| *count == shown.len() as u64);
        let hw = Hw { lane: Some(lane.to_string()), count, ..hw(number, index) };
        record(&hw, &insert(u64::from(*is_shown)))
    };
    (0..).zip(shown).map(row).collect()
}

fn append(log: &MemoryLog, records: &[ReadRecord]) {
    for record in records {
        log.append(TRAIL, record.clone());
    }
}

/// Starts a server whose stream delivers only rows with id 1, and fetches two records at a time.
async fn server(log: &Arc<MemoryLog>, transaction_wait: Duration) -> Server {
    let mut config = config();
    (config.limits.fetch_bytes, config.limits.transaction_wait) = (400, transaction_wait);
    let server = Server::start(log, config).await;
    let rules = json!([{"action": "include", "filter": {"columnValues": {"id": [1]}}}]);
    let body = json!({"source": {"trail": TRAIL}, "rules": rules});
    assert_eq!(server.send("POST", "/services/v2/stream/orders", &body).await.0, 201);
    server
}

const LONG: Duration = Duration::from_secs(600);

/// Returns a short text form of a record.
fn short(record: &Value) -> String {
    if record["code"] == "transaction_incomplete" {
        return "transaction_incomplete".to_owned();
    }
    if record["op_type"] == "COMMIT" {
        return format!("{} of {}", record["count"], record["total"]);
    }
    let marks = ["headless", "unfinished"].into_iter().filter(|mark| record[*mark] == true);
    let indicator = record["transInd"].as_str().unwrap_or("-");
    let place = format!("{indicator} {}/{}", record["opOrdinal"], record["opSeqno"]);
    marks.fold(place, |all, mark| format!("{all} {mark}"))
}

fn shorts(records: &[Value]) -> Vec<String> {
    records.iter().map(short).collect()
}

/// Returns the abbreviated records that a client should receive for a transaction. `shown[i]` is
/// true if row `i` passes the filter rules.
fn expected(shown: &[bool]) -> Vec<String> {
    let indexes: Vec<usize> = (0..shown.len()).filter(|index| shown[*index]).collect();
    let indicators = match indexes.len() {
        0 => return Vec::new(),
        1 => "W".to_owned(),
        count => format!("B{}E", "M".repeat(count - 2)),
    };
    let rows = indicators.char_indices().map(|(at, it)| format!("{it} {at}/{}", indexes[at]));
    rows.chain([format!("{} of {}", indexes.len(), shown.len())]).collect()
}

/// Checks that a client receives correct transactions from two interleaved sequences of changes.
/// Each sequence sometimes repeats earlier records, as after a source crash.
async fn holds(transactions: &[Vec<bool>], turns: &[(usize, usize)]) {
    let log = log();
    let mut lanes = [Vec::new(), Vec::new()];
    let mut next = [0_usize; 2];
    for (number, shown) in transactions.iter().enumerate() {
        lanes[number % 2].extend(transaction(number % 2, number as u64, shown));
    }

    for (turn, (on, back)) in turns.iter().chain(&[(100, 0); 2]).enumerate() {
        let records = &lanes[turn % 2];
        let next = &mut next[turn % 2];
        let until = records.len().min(*next + on);
        append(&log, &records[*next..until]);
        *next = until.saturating_sub(*back);
    }

    let server = server(&log, LONG).await;
    let all = server.backlog("transactions=whole").await;
    for (number, shown) in (0..).zip(transactions) {
        let own = all.iter().filter(|record| record["csn"] == hw(number, 0).position);
        assert_eq!(own.map(short).collect::<Vec<_>>(), expected(shown));
    }

    let rows: Vec<Value> = all.into_iter().filter(|record| record["op_type"] != "COMMIT").collect();
    for (at, last) in rows.iter().enumerate() {
        assert_eq!(server.backlog(&format!("begin={}", pos(last))).await, rows[at + 1..]);
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(40))]

    #[test]
    fn indicators_and_counts_are_consistent_under_filters_and_resumes(
        transactions in vec(vec(any::<bool>(), 1..6), 1..6),
        turns in vec((0..7_usize, 0..4_usize), 0..6),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.unwrap().block_on(holds(&transactions, &turns));
    }
}

#[tokio::test]
async fn whole_transaction_is_sent_only_once_its_end_is_in_the_log() {
    let log = log();
    let records = transaction(0, 2, &[true; 3]);
    append(&log, &[row(1)]);
    append(&log, &records[..2]);
    let server = Server::with_stream(&log, json!({})).await;
    let mut client = server.connect("orders?transactions=whole&heartbeat=3600").await;
    assert_eq!(client.ids(1).await, [1]);
    let status =
        server.status_once("orders", |it| it["sessions"][0]["last_sent_offset"].is_string()).await;
    assert_eq!(status["sessions"][0]["last_sent_offset"], "0");
    append(&log, &records[2..]);
    assert_eq!(
        shorts(&client.backlog().await),
        ["1 of 1", "B null/0", "M null/1", "E null/2", "3 of 3"]
    );
}

#[tokio::test]
async fn transaction_without_its_beginning_is_marked_headless() {
    let log = log();
    let records = transaction(0, 1, &[true, false, true, true]);
    append(&log, &records[..1]);
    let server = server(&log, LONG).await;
    let mut late = server.connect("orders?begin=now").await;
    append(&log, &records[1..]);
    assert_eq!(short(&late.data().await), "M 1/2 headless");
    log.purge(TRAIL, 1);
    append(&log, &transaction(0, 2, &[false, true]));
    assert_eq!(shorts(&server.backlog("").await), ["M 0/2 headless", "E 1/3", "W 0/1"]);
}

#[tokio::test]
async fn transaction_without_its_end_is_marked_unfinished() {
    let log = log();
    let records = transaction(0, 1, &[true; 2]);
    append(&log, &records[..1]);
    let impatient = server(&log, Duration::from_millis(20)).await;
    let mut client = impatient.connect("orders").await;
    assert_eq!(short(&client.data().await), "B 0/0 unfinished");
    append(&log, &records[1..]);
    assert_eq!(short(&client.data().await), "E 1/1");

    // The first transaction is ended by the next one in its lane, which a new generation then
    // interrupts.
    let log = self::log();
    append(&log, &records[..1]);
    append(&log, &transaction(0, 2, &[true; 2])[..1]);
    let again = Hw { generation: Generation::from_bits(8), count: Some(1), ..hw(2, 0) };
    append(&log, &[record(&again, &insert(1))]);
    let all = server(&log, LONG).await.backlog("transactions=whole").await;
    assert_eq!(
        shorts(&all),
        ["W 0/0", "1 of null", "B 0/0 unfinished", "transaction_incomplete", "W 0/0", "1 of 1"]
    );
}

#[tokio::test]
async fn late_filtered_end_sends_a_commit_and_no_earlier_position() {
    let log = log();
    let records = transaction(0, 1, &[true, false]);
    append(&log, &records[..1]);
    let server = server(&log, Duration::from_millis(20)).await;
    let mut client = server.connect("orders?transactions=whole&heartbeat=3600").await;
    assert_eq!(short(&client.data().await), "B 0/0 unfinished");
    let caught_up = client.next().await.unwrap();
    assert_eq!((&caught_up["op_type"], caught_up.get("pos")), (&json!("CAUGHT_UP"), None));
    append(&log, &records[1..]);
    assert_eq!(short(&client.next().await.unwrap()), "1 of 2");
}

#[tokio::test]
async fn a_transaction_whose_end_was_purged_has_no_commit() {
    let log = log();
    let records = transaction(0, 1, &[true; 2]);
    append(&log, &records[..1]);
    let server = server(&log, Duration::from_millis(20)).await;
    let mut client = server.connect("orders?transactions=whole&onGone=next").await;
    assert_eq!(short(&client.data().await), "B 0/0 unfinished");
    // The server shares this thread, so it reads nothing in between.
    append(&log, &records[1..]);
    append(&log, &transaction(0, 2, &[true]));
    log.purge(TRAIL, 2);
    assert_eq!(client.next().await.unwrap()["op_type"], "GAP");
    assert_eq!(short(&client.next().await.unwrap()), "W 0/0");
}

#[tokio::test]
async fn transaction_cut_by_a_new_generation_does_not_block_heartbeat_pos() {
    let log = log();
    append(&log, &transaction(1, 1, &[false; 2])[..1]);
    let again = Hw { generation: Generation::from_bits(8), count: Some(1), ..hw(2, 0) };
    append(&log, &[record(&Hw { lane: Some("0".to_owned()), ..again }, &insert(0))]);
    let server = server(&log, LONG).await;
    let mut client = server.connect("orders?heartbeat=3600").await;
    let mut record = Value::Null;
    while record["op_type"] != "CAUGHT_UP" {
        record = client.next().await.unwrap();
    }
    assert!(record["pos"].is_string(), "{record}");
}

#[tokio::test]
async fn heartbeat_has_no_position_when_begun_inside_a_transaction() {
    let log = log();
    let first = transaction(0, 1, &[true]);
    let other = transaction(1, 1, &[true]);
    append(&log, &[&first, &transaction(0, 2, &[true; 3])[..2], &first].concat());
    let server = server(&log, LONG).await;
    let mut client = server.connect("orders?begin=now&heartbeat=1").await;
    append(&log, &other);
    assert_eq!(short(&client.data().await), "W 0/0");
    let heartbeat = client.next().await.unwrap();
    assert!(heartbeat["lag"] == "0" && heartbeat.get("pos").is_none(), "{heartbeat}");
}
