//! Tests of polling a table: cases that were reported as bugs against other connectors, and large
//! amounts of data.

use std::collections::BTreeSet;

use highwater_servicenow_sim::{Fault, Scheduled, row};
use metrics_exporter_prometheus::PrometheusBuilder;

use crate::source_rig::{PAGE, Source, cell, cursor};
use crate::world::{World, metric, wait};

const NARROW: &str = "t.fields=sys_id,sys_updated_on";

fn distinct(source: &Source) -> usize {
    source.records().iter().map(cursor).collect::<BTreeSet<_>>().len()
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: reads 100,000 rows"]
async fn second_of_100_000_rows_arrives_once_despite_the_dedup_limit() {
    let (recorder, world) = (PrometheusBuilder::new().build_recorder(), World::new(1));
    let _recording = metrics::set_default_local_recorder(&recorder);
    world.fill(100_000, 100_000, "open");
    world.fill(3_000, 3_000, "secret");
    let keys = "snow.source.overlap.seconds=70; t.poll.interval.ms=20000; t.batch.size=10000";
    let source = Source::run(&world, &format!("{NARROW}; {keys}")).await;
    assert_eq!(metric(&recorder.handle(), "dedup_keys_over_bound"), 50_000);
    wait(20_000).await;
    assert!(world.requests(PAGE).len() > 20, "it was read twice");
    assert_eq!((source.records().len(), distinct(&source)), (100_000, 100_000));
    assert_eq!(metric(&recorder.handle(), "dedup_keys"), 0);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: reads 100,000 rows"]
async fn a_second_of_100_000_rows_survives_faults_and_crashes_without_an_overlap() {
    let world = World::new(2);
    world.fill(100_000, 100_000, "open");
    world.instance().switches.fault_rate = 0.1;
    world.instance().switches.latency_ms = 50;
    let mut source = Source::new(&world, &format!("{NARROW}; snow.source.overlap.seconds=0"));
    for _ in 0..3 {
        source.start(1);
        world.after_requests(17).await;
        source.crash(700, 200).await;
    }
    assert!((1..100_000).contains(&distinct(&source)));
    source.start(1);
    wait(120_000).await;
    assert_eq!(distinct(&source), 100_000);
    assert!(source.records().len() <= 100_000 + 3 * 500);
}

#[tokio::test(start_paused = true)]
async fn a_restart_emits_the_overlap_again() {
    let world = World::new(1);
    world.fill(100, 10, "open");
    let mut source = Source::run(&world, "").await;
    source.crash(0, 0).await;
    source.start(1);
    wait(60_000).await;
    assert_eq!(source.records().len(), 100 + 2 * 10);
    assert_eq!(source.runs("incident")[1].offset().unwrap().text("phase"), Some("stream"));
}

#[tokio::test(start_paused = true)]
async fn pages_that_are_all_hidden_are_searched_through_once() {
    let world = World::new(1);
    world.fill(2_000, 700, "secret");
    world.fill(3, 1, "open");
    let source = Source::run(&world, "t.batch.size=36").await;
    assert_eq!(source.records().len(), 3);
    let before = world.requests("").len();
    wait(50_000).await;
    assert!(world.requests("").len() - before <= 10);
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_caps_pages_or_cancels_long_ones_loses_nothing() {
    for (cap, quota) in [(Some(70), None), (None, Some(70))] {
        let world = World::new(1);
        world.fill(500, 200, "open");
        world.instance().switches.page_cap = cap;
        world.instance().switches.quota_rows = quota;
        let source = Source::run(&world, "").await;
        assert_eq!((source.records().len(), distinct(&source)), (500, 500));
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_changes_twice_in_a_second_is_emitted_twice_and_a_delete_never() {
    let world = World::new(1);
    world.instance().write("incident", "a", row([("state", "1")]), 0);
    world.instance().write("incident", "a", row([("state", "2")]), 5_000);
    let source = Source::run(&world, "t.poll.interval.ms=100; snow.source.overlap.seconds=5").await;
    world.instance().delete("incident", "a");
    wait(10_000).await;
    let records = source.records();
    assert_eq!(Vec::from_iter(records.iter().map(|it| cell(it, "state"))), ["1", "2"]);
    assert_eq!(cursor(&records[0]), cursor(&records[1]));
    let audit =
        Source::run(&world, "t.name=sys_audit_delete; t.timestamp.field=sys_created_on").await;
    assert_eq!(cell(&audit.records()[0], "documentkey"), "a");
}

#[tokio::test(start_paused = true)]
async fn on_a_quiet_table_a_row_is_seen_however_late() {
    let world = World::new(1);
    world.fill(1, 1, "open");
    world.instance().write("incident", "late", row([]), 600_000);
    let source = Source::run(&world, "").await;
    wait(600_000).await;
    assert_eq!(source.records().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_hourly_limit_parks_the_source_and_uses_up_no_attempts() {
    let world = World::new(1);
    world.fill(100, 10, "open");
    world.instance().switches.hourly_limit = Some(20);
    let source = Source::run(&world, "t.batch.size=5; snow.retry.max.attempts=1").await;
    wait(3_500_000).await;
    assert_eq!(world.requests("").len(), 21);
    assert!(source.runs("incident")[0].activity.contains("Retry-After"));
    wait(200_000).await;
    assert_eq!((source.records().len(), source.runs("incident").len()), (100, 1));
}

#[tokio::test(start_paused = true)]
async fn hibernating_instance_is_reported_and_retried() {
    let world = World::new(1);
    world.fill(1, 1, "open");
    world.instance().faults.push(Scheduled {
        fault: Fault::Asleep,
        on: String::new(),
        skip: 0,
        times: 5,
    });
    let source = Source::run(&world, "").await;
    assert!(source.error().unwrap().what.contains("is hibernating"));
    assert_eq!(source.records().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_row_of_a_view_is_found_among_hidden_ones_of_the_same_id() {
    let world = World::new(1);
    let id = world.instance().insert("incident", row([]));
    for stage in 0..30 {
        world.instance().insert("task_sla", row([("task", &*id), ("stage", &stage.to_string())]));
    }
    world.instance().switches.hidden_rows.insert("incident_sla".into(), "sla_stage!=7".into());
    let view =
        "t.name=incident_sla; t.sys.id.field=inc_sys_id; t.timestamp.field=inc_sys_updated_on";
    assert_eq!(Source::run(&world, &format!("{view}; t.batch.size=2")).await.records().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_table_that_is_too_large_to_count_is_read_without() {
    let world = World::new(1);
    world.fill(500, 10, "open");
    let on = "no_count=false&sysparm_query=sys_updated_on>=1970".into();
    world.instance().faults.push(Scheduled { fault: Fault::HalfArray, on, skip: 0, times: 1_000 });
    assert_eq!(Source::run(&world, "t.batch.size=100").await.records().len(), 500);
    assert!(world.instance().faults[0].times < 1_000, "the fault did not fire");
}

#[tokio::test(start_paused = true)]
async fn capped_page_of_hidden_rows_is_not_mistaken_for_the_end() {
    let world = World::new(1);
    world.fill(1_500, 10, "secret");
    world.fill(1, 1, "open");
    world.instance().switches.page_cap = Some(1_000);
    assert_eq!(Source::run(&world, "").await.records().len(), 1);
}
