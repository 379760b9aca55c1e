//! Tests of the decisions and conversions of a direct copy.

use std::sync::Arc;

use highwater_cdc::direct;

use super::cells::Chunk;
use super::load::LoadFailure;
use super::plan::{Transfer, is_plain_copy, needs_one_session};
use crate::error::{Cause, bad_record, code, retry};
use crate::shared::record::Shape;
use crate::shared::settings::Settings;
use crate::shared::sql::{Binding, Column, Coupling, Marker, Reordering, Table};
use crate::shared::types::ColumnType;
use crate::write::status::Counts;

const POSTGRES: &str = "postgres://u@h/d";
const MYSQL: &str = "mysql://u@h/d";

fn settings(url: &str, others: &[(&str, &str)]) -> Arc<Settings> {
    let values = others.iter().copied().chain([("connection.url", url)]);
    let values = values.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let config = crate::shared::settings::keys::highwater().parse(&values, &[]).unwrap();
    Arc::new(Settings::new(&config, false).unwrap())
}

/// Returns a table with the integer key `id`, and the column `n` of this type.
fn table(settings: &Settings, declared: &str) -> Table {
    let column = |name: &str, declared: &str| Column {
        name: name.to_owned(),
        kind: ColumnType::parse(settings.engine().into(), declared).kind,
        declared: declared.to_owned(),
        detail: String::new(),
        is_nullable: true,
        is_generated: false,
        is_identity: false,
        can_widen: true,
        has_default: false,
        number: 0,
    };
    Table {
        name: Shape::for_test("t").table.clone(),
        columns: vec![column("id", "integer"), column("n", declared)],
        keys: vec![vec!["id".to_owned()]],
        unique_count: 1,
        is_linked: false,
        primary_key: None,
        is_inherited: false,
        marker: Marker::default(),
        reordering: Reordering::default(),
    }
}

fn bind(settings: &Settings, table: Table) -> Arc<Binding> {
    let kind = table.columns[1].kind;
    let shape = Shape::for_test("t").modified(|shape| shape.columns[1].column_type = kind.into());
    Arc::new(Binding::new(settings.engine(), &shape, &Arc::new(table)).unwrap())
}

/// Chooses the transfer of two integer columns, which the source can send as `COPY` data.
fn choose(settings: &Arc<Settings>, binding: &Arc<Binding>) -> Result<Transfer, String> {
    let names = ["id", "n"].map(str::to_owned);
    let columns = names.clone().map(|name| direct::Column {
        name,
        declared: "integer".to_owned(),
        is_portable: true,
    });
    Transfer::choose(settings, binding, "t", &columns.each_ref(), &names)
}

/// Returns the text that the target receives for a batch of cells.
fn convert(
    settings: &Arc<Settings>,
    declared: &str,
    names: &[&str],
    batch: &str,
) -> Result<(Vec<String>, Counts), String> {
    let binding = bind(settings, table(settings, declared));
    let names: Vec<_> = names.iter().map(|name| (*name).to_owned()).collect();
    let Transfer::Cells(converter) = Transfer::choose(settings, &binding, "t", &[], &names)? else {
        panic!("the source offers only cells");
    };

    let (chunk, counts) = converter.convert(batch.as_bytes())?;
    let texts = match chunk {
        Chunk::Copy { copy, data, .. } => {
            vec![copy.sql.clone(), String::from_utf8(data.to_vec()).unwrap()]
        }
        Chunk::Inserts(statements) => statements.into_iter().map(|it| it.sql).collect(),
    };
    Ok((texts, counts))
}

#[test]
fn only_unchanged_values_between_postgres_servers_stay_unparsed() {
    for (url, declared, expected) in [
        (POSTGRES, "integer", Some(true)),
        (POSTGRES, "bigint", Some(false)),
        (POSTGRES, "real", None),
        (MYSQL, "integer", None),
    ] {
        let settings = settings(url, &[]);
        let is_binary = match choose(&settings, &bind(&settings, table(&settings, declared))) {
            Ok(Transfer::CopyData { is_binary, .. }) => Some(is_binary),
            Ok(Transfer::Cells(_)) => None,
            Err(reason) => panic!("{reason}"),
        };
        assert_eq!(is_binary, expected, "{url} {declared}");
    }
}

#[test]
fn cells_need_a_unique_index_on_their_key() {
    let settings = settings(MYSQL, &[]);
    let table = Table { keys: Vec::new(), unique_count: 0, ..table(&settings, "integer") };
    assert!(choose(&settings, &bind(&settings, table)).is_err());
}

#[test]
fn sessions_that_could_wait_for_each_other_are_not_used() {
    let settings = settings(MYSQL, &[]);
    for (coupling, unique_count, expected) in
        [(Coupling::None, 1, false), (Coupling::None, 2, true), (Coupling::Checks, 1, true)]
    {
        let reordering = Reordering { coupling, ..Reordering::default() };
        let table = Table { reordering, unique_count, ..table(&settings, "integer") };
        let binding = bind(&settings, table);
        let transfer = choose(&settings, &binding).unwrap();
        assert_eq!(needs_one_session(&binding, &transfer), expected, "{coupling:?} {unique_count}");
    }
}

#[test]
fn a_sink_that_does_not_mirror_its_tables_declines() {
    assert!(is_plain_copy(&settings(MYSQL, &[])));
    for setting in
        [("write.mode", "history"), ("insert.mode", "insert"), ("snapshot.delete.enabled", "false")]
    {
        assert!(!is_plain_copy(&settings(MYSQL, &[setting])), "{setting:?}");
    }
}

#[test]
fn cells_are_matched_by_name_and_escaped_for_each_engine() {
    let batch = "\"it's\\t\\\\\"\t1\t\nnull\t2\t\n";
    let written = |url| convert(&settings(url, &[]), "text", &["n", "id"], batch).unwrap().0;

    assert_eq!(
        written(POSTGRES),
        [r#"COPY "t" ("id", "n") FROM STDIN"#, "1\tit's\\t\\\\\n2\t\\N\n"]
    );
    assert_eq!(written(MYSQL), ["INSERT INTO `t` (`id`, `n`) VALUES (1,'it''s\t\\'),(2,NULL)"]);
}

#[test]
fn a_column_without_cells_is_not_listed_and_an_unknown_cell_is_declined() {
    let settings = settings(MYSQL, &[]);
    let (written, _) = convert(&settings, "text", &["id"], "1\t\n").unwrap();
    assert_eq!(written, ["INSERT INTO `t` (`id`) VALUES (1)"]);
    assert!(convert(&settings, "text", &["id", "other"], "1\t2\t\n").is_err());
}

#[test]
fn a_large_row_has_its_own_statement() {
    let batch = format!("1\t\"a\"\t\n2\t\"{}\"\t\n3\t\"c\"\t\n", "b".repeat(300_000));
    let (written, _) = convert(&settings(MYSQL, &[]), "longtext", &["id", "n"], &batch).unwrap();
    assert_eq!(written.len(), 3);
}

#[test]
fn a_value_is_converted_only_under_its_rule_and_is_never_quoted() {
    let batch = "1\t\"0000-00-00\"\t\n2\t\"2024-02-29\"\t\n";
    let reason = convert(&settings(POSTGRES, &[]), "date", &["id", "n"], batch).unwrap_err();
    assert_eq!(reason, "a value does not fit column n");

    let settings = settings(POSTGRES, &[("convert.zero.dates", "null")]);
    let (written, counts) = convert(&settings, "date", &["id", "n"], batch).unwrap();
    assert_eq!(written[1], "1\t\\N\n2\t2024-02-29\n");
    assert_eq!(counts.rows, 2);
    assert_eq!(counts.conversions.facts().next(), Some(("converted_zero_dates", 1)));
}

#[test]
fn only_a_lost_connection_or_checkpoint_stops_the_writer() {
    for (error, is_rejection) in [
        (bad_record("secret").caused_by(Cause::Unique), true),
        (bad_record("secret"), true),
        (retry(code::INTERRUPTED, "secret"), true),
        (retry(code::CONNECTION, "gone"), false),
        (retry(code::FENCED, "taken"), false),
    ] {
        let is_safe = matches!(LoadFailure::from(error), LoadFailure::Rejected(reason) if !reason.contains("secret"));
        assert_eq!(is_safe, is_rejection);
    }
}
