//! Restarts inside a transaction whose changes are numbered differently afterwards.

use highwater_oracle::engine::OnTableChange;
use highwater_oracle_sim::{Ddl, Dml};

use super::{FIRST_READ, assert_converges, database, insert, running};

/// Changes the keys `ids` of table A and inserts into table B, crashes, and makes A's rows
/// undecodable. Returns B's operations.
fn interrupt(ids: &[(u64, u64)], kept: usize, stored: usize) -> String {
    let script = database(false);
    script.commit(&[insert("A", 2)]);
    script.settle();
    let mut capture = running(&script, OnTableChange::Snapshot);
    capture.crash(100, 100);
    let rekey = Dml::Rekey { table: "A".to_owned(), ids: ids.to_vec() };
    script.commit(&[rekey, insert("B", 2), insert("B", 3)]);
    capture.catch_up().unwrap();
    capture.crash(kept, stored);
    script.define("A", &Ddl::DropColumn("Q".to_owned()));
    assert_converges(&mut capture);
    capture.operations("B")
}

#[test]
fn a_swap_that_becomes_undecodable_loses_no_row_of_another_table() {
    for kept in (10..100).step_by(10) {
        for stored in [0, 100] {
            interrupt(&[(1, 2), (2, 1)], kept, stored);
        }
    }
}

#[test]
fn an_equal_size_does_not_prove_an_equal_numbering() {
    let shift = [(1, 2), (2, 3)];
    assert_eq!(interrupt(&shift, 60, 100).matches("snapshot_begin").count(), 2);
    assert_eq!(interrupt(&shift, 100, 100), format!("{FIRST_READ} c c"));
}
