//! The documents' types, and their changes.

use serde_json::Value::Null;
use serde_json::json;

use crate::memory::Model;
use crate::pipeline::Pipeline;

#[tokio::test(start_paused = true)]
async fn values_and_keys_are_typed_and_stay_so_when_unchanged() {
    let mut pipeline = Pipeline::of(Model::Keys("t:{id}"));
    pipeline.declare(0, "timestamp with time zone");
    pipeline.declare(1, "jsonb");
    pipeline.declare(2, "bigint");
    let id = "2024-02-29 13:14:15+00";
    pipeline.snapshot(&[json!({ "id": id, "a": r#"{"n": 1.50}"#, "b": 1 })]);
    pipeline.settle().await;
    pipeline.append("u", &Null, &json!({ "id": id, "b": 2 }));
    pipeline.settle().await;

    let expected = r#"{"id":"2024-02-29T13:14:15Z","a":{"n":1.50},"b":"2"}"#;
    assert_eq!(pipeline.rows("s.t")[0].to_string(), expected);
    assert_eq!(pipeline.ids(), ["t:2024-02-29T13%3A14%3A15Z"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_widened_integer_needs_no_read() {
    let mut pipeline = Pipeline::new();
    pipeline.declare(1, "integer");
    pipeline.snapshot(&[json!({ "id": "1", "a": 7, "b": "{}" })]);

    pipeline.migrate(|table| "bigint".clone_into(&mut table.columns[1].source_type));
    pipeline.settle().await;
    assert_eq!(pipeline.rows("s.t"), [json!({ "id": "1", "a": "7", "b": "{}" })]);
    assert_eq!(pipeline.fact("tables_incomplete"), None);

    pipeline.migrate(|table| "jsonb".clone_into(&mut table.columns[2].source_type));
    pipeline.idle().await;
    assert_eq!(*pipeline.worker.repairs.lock(), ["s.t"]);
}

#[tokio::test(start_paused = true)]
async fn a_template_outlasts_the_name_of_its_key_column() {
    let mut pipeline = Pipeline::of(Model::Keys("t:{id}"));
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.migrate(|table| "number".clone_into(&mut table.columns[0].name));
    pipeline.append("c", &Null, &json!({ "number": "2" }));
    pipeline.settle().await;

    assert_eq!(pipeline.ids(), ["t:1", "t:2"]);
    assert_eq!(pipeline.rows("s.t")[0], json!({ "number": "1", "a": null, "b": null }));
    assert_eq!(pipeline.fact("warnings"), None);
}

#[tokio::test(start_paused = true)]
async fn a_longer_key_leaves_no_earlier_id() {
    let mut pipeline = Pipeline::of(Model::Keys("t:{key}"));
    let row = json!({ "id": "1", "a": "x" });
    pipeline.snapshot(std::slice::from_ref(&row));
    pipeline.migrate(|table| table.columns[1].key = true);
    pipeline.snapshot(&[row]);
    pipeline.settle().await;

    assert_eq!(pipeline.ids(), ["t:1:x"]);
    assert_eq!(pipeline.fact("warnings"), None);
}

#[tokio::test(start_paused = true)]
async fn removals_spare_the_applications_keys() {
    let mut pipeline = Pipeline::of(Model::Keys("t:{id}"));
    pipeline.declare(0, "integer");
    pipeline.plant(&["t:17:lock", "t:latest"]);
    pipeline.snapshot(&[json!({ "id": 17 }), json!({ "id": 18 })]);
    pipeline.snapshot(&[json!({ "id": 17 })]);
    pipeline.settle().await;
    assert_eq!(pipeline.ids(), ["t:17", "t:17:lock", "t:latest"]);

    pipeline.append("t", &Null, &Null);
    pipeline.settle().await;
    assert_eq!(pipeline.ids(), ["t:17:lock", "t:latest"]);
}

#[tokio::test(start_paused = true)]
async fn a_renamed_table_can_keep_its_address() {
    let mut pipeline = Pipeline::of(Model::Keys("t:{id}"));
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.migrate(|table| "s.u".clone_into(&mut table.table));
    pipeline.snapshot(&[json!({ "id": "2" })]);
    pipeline.settle().await;

    assert_eq!(pipeline.ids(), ["t:2"]);
    assert_eq!(pipeline.fact("warnings"), None);
}

#[tokio::test(start_paused = true)]
async fn a_former_index_serves_readers_until_the_new_one_is_full() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1" })]);
    let former = pipeline.table.clone();
    pipeline.migrate(|table| "s.u".clone_into(&mut table.table));

    let renamed = std::mem::replace(&mut pipeline.table, former);
    pipeline.snapshot(&[]);
    pipeline.settle().await;
    assert_eq!(pipeline.rows("s.t").len(), 1);

    pipeline.table = renamed;
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.settle().await;
    assert_eq!([pipeline.rows("s.t").len(), pipeline.rows("s.u").len()], [0, 1]);
}
