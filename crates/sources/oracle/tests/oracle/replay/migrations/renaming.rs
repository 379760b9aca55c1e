//! Renames that are mined after further statements have run.

use highwater_oracle::engine::OnTableChange;
use highwater_oracle_sim::{Ddl, Script};

use super::replica::Capture;
use super::{STEADY, assert_converges, database, insert, running};

fn rename(script: &Script, renames: &[(&str, &str)]) {
    for (from, to) in renames {
        script.define(from, &Ddl::Rename((*to).to_owned()));
    }
}

fn rename_column(script: &Script, table: &str, from: &str, to: &str) {
    script.define(table, &Ddl::RenameColumn { from: from.to_owned(), to: to.to_owned() });
}

/// Runs statements between two polls, or while no task runs. Returns the converged capture.
fn migrate(script: &Script, is_stopped: bool, statements: impl FnOnce()) -> Capture<'_> {
    let mut capture = running(script, OnTableChange::Snapshot);
    if is_stopped {
        capture.crash(100, 100);
    }
    statements();
    assert_converges(&mut capture);
    capture
}

/// Returns the actions of all schema changes, separated by spaces.
fn actions(capture: &Capture<'_>) -> String {
    let events = capture.events();
    let actions = events.iter().filter_map(|event| event["schema_change"]["actions"].as_array());
    actions.flatten().filter_map(|it| it["action"].as_str()).collect::<Vec<_>>().join(" ")
}

#[test]
fn columns_are_followed_before_and_after_a_rename_of_their_table() {
    for is_stopped in [false, true] {
        let script = database(false);
        let capture = migrate(&script, is_stopped, || {
            rename_column(&script, "A", "P", "R");
            rename(&script, &[("A", "C")]);
            rename_column(&script, "C", "R", "Z");
            script.define("C", &Ddl::DropColumn("Q".to_owned()));
        });
        assert_eq!(actions(&capture), "column_renamed table_renamed column_renamed column_dropped");
        assert_eq!(capture.warnings(), "");
    }
}

#[test]
fn a_swap_of_tables_is_three_renames() {
    for is_stopped in [false, true] {
        let script = database(false);
        let swap = [("A", "C"), ("B", "A"), ("C", "B")];
        let capture = migrate(&script, is_stopped, || rename(&script, &swap));
        assert_eq!(actions(&capture), "table_renamed table_renamed table_renamed");
        assert_eq!(capture.warnings(), "");
    }
}

#[test]
fn the_rows_that_fill_a_rebuilt_table_are_no_changes_of_the_table_that_it_replaces() {
    for is_stopped in [false, true] {
        // `X` is not captured.
        for work_table in ["C", "X"] {
            for end in [Ddl::Drop, Ddl::Rename("OLD".to_owned())] {
                let script = database(false);
                let mut capture = migrate(&script, is_stopped, || {
                    script.create_table(work_table, &["P".to_owned(), "Q".to_owned()]);
                    script.commit(&[insert(work_table, 1), insert(STEADY, 2)]);
                    script.define("A", &end);
                    rename(&script, &[(work_table, "A")]);
                });

                let before = capture.operations("A");
                assert!(!before.split(' ').any(|it| it == "c"), "{work_table} {end:?}: {before}");
                assert!(capture.operations(STEADY).ends_with("snapshot_end c"));

                script.commit(&[insert("A", 2)]);
                assert_converges(&mut capture);
                assert_eq!(capture.operations("A"), format!("{before} c"));
            }
        }
    }
}

#[test]
fn a_swap_through_an_uncaptured_name_is_reported() {
    let script = database(false);
    let capture = migrate(&script, true, || rename(&script, &[("A", "X"), ("B", "A"), ("X", "B")]));
    assert!(capture.warnings().contains("becomes A__old_HASH"), "{}", capture.warnings());
}

#[test]
fn a_column_that_vanishes_without_proof_is_reported() {
    let script = database(false);
    // The statements on a table that waits are not applied.
    let mut capture = running(&script, OnTableChange::Snapshot);
    script.define("A", &Ddl::Logging(false));
    rename_column(&script, "A", "P", "Z");
    capture.catch_up().unwrap();
    script.define("A", &Ddl::Logging(true));
    assert_converges(&mut capture);
    let warnings = capture.warnings();
    assert!(warnings.contains("column SHOP.A.P no longer exists"), "{warnings}");
}

#[test]
fn the_snapshot_of_a_name_that_has_ended_does_not_fail_after_a_restart() {
    let mut skipped = Vec::new();
    for kept in (10..100).step_by(10) {
        let script = database(false);
        let mut capture = running(&script, OnTableChange::Snapshot);
        capture.crash(100, 100);
        rename(&script, &[("A", "C"), ("C", "A")]);
        capture.catch_up().unwrap();
        capture.crash(kept, 100);
        assert_converges(&mut capture);
        skipped.extend(capture.skipped_snapshots());
    }
    assert!(!skipped.is_empty() && skipped.iter().all(|it| it["missing"] == "true"), "{skipped:?}");
}
