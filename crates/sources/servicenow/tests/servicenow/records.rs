//! Tests of the format of the records that the source creates from rows.

use highwater_connector::text::row_data;
use highwater_connector::{Value, ValueRecord};
use highwater_servicenow_sim::row;

use crate::source_rig::{Source, cell, part};
use crate::world::{World, wait};

const TYPED: &str = "snow.source.schema.mode=typed; snow.source.typed.fields";

fn world() -> World {
    let world = World::new(1);
    world.instance().switches.zone_minutes = 60;
    world.instance().write("sys_user", "u1", row([("name", "Ann")]), 0);
    world.instance().write("incident", "i1", row([("caller_id", "u1"), ("priority", "3")]), 0);
    world
}

async fn record(keys: &str) -> ValueRecord {
    Source::run(&world(), keys).await.records().remove(0)
}

#[tokio::test(start_paused = true)]
async fn a_record_is_keyed_by_sys_id_and_says_upsert() {
    let record = record("").await;
    assert_eq!((&record.key.value, record.partition), (&Value::text("i1"), None));
    let header =
        |name| record.headers.iter().find(|it| &*it.name == name).map(|it| &it.value.value);
    assert_eq!(header("snow.source.operation"), Some(&Value::text("UPSERT")));
    assert_eq!(header("snow.instance"), Some(&Value::text("acme.test")));
    assert_eq!(header("snow.operation"), None);
}

#[tokio::test(start_paused = true)]
async fn cells_follow_the_display_value_and_field_settings() {
    let cases = [
        ("", "caller_id", "u1"),
        ("t.fields=sys_id,sys_updated_on,caller_id.name", "caller_id.name", "Ann"),
        ("t.fields=sys_id,sys_updated_on", "sys_mod_count", "0"),
        ("t.exclude.reference.link=false", "caller_id/value", "u1"),
        ("t.display.value=true", "caller_id", "Ann"),
        ("t.display.value=true", "sys_updated_on", "2026-01-01 00:00:00"),
        ("t.display.value=true", "sys_created_on", "2026-01-01 01:00:00"),
        ("t.display.value=all", "caller_id/display_value", "Ann"),
        ("t.display.value=all; snow.source.schema.mode=strings", "caller_id_display_value", "Ann"),
        ("snow.source.emit.envelope=true", "after/priority", "3"),
        (
            "snow.source.emit.envelope=true; snow.source.schema.mode=strings",
            "source/table",
            "incident",
        ),
    ];
    for (keys, path, expected) in cases {
        assert_eq!(cell(&record(keys).await, path), expected, "{keys}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_schema_grows_with_a_new_column() {
    let world = world();
    world.instance().switches.hidden_columns.insert("incident.state".into());
    let source = Source::run(&world, "snow.source.schema.mode=strings").await;
    world.instance().switches.hidden_columns = ["incident.priority".into()].into();
    world.instance().insert("incident", row([]));
    wait(10_000).await;
    let schemas = Vec::from_iter(source.records().into_iter().filter_map(|it| it.value.schema));
    assert_eq!((schemas[0].version(), schemas[1].version()), (Some(1), Some(2)));
    assert_eq!(schemas[0].fields().unwrap().len() + 1, schemas[1].fields().unwrap().len());
}

#[tokio::test(start_paused = true)]
async fn a_typed_row_fits_or_stops_the_source() {
    let typed =
        record(&format!("{TYPED}=priority:int32; t.fields=sys_id,sys_updated_on,priority")).await;
    assert_eq!(part(&typed.value.value, "priority"), &Value::Int32(3));
    let lenient =
        record(&format!("{TYPED}=caller_id:int32; snow.source.schema.evolution=permissive")).await;
    assert_eq!(
        (part(&lenient.value.value, "caller_id"), cell(&lenient, "priority")),
        (&Value::Null, "3")
    );
    for (keys, why) in [
        ("priority:int32", "is not declared"),
        ("caller_id:int32; snow.source.schema.evolution=backward", "caller_id"),
    ] {
        let error = Source::run(&world(), &format!("{TYPED}={keys}")).await.error().unwrap();
        assert!(error.what.contains(&row_data("i1")) && error.what.contains(why), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn osos_class_name_selects_its_record_shapes() {
    let oso = async |keys: &str| {
        let class = "connector.class=sh.oso.servicenow.source.ServiceNowSourceConnector";
        record(&format!("{class}; t.exclude.reference.link=false; {keys}")).await
    };
    assert_eq!(cell(&oso("t.display.value=true").await, "caller_id"), "Ann");
    let strings = oso("t.display.value=true; snow.source.schema.mode=strings").await;
    assert_eq!(cell(&strings, "caller_id"), "Ann");
    assert!(!format!("{:?}", strings.value.schema).contains("_display_value"));
    let wrapped = oso("snow.source.emit.envelope=true").await;
    let time = crate::source_rig::part(&wrapped.value.value, "ts_ms");
    assert_eq!(Some(time), wrapped.timestamp.map(Value::Int64).as_ref());
}
