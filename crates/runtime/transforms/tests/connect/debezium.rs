//! Compares Debezium's transforms with Highwater's on the same change events.

use std::process::Command;
use std::sync::Once;

use highwater_connect_data::{SchemaAndValue, Type, Value};
use highwater_transforms::{Record, Transform, new_transform};
use serde_json::json;

use crate::change_events::{
    change, orders, outbox, outbox_event, side_records, temporal, text, times,
};
use crate::judge::{Refusal, ask};
use crate::records::{of_json, row, to_json};
use crate::transforms::{borrowed, cases, options};

const PACKAGE: &str = "io.debezium.transforms.";

fn debezium(
    class: &str,
    config: &[(&str, String)],
    record: &Record,
) -> Result<Option<Record>, Refusal> {
    static LOAD: Once = Once::new();
    LOAD.call_once(|| {
        let fetch = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../testing/support/servers/debezium/fetch.sh"
        );
        let output = Command::new(fetch).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let classpath = String::from_utf8(output.stdout).unwrap();
        ask("load debezium", "", &[], &json!(classpath.trim())).unwrap();
    });
    ask("transform", class, &borrowed(config), &to_json(record)).map(|answer| of_json(&answer))
}

/// Creates a transform from a line with its class and options. Returns the first problem's message
/// if the options are invalid.
fn transform(line: &'static str) -> Result<Box<dyn Transform>, String> {
    let (class, config) = cases(PACKAGE, line).next().unwrap();
    new_transform(&class, &options(&config)).map_err(|problems| problems[0].message.clone())
}

#[test]
#[ignore = "runs Kafka Connect's classes in a JVM"]
fn records_equal_those_of_debezium() {
    let mut differences = Vec::new();
    let (mut compared, mut failed) = (0, 0);
    for (class, config) in cases(PACKAGE, include_str!("debezium.txt")) {
        let records = match class.rsplit('.').next().unwrap() {
            "EventRouter" => outbox(),
            "TimezoneConverter" => times(),
            _ => orders(),
        };
        // One instance receives all records, so that a stale cache would show.
        let transform = new_transform(&class, &options(&config)).unwrap();
        for (number, record) in records.into_iter().chain(side_records()).enumerate() {
            let expected = debezium(&class, &config, &record);
            let actual = transform.apply(record.clone());
            compared += 1;
            match (&actual, &expected) {
                (Ok(actual), Ok(expected)) if actual == expected => {
                    let stays = |new: &Record| new.topic == record.topic && new.partition == record.partition;
                    assert!(transform.reroutes() || actual.as_ref().is_some_and(stays), "{class}");
                }
                (Err(error), Err(Refusal::Data(_))) => {
                    failed += 1;
                    let quoted = ["Zoë", "🦀", "Created", "e-1", "abc"];
                    assert!(!quoted.iter().any(|value| error.to_string().contains(value)), "{error}");
                }
                _ => differences.push(format!(
                    "{class} {config:?} on record {number}\n  Highwater: {actual:?}\n  Debezium:  {expected:?}"
                )),
            }
        }
    }
    assert!(
        differences.is_empty(),
        "{} differences:\n{}",
        differences.len(),
        differences.join("\n")
    );
    assert!(compared > 700 && failed < compared / 8, "{failed} of {compared} records failed");
}

#[test]
#[ignore = "runs Kafka Connect's classes in a JVM"]
fn configurations_that_debezium_rejects_are_rejected() {
    for (class, config) in cases(PACKAGE, include_str!("debezium_rejected.txt")) {
        assert!(debezium(&class, &config, &side_records()[1]).is_err(), "{class} {config:?}");
        assert!(new_transform(&class, &options(&config)).is_err(), "{class} {config:?}");
    }
}

#[test]
#[ignore = "runs Kafka Connect's classes in a JVM"]
fn ignored_options_that_ask_for_other_output_name_their_replacement() {
    for (line, replacement) in [
        ("ExtractNewRecordState delete.handling.mode=rewrite", "mode=rewrite instead"),
        (
            "ExtractNewRecordState delete.handling.mode=rewrite drop.tombstones=false",
            "mode=rewrite-with-tombstone",
        ),
        ("ExtractNewRecordState delete.handling.mode=drop", "mode=drop"),
        ("ExtractNewRecordState drop.tombstones=true", "mode=drop"),
        ("ExtractNewRecordState add.source.fields=table", "add.fields"),
        ("ExtractNewRecordState operation.header=true", "add.headers"),
        ("outbox.EventRouter table.field.event.payload.id=k", "table.field.event.key"),
        ("outbox.EventRouter debezium.expand.json.payload=true", "table.expand.json.payload"),
        (
            "outbox.EventRouter table.fields.additional.error.on.missing=false",
            "table.field.additional.missing",
        ),
    ] {
        let message = transform(line).unwrap_err();
        assert!(message.contains(replacement), "{line}: {message}");
    }
}

#[test]
#[ignore = "runs Kafka Connect's classes in a JVM"]
fn json_expansion_loses_no_values() {
    let router = transform(
        "outbox.EventRouter table.expand.json.payload=true field.name.adjustment.mode=avro",
    )
    .unwrap();
    let value = |payload| router.apply(outbox_event("c", Some(payload))).unwrap().unwrap().value;
    for payload in ["[1]", r#"{"a":99999999999999999999}"#, r#"{"a":[{"x":1},{"x":"s"}]}"#] {
        let unchanged = value(payload);
        assert_eq!(unchanged.value, Value::text(payload));
        highwater_connect_data::fit::check(&unchanged.schema.unwrap(), &unchanged.value).unwrap();
    }
    let expanded = value(r#"{"a-b":[{"o":{"x":1}},{"o":{"y":2}}]}"#).value;
    let text = highwater_connect_data::text::java(&expanded).unwrap();
    assert_eq!(text, "Struct{a_b=[Struct{o=Struct{x=1}}, Struct{o=Struct{y=2}}]}");
}

#[test]
#[ignore = "runs Kafka Connect's classes in a JVM"]
fn infinite_timestamps_stay_infinite() {
    let (name, schema, _) = temporal("MicroTimestamp", ("at", Type::Int64.into(), Value::Null));
    let columns = vec![
        (name, schema, Value::Int64(9_223_372_036_825_200_000)),
        temporal("ZonedTimestamp", text("zoned", "-infinity")),
    ];
    let record = change("times", "c", columns.clone(), columns);
    let converter = transform("TimezoneConverter converted.timezone=+01:00").unwrap();
    assert_eq!(converter.apply(record.clone()), Ok(Some(record)));
}

/// This test is not compared with Debezium. Debezium implements the upper-case defaults in its
/// Oracle connector, which the reference JVM does not load.
#[test]
#[ignore = "runs Kafka Connect's classes in a JVM"]
fn default_outbox_columns_are_upper_case_for_oracle() {
    let columns = ["ID", "AGGREGATETYPE", "AGGREGATEID", "PAYLOAD"].map(|name| text(name, "x"));
    let source = row("", vec![text("connector", "oracle")]);
    let after = row("", columns.to_vec());
    let nested = |name, part: SchemaAndValue| (name, part.schema.unwrap(), part.value);
    let ts_ms = ("ts_ms", Type::Int64.into(), Value::Int64(1));
    let fields = vec![nested("after", after), nested("source", source), text("op", "c"), ts_ms];
    let record = Record { value: row("a.Envelope", fields), ..Record::new("a") };
    let routed = transform("outbox.EventRouter").unwrap().apply(record).unwrap().unwrap();
    assert_eq!(&*routed.topic, "outbox.event.x");
}
