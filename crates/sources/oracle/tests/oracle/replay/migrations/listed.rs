//! Renames of the tables that a pipeline lists by their exact names.

use highwater_oracle::engine::OnTableChange;
use highwater_oracle_sim::{Ddl, Script};

use super::replica::Capture;
use super::{FIRST_READ, database, insert, update};

fn pipeline(script: &Script, mode: OnTableChange) -> Capture<'_> {
    let mut capture = Capture::new(script, mode);
    capture.listed = Some(r"SHOP\.A");
    capture.hidden = Some(r"SHOP\.A\.P");
    capture.catch_up().unwrap();
    capture
}

fn rename(script: &Script, from: &str, to: &str) {
    script.define(from, &Ddl::Rename(to.to_owned()));
}

fn write(script: &Script, table: &str, id: u64) {
    script.commit(&[insert(table, id), update(table, id, "P", "classified")]);
}

fn assert_copied(capture: &mut Capture<'_>, table: &str) {
    capture.catch_up().unwrap();
    let mut expected = capture.source().remove(table).unwrap();
    expected.values_mut().for_each(|row| drop(row.remove("P")));

    assert_eq!(capture.copy().get(table), Some(&expected), "{}", capture.warnings());
    assert!(!capture.has_logged("classified"));
}

#[test]
fn each_change_arrives_under_the_name_that_its_table_had() {
    for is_stopped in [false, true] {
        let script = database(false);
        let mut capture = pipeline(&script, OnTableChange::Fail);
        if is_stopped {
            capture.crash(100, 100);
        }

        write(&script, "A", 2);
        rename(&script, "A", "C");
        if is_stopped {
            capture.catch_up().unwrap();
            capture.crash(100, 100);
        }
        write(&script, "C", 3);
        rename(&script, "C", "D");
        capture.catch_up().unwrap();
        capture.crash(100, 100);
        write(&script, "D", 4);
        capture.catch_up().unwrap();

        let operations = ["A", "C", "D", "B"].map(|table| capture.operations(table));
        assert_eq!(operations, [&format!("{FIRST_READ} c u ddl"), "c u ddl", "c u", ""]);
        assert!(capture.warnings().contains("SHOP.A was renamed to SHOP.D, and stays"));
        assert!(!capture.has_logged("classified"));
    }
}

#[test]
#[ignore = "slow: crashes at each record"]
fn a_table_is_followed_through_a_crash_at_any_point() {
    for last in ["D", "A"] {
        for kept in (0..=100).step_by(4) {
            for stored in [0, 100] {
                println!("{last} {kept} {stored}");
                let script = database(false);
                let mut capture = pipeline(&script, OnTableChange::Snapshot);
                capture.crash(100, 100);
                write(&script, "A", 2);
                rename(&script, "A", "C");
                write(&script, "C", 3);
                rename(&script, "C", last);
                capture.catch_up().unwrap();

                capture.crash(kept, stored);
                assert_copied(&mut capture, last);
                write(&script, last, 4);
                assert_copied(&mut capture, last);
            }
        }
    }
}

#[test]
fn a_table_that_takes_the_listed_name_is_captured_instead() {
    for is_later in [false, true] {
        let script = database(false);
        let mut capture = pipeline(&script, OnTableChange::Snapshot);
        rename(&script, "A", "C");
        if is_later {
            assert_copied(&mut capture, "C");
        }

        rename(&script, "B", "A");
        write(&script, "A", 2);
        write(&script, "C", 3);
        assert_copied(&mut capture, "A");
        assert!(!capture.copy().contains_key("C") && !capture.warnings().contains("stays in"));

        capture.crash(100, 100);
        capture.listed = Some(r"SHOP\.A,SHOP\.C");
        assert_copied(&mut capture, "C");
    }
}

#[test]
fn a_rename_in_lost_redo_is_followed_and_the_updated_list_reads_nothing() {
    let script = database(false);
    let mut capture = pipeline(&script, OnTableChange::Snapshot);
    capture.reset();
    rename(&script, "A", "C");
    write(&script, "C", 2);
    script.settle();
    assert_copied(&mut capture, "C");

    capture.crash(100, 100);
    capture.listed = Some(r"SHOP\.C");
    let before = capture.operations("C");
    write(&script, "C", 3);
    assert_copied(&mut capture, "C");
    assert_eq!(capture.operations("C"), format!("{before} c u"));
    assert!(!capture.warnings().contains("stays in"));
}
