//! Tests of migrating from Confluent's connectors: translating their configuration, and comparing
//! the topic with the table afterwards.

use highwater_connector::{PropertyOutcome, SinkConnector as _, SourceConnector as _, Translation};
use highwater_servicenow::ServiceNowSink;
use highwater_servicenow::confluent::translate;
use highwater_servicenow::cutover::Check;
use highwater_servicenow_sim::row;
use serde_json::{Value, json};

use crate::source_rig::Source;
use crate::world::{World, wait};

fn translated(mut old: Value, last_poll: Option<&str>) -> Translation {
    for (key, value) in
        [("url", "https://acme.test"), ("user", "connect"), ("password", "open-sesame")]
    {
        old[format!("servicenow.{key}")] = value.into();
    }
    let mut new = translate(&serde_json::from_value(old).unwrap(), last_poll, 300).unwrap();
    new.config.retain(|key, _| key != "connector.class" && key != "name");
    new
}

#[tokio::test(start_paused = true)]
async fn a_translated_source_begins_a_margin_before_the_last_poll() {
    let old = json!({
        "connector.class": "io.confluent.connect.servicenow.ServiceNowSourceConnector",
        "servicenow.table": "incident", "kafka.topic": "tickets", "servicenow.since": "2020-01-01",
        "poll.interval.s": "20", "confluent.license": "x",
    });
    let (new, world) = (translated(old, Some("2026-01-01T00:00:00Z")), World::new(1));
    let told: Vec<_> = new.report.iter().map(|line| (&*line.key, line.fate)).collect();
    assert_eq!(told, [("confluent.license", PropertyOutcome::Dropped)]);
    world.fill(1_000, 1, "open");
    let mut source = Source::new(&world, "");
    source.properties = new.config;
    source.start(1);
    wait(10_000).await;
    assert_eq!(source.records().len(), 300 - 60 + 1);
}

#[test]
fn cloud_source_tables_become_aliases_and_queries_need_manual_work() {
    let old = json!({
        "connector.class": "ServiceNowSourceV2", "tables.num": "2", "auth.type": "BASIC",
        "table1.name": "incident", "table1.topic": "a", "table1.display.value": "ALL",
        "table2.name": "problem", "table2.topic": "b", "table2.pagination.query": "active=true^${offset}",
    });
    let (new, mut source) = (translated(old, None), Source::new(&World::new(1), ""));
    assert_eq!(
        (&*new.config["snow.tables"], &*new.with(PropertyOutcome::Manual).next().unwrap().key),
        ("t1,t2", "table2.pagination.query")
    );
    source.properties = new.config;
    assert_eq!(source.connector.problems(&source.config()), []);
}

#[test]
fn a_translated_sink_behaves_as_the_old_one() {
    let new = translated(
        json!({"connector.class": "ServiceNowSink", "name": "out", "servicenow.table": "incident"}),
        None,
    );
    let sink = ServiceNowSink::new(World::new(1).instances);
    let config = sink.config().parse(&new.config, &[]).unwrap();
    assert_eq!(sink.problems(&config), []);
    let keys = ["snow.sink.update.method", "snow.sink.sys.id.key.field", "reporter.error.topic"];
    assert_eq!(keys.map(|key| config.text(key)), ["PUT", "sysId", "out-error"]);
}

#[tokio::test(start_paused = true)]
async fn check_reports_missing_stale_extra_and_duplicate_rows() {
    let world = World::new(1);
    for (id, state) in [("same", "1"), ("missing", "1"), ("stale", "1"), ("stale", "2")] {
        world.instance().write("incident", id, row([("state", state)]), 0);
    }
    wait(100_000).await;
    world.instance().write("incident", "recent", row([]), 0);
    wait(10_000).await;
    let mut check =
        Check::new(Source::new(&world, "").config(), None, "2020-01-01 00:00:00").unwrap();
    let row =
        |id| json!({"sys_id": id, "sys_updated_on": "2026-01-01 00:00:00", "sys_mod_count": "0"});
    let of_avro = json!({"sys_id": {"string": "same"}, "sys_updated_on": {"long": 1_767_225_600_000_i64}, "sys_mod_count": {"string": "0"}});
    for value in
        [of_avro, json!({"payload": row("same")}), json!({"after": row("stale")}), row("gone")]
    {
        check.take(&value.to_string()).unwrap();
    }
    assert!(check.take("{}").is_err());
    let report = check.compare(&world.instances, 60, drop).await.unwrap();
    let found = json!([report.rows, report.missing, report.stale, report.extra, report.duplicates]);
    assert_eq!(found, json!([3, ["missing"], ["stale"], ["gone"], 1]));
}
