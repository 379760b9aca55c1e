//! Tests of the encoding options that change the JSON layout of records.

use highwater_connector::Hw;
use serde_json::{Value, json};

use super::client::{Server, log};
use super::sessions::rows;
use super::trails::{COMMIT, TRAIL, describe, envelope, hw, orders, record};
use crate::resource::Resource;

const UPDATE: &str =
    r#""op":"u","before":{"id":1,"total":"1.00"},"after":{"id":1,"total":"12.50"}"#;

/// Returns a record's JSON as formatted with the settings `encoding`, without the default metadata
/// fields.
async fn shown(encoding: Value, rest: &str) -> Value {
    let log = log();
    describe(&log, &orders(2));
    log.append(TRAIL, record(&Hw { table_version: Some(2), ..hw(1, 0) }, &envelope(rest)));
    let server = Server::with_stream(&log, json!({"encoding": {"json": encoding}})).await;
    let record = server.connect("orders").await.data().await;
    let members = record.as_object().unwrap().clone().into_iter();
    members.skip_while(|(name, _)| name != "record_id").skip(1).collect()
}

#[tokio::test]
async fn row_model_has_one_image_and_columns_never_shadow_metadata() {
    let row = || json!({"model": "row"});
    assert_eq!(shown(row(), UPDATE).await, json!({"id": 1, "total": "12.50"}));
    let delete = r#""op":"d","before":{"id":1,"pos":7}"#;
    assert_eq!(shown(row(), delete).await, json!({"id": 1, "before.pos": 7}));
}

#[tokio::test]
async fn flattened_columns_are_prefixed_with_their_image_name() {
    let flat = json!({"flatten": true, "flattenDelimiter": "_", "beforeImageName": "old"});
    let expected = json!({"old_id": 1, "old_total": "1.00", "after_id": 1, "after_total": "12.50"});
    assert_eq!(shown(flat, UPDATE).await, expected);
}

#[tokio::test]
async fn optional_metadata_fields_can_be_enabled() {
    let on = json!({"primaryKeys": true, "catalog": "db", "schema": true, "table": true, "opTsMicroSecs": true});
    let expected = json!({
        "primary_keys": ["id"], "db": "shop", "schema": "public", "table": "orders", "op_ts_us": COMMIT,
        "before": {"id": 1},
    });
    assert_eq!(shown(json!({"metaFields": on}), r#""op":"d","before":{"id":1}"#).await, expected);
}

#[tokio::test]
async fn truncated_values_are_marked_and_decimals_are_never_truncated() {
    let update = r#""op":"u","before":{"note":"a\nc"},"after":{"total":"12.50","note":"Jörörg"}"#;
    let expected = json!({
        "before": {"note": "a\nc"},
        "after": {"total": "12.50", "note": "Jö"},
        "_truncated": {"after": {"note": 8}},
    });
    assert_eq!(shown(json!({"maxLobSize": 3}), update).await, expected);
    let ddl = shown(json!({"maxDDLTextSize": 6}), r#""op":"ddl","ddl":"DROP ö""#).await;
    assert_eq!(ddl, json!({"ddl": "DROP ", "_truncated": {"ddl": 7}}));
}

#[tokio::test]
async fn every_record_including_the_error_is_a_cloud_event() {
    let server = Server::with_stream(&rows(1), json!({"cloudEventFormat": true})).await;
    let mut client = server.connect("orders").await;
    server.status_once("orders", |status| status["sessions"][0]["last_sent_offset"] == "0").await;
    client.say("hello").await;
    let (events, _) = client.rest().await;
    assert!(
        events
            .iter()
            .all(|it| it["specversion"] == "1.0" && it["source"] == "/services/v2/stream/orders")
    );
    let [.., change, error] = &events[..] else { panic!("{events:?}") };
    assert_eq!(
        (&change["id"], &change["data"]["after"]["id"]),
        (&change["data"]["record_id"], &json!(1))
    );
    assert_eq!(error["data"]["op_type"], "ERROR");
}

/// Checks that the hash of a stream's default settings is unchanged since the first release. Resume
/// tokens contain this hash, so a change would invalidate all saved tokens.
#[test]
fn the_contract_of_a_plain_stream_is_that_of_the_first_release() {
    let plain = Resource::parse(&json!({"source": {"trail": TRAIL}})).unwrap();
    assert_eq!(plain.contract().to_string(), "fb9c7eccd8eadb79");
}

#[tokio::test]
async fn prefixed_column_name_never_collides_with_another_column() {
    let row = json!({"model": "row", "flattenDelimiter": "_"});
    let insert = r#""op":"c","after":{"pos":1,"after_pos":2,"after_tax":3}"#;
    let expected = json!({"after_pos": 1, "after_after_pos": 2, "after_tax": 3});
    assert_eq!(shown(row, insert).await, expected);
}
