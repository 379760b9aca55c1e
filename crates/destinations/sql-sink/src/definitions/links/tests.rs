use highwater_connector::Dialect;

use super::alignment::is_allowed;
use super::*;
use crate::definitions::changes::CreatedObjects;
use crate::definitions::model::{DefinedColumn, DefinedTable, IndexOrConstraint};
use crate::definitions::wanted::TableTranslator;
use crate::shared::settings::WriteMode;
use crate::shared::types::Engine::{self, MySql, Postgres};

fn catalog(
    engine: Engine,
    foreign: Option<Dialect>,
    tables: Vec<DefinedTable>,
) -> DefinitionCatalog {
    DefinitionCatalog {
        engine,
        foreign,
        is_mariadb: false,
        default_schema: "s".to_owned(),
        tables,
        prerequisites: Vec::new(),
        collations: Vec::new(),
        unread: Vec::new(),
        has_unread_constraints: false,
    }
}

/// Returns Oracle tables of one column, which refer to each other in a cycle. The first has a
/// primary key, and a `+` marks an identity.
fn cycle(types: &[&str]) -> DefinitionCatalog {
    let name = |at: usize| TableName {
        schema: Some("s".to_owned()),
        table: format!("t{}", at % types.len()),
    };
    let table = |(at, declared): (usize, &&str)| DefinedTable {
        name: name(at),
        columns: vec![DefinedColumn {
            name: "c".to_owned(),
            declared: declared.replace('+', ""),
            identity: declared.matches('+').collect(),
            ..DefinedColumn::default()
        }],
        key: if at == 0 { vec!["c".to_owned()] } else { Vec::new() },
        objects: vec![IndexOrConstraint {
            kind: ObjectKind::ForeignKey,
            columns: vec!["c".to_owned()],
            parent: name(at + 1),
            parent_columns: vec!["c".to_owned()],
            ..IndexOrConstraint::default()
        }],
        ..DefinedTable::default()
    };
    catalog(Postgres, Some(Dialect::Oracle), types.iter().enumerate().map(table).collect())
}

/// Returns the types of the copies of a cycle, whose tables all have the stored `record`.
fn aligned(engine: Engine, types: &[&str], record: &CreatedObjects) -> String {
    let source = cycle(types);
    let target = catalog(engine, None, Vec::new());
    let names = source.tables.iter().map(|it| (it.name.clone(), it.name.clone())).collect();
    let records = source.tables.iter().map(|it| (it.name.clone(), record)).collect();
    let translator = TableTranslator {
        source: &source,
        target: &target,
        names: &names,
        relocation: Default::default(),
        is_full: true,
        write_mode: WriteMode::Mirror,
        has_column_rules: false,
        selection: Default::default(),
        zero_dates: Default::default(),
        links: KeyLinks::new(&source),
        shared_names: Default::default(),
    };
    let pass = |tables: &[DefinedTable]| {
        let mut choices = translator.type_choices(tables).into_iter().flatten();
        let choice = choices.find(|it| is_allowed(&target, &records, it)).unwrap_or_default();
        tables.iter().map(|table| table.retyped(&choice)).collect::<Vec<_>>()
    };

    let created: Vec<_> =
        source.tables.iter().map(|it| translator.predicted(it, &it.name)).collect();
    let tables = pass(&created);
    assert_eq!(pass(&tables), tables, "a second pass changes nothing");
    tables.iter().map(|it| it.columns[0].declared.as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn connected_columns_get_compatible_types() {
    let record = CreatedObjects { may_retype: true, ..CreatedObjects::default() };
    for (engine, types, expected) in [
        (Postgres, &["NUMBER(10)", "NUMBER(4)", "NUMBER"][..], "numeric numeric numeric"),
        (Postgres, &["NUMBER(10)", "NUMBER(4)"], "bigint smallint"),
        (Postgres, &["TIMESTAMP(9)", "TIMESTAMP(9)"], "varchar(40) varchar(40)"),
        (MySql, &["NUMBER(4)", "NUMBER(9)", "NUMBER(10)"], "bigint bigint bigint"),
        (MySql, &["NUMBER(10)", "NUMBER(8,2)"], "decimal(21,2) decimal(21,2)"),
        (MySql, &["NUMBER", "NUMBER(38)"], "decimal(65,27) decimal(65,27)"),
        (MySql, &["NUMBER+", "NUMBER(4)", "NUMBER(38)"], "bigint bigint bigint"),
        (
            MySql,
            &["VARCHAR2(9)", "VARCHAR2(300)", "VARCHAR2(4000)"],
            "varchar(9) varchar(300) varchar(768)",
        ),
        (MySql, &["DATE", "TIMESTAMP(3)"], "datetime(3) datetime(3)"),
    ] {
        assert_eq!(aligned(engine, types, &record), expected, "{types:?}");
    }
}

#[test]
fn a_table_of_an_earlier_release_gets_only_wider_integers() {
    let record = serde_json::from_str(r#"{"objects":{},"defaults":{},"generated":{}}"#).unwrap();
    assert_eq!(aligned(Postgres, &["NUMBER(10)", "NUMBER"], &record), "bigint numeric");
    assert_eq!(aligned(MySql, &["NUMBER+"], &record), "decimal(65,30)");
    assert_eq!(aligned(MySql, &["NUMBER(10)", "NUMBER(4)"], &record), "bigint bigint");
}
