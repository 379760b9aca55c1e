//! Tests of table snapshots, both alone and during concurrent changes, deletes and crashes.

use std::collections::BTreeMap;

use highwater_servicenow::snapshot::Request;
use highwater_servicenow_sim::{literal, row};
use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::Value;

use crate::source_rig::{Source, cell, cursor};
use crate::world::{World, holds_in, wait};

async fn request(source: &mut Source, request: Request<'_>) {
    let request = Request { tables: &["incident".to_owned()], ..request };
    source.edit(|snapshots| snapshots.request("1", request).unwrap().1).await;
}

fn progress(source: &Source) -> Value {
    source.snapshots().report(&[])["tables"][0].clone()
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_reads_a_table_a_time_range_or_a_condition() {
    let world = World::new(1);
    let newest = world.instance().now_ms() / 1000 - 60;
    world.fill(50, 1, "open");
    world.fill(5, 1, "rare");
    let (since, until) = (literal(newest - 19), literal(newest - 10));
    let cases = [
        (Request::default(), 55),
        (Request { since: Some(&since), until: Some(&until), ..Request::default() }, 10),
        (Request { condition: Some("category=rare^NQcategory=none"), ..Request::default() }, 5),
    ];
    // The table has no offset, and its own start does not limit a snapshot.
    let keys = format!("t.batch.size=7; t.start.timestamp={}", literal(newest + 1));
    for (asked, rows) in cases {
        let mut source = Source::run(&world, &keys).await;
        request(&mut source, asked).await;
        wait(10_000).await;
        source.crash(0, 0).await;
        source.start(1);
        wait(10_000).await;
        assert_eq!(source.records().len(), rows);
        let progress = progress(&source);
        assert_eq!([&progress["state"], &progress["rows"]], ["completed", &rows.to_string()]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_or_cancelled_snapshot_leaves_the_changes_running() {
    let world = World::new(1);
    world.fill(500, 1, "open");
    world.instance().switches.latency_ms = 20;
    let mut source = Source::run(&world, "t.batch.size=5; snow.source.overlap.seconds=0").await;
    request(&mut source, Request { condition: Some("actve=true"), ..Request::default() }).await;
    wait(10_000).await;
    assert!(progress(&source)["reason"].as_str().unwrap().contains("actve"));
    request(&mut source, Request::default()).await;
    wait(1_000).await;
    assert_eq!(
        source.runs("incident").last().unwrap().offset().unwrap().text("version"),
        Some("2")
    );
    let again = Request { tables: &["t".to_owned()], ..Request::default() };
    assert!(source.snapshots().request("2", again).is_err());
    source.edit(|snapshots| snapshots.cancel()).await;
    let id = world.instance().insert("incident", row([]));
    wait(10_000).await;
    assert!((502..1_000).contains(&source.records().len()));
    assert_eq!(
        (cursor(source.records().last().unwrap()).1, &progress(&source)["state"]),
        (id, &"cancelled".into())
    );
    assert_eq!(
        source.runs("incident").last().unwrap().offset().unwrap().text("version"),
        Some("1")
    );
}

#[test]
fn a_compacted_topic_equals_the_table_after_snapshots_deletes_and_crashes() {
    let steps = vec((0..10_u8, 0..12_u8, 0..6_usize), 10..60);
    let count = highwater_testkit::sample(16);
    holds_in(count, 19, (any::<u64>(), 1..5_usize, steps), async |(seed, page, steps)| {
        let world = World::new(seed);
        world.instance().switches.latency_ms = 150;
        world.instance().switches.fault_rate = 0.05;
        let keys = format!("t.deletes=true; t.batch.size={page}; t.poll.interval.ms=500");
        let mut source = Source::run(&world, &keys).await;
        // Only the snapshot can find these rows, once the position has passed their timestamps.
        world.instance().insert("incident", row([]));
        wait(60_000).await;
        world.fill(20, 3, "open");
        let old = world.instance().rows("incident");
        request(&mut source, Request::default()).await;
        for (step, (kind, number, kept)) in steps.into_iter().enumerate() {
            let id = &old[usize::from(number)]["sys_id"];
            match kind {
                0..=2 => {
                    world.instance().write("incident", id, row([("state", &*step.to_string())]), 0)
                }
                3 | 4 => world.instance().delete("incident", id),
                5 => {
                    source.crash(kept, kept / 2).await;
                    source.start(1);
                }
                _ => world.after_requests(number).await,
            }
            // A row that is created again within a second has the same version as before.
            wait(if matches!(kind, 3 | 4) { 1_000 } else { 0 }).await;
        }
        world.instance().switches.fault_rate = 0.0;
        wait(120_000).await;
        let mut topic = BTreeMap::new();
        for record in source.records() {
            match record.value.value.is_null() {
                true => topic.remove(&cursor(&record).1),
                false => topic.insert(cursor(&record).1, cell(&record, "state").to_owned()),
            };
        }
        let table = world.instance().rows("incident");
        let state = |row: &highwater_servicenow_sim::Row| row.get("state").map(ToString::to_string);
        let table =
            table.iter().map(|row| (row["sys_id"].to_string(), state(row).unwrap_or_default()));
        prop_assert_eq!(topic, table.collect::<BTreeMap<_, _>>());
        prop_assert_eq!(&progress(&source)["state"], "completed");
        Ok(())
    });
}

#[tokio::test(start_paused = true)]
async fn the_warning_about_hidden_rows_lasts_until_a_whole_snapshot_finds_none() {
    let world = World::new(1);
    world.fill(7, 1, "secret");
    world.fill(100, 1, "open");
    let mut source = Source::run(&world, "snow.source.overlap.seconds=0").await;
    world.instance().switches.hidden_rows.clear();
    request(&mut source, Request { condition: Some("category=open"), ..Request::default() }).await;
    wait(10_000).await;
    assert!(source.warnings().contains("hid at least 7 rows"), "{}", source.warnings());
    request(&mut source, Request::default()).await;
    wait(10_000).await;
    assert_eq!(source.warnings(), "");
}
