//! Changes of the source's tables, of the rules, and of the outline.

use highwater_connector::{Cascade, CascadeColumn, KeyAction};
use highwater_documents::SETTING;
use serde_json::json;

use crate::pipeline::Pipeline;
use crate::shop::{DOCUMENTS, TABLES};

#[tokio::test(start_paused = true)]
async fn renamed_tables_and_join_columns_are_followed() {
    let mut pipeline = Pipeline::copied().await;
    for table in ["lines", "orders"] {
        pipeline.shop.migrate(table, |it| it.columns[1].name.push_str("_id"));
        pipeline.shop.migrate(table, |it| it.table.push('2'));
        pipeline.shop.put("lines", 2, Some(2), 1, table);
        pipeline.idle().await;
        pipeline.assert_equals_join();
        pipeline.assert_wrote_only_the_join();
    }
}

#[tokio::test(start_paused = true)]
async fn a_rename_before_a_tables_first_record_is_followed() {
    let mut pipeline = Pipeline::unread();
    pipeline.shop.describe("products", |it| it.table.push('2'));
    crate::shop::TABLES.iter().for_each(|table| pipeline.shop.snapshot(table));
    pipeline.idle().await;
    pipeline.assert_equals_join();
}

#[tokio::test(start_paused = true)]
async fn a_dropped_join_column_stops_only_its_documents() {
    let mut pipeline = Pipeline::copied().await;
    let before = pipeline.documents();
    pipeline.shop.migrate("lines", |table| drop(table.columns.remove(1)));
    pipeline.shop.put("customers", 3, None, 0, "Cy");
    pipeline.idle().await;

    assert_eq!(pipeline.fact("tables_stopped").as_deref(), Some("s.orders"));
    assert!(pipeline.reports("needs column a, which s.lines lacks"));
    assert_eq!(pipeline.documents()["s.orders"], before["s.orders"]);
    assert_eq!(pipeline.documents()["s.customers"].len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_table_that_the_source_does_not_capture_stops_its_documents() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.config =
        pipeline.config.clone().with(SETTING, &DOCUMENTS.replace("s.products", "s.no"));
    pipeline.stop().await;
    pipeline.idle().await;
    assert!(pipeline.reports("need table s.no, which the source does not capture"));
}

#[tokio::test(start_paused = true)]
async fn a_new_rule_removes_hidden_values_from_file_and_target() {
    let mut pipeline = Pipeline::copied().await;
    assert!(pipeline.file_has("Ada"));
    pipeline.config = pipeline.config.clone().with("column.exclude.list", r"s\.customers\.text");
    pipeline.stop().await;
    pipeline.idle().await;

    assert!(!pipeline.file_has("Ada"));
    assert_eq!(pipeline.documents()["s.orders"]["1"]["buyer"], json!({ "id": 1, "a": 0, "b": 0 }));
}

#[tokio::test(start_paused = true)]
async fn a_column_that_the_source_excludes_leaves_file_and_target() {
    let mut pipeline = Pipeline::copied().await;
    // Later writes would reuse the few free pages of a small file.
    (3..500).for_each(|id| pipeline.shop.put("customers", id, None, 0, &"Ada".repeat(200)));
    pipeline.settle().await;

    pipeline.shop.exclude("customers", 3);
    pipeline.idle().await;

    assert!(!pipeline.file_has("Ada"));
    pipeline.assert_equals_join();
}

#[tokio::test(start_paused = true)]
async fn documents_can_be_removed_from_a_destination_and_added_again() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.config = pipeline.config.clone().with(SETTING, "");
    pipeline.stop().await;
    pipeline.idle().await;
    assert_eq!(
        pipeline.documents()["s.orders"]["1"],
        json!({ "id": 1, "a": 1, "b": 2, "text": "first" })
    );
    assert_eq!(pipeline.documents()["s.lines"].len(), 2);

    pipeline.config = pipeline.config.clone().with(SETTING, DOCUMENTS);
    pipeline.stop().await;
    pipeline.idle().await;
    pipeline.assert_equals_join();
}

fn retype_product_key(pipeline: &mut Pipeline, source_type: &str, type_id: &str) {
    pipeline.shop.migrate("products", |table| {
        source_type.clone_into(&mut table.columns[0].source_type);
        type_id.clone_into(&mut table.columns[0].type_id);
    });
}

#[tokio::test(start_paused = true)]
async fn a_join_column_may_be_widened_but_not_become_a_text() {
    let mut pipeline = Pipeline::copied().await;
    retype_product_key(&mut pipeline, "bigint", "20");
    pipeline.idle().await;
    assert_eq!(pipeline.documents()["s.orders"]["1"]["lines"][1]["product"]["id"], "1");

    retype_product_key(&mut pipeline, "text", "25");
    pipeline.idle().await;
    assert!(pipeline.reports("cannot join s.lines.b with s.products.id"));
}

#[tokio::test(start_paused = true)]
async fn an_unlogged_cascade_has_the_nested_table_read_again() {
    let mut pipeline = Pipeline::copied().await;
    let [columns, parent_columns] =
        ["a", "id"].map(|name| vec![CascadeColumn { id: name.to_owned(), name: name.to_owned() }]);
    let cascade = Cascade {
        parent_id: "orders".to_owned(),
        table: "s.lines".to_owned(),
        table_id: "lines".to_owned(),
        columns,
        parent_columns,
        on_delete: KeyAction::Cascade,
        on_update: KeyAction::None,
    };
    pipeline.shop.describe("orders", |table| table.identity.cascades.push(cascade));

    pipeline.shop.delete("orders", 1);
    pipeline.shop.delete_unlogged("lines", 2);
    pipeline.shop.delete_unlogged("lines", 10);
    pipeline.shop.put("orders", 1, Some(2), 2, "a reused id");
    pipeline.settle().await;
    assert_eq!(pipeline.documents()["s.orders"]["1"]["text"], "a reused id");
    assert_eq!(pipeline.fact("tables_incomplete").as_deref(), Some("s.lines"));

    pipeline.idle().await;
    pipeline.assert_equals_join();
}

#[tokio::test(start_paused = true)]
async fn a_new_mask_of_the_source_causes_one_read_that_replaces_the_earlier_values() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.shop.mask_text("customers");
    pipeline.idle().await;
    pipeline.assert_equals_join();
    assert!(!pipeline.file_has("Ada"));

    let records = pipeline.shop.trail.len();
    pipeline.idle().await;
    assert_eq!(pipeline.shop.trail.len(), records);
}

#[tokio::test(start_paused = true)]
async fn a_mask_that_begins_during_a_snapshot_reaches_its_earlier_rows() {
    for (table, text) in [("customers", "Ada"), ("visits", "home")] {
        let mut pipeline = Pipeline::unread();
        for other in TABLES.iter().filter(|it| **it != table) {
            pipeline.shop.snapshot(other);
        }
        pipeline.shop.mark(table, "snapshot_begin");
        pipeline.shop.read_rows(table);
        pipeline.settle().await;
        pipeline.kill().await;
        pipeline.take_writes();

        pipeline.shop.mask_text(table);
        pipeline.shop.put(table, 3, Some(0), 0, "***");
        pipeline.shop.mark(table, "snapshot_end");
        pipeline.idle().await;

        pipeline.assert_equals_join();
        assert!(!format!("{:?}", pipeline.take_writes()).contains(text));
        assert!(!pipeline.file_has(text));
    }
}

#[tokio::test(start_paused = true)]
async fn the_next_document_obeys_a_new_mask_or_exclusion_of_the_source() {
    for is_excluded in [false, true] {
        let mut pipeline = Pipeline::copied().await;
        pipeline.shop.put("orders", 3, Some(1), 3, "before");
        pipeline.settle().await;
        pipeline.take_writes();

        match is_excluded {
            true => pipeline.shop.exclude("customers", 3),
            false => pipeline.shop.mask_text("customers"),
        }
        pipeline.shop.put("orders", 3, Some(1), 3, "after");
        pipeline.idle().await;

        pipeline.assert_equals_join();
        assert!(!format!("{:?}", pipeline.take_writes()).contains("Ada"));
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_masked_row_holds_back_the_documents_with_earlier_values() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.shop.mask_text("customers");
    pipeline.shop.put("customers", 3, Some(0), 0, "***");
    pipeline.shop.put("orders", 3, Some(1), 3, "third");
    pipeline.idle().await;

    pipeline.assert_equals_join();
    assert!(!format!("{:?}", pipeline.take_writes()).contains("Ada"));
}

#[tokio::test(start_paused = true)]
async fn a_mask_that_returns_reaches_the_rows_from_its_absence() {
    let mut pipeline = Pipeline::unread();
    pipeline.shop.mask_text("customers");
    TABLES.iter().for_each(|table| pipeline.shop.snapshot(table));
    pipeline.shop.describe("customers", |table| table.identity.hidden.clear());
    pipeline.shop.put("customers", 1, Some(0), 0, "Cyrus");
    pipeline.idle().await;

    pipeline.shop.mask_text("customers");
    pipeline.idle().await;
    pipeline.assert_equals_join();
    assert!(!pipeline.file_has("Cyrus"));
}
