use proptest::prelude::*;

use super::SqlType as T;
use super::*;

fn mapped(origin: Origin, declared: &str) -> [String; 2] {
    let column = ColumnType::parse(origin, declared);
    [Engine::Postgres, Engine::MySql].map(|engine| declare(engine, &column, 0))
}

#[test]
fn types_map_to_both_targets() {
    for (origin, declared, expected) in [
        (Origin::Postgres, "character varying(50)", ["character varying(50)", "varchar(50)"]),
        (
            Origin::Postgres,
            "timestamp(3) with time zone",
            ["timestamp(3) with time zone", "datetime(3)"],
        ),
        (Origin::Postgres, "numeric", ["numeric", "decimal(65,30)"]),
        (Origin::Postgres, "numeric(3,-2)", ["numeric(3,-2)", "decimal(5,0)"]),
        (Origin::Postgres, "integer[]", ["integer[]", "longtext"]),
        (Origin::Postgres, "public.mood", ["text", "longtext"]),
        (Origin::MySql, "bigint(20) unsigned", ["numeric(20,0)", "bigint(20) unsigned"]),
        (Origin::MySql, "int unsigned", ["bigint", "int unsigned"]),
        (Origin::MySql, "enum('a)','b')", ["text", "longtext"]),
        (Origin::MySql, "mediumtext", ["text", "longtext"]),
        (Origin::Oracle, "NUMBER(10)", ["bigint", "bigint"]),
        (Origin::Oracle, "NUMBER(*,0)", ["numeric", "decimal(65,30)"]),
        (Origin::Oracle, "VARCHAR2(30 CHAR)", ["varchar(30)", "varchar(30)"]),
        (
            Origin::Oracle,
            "TIMESTAMP(9) WITH TIME ZONE",
            ["timestamp(6) with time zone", "datetime(6)"],
        ),
        (Origin::SqlServer, "nvarchar(max)", ["text", "longtext"]),
        (Origin::SqlServer, "money", ["numeric(19,4)", "decimal(19,4)"]),
    ] {
        assert_eq!(mapped(origin, declared), expected, "{declared}");
    }
}

#[test]
fn a_key_keeps_all_fractional_digits() {
    let column = ColumnType::parse(Origin::SqlServer, "datetime2(7)");
    assert_eq!(
        [0, 1].map(|keys| declare(Engine::Postgres, &column, keys)),
        ["timestamp(6)", "varchar(40)"]
    );
}

#[test]
fn a_union_holds_both_types() {
    assert_eq!(T::Integer(32).union(T::Decimal(Some((6, 2)))), Some(T::Decimal(Some((12, 2)))));
    assert_eq!(T::Text(Some(5)).union(T::Text(None)), Some(T::Text(None)));
    assert_eq!(T::Integer(64).union(T::Integer(16)), Some(T::Integer(64)));
    assert_eq!(T::Integer(64).union(T::Float64), None);
}

fn fitted(text: &str, source: T, target: T, engine: Engine) -> Option<String> {
    let mut text = Text::new(text);
    fit(&mut text, (source, target), engine, false).ok().map(|()| text.into())
}

#[test]
fn a_value_is_never_rounded_or_cut() {
    let any = T::Decimal(None);
    let zoned = T::ZonedTimestamp(9);
    for (text, source, target, expected) in [
        ("1.50", any, T::Decimal(Some((5, 1))), Some("1.50")),
        ("1.55", any, T::Decimal(Some((5, 1))), None),
        ("1e-7", T::Float64, T::Decimal(Some((9, 6))), None),
        ("2.5", any, T::Integer(32), None),
        ("5e-1", any, T::Float32, Some("5e-1")),
        ("00:00:01.789", T::Interval(6), T::Interval(0), None),
        ("16777217", T::Integer(32), T::Float32, None),
        ("9007199254740993", T::Integer(64), T::Float64, None),
        ("äöü", T::Text(None), T::Text(Some(3)), Some("äöü")),
        ("abc  ", T::Text(None), T::Text(Some(3)), None),
        ("10", T::Integer(32), T::Bits(8), Some("00001010")),
        ("01:00:00+03", T::Other, T::Time(6), None),
        ("true", T::Boolean, T::Integer(8), Some("1")),
        ("2024-01-01 00:00:00", T::Timestamp(0), T::Date, Some("2024-01-01 00:00:00")),
        ("2024-01-01 00:00:01", T::Timestamp(0), T::Date, None),
        ("2024-01-01 00:00:01", T::Timestamp(0), T::Time(6), None),
        (
            "2024-01-01 01:00:00.5000000+05:30",
            zoned,
            T::Timestamp(1),
            Some("2023-12-31 19:30:00.5"),
        ),
        ("2024-01-01T01:00:00.1234567Z", zoned, T::Timestamp(6), None),
        ("-838:59:59.00", T::Interval(2), T::Time(0), Some("-838:59:59")),
    ] {
        for engine in [Engine::Postgres, Engine::MySql] {
            assert_eq!(fitted(text, source, target, engine).as_deref(), expected, "{text}");
        }
    }
}

#[test]
fn a_declared_limit_rejects_only_the_values_that_would_change() {
    use Engine::{MySql, Postgres};
    let [name, long_name] = [63, 64].map(|length| "n".repeat(length));
    for (engine, declared, exact, changed) in [
        (Postgres, "name", &*name, &*long_name),
        (Postgres, r#""char""#, "a", "é"),
        (Postgres, "money", "-$1,000.500", "$1,000.005"),
        (Postgres, "numeric(3,-2)", "12300.0", "12340"),
        (Postgres, "numeric(3,-2)", "0", "1"),
        (Postgres, "time(1) with time zone", "01:00:00.50+03", "01:00:00.55+03"),
        (Postgres, "interval year", "2 years", "2 years 1 mon"),
        (Postgres, "interval year to month", "P1Y2M0DT0H0M0S", "P1Y0M0DT0H2M0S"),
        (Postgres, "interval day", "1 mon -3 days 00:00:00", "1 day 02:00:00"),
        (Postgres, "interval day", "2 days", "1.5 days"),
        (Postgres, "interval day to hour", "-25:00:00", "25:01:00"),
        (Postgres, "interval minute", "00:01:00.000", "00:01:00.001"),
        (MySql, "float(7,2) unsigned", "1.23", "1.2345"),
        (MySql, "double(7,0)", "1e3", "15e-1"),
        (MySql, "year(4)", "2024", "24"),
    ] {
        let limit = Limit::of(engine, declared).unwrap();
        let fits = [exact, changed].map(|text| limit.check(&mut text.into(), false).is_ok());
        assert_eq!(fits, [true, false], "{declared}");
    }

    let items = |array| fit_items(array, T::Interval(6), Limit::of(Postgres, "interval day[]"));
    assert_eq!(
        [r#"[0:1]={"1 day",NULL}"#, "{00:00:01}"].map(|it| items(it).is_ok()),
        [true, false]
    );
}

#[test]
fn mysql_rejects_what_it_would_misread() {
    for (text, kind) in [
        ("NaN", T::Float64),
        ("1 OR 1", T::Integer(32)),
        ("0044-03-15 BC", T::Date),
        (r"\x0'", T::Binary(None)),
        ("[0.12345678901234567890123]", T::Json),
    ] {
        assert_eq!(fitted(text, kind, kind, Engine::MySql), None, "{text}");
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(2_000))]

    #[test]
    fn a_declaration_never_contains_foreign_text(
        declared in r"(int|numeric|bit|interval|time|varchar|text|[ (),'`;*/\[\]-]|[0-9]{1,11}|é|drop| unsigned){1,8}",
    ) {
        for origin in [Origin::Postgres, Origin::MySql, Origin::Oracle, Origin::SqlServer] {
            for text in mapped(origin, &declared) {
                let is_foreign = ["drop", "'", "`", ";", "*", "--"].iter().any(|it| text.contains(it));
                prop_assert!(!is_foreign, "{text}");
                prop_assert_eq!(text.matches('(').count(), text.matches(')').count());
            }
        }
    }

    #[test]
    fn a_short_decimal_needs_no_rounding_and_is_in_range(
        text in r"-?[0-9]{0,4}(\.[0-9]{0,4})?(e-?[12])?",
        precision in 1..6_u32,
        scale in 0..4_u32,
    ) {
        if let Ok(number) = text.parse::<f64>() && fit::is_short_decimal(&text, precision, scale) {
            let units = number.abs() * 10_f64.powi(scale as i32);
            prop_assert!((units - units.round()).abs() < 1e-6);
            prop_assert!(units < 10_f64.powi(precision as i32));
        }
    }

    #[test]
    fn no_value_panics(text in r"([0-9]{1,4}|[-+:.eTZ é]| BC|\\x){0,12}") {
        for limit in [Limit::Scale(-2), Limit::Money, Limit::FractionalSeconds(1), Limit::LastField(2)] {
            let _ = limit.check(&mut Text::new(&text), true);
        }
        for target in [T::Integer(8), T::Float32, T::Date, T::Time(0), T::Timestamp(2), T::Binary(None)] {
            if let Some(number) = fitted(&text, T::Unknown, target, Engine::MySql).filter(|_| target.is_numeric()) {
                prop_assert!(number.parse::<f64>().is_ok());
            }
        }
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(256))]

    #[test]
    fn a_value_that_passes_unchanged_needs_no_rule_and_no_check(
        text in r"[-+0-9.eE ]{0,12}|true|NaN|0000-00-00|[^\x00]{0,12}",
        is_described in any::<bool>(),
    ) {
        let kinds = [
            T::Boolean, T::Integer(32), T::Integer(64), T::Decimal(Some((5, 2))), T::Float32,
            T::Float64, T::Date, T::Timestamp(3), T::Text(None), T::Text(Some(2)), T::Binary(None),
            T::Uuid, T::Json, T::Bits(4), T::Other, T::Unknown,
        ];
        let pairs = kinds.into_iter().flat_map(|source| kinds.map(|target| (source, target)));
        for (source, kind) in pairs.filter(|(source, target)| passes_unchanged(*source, *target)) {
            let engine = Engine::Postgres;
            let column = Destination { engine, kind, declared: "", is_nullable: true, is_key: false };
            prop_assert_eq!(convert(&Default::default(), &text, source, column), Ok(None));
            prop_assert_eq!(reads_back(&text, (source, kind), is_described), Ok(()));

            let mut fitted = Text::new(&text);
            prop_assert_eq!(fit(&mut fitted, (source, kind), engine, false), Ok(()));
            prop_assert_eq!(fitted.as_str(), text.as_str());
        }
    }
}
