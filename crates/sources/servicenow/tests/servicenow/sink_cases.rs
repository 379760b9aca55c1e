//! Tests of individual scenarios in which the sink writes records to the simulated instance.

use highwater_servicenow_sim::{Fault, Scheduled, row};
use serde_json::{Value, json};

use crate::sink_invariants::CORRELATED;
use crate::sink_rig::{REPORTED, Sink, id};
use crate::world::{World, wait};

const SIDE_BY_SIDE: &str = "snow.sink.ordering=key; snow.sink.create.identity=derived";

fn creating(world: &World, keys: &str, records: usize) -> Sink {
    world.instance().switches.latency_ms = 100;
    let mut sink = Sink::new(world, keys);
    for number in 0..records {
        sink.produce(0, &json!({"value": {"correlation_id": format!("c{number}")}}));
    }
    sink
}

fn rows(world: &World) -> usize {
    world.instance().rows("incident").len()
}

#[tokio::test(start_paused = true)]
async fn instance_responses_are_classified() {
    let cases = [
        (Fault::Status(403), json!("PERMISSION"), 0),
        (Fault::Status(409), json!("CONFLICT"), 0),
        (Fault::Status(412), json!("CONFLICT"), 0),
        (Fault::Status(202), json!("AMBIGUOUS"), 0),
        (Fault::StatusAfter(503), json!("AMBIGUOUS"), 1),
        (Fault::Locked, Value::Null, 1),
        (Fault::Status(401), Value::Null, 1),
        (Fault::Malformed, Value::Null, 1),
    ];
    for (fault, classification, made) in cases {
        let world = World::new(1);
        world.instance().fail_once("POST", fault);
        let mut sink = creating(&world, &format!("{REPORTED}; reporter.success.topic=done"), 1);
        sink.finish().await.unwrap();
        assert_eq!(world.instance().faults[0].times, 0, "{fault:?} did not fire");
        assert_eq!(
            (&sink.reports()[0]["classification"], rows(&world)),
            (&classification, made),
            "{fault:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_404_is_a_failure_unless_the_row_is_gone_and_the_delete_may_be_a_repeat() {
    let (patch, delete) = (json!({"key": id(1), "value": {}}), json!({"key": id(1)}));
    let cases = [
        ("fail", &patch, 0, None),
        ("ignore", &patch, 0, Some(1)),
        ("create", &patch, 0, Some(2)),
        ("fail", &delete, i64::MAX, None),
        ("fail", &delete, 0, Some(1)),
        ("fail", &json!({"key": id(2)}), 0, None),
        ("create", &json!({"key": id(2), "value": {}}), 0, None),
    ];
    for (behavior, record, timestamp, expected) in cases {
        let world = World::new(1);
        world.hide_secrets();
        world.instance().switches.strips_count = true;
        world.instance().write("incident", &id(2), row([("category", "secret")]), 0);
        let mut sink = Sink::new(&world, &format!("snow.sink.not.found.behavior={behavior}"));
        sink.produce(0, record).timestamp = timestamp;
        assert_eq!(
            sink.finish().await.map(|()| rows(&world)).map_err(|it| it.code),
            expected.ok_or("SNOW_RECORD_REJECTED"),
            "{behavior} {record}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn failure_commits_earlier_records_and_writes_no_later_ones() {
    let world = World::new(1);
    world.instance().switches.aborted_writes.insert("incident".into(), "correlation_id=c3".into());
    let mut sink = creating(&world, "snow.sink.ordering=key", 6);
    assert!(sink.finish().await.unwrap_err().what.starts_with("record 3 of tickets-0"));
    assert_eq!((sink.passed(), rows(&world)), (3, 3));
}

#[tokio::test(start_paused = true)]
async fn fatal_error_stops_the_task_and_commits_no_unwritten_record() {
    let cases = [
        (json!({}), "snow.auth.password=wrong", "SNOW_LOGIN_REFUSED"),
        (json!({}), "reporter.error.topic=", "CONFIG_INVALID"),
        (json!({}), "reporter.error.topic=tickets", "CONFIG_INVALID"),
        (
            json!({"admin_only_sys_fields": true}),
            "snow.sink.create.identity=derived",
            "SNOW_IDENTITY_IGNORED",
        ),
        (
            json!({"read_only_columns": ["incident.correlation_id"]}),
            CORRELATED,
            "SNOW_IDENTITY_IGNORED",
        ),
        (json!({"forbidden_tables": ["sys_dictionary"]}), "", "SNOW_DICTIONARY_UNREADABLE"),
    ];
    for (switches, keys, code) in cases {
        let world = World::new(1);
        world.instance().switches = serde_json::from_value(switches).unwrap();
        let mut sink = creating(&world, &format!("{REPORTED}; {keys}"), 2);
        assert_eq!(
            (sink.finish().await.unwrap_err().code, sink.passed()),
            (code, rows(&world) as i64)
        );
        assert!(rows(&world) <= 1);
    }
}

#[tokio::test(start_paused = true)]
async fn lookup_never_matches_another_records_row() {
    let world = World::new(1);
    world.hide_secrets();
    world.instance().insert("incident", row([("correlation_id", "C0")]));
    world.instance().insert("incident", row([("correlation_id", "c1"), ("category", "secret")]));
    let mut sink = creating(&world, &format!("{CORRELATED}; {REPORTED}"), 2);
    sink.produce(0, &json!({"value": {"correlation_id": "javascript:gs.getUserID()"}}));
    sink.finish().await.unwrap();
    let reports = sink.reports();
    assert_eq!(
        Vec::from_iter(reports.iter().map(|it| &it["classification"])),
        ["AMBIGUOUS", "RECORD_ERROR"]
    );
    let misspelt = "snow.sink.correlation.field=corr; snow.sink.field.rename=correlation_id:corr; \
                    snow.sink.unknown.field.behavior=passthrough";
    let error =
        creating(&world, &format!("{CORRELATED}; {misspelt}"), 1).finish().await.unwrap_err();
    assert_eq!(
        (error.code, rows(&world), world.requests("PATCH").len()),
        ("SNOW_QUERY_IGNORED", 3, 0)
    );
}

#[tokio::test(start_paused = true)]
async fn a_pause_holds_writes_and_a_drain_leaves_none_uncommitted() {
    let world = World::new(1);
    world.instance().fail_once("POST", Fault::Slow(4_000));
    let mut sink = creating(&world, SIDE_BY_SIDE, 200);
    sink.start(1).await.unwrap();
    sink.tasks[0].0.set_paused(true);
    sink.put().await.unwrap();
    wait(5_000).await;
    assert_eq!(rows(&world), 0);
    sink.tasks[0].0.set_paused(false);
    wait(1_050).await;
    sink.tasks[0].0.drain(&Vec::from_iter(sink.committed.keys().cloned())).await;
    sink.commit().await.unwrap();
    wait(5_000).await;
    assert!((8..200).contains(&sink.passed()));
    assert_eq!(sink.passed(), rows(&world) as i64);
}

#[tokio::test(start_paused = true)]
async fn batches_save_round_trips() {
    let world = World::new(1);
    creating(&world, &format!("{SIDE_BY_SIDE}; snow.sink.batch.size=20"), 400)
        .finish()
        .await
        .unwrap();
    assert_eq!(rows(&world), 400);
    assert!(world.requests("POST").len() <= 40, "{}", world.requests("POST").len());
}

#[tokio::test(start_paused = true)]
async fn throttled_instance_lowers_the_concurrency_limit() {
    let world = World::new(1);
    world.instance().switches.semaphore = Some(2);
    creating(&world, SIDE_BY_SIDE, 200).finish().await.unwrap();
    assert_eq!(rows(&world), 200);
    assert!(world.requests("POST").len() < 215);
}

#[tokio::test(start_paused = true)]
async fn an_outage_makes_one_create_ambiguous_and_not_all() {
    let world = World::new(1);
    let mut sink =
        creating(&world, &format!("{REPORTED}; snow.sink.unknown.field.behavior=passthrough"), 30);
    world.instance().faults.push(Scheduled {
        fault: Fault::Status(503),
        on: String::new(),
        skip: 0,
        times: 20,
    });
    sink.finish().await.unwrap();
    assert_eq!((sink.reports().len(), rows(&world)), (1, 29));
}

#[tokio::test(start_paused = true)]
async fn persistent_500_rejects_the_record_unless_all_requests_fail() {
    for (on, classifications) in [("POST", &["RETRIES_EXHAUSTED"][..]), ("incident?", &[])] {
        let world = World::new(1);
        let mut sink = creating(&world, &format!("{REPORTED}; {SIDE_BY_SIDE}"), 1);
        world.instance().faults.push(Scheduled {
            fault: Fault::Status(500),
            on: on.into(),
            skip: 0,
            times: 20,
        });
        sink.finish().await.unwrap();
        assert!(world.instance().faults[0].times < 20, "the fault on {on} did not fire");
        assert_eq!(
            Vec::from_iter(sink.reports().iter().map(|it| &it["classification"])),
            classifications
        );
    }
}
