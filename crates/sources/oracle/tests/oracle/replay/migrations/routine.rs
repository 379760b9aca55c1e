//! Redo that is mined after DDL that moves no column, without a dictionary in the redo.

use highwater_oracle::Code;
use highwater_oracle::engine::{OnTableChange, Stopped};
use highwater_oracle_sim::{Ddl, Dml, Piece, RowImage, Script};
use proptest::prelude::*;

use super::replica::Capture;
use super::{FIRST_READ, assert_converges, database, insert, pick, running, update};

const MODES: [OnTableChange; 2] = [OnTableChange::Fail, OnTableChange::Snapshot];

fn widen(column: &str, size: u32) -> Ddl {
    Ddl::Retype { column: column.to_owned(), size, scale: None }
}

fn rename(from: &str, to: &str) -> Ddl {
    Ddl::RenameColumn { from: from.to_owned(), to: to.to_owned() }
}

fn pad(column: &str, size: u32) -> Ddl {
    Ddl::Pad { column: column.to_owned(), size }
}

fn clear(column: &str) -> Dml {
    Dml::Update { table: "A".to_owned(), id: 1, set: RowImage::from([(column.to_owned(), None)]) }
}

fn assert_stops(capture: &mut Capture<'_>) {
    let Err(Stopped::Failed(error)) = capture.catch_up() else { panic!("it must stop") };
    assert_eq!(error.code, Code::DictionaryUnavailable);
}

/// Returns the operations of a table without its `ddl` records.
fn changes(capture: &Capture<'_>, table: &str) -> String {
    capture.operations(table).replace(" ddl", "")
}

#[test]
fn no_routine_statement_costs_a_change_or_a_snapshot() {
    for ddl in [
        widen("P", 200),
        Ddl::Retype { column: "ID".to_owned(), size: 30, scale: Some(0) },
        Ddl::SetDefault { column: "P".to_owned(), default: Some("new".to_owned()) },
        Ddl::SetNullable { column: "P".to_owned(), is_nullable: false },
        Ddl::Other("ALTER TABLE SHOP.A ADD CONSTRAINT C CHECK (ID > 0)".to_owned()),
        Ddl::Other("ALTER TABLE SHOP.A DROP CONSTRAINT C".to_owned()),
        Ddl::Other("COMMENT ON COLUMN SHOP.A.P IS 'drop column Q'".to_owned()),
        rename("Q", "R"),
    ] {
        for mode in MODES {
            let script = database(false);
            let mut capture = running(&script, mode);
            script.commit(&[insert("A", 2), update("A", 2, "P", "early")]);
            script.define("A", &ddl);
            script.commit(&[update("A", 2, "P", "late")]);

            assert_converges(&mut capture);
            assert_eq!(changes(&capture, "A"), format!("{FIRST_READ} c u u"), "{ddl:?}");
        }
    }
}

#[test]
fn each_row_has_the_column_names_of_its_time() {
    for mode in MODES {
        let script = database(false);
        let mut capture = running(&script, mode);
        script.define("A", &widen("P", 40));
        script.commit(&[update("A", 1, "P", "first")]);
        for (from, to) in [("P", "T"), ("Q", "P"), ("T", "Q")] {
            script.define("A", &rename(from, to));
        }
        script.commit(&[update("A", 1, "P", "second")]);
        script.define("A", &widen("P", 50));

        assert_converges(&mut capture);
        let updates = capture.events().into_iter().filter(|event| event["op"] == "u");
        let updates = Vec::from_iter(updates.map(|event| event["after"].to_string()));
        let first = r#"{"ID":1,"P":"first","Q":"q"}"#;
        assert!(updates[0] == first && updates[1].contains(r#""Q":"first""#), "{updates:?}");
        assert_eq!(changes(&capture, "A"), format!("{FIRST_READ} u u"));
    }
}

#[test]
fn rows_are_decoded_after_their_table_was_renamed() {
    for is_listed in [false, true] {
        for is_stopped in [false, true] {
            let script = database(false);
            let mut capture = Capture::new(&script, OnTableChange::Fail);
            capture.listed = is_listed.then_some(r"SHOP\.A");
            capture.catch_up().unwrap();
            if is_stopped {
                capture.crash(100, 100);
            }

            for id in [2, 3] {
                script.commit(&[insert("A", id)]);
                script.define("A", &widen("P", 40 + id as u32));
            }
            script.define("A", &Ddl::Rename("C".to_owned()));
            script.commit(&[insert("C", 4)]);
            script.define("C", &widen("Q", 40));

            capture.catch_up().unwrap();
            let inserts = capture.events().into_iter().filter(|event| event["op"] == "c");
            let keys = Vec::from_iter(inserts.map(|event| event["after"]["ID"].clone()));
            assert_eq!(keys, [2, 3, 4], "listed: {is_listed}, stopped: {is_stopped}");
        }
    }
}

#[test]
fn a_dictionary_in_the_redo_does_not_prevent_decoding_by_position() {
    let script = database(true);
    let mut capture = running(&script, OnTableChange::Fail);
    for size in [40, 50, 60] {
        script.commit(&[insert("A", size.into())]);
        script.define("A", &widen("P", size));
        script.settle();
    }

    assert_converges(&mut capture);
    assert_eq!(changes(&capture, "A"), format!("{FIRST_READ} c c c"));
}

#[test]
fn rows_before_a_statement_that_pads_values_are_not_decoded() {
    let script = database(false);
    let mut capture = running(&script, OnTableChange::Fail);
    script.commit(&[update("A", 1, "P", "short")]);
    script.define("A", &pad("P", 40));
    assert_stops(&mut capture);

    capture.crash(100, 100);
    capture.mode = OnTableChange::Snapshot;
    assert_converges(&mut capture);
}

#[test]
fn a_large_object_that_is_written_just_before_ddl_is_never_lost_silently() {
    for is_mined_first in [true, false] {
        let script = database(false);
        script.create_typed_table("C", &[("P", "VARCHAR2", 30), ("STORY", "CLOB", 0)]);
        script.commit(&[insert("C", 1)]);
        let mut capture = running(&script, OnTableChange::Fail);
        script.commit_pieces("C", &[Piece::LastClob("tale"), Piece::End], || {});
        if is_mined_first {
            capture.catch_up().unwrap();
        }

        script.define("C", &widen("P", 40));
        let mut expected = "u".to_owned();
        if !is_mined_first {
            assert_stops(&mut capture);
            capture.crash(100, 100);
            capture.mode = OnTableChange::Snapshot;
            expected = format!("gap {FIRST_READ}");
        }
        capture.catch_up().unwrap();
        assert_eq!(changes(&capture, "C"), format!("{FIRST_READ} {expected}"));
    }
}

#[test]
fn stored_bytes_are_never_read_as_a_later_type() {
    // These bytes are also a negative NUMBER.
    let text = "5Zdf";
    for is_stopped in [false, true] {
        for first in [None, Some(widen("Q", 40)), Some(widen("P", 40))] {
            let script = database(false);
            let mut capture = running(&script, OnTableChange::Fail);
            first.iter().for_each(|ddl| script.define("A", ddl));
            script.commit(&[update("A", 1, "P", text)]);
            script.commit(&[clear("P")]);
            script.define("A", &Ddl::Retype { column: "P".to_owned(), size: 30, scale: Some(0) });
            script.commit(&[update("A", 1, "Q", "late")]);
            if is_stopped {
                capture.crash(100, 100);
            }

            assert_stops(&mut capture);
            capture.crash(100, 100);
            assert_stops(&mut capture);
            assert!(!changes(&capture, "A").contains(" u"), "{first:?}");
        }
    }
}

#[test]
fn a_column_that_is_added_and_renamed_in_one_step_stays_hidden() {
    let script = database(false);
    let mut capture = Capture::new(&script, OnTableChange::Fail);
    capture.hidden = Some(r"SHOP\.A\.R");
    capture.catch_up().unwrap();
    script.add_column("A", "R");
    script.commit(&[update("A", 1, "R", "classified")]);
    script.define("A", &rename("R", "S"));
    script.commit(&[update("A", 1, "P", "new")]);

    capture.catch_up().unwrap();
    assert!(!capture.has_logged("classified"));
    assert_eq!(changes(&capture, "A"), format!("{FIRST_READ} u u"));
}

#[test]
fn a_column_that_is_added_under_a_renamed_columns_name_gets_none_of_its_values() {
    for mode in MODES {
        let script = database(false);
        let mut capture = running(&script, mode);
        script.add_column("A", "R");
        script.commit(&[update("A", 1, "R", "renamed")]);
        for (from, to) in [("P", "S"), ("R", "P"), ("P", "R")] {
            capture.crash(100, 100);
            script.define("A", &rename(from, to));
        }
        script.add_column("A", "P");

        assert_converges(&mut capture);
    }
}

/// Runs a routine statement on `A` or changes a row. The indexes select among the names that fit.
///
/// An added column gets only names that no column has had, because a reused one may cost a second read.
fn run(script: &Script, (kind, own, free): (u8, usize, usize), serial: u32) -> Option<()> {
    let table = script.simulation().catalog().into_iter().find(|it| it.layout.name.table == "A")?;
    let names = Vec::from_iter(table.layout.columns.iter().skip(1).map(|it| it.name.as_str()));
    let unused = ["P", "Q", "R", "S"].into_iter().filter(|name| !names.contains(name));
    let own = pick(&names, own)?;
    let free = pick(&Vec::from_iter(unused), free);

    let ddl = match kind {
        0 => widen(own, 30 + serial),
        1 | 2 if own.starts_with('N') => rename(own, &format!("N{serial}")),
        1 | 2 => rename(own, free?),
        3 => Ddl::AddColumn { column: format!("N{serial}"), default: None },
        4 => Ddl::SetDefault { column: own.to_owned(), default: Some("d".to_owned()) },
        _ => {
            println!("update {own}");
            let value = format!("{own}{serial}");
            script.commit(&[insert("A", serial.into()), update("A", 1, own, &value)]);
            return Some(());
        }
    };
    println!("{ddl:?}");
    script.define("A", &ddl);
    None
}

proptest! {
    #![proptest_config(highwater_testkit::config(60))]

    /// Whatever the lag, each change arrives once, under its columns' names, and nothing is read again.
    #[test]
    fn any_routine_history_is_streamed(
        mode in prop::sample::select(MODES.to_vec()),
        has_dictionary: bool,
        steps in prop::collection::vec(((0..8_u8, 0..12_usize, 0..12_usize), 0..12_u8), 1..14),
    ) {
        println!("-- a new history");
        let script = database(has_dictionary);
        let mut capture = running(&script, mode);
        let mut expected = FIRST_READ.to_owned();
        for (serial, (statement, then)) in (2..).zip(steps) {
            if run(&script, statement, serial).is_some() {
                expected += " c u";
            }
            match then {
                0 => script.settle(),
                1 => capture.turn(2).unwrap(),
                2 => capture.crash(100, 100),
                _ => continue,
            }
            println!("then {then}");
        }

        capture.catch_up().unwrap();
        prop_assert_eq!(capture.copy(), capture.source());
        prop_assert_eq!(changes(&capture, "A"), expected);
    }
}
