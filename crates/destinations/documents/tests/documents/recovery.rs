//! First copies, and the loss of a file or a target. No partial document may appear meanwhile.

use crate::memory::Contents;
use crate::pipeline::Pipeline;
use crate::shop::TABLES;

#[tokio::test(start_paused = true)]
async fn documents_wait_until_each_of_their_tables_is_read() {
    let mut pipeline = Pipeline::unread();
    pipeline.shop.put("lines", 3, Some(2), 1, "a change before the snapshot");
    ["orders", "customers", "products", "visits"].iter().for_each(|it| pipeline.shop.snapshot(it));
    pipeline.settle().await;
    assert!(!pipeline.documents().contains_key("s.orders"));
    assert_eq!(pipeline.fact("documents_waiting").as_deref(), Some("s.orders"));

    // The sink requests the snapshot that has not come by itself.
    pipeline.idle().await;
    pipeline.assert_equals_join();
    pipeline.assert_wrote_only_the_join();
}

#[tokio::test(start_paused = true)]
async fn documents_stay_whole_while_a_nested_table_is_read_again() {
    let mut pipeline = Pipeline::copied().await;
    pipeline.shop.mark("lines", "snapshot_begin");
    pipeline.shop.put("orders", 1, Some(1), 1, "changed meanwhile");
    pipeline.settle().await;
    assert_eq!(pipeline.documents(), pipeline.shop.join());

    pipeline.shop.delete_unlogged("lines", 2);
    pipeline.shop.read_rows("lines");
    pipeline.shop.mark("lines", "snapshot_end");
    pipeline.settle().await;
    pipeline.assert_equals_join();
}

#[tokio::test(start_paused = true)]
async fn a_lost_damaged_or_restored_file_sends_no_earlier_document() {
    let mut pipeline = Pipeline::copied().await;
    // The library verifies a file that was not closed anyway.
    pipeline.stop().await;
    let backup = pipeline.file().unwrap();
    let mut flipped = backup.clone();
    let values: Vec<_> = (0..backup.len()).filter(|at| backup[*at..].starts_with(b"Ada")).collect();
    values.into_iter().for_each(|at| flipped[at] = b'O');

    let files = [None, Some(&backup[..]), Some(&flipped), Some(&backup[..5_000]), Some(b"text")];
    for (file, id) in files.into_iter().zip(3..) {
        pipeline.shop.put("orders", id, Some(1), 1, "new");
        pipeline.settle().await;
        pipeline.take_writes();

        // The replay arrives record by record, and each has its own commit.
        pipeline.replace_file(file).await;
        let trail = std::mem::take(&mut pipeline.shop.trail);
        for record in trail {
            pipeline.shop.trail.push(record);
            pipeline.step().await;
        }
        pipeline.assert_wrote_only_the_join();

        pipeline.shop.delete("orders", id);
        pipeline.settle().await;
        pipeline.assert_equals_join();
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_sink_refills_its_target_without_the_source() {
    let mut pipeline = Pipeline::copied().await;
    let earlier = pipeline.store.server().contents.clone();
    pipeline.shop.delete("orders", 2);
    pipeline.settle().await;
    let records = pipeline.shop.trail.len();

    let mut without_index = pipeline.store.server().contents.clone();
    without_index.indexes.remove("s.orders");
    for contents in [without_index, earlier, Contents::default()] {
        pipeline.store.server().contents = contents;
        pipeline.idle().await;
        pipeline.assert_equals_join();
    }
    assert_eq!(pipeline.shop.trail.len(), records);
}

#[tokio::test(start_paused = true)]
async fn the_guard_keeps_documents_that_only_the_target_has() {
    let mut pipeline = Pipeline::copied().await;
    let mut contents = pipeline.store.server().contents.clone();
    contents.indexes.get_mut("s.orders").unwrap().documents.insert("7".into(), "{}".into());
    pipeline.store.server().contents = contents;

    *pipeline.shop.worker.has_extra_rows.lock() = true;
    TABLES.iter().for_each(|table| pipeline.shop.snapshot(table));
    pipeline.settle().await;
    assert!(pipeline.documents()["s.orders"].contains_key("7"));
    assert_eq!(pipeline.fact("rows_kept").as_deref(), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_columns_does_not_bypass_the_guard() {
    let mut pipeline = Pipeline::copied().await;
    let mut contents = pipeline.store.server().contents.clone();
    contents.indexes.get_mut("s.orders").unwrap().documents.insert("7".into(), "{}".into());
    pipeline.store.server().contents = contents;

    *pipeline.shop.worker.has_extra_rows.lock() = true;
    pipeline.shop.migrate("orders", |table| table.columns[3].name.push('2'));
    pipeline.idle().await;
    let orders = &pipeline.documents()["s.orders"];
    assert!(orders.contains_key("7"));
    assert_eq!(orders["1"]["text2"], "first");
    assert_eq!(pipeline.fact("rows_kept").as_deref(), Some("1"));
}
