//! Tests shapes on table descriptions and records.

use std::sync::Arc;

use highwater_connector::{Column, Dialect, LogRecord, TableDescription, TopicPartition};
use serde_json::{Value, json};

use super::*;
use crate::apply::internal::{EnvelopePatterns, EnvelopeRows};
use crate::decode::{ChangeEvent, Operation};
use crate::generated::Inputs;
use crate::rules::Lineage;
use crate::schema::described_types::DescribedTypes;
use crate::schema::{LogicalType, ObservedColumns, SchemaChange, SchemaHistory};

/// The key of the first test case in RFC 4231, and the start of its result for `Hi There`.
const KEY: [u8; 20] = [0x0b; 20];
const HASH: &str = "b0344c61d8db38535ca8afceaf0bf12b";

/// Describes a version of `s.t`. Each column is `ID NAME TYPE`, and the first is the key.
fn table(version: u32, columns: &[&str]) -> TableDescription {
    let mut table = TableDescription { table: "s.t".into(), version, ..Default::default() };
    table.identity.id = Some("t".into());
    table.identity.revision = version;
    for (at, column) in columns.iter().enumerate() {
        let parts: Vec<_> = column.splitn(3, ' ').collect();
        table.columns.push(Column {
            id: Some(parts[0].into()),
            name: parts[1].into(),
            source_type: parts[2].into(),
            type_id: "25:-1".into(),
            key: at == 0,
            ..Column::default()
        });
    }
    table
}

fn people() -> TableDescription {
    table(1, &["1 id integer", "2 region text", "3 note text"])
}

fn bind(rules: &Value, versions: &[TableDescription], at: usize) -> Result<TableShape, ShapeError> {
    let mut lineage = Lineage::default();
    versions.iter().for_each(|version| lineage.add(Arc::new(version.clone())));
    let spec = ShapeSpec::parse(&json!({ "t": rules }).to_string()).unwrap();
    let shape = DestinationShape::new(spec, str::from_utf8(&KEY).ok())?;
    shape.bind(&lineage, &versions[at], &[]).map(Option::unwrap)
}

fn record(op: &str, before: &Value, after: &Value, more: &str) -> LogRecord {
    let source = r#"{"schema":"s","table":"t","query":"SECRET"}"#;
    let value =
        format!(r#"{{"before":{before},"after":{after},"source":{source},"op":"{op}"{more}}}"#);
    let id = after.get("id").or(before.get("id"));
    LogRecord {
        from: TopicPartition::new("shop", 0),
        offset: 0,
        timestamp: 0,
        key: id.map(|id| json!({ "id": id }).to_string().into()),
        value: Some(value.into()),
        headers: vec![("hw".into(), r#"{"v":1,"g":"07","pos":"1","i":0,"tv":1}"#.into())],
    }
}

/// Returns the operation, the key and the rows that are sent, or null.
fn sent(shape: &TableShape, record: &LogRecord) -> Result<Value, ShapeError> {
    let LogRecord { key, value, headers, .. } = record;
    let event = ChangeEvent::decode(0, key.as_deref(), value.as_deref(), headers).unwrap();
    let result = shape.apply(record, &event);

    // The path without a parser must give the same record, or none.
    let mut patterns = EnvelopePatterns::default();
    patterns.add(record, &event, || ());
    if let Some((_, rows)) = patterns.find(record, &event.hw) {
        let quick = shape.apply_to_rows(record, event.operation, rows);
        assert!(quick == result || quick == Err(shape.unreadable()), "{quick:?}");
    }

    let Some(shaped) = result? else { return Ok(Value::Null) };
    assert!(!format!("{shaped:?}").contains("SECRET"), "{shaped:?}");

    let [key, value] = [shaped.key, shaped.value]
        .map(|part| part.map_or(Value::Null, |json| serde_json::from_slice(&json).unwrap()));
    Ok(json!([value["op"], key["id"], value["before"], value["after"]]))
}

fn targets(shape: &TableShape) -> Vec<&str> {
    shape.description().columns.iter().map(|column| column.name.as_str()).collect()
}

#[test]
fn anything_outside_the_subset_is_rejected() {
    let deep = format!("{}a = 1{}", "(".repeat(33), ")".repeat(33));
    let long = format!("a in (1{})", ",1".repeat(9_000));
    let others =
        "|a|a = b|a = null|a in ()|f(a) = 1|a = 1; x|a = 1 -- x|a = 'x|a = 1e3|a = 1or b = 1";

    for text in others.split('|').chain([&*deep, &*long]) {
        assert!(RowCondition::parse(text).is_err(), "{text}");
    }
    assert!(RowCondition::parse(&deep[1..deep.len() - 1]).is_ok());
}

#[test]
fn conditions_have_the_logic_and_the_precision_of_sql() {
    let versions = [table(1, &["1 id numeric", "2 empty text"])];
    for (condition, expected) in [
        ("not empty = 'x'", false),
        ("empty not in ('x')", false),
        ("not (empty = 'x' and id < 0)", true),
        ("id > 0 or id < 0 and empty is not null", true),
        ("ID > 9007199254740992", true),
        ("id in (1, 9007199254740993.00)", true),
    ] {
        let shape = bind(&json!({ "where": condition }), &versions, 0).unwrap();
        let result = shape.matches(|name| (name == "id").then_some("9007199254740993"));
        assert_eq!(result, Ok(expected), "{condition}");
    }
}

#[test]
fn no_failing_row_is_sent_apart_from_its_key() {
    let shape = bind(&json!({"where": "region = 'eu'"}), &[people()], 0).unwrap();
    let inside = json!({"id": 1, "region": "eu", "note": "a\"b"});
    let outside = json!({"note": "SECRET", "id": 2, "region": null});
    let partial = json!({"id": 1, "note": "SECRET"});

    for (before, after, expected) in [
        (&inside, &inside, json!(["u", 1, inside, inside])),
        (&outside, &inside, json!(["c", 1, null, inside])),
        (&inside, &outside, json!(["d", 1, inside, null])),
        (&outside, &outside, Value::Null),
        (&Value::Null, &outside, json!(["d", 2, {"id": 2}, null])),
        (&partial, &inside, json!(["u", 1, {"id": 1}, inside])),
    ] {
        assert_eq!(sent(&shape, &record("u", before, after, "")), Ok(expected));
    }
    assert!(sent(&shape, &record("c", &Value::Null, &partial, "")).is_err());
}

#[test]
fn an_unchanged_large_value_comes_from_the_old_row_and_its_placeholder_is_never_hashed() {
    let update = |before: Value| {
        let after = json!({"id": 1, "region": "eu", "note": "__debezium_unavailable_value"});
        let mut update = record("u", &before, &after, "");
        update.headers.push(("hw.states".into(), r#"{"unchanged":["note"]}"#.into()));
        update
    };

    let rules = json!({"where": "region = 'eu'", "mask": {"note": "hash"}});
    let filtered = bind(&rules, &[people()], 0).unwrap();
    let entering = update(json!({"id": 1, "region": "us", "note": "Hi There"}));
    assert_eq!(sent(&filtered, &entering).unwrap()[3]["note"], HASH);
    assert!(sent(&filtered, &update(Value::Null)).is_err());
    assert!(sent(&filtered, &update(json!({"id": 1, "region": null, "note": null}))).is_err());

    let masked = bind(&json!({"mask": {"note": "hash"}}), &[people()], 0).unwrap();
    assert_eq!(sent(&masked, &update(Value::Null)).unwrap()[3], json!({"id": 1, "region": "eu"}));
}

#[test]
fn a_usual_update_needs_no_parser_and_each_of_its_rows_has_its_own_hashes() {
    let rules = json!({"where": "id = 1", "mask": {"region": "hash", "note": "hash"}});
    let shape = bind(&rules, &[people()], 0).unwrap();
    let rows = concat!(
        r#"{"before":{"id":1,"region":"Hi There","note":"a\"b"},"#,
        r#""after":{"id":1,"region":"Hi There","note":"Hi There"}"#
    );
    let mut update = record("u", &Value::Null, &json!({"id": 1}), "");
    update.value = Some(format!(r#"{rows},"source":{{"table":"t"}},"op":"u"}}"#).into());
    assert!(shape.apply_to_rows(&update, Operation::Update, EnvelopeRows(rows)).is_ok());

    let shaped = sent(&shape, &update).unwrap();
    assert_eq!(shaped[3], json!({"id": 1, "region": HASH, "note": HASH}));
    assert!(shaped[2]["region"] == HASH && shaped[2]["note"] != HASH);
}

#[test]
fn a_mask_fits_its_type_or_is_rejected() {
    let hash = json!("hash");
    for (declared, mask, value, expected) in [
        ("character varying(8)", &hash, "Hi There", Some(HASH[..8].to_owned())),
        ("character(33)", &hash, "Hi There  ", Some(format!("{HASH} "))),
        ("bytea", &hash, r"\x4869205468657265", Some(format!(r"\x{HASH}"))),
        ("inet", &hash, "", None),
        ("numeric(4,2)", &json!({"constant": "1.5"}), "7", Some("1.50".into())),
        ("numeric(4,2)", &json!({"constant": "100"}), "", None),
        ("date", &json!({"constant": "2023-02-29"}), "", None),
    ] {
        let versions = [table(1, &["1 id integer", &format!("2 a {declared}")])];
        let shape = bind(&json!({"mask": {"a": mask}}), &versions, 0).ok();
        let masked = shape.and_then(|it| it.columns()[1].mask.as_ref()?.apply(Some(value)));
        assert_eq!(masked, expected, "{declared}");
    }

    let short_key = [table(1, &["1 id character varying(31)"])];
    assert!(bind(&json!({"mask": {"id": "hash"}}), &short_key, 0).is_err());
}

#[test]
fn rules_follow_a_column_under_its_earlier_and_its_later_name() {
    let versions =
        [people(), table(2, &["1 id integer", "2 region text", "3 memo text", "4 x text"])];
    for (name, at) in [("note", 1), ("memo", 0)] {
        let rules = json!({
            "where": format!("{name} is null"),
            "columns": ["id", name],
            "mask": {name: "null"},
            "rename": {name: "text"},
        });
        let shape = bind(&rules, &versions, at).unwrap();
        assert_eq!(targets(&shape), ["id", "text"]);
        assert_eq!(shape.tested_columns(), [&versions[at].columns[2].name]);
        assert!(shape.columns()[2].mask.is_some());
    }
}

#[test]
fn a_tested_column_that_is_dropped_retyped_or_replaced_stops_its_table() {
    let rules = json!({"where": "region = 'eu'"});
    let mut dropped = table(2, &["1 id integer"]);
    dropped.identity.dropped_columns = vec!["2".into(), "3".into()];
    let returned = table(3, &["1 id integer", "4 region text"]);
    assert!(bind(&rules, &[people(), dropped, returned], 1).is_err());
    assert!(bind(&rules, &[people(), table(2, &["1 id integer", "2 region jsonb"])], 1).is_err());

    let swapped = [people(), table(2, &["1 id integer", "2 note text", "3 region text"])];
    let change = json!(SchemaChange::between(Some(&swapped[0]), &swapped[1]));
    let ddl = record("ddl", &Value::Null, &Value::Null, &format!(r#","schema_change":{change}"#));
    assert!(sent(&bind(&rules, &swapped, 1).unwrap(), &ddl).is_err());
    assert!(bind(&json!({"columns": ["id", "region"]}), &swapped, 1).is_err());
}

#[test]
fn neither_a_default_nor_a_generated_column_reveals_a_masked_value() {
    let mut inputs = Inputs::default();
    inputs.add(Some(&"3".to_owned()), &["2".to_owned()]);
    let versions = [TableDescription { notes: inputs.notes(), ..people() }];
    let shape = bind(&json!({"mask": {"region": "hash"}}), &versions, 0).unwrap();
    assert_eq!(targets(&shape), ["id", "region"]);

    let mut ddl = record("ddl", &Value::Null, &Value::Null, r#","ddl":"DEFAULT 'SECRET'""#);
    let defaults = r#"{"before":null,"after":{"region":"SECRET","note":"SECRET"}}"#;
    ddl.headers.push((crate::defaults::HEADER.into(), defaults.into()));
    assert_eq!(sent(&shape, &ddl).unwrap()[0], "ddl");
}

#[test]
fn types_are_stored_with_a_new_version_and_never_begin_one() {
    let old = table(1, &["1 id address"]);
    let resolve = |mut history: SchemaHistory| {
        let mut types = DescribedTypes::new(Dialect::Postgres);
        types.add_domain("address", "character varying(40)".into());
        let TableDescription { columns, identity, .. } = old.clone();
        let seen = ObservedColumns { columns, identity, ..ObservedColumns::default() };
        history.resolve_typed("s.t", seen, Inputs::default(), types, ("9", 0))
    };
    assert!(!resolve(SchemaHistory::new(vec![old.clone()])).fresh);

    let new = resolve(SchemaHistory::default()).description;
    let described = DescribedTypes::of(&new).column(&new.columns[0]);
    assert_eq!((described.logical, described.length), (LogicalType::Text, Some(40)));
}
