//! Redo that is mined after columns were added to its table, without a dictionary in the redo.

use highwater_oracle::engine::OnTableChange;
use highwater_oracle_sim::{Ddl, Dml};

use super::replica::Capture;
use super::{FIRST_READ, assert_converges, database, insert, running, update};

#[test]
fn added_columns_cost_no_change_and_no_snapshot() {
    for mode in [OnTableChange::Fail, OnTableChange::Snapshot] {
        for is_stopped in [false, true] {
            let script = database(false);
            let mut capture = running(&script, mode);
            if is_stopped {
                capture.crash(100, 100);
            }

            script.commit(&[insert("A", 200), update("A", 200, "Q", "it's ünï")]);
            script.add_column("A", "R");
            script.commit(&[
                update("A", 200, "R", "r"),
                Dml::Delete { table: "A".to_owned(), id: 1 },
            ]);
            script.settle();
            script.add_column("A", "S");
            script.commit(&[update("A", 200, "S", "s")]);

            assert_converges(&mut capture);
            assert_eq!(capture.operations("A"), format!("{FIRST_READ} c u ddl u d ddl u"));
        }
    }
}

#[test]
fn equal_names_do_not_prove_equal_positions() {
    let script = database(false);
    let mut capture = Capture::new(&script, OnTableChange::Snapshot);
    capture.hidden = Some(r"SHOP\.A\.P");
    capture.catch_up().unwrap();

    // The definition that is read at the first statement already lacks the hidden column.
    script.add_column("A", "R");
    script.commit(&[update("A", 1, "P", "classified")]);
    script.define("A", &Ddl::DropColumn("P".to_owned()));
    script.add_column("A", "S");

    assert_converges(&mut capture);
    assert!(capture.operations("A").contains("gap") && !capture.has_logged("classified"));
}
