//! Documents from a source in memory, through a real file, into a store in memory.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod histories;
mod memory;
mod migrations;
mod pipeline;
mod recovery;
mod shop;
mod stopped;
#[path = "../../../keyed-sink/tests/keyed_sink/worker.rs"]
mod worker;

use highwater_cdc::repair;
use highwater_documents::{Folder, MAX_DOCUMENT_BYTES, SETTING};
use serde_json::json;

use self::memory::UNFIT;
use self::pipeline::Pipeline;

#[tokio::test(start_paused = true)]
async fn a_document_has_its_members_in_order() {
    let pipeline = Pipeline::copied().await;
    pipeline.assert_equals_join();

    let index = pipeline.store.server().contents.indexes["s.orders"].clone();
    let expected = json!({
        "id": 1, "a": 1, "b": 2, "text": "first",
        "buyer": { "id": 1, "a": 0, "b": 0, "text": "Ada" },
        "payer": { "id": 2, "a": 0, "b": 0, "text": "Bo" },
        "lines": [
            { "id": 2, "a": 1, "b": 9, "text": "two", "product": null },
            { "id": 10, "a": 1, "b": 1, "text": "ten", "product": { "id": 1, "a": 0, "b": 0, "text": "pen" } },
        ],
    });
    assert_eq!(index.documents["1"], expected.to_string());

    let lines = index.fields.last().unwrap();
    assert!(lines.is_array);
    assert_eq!(lines.members.last().unwrap().members.len(), 4);
    assert!(pipeline.fact("documents_file_bytes").unwrap().parse::<u64>().unwrap() > 0);
}

#[tokio::test(start_paused = true)]
async fn only_the_altered_documents_are_written() {
    let mut pipeline = Pipeline::unread();
    pipeline.config = pipeline.config.clone().with("column.exclude.list", r"s\.customers\.text");
    shop::TABLES.iter().for_each(|table| pipeline.shop.snapshot(table));
    pipeline.settle().await;
    pipeline.take_writes();

    pipeline.shop.put("customers", 1, Some(0), 0, "Ada Lovelace");
    pipeline.shop.put("products", 5, None, 0, "unsold");
    pipeline.settle().await;
    assert_eq!(pipeline.take_writes(), []);

    pipeline.shop.put("products", 1, None, 0, "pencil");
    pipeline.settle().await;
    assert_eq!(pipeline.take_writes().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_composite_key_joins_by_all_its_columns() {
    let mut pipeline = Pipeline::unread();
    let documents = r#"{"s.orders": {"line": {"one": "s.lines", "by": ["b", "a"]}}}"#;
    pipeline.config = pipeline.config.clone().with(SETTING, documents);
    pipeline.shop.describe("lines", |table| table.columns[1].key = true);
    pipeline.shop.seed("lines", 1, 12, 0, "a neighbour");
    pipeline.shop.seed("orders", 2, 2, 11, "no line has the key 11, 2");
    pipeline.shop.seed("orders", 3, 2, 10, "no line has the key 10, 2");
    shop::TABLES.iter().for_each(|table| pipeline.shop.snapshot(table));
    pipeline.settle().await;

    let orders = &pipeline.documents()["s.orders"];
    assert_eq!(orders["1"]["line"]["text"], "two");
    assert!(orders["2"]["line"].is_null() && orders["3"]["line"].is_null());
}

#[tokio::test(start_paused = true)]
async fn a_rejected_or_oversized_document_is_deleted_and_reported() {
    let mut pipeline = Pipeline::copied().await;
    let large = "x".repeat(MAX_DOCUMENT_BYTES);
    for (text, reason) in [(UNFIT, "a value does not fit"), (&large, "larger than 4 MiB")] {
        pipeline.shop.put("products", 1, None, 0, text);
        pipeline.settle().await;
        assert_eq!(Vec::from_iter(pipeline.documents()["s.orders"].keys()), ["2"]);
        assert!(pipeline.reports(reason) && pipeline.reports("id=1"));

        pipeline.shop.put("products", 1, None, 0, "pen");
        pipeline.settle().await;
        pipeline.assert_equals_join();
    }
}

#[tokio::test(start_paused = true)]
async fn a_postponed_document_stays_and_is_retried_after_a_restart() {
    let mut pipeline = Pipeline::copied().await;
    let before = pipeline.documents();
    pipeline.store.server().postponed_text = Some("ink");
    pipeline.shop.put("products", 1, None, 0, "ink");
    pipeline.idle().await;
    assert_eq!(pipeline.documents(), before);
    assert!(pipeline.reports("a processor failed"));

    pipeline.stop().await;
    pipeline.store.server().postponed_text = None;
    pipeline.idle().await;
    pipeline.assert_equals_join();
    assert!(!pipeline.reports("a processor failed"));
}

#[tokio::test(start_paused = true)]
async fn a_refused_delete_holds_up_no_other_document_and_outlasts_a_snapshot() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.store.server().refuses_deletes = true;
    pipeline.shop.delete("orders", 2);
    pipeline.shop.put("orders", 3, None, 0, "third");
    pipeline.settle().await;
    assert_eq!(pipeline.documents()["s.orders"]["3"]["text"], "third");
    assert!(pipeline.reports("it is referenced"));

    pipeline.shop.snapshot("orders");
    pipeline.idle().await;
    pipeline.store.server().refuses_deletes = false;
    pipeline.idle().await;
    pipeline.assert_equals_join();
}

#[tokio::test(start_paused = true)]
async fn many_postponed_documents_hold_up_no_other() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.store.server().postponed_text = Some("poison");
    (3..300).for_each(|id| pipeline.shop.put("orders", id, None, 0, "poison"));
    pipeline.idle().await;

    pipeline.take_writes();
    pipeline.shop.put("visits", 2, None, 0, "good");
    pipeline.shop.put("orders", 299, None, 0, "good");
    pipeline.shop.delete("orders", 298);
    pipeline.settle().await;
    assert_eq!(pipeline.documents()["s.visits"]["2"]["text"], "good");
    assert_eq!(pipeline.documents()["s.orders"]["299"]["text"], "good");
    assert!(pipeline.take_writes().len() < 100);
    assert!(pipeline.reports("a processor failed"));

    pipeline.kill().await;
    pipeline.store.server().postponed_text = None;
    pipeline.idle().await;
    pipeline.assert_equals_join();
}

#[tokio::test(start_paused = true)]
async fn a_large_fan_out_is_sent_in_pages_and_confirmed_last() {
    const ORDERS: i64 = 12_000;

    let mut pipeline = Pipeline::copied().await;
    (3..ORDERS).for_each(|id| pipeline.shop.put("orders", id, None, 1, ""));
    pipeline.settle().await;
    let confirmed = pipeline.confirmed();

    pipeline.shop.put("customers", 1, None, 0, "renamed");
    let last_page = pipeline.store.server().steps + ORDERS as usize - 100;
    pipeline.store.server().failures.insert(last_page);
    assert!(!pipeline.step().await);
    pipeline.store.server().failures.clear();
    pipeline.settle().await;

    assert_eq!(pipeline.confirmed(), confirmed + 1);
    assert!(pipeline.store.server().largest_call <= 5_000);
    let orders = &pipeline.documents()["s.orders"];
    let renamed = orders.values().filter(|order| order["payer"]["text"] == "renamed");
    assert_eq!(renamed.count() as i64, ORDERS - 3);
}

#[tokio::test(start_paused = true)]
async fn a_repair_sends_a_document_that_the_file_has_already() {
    let mut pipeline = Pipeline::copied().await;
    let mut contents = pipeline.store.server().contents.clone();
    contents.indexes.get_mut("s.orders").unwrap().documents.insert("1".into(), "{}".into());
    pipeline.store.server().contents = contents;

    pipeline.shop.put("products", 1, Some(0), 0, "pen");
    let record = pipeline.shop.trail.last_mut().unwrap();
    record.headers.push((repair::HEADER.to_owned(), "1".into()));
    pipeline.settle().await;
    pipeline.assert_equals_join();
}

#[tokio::test(start_paused = true)]
async fn only_the_files_of_other_connectors_are_deleted() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.stop().await;
    let folder = Folder::at(pipeline.folder.path().to_owned());

    folder.files().await.unwrap().keep_only(&[pipeline.config.connector().to_owned()]).await;
    assert_eq!(folder.files().await.unwrap().bytes(), pipeline.file().unwrap().len() as u64);
    folder.files().await.unwrap().keep_only(&["another".to_owned()]).await;
    assert!(pipeline.file().is_none());
}
