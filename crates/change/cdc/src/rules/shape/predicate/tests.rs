//! Tests conditions on one value of a column `a`.

use highwater_connector::Dialect::{self, MySql, Oracle, Postgres, SqlServer};
use highwater_connector::TableDescription;
use serde_json::json;

use crate::rules::shape::{DestinationShape, RowCondition, ShapeError, ShapeSpec, TableShape};
use crate::rules::{Lineage, SourceCatalog, SourceColumn};
use crate::schema::described_types::DescribedTypes;

fn bind(dialect: Dialect, declared: &str, condition: &str) -> Result<TableShape, ShapeError> {
    let mut column = SourceColumn::new("a", declared, false);
    column.set_database(dialect);
    let tables = [("s.t".to_owned(), vec![column])].into();
    let catalog = SourceCatalog { tables, ..SourceCatalog::default() };

    let spec = ShapeSpec::parse(&json!({"t": {"where": condition}}).to_string()).unwrap();
    DestinationShape::new(spec, None)?.bind_catalog(&catalog, "s.t").map(Option::unwrap)
}

/// Returns PostgreSQL's result of a condition, where `None` is UNKNOWN.
fn result(declared: &str, condition: &str, value: Option<&str>) -> Option<bool> {
    let [holds, fails] = [condition.to_owned(), format!("not ({condition})")]
        .map(|text| bind(Postgres, declared, &text).unwrap().matches(|_| value).unwrap());
    (holds || fails).then_some(holds)
}

#[test]
fn a_pattern_covers_the_whole_text_with_its_line_breaks() {
    for (condition, value, expected) in [
        ("a like 'a%b'", "a\nb", true),
        ("a like 'a_b'", "a\nb", true),
        ("a like 'a_b'", "a😀b", true),
        ("a like 'ab'", "ab\n", false),
        (r"a like '10\%'", "10%", true),
        (r"a like '10\%'", "100", false),
        (r"a like 'a\\%'", r"a\", true),
        ("a like 'a$%c' escape '$'", "a%c", true),
        (r"a like 'a\%' escape '$'", r"a\b", true),
        ("a like '%ab%abc'", "abababc", true),
        ("a like '%%_'", "", false),
        ("a like 'A%'", "ann", false),
        ("a ilike 'A%'", "ann", true),
        ("upper(a) not like '%N'", "Änn", false),
    ] {
        assert_eq!(result("text", condition, Some(value)), Some(expected), "{condition}");
    }
}

#[test]
fn null_is_unknown_unless_a_test_asks_for_it() {
    for (declared, condition, expected) in [
        ("boolean", "a", None),
        ("boolean", "a is not true", Some(true)),
        ("boolean", "a is false", Some(false)),
        ("boolean", "a is unknown", Some(true)),
        ("boolean", "coalesce(a, true)", Some(true)),
        ("integer", "a not between 1 and 2", None),
        ("integer", "a is distinct from 1", Some(true)),
        ("integer", "a is not distinct from null", Some(true)),
        ("integer", "coalesce(a, 7) % 4 = 3", Some(true)),
        ("text", "a not like '%'", None),
        ("text[]", "a @> '{x}'", None),
    ] {
        assert_eq!(result(declared, condition, None), expected, "{condition}");
    }
}

#[test]
fn remainders_members_and_elements_are_those_of_the_source() {
    for (declared, condition, value, expected) in [
        ("integer", "a % 3 = -1", "-7", Some(true)),
        ("integer", "a % -3 = 1", "7", Some(true)),
        ("bigint", "mod(a, -1) = 0", "-9223372036854775808", Some(true)),
        ("numeric", "a % 10 = 1.5", "100000000000000000000000000000000000000001.50", Some(true)),
        ("json", "a ->> 'k' = '2'", r#" {"k": 1, "k": 2}"#, Some(true)),
        ("jsonb", "a ->> 'k' = '1.50'", r#"{"k": 1.50}"#, Some(true)),
        ("jsonb", "a ->> 'k' = 'null'", r#"{"k": null}"#, None),
        ("jsonb", "a -> 'k' is null", r#"{"k": null}"#, Some(false)),
        ("jsonb", "(a -> 'k' ->> -1)::int > 9", r#"{"k": [1, "10"]}"#, Some(true)),
        ("jsonb", "a #>> '{k,l}' = 'x\"'", r#"{"k": {"l": "x\""}}"#, Some(true)),
        ("text[]", "'x' = any(a)", "{y,NULL}", None),
        ("text[]", "a && array['x', 'NULL']", "{y,NULL}", Some(false)),
        ("text[]", "a[0] = 'x,\"'", r#"[0:1]={"x,\"",y}"#, Some(true)),
        ("integer[]", "a[1] = 1", "{{1,2},{3,4}}", None),
        ("integer[]", "a @> '{1,4}'", "{{1,2},{3,4}}", Some(true)),
        ("character(5)", "lower(a) = 'ann'", "Ann  ", Some(true)),
    ] {
        assert_eq!(result(declared, condition, Some(value)), expected, "{condition}");
    }
}

#[test]
fn json_value_of_an_object_is_null_only_in_mariadb() {
    let spec = json!({"t": {"where": "json_value(a, '$.k') is null"}}).to_string();
    let shape = DestinationShape::new(ShapeSpec::parse(&spec).unwrap(), None).unwrap();

    // `None` is an error. Release 0.5.0 described both servers with `new`.
    for (types, declared, expected) in [
        (DescribedTypes::of_mysql(true), "longtext", Some(true)),
        (DescribedTypes::of_mysql(false), "longtext", Some(false)),
        (DescribedTypes::new(MySql), "longtext", None),
        (DescribedTypes::new(MySql), "json", Some(false)),
    ] {
        let columns = vec![SourceColumn::new("a", declared, false).described];
        let mut table = TableDescription { table: "s.t".into(), columns, ..Default::default() };
        types.store_in(&mut table);
        let shape = shape.bind(&Lineage::default(), &table, &[]).unwrap().unwrap();

        for value in [r#"{"k": {"l": 1}}"#, r#"{"k": []}"#] {
            assert_eq!(shape.matches(|_| Some(value)).ok(), expected, "{declared} {value}");
        }
        assert!(!shape.matches(|_| Some(r#"{"k": 1}"#)).unwrap());
    }
}

#[test]
fn a_row_is_an_error_if_the_source_fails_or_its_locale_decides() {
    for (declared, condition, value) in [
        ("text", "lower(a) = 'izmir'", "İzmir"),
        ("text", "upper(a) = 'STRASSE'", "Straße"),
        ("jsonb", "(a ->> 'k')::int = 1", r#"{"k": "one"}"#),
    ] {
        let shape = bind(Postgres, declared, condition).unwrap();
        assert!(shape.matches(|_| Some(value)).is_err(), "{condition}");
    }
}

#[test]
fn a_test_that_the_source_could_answer_differently_is_rejected_with_a_remedy() {
    for (dialect, declared, condition, remedy, corrected) in [
        (MySql, "varchar(9)", "a like 'a%'", "collation", "a like binary 'a%'"),
        (MySql, "varchar(9)", "lower(a) = 'A'", "in the case", "lower(a) like binary 'a'"),
        (MySql, "char(9)", "lower(a) = 'a'", "BINARY", "lower(a) like binary 'a'"),
        (MySql, "varchar(9)", "a ilike 'a%'", "BINARY", "lower(a) like binary 'a%'"),
        (MySql, "varchar(9)", "a like '1%'", "BINARY", "a like binary '1%'"),
        (MySql, "varchar(9)", "a <=> 'a'", "BINARY", "(a like binary 'a') is true"),
        (MySql, "varchar(9)", "a between 'a' and 'b'", "code points", "a >= 'a' and a <= 'b'"),
        (
            SqlServer,
            "varchar(9)",
            "coalesce(a, '') = ''",
            "BINARY",
            "coalesce(a, '') like binary ''",
        ),
        (Postgres, "jsonb", "a ->> 'k' > 'a'", "collation", "a ->> 'k' like 'b%'"),
        (MySql, "varchar(9)", r"a like '1\\%'", "backslash", r"a like binary '1\%'"),
        (MySql, "date", "coalesce(a, '2026-01-01') = '2026-01-01'", "IS NULL", "a is null"),
        (MySql, "decimal(9,2)", "a = cast(1.5 as decimal)", "cast", "a = 1.5"),
        (
            MySql,
            "bigint",
            "a > cast(10000000000 as decimal)",
            "cast",
            "a > cast(-9999999999 as decimal)",
        ),
        (MySql, "int", "coalesce(a, '0') < '5'", "without quotes", "coalesce(a, 0) < '5'"),
        (
            MySql,
            "longtext",
            "json_value(a, '$.k') = '1'",
            "JSON_UNQUOTE",
            "a ->> '$.k' like binary '1'",
        ),
        (SqlServer, "varchar(9)", "a like '[0-9]%'", "class", "lower(a) like binary N'a%'"),
        (SqlServer, "int", "a", "compare", "a % 2 = 0"),
        (Oracle, "VARCHAR2(9)", r"a like 'a\_%'", "ESCAPE", r"a like 'a\_%' escape '\'"),
        (Oracle, "VARCHAR2(9)", "nvl(a, '') = 'x'", "empty string", "nvl(a, 'x') = 'x'"),
        (Oracle, "CHAR(9)", "a like '%a'", "padded", "a like 'a%'"),
        (Postgres, "text", "a ilike 'ä%'", "locale", "a like 'ä%'"),
        (Postgres, "text", "a = date '2026-01-01'", "cast", "a = '2026-01-01'::text"),
        (Postgres, "integer", "a like '1%'", "only on text", "a between 10 and 19"),
        (Postgres, "double precision", "a % 2 = 0", "integer", "a = '2'::float8"),
        (Postgres, "jsonb", "a -> 'k' = '1'", "->>", "a ->> 'k' = '1'"),
    ] {
        let error = bind(dialect, declared, condition).unwrap_err();
        assert!(error.remedy.contains(remedy), "{condition}: {error}");
        assert!(bind(dialect, declared, corrected).is_ok(), "{corrected}");
    }
}

#[test]
fn the_parser_gives_the_reason_for_sql_that_it_rejects() {
    let chain = format!("a{} = 0", " % 2".repeat(40));
    for (condition, reason) in [
        ("a > now() - interval '1 day'", "current time"),
        ("current_date < a", "current time"),
        ("a > sysdate", "current time"),
        ("a % 0 = 1", "divisor is zero"),
        (r"a like 'x\'", "escape character"),
        ("a = 1.5::int", "change its value"),
        ("a = '2026-01-01 10:00'::date", "change its value"),
        ("a = 'abc'::varchar(2)", "leave it out"),
        ("a ->> 'k'::int = 1", "parentheses"),
        ("a in (select 1)", "subquery"),
        ("a ~ 'x'", "write LIKE"),
        (chain.as_str(), "nested"),
    ] {
        let error = RowCondition::parse(condition).unwrap_err();
        assert!(error.contains(reason), "{condition}: {error}");
    }
}

#[test]
fn a_column_can_have_the_name_of_a_function_or_a_type() {
    let text = "date = 1 and lower = 1 and like in (1) and now is null and mod = 1 and n = 1";
    let condition = RowCondition::parse(text).unwrap();
    assert_eq!(condition.columns(), ["date", "like", "lower", "mod", "n", "now"]);
}
