//! Tests the steps for a table that a migration has changed before its first record.

use super::{ENGINES, Model};
use crate::error::Result;
use crate::shared::evolve::{
    EvolutionPlanner, EvolutionStep, FirstDescription, PreparedColumn, PreparedTable, TableMapping,
};
use crate::shared::sql::Column;

const PREPARED: &str = "*7.1 id integer, 7.2 a date, 7.3 b date, 7.4 c integer";

/// Returns an empty copy of [`PREPARED`] with the user's column `own`.
fn prepared_copy(engine: &str) -> Model {
    let mut model = Model::new(engine, "follow", PREPARED);
    model.next_number += 1;

    let own = Column {
        name: "own".to_owned(),
        detail: "user".to_owned(),
        number: model.next_number,
        ..model.table.columns[1].clone()
    };
    model.table.columns.push(own);
    model.renumber();
    model
}

fn record(oid: Option<u32>) -> PreparedTable {
    let columns = [("id", "integer"), ("a", "date"), ("b", "date"), ("c", "integer")];
    let column = |(number, (name, declared)): (i16, (&str, &str))| PreparedColumn {
        name: name.to_owned(),
        declared: declared.to_owned(),
        number: oid.and(Some(number)),
    };

    let columns = (1..).zip(columns).map(column).collect();
    PreparedTable { oid, columns, key: vec!["id".to_owned()] }
}

impl Model {
    /// Applies a first description. Returns `None` if the copy needs no link.
    fn first_record(
        &mut self,
        oid: Option<u32>,
        columns: &str,
        dropped: &[&str],
    ) -> Option<Result<Vec<EvolutionStep>>> {
        let engine = self.settings.engine();
        let dropped: Vec<_> = dropped.iter().map(|id| (*id).to_owned()).collect();
        let shape = self.shape(columns, &dropped);
        let table = &self.table;

        let prepared = &record(oid);
        let earlier =
            FirstDescription { engine, prepared, shape: &shape, table }.earlier_shape()?;

        let mut mapping = TableMapping::new("t", &earlier);
        mapping.locate(engine, &earlier, table);
        let planner = EvolutionPlanner {
            settings: &self.settings,
            collation: "",
            shape: &earlier,
            identity: shape.identity.as_ref().unwrap(),
            table,
            is_ddl: false,
        };
        planner.match_columns(&mut mapping);

        self.mapping = TableMapping { drops_inherited: true, ..mapping };
        Some(self.run(&shape, || false))
    }
}

#[test]
fn numbers_prove_renames_swaps_and_drops() {
    for (columns, dropped, expected) in [
        ("*7.1 k integer, 7.2 a date, 7.3 b date, 7.4 c integer", "", "a=7.2 b=7.3 c=7.4 k=7.1"),
        ("*7.1 id integer, 7.2 b date, 7.3 a date, 7.4 c integer", "", "a=7.3 b=7.2 c=7.4 id=7.1"),
        ("*7.1 id integer, 7.3 a date, 7.4 c integer", "7.2", "a=7.3 c=7.4 id=7.1"),
        ("*7.1 id integer, 7.2 a date, 7.3 b date, 7.5 c date", "7.4", "a=7.2 b=7.3 c=7.5 id=7.1"),
    ] {
        let mut model = prepared_copy("postgres");
        model.first_record(Some(7), columns, &[dropped]).unwrap().unwrap();

        assert_eq!(model.contents(), format!("{expected} own=user"), "{columns}");
    }
}

#[test]
fn without_numbers_a_new_name_takes_the_place_of_a_lost_one() {
    for engine in ENGINES {
        for (columns, expected) in [
            ("*1 id integer, 2 a date, 3 d date, 4 c integer", "a=7.2 c=7.4 d=7.3 id=7.1"),
            ("*1 k bigint, 2 a date, 3 b date, 4 c integer", "a=7.2 b=7.3 c=7.4 k=7.1"),
            ("*1 id integer, 3 b date, 4 c integer, 5 d date", "b=7.3 c=7.4 d=5 id=7.1"),
            ("*1 id integer, 2 a date, 3 b date, 5 d smallint", "a=7.2 b=7.3 d=5 id=7.1"),
        ] {
            let mut model = prepared_copy(engine);
            model.first_record(None, columns, &[]).unwrap().unwrap();

            assert_eq!(model.contents(), format!("{expected} own=user"), "{engine}: {columns}");
        }
    }
}

#[test]
fn a_new_type_and_a_new_key_are_followed() {
    let mut model = prepared_copy("postgres");
    let columns = "7.1 id integer, 7.2 a uuid, 7.3 b date, *7.4 c smallint";
    model.first_record(Some(7), columns, &[]).unwrap().unwrap();

    assert_eq!(model.column("a").declared, "uuid");
    assert_eq!(model.column("c").declared, "smallint");
    assert_eq!(model.table.primary_key.unwrap().1, ["c"]);
}

#[test]
fn added_and_unpublished_columns_need_no_link() {
    let added = format!("{PREPARED}, 7.5 d date");
    for columns in [PREPARED, added.as_str(), "*7.1 id integer, 7.2 a date"] {
        assert!(prepared_copy("postgres").first_record(Some(7), columns, &[]).is_none());
    }
}

#[test]
fn a_rename_that_the_user_has_made_already_needs_no_link() {
    let mut model = prepared_copy("postgres");
    model.column("c").name = "d".to_owned();

    let columns = "*7.1 id integer, 7.2 a date, 7.3 b date, 7.4 d integer";
    assert!(model.first_record(Some(7), columns, &[]).is_none());
}

#[test]
fn a_rename_to_the_name_of_the_users_column_stops_the_sink() {
    for oid in [Some(7), None] {
        let mut model = prepared_copy("postgres");
        let columns = "*7.1 id integer, 7.2 own date, 7.3 b date, 7.4 c integer";
        let error = model.first_record(oid, columns, &[]).unwrap().unwrap_err();

        assert!(error.what.contains("renamed a column to own"), "{}", error.what);
        assert_eq!(model.contents(), "a=7.2 b=7.3 c=7.4 id=7.1 own=user");
    }
}
