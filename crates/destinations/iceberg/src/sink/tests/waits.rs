//! Tables that wait at their own positions while the others continue.

use std::fs;

use serde_json::{Value, json};

use super::direct::copy_folder;
use super::pipeline::TestPipeline;
use crate::sink::Ledger;
use crate::sink::checkpoint::{Checkpoint, Stored as _};

fn row(id: i64, note: &str) -> Value {
    json!({ "id": id, "note": note })
}

/// Starts a sink that isolates its tables, and gives each of them the row `a`.
async fn start() -> TestPipeline {
    let mut pipeline = TestPipeline::start(|settings| settings.isolates_tables = true).await;
    pipeline.end_first_snapshot();
    for table in ["t", "bag"] {
        pipeline.append(table, "c", &row(1, "a"));
    }
    pipeline.settle().await;
    pipeline.wait_until(TestPipeline::is_lake_complete).await;
    pipeline
}

fn stored_offsets(pipeline: &TestPipeline, table: &str) -> (i64, Option<i64>) {
    let settings = pipeline.folder.settings();
    let catalog = settings.target.connect().unwrap();
    let copy = catalog.peek(&settings.table_name(table)).unwrap().unwrap();
    let ledger = Ledger::load(&*catalog, &settings).unwrap().unwrap();
    (Checkpoint::read(&copy).unwrap().unwrap().next_offset, ledger.next_offset)
}

#[tokio::test]
async fn a_table_waits_before_the_transaction_of_its_bad_record() {
    let mut pipeline = start().await;
    let unfit = row(1 << 31, "unfit");
    pipeline.append_transaction(&[("t", row(2, "half")), ("bag", row(2, "b")), ("t", unfit)]);
    pipeline.append("t", "c", &row(3, "later"));

    for _ in 0..2 {
        pipeline.settle().await;
        pipeline.wait_until(|it| it.fact("tables_stopped").is_some() && !it.is_complete("t")).await;
        assert_eq!(pipeline.notes("t").await, ["a"]);
        assert_eq!(pipeline.notes("bag").await, ["a", "b"]);
        assert_eq!(stored_offsets(&pipeline, "public.t"), (2, Some(6)));
        assert!(pipeline.is_complete("bag") && !pipeline.is_lake_complete());
        pipeline.restart().await;
    }
}

#[tokio::test]
async fn a_table_that_fails_its_commit_catches_up() {
    let mut pipeline = start().await;
    let damage = pipeline.folder.lake().join("public/bag/metadata/v99.metadata.json");
    fs::write(&damage, "{").unwrap();
    pipeline.append_transaction(&[("t", row(2, "b")), ("bag", row(2, "b"))]);
    pipeline.settle().await;
    pipeline.wait_until(|it| it.fact("tables_stopped").as_deref() == Some("public.bag")).await;
    assert_eq!(pipeline.notes("t").await, ["a", "b"]);

    pipeline.append("bag", "c", &row(3, "c"));
    pipeline.settle().await;
    assert!(!pipeline.is_lake_complete());
    fs::remove_file(damage).unwrap();
    pipeline.wait_until(|it| it.is_lake_complete() && it.fact("warnings").is_none()).await;
    pipeline.assert_equal("bag", &["a", "b", "c"]).await;
}

/// Releases up to 0.6.0 kept the ledger at the offset of a stopped table, while the others continued.
#[tokio::test]
async fn a_ledger_that_stayed_with_a_stopped_table_continues() {
    let mut pipeline = start().await;
    pipeline.kill().await;
    let lake = pipeline.folder.lake();
    let state = lake.join(pipeline.folder.settings().state_table().namespace);
    let stopped =
        [(state, lake.join("saved_state")), (lake.join("public/t"), lake.join("saved_t"))];
    for (folder, saved) in &stopped {
        copy_folder(folder, saved);
    }

    pipeline.restart().await;
    pipeline.append_transaction(&[("t", row(2, "b")), ("bag", row(2, "b"))]);
    pipeline.settle().await;
    pipeline.kill().await;
    for (folder, saved) in stopped {
        fs::remove_dir_all(&folder).unwrap();
        fs::rename(saved, folder).unwrap();
    }

    pipeline.restart().await;
    pipeline.settle().await;
    pipeline.assert_equal("t", &["a", "b"]).await;
    pipeline.assert_equal("bag", &["a", "b"]).await;
}
