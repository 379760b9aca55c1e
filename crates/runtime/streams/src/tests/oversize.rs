//! Tests of records that exceed a stream's `maxRecordSize` setting.

use highwater_connector::Hw;
use serde_json::{Value, json};

use super::client::Server;
use super::sessions::{pos, rows};
use super::trails::{TRAIL, describe, envelope, hw, orders, record, row};

const MOST: usize = 131_072;

fn long() -> String {
    "\"\\ä€\n".repeat(50_000)
}

/// Starts a server whose topic has three rows. The second row has a long value in `column`.
async fn server(column: &str, encoding: Value) -> Server {
    let log = rows(1);
    describe(&log, &orders(2));
    let rest = format!(r#""op":"c","after":{}"#, json!({"id": 2, column: long()}));
    log.append(TRAIL, record(&Hw { table_version: Some(2), ..hw(2, 0) }, &envelope(&rest)));
    log.append(TRAIL, row(3));
    Server::with_stream(&log, json!({"encoding": {"json": encoding}})).await
}

#[tokio::test]
async fn chunks_reassemble_into_the_record_and_have_no_position() {
    let server = server("note", json!({"maxRecordSize": MOST, "truncateOrChunk": "chunk"})).await;
    let records = server.backlog("").await;
    let chunks = &records[1..records.len() - 1];
    for (index, chunk) in chunks.iter().enumerate() {
        assert!(chunk.to_string().len() <= MOST && chunk.get("pos").is_none());
        assert!(chunk["index"] == index && chunk["last"] == (index + 1 == chunks.len()));
    }
    let text: String = chunks.iter().map(|chunk| chunk["text"].as_str().unwrap()).collect();
    let whole: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(whole["after"]["note"], long());
    assert_eq!(server.connect(&format!("orders?begin={}", pos(&whole))).await.ids(1).await, [3]);
}

#[tokio::test]
async fn oversized_record_is_truncated_and_marked() {
    let cut = &server("note", json!({"maxRecordSize": MOST})).await.backlog("").await[1];
    assert!((MOST / 4..=MOST).contains(&cut.to_string().len()));
    assert!(long().starts_with(cut["after"]["note"].as_str().unwrap()));
    assert_eq!(cut["_truncated"], json!({"after": {"note": long().len()}}));
}

#[tokio::test]
async fn untruncatable_record_stops_the_client_until_the_limit_is_raised() {
    let server = server("total", json!({"maxRecordSize": MOST})).await;
    let mut client = server.connect("orders").await;
    let last = client.data().await;
    assert_eq!(client.rest().await.1.code, 4013);
    let raised = json!({"encoding": {"json": {"maxRecordSize": null}}});
    server.send("PATCH", "/services/v2/stream/orders", &raised).await;
    assert_eq!(server.connect(&format!("orders?begin={}", pos(&last))).await.ids(2).await, [2, 3]);
}
