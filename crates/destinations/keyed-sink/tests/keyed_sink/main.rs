//! The keyed destination, on a store in memory whose writes take effect at once.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod histories;
mod ids;
mod invalidation;
mod memory;
mod migrations;
mod pipeline;
mod problems;
mod worker;

use highwater_connector::{Config, HiddenColumn};
use highwater_sink_task::selection::Selection;
use serde_json::{Value, json};

use self::pipeline::Pipeline;

#[tokio::test(start_paused = true)]
async fn a_store_that_rolls_back_or_vanishes_is_filled_again() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1", "a": "old" })]);
    pipeline.settle().await;
    let earlier = pipeline.store.server().contents.clone();

    pipeline.append("u", &Value::Null, &json!({ "id": "1", "b": "new" }));
    pipeline.settle().await;
    for contents in [earlier, Default::default()] {
        pipeline.store.server().contents = contents;
        pipeline.idle().await;
        assert_eq!(pipeline.rows("s.t"), [json!({ "id": "1", "a": "old", "b": "new" })]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_whose_values_are_unknown_is_left_out_and_read_again() {
    let mut pipeline = Pipeline::new();
    pipeline.append("u", &Value::Null, &json!({ "id": "1", "b": "new" }));
    pipeline.idle().await;

    assert!(pipeline.rows("s.t").is_empty());
    assert_eq!(pipeline.fact("tables_incomplete").as_deref(), Some("s.t"));
    assert_eq!(*pipeline.worker.repairs.lock(), ["s.t"]);
}

#[tokio::test(start_paused = true)]
async fn the_guard_keeps_rows_that_only_the_copy_has() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1" }), json!({ "id": "2" })]);
    pipeline.settle().await;

    *pipeline.worker.has_extra_rows.lock() = true;
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.settle().await;
    assert_eq!(pipeline.rows("s.t").len(), 2);
    assert_eq!(pipeline.fact("rows_kept").as_deref(), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_column_that_is_excluded_without_a_record_leaves_the_store() {
    for is_stopped in [false, true] {
        let mut pipeline = Pipeline::new();
        pipeline.snapshot(&[json!({ "id": "1", "a": "secret", "b": "public" })]);
        if is_stopped {
            pipeline.migrate(|table| table.columns[0].key = false);
        }
        pipeline.settle().await;

        pipeline.describe(|table| {
            let column = table.columns.remove(1);
            let hidden = json!({ "id": column.id, "name": column.name, "is_excluded": true });
            table.identity.hidden.push(serde_json::from_value::<HiddenColumn>(hidden).unwrap());
        });
        pipeline.idle().await;
        assert_eq!(pipeline.rows("s.t"), [json!({ "id": "1", "b": "public" })]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_a_rule_has_named_survives_a_rename() {
    let mut pipeline = Pipeline::new();
    let rules = Config::default().with("shape", r#"{"s.t":{"name":"s.copy"}}"#);
    pipeline.selection = Selection::read(&rules).unwrap();
    pipeline.snapshot(&[json!({ "id": "1" })]);

    let former = pipeline.table.clone();
    pipeline.migrate(|table| "s.u".clone_into(&mut table.table));
    pipeline.table = former;
    pipeline.snapshot(&[]);
    pipeline.settle().await;
    assert_eq!(pipeline.rows("s.copy").len(), 1);
    assert_eq!(pipeline.fact("warnings"), None);
}
