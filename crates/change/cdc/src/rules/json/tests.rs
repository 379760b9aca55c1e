//! Tests of conditions, typed values and warnings.

use highwater_connector::{Column, Dialect, Generation, HW_HEADER, Hw, TableDescription};
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::decode::ChangeEvent;
use crate::generated::Inputs;
use crate::rules::comparison::ComparisonKind;
use crate::rules::*;
use crate::schema::described_types::{DescribedType, DescribedTypes};
use crate::schema::{LogicalType, ObservedColumns, SchemaHistory};

/// Returns a table with the key `id` and a column `total` of this type.
pub(super) fn orders(source_type: &str) -> DescribedTable {
    let column = |name: &str, source_type: &str| Column {
        name: name.into(),
        source_type: source_type.into(),
        key: name == "id",
        ..Column::default()
    };
    let columns = vec![column("id", "bigint"), column("total", source_type)];
    let mut lineage = Lineage::default();
    lineage.add(
        TableDescription { table: "public.orders".into(), columns, ..Default::default() }.into(),
    );
    lineage.all().remove(0)
}

fn rule(action: &str, filter: &Value) -> Rules {
    Rules::from_json(&json!([{"action": action, "filter": filter}])).unwrap()
}

/// Returns whether a filter matches a record, or `None` if it cannot decide.
fn decide(filter: &Value, source_type: &str, mut envelope: Value) -> Option<bool> {
    envelope["source"] = json!({"schema": "public", "table": "orders"});
    let hw = Hw {
        generation: Generation::from_bits(1),
        lane: None,
        position: "1".into(),
        index: 0,
        part: 0,
        commit_time_us: None,
        table_version: None,
        xid: None,
        count: None,
        repeats_from_us: None,
    };
    let value = envelope.to_string();
    let headers = [(HW_HEADER.to_owned(), hw.encode().into())];
    let mut change = ChangeEvent::decode(0, None, Some(value.as_bytes()), &headers).unwrap();
    change.states.unchanged.extend(envelope["unchanged"].as_str().map(str::to_owned));
    let aliases = orders(source_type).aliases;
    let shows = |action| rule(action, filter).show(&change, Some(&aliases));
    (shows("include") != shows("exclude")).then(|| shows("include"))
}

#[test]
fn comparisons_are_exact_and_follow_the_column_type() {
    let cases = json!([
        ["bigint", 9_007_199_254_740_993_i64, {"gt": 9_007_199_254_740_992_i64}, true],
        ["numeric", "0.10000000000000000000001", {"gt": 0.1, "lt": "1e0"}, true],
        ["numeric(4,2)", "9.00", {"lt": "10", "in": [1, 9]}, true],
        ["numeric", "NaN", {"gt": "Infinity"}, true],
        ["money", "-$1,234.50", {"eq": -1234.5}, true],
        ["text", "9", {"lt": "10"}, false],
        ["text", "eu", {"notIn": ["us", "eu"]}, false],
        ["character(4)", "eu  ", {"eq": "eu"}, true],
        ["text", null, {"ne": "eu"}, false],
        ["text", null, {"isNull": true}, true],
        ["boolean", true, {"ne": false, "isNull": false}, true],
        ["timestamp with time zone", "2024-02-29 23:00:00+00", {"eq": "2024-03-01T01:00:00+02:00"}, true],
        ["datetime2(7)", "2024-02-29 00:00:00.0000001", {"lte": "2024-02-29"}, false],
        ["date", "2044-03-15 BC", {"gte": "1970-01-01T00:00:00Z"}, false],
        ["time", "-100:00:00", {"lt": "-99:00:00"}, true],
        ["time", "09:30:00", {"eq": "9:30"}, true],
        ["time with time zone", "10:00:00+02", {"lt": "08:00+00"}, true],
        ["datetime", "0000-00-00 00:00:00", {"lt": "1970-01-01 00:00"}, true],
        ["double precision", 0.1, {"eq": "0.10000000000000000001"}, true],
        ["uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", {"eq": "A0EEBC999C0B4EF8BB6D6BB9BD380A11"}, true],
        ["public.citext", "Ann", {"eq": "aNN"}, true],
        ["numeric", "1", {"lt": "inf"}, null],
        ["interval", "10 days", {"lt": "9 days"}, null],
        ["date", "2024-02-29", {"lt": "tomorrow"}, null],
    ]);
    for case in cases.as_array().unwrap() {
        let insert = json!({"op": "c", "after": {"total": case[1]}});
        let filter = json!({"where": {"total": case[2]}});
        let source_type = case[0].as_str().unwrap();
        assert_eq!(decide(&filter, source_type, insert), case[3].as_bool(), "{case}");
        let found = warnings(&rule("include", &filter), &Masks::default(), &[orders(source_type)]);
        assert_eq!(found.len(), usize::from(case[3].is_null()), "{case}");
    }
}

/// Describes a table with one column. Without `types`, it is the description of an earlier release.
fn one_column(source_type: &str, type_id: &str, types: DescribedTypes) -> TableDescription {
    let column =
        Column { source_type: source_type.into(), type_id: type_id.into(), ..Column::default() };
    let mut table = TableDescription { columns: vec![column], ..Default::default() };
    types.store_in(&mut table);
    table
}

fn comparison_of(table: &TableDescription) -> ComparisonKind {
    let column = &table.columns[0];
    ComparisonKind::of(column, &DescribedType::unresolved(table, column))
}

#[test]
fn descriptions_with_and_without_types_are_compared_alike() {
    use ComparisonKind::{
        Bits, CaselessText, Exact, Float, Opaque, PaddedText, Text, Time, Timestamp,
    };
    use Dialect::{MySql, Oracle, Postgres, SqlServer};

    for (dialect, source_type, expected) in [
        (Postgres, "oid", Exact),
        (Postgres, "money", Exact),
        (Postgres, "double precision", Float),
        (Postgres, "bit(3)", Opaque),
        (Postgres, "name", Text),
        (Postgres, "bpchar", PaddedText),
        (Postgres, "public.citext", CaselessText),
        (Postgres, "public.citext[]", Opaque),
        (Postgres, "time(3) with time zone", Time),
        (Postgres, "interval", Opaque),
        (MySql, "bigint(20) unsigned", Exact),
        (MySql, "year(4)", Exact),
        (MySql, "float(7,2) unsigned", Float),
        (MySql, "bit(3)", Bits),
        (MySql, "char(3)", PaddedText),
        (MySql, "longtext", Text),
        (MySql, "time(6)", Time),
        (MySql, "enum('a')", Opaque),
        (SqlServer, "smallmoney", Exact),
        (SqlServer, "nchar(3)", PaddedText),
        (SqlServer, "nvarchar(max)", Text),
        (SqlServer, "ntext", Opaque),
        (SqlServer, "datetimeoffset(7)", Timestamp),
        (SqlServer, "uniqueidentifier", ComparisonKind::Uuid),
        (Oracle, "FLOAT(126)", Exact),
        (Oracle, "NUMBER(9)", Exact),
        (Oracle, "BINARY_FLOAT", Float),
        (Oracle, "VARCHAR2(9 CHAR)", Text),
        (Oracle, "CLOB", Opaque),
        (Oracle, "TIMESTAMP(6) WITH LOCAL TIME ZONE", Timestamp),
    ] {
        let type_id = if dialect == Postgres { "1:-1" } else { source_type };
        for types in [DescribedTypes::default(), DescribedTypes::new(dialect)] {
            let table = one_column(source_type, type_id, types);
            assert_eq!(comparison_of(&table), expected, "{table:?}");
        }
    }
}

#[test]
fn rules_follow_the_stated_type_but_resolve_no_domain() {
    let mut types = DescribedTypes::default();
    types.add("moment", LogicalType::Timestamp { precision: 0 });
    let table = one_column("moment", "moment", types);
    assert_eq!(comparison_of(&table), ComparisonKind::Timestamp);
    let typed = typed_column_value(&table, &table.columns[0], r#""2024-02-29 09:30:00""#);
    assert_eq!(typed.as_deref(), Some(r#""2024-02-29T09:30:00""#));

    let mut types = DescribedTypes::new(Dialect::Postgres);
    types.add_domain("document", "jsonb".into());
    let table = one_column("document", "16400:-1", types);
    assert_eq!(typed_column_value(&table, &table.columns[0], r#""{}""#), None);
}

#[test]
fn updates_are_decided_only_by_values_that_the_record_proves() {
    let large = json!({"where": {"total": {"gt": 5}}});
    let changed = json!({"changedColumns": ["id", "total"]});
    let row = |total: u8| json!({"id": 1, "total": total});
    let toasted = json!({"op": "u", "before": row(1), "after": {"id": 1}, "unchanged": "total"});
    for (record, is_large, is_changed) in [
        (json!({"op": "u", "before": row(1), "after": row(2)}), Some(false), Some(true)),
        (json!({"op": "u", "before": row(9), "after": row(9)}), Some(true), Some(false)),
        (json!({"op": "u", "before": row(9), "after": row(1)}), None, Some(true)),
        (json!({"op": "u", "after": row(1)}), None, None),
        (toasted, Some(false), Some(false)),
        (json!({"op": "d", "before": row(1)}), Some(false), None),
        (json!({"op": "d", "before": {"id": 1}}), None, None),
        (json!({"op": "t"}), None, None),
    ] {
        assert_eq!(decide(&large, "integer", record.clone()), is_large, "{record}");
        assert_eq!(decide(&changed, "integer", record.clone()), is_changed, "{record}");
    }
    let by_key = json!({"where": {"id": {"gt": 5}}});
    assert_eq!(decide(&by_key, "integer", json!({"op": "u", "after": row(1)})), Some(false));
}

#[test]
fn where_and_column_values_read_the_same_values() {
    let row = |total: Value| json!({"id": 1, "total": total});
    let unchanged = |op: &str, before: Value, after: Value| json!({"op": op, "before": before, "after": after, "unchanged": "total"});
    let placeholder = row(json!("?"));
    for (column, record, expected) in [
        ("id", json!({"op": "u", "after": row(json!("a"))}), Some(false)),
        ("total", json!({"op": "u", "after": row(json!("a"))}), None),
        ("total", unchanged("u", row(json!("a")), placeholder.clone()), Some(false)),
        ("total", unchanged("u", row(json!("7")), json!({"id": 1})), Some(true)),
        // Neither a placeholder nor the NULL of an old row that has only its key is a value.
        ("total", unchanged("u", placeholder.clone(), placeholder.clone()), None),
        ("total", unchanged("u", row(Value::Null), placeholder.clone()), None),
        ("total", unchanged("d", placeholder.clone(), Value::Null), None),
    ] {
        for filter in
            [json!({"where": {column: {"eq": "7"}}}), json!({"columnValues": {column: ["7"]}})]
        {
            assert_eq!(decide(&filter, "text", record.clone()), expected, "{filter} {record}");
        }
    }
}

#[test]
fn the_serialized_rules_have_only_what_was_written() {
    let written = concat!(
        r#"[{"name":"n","action":"exclude","filter":{"objectNames":["s.t"],"#,
        r#""operationTypes":["DML"],"columnValues":{"a":[1.50,null,"NaN",{"b":1}]},"#,
        r#""where":{"b":{"ne":"NaN","lte":"2024-02-29","notIn":[2,true],"isNull":false}},"#,
        r#""changedColumns":["c"]}}]"#,
    );
    let parse = || Rules::from_json(&written.parse().unwrap()).unwrap();
    assert_eq!(serde_json::to_string(&parse()).unwrap(), written);
    assert_eq!(parse(), parse());
}

#[test]
fn an_invalid_condition_is_rejected_with_its_path() {
    for tests in json!([{}, 1, {"like": "a"}, {"gt": 1, "ne": null}, {"in": []}, {"isNull": 1}])
        .as_array()
        .unwrap()
    {
        let rules = json!([{"action": "include", "filter": {"where": {"a": tests}}}]);
        assert!(Rules::from_json(&rules).unwrap_err().starts_with("rules[0].filter.where.a"));
    }
}

#[test]
fn rules_on_unlogged_or_masked_values_cause_warnings() {
    let tables = [orders("text")];
    let partial = [OldValues { table: "public.orders".into(), sql: Some("ALTER".into()) }];
    let count = |filter: Value| rule("include", &filter).undecidable(&tables, &partial).len();
    assert_eq!(count(json!({"columnValues": {"total": ["a"]}})), 1);
    assert_eq!(count(json!({"changedColumns": ["total"]})), 1);
    assert_eq!(count(json!({"columnValues": {"id": [1]}})), 0);
    assert_eq!(count(json!({"where": {"id": {"gt": 1}}})), 0);
    assert_eq!(count(json!({"where": {"total": {"eq": 1}}, "operationTypes": ["INSERT"]})), 0);
    let masks = Masks::from_json(&json!([{"column": "total"}])).unwrap();
    let found = warnings(&rule("include", &json!({"changedColumns": ["total"]})), &masks, &tables);
    assert_eq!(found[0].code, Warning::REVEALS_VALUE);
}

/// Returns a MySQL catalog in which only `s.orders` has the column `total`.
fn catalog(source_type: &str) -> SourceCatalog {
    let id = SourceColumn::new("id", "int", true);
    let orders = vec![id.clone(), SourceColumn::new("total", source_type, false)];
    let tables = [("s.orders".to_owned(), orders), ("s.notes".to_owned(), vec![id])].into();
    SourceCatalog { tables, ..SourceCatalog::default() }
}

#[test]
fn a_test_that_can_differ_is_a_mistake_unless_it_only_tells_close_values_apart() {
    // Each case ends with the numbers of warnings and of mistakes.
    let cases = json!([
        ["tinyint(1)", {"total": {"eq": true}}, 0, 0],
        ["tinyint(1)", {"totl": {"eq": true}}, 1, 1],
        ["enum('a','it''s')", {"total": {"in": ["a", "it's"]}}, 0, 0],
        ["enum('a','b')", {"total": {"eq": "A"}}, 1, 1],
        ["varchar(9)", {"total": {"eq": "a"}}, 1, 0],
        ["varchar(9)", {"total": {"eq": "a", "lt": "b"}}, 1, 1],
        ["float", {"total": {"gt": 0.25}}, 0, 0],
        ["float", {"total": {"gt": 0.1}}, 1, 0],
        ["date", {"total": {"gt": "2023-02-29"}}, 1, 1],
        ["json", {"total": {"isNull": true}}, 0, 0],
    ]);
    for case in cases.as_array().unwrap() {
        let rules = rule("include", &json!({"where": case[1]}));
        let found = review(&rules, case[0].as_str().unwrap());
        assert!(
            case[2] == found.warnings.len() && case[3] == found.mistakes.len(),
            "{case} {found:?}"
        );
    }
}

#[test]
fn a_listed_value_matches_in_any_notation_or_is_a_mistake() {
    // Each case has a row's value, another notation of it, and a value that the type does not have.
    let uuid = "a0eebc99-9c0b-1ef8-bb6d-0bb9bd380a11";
    for (source_type, value, equal, wrong) in [
        ("decimal(9,2)", "1.50", "1.5", "1,5"),
        ("datetime", "2024-02-29 10:30:00", "2024-02-29T10:30", "today"),
        ("time", "09:30:00", "09:30", "noon"),
        ("uuid", uuid, &uuid.to_uppercase(), "a0"),
        ("enum('a','b')", "a", "a", "A"),
        ("bit(4)", "0101", "0101", "5"),
    ] {
        let filter = |listed| json!({"columnValues": {"total": [listed]}});
        let insert = json!({"op": "c", "after": {"total": value}});
        assert_eq!(decide(&filter(equal), source_type, insert), Some(true), "{source_type}");
        let mistakes = [equal, wrong]
            .map(|it| review(&rule("include", &filter(it)), source_type).mistakes.len());
        assert_eq!(mistakes, [0, 1], "{source_type}");
    }
}

fn review(rules: &Rules, source_type: &str) -> Review {
    let catalog = catalog(source_type);
    Review::of(rules, &Masks::default(), &catalog.described(), &catalog)
}

#[test]
fn a_stored_mistake_blocks_no_edit_of_another_rule() {
    let rules = |columns: &[&str]| {
        let rule = |name: &&str| json!({"action": "include", "filter": {"changedColumns": [name]}});
        Rules::from_json(&columns.iter().map(rule).collect()).unwrap()
    };
    let rejection = |added| review(&rules(&[added, "gone"]), "int").rejection(&rules(&["gone"]));
    assert_eq!(rejection("total"), None);
    assert!(rejection("totl").is_some_and(|what| !what.contains("gone")));
}

#[test]
fn a_name_in_two_forms_warns_only_if_neither_matches() {
    let tables = [orders("text")];
    for (name, count) in [(tables[0].description.table.as_str(), 0), ("other.orders", 2)] {
        let forms = [name.to_owned(), format!("*.{name}")];
        let rules = json!([{"action": "include", "filter": {"objectNames": forms}}]);
        let masks = forms.iter().map(|table| json!({"table": table, "column": "total"})).collect();

        assert_eq!(Rules::from_json(&rules).unwrap().unmatched(&tables).len(), count);
        assert_eq!(Masks::from_json(&masks).unwrap().unmatched(&tables).len(), count);
    }
}

#[test]
fn a_generated_key_warns_until_a_mask_names_it() {
    let mut table = orders("text");
    table.aliases.columns.insert("id".into(), ["id".into(), "total".into()].into());
    let tables = [table];
    for (columns, count) in [(&["total"][..], 1), (&["total", "id"], 0), (&["other"], 0)] {
        let masks = columns.iter().map(|column| json!({"column": column})).collect();
        assert_eq!(Masks::from_json(&masks).unwrap().generated_keys(&tables).len(), count);
    }
}

#[test]
fn a_test_warns_of_the_tables_that_are_read_and_lack_its_column() {
    let tables = catalog("int").described();
    let mut filter = json!({"where": {"total": {"gt": 1}}});
    let rules = rule("include", &filter);
    assert!(rules.passing_tables(&tables, &["shop"])[0].what.contains(": s.notes;"));
    assert_eq!(rules.passing_tables(&tables, &["shop.s.orders"]), []);
    assert_eq!(rules.passing_tables(&tables, &["shop.s.orders", "rerouted"]).len(), 1);
    filter["objectNames"] = json!(["s.orders"]);
    assert_eq!(rule("include", &filter).passing_tables(&tables, &["shop"]), []);
}

#[test]
fn a_mask_hides_generated_copies_whole_also_in_versions_that_lack_the_inputs() {
    let names = ["card", "head", "echo", "other"].map(str::to_owned);
    let column = |name: String| Column { id: Some(name.clone()), name, ..Column::default() };
    let mut seen =
        ObservedColumns { columns: names.clone().map(column).into(), ..Default::default() };
    seen.identity.id = Some("t".to_owned());
    let mut inputs = Inputs::default();
    inputs.add(names.get(1), &names[..1]);
    inputs.add(names.get(2), &names[1..2]);
    let mut history = SchemaHistory::default();
    let mut lineage = Lineage::default();
    lineage.add(history.resolve("s.t", seen.clone(), ("1", 0)).description);
    // The last three steps read the log again.
    for (position, version) in [("3", 2), ("2", 1), ("3", 2), ("4", 2)] {
        let types = crate::schema::described_types::DescribedTypes::default();
        let found =
            history.resolve_typed("s.t", seen.clone(), inputs.clone(), types, (position, 0));
        assert_eq!((found.description.version, found.change), (version, None), "{position}");
    }

    lineage.add(history.by_id("t").unwrap());
    let masks = Masks::from_json(&json!([{"column": "card", "keepLast": 1}])).unwrap();
    for DescribedTable { aliases, .. } in lineage.all() {
        let shown =
            |name: &String| Some(masks.find(Some("s.t"), Some(&aliases), name)?.apply("1234"));
        assert_eq!(json!(names.each_ref().map(shown)), json!(["****4", "****", "****", null]));
    }
}

#[test]
fn typed_values_keep_every_digit() {
    let deep = "[".repeat(65) + &"]".repeat(65);
    for (source_type, text, expected) in [
        ("json", "{\"a\":\n1.000000000000000000010}", Some(r#"{"a": 1.000000000000000000010}"#)),
        ("json", r#"1,"pos":2"#, None),
        ("jsonb", &deep, None),
        ("bigint[]", "{{9007199254740993},{NULL}}", Some("[[9007199254740993],[null]]")),
        ("numeric(4,2)[]", "{1.50}", Some(r#"["1.50"]"#)),
        ("real[]", "{NaN,1e+30}", Some(r#"["NaN",1e+30]"#)),
        ("text[]", r#"{"NULL","a,\"}",b}"#, Some(r#"["NULL","a,\"}","b"]"#)),
        ("boolean[]", "{t,f}", Some("[true,false]")),
        ("integer[]", "[0:1]={7,8}", None),
        (
            "timestamp(3) with time zone[]",
            r#"{"2024-02-29 13:14:15+00"}"#,
            Some(r#"["2024-02-29T13:14:15Z"]"#),
        ),
        (
            "datetimeoffset",
            "2024-02-29 13:14:15.1234567+05:30",
            Some(r#""2024-02-29T13:14:15.1234567+05:30""#),
        ),
        ("time with time zone", "13:14:15-03", Some(r#""13:14:15-03:00""#)),
        ("DATE", "2024-02-29 09:30:00", Some(r#""2024-02-29T09:30:00""#)),
        ("date", "2024-02-29", None),
        ("timestamp", "0044-03-15 12:00:00 BC", None),
        ("datetime", "0000-00-00 00:00:00", None),
    ] {
        assert_eq!(typed_value(source_type, &json!(text).to_string()).as_deref(), expected);
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(512))]

    #[test]
    fn decimals_are_ordered_like_integers(left in -1_200..1_200_i64, right in -120..120_i64, power in 0..3_u32) {
        let sign = if left < 0 { "-" } else { "" };
        let value = format!("{sign}{}.{:02}", left.abs() / 100, left.abs() % 100);
        let operand = json!(format!("{right}e-{power}"));
        let expected = left.cmp(&(right * 10_i64.pow(2 - power)));
        prop_assert_eq!(ComparisonKind::Exact.order(&value, &operand), Some(expected));
    }

    #[test]
    fn a_converted_array_is_always_json(text in r#"\{([{}",\\1é]|NULL){0,6}\}"#) {
        for source_type in ["text[]", "integer[]", "json[]", "date[]"] {
            let converted = typed_value(source_type, &json!(text).to_string());
            prop_assert!(converted.is_none_or(|json| json.parse::<Value>().is_ok()));
        }
    }
}
