use serde_json::json;

use super::*;
use crate::TableName;
use crate::settings::{Settings, definition};

fn debezium() -> Value {
    json!({
        "name": "shop", "connector.class": "io.debezium.connector.oracle.OracleConnector",
        "database.hostname": "db", "database.user": "c##dbz", "database.password": "hush",
        "database.dbname": "ORCLCDB", "database.pdb.name": "HRPDB", "topic.prefix": "shop",
        "log.mining.strategy": "hybrid", "schema.history.internal.kafka.topic": "history",
    })
}

fn confluent() -> Value {
    json!({
        "name": "shop", "connector.class": "io.confluent.connect.oracle.cdc.OracleCdcSourceConnector",
        "oracle.server": "db", "oracle.sid": "ORCL", "oracle.username": "u", "oracle.password": "hush",
        "table.inclusion.regex": "ORCL[.]HR[.](EMP|D{1,2}EPT)|ORCL[.]ORCL[.]T", "confluent.license": "x",
    })
}

fn tried(mut old: Value, more: Value, offsets: Option<Value>) -> Result<Translation, String> {
    old.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    translate(
        &serde_json::from_value(old).unwrap(),
        &TranslationOptions { offsets, accepts_forms: true },
    )
}

fn translated(old: Value, more: Value) -> Translation {
    tried(old, more, None).unwrap()
}

/// Returns the settings that the new connector reads from a translation.
fn settings(new: &Translation) -> Settings {
    let mut own = new.config.clone();
    own.retain(|key, _| key != "name" && key != "connector.class");
    Settings::new(&definition().parse(&own, &[]).unwrap()).unwrap()
}

fn captured<const N: usize>(new: &Translation, names: [&str; N]) -> [bool; N] {
    let filter = settings(new).tables.tables;
    names.map(|name| {
        let mut parts = name.rsplit('.').map(str::to_owned);
        let table = parts.next().unwrap();
        let owner = parts.next().unwrap();
        filter.captures(&TableName { pdb: parts.next(), owner, table })
    })
}

fn keys(new: &Translation, fate: PropertyOutcome) -> Vec<&str> {
    new.with(fate).map(|line| &*line.key).collect()
}

#[test]
fn each_property_is_reported_once_and_the_result_is_valid() {
    for old in [debezium(), confluent()] {
        let new = translated(old.clone(), json!({}));
        for key in old.as_object().unwrap().keys() {
            assert_eq!(new.report.iter().filter(|line| line.key == *key).count(), 1, "{key}");
        }
        assert_eq!(keys(&new, PropertyOutcome::Manual), [""; 0]);
        assert_eq!(settings(&new).database.password, "hush");
        assert!(new.report.iter().all(|line| !line.note.contains("hush")));
    }
}

#[test]
fn rules_set_only_defined_keys_with_valid_values() {
    let definition = definition();
    let key = |name: &str| definition.keys().iter().find(|key| key.name == name).expect(name);
    for (_, rule) in [debezium::DEBEZIUM.rules, confluent::CONFLUENT.rules].into_iter().flatten() {
        match rule {
            Rule::Renamed(name) => assert!(!key(name).has_placeholder()),
            Rule::Chosen(name, values) => {
                values.iter().for_each(|(_, new)| key(name).key_type.check(new).unwrap());
            }
            _ => {}
        }
    }
}

#[test]
fn debezium_patterns_capture_the_same_tables() {
    let lists = json!({
        "table.include.list": r"^HR.*$|^A\.B$,SALES\.[^X]{1,3}", "table.exclude.list": r"HR\.TMP",
        "schema.exclude.list": "^HR2$",
    });
    let new = translated(debezium(), lists);
    assert_eq!(captured(&new, ["HRPDB.HR.EMP", "HRPDB.A.B", "HRPDB.SALES.ABC"]), [true; 3]);
    assert_eq!(
        captured(&new, ["HRPDB.X.Y", "HRPDB.HR.TMP", "HRPDB.HR2.T", "HRPDB.SALES.X"]),
        [false; 4]
    );
    let new =
        translated(debezium(), json!({ "database.pdb.name": "", "schema.include.list": "HR" }));
    assert_eq!(captured(&new, ["HR.EMP", "HR2.EMP"]), [true, false]);
}

#[test]
fn confluents_patterns_lose_the_sid_and_its_topics_keep_their_names() {
    let new = translated(confluent(), json!({}));
    assert_eq!(captured(&new, ["HR.EMP", "HR.DEPT", "ORCL.T", "HR.T"]), [true, true, true, false]);
    let topics = (&*new.config["cdc.topic.prefix"], &*new.config["cdc.topic.template"]);
    assert_eq!(topics, ("ORCL", "${prefix}.${schema}.${table}"));
    assert!(!settings(&new).records.has_tombstones);
    let odd = json!({ "table.inclusion.regex": r".*\.HR\..*", "table.topic.name.template": "${tableName}" });
    let new = translated(confluent(), odd);
    assert_eq!(
        keys(&new, PropertyOutcome::Manual),
        ["table.inclusion.regex", "table.topic.name.template"]
    );
}

#[test]
fn untranslatable_properties_are_reported_as_manual() {
    for (key, value) in [
        ("column.mask.with.4.chars", "HR.EMP.PIN"),
        ("database.connection.adapter", "xstream"),
        ("database.url", "jdbc:oracle:thin:scott/tiger@db:1521/X"),
        ("message.key.columns", "HR.(.*):ID"),
        ("never.heard.of", "false"),
        ("skipped.operations", "d"),
        ("snapshot.mode", "always"),
        ("transforms", "unwrap"),
    ] {
        let new = translated(debezium(), json!({ key: value }));
        assert_eq!(keys(&new, PropertyOutcome::Manual), [key]);
        assert!(new.config.values().all(|it| it != value), "{key}");
    }
}

#[test]
fn record_format_change_must_be_accepted() {
    let new =
        translate(&serde_json::from_value(confluent()).unwrap(), &TranslationOptions::default())
            .unwrap();
    assert_eq!(keys(&new, PropertyOutcome::Manual), ["connector.class"]);
    assert!(!translated(debezium(), json!({})).config.contains_key(DEBEZIUM_DEFAULTS));
}

#[test]
fn debeziums_formats_are_carried_over() {
    let kept = [
        ("decimal.handling.mode", "double"),
        ("value.converter", "io.confluent.connect.avro.AvroConverter"),
        ("value.converter.schema.registry.url", "http://registry"),
        ("transforms", "unwrap"),
        ("column.mask.with.4.chars", "HR.EMP.PIN"),
        ("message.key.columns", "HR.(.*):ID"),
        ("skipped.operations", "d,t"),
        ("column.mask.hash.MD5.with.salt.x", "HR.EMP.NAME"),
        ("provide.transaction.metadata", "true"),
        ("signal.data.collection", "HR.SIGNALS"),
        ("notification.enabled.channels", "log"),
        ("heartbeat.action.query", "SELECT 1 FROM DUAL"),
        ("snapshot.select.statement.overrides", "HR.EMP"),
        ("snapshot.select.statement.overrides.HR.EMP", "SELECT * FROM HR.EMP WHERE ID > 1"),
    ];
    let mut old: Properties = serde_json::from_value(debezium()).unwrap();
    old.extend(kept.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let new = translate(&old, &TranslationOptions::default()).unwrap();
    assert_eq!((keys(&new, PropertyOutcome::Manual), refused(&new)), (vec![], vec![]));
    for (key, value) in kept.into_iter().chain([(DEBEZIUM_DEFAULTS, "true")]) {
        assert_eq!(new.config[key], value);
    }

    let users = "log.mining.username.include.list";
    old.extend([(users, "A"), ("time.precision.mode", "x")].map(|(a, b)| (a.into(), b.into())));
    let new = translate(&old, &TranslationOptions::default()).unwrap();
    assert_eq!(keys(&new, PropertyOutcome::Manual), [users]);
    assert_eq!(refused(&new)[0].key, "time.precision.mode");
}

fn start(old: Value, offsets: Value) -> Result<String, String> {
    let new = tried(old, json!({}), Some(offsets))?;
    assert_eq!(new.config["cdc.snapshot.mode"], "none");
    Ok(new.config["cdc.start.scn"].clone())
}

#[test]
fn debezium_takeover_starts_before_all_undelivered_changes() {
    let at = |offset| {
        let other = json!({ "partition": { "server": "other" }, "offset": { "scn": "1" } });
        let own = json!({ "partition": { "server": "shop" }, "offset": offset });
        start(debezium(), json!({ "offsets": [other, own] }))
    };
    assert_eq!(at(json!({ "scn": "500", "commit_scn": "900:1:0a001b00" })).unwrap(), "500");
    assert_eq!(at(json!({ "scn": 500, "snapshot_pending_tx": "0a:450,0b:470" })).unwrap(), "450");
    assert_eq!(
        at(json!({ "scn": "5", "snapshot": true, "snapshot_completed": true })).unwrap(),
        "5"
    );
    for refused in [
        json!({ "scn": "500", "snapshot": "INITIAL", "snapshot_completed": false }),
        json!({ "scn": "500", "snapshot": true }),
        json!({ "scn": "500", "snapshot_pending_tx": "0a" }),
        json!({ "lcr_position": "00ff" }),
        json!({ "scn": "0" }),
    ] {
        assert!(at(refused.clone()).is_err(), "{refused}");
    }
}

#[test]
fn confluent_is_taken_over_at_the_lowest_of_its_offsets() {
    let redo = json!({ "partition": { "sidPdb": "ORCL" }, "offset": { "scn": "700" } });
    let table = json!({ "partition": { "table": "EMP" }, "offset": { "scn": "650" } });
    assert_eq!(start(confluent(), json!([redo, table])).unwrap(), "650");
    assert!(start(confluent(), json!([table])).is_err());
    assert!(start(confluent(), json!({ "offsets": [] })).is_err());
}
