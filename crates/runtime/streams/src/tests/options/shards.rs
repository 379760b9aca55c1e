//! Tests of `shard=i/n`. Of two shards, the first has the key 1 and the second has the key 2.

use highwater_connector::{ColumnStates, Hw};
use highwater_kafka_client::ReadRecord;
use serde_json::{Value, json};

use crate::position::shard::Shard;
use crate::tests::access::Ann;
use crate::tests::client::{Server, log};
use crate::tests::sessions::{pos, rows};
use crate::tests::trails::{TRAIL, envelope, hw, orders, record, with_states};

fn change(transaction: u64, members: &str) -> ReadRecord {
    record(&Hw { count: Some(1), ..hw(transaction, 0) }, &envelope(members))
}

#[test]
fn the_hash_is_stable_and_ignores_notation_and_order() {
    let shard_of = |values: &[&str]| {
        (0..256).find(|index| {
            Shard::parse(&format!("{index}/256")).unwrap().owns(values.iter().copied())
        })
    };
    // The first byte of the SHA-256 of "1".
    for one in ["1", r#""1""#, r#""1.00""#] {
        assert_eq!(shard_of(&[one]), Some(0x6b));
    }
    assert_eq!(shard_of(&["1", "2"]), Some(0x3f));
    assert_eq!(shard_of(&["2", "1"]), Some(0x3f));
}

#[tokio::test]
async fn a_moved_key_is_a_delete_and_an_insert_and_a_truncate_reaches_all() {
    let log = rows(1);
    let moved = change(5, r#""op":"u","before":{"id":1,"total":"7"},"after":{"id":2}"#);
    let states = ColumnStates { unchanged: vec!["total".into()], ..Default::default() };
    log.append(TRAIL, with_states(moved, &states));
    log.append(TRAIL, change(6, r#""op":"t""#));
    let server = Server::with_stream(&log, json!({})).await;
    let (first, second) = tokio::join!(server.backlog("shard=0/2"), server.backlog("shard=1%2F2"));
    let members = |records: &[Value]| -> Value {
        let names = ["op_type", "before", "after", "key_change"];
        records.iter().map(|record| json!(names.map(|name| &record[name]))).collect()
    };
    let truncate = json!(["TRUNCATE", null, null, null]);
    let delete = json!(["DELETE", {"id": 1, "total": "7"}, null, {"id": 2}]);
    let insert = json!(["INSERT", null, {"id": 2, "total": "7"}, {"id": 1}]);
    assert_eq!(members(&first[1..]), json!([delete, truncate]));
    assert_eq!(members(&second), json!([insert, truncate]));

    let begin = format!("begin={}", pos(&first[0]));
    assert_eq!(server.backlog(&format!("{begin}&shard=0/2")).await, first[1..]);
    for other in ["", "&shard=1/2", "&shard=0/3"] {
        assert_eq!(
            server.refused(&format!("orders?{begin}{other}")).await.1["code"],
            "wrong_shard"
        );
    }

    for invalid in ["2/2", "0/0", "0/1025", "1"] {
        assert_eq!(server.refused(&format!("orders?shard={invalid}")).await.0, 400);
    }
}

#[tokio::test]
async fn a_hidden_key_does_not_decide_the_shard() {
    let masked = Server::with_stream(&rows(9), json!({"masks": [{"column": "id"}]})).await;
    let server = Server::with_stream(&rows(9), json!({"requireGrants": true})).await;
    let reader = Ann::new(&["read column public.orders.total"]);
    for door in [masked, server.entered_with(reader.by_token()).await] {
        assert_eq!(door.backlog("shard=0/2").await.len(), 9);
        assert_eq!(door.backlog("shard=1/2").await.len(), 0);
    }
}

#[tokio::test]
async fn new_key_columns_are_reported_as_a_gap() {
    let log = log();
    let actions = json!([{"action": "key_changed", "from": ["id"], "to": ["total"]}]);
    let ddl = json!({"table": "public.orders", "version": 2, "columns": [], "actions": actions});
    log.append(TRAIL, change(1, &format!(r#""op":"ddl","ddl":"ALTER","schema_change":{ddl}"#)));
    let server = Server::with_stream(&log, json!({})).await;
    assert_eq!(server.backlog("shard=1/2").await[0]["code"], "shard_key_changed");
    assert_eq!(server.backlog("").await.len(), 1);
}

#[tokio::test]
async fn a_key_that_takes_a_masked_name_is_reported_as_a_gap() {
    let log = log();
    let actions = json!([{"action": "column_renamed", "from": "code", "to": "id"}]);
    let columns = orders(1).columns;
    let ddl =
        json!({"table": "public.orders", "version": 1, "columns": columns, "actions": actions});
    log.append(TRAIL, change(1, &format!(r#""op":"ddl","ddl":"ALTER","schema_change":{ddl}"#)));
    let server = Server::with_stream(&log, json!({})).await;
    for (column, has_gap) in [("id", true), ("code", false), ("total", false)] {
        let masks = json!({"masks": [{"column": column}]});
        server.send("PATCH", "/services/v2/stream/orders", &masks).await;
        assert_eq!(server.backlog("shard=1/2").await[0]["code"] == "shard_key_changed", has_gap);
    }
}
