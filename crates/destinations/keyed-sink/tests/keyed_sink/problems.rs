//! Rows and tables that the store cannot hold, and data that it loses.

use std::time::Duration;

use highwater_connector::Column;
use highwater_keyed_sink::keyed::Space;
use serde_json::Value::Null;
use serde_json::json;

use crate::memory::{Model, UNFIT};
use crate::pipeline::Pipeline;

#[tokio::test(start_paused = true)]
async fn a_rejected_row_is_removed_and_named_until_it_is_corrected() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "4711", "a": "old" })]);
    pipeline.settle().await;
    pipeline.append("u", &Null, &json!({ "id": "4711", "a": UNFIT, "b": null }));
    pipeline.append("c", &Null, &json!({ "id": "2" }));
    pipeline.settle().await;

    pipeline.task = None;
    pipeline.settle().await;
    let warning = pipeline.fact("warnings").unwrap();
    assert!(warning.contains("s.t") && warning.contains("4711"), "{warning}");
    assert_eq!(pipeline.rows("s.t"), [json!({ "id": "2", "a": null, "b": null })]);

    pipeline.append("u", &Null, &json!({ "id": "4711", "a": "new", "b": null }));
    pipeline.settle().await;
    assert_eq!(pipeline.rows("s.t").len(), 2);
    assert_eq!(pipeline.fact("warnings"), None);
}

/// Returns a pipeline whose store has postponed an update of column `a` in row 1.
async fn with_postponed_update() -> Pipeline {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1", "a": "old" })]);
    pipeline.settle().await;
    pipeline.store.server().postponed_text = Some("new");
    pipeline.append("u", &Null, &json!({ "id": "1", "a": "new", "b": null }));
    pipeline.idle().await;
    pipeline
}

#[tokio::test(start_paused = true)]
async fn a_postponed_write_keeps_its_document_and_is_retried_without_a_read() {
    let mut pipeline = with_postponed_update().await;
    pipeline.append("u", &Null, &json!({ "id": "1", "b": "later" }));
    pipeline.append("c", &Null, &json!({ "id": "2" }));
    pipeline.idle().await;
    assert_eq!(pipeline.ids_and_values("a"), json!([["1", "old"], ["2", null]]));
    assert!(pipeline.fact("warnings").unwrap().contains("the write is retried"));

    pipeline.store.server().postponed_text = None;
    pipeline.idle().await;
    assert_eq!(pipeline.rows("s.t")[0], json!({ "id": "1", "a": "new", "b": "later" }));
    assert_eq!(pipeline.fact("warnings"), None);
    assert!(pipeline.worker.repairs.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_warning_about_many_postponed_writes_has_only_their_cause() {
    let mut pipeline = with_postponed_update().await;
    for id in 2..150 {
        pipeline.append("c", &Null, &json!({ "id": id.to_string(), "a": "new" }));
    }
    pipeline.idle().await;
    assert_eq!(*pipeline.worker.repairs.lock(), ["s.t"]);

    for postponed_text in [Some("new"), None] {
        pipeline.store.server().postponed_text = postponed_text;
        pipeline.idle().await;
        let warning = pipeline.fact("warnings").unwrap();
        assert!(warning.contains("a processor failed"), "{warning}");
        assert!(!warning.contains("unchanged values"), "{warning}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_restores_no_removed_row() {
    for (op, before) in [("d", json!({ "id": "1" })), ("t", Null)] {
        let mut pipeline = with_postponed_update().await;
        pipeline.append(op, &before, &Null);
        pipeline.settle().await;
        pipeline.store.server().postponed_text = None;
        pipeline.idle().await;
        assert!(pipeline.rows("s.t").is_empty());
        assert_eq!(pipeline.fact("warnings"), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restart_or_a_migration_leaves_a_postponed_write_to_a_read() {
    let mut restarted = with_postponed_update().await;
    restarted.task = None;
    let mut migrated = with_postponed_update().await;
    migrated.migrate(|table| "c".clone_into(&mut table.columns[2].name));

    for mut pipeline in [restarted, migrated] {
        pipeline.idle().await;
        assert_eq!(pipeline.ids_and_values("a"), json!([["1", "old"]]));
        assert_eq!(*pipeline.worker.repairs.lock(), ["s.t"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_value_that_cannot_be_read_back_is_never_written() {
    // The store either hides the value, or declares that it has changed it.
    for (stored, altered) in
        [(r#"{"id":"1","b":"old"}"#, None), (r#"{"id":"1","a":"A","b":"old"}"#, Some("a"))]
    {
        let mut pipeline = Pipeline::new();
        pipeline.snapshot(&[json!({ "id": "1", "a": "a", "b": "old" })]);
        pipeline.settle().await;
        pipeline.store.server().space("s.t", Space::Rows).insert("1".to_owned(), stored.to_owned());
        pipeline.store.server().altered_fields.extend(altered.map(str::to_owned));

        pipeline.append("u", &Null, &json!({ "id": "1", "b": "new" }));
        pipeline.migrate(|table| {
            let added = Column { name: "c".to_owned(), id: None, ..table.columns[1].clone() };
            table.columns.push(added);
        });
        pipeline.idle().await;
        assert_eq!(pipeline.rows("s.t")[0].to_string(), stored);
        assert_eq!(*pipeline.worker.repairs.lock(), ["s.t"]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_snapshot_ends_the_warning_about_many_rejected_rows() {
    let mut pipeline = Pipeline::new();
    let rows: Vec<_> = (0..101).map(|id| json!({ "id": id.to_string(), "a": UNFIT })).collect();
    pipeline.snapshot(&rows);
    pipeline.settle().await;
    rows.iter().for_each(|row| pipeline.append("d", row, &Null));
    pipeline.settle().await;
    assert!(pipeline.fact("warnings").unwrap().contains("more than 100 rows"));

    pipeline.snapshot(&[]);
    pipeline.settle().await;
    assert_eq!(pipeline.fact("warnings"), None);
}

#[tokio::test(start_paused = true)]
async fn a_table_stops_without_its_key_and_is_read_again_with_it() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.migrate(|table| table.columns[0].key = false);
    pipeline.append("c", &Null, &json!({ "id": "2" }));
    pipeline.idle().await;
    assert!(pipeline.fact("table_failure").unwrap().contains("it has no key"));
    assert_eq!(pipeline.rows("s.t").len(), 1);
    assert!(pipeline.worker.repairs.lock().is_empty());

    pipeline.migrate(|table| table.columns[0].key = true);
    pipeline.idle().await;
    assert_eq!(pipeline.fact("tables_stopped"), None);
    assert_eq!(*pipeline.worker.repairs.lock(), ["s.t"]);
}

#[tokio::test(start_paused = true)]
async fn a_key_that_returns_before_any_row_needs_no_read() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.migrate(|table| table.columns[0].key = false);
    pipeline.idle().await;

    pipeline.task = None;
    pipeline.migrate(|table| table.columns[0].key = true);
    pipeline.append("c", &Null, &json!({ "id": "2" }));
    pipeline.idle().await;
    assert_eq!(pipeline.rows("s.t").len(), 2);
    assert_eq!(pipeline.fact("warnings"), None);
    assert!(pipeline.worker.repairs.lock().is_empty());
}

/// Returns a pipeline whose store has refused the table, which has had a snapshot and two changes.
async fn with_refused_table() -> Pipeline {
    let mut pipeline = Pipeline::new();
    pipeline.store.server().refusal = Some("the index is foreign".to_owned());
    pipeline.snapshot(&[json!({ "id": "1", "a": "old" }), json!({ "id": "2" })]);
    pipeline.append("u", &Null, &json!({ "id": "1", "a": "new", "b": null }));
    pipeline.append("d", &json!({ "id": "2" }), &Null);
    pipeline.idle().await;
    assert!(pipeline.fact("table_failure").unwrap().contains("the index is foreign"));
    assert!(pipeline.rows("s.t").is_empty());
    pipeline
}

#[tokio::test(start_paused = true)]
async fn a_refused_table_continues_from_its_position() {
    for is_restarted in [false, true] {
        let mut pipeline = with_refused_table().await;
        if is_restarted {
            pipeline.task = None;
        }
        pipeline.store.server().refusal = None;
        pipeline.idle().await;

        assert_eq!(pipeline.ids_and_values("a"), json!([["1", "new"]]));
        assert_eq!(pipeline.fact("warnings"), None);
        assert!(pipeline.worker.repairs.lock().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_table_whose_waiting_records_have_expired_is_read_again() {
    let mut pipeline = with_refused_table().await;
    *pipeline.worker.first_offset.lock() = 2;
    pipeline.store.server().refusal = None;
    pipeline.idle().await;
    pipeline.idle().await;
    assert_eq!(pipeline.worker.repairs.lock().first().unwrap(), "s.t");
}

#[tokio::test(start_paused = true)]
async fn a_stop_without_a_position_ends_with_a_read() {
    let mut pipeline = with_refused_table().await;
    pipeline.task = None;
    // Release 0.6.0 stored a defect instead.
    let stored = pipeline.store.server().contents.state.clone().unwrap();
    let mut state: serde_json::Value = stored.parse().unwrap();
    state["omissions"] = json!({});
    state["tables"]["s.t"]["state"]["defect"] = "replaced".into();
    pipeline.store.server().contents.state = Some(state.to_string());

    pipeline.idle().await;
    assert_eq!(pipeline.fact("tables_stopped").as_deref(), Some("s.t"));
    assert!(pipeline.worker.repairs.lock().is_empty());

    pipeline.store.server().refusal = None;
    pipeline.idle().await;
    assert_eq!(*pipeline.worker.repairs.lock(), ["s.t"]);
}

#[tokio::test(start_paused = true)]
async fn a_second_table_with_the_same_keys_stops_alone() {
    let mut pipeline = Pipeline::of(Model::Keys("t:{id}"));
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.describe(|table| {
        "s.u".clone_into(&mut table.table);
        table.identity.id = Some("u".to_owned());
    });
    pipeline.snapshot(&[json!({ "id": "2" })]);
    pipeline.settle().await;

    assert_eq!(pipeline.ids(), ["t:1"]);
    assert_eq!(pipeline.fact("tables_stopped").as_deref(), Some("s.u"));
}

#[tokio::test(start_paused = true)]
async fn a_lost_index_is_read_again() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.settle().await;
    pipeline.store.server().drop_container("s.t");
    pipeline.idle().await;

    assert_eq!(pipeline.fact("tables_incomplete").as_deref(), Some("s.t"));
    assert_eq!(*pipeline.worker.repairs.lock(), ["s.t"]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_beyond_the_retention_starts_from_a_snapshot() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.settle().await;
    let earlier = pipeline.store.server().contents.clone();
    pipeline.append("d", &json!({ "id": "1" }), &Null);
    pipeline.append("c", &Null, &json!({ "id": "2" }));
    pipeline.settle().await;

    *pipeline.worker.first_offset.lock() = pipeline.trail.len() as i64 - 1;
    pipeline.store.server().contents = earlier;
    pipeline.idle().await;
    assert_eq!(pipeline.fact("tables_incomplete").as_deref(), Some("s.t"));

    pipeline.snapshot(&[json!({ "id": "2" })]);
    pipeline.settle().await;
    assert_eq!(pipeline.rows("s.t"), [json!({ "id": "2", "a": null, "b": null })]);
    assert_eq!(pipeline.fact("warnings"), None);
}

#[tokio::test(start_paused = true)]
async fn a_table_whose_drop_was_lost_is_removed() {
    let mut pipeline = Pipeline::new();
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.settle().await;

    pipeline.describe(|table| table.identity.is_dropped = true);
    pipeline.idle().await;

    assert!(pipeline.store.server().contents.instances.is_empty());
}

async fn with_leftover_index() -> Pipeline {
    let mut pipeline = Pipeline::new();
    pipeline.store.server().contents.instances.insert("s.gone".to_owned(), 0);
    pipeline.store.server().space("s.gone", Space::Rows).insert("1".to_owned(), "{}".to_owned());
    pipeline.snapshot(&[json!({ "id": "1" })]);
    pipeline.idle().await;
    pipeline
}

#[tokio::test(start_paused = true)]
async fn an_index_that_another_sink_takes_over_is_no_longer_reported() {
    let mut pipeline = with_leftover_index().await;
    assert!(pipeline.fact("warnings").is_some());

    // The store no longer records the index for this sink, but it still has documents.
    pipeline.store.server().contents.instances.remove("s.gone");
    tokio::time::sleep(Duration::from_mins(1)).await;
    pipeline.idle().await;
    assert_eq!(pipeline.fact("warnings"), None);
}

#[tokio::test(start_paused = true)]
async fn an_index_without_a_table_is_reported_until_it_is_deleted() {
    let mut pipeline = with_leftover_index().await;
    let warning = pipeline.fact("warnings").unwrap();
    assert!(warning.contains("index s.gone") && !warning.contains("s.t"), "{warning}");
    assert_eq!(pipeline.rows("s.gone").len(), 1);

    pipeline.store.server().drop_container("s.gone");
    pipeline.idle().await;
    assert_eq!(pipeline.fact("warnings"), None);
}

#[tokio::test(start_paused = true)]
async fn an_expired_row_is_no_defect() {
    let mut pipeline = Pipeline::new();
    pipeline.store.server().expires = true;
    pipeline.append("u", &Null, &json!({ "id": "1", "b": "new" }));
    pipeline.idle().await;

    assert!(pipeline.rows("s.t").is_empty());
    assert_eq!(pipeline.fact("warnings"), None);
}
