//! The sink that only deletes an application's keys.

use highwater_connector::Config;
use highwater_sink_task::selection::Selection;
use serde_json::Value::Null;
use serde_json::json;

use crate::memory::Model;
use crate::pipeline::Pipeline;

/// Returns a running sink whose cache has these keys.
async fn cache(ids: &[&str]) -> Pipeline {
    let mut pipeline = Pipeline::of(Model::Keys("t:{id}"));
    pipeline.only_invalidates = true;
    pipeline.settle().await;
    pipeline.plant(ids);
    pipeline
}

#[tokio::test(start_paused = true)]
async fn a_change_deletes_its_old_and_its_new_key() {
    let mut pipeline = cache(&["t:1", "t:2", "t:a:b"]).await;
    pipeline.append("u", &json!({ "id": "1" }), &json!({ "id": "a:b" }));
    pipeline.settle().await;

    assert_eq!(pipeline.ids(), ["t:2"]);
    assert_eq!(pipeline.store.server().contents.state, None);
}

#[tokio::test(start_paused = true)]
async fn a_truncate_or_a_gap_deletes_the_keys_of_the_whole_template() {
    for operation in ["t", "gap", "snapshot_end"] {
        let mut pipeline = cache(&["t:1", "t:1:lock", "t:2", "t:3", "u:1"]).await;
        pipeline.append(operation, &Null, &Null);
        pipeline.settle().await;
        assert_eq!(pipeline.ids(), ["t:1:lock", "u:1"], "{operation}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_server_loses_its_keys_but_a_new_task_leaves_them() {
    let mut pipeline = cache(&["t:1"]).await;
    pipeline.task = None;
    pipeline.idle().await;
    assert_eq!(pipeline.ids(), ["t:1"]);

    pipeline.store.server().restarts += 1;
    pipeline.idle().await;
    assert!(pipeline.ids().is_empty());
}

#[tokio::test(start_paused = true)]
async fn another_template_or_list_of_tables_deletes_the_keys() {
    let mut pipeline = cache(&["row:1"]).await;
    pipeline.store.model = Model::Keys("row:{id}");
    pipeline.task = None;
    pipeline.idle().await;
    assert!(pipeline.ids().is_empty());

    pipeline.plant(&["row:1"]);
    let lists = Config::default().with("table.exclude.list", "s.other");
    pipeline.selection = Selection::read(&lists).unwrap();
    pipeline.task = None;
    pipeline.idle().await;
    assert!(pipeline.ids().is_empty());
}

#[tokio::test(start_paused = true)]
async fn other_rules_delete_the_keys_once() {
    let mut pipeline = cache(&["t:1"]).await;
    let rules = Config::default().with("shape", r#"{"s.t":{"name":"s.copy"}}"#);
    pipeline.selection = Selection::read(&rules).unwrap();
    pipeline.task = None;
    pipeline.idle().await;
    assert!(pipeline.ids().is_empty());

    pipeline.plant(&["t:1"]);
    pipeline.task = None;
    pipeline.idle().await;
    assert_eq!(pipeline.ids(), ["t:1"]);
}

#[tokio::test(start_paused = true)]
async fn a_corrected_template_deletes_the_keys_that_a_stop_has_left() {
    let mut pipeline = cache(&["t:1"]).await;
    pipeline.migrate(|table| "number".clone_into(&mut table.columns[0].name));
    pipeline.settle().await;
    pipeline.plant(&["t:1"]);
    pipeline.append("d", &json!({ "number": "1" }), &Null);
    pipeline.settle().await;
    assert_eq!(pipeline.fact("tables_stopped").as_deref(), Some("s.t"));

    pipeline.store.model = Model::Keys("t:{number}");
    pipeline.task = None;
    pipeline.append("c", &Null, &json!({ "number": "2" }));
    pipeline.settle().await;
    assert!(pipeline.ids().is_empty());
}

/// Returns a sink that has stopped its table, because the key column has another name.
async fn stopped_cache() -> Pipeline {
    let mut pipeline = cache(&[]).await;
    pipeline.migrate(|table| "number".clone_into(&mut table.columns[0].name));
    pipeline.append("d", &json!({ "number": "1" }), &Null);
    pipeline.settle().await;
    assert_eq!(pipeline.fact("tables_stopped").as_deref(), Some("s.t"));
    pipeline
}

#[tokio::test(start_paused = true)]
async fn a_restored_key_ends_a_stop_without_a_row() {
    let mut pipeline = stopped_cache().await;
    pipeline.plant(&["t:1"]);
    pipeline.migrate(|table| "id".clone_into(&mut table.columns[0].name));
    pipeline.idle().await;

    assert_eq!(pipeline.fact("tables_stopped"), None);
    assert!(pipeline.ids().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_drop_ends_a_stop_but_another_migration_does_not() {
    let mut pipeline = stopped_cache().await;
    pipeline.migrate(|table| "c".clone_into(&mut table.columns[1].name));
    pipeline.idle().await;
    assert_eq!(pipeline.fact("tables_stopped").as_deref(), Some("s.t"));

    pipeline.migrate(|table| table.identity.is_dropped = true);
    pipeline.idle().await;
    assert_eq!(pipeline.fact("tables_stopped"), None);
}

#[tokio::test(start_paused = true)]
async fn a_stop_outlives_a_restart() {
    let mut pipeline = stopped_cache().await;
    pipeline.task = None;
    pipeline.idle().await;
    assert_eq!(pipeline.fact("tables_stopped").as_deref(), Some("s.t"));

    pipeline.plant(&["t:1"]);
    pipeline.store.model = Model::Keys("t:{number}");
    pipeline.task = None;
    pipeline.idle().await;
    assert_eq!(pipeline.fact("tables_stopped"), None);
    assert!(pipeline.ids().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_truncate_deletes_unescaped_keys_or_warns_about_them() {
    let mut pipeline = cache(&["t:50%", "t:urn:a"]).await;
    pipeline.append("t", &Null, &Null);
    pipeline.idle().await;

    assert_eq!(pipeline.ids(), ["t:urn:a"]);
    let facts = pipeline.task.as_ref().unwrap().facts();
    assert!(facts.iter().any(|(_, text)| text.contains("with more colons")), "{facts:?}");
}
