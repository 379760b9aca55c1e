//! Tests of `GAP` records, which report a change that the source skipped, and of the records that a
//! repeated snapshot writes.
//!
//! See rule R5 in `internals/invariants.md`.

use highwater_cdc::decode::TABLE_HEADER;
use highwater_connector::Hw;
use highwater_kafka_client::ReadRecord;
use serde_json::{Value, json};

use super::client::{Server, config, log};
use super::sessions::pos;
use super::trails::{TRAIL, envelope, hw, insert, record, row, snapshot};

pub(super) fn gap(hw: &Hw) -> ReadRecord {
    record(hw, &envelope(r#""op":"gap","before":null,"after":null,"code":"X_1","what":"why""#))
}

fn shorts(records: &[Value]) -> String {
    let short = |it: &Value| {
        let indicator = it["transInd"].as_str().map(|it| format!(":{it}")).unwrap_or_default();
        format!("{}{indicator}", it["op_type"].as_str().unwrap())
    };
    records.iter().map(short).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn a_gap_names_its_row_and_is_sent_once() {
    let log = log();
    let alone = gap(&Hw { count: Some(1), ..hw(1, 0) });
    for record in [gap(&snapshot(7)), alone.clone(), alone, row(2)] {
        log.append(TRAIL, record);
    }
    let server = Server::with_stream(&log, json!({})).await;
    let all = server.backlog("").await;
    assert_eq!(shorts(&all), "GAP GAP:W INSERT:W");
    let shown = ["code", "what", "qual_table", "key", "csn"].map(|name| &all[1][name]);
    assert_eq!(json!(shown), json!(["X_1", "why", "public.orders", {"id": 1}, hw(1, 0).position]));
    assert_eq!(server.backlog(&format!("begin={}", pos(&all[1]))).await, all[2..]);
}

/// Checks that a transaction ends with a `COMMIT` record unless its last record is a `GAP`. Clients
/// of earlier releases fail on a `COMMIT` directly after a `GAP`.
#[tokio::test]
async fn a_transaction_with_a_gap_ends_in_a_commit_or_in_the_gap() {
    for (at, expected) in [
        (0, "GAP:B INSERT:M INSERT:E COMMIT"),
        (1, "INSERT:B GAP:M INSERT:E COMMIT"),
        (2, "INSERT:B INSERT:M GAP:E"),
    ] {
        let log = log();
        for index in 0..3 {
            let hw = Hw { count: (index == 2).then_some(3), ..hw(1, index) };
            log.append(TRAIL, if index == at { gap(&hw) } else { record(&hw, &insert(index)) });
        }
        log.append(TRAIL, row(2));
        let all = Server::with_stream(&log, json!({})).await.backlog("transactions=whole").await;
        assert_eq!(shorts(&all), format!("{expected} INSERT:W COMMIT"));
    }
}

#[tokio::test]
async fn rules_hide_a_gap_only_if_they_would_hide_its_row() {
    for (action, filter, is_shown) in [
        ("exclude", json!({"objectNames": ["public.orders"]}), false),
        ("include", json!({"objectNames": ["public.other"]}), false),
        ("include", json!({"operationTypes": ["DDL"]}), false),
        ("exclude", json!({"operationTypes": ["DML"]}), false),
        ("include", json!({"operationTypes": ["UPDATE"]}), true),
        ("exclude", json!({"operationTypes": ["DELETE"]}), true),
        ("include", json!({"columnValues": {"total": ["1"]}}), true),
    ] {
        let log = log();
        log.append(TRAIL, gap(&Hw { count: Some(1), ..hw(1, 0) }));
        let rules = json!({"rules": [{"action": action, "filter": filter}]});
        let all = Server::with_stream(&log, rules).await.backlog("transactions=whole").await;
        assert_eq!(shorts(&all), if is_shown { "GAP:W" } else { "" }, "{action} {filter}");
    }
}

fn mark(op: &str, hw: &Hw) -> ReadRecord {
    record(
        hw,
        &envelope(&format!(r#""op":"{op}","before":null,"after":null,"point":"1","ddl":"x""#)),
    )
}

fn read(index: u64) -> ReadRecord {
    record(&snapshot(index), &insert(index).replace(r#""op":"c""#, r#""op":"r""#))
}

fn types(records: &[Value]) -> String {
    records.iter().map(|it| it["op_type"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn a_snapshot_between_transactions_is_sent_in_order_and_resumes_anywhere() {
    let counting =
        json!({"rules": [{"action": "include", "filter": {"objectNames": ["public.*"]}}]});
    for stream in [json!({}), counting] {
        let log = log();
        // The schema topic does not describe this version.
        let undescribed = |index| Hw { table_version: Some(9), ..snapshot(index) };
        for record in [
            row(2),
            mark("ddl", &undescribed(0)),
            mark("snapshot_begin", &snapshot(1)),
            read(2),
            record(&hw(3, 0), &insert(3)),
            record(&Hw { count: Some(2), ..hw(3, 1) }, &insert(4)),
            read(3),
            row(2),
            mark("snapshot_end", &snapshot(4)),
            mark("snapshot_begin", &undescribed(5)),
            mark("snapshot_end", &undescribed(6)),
        ] {
            log.append(TRAIL, record);
        }

        let server = Server::with_stream(&log, stream).await;
        let all = server.backlog("transactions=whole").await;
        let expected = "INSERT COMMIT DDL SNAPSHOT_BEGIN INSERT INSERT INSERT COMMIT INSERT \
                        SNAPSHOT_END SNAPSHOT_BEGIN SNAPSHOT_END";
        assert_eq!(types(&all), expected);
        for at in [2, 3, 4, 8, 9, 10, 11] {
            assert_eq!(all[at].get("transInd"), None);
            let query = format!("transactions=whole&begin={}", pos(&all[at]));
            assert_eq!(server.backlog(&query).await, all[at + 1..]);
        }
    }
}

#[tokio::test]
async fn table_topic_delivers_a_lone_tombstone_and_a_truncate() {
    let log = log();
    let topic = "shop.public.orders";
    log.make(topic, 1);
    let tombstone =
        |index| ReadRecord { value: None, ..record(&Hw { part: 1, ..snapshot(index) }, "") };
    let mut named = tombstone(1);
    named.headers.push((TABLE_HEADER.to_owned(), "public.orders".into()));
    for record in [row(1), tombstone(0), named, mark("t", &snapshot(2)), read(3)] {
        log.append(topic, record);
    }

    let server = Server::start(&log, config()).await;
    let body = json!({"source": {"topic": topic}});
    assert_eq!(server.send("POST", "/services/v2/stream/orders", &body).await.0, 201);
    let all = server.backlog("").await;
    assert_eq!(types(&all), "INSERT DELETE DELETE TRUNCATE INSERT");
    assert_eq!([&all[1]["before"], &all[2]["before"]], [&json!({"id": 1}); 2]);
    assert_eq!(all[2]["qual_table"], "public.orders");
    assert_eq!(server.backlog(&format!("begin={}", pos(&all[1]))).await, all[2..]);
}
