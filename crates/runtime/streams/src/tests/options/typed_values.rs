//! Tests of `typedValues` together with the options that replace values.

use serde_json::json;

use crate::tests::client::{Server, log};
use crate::tests::trails::{TRAIL, describe, envelope, hw, orders, record};

#[tokio::test]
async fn masks_and_truncation_take_precedence_over_typed_values() {
    for (masks, limit, expected) in [
        (json!(null), None, json!([1, 2])),
        (json!([{"column": "total"}]), None, json!("****")),
        (json!(null), Some(2), json!("[1")),
    ] {
        let log = log();
        let mut table = orders(1);
        table.columns[1].source_type = "jsonb".to_owned();
        describe(&log, &table);
        log.append(TRAIL, record(&hw(1, 0), &envelope(r#""op":"c","after":{"total":"[1, 2]"}"#)));
        let encoding = json!({"json": {"typedValues": true, "maxLobSize": limit}});
        let server = Server::with_stream(&log, json!({"masks": masks, "encoding": encoding})).await;
        assert_eq!(server.backlog("").await[0]["after"]["total"], expected);
    }
}
