//! Direct copies, and their failure at each step.

use std::fs;
use std::path::Path;
use std::time::Duration;

use highwater_cdc::DirectOutcome;
use serde_json::json;

use super::pipeline::TestPipeline;
use crate::format::Transform;
use crate::settings::{Settings, TableChoice};

const COPIED: DirectOutcome = DirectOutcome::Finished { is_read: true, missed: Vec::new() };
const FIRST: &str = "\"a\"\t1\t\n\"b\"\t2\t\n";
const SECOND: &str = "\"c\"\t3\t\n";

fn declined(reason: &str) -> DirectOutcome {
    DirectOutcome::Declined(reason.to_owned())
}

pub(super) fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy_folder(&path, &target);
        } else {
            fs::copy(path, target).unwrap();
        }
    }
}

#[tokio::test]
async fn a_confirmed_copy_is_published_and_takes_changes() {
    let mut pipeline =
        TestPipeline::start(|settings| settings.interval = Duration::from_hours(1)).await;
    assert_eq!(pipeline.copy("t", &[FIRST, "", "\"c\\t\"\t3\t\nnull\t4\t\n"]).await, COPIED);
    pipeline.assert_equal("t", &["a", "b", "c\t"]).await;
    assert_eq!(pipeline.fact("rows_written").unwrap(), "4");

    pipeline.append("t", "u", &json!({ "id": 2, "note": "x" }));
    pipeline.settle().await;
    pipeline.assert_equal("t", &["a", "c\t", "x"]).await;

    pipeline.restart().await;
    pipeline.append("t", "u", &json!({ "id": 4, "note": "y" }));
    pipeline.settle().await;
    pipeline.assert_equal("t", &["a", "c\t", "x", "y"]).await;
}

#[tokio::test]
async fn a_partitioned_table_is_loaded_beyond_its_buffer() {
    let mut pipeline = TestPipeline::start(|settings| {
        let partition = vec![("id".to_owned(), Transform::Bucket(2))];
        let choice = TableChoice { partition, text: "id".to_owned(), ..TableChoice::default() };
        settings.choices.tables.insert("public.t".to_owned(), choice);
        settings.table_options.buffer_bytes = 1;
    })
    .await;
    assert_eq!(pipeline.copy("t", &[FIRST, SECOND]).await, COPIED);

    pipeline.append("t", "u", &json!({ "id": 1, "note": "x" }));
    pipeline.settle().await;
    pipeline.assert_equal("t", &["b", "c", "x"]).await;
}

#[tokio::test]
async fn the_lake_is_complete_only_when_no_table_can_follow() {
    let mut pipeline = TestPipeline::start(|_| {}).await;
    assert_eq!(pipeline.copy("t", &[FIRST]).await, COPIED);
    assert!(!pipeline.is_lake_complete());
    pipeline.settle().await;
    pipeline.restart().await;
    assert!(!pipeline.is_lake_complete());

    assert_eq!(pipeline.copy("bag", &[SECOND, SECOND]).await, COPIED);
    pipeline.assert_equal("bag", &["c", "c"]).await;
    pipeline.end_first_snapshot();
    pipeline.wait_until(TestPipeline::is_lake_complete).await;
}

#[tokio::test]
async fn a_setting_is_unmatched_only_when_no_table_can_follow() {
    for is_direct in [true, false] {
        let mut pipeline = TestPipeline::start(|settings| {
            settings.string_columns = vec!["public.bag.id".to_owned()];
            for table in ["public.bag", "public.other"] {
                settings.choices.tables.insert(table.to_owned(), TableChoice::default());
            }
        })
        .await;
        if is_direct {
            assert_eq!(pipeline.copy("t", &[FIRST]).await, COPIED);
        } else {
            pipeline.append_snapshot("t", &["a"]);
        }
        pipeline.settle().await;
        assert_eq!(pipeline.fact("warnings"), None);

        pipeline.append_snapshot("bag", &["b"]);
        pipeline.settle().await;
        pipeline.end_first_snapshot();
        pipeline.wait_until(|pipeline| pipeline.fact("warnings").is_some()).await;
        assert_eq!(
            pipeline.fact("warnings").unwrap(),
            "iceberg.table.public.other.* has not matched the table of any record"
        );
    }
}

#[tokio::test]
async fn rows_from_different_times_are_incomplete_until_a_barrier() {
    let mut pipeline = TestPipeline::start(|_| {}).await;
    pipeline.source = "mysql";
    assert_eq!(pipeline.copy("t", &[FIRST]).await, COPIED);
    assert!(!pipeline.is_complete("t"));

    // The load may already have the effect of a change.
    pipeline.append("t", "c", &json!({ "id": 2, "note": "b" }));
    pipeline.end_first_snapshot();
    pipeline.settle().await;
    pipeline.wait_until(|pipeline| pipeline.is_complete("t")).await;
    pipeline.assert_equal("t", &["a", "b"]).await;
}

#[tokio::test]
async fn a_bad_row_leaves_an_empty_table_to_the_trail() {
    for (batch, reason) in [
        ("\"c\"\t2147483648\t\n", "the sink cannot store one of its rows"),
        ("\"c\"\tnull\t\n", "the sink cannot store one of its rows"),
        ("\"c\"\t1\t\n", "two of its rows have the same key"),
        ("\"c\"\t\n", "a batch of rows is not readable"),
    ] {
        let mut pipeline = TestPipeline::start(|settings| settings.memory_bytes = 1).await;
        assert_eq!(pipeline.copy("t", &[FIRST, batch]).await, declined(reason));
        pipeline.settle().await;
        assert!(pipeline.notes("t").await.is_empty(), "{reason}");
        assert!(!pipeline.is_complete("t"), "{reason}");
        assert_eq!(pipeline.fact("warnings"), None);

        pipeline.append_snapshot("t", &["x"]);
        pipeline.settle().await;
        pipeline.assert_equal("t", &["x"]).await;
        assert_eq!(pipeline.fact("rows_written").unwrap(), "1");
    }
}

#[tokio::test]
async fn a_history_and_a_table_with_rows_take_the_trail() {
    let mut history = TestPipeline::start(|settings| settings.is_history = true).await;
    let reason = "each row of a history needs an offset of its own";
    assert_eq!(history.copy("t", &[FIRST]).await, declined(reason));

    // The row is still in a buffer when the offer arrives.
    let mut pipeline =
        TestPipeline::start(|settings| settings.interval = Duration::from_hours(1)).await;
    pipeline.append("bag", "c", &json!({ "id": 1, "note": "a" }));
    assert_eq!(pipeline.copy("bag", &[FIRST]).await, declined("its copy already has rows"));
    pipeline.append_snapshot("bag", &["a", "b"]);
    pipeline.settle().await;
    pipeline.assert_equal("bag", &["a", "b"]).await;
}

#[tokio::test]
async fn a_missed_copy_is_incomplete_until_its_snapshot() {
    let mut pipeline = TestPipeline::start(|_| {}).await;
    pipeline.end_first_snapshot();
    pipeline.announce("t", "withdrawn".into());
    pipeline.append("t", "u", &json!({ "id": 2, "note": "b" }));
    pipeline.settle().await;
    assert!(!pipeline.is_complete("t"));
    assert_eq!(pipeline.fact("tables_incomplete").unwrap(), "public.t");

    pipeline.append_snapshot("t", &["a", "b"]);
    pipeline.settle().await;
    pipeline.assert_equal("t", &["a", "b"]).await;
}

#[tokio::test]
async fn a_copy_that_names_no_offer_is_incomplete() {
    let mut pipeline = TestPipeline::start(|_| {}).await;
    pipeline.end_first_snapshot();
    pipeline.append("t", "gap", &json!(null));
    pipeline.append("t", "c", &json!({ "id": 2, "note": "b" }));
    pipeline.settle().await;
    assert_eq!(pipeline.fact("tables_incomplete").unwrap(), "public.t");
}

#[tokio::test]
async fn another_offer_follows_an_interrupted_source() {
    let mut pipeline = TestPipeline::start(|_| {}).await;
    let transfer = pipeline.offer("bag").await;
    transfer.send(FIRST).await;
    assert_eq!(transfer.abandon().await, declined("its source was interrupted"));

    assert_eq!(pipeline.copy("bag", &[FIRST]).await, COPIED);
    pipeline.assert_equal("bag", &["a", "b"]).await;
}

#[tokio::test]
async fn another_offer_follows_a_killed_task() {
    let mut pipeline = TestPipeline::start(|settings| settings.memory_bytes = 1).await;
    let transfer = pipeline.offer("bag").await;
    // These exceed the queues, so that the sink has written some.
    for _ in 0..8 {
        transfer.send(FIRST).await;
    }
    pipeline.restart().await;
    pipeline.settle().await;
    assert_eq!(transfer.finish().await, DirectOutcome::Interrupted);
    assert!(pipeline.notes("bag").await.is_empty());
    assert!(!pipeline.is_complete("bag"));

    assert_eq!(pipeline.copy("bag", &[FIRST]).await, COPIED);
    pipeline.assert_equal("bag", &["a", "b"]).await;
}

#[tokio::test]
async fn a_failed_commit_of_the_table_is_not_confirmed() {
    let scopes: [fn(&mut Settings); 2] = [|_| {}, |settings| settings.isolates_tables = true];
    for scope in scopes {
        let mut pipeline = TestPipeline::start(scope).await;
        let transfer = pipeline.offer("t").await;
        fs::remove_dir_all(pipeline.folder.lake().join("public/t")).unwrap();
        assert_eq!(transfer.finish().await, DirectOutcome::Interrupted);

        pipeline.restart().await;
        assert_eq!(pipeline.copy("t", &[FIRST]).await, COPIED);
        pipeline.assert_equal("t", &["a", "b"]).await;
    }
}

#[tokio::test]
async fn a_kill_before_the_commit_of_the_ledger_doubles_no_row() {
    let mut pipeline =
        TestPipeline::start(|settings| settings.interval = Duration::from_hours(1)).await;
    let state = pipeline.folder.lake().join(pipeline.folder.settings().state_table().namespace);
    let saved = pipeline.folder.lake().join("saved");
    copy_folder(&state, &saved);
    assert_eq!(pipeline.copy("bag", &[FIRST]).await, COPIED);
    pipeline.settle().await;

    pipeline.kill().await;
    fs::remove_dir_all(&state).unwrap();
    fs::rename(saved, state).unwrap();
    pipeline.restart().await;
    assert_eq!(pipeline.copy("bag", &[FIRST]).await, declined("its copy already has rows"));
    assert_eq!(pipeline.notes("bag").await, ["a", "b"]);

    pipeline.append_snapshot("bag", &["a", "b", "c"]);
    pipeline.settle().await;
    pipeline.assert_equal("bag", &["a", "b", "c"]).await;
}
