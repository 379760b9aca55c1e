//! Rows that move to another partition, so that an insert has the NULL of a dictionary default.

use highwater_oracle::engine::OnTableChange;
use highwater_oracle_sim::{Ddl, Dml, Script};
use serde_json::json;

use super::defaults::{delete, fail_next_read, images, nullable, reads, required};
use super::replica::Capture;
use super::unnamed::stale_tables;
use super::{STEADY, assert_converges, insert, running, update};

/// Returns a database whose table `A` had the rows 1 to 4 before `ddl`. The remainder of a key by
/// three selects its partition.
fn aged(ddl: &Ddl, is_partitioned: bool) -> Script {
    let script = Script::without_dictionary(1);
    script.create_table(STEADY, &["P".to_owned()]);
    script.create_table("A", &["P".to_owned()]);
    if is_partitioned {
        script.partition("A", None);
    }
    script.commit(&Vec::from_iter((1..=4).map(|id| insert("A", id))));
    script.define("A", ddl);
    script.settle();
    script
}

fn rekey(ids: &[(u64, u64)]) -> Dml {
    Dml::Rekey { table: "A".to_owned(), ids: ids.to_vec() }
}

#[test]
fn a_moved_row_keeps_its_default() {
    for ddl in [required(), nullable()] {
        for logs_guard in [false, true] {
            let script = aged(&ddl, true);
            if logs_guard {
                script.log_guard("A");
            }
            let mut capture = running(&script, OnTableChange::Fail);
            script.commit(&[rekey(&[(1, 11), (2, 12)])]);

            assert_converges(&mut capture);
            let expected = json!([["old", "-"], ["-", "old"], ["old", "-"], ["-", "old"]]);
            assert_eq!(images(&capture), expected);
        }
    }
}

#[test]
fn moved_rows_keep_their_defaults_if_their_changes_are_reordered() {
    for ids in [&[(1, 2), (2, 3), (3, 4), (4, 5)][..], &[(1, 2), (2, 1)]] {
        let script = aged(&nullable(), true);
        let mut capture = running(&script, OnTableChange::Fail);
        script.commit(&[rekey(ids)]);
        assert_converges(&mut capture);
    }
}

#[test]
fn a_moved_row_keeps_its_default_if_deletes_are_skipped() {
    let script = aged(&nullable(), true);
    let mut capture = Capture::new(&script, OnTableChange::Fail);
    capture.skips_deletes = true;
    capture.catch_up().unwrap();
    script.commit(&[rekey(&[(1, 11)])]);

    capture.catch_up().unwrap();
    assert_eq!(images(&capture), json!([["-", "old"]]));
}

#[test]
fn a_moved_row_whose_default_cannot_be_read_makes_the_table_stale() {
    let script = aged(&nullable(), true);
    let mut capture = running(&script, OnTableChange::Fail);
    fail_next_read(&script, 1555);
    script.commit(&[rekey(&[(1, 11)])]);

    assert_eq!(stale_tables(&script, &mut capture).unwrap(), r#"{"SHOP.A":false}"#);
    assert_eq!(images(&capture), json!([["-", "-"], ["-", "-"]]));
}

#[test]
fn plain_inserts_after_a_delete_do_not_get_later_values() {
    // Only an insert that directly follows the delete, in another partition, may be the same row.
    for (is_partitioned, queries, first) in [(false, 1, json!(null)), (true, 3, json!("-"))] {
        let script = aged(&nullable(), is_partitioned);
        let mut capture = running(&script, OnTableChange::Fail);
        let mut statements = vec![delete(1), insert("A", 11), insert("A", 12), insert("A", 13)];
        statements.extend([update("A", 11, "R", "own"), update("A", 12, "R", "own")]);

        assert_eq!(reads(&script, &mut capture, &statements), queries);
        let expected = json!([
            ["old", "-"],
            ["-", first],
            ["-", null],
            ["-", null],
            [first, "own"],
            [null, "own"]
        ]);
        assert_eq!(images(&capture), expected);
    }
}

#[test]
fn a_restart_inside_a_transaction_tells_moved_rows_from_new_ones() {
    for kept in (10..100).step_by(10) {
        let script = aged(&nullable(), true);
        let mut capture = running(&script, OnTableChange::Fail);
        capture.crash(100, 100);
        let moves = rekey(&[(1, 11), (2, 12)]);
        script.commit(&[moves, insert("A", 21), update("A", 21, "R", "own")]);
        capture.catch_up().unwrap();
        capture.crash(kept, 100);

        assert_converges(&mut capture);
        assert_eq!(images(&capture)[4], json!(["-", null]), "{kept}");
    }
}
