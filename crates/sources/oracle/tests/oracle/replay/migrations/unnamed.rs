//! Tables whose rows change without a statement that names them.

use highwater_oracle::engine::OnTableChange;
use highwater_oracle_sim::{Call, Ddl, Dml, Script};

use super::replica::Capture;
use super::{FIRST_READ, STEADY, assert_converges, database, insert, running, update};

/// Returns a database in which the uncaptured table `X` has the mapped rows of `A`.
fn with_interim() -> Script {
    let script = database(false);
    script.create_table("X", &["P".to_owned(), "Q".to_owned()]);
    script.commit(&[insert("X", 1), update("X", 1, "P", "mapped")]);
    script
}

fn finish_redefinition(script: &Script) {
    script.define("A", &Ddl::FinishRedefinition("X".to_owned()));
    script.settle();
}

/// Returns the stale marks of an offset after all statements so far.
pub(super) fn stale_tables(script: &Script, capture: &mut Capture<'_>) -> Option<String> {
    capture.catch_up().unwrap();
    script.commit(&[insert(STEADY, 2)]);
    capture.catch_up().unwrap();
    capture.crash(100, 100);
    capture.offset.as_ref()?.text("stale_tables").map(str::to_owned)
}

#[test]
fn a_redefined_table_is_read_again_and_its_former_object_is_ignored() {
    let script = with_interim();
    let mut capture = running(&script, OnTableChange::Snapshot);
    finish_redefinition(&script);
    script.commit(&[insert("A", 2)]);
    assert_converges(&mut capture);

    script.commit(&[Dml::Delete { table: "X".to_owned(), id: 1 }]);
    assert_converges(&mut capture);
    assert_eq!(capture.operations("A").matches("snapshot_begin").count(), 2);
}

#[test]
fn a_redefined_table_is_stale_in_the_mode_fail() {
    for is_stopped in [false, true] {
        let script = with_interim();
        let mut capture = running(&script, OnTableChange::Fail);
        if is_stopped {
            capture.crash(100, 100);
        }

        finish_redefinition(&script);
        script.drop_table("X");
        assert_eq!(stale_tables(&script, &mut capture).unwrap(), r#"{"SHOP.A":false}"#);
    }
}

#[test]
fn a_swap_by_renames_is_no_redefinition() {
    let script = with_interim();
    let mut capture = running(&script, OnTableChange::Fail);
    capture.crash(100, 100);
    script.define("A", &Ddl::Rename("C".to_owned()));
    script.define("X", &Ddl::Rename("A".to_owned()));
    assert_eq!(stale_tables(&script, &mut capture), None);
}

#[test]
fn a_truncation_reaches_the_descendants_of_an_uncaptured_table() {
    let script = with_interim();
    script.define("A", &Ddl::References("X".to_owned()));
    script.define("B", &Ddl::References("A".to_owned()));
    script.settle();
    let mut capture = running(&script, OnTableChange::Snapshot);

    script.define("X", &Ddl::TruncateCascade);
    script.commit(&[insert("B", 2)]);
    assert_converges(&mut capture);
    assert_eq!(capture.operations(STEADY), FIRST_READ);
}

/// Returns a database with the partitioned tables `X`, `C` and `D`, of which `C` is partitioned by
/// reference to `X`. Each partition has a row.
fn with_partitions() -> Script {
    let script = database(false);
    for (table, parent) in [("X", None), ("C", Some("X")), ("D", None)] {
        script.create_table(table, &["P".to_owned()]);
        script.partition(table, parent);
        script.commit(&[insert(table, 1), insert(table, 2), insert(table, 3)]);
    }
    script.settle();
    script
}

#[test]
fn a_child_is_read_again_when_it_loses_a_partitions_rows_with_its_parent() {
    for ddl in [Ddl::TruncatePartition, Ddl::DropPartition] {
        let script = with_partitions();
        let mut capture = running(&script, OnTableChange::Snapshot);
        script.define("X", &ddl);

        assert_converges(&mut capture);
        assert_eq!(capture.copy()["C"].len(), 2, "{ddl:?}");
        assert_eq!(capture.operations("D").matches("snapshot_begin").count(), 1);
    }
}

#[test]
fn no_foreign_key_is_followed_if_no_other_table_has_lost_a_partition() {
    let script = with_partitions();
    let mut capture = running(&script, OnTableChange::Snapshot);
    script.define("D", &Ddl::DropPartition);

    assert_converges(&mut capture);
    assert_eq!(script.simulation().calls(Call::ChildTables), 0);
}
