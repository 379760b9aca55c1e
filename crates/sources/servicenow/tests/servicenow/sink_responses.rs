//! Tests of how the sink interprets ServiceNow's responses.
//!
//! They cover successful responses to writes that were not stored, table definitions that the user
//! may read only in part, and the results of Import Set API requests.

use highwater_servicenow_sim::row;
use serde_json::{Value, json};

use crate::sink_rig::{REPORTED, Sink, id};
use crate::world::World;

fn world(switches: Value) -> World {
    let world = World::new(1);
    world.instance().write("incident", &id(1), row([("state", "1")]), 0);
    world.instance().switches = serde_json::from_value(switches).unwrap();
    world
}

/// Writes one record through the sink. Returns the task's error code, the `classification` of each
/// report that the sink produced, and the task's warnings.
async fn write(world: &World, keys: &str, record: &Value) -> (&'static str, Vec<Value>, String) {
    let mut sink = Sink::new(world, &format!("snow.sink.reporter.error.topic=errors; {keys}"));
    sink.produce(0, record);
    let code = sink.finish().await.map_or_else(|error| error.code, |()| "");
    let warnings = sink.tasks[0].0.facts().into_iter().find(|(name, _)| *name == "warnings");
    let classes = sink.reports().iter().map(|report| report["classification"].clone()).collect();
    (code, classes, warnings.map(|(_, lines)| lines).unwrap_or_default())
}

#[tokio::test(start_paused = true)]
async fn a_value_that_was_not_stored_is_reported() {
    let update = |value| json!({"key": id(1), "value": value});
    let long = format!("{}\u{1f600}", "x".repeat(39));
    let cases = [
        ("", update(json!({"state": 7})), "SNOW_RECORD_REJECTED", true),
        ("snow.sink.unapplied.write.behavior=warn", update(json!({"state": 7})), "", true),
        ("snow.sink.unapplied.write.behavior=ignore", update(json!({"state": 7})), "", false),
        ("", update(json!({"state": 7, "priority": 2})), "", true),
        ("", json!({"value": {"state": 7}}), "", true),
        ("", update(json!({"number": long})), "", true),
        ("", update(json!({"state": 1, "comments": "noted", "active": true})), "", false),
    ];
    for (keys, record, expected, is_reported) in cases {
        let world = world(
            json!({"read_only_columns": ["incident.state"], "max_lengths": {"incident.number": 40}}),
        );
        let (code, classes, warnings) = write(&world, keys, &record).await;
        assert_eq!((code, classes == ["NOT_APPLIED"]), (expected, is_reported), "{keys} {record}");
        assert_eq!(warnings.contains("did not store"), is_reported && code.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_partly_hidden_dictionary_drops_no_column() {
    let record = json!({"key": id(1), "value": {"category": "disk", "state": 2}});
    for switches in [
        json!({"hidden_columns": ["sys_db_object.super_class.name", "sys_db_object.super_class"]}),
        json!({"hidden_rows": {"sys_db_object": "name=task"}}),
        json!({"hidden_rows": {"sys_dictionary": "element=state"}}),
        json!({"hidden_rows": {"sys_dictionary": "element=state"}, "strips_count": true}),
        json!({"hidden_cells": {"sys_dictionary.element": "name=task"}}),
    ] {
        for (behavior, expected) in [
            ("drop", ""),
            ("report", "SNOW_DICTIONARY_UNREADABLE"),
            ("fail", "SNOW_DICTIONARY_UNREADABLE"),
        ] {
            let (world, keys) =
                (world(switches.clone()), format!("snow.sink.unknown.field.behavior={behavior}"));
            assert_eq!(write(&world, &keys, &record).await.0, expected, "{switches}");
            assert_eq!(&*world.instance().rows("incident")[0]["state"] == "2", expected.is_empty());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn display_values_are_resolved_by_the_instance() {
    let world = world(json!({}));
    world.instance().write("sys_user", "u1", row([("name", "Ann")]), 0);
    let record = json!({"key": id(1), "value": {"caller_id": "Ann"}});
    let written = write(&world, "snow.sink.input.display.value=true", &record).await;
    assert_eq!(written, ("", Vec::new(), String::new()));
    assert_eq!(&*world.instance().rows("incident")[0]["caller_id"], "u1");
}

#[tokio::test(start_paused = true)]
async fn an_import_set_succeeds_only_if_its_transformation_does() {
    let world = World::new(1);
    world.instance().switches.aborted_writes.insert("incident".into(), "state=9".into());
    let keys =
        "snow.sink.api=import_set; snow.sink.table=u_incident_import; reporter.success.topic=done";
    let mut sink = Sink::new(&world, &format!("{keys}; {REPORTED}"));
    for (key, state) in [("c", 1), ("c", 2), ("c", 2), ("c", 9), ("", 3)] {
        sink.produce(0, &json!({"key": key, "value": {"u_correlation_id": key, "u_state": state}}));
    }
    sink.produce(0, &json!({"key": id(1)}));
    sink.finish().await.unwrap();
    let (reports, rows) = (sink.reports(), world.instance().rows("incident"));
    let classes =
        Vec::from_iter(reports.iter().map(|it| it["classification"].as_str().unwrap_or("")));
    assert_eq!(classes, ["", "", "", "REFUSED", "NOT_APPLIED", "", "RECORD_ERROR"]);
    assert_eq!((rows.len(), &*rows[0]["state"]), (1, "2"));
    assert_eq!(reports[0]["sys_id"], &*rows[0]["sys_id"]);
}

#[tokio::test(start_paused = true)]
async fn keys_without_effect_are_warnings_and_two_reporter_topics_are_an_error() {
    let (world, record) = (world(json!({})), json!({"key": id(1), "value": {}}));
    let keys = "snow.sink.operation.fixed=CREATE; snow.sink.operation.header.required=true; \
                snow.sink.reporter.bootstrap.servers=kafka:9092; snow.sink.reporter.producer.acks=1";
    let (code, _, warnings) = write(&world, keys, &record).await;
    assert_eq!((code, warnings.lines().count(), world.requests("PATCH").len()), ("", 3, 1));
    let error = Sink::new(&world, "reporter.error.topic=a; snow.sink.reporter.error.topic=b")
        .start(1)
        .await;
    assert!(error.unwrap_err().what.contains("set only one"));
}

#[tokio::test(start_paused = true)]
async fn a_value_that_only_converts_to_null_deletes_nothing() {
    for bytes in ["", "null\n"] {
        let world = world(json!({}));
        let mut sink = Sink::new(&world, "");
        sink.produce(0, &json!({"key": id(1)})).value = Some(bytes.into());
        assert_eq!(sink.finish().await.unwrap_err().code, "SNOW_RECORD_REJECTED");
    }
}
