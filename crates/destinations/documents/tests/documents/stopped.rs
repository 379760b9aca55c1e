//! Values that are hidden while a root is stopped, and therefore sends no new documents.

use highwater_documents::SETTING;

use crate::pipeline::Pipeline;

/// Stops `orders` by dropping the column by which it finds its lines.
async fn stop_orders(pipeline: &mut Pipeline) {
    pipeline.shop.migrate("lines", |table| drop(table.columns.remove(1)));
    pipeline.idle().await;
    assert!(pipeline.reports("needs column a, which s.lines lacks"));
}

async fn with_stopped_orders() -> Pipeline {
    let mut pipeline = Pipeline::copied().await;
    stop_orders(&mut pipeline).await;
    pipeline
}

async fn set(pipeline: &mut Pipeline, key: &str, value: &str) {
    pipeline.config = pipeline.config.clone().with(key, value);
    pipeline.stop().await;
    pipeline.idle().await;
}

#[track_caller]
fn assert_nowhere(pipeline: &Pipeline, text: &str) {
    assert!(!format!("{:?}", pipeline.documents()).contains(text));
    assert!(!pipeline.file_has(text));
}

#[tokio::test(start_paused = true)]
async fn a_column_that_the_source_excludes_or_masks_takes_the_documents_with_it() {
    let mut excluded = with_stopped_orders().await;
    excluded.shop.exclude("customers", 3);
    let mut masked = with_stopped_orders().await;
    masked.shop.mask_text("customers");

    for mut pipeline in [excluded, masked] {
        // The masked table is read before the documents are examined.
        pipeline.idle().await;
        pipeline.idle().await;
        assert_nowhere(&pipeline, "Ada");
        assert_eq!(pipeline.documents()["s.customers"].len(), 2);

        pipeline.kill().await;
        pipeline.idle().await;
        assert!(pipeline.reports("had column text of s.customers, which is hidden now"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_rule_of_the_destination_takes_the_documents_with_it() {
    for (key, value) in [
        ("column.exclude.list", r"s\.customers\.text"),
        ("shape", r#"{"s.customers": {"columns": ["id", "a", "b"]}}"#),
        ("shape", r#"{"s.customers": {"mask": {"text": {"constant": "none"}}}}"#),
        ("shape", r#"{"s.customers": {"where": "id > 1"}}"#),
    ] {
        let mut pipeline = with_stopped_orders().await;
        set(&mut pipeline, key, value).await;
        assert_nowhere(&pipeline, "Ada");
        assert!(pipeline.reports("its documents are deleted"), "{value}");
    }
}

#[tokio::test(start_paused = true)]
async fn hidden_values_are_deleted_after_a_change_of_the_instance() {
    let mut pipeline = with_stopped_orders().await;
    pipeline.store.server().contents.indexes.get_mut("s.orders").unwrap().instance += 1;
    pipeline.idle().await;

    pipeline.shop.exclude("customers", 3);
    pipeline.idle().await;
    pipeline.idle().await;
    assert!(pipeline.reports("its documents are deleted"));
    assert_nowhere(&pipeline, "Ada");
}

#[tokio::test(start_paused = true)]
async fn documents_without_hidden_values_stay() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.shop.mask_text("customers");
    pipeline.shop.exclude("products", 3);
    pipeline.idle().await;
    stop_orders(&mut pipeline).await;

    set(&mut pipeline, "column.exclude.list", r"s\.visits\.text").await;
    assert_eq!(pipeline.documents()["s.orders"]["1"]["buyer"]["text"], "***");
}

#[tokio::test(start_paused = true)]
async fn a_hidden_join_column_leaves_the_links_and_the_documents_return_with_it() {
    const ORDER: i64 = 987_654_321;

    let mut pipeline = Pipeline::copied().await;
    pipeline.shop.put("lines", 3, Some(ORDER), 1, "of no order");
    pipeline.settle().await;
    let mut columns = Vec::new();
    pipeline.shop.describe("lines", |table| columns.clone_from(&table.columns));

    pipeline.shop.exclude("lines", 1);
    pipeline.idle().await;
    assert_nowhere(&pipeline, &ORDER.to_string());
    assert!(!pipeline.documents().contains_key("s.orders"));

    pipeline.shop.delete("orders", 2);
    pipeline.shop.describe("lines", |table| {
        table.columns = columns;
        table.identity.hidden.clear();
    });
    pipeline.shop.snapshot("lines");
    pipeline.idle().await;
    pipeline.assert_equals_join();
}

#[tokio::test(start_paused = true)]
async fn a_root_that_has_left_keeps_its_documents_with_a_warning() {
    let mut pipeline = Pipeline::copied().await;
    let documents = r#"{"s.lines": {"product": {"one": "s.products", "by": ["b"]}}}"#;
    pipeline.config = pipeline.config.clone().with(SETTING, documents);
    set(&mut pipeline, "table.exclude.list", r"s\.orders").await;
    assert_eq!(pipeline.fact("tables_no_longer_updated").as_deref(), Some("s.orders"));
    assert!(!pipeline.reports("hidden now"));

    pipeline.shop.exclude("customers", 3);
    pipeline.idle().await;
    assert!(pipeline.reports("no longer updated, and have column text of s.customers"));
    assert_eq!(pipeline.documents()["s.orders"].len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_stopped_plain_table_keeps_no_masked_value() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.shop.migrate("visits", |table| table.columns[0].key = false);
    pipeline.idle().await;
    assert_eq!(pipeline.documents()["s.visits"]["1"]["text"], "home");

    pipeline.shop.mask_text("visits");
    pipeline.idle().await;
    assert_nowhere(&pipeline, "home");

    pipeline.shop.migrate("visits", |table| table.columns[0].key = true);
    pipeline.idle().await;
    pipeline.assert_equals_join();
}
