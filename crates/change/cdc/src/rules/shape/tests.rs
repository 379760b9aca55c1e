//! Tests shapes on table descriptions and records.

use std::sync::Arc;

use highwater_connector::{Column, Dialect, LogRecord, TableDescription, TopicPartition};
use serde_json::{Value, json};

use super::*;
use crate::apply::{EnvelopePatterns, EnvelopeRows};
use crate::decode::{ChangeEvent, Operation};
use crate::generated::Inputs;
use crate::rules::{Lineage, SourceCatalog, SourceColumn};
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
        assert!(quick == result || quick == Err(shape.unreadable_error()), "{quick:?}");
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
fn an_update_that_crosses_a_condition_stays_an_update_for_events() {
    let spec = ShapeSpec::parse(r#"{"t": {"where": "region = 'eu'"}}"#).unwrap();
    let shape = DestinationShape::new(spec, None).unwrap().for_events();
    let mut lineage = Lineage::default();
    lineage.add(Arc::new(people()));
    let shape = shape.bind(&lineage, &people(), &[]).unwrap().unwrap();

    let inside = json!({"id": 1, "region": "eu", "note": "a"});
    let outside = json!({"id": 2, "region": "us", "note": "SECRET"});
    let unlogged = Value::Null;
    for (before, after, expected, transition) in [
        (&outside, &inside, json!(["u", 1, null, inside]), Some("entered")),
        (&inside, &outside, json!(["u", 1, inside, null]), Some("left")),
        (&inside, &inside, json!(["u", 1, inside, inside]), None),
        (&outside, &outside, Value::Null, None),
        (&unlogged, &outside, json!(["u", 2, {"id": 2}, null]), Some("unknown")),
    ] {
        let update = record("u", before, after, "");
        assert_eq!(sent(&shape, &update).unwrap(), expected);

        let LogRecord { key, value, headers, .. } = &update;
        let event = ChangeEvent::decode(0, key.as_deref(), value.as_deref(), headers).unwrap();
        let value = shape.apply(&update, &event).unwrap().and_then(|shaped| shaped.value);
        let envelope = value.map_or(Value::Null, |json| serde_json::from_slice(&json).unwrap());
        assert_eq!(envelope["filter"].as_str(), transition);
    }
}

#[test]
fn a_condition_shows_no_key_of_a_row_without_its_old_values() {
    let [copy, allowed] = [json!({}), json!({"other_keys": "send"})].map(|general| {
        let rules = json!({"t": {"where": "region is null"}, "*": general});
        DestinationShape::new(ShapeSpec::parse(&rules.to_string()).unwrap(), None).unwrap()
    });
    assert_eq!(copy.digest(), allowed.digest());
    let shapes = [copy.clone(), allowed.showing_deleted_keys(), copy.showing_deleted_keys()];

    let inside = json!({"id": 1, "region": null, "note": "a"});
    let outside = json!({"id": 2, "region": "us", "note": "b"});
    let [own_key, other_key] = [1, 2].map(|id| json!({ "id": id }));
    let absent = Value::Null;
    let statement = r#"run in the source database: ALTER TABLE "s"."t" REPLICA IDENTITY FULL"#;
    for (dialect, expected) in [
        (Some(Dialect::Postgres), statement),
        (Some(Dialect::Oracle), OTHER_KEYS_REMEDY),
        (Some(Dialect::SqlServer), OTHER_KEYS_REMEDY),
        (None, OTHER_KEYS_REMEDY),
    ] {
        let mut source = people();
        match dialect {
            Some(dialect) => DescribedTypes::new(dialect).store_in(&mut source),
            None => source.columns.iter_mut().for_each(|column| column.type_id.clear()),
        }
        let [copy, allowed, topic] = shapes
            .each_ref()
            .map(|it| it.bind(&Lineage::default(), &source, &[]).unwrap().unwrap());

        for (op, before, after, fails) in [
            ("u", &absent, &inside, false),
            ("u", &own_key, &inside, false),
            ("u", &outside, &outside, false),
            ("u", &absent, &outside, true),
            ("u", &other_key, &inside, true),
            ("d", &other_key, &absent, true),
        ] {
            let change = record(op, before, after, "");
            assert_eq!(sent(&allowed, &change), Ok(sent(&copy, &change).unwrap()));
            let remedy = sent(&topic, &change).err().map(|error| error.remedy);
            let case = format!("{dialect:?} {op} {before} {after}");
            assert_eq!(remedy.as_deref(), fails.then_some(expected), "{case}");
        }
    }
}

#[test]
fn anything_outside_the_subset_is_rejected() {
    let deep = format!("{}a = 1{}", "(".repeat(33), ")".repeat(33));
    let long = format!("a in (1{})", ",1".repeat(9_000));
    let others =
        "|a b|a = b|a = null|a in ()|f(a) = 1|a = 1; x|a = 1 -- x|a = 'x|a = 1e3|a = 1or b = 1";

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

/// Returns the numbers of errors and of warnings that a plan finds in a condition.
fn planned(condition: &str, columns: Vec<SourceColumn>) -> [usize; 2] {
    let catalog =
        SourceCatalog { tables: [("s.t".to_owned(), columns)].into(), ..SourceCatalog::default() };
    let spec = ShapeSpec::parse(&json!({"t": {"where": condition}}).to_string()).unwrap();
    let findings = DestinationShape::new(spec, None).unwrap().check(&catalog);
    [false, true].map(|is_warning| findings.iter().filter(|it| it.is_warning == is_warning).count())
}

fn catalog_column(dialect: Dialect, name: &str, declared: &str) -> SourceColumn {
    let mut column = SourceColumn::new(name, declared, false);
    column.set_database(dialect);
    column
}

#[test]
fn a_plan_rejects_a_value_that_the_source_would_convert() {
    use Dialect::{MySql, Oracle, Postgres, SqlServer};

    for (dialect, declared, condition, expected) in [
        (MySql, "decimal(30,20)", "a = '0.1'", [1, 0]),
        (MySql, "decimal(30,20)", "a = 0.1", [0, 0]),
        (MySql, "tinyint(1)", "a = true", [0, 0]),
        (MySql, "varchar(9)", r"a = 'x\\y'", [0, 2]),
        (Postgres, "numeric", "a = '0.1'", [0, 0]),
        (Postgres, "time with time zone", "a < '09:30'", [0, 1]),
        (Postgres, "timestamp with time zone", "a < 'infinity'", [0, 0]),
        (SqlServer, "date", "a < '2026-07-13 06:00'", [1, 0]),
        (SqlServer, "date", "a < '2026-07-13'", [0, 0]),
        (SqlServer, "datetime", "a <= '2026-07-13 23:59:59.999'", [1, 0]),
        (SqlServer, "datetime2(3)", "a <= '2026-07-13 23:59:59.999'", [0, 0]),
        (SqlServer, "smalldatetime", "a = '2026-07-13 06:00:20'", [1, 0]),
        (SqlServer, "timestamp", "a > '2026-07-13'", [1, 0]),
        (SqlServer, "float", "a > 0.1", [0, 0]),
        (Oracle, "VARCHAR2(9)", "a = ''", [1, 0]),
        (Oracle, "CLOB", "a = 'x'", [1, 0]),
    ] {
        let found = planned(condition, vec![catalog_column(dialect, "a", declared)]);
        assert_eq!(found, expected, "{declared}: {condition}");
    }

    let mut bit = catalog_column(MySql, "a", "bit(1)");
    bit.described.json_type = "boolean".into();
    assert_eq!(planned("a = 'true'", vec![bit]), [1, 0]);

    let mut domain = catalog_column(Postgres, "a", "public.email");
    domain.base_type = Some("public.citext".into());
    assert_eq!(planned("a = 'x'", vec![domain]), [0, 1]);
}

#[test]
fn a_plan_rejects_a_null_test_that_also_finds_values() {
    for (dialect, declared, condition, errors) in [
        (Dialect::Postgres, "public.address", "a is null", 1),
        (Dialect::Postgres, "public.address", "a is not null", 1),
        (Dialect::MySql, "date", "a is null", 1),
        (Dialect::MySql, "date", "a is not null", 0),
        (Dialect::MySql, "date", "a = '0000-00-00'", 0),
    ] {
        let mut column = catalog_column(dialect, "a", declared);
        column.has_null_like_values = true;
        assert_eq!(planned(condition, vec![column]), [errors, 0], "{declared}: {condition}");
    }
}

#[test]
fn a_tested_name_never_passes_to_a_column_in_another_case() {
    for (dialect, names, condition, errors) in [
        (Dialect::Postgres, ["Id", "ID"], "id is null", 1),
        (Dialect::Postgres, ["Id", "id"], "ID is null", 0),
        (Dialect::Oracle, ["id", "ID"], "ID is null", 1),
        (Dialect::Oracle, ["id", "ID"], r#""ID" is null"#, 0),
    ] {
        let columns = names.map(|name| catalog_column(dialect, name, "integer"));
        assert_eq!(planned(condition, columns.into()), [errors, 0], "{names:?}: {condition}");
    }

    let versions = [
        table(1, &["1 id integer", "2 Region text"]),
        table(2, &["1 id integer", "2 Region text", "3 region text"]),
    ];
    let change = json!(SchemaChange::between(Some(&versions[0]), &versions[1]));
    let ddl = record("ddl", &Value::Null, &Value::Null, &format!(r#","schema_change":{change}"#));
    assert!(sent(&bind(&json!({"where": "region = 'eu'"}), &versions, 1).unwrap(), &ddl).is_err());
}

#[test]
fn a_domain_is_tested_only_if_its_base_type_can_be() {
    for (base, is_tested) in [("text", true), ("jsonb", false), ("interval", false)] {
        let mut version = table(1, &["1 id integer", "2 a public.own"]);
        version.columns[1].type_id = "16400:-1".into();
        let mut types = DescribedTypes::new(Dialect::Postgres);
        types.add_domain("public.own", base.into());
        types.store_in(&mut version);

        assert_eq!(bind(&json!({"where": "a = '1'"}), &[version], 0).is_ok(), is_tested, "{base}");
    }
}

#[test]
fn padding_does_not_change_a_hash_in_a_description_without_its_database() {
    let mut version = table(1, &["1 id integer", "2 a char(40)"]);
    version.columns[1].type_id = "char(40)".into();
    let shape = bind(&json!({"mask": {"a": "hash"}}), &[version], 0).unwrap();
    let mask = shape.columns()[1].mask.as_ref().unwrap();
    assert_eq!(mask.apply(Some("Hi There   ")).as_deref(), Some(HASH));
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
fn the_delete_of_a_failing_parent_serves_only_its_cascade() {
    let mut parent = people();
    parent.identity.cascades.push(highwater_connector::Cascade::default());
    let mut lineage = Lineage::default();
    lineage.add(Arc::new(parent.clone()));
    let rules = json!({"where": "region = 'eu'"});
    let shape = bind(&rules, &[parent], 0).unwrap();
    let spec = ShapeSpec::parse(&json!({ "t": rules }).to_string()).unwrap();
    let shaper = TrailShaper::new(DestinationShape::new(spec, None).unwrap());

    // Without the tested value, the key may be a failing row's, so a reader's table stops.
    for (old, is_withheld, reaches_readers) in [
        (json!({"id": 1, "region": "us"}), true, Ok(false)),
        (json!({"id": 1, "region": "eu"}), false, Ok(true)),
        (json!({"id": 1}), false, Err(ShapeRule::Where)),
    ] {
        let delete = record("d", &old, &Value::Null, "");
        let LogRecord { key, value, headers, .. } = &delete;
        let event = ChangeEvent::decode(0, key.as_deref(), value.as_deref(), headers).unwrap();

        let for_sinks = shape.apply(&delete, &event).unwrap().unwrap();
        assert_eq!(is_cascade_only(&for_sinks), is_withheld, "{old}");
        let for_readers = shaper.apply(&lineage, &delete, &event);
        let is_sent = for_readers.map(|it| it.record.is_some()).map_err(|error| error.rule);
        assert_eq!(is_sent, reaches_readers, "{old}");
    }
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

/// Returns the name under which a begin mark of `s.t` is sent. The table has been `s.u` since position 5.
fn marked_table(rules: &Value, position: &str, version: u32) -> Value {
    let mut renamed = table(2, &["1 id integer"]);
    renamed.table = "s.u".into();
    renamed.from_position = "5".into();
    let mut lineage = Lineage::default();
    lineage.add(Arc::new(table(1, &["1 id integer"])));
    lineage.add(Arc::new(renamed));

    let mut mark = record("snapshot_begin", &Value::Null, &Value::Null, "");
    let hw = json!({"v": 1, "g": "07", "pos": position, "i": 0, "tv": version});
    mark.headers = vec![("hw".into(), hw.to_string().into())];
    let event = ChangeEvent::decode(0, None, mark.value.as_deref(), &mark.headers).unwrap();

    let spec = ShapeSpec::parse(&rules.to_string()).unwrap();
    let shaper = TrailShaper::new(DestinationShape::new(spec, None).unwrap());
    let result = shaper.apply(&lineage, &mark, &event).unwrap();
    let Some(kept) = result.record else { return Value::Null };
    let named = result.table.unwrap().with_target_name(kept);
    let value: Value = serde_json::from_slice(&named.value.unwrap()).unwrap();
    value["source"]["table"].clone()
}

#[test]
fn the_empty_snapshot_of_a_former_name_never_clears_the_renamed_copy() {
    let of_old_name = json!({"t": {"name": "sales"}});
    let of_new_name = json!({"u": {"name": "sales"}});
    let of_both = json!({"t": {"name": "drafts"}, "u": {"name": "sales"}});

    // Some sources give such a mark no version.
    for version in [0, 1] {
        assert_eq!(marked_table(&of_old_name, "6", version), Value::Null);
        assert_eq!(marked_table(&of_new_name, "6", version), "t");
        assert_eq!(marked_table(&of_both, "6", version), "drafts");
    }
    assert_eq!(marked_table(&of_old_name, "4", 1), "sales");
}
