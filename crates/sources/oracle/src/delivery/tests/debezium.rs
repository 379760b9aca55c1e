//! Tests of records under Debezium's configuration keys.

use highwater_cdc::encode::JSON_CONVERTER;
use highwater_cdc::schema::{ColumnSchema, LogicalType};
use serde_json::json;

use super::*;
use crate::delivery::{DdlEffect, DdlEvent};
use crate::settings::sample::config;
use crate::settings::{Settings, problems};
use crate::{ColumnLayout, TableName};

type Pairs<'a> = &'a [(&'a str, &'a str)];

fn with(more: Pairs<'_>) -> Output {
    let own = [
        ("topic.routing", "table"),
        ("key.converter", JSON_CONVERTER),
        ("value.converter", JSON_CONVERTER),
    ];
    let config = config(&[&highwater_cdc::debezium::keys::DEFAULTS[..], &own, more].concat());
    Output { debezium: Settings::new(&config).unwrap().debezium, ..per_table() }
}

/// Inserts a literal into the column `NAME`, whose type is `declared`.
fn insert(more: Pairs<'_>, declared: &str, literal: &str) -> Result<SourceRecord, OracleError> {
    insert_with(with(more), declared, literal)
}

fn insert_with(output: Output, declared: &str, literal: &str) -> Result<SourceRecord, OracleError> {
    let mut version = sample::version(&["ID", "NAME"]);
    let mut parts = declared.split(',');
    version.columns[1] = ColumnLayout {
        type_name: parts.next().unwrap().to_owned(),
        precision: parts.next().and_then(|it| it.parse().ok()),
        scale: parts.next().and_then(|it| it.parse().ok()),
        ..version.columns[1].clone()
    };
    let sql = format!(r#"insert into "HR"."EMP"("ID","NAME") values ('1',{literal})"#);
    let changes = committed(vec![change(Verb::Insert, 0x20, &sql, Vec::new())]);
    let (mut records, end) = delivered(output, &sample::layouts(vec![version]), changes, 0);
    end.map(|()| records.remove(0))
}

const DOUBLE: Pairs<'_> = &[("decimal.handling.mode", "double")];
const TEXT: Pairs<'_> = &[
    ("decimal.handling.mode", "string"),
    ("time.precision.mode", "isostring"),
    ("interval.handling.mode", "string"),
];

#[test]
fn each_type_has_debeziums_format() {
    let legacy = [DOUBLE[0], ("legacy.decimal.handling.strategy", "true")];
    let date = "TO_DATE('1970-01-02 00:00:01', 'YYYY-MM-DD HH24:MI:SS')";
    let nanos = "TO_TIMESTAMP('1969-12-31 23:59:59.12345678')";
    let ancient = "TO_DATE('-0001-01-01 00:00:00', 'SYYYY-MM-DD HH24:MI:SS')";
    let older = "TO_TIMESTAMP('-0044-03-15 12:00:00.5')";
    let zoned = "TO_TIMESTAMP_TZ('2024-05-06 07:08:09.5 -02:00')";
    let local = "TO_TIMESTAMP_TZ('2024-05-06 07:08:09')";
    let months = "TO_YMINTERVAL('-01-02')";
    let days = "TO_DSINTERVAL('-01 00:00:01.5')";
    for (modes, declared, literal, kind, expected) in [
        (&[][..], "NUMBER,2,0", "'-99'", "int8", json!(-99)),
        (&[], "NUMBER,7,-2", "'100'", "int32", json!(100)),
        (&[], "NUMBER,10,2", "'1.5'", "Decimal", json!("AJY=")),
        (&[], "NUMBER,10,2", "NULL", "Decimal", json!(null)),
        (&[], "NUMBER,,0", "'1'", "Decimal", json!("AQ==")),
        (&[], "FLOAT,126", "'1.5'", "VariableScaleDecimal", json!({"scale": 1, "value": "Dw=="})),
        (TEXT, "NUMBER,10,2", "'-.5'", "string", json!("-0.50")),
        (DOUBLE, "NUMBER,4,0", "'7'", "double", json!(7.0)),
        (&legacy, "NUMBER,4,0", "'7'", "int16", json!(7)),
        (&[], "DATE", date, "Timestamp", json!(86_401_000)),
        (&[], "DATE", ancient, "Timestamp", json!(-62_167_219_200_000_i64)),
        (TEXT, "DATE", ancient, "IsoTimestamp", json!("0000-01-01T00:00:00Z")),
        (TEXT, "TIMESTAMP(6)", older, "IsoTimestamp", json!("-0043-03-15T12:00:00.5Z")),
        (&[], "TIMESTAMP(9)", nanos, "NanoTimestamp", json!(-876_543_220)),
        (TEXT, "TIMESTAMP(9)", nanos, "IsoTimestamp", json!("1969-12-31T23:59:59.12345678Z")),
        (
            &[],
            "TIMESTAMP(3) WITH TIME ZONE,,3",
            zoned,
            "ZonedTimestamp",
            json!("2024-05-06T07:08:09.500-02:00"),
        ),
        (
            &[],
            "TIMESTAMP(0) WITH LOCAL TIME ZONE,,0",
            local,
            "ZonedTimestamp",
            json!("2024-05-06T07:08:09Z"),
        ),
        (&[], "INTERVAL DAY(2) TO SECOND(6)", days, "MicroDuration", json!(-86_401_500_000_i64)),
        (TEXT, "INTERVAL YEAR(2) TO MONTH", months, "Interval", json!("P-1Y-2M0DT0H0M0S")),
        (&[("binary.handling.mode", "hex")], "RAW", "HEXTORAW('00FF')", "string", json!("00ff")),
    ] {
        let record = value(&insert(modes, declared, literal).unwrap());
        let field = &record["schema"]["fields"][1]["fields"][1];
        let name = field.get("name").unwrap_or(&field["type"]).as_str().unwrap();
        let found = (name.rsplit('.').next().unwrap(), &record["payload"]["after"]["NAME"]);
        assert_eq!(found, (kind, &expected), "{declared}");
    }
}

#[test]
fn each_type_has_osos_format_under_its_class() {
    let iso = [("cdc.temporal.mode", "iso_string")];
    let double = [("cdc.decimal.mode", "double")];
    let date = "TO_DATE('1970-01-02 00:00:01', 'YYYY-MM-DD HH24:MI:SS')";
    let zoned = "TO_TIMESTAMP_TZ('2024-05-06 07:08:09.5 -02:00')";
    let months = "TO_YMINTERVAL('-01-02')";
    let days = "TO_DSINTERVAL('-01 00:00:01.5')";
    for (modes, declared, literal, expected) in [
        (&[][..], "NUMBER,2,0", "'-99'", json!(-99)),
        (&[], "NUMBER,10,2", "'2.5'", json!("APo=")),
        (&[], "NUMBER,,0", "'100'", json!({"scale": 0, "value": "ZA=="})),
        (&[], "DATE", date, json!(86_401_000)),
        (&[], "TIMESTAMP(6)", "TO_TIMESTAMP('1970-01-01 00:00:01.5')", json!(1_500_000)),
        (&[], "TIMESTAMP(6) WITH TIME ZONE", zoned, json!("2024-05-06T07:08:09.5-02:00")),
        (&[], "INTERVAL YEAR(2) TO MONTH", months, json!(-36_817_200_000_000.0)),
        (
            &[],
            "INTERVAL DAY(2) TO SECOND(9)",
            "TO_DSINTERVAL('+00 00:01:00.0000005')",
            json!(60_000_000.5),
        ),
        (&double, "NUMBER,10,2", "'2.5'", json!(2.5)),
        (&[("cdc.decimal.mode", "string")], "NUMBER,2,0", "'7'", json!("7")),
        (&iso, "DATE", date, json!("1970-01-02T00:00:01")),
        (&iso, "INTERVAL YEAR(2) TO MONTH", months, json!("P-1Y-2M")),
        (&iso, "INTERVAL DAY(2) TO SECOND(6)", days, json!("PT-24H-1.5S")),
    ] {
        let config =
            config(&[&[("connector.class", crate::settings::INHERITED_CLASS)], modes].concat());
        let output = Output { debezium: Settings::new(&config).unwrap().debezium, ..per_table() };
        let record = value(&insert_with(output, declared, literal).unwrap());
        let found = &record["after"]["NAME"];
        let is_same_float = expected.is_f64() && found.as_f64() == expected.as_f64();
        assert!(*found == expected || is_same_float, "{declared}: {found}");
    }
}

#[test]
fn unrepresentable_value_error_names_only_the_column() {
    for (modes, declared, literal) in [
        (&[][..], "TIMESTAMP(9)", "TO_TIMESTAMP('9007-01-01 00:00:00')"),
        (&[], "INTERVAL DAY(2) TO SECOND(9)", "TO_DSINTERVAL('+00 00:00:00.90070001')"),
        (&[], "INTERVAL YEAR(9) TO MONTH", "TO_YMINTERVAL('+900700000-00')"),
        (&[], "NUMBER,10,2", "'0.9007'"),
        (DOUBLE, "NUMBER,18,0", "'9007199254740993'"),
    ] {
        let what = insert(modes, declared, literal).expect_err(declared).what;
        assert!(what.contains("column NAME") && !what.contains("9007"), "{what}");
    }
}

#[test]
fn a_chosen_key_replaces_the_primary_key_unless_it_is_masked() {
    let key = |more| insert(more, "VARCHAR2", "'a'").map(|it| json(&it.key));
    assert_eq!(key(&[]).unwrap()["schema"]["fields"][0]["optional"], false);
    let chosen =
        [("message.key.columns", "HR.E.*:NAME"), ("column.mask.with.1.chars", "HR.EMP.NAME")];
    assert_eq!(key(&chosen[..1]).unwrap()["payload"], json!({"NAME": "a"}));
    assert!(key(&chosen).is_err());
}

#[test]
fn a_mask_may_name_the_pdb_and_outranks_truncation() {
    let table = TableName { pdb: Some("P".to_owned()), ..(*sample::table()).clone() };
    let rules = [
        ("column.include.list", "HR.EMP.[ABC]"),
        ("column.mask.with.1.chars", "P.HR.EMP.A,HR.EMP.B"),
        ("column.truncate.to.1.chars", ".*"),
    ];
    let columns = with(&rules).debezium.columns;
    assert_eq!(
        ["A", "B", "C", "D"].map(|it| columns.excludes(&table, it)),
        [true, true, false, true]
    );
    let mut column = ColumnSchema::new("B", LogicalType::Text, true);
    columns.apply(&table, &mut column, None);
    assert!(!column.is_excluded && column.mask.unwrap().hides());
}

#[test]
fn truncate_is_skipped_on_request() {
    for (skipped, count) in [("t", 0), ("none", 1)] {
        let layouts = sample::layouts(vec![sample::version(&["ID"])]);
        let mut out = Vec::new();
        let ddl = DdlEvent {
            is_inferred: false,
            change: None,
            at: sample::at(0x20),
            transaction: KEY,
            time_us: COMMIT_US,
            user: None,
            table: &sample::table(),
            version: 1,
            effect: DdlEffect::Truncated,
            sql: "",
        };
        let mut delivery = Delivery::new(with(&[("skipped.operations", skipped)]), &[]);
        delivery.ddl(&ddl, &layouts, &positions()(1), NOW_MS, &mut out).unwrap();
        assert_eq!(out.iter().filter(|it| it.hw.is_some()).count(), count);
    }
}

#[test]
fn keys_that_are_invalid_or_do_not_fit_a_trail_are_rejected() {
    for (key, value) in [
        ("column.mask.hash.CRC.with.salt.x", "HR.EMP.NAME"),
        ("column.exclude.list", "("),
        ("provide.transaction.metadata", "true"),
        ("snapshot.include.collection.list", "HR.EMP"),
        ("signal.data.collection", "SIGNAL"),
        ("notification.enabled.channels", "mail"),
        ("skipped.operations", "u"),
        ("message.key.columns", "HR.EMP:NAME"),
    ] {
        let found: Vec<_> =
            problems(&config(&[(key, value)])).into_iter().map(|it| it.key).collect();
        assert_eq!(found, [key]);
    }
}

#[test]
fn a_converter_makes_a_boolean_whose_schema_names_the_source_type() {
    let keys = [
        ("converters", "flags"),
        ("flags.type", "io.debezium.connector.oracle.converters.NumberOneToBooleanConverter"),
        ("column.propagate.source.type", "HR.EMP.NAME"),
    ];
    let record = insert(&keys, "NUMBER,1,0", "'1'").unwrap();
    let value: serde_json::Value = serde_json::from_slice(&record.value.unwrap()).unwrap();
    assert_eq!(value["payload"]["after"]["NAME"], true);
    let parameters = &value["schema"]["fields"][1]["fields"][1]["parameters"];
    assert_eq!(parameters["__debezium.source.column.type"], "NUMBER");
}

#[test]
fn an_update_without_a_change_is_skipped_on_request() {
    for (name, count) in [("same", 0), ("other", 1)] {
        let sql = format!(
            r#"update "HR"."EMP" set "NAME" = '{name}' where "ID" = '1' and "NAME" = 'same'"#
        );
        let changes = committed(vec![change(Verb::Update, 0x20, &sql, Vec::new())]);
        let layouts = sample::layouts(vec![sample::version(&["ID", "NAME"])]);
        let output = with(&[("skip.messages.without.change", "true")]);
        let (records, end) = delivered(output, &layouts, changes, 0);
        end.unwrap();
        assert_eq!(records.len(), count, "{name}");
    }
}
