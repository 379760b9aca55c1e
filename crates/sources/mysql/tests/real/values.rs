//! Tests that streamed changes and snapshots deliver the same values as the server, for random and
//! extreme values of every type.

use highwater_testkit::mysql::Server;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use crate::pipeline::Pipeline;

pub(crate) fn random() -> StdRng {
    StdRng::seed_from_u64(highwater_testkit::seed())
}

/// A test case: a column type, an SQL expression that prints a value of that type, and the values
/// to insert. In the expression, `@` stands for the column.
pub(crate) struct Case(pub(crate) String, pub(crate) &'static str, pub(crate) Vec<String>);

fn case(
    sql_type: &str,
    printed: &'static str,
    edges: &str,
    mut value: impl FnMut() -> String,
) -> Case {
    let values = edges
        .split(';')
        .map(str::to_owned)
        .chain((0..highwater_testkit::cases(40)).map(|_| value()));
    Case(sql_type.to_owned(), printed, values.collect())
}

/// Checks that each case's values are the same in streamed inserts, in a second task's snapshot,
/// and in a direct query.
pub(crate) async fn check(server: &Server, cases: &[Case]) {
    let columns: String =
        cases.iter().enumerate().map(|(at, it)| format!(", c{at} {}", it.0)).collect();
    let setup = format!(
        "SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+00:00'; CREATE TABLE t (id INT PRIMARY KEY{columns})"
    );
    let mut streamed = Pipeline::started(server, &setup, &[]).await;
    for id in 0..=cases.iter().map(|it| it.2.len()).max().unwrap() {
        let values: String = cases
            .iter()
            .map(|it| format!(", {}", it.2.get(id).map_or("NULL", String::as_str)))
            .collect();
        streamed.db.run(&format!("INSERT INTO t VALUES ({id}{values})"));
    }
    streamed.sync().await.unwrap();
    let read =
        Pipeline::started(server, "DO 0", &[("database.include.list", &streamed.db.database)])
            .await;
    let [changes, rows] = [&streamed, &read]
        .map(|it| it.events().into_iter().filter(|it| it["after"].is_object()).collect::<Vec<_>>());
    let mut wrong = Vec::new();
    for (at, Case(sql_type, printed, _)) in cases.iter().enumerate() {
        let name = format!("c{at}");
        // A double that is converted to text loses digits.
        let (printed, is_double) = (printed.replace('@', &name), printed.ends_with("1e0"));
        let selected =
            if is_double { printed } else { format!("HEX(CONVERT({printed} USING utf8mb4))") };
        let expected = streamed.db.run(&format!("SELECT {selected} FROM t ORDER BY id"));
        assert_eq!([changes.len(), rows.len()], [expected.len(); 2]);
        for ((change, row), expected) in changes.iter().zip(&rows).zip(expected) {
            let decoded = |it: String| {
                if is_double {
                    it
                } else {
                    String::from_utf8(base16ct::mixed::decode_vec(it).unwrap()).unwrap()
                }
            };
            let expected = Some(expected).filter(|it| it != "NULL").map(decoded);
            let (value, same) = (&change["after"][&name], &row["after"][&name]);
            let is_right = match (value, &expected) {
                (Value::Number(own), Some(it)) if sql_type.starts_with("FLOAT") => {
                    own.as_f64().map(|it| it as f32) == it.parse::<f64>().ok().map(|it| it as f32)
                }
                (Value::Number(own), Some(it)) if sql_type.starts_with("DOUBLE") => {
                    own.as_f64() == it.parse().ok()
                }
                (Value::Number(own), Some(it)) => own.to_string() == *it,
                _ => *value == json!(expected),
            };
            wrong.extend((!is_right || value != same).then(|| {
                format!("{sql_type}: stream {value}, snapshot {same}, server {expected:?}")
            }));
        }
    }
    wrong.dedup_by_key(|it| it.split(':').next().map(str::to_owned));
    assert!(wrong.is_empty(), "HW_SEED={}\n{}", highwater_testkit::seed(), wrong.join("\n"));
}

async fn check_both(cases: &[Case]) {
    for has_names in [true, false] {
        check(Server::shared(has_names), cases).await;
    }
}

fn digits(random: &mut StdRng, most: usize) -> String {
    (0..random.random_range(0..=most))
        .map(|_| *b"0001234567899".choose(random).unwrap() as char)
        .collect()
}

pub(crate) fn finite(random: &mut StdRng) -> f64 {
    let number = f64::from_bits(random.random());
    match random.random_range(0..3) {
        0 if number.is_finite() => number,
        1 => f64::from(random.random_range(-999..999)) * 10_f64.powi(random.random_range(-20..20)),
        _ => random.random::<f64>() * 10_f64.powi(random.random_range(-18..19)),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn numbers() {
    let (random, mut cases) = (&mut random(), Vec::new());
    cases
        .push(case("YEAR", "@ + 0", "0;1901;2155", || random.random_range(1901..2156).to_string()));
    for (bits, printed) in
        [(1, "BIN(@)"), (10, "LPAD(BIN(@), 10, '0')"), (64, "LPAD(BIN(@), 64, '0')")]
    {
        cases.push(case(&format!("BIT({bits})"), printed, "0;1", || {
            (random.random::<u64>() >> (64 - bits)).to_string()
        }));
    }
    for size in ["TINYINT", "SMALLINT", "MEDIUMINT", "INT", "BIGINT"] {
        for sign in ["", "UNSIGNED", "ZEROFILL"] {
            // The server clamps what is out of range.
            let value = || (random.random::<i64>() >> random.random_range(0..64)).to_string();
            cases.push(case(
                &format!("{size} {sign}"),
                "@ + 0",
                "0;-1;-9223372036854775808;18446744073709551615",
                value,
            ));
        }
    }
    for (precision, scale, more) in [
        (65, 30, ""),
        (65, 0, ""),
        (10, 2, "ZEROFILL"),
        (9, 9, ""),
        (1, 0, ""),
        (19, 1, ""),
        (27, 18, ""),
    ] {
        let value = || {
            format!(
                "{}0{}.{}",
                ["", "-"].choose(random).unwrap(),
                digits(random, precision - scale),
                digits(random, scale)
            )
        };
        cases.push(case(
            &format!("DECIMAL({precision},{scale}) {more}"),
            "@ + 0",
            "0;-0.5;1e70;-1e70",
            value,
        ));
    }
    for sql_type in ["FLOAT", "FLOAT(7,3)", "DOUBLE", "DOUBLE(20,4)"] {
        cases.push(case(sql_type, "@ * 1e0", "0;-0e0;0.1;1.1;1e308;5e-324;16777217", || {
            format!("{:e}", finite(random))
        }));
    }
    check_both(&cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dates_and_times() {
    let (random, mut cases) = (&mut random(), Vec::new());
    let date = |it: &mut StdRng| {
        format!(
            "{:04}-{}-{}",
            it.random_range(0..10_000),
            it.random_range(0..13),
            it.random_range(0..32)
        )
    };
    let clock = |it: &mut StdRng, hours| {
        format!(
            "{}:{}:{}.{}0",
            it.random_range(0..hours),
            it.random_range(0..60),
            it.random_range(0..60),
            digits(it, 6)
        )
    };
    cases.push(case("DATE", "@", "'0000-00-00';'2026-02-31';'9999-12-31'", || {
        format!("'{}'", date(random))
    }));
    for precision in 0..=6 {
        let edges = "'-838:59:59';'838:59:59';'-838:59:58.000001';'-00:00:00.5';'-00:00:00.01';'-00:00:01';0";
        let time = || format!("'{}{}'", ["", "-"].choose(random).unwrap(), clock(random, 838));
        cases.push(case(&format!("TIME({precision})"), "@", edges, time));
        let edges = "'0000-00-00 00:00:00';'9999-12-31 23:59:59';'2026-03-08 02:30:00.123456'";
        cases.push(case(&format!("DATETIME({precision})"), "@", edges, || {
            format!("'{} {}'", date(random), clock(random, 24))
        }));
        let instant = || {
            format!("FROM_UNIXTIME({}.{}0)", random.random_range(1..i32::MAX), digits(random, 5))
        };
        let edges = "0;'1970-01-01 00:00:01';'2038-01-19 03:14:07'";
        cases.push(case(
            &format!("TIMESTAMP({precision}) NULL"),
            "CONCAT(@, IF(YEAR(@) = 0, '', '+00'))",
            edges,
            instant,
        ));
    }
    check_both(&cases).await;
}

pub(crate) fn text(random: &mut StdRng, most: usize) -> String {
    let ranges = [
        0..0x80,
        0x80..0x180,
        0x370..0x500,
        0x5D0..0x680,
        0xE00..0xE60,
        0x2010..0x2270,
        0x3000..0x3100,
        0x4E00..0x9FA0,
        0xAC00..0xD7A0,
        0xFF00..0xFFA0,
        0x1F600..0x1F650,
    ];
    let length = random.random_range(0..=most);
    (0..length)
        .filter_map(|_| {
            let range = ranges.choose(random).unwrap().clone();
            char::from_u32(random.random_range(range))
        })
        .collect()
}

pub(crate) fn literal(text: &str) -> String {
    format!("_utf8mb4 X'{}'", base16ct::lower::encode_string(text.as_bytes()))
}

#[tokio::test(flavor = "multi_thread")]
async fn text_in_every_character_set() {
    let random = &mut random();
    let sets = Server::shared(true)
        .session("")
        .run("SELECT character_set_name FROM information_schema.character_sets");
    let mut cases = Vec::new();
    for set in sets.iter().filter(|it| *it != "binary") {
        for sql_type in ["CHAR(20)", "TEXT"] {
            let value = || format!("CONVERT({} USING {set})", literal(&text(random, 20)));
            cases.push(case(
                &format!("{sql_type} CHARACTER SET {set}"),
                "@",
                "'';'ab  ';' '",
                value,
            ));
        }
    }
    check_both(&cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn labels_bytes_and_geometry() {
    const HEX: &str = r"CONCAT('\\x', LOWER(HEX(@)))";
    let (random, mut cases) = (&mut random(), Vec::new());
    for set in ["utf8mb4", "latin1", "utf16"] {
        let labels = r"'a', 'b,c', 'd''q', '', 'é\\n', 'unsigned)'";
        cases.push(case(&format!("ENUM({labels}) CHARACTER SET {set}"), "@", "'bogus'", || {
            random.random_range(1..7).to_string()
        }));
    }
    let labels = |count| (0..count).map(|it| format!("'m{it}'")).collect::<Vec<_>>().join(",");
    cases.push(case(&format!("ENUM({})", labels(300)), "@", "300", || {
        random.random_range(1..300).to_string()
    }));
    cases.push(case(&format!("SET({})", labels(64)), "@", "0;'m63'", || {
        (random.random::<u64>() >> 1).to_string()
    }));
    for sql_type in [
        "BINARY(6)",
        "BINARY(255)",
        "VARBINARY(9)",
        "VARBINARY(300)",
        "TINYBLOB",
        "MEDIUMBLOB",
        "LONGBLOB",
    ] {
        cases.push(case(sql_type, HEX, "'';X'0100';X'2020'", || {
            format!("X'{:016x}'", random.random::<u64>())
        }));
    }
    for sql_type in ["CHAR(255)", "VARCHAR(63)", "VARCHAR(64)", "LONGTEXT"] {
        cases.push(case(sql_type, "@", "REPEAT('😀', 70000)", || literal(&text(random, 99))));
    }
    for sql_type in ["POINT", "GEOMETRY"] {
        cases.push(case(sql_type, HEX, "ST_GeomFromText('POINT(1 2)', 4326)", || {
            format!("POINT({:e}, 0)", finite(random))
        }));
    }
    cases.push(case("VARCHAR(9) CHARACTER SET latin1", "@", "'é'", || "'ü'".to_owned()));
    check_both(&cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn debeziums_forms_mark_a_date_that_they_cannot_hold() {
    let modes = [
        ("topic.routing", "table"),
        ("key.converter", "x"),
        ("value.converter", "x"),
        ("key.converter.schemas.enable", "false"),
        ("value.converter.schemas.enable", "false"),
        ("decimal.handling.mode", "precise"),
        ("time.precision.mode", "adaptive"),
        ("binary.handling.mode", "bytes"),
    ];
    let setup = "SET sql_mode = 'ALLOW_INVALID_DATES'; CREATE TABLE t (id BIGINT UNSIGNED PRIMARY KEY, a DATE, b DATE NOT NULL, c TIME(1), d BIT(20), e POINT)";
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &modes).await;
    pipeline.db.run("INSERT INTO t VALUES (18446744073709551615, '2026-02-31', '0000-00-00', '-25:00:00.5', 1, POINT(1, 2))");
    pipeline.sync().await.unwrap();
    let point = "{x:1.0,y:2.0,wkb:AQEAAAAAAAAAAADwPwAAAAAAAABA,srid:null}";
    assert_eq!(
        pipeline.changes(),
        [format!("c t {{id:18446744073709551615,a:null,b:0,c:-90000500000,d:AQAA,e:{point}}}")]
    );
    let log = pipeline.store.0.lock().unwrap();
    assert_eq!(
        log.records.iter().rfind(|it| it.hw.is_some()).unwrap().states.unavailable,
        ["a", "b"]
    );
}
