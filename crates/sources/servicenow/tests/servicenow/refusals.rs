//! Tests that the source stops with a specific error in cases where the instance would silently
//! return wrong or incomplete results.

use highwater_connector::SourceConnector as _;
use highwater_servicenow_sim::{literal, row};
use serde_json::{Value, json};

use crate::source_rig::Source;
use crate::world::{World, wait};

async fn stops(switches: Value, keys: &str, expected: &str) {
    // Test with rows from the start, and with a table that gets its first row later.
    for is_empty_at_first in [false, true] {
        let world = World::new(1);
        world.fill(if is_empty_at_first { 0 } else { 30 }, 10, "open");
        world.instance().switches = serde_json::from_value(switches.clone()).unwrap();
        let source = Source::run(&world, keys).await;
        world.instance().insert("incident", row([]));
        wait(700_000).await;
        let error = source.error().unwrap_or_else(|| panic!("{switches} {keys}")).to_string();
        assert!(
            error.contains(expected) && error.contains("(alias t)"),
            "{switches} {keys}: {error}"
        );
        assert!(source.records().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn query_term_dropped_by_the_instance_is_detected() {
    stops(json!({}), "t.query=actve=true", "conditions on actve are ignored").await;
    stops(
        json!({}),
        "t.query=state=1^NQcaller_id.nme=x; snow.source.startup.probe=false",
        "caller_id.nme",
    )
    .await;
    stops(
        json!({"invalid_query_returns_no_rows": true}),
        "t.query=actve=true",
        "actve is not recognized",
    )
    .await;
    for column in ["priority", "sys_id", "sys_updated_on"] {
        let switches =
            json!({"drops_denied_terms": true, "unranged_columns": [format!("incident.{column}")]});
        stops(switches, "t.query=priority<3", "SNOW_QUERY_IGNORED").await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_time_zone_is_measured() {
    stops(json!({"literals_in_zone": true, "zone_minutes": 330}), "", "UTC+5.5").await;
    let world = World::new(1);
    world.fill(3, 1, "open");
    world.instance().switches.zone_minutes = -480;
    assert_eq!(Source::run(&world, "").await.records().len(), 3, "a zone for display does no harm");
    world.instance().switches.literals_in_zone = true;
    assert!(Source::run(&world, "").await.error().unwrap().what.contains("UTC-8"));
}

#[tokio::test(start_paused = true)]
async fn a_zone_that_leaves_utc_is_found_before_the_offset_passes_the_gap() {
    let world = World::new(1);
    world.fill(1, 1, "open");
    let source = Source::run(&world, "").await;
    world.instance().switches.literals_in_zone = true;
    world.instance().switches.zone_minutes = -60;
    for _ in 0..65 {
        world.instance().insert("incident", row([]));
        wait(60_000).await;
    }
    assert!(source.error().is_some());
    assert_eq!(source.records().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn hidden_columns_are_detected() {
    stops(json!({"hidden_columns": ["incident.sys_updated_on"]}), "", "column sys_updated_on")
        .await;
    stops(
        json!({"hidden_columns": ["incident.state"]}),
        "t.fields=sys_id,sys_updated_on,state",
        "column state",
    )
    .await;
    let world = World::new(1);
    world.fill(1, 1, "open");
    let source = Source::new(&world, "");
    assert_eq!(source.connector.examine(&source.config(), None).await.unwrap(), []);
    world.instance().switches.hidden_columns.insert("incident.state".into());
    let findings = source.connector.examine(&source.config(), None).await.unwrap();
    assert_eq!(findings[0].what, "rows of incident are returned without state");
}

#[tokio::test(start_paused = true)]
async fn a_table_that_cannot_be_read_is_named() {
    stops(json!({"forbidden_tables": ["incident"]}), "", "HTTP 403").await;
    stops(json!({}), "t.name=incidnet", "Invalid table incidnet").await;
    stops(json!({}), "snow.auth.password=wrong", "SNOW_LOGIN_REFUSED").await;
}

#[tokio::test(start_paused = true)]
async fn a_bad_row_stops_the_source_unless_it_is_to_be_skipped() {
    let world = World::new(1);
    world.fill(10, 1, "open");
    let odd = format!("{}.5", literal(world.instance().now_ms() / 1000 - 65));
    world.instance().insert("incident", row([("sys_updated_on", &*odd)]));
    assert_eq!(Source::run(&world, "").await.error().unwrap().code, "SNOW_BAD_ROW");
    let source = Source::run(&world, "snow.source.bad.row.behavior=skip; t.batch.size=3").await;
    assert_eq!(source.records().len(), 10);
    assert!(source.warnings().contains("SNOW_BAD_ROW"));
}

#[tokio::test(start_paused = true)]
async fn instance_clock_set_back_is_reported() {
    let world = World::new(1);
    world.fill(1, 1, "open");
    let source = Source::run(&world, "").await;
    world.instance().set_clock(1_700_000_000_000);
    wait(20_000).await;
    assert_eq!(source.error().unwrap().code, "SNOW_CLOCK_BEHIND");
}

#[test]
fn inconsistent_configuration_is_rejected_with_its_key() {
    let cases = [
        ("snow.url=https://me:secret@acme.test", "snow.url"),
        ("snow.auth.type=oauth2", "snow.oauth.client.id"),
        ("snow.tables=t,t", "snow.tables"),
        ("snow.tables=t,u", "snow.table.u.name"),
        ("snow.table.u.query=a=1", "snow.table.u.query"),
        ("t.base.query=a=1", "snow.table.t.base.query"),
        (
            "snow.tables=t,u; snow.table.u.name=incident; snow.table.u.topic=incident",
            "snow.table.u.topic",
        ),
        ("t.deletes=true; t.sys.id.field=inc_sys_id", "snow.table.t.deletes"),
        ("snow.tls.keystore.type=JKS; snow.tls.keystore.path=a.jks", "snow.tls.keystore.type"),
        ("snow.auth.type=api_key", "snow.auth.api.key"),
        ("t.fields=number", "snow.table.t.fields"),
        ("t.query=a=1^ORDERBYa", "snow.table.t.query"),
        ("t.start.timestamp=2026-02-30 00:00:00", "snow.table.t.start.timestamp"),
        (
            "snow.source.schema.mode=typed; snow.source.typed.fields=a:integer",
            "snow.source.typed.fields",
        ),
    ];
    for (keys, at_fault) in cases {
        let source = Source::new(&World::new(1), keys);
        assert_eq!(source.connector.problems(&source.config())[0].key, at_fault);
    }
}

#[tokio::test(start_paused = true)]
async fn start_time_in_the_future_is_rejected() {
    stops(json!({}), "t.start.timestamp=2026-01-01 02:00:00", "specify the time in UTC").await;
}

#[tokio::test(start_paused = true)]
async fn witness_is_found_after_hidden_rows() {
    let world = World::new(1);
    world.fill(100, 1, "secret");
    world.instance().write("incident", "z", row([]), 0);
    world.instance().switches.invalid_query_returns_no_rows = true;
    assert_eq!(
        Source::run(&world, "t.query=actve=true").await.error().unwrap().code,
        "SNOW_QUERY_IGNORED"
    );
}
