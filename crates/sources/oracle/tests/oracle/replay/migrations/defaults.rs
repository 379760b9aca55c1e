//! Columns that were added with a default, which the redo of older rows shows as NULL.

use highwater_oracle::engine::OnTableChange;
use highwater_oracle::mining::ora::OraClasses;
use highwater_oracle::{SessionError, SupplementalLogging};
use highwater_oracle_sim::{Call, Ddl, Dml, Moment, RowImage, Script};
use serde_json::{Value, json};

use super::replica::Capture;
use super::unnamed::stale_tables;
use super::{assert_converges, cells, database, insert, running, update};

pub(super) fn required() -> Ddl {
    Ddl::AddRequiredColumn { column: "R".to_owned(), default: "old".to_owned() }
}

pub(super) fn nullable() -> Ddl {
    Ddl::AddColumn { column: "R".to_owned(), default: Some("old".to_owned()) }
}

fn set_default(default: Option<&str>) -> Ddl {
    Ddl::SetDefault { column: "R".to_owned(), default: default.map(str::to_owned) }
}

fn set_nullable(is_nullable: bool) -> Ddl {
    Ddl::SetNullable { column: "R".to_owned(), is_nullable }
}

fn clear(id: u64) -> Dml {
    Dml::Update { table: "A".to_owned(), id, set: RowImage::from([("R".to_owned(), None)]) }
}

pub(super) fn delete(id: u64) -> Dml {
    Dml::Delete { table: "A".to_owned(), id }
}

/// Returns an update of the last column `S`, whose SET also lists the unchanged `R` as NULL.
fn padded(id: u64) -> Dml {
    Dml::PaddedUpdate { table: "A".to_owned(), id, set: cells(&[("S", "x".to_owned())]) }
}

fn plain(column: &str) -> Ddl {
    Ddl::AddColumn { column: column.to_owned(), default: None }
}

/// Returns the number of table reads that it takes to deliver a transaction.
pub(super) fn reads(script: &Script, capture: &mut Capture<'_>, statements: &[Dml]) -> u64 {
    let before = script.simulation().calls(Call::TableRows);
    script.commit(statements);
    assert_converges(capture);
    script.simulation().calls(Call::TableRows) - before
}

/// Returns a database whose table `A` had the rows 1 to 4 before these statements.
fn aged(history: &[Ddl]) -> Script {
    let script = database(false);
    script.commit(&[insert("A", 2), insert("A", 3), insert("A", 4)]);
    history.iter().for_each(|ddl| script.define("A", ddl));
    script.settle();
    script
}

/// Returns `R` before and after each change of `A`. `"-"` stands for an image that lacks it.
pub(super) fn images(capture: &Capture<'_>) -> Value {
    let mut images = Vec::new();
    for event in capture.events() {
        if event["source"]["table"] == "A" && matches!(event["op"].as_str(), Some("c" | "u" | "d"))
        {
            let pair =
                ["before", "after"].map(|it| event[it].get("R").cloned().unwrap_or("-".into()));
            images.push(json!(pair));
        }
    }
    images.into()
}

pub(super) fn fail_next_read(script: &Script, code: u32) {
    let class = OraClasses::default().class_of(code);
    let error = SessionError { ora: Some(code), class, message: format!("ORA-{code:05}") };
    script.simulation().fail_next(Call::TableRows, Moment::Before, error);
}

#[test]
fn images_have_the_default_with_which_the_column_was_added() {
    for history in [
        vec![required()],
        vec![nullable()],
        vec![required(), set_default(Some("new"))],
        vec![nullable(), set_default(None)],
        vec![nullable(), set_nullable(false)],
        vec![required(), set_nullable(true)],
    ] {
        let script = aged(&history);
        let mut capture = running(&script, OnTableChange::Fail);
        script.commit(&[update("A", 1, "P", "x"), delete(2)]);
        script.commit(&[update("A", 3, "R", "own"), update("A", 3, "P", "x")]);

        assert_converges(&mut capture);
        let expected = json!([["old", "old"], ["old", "-"], ["old", "own"], ["own", "own"]]);
        assert_eq!(images(&capture), expected, "{history:?}");
    }
}

#[test]
fn a_stored_null_stays_null_beside_a_default() {
    let script = aged(&[nullable()]);
    let mut capture = running(&script, OnTableChange::Fail);
    script.commit(&[insert("A", 5), update("A", 5, "P", "x")]);
    script.commit(&[update("A", 5, "P", "y"), update("A", 1, "P", "x")]);
    script.commit(&[clear(1), update("A", 1, "P", "y"), update("A", 1, "R", "own")]);

    assert_converges(&mut capture);
    let expected = json!([
        ["-", null],
        [null, null],
        [null, null],
        ["old", "old"],
        ["old", null],
        [null, null],
        [null, "own"]
    ]);
    assert_eq!(images(&capture), expected);
}

#[test]
fn a_restart_inside_a_transaction_does_not_revive_a_cleared_default() {
    for kept in (10..100).step_by(10) {
        let script = aged(&[nullable()]);
        let mut capture = running(&script, OnTableChange::Fail);
        capture.crash(100, 100);
        script.commit(&[clear(1), update("A", 2, "P", "x"), update("A", 1, "P", "x")]);
        capture.catch_up().unwrap();
        capture.crash(kept, 100);
        assert_converges(&mut capture);
    }
}

#[test]
fn a_value_that_cannot_be_read_is_omitted() {
    // The undo has expired, or the user may not read the table.
    for (history, code) in [
        (vec![required()], 1555),
        (vec![required()], 1031),
        (vec![nullable()], 1031),
        (vec![required(), set_nullable(true)], 1555),
    ] {
        let script = aged(&history);
        let mut capture = running(&script, OnTableChange::Fail);
        fail_next_read(&script, code);
        script.commit(&[update("A", 1, "P", "x"), update("A", 2, "R", "own")]);

        assert_converges(&mut capture);
        assert_eq!(images(&capture), json!([["-", "-"], ["-", "own"]]));
    }
}

#[test]
fn a_required_default_is_read_only_once() {
    let script = aged(&[required()]);
    let mut capture = running(&script, OnTableChange::Fail);
    script.commit(&[update("A", 1, "P", "x")]);
    capture.catch_up().unwrap();

    fail_next_read(&script, 1555);
    script.commit(&[delete(2)]);
    assert_converges(&mut capture);
    assert_eq!(images(&capture), json!([["old", "old"], ["old", "-"]]));
}

#[test]
fn ordinary_nulls_cost_at_most_one_query() {
    for (history, expected) in
        [(vec![plain("R")], 0), (vec![plain("R"), set_default(Some("new"))], 1)]
    {
        let script = aged(&history);
        let mut capture = running(&script, OnTableChange::Fail);
        let statements = [update("A", 1, "P", "x"), delete(2), update("A", 3, "P", "x")];

        assert_eq!(reads(&script, &mut capture, &statements), expected);
        assert_eq!(images(&capture), json!([[null, null], [null, "-"], [null, null]]));
    }
}

#[test]
fn a_null_is_omitted_until_a_query_has_proved_that_its_column_hides_nothing() {
    let script = aged(&[plain("R"), set_default(Some("new"))]);
    let mut capture = running(&script, OnTableChange::Fail);
    fail_next_read(&script, 1555);
    for id in 1..=3 {
        assert_eq!(reads(&script, &mut capture, &[update("A", id, "P", "x")]), u64::from(id < 3));
    }
    assert_eq!(images(&capture), json!([["-", "-"], [null, null], [null, null]]));
}

#[test]
fn no_number_of_real_nulls_proves_anything_in_a_table_with_a_guard() {
    let guarded = Ddl::AddColumn { column: "S".to_owned(), default: Some("s".to_owned()) };
    let script = aged(&[required(), set_nullable(true), guarded]);
    script.commit(&[insert("A", 5)]);
    let mut capture = running(&script, OnTableChange::Fail);
    for serial in 0..70 {
        script.commit(&[update("A", 5, "P", &serial.to_string())]);
    }

    script.commit(&[update("A", 1, "P", "x")]);
    assert_converges(&mut capture);
    assert_eq!(images(&capture)[70], json!(["old", "old"]));
}

#[test]
fn each_value_of_a_logged_guard_costs_one_query() {
    let script = aged(&[nullable()]);
    script.log_guard("A");
    let mut capture = running(&script, OnTableChange::Fail);
    assert_eq!(reads(&script, &mut capture, &[insert("A", 5), clear(4)]), 1);
    for (id, expected) in [(1, 0), (5, 1), (4, 0), (2, 0)] {
        assert_eq!(reads(&script, &mut capture, &[update("A", id, "P", "x")]), expected, "{id}");
    }

    let expected = json!([
        ["-", null],
        ["old", null],
        ["old", "old"],
        [null, null],
        [null, null],
        ["old", "old"]
    ]);
    assert_eq!(images(&capture), expected);
    assert!(!capture.has_logged("SYS_NC"));
}

#[test]
fn a_listed_null_is_told_from_an_assigned_one() {
    let script = aged(&[nullable(), plain("S")]);
    let mut capture = running(&script, OnTableChange::Fail);
    let set = RowImage::from([("R".into(), None), ("S".into(), Some("x".into()))]);
    script.commit(&[padded(1), Dml::Update { table: "A".to_owned(), id: 2, set }]);
    // The row at the commit does not tell what the first of these has done.
    script.commit(&[padded(3), update("A", 3, "R", "own")]);

    assert_converges(&mut capture);
    assert_eq!(images(&capture), json!([["old", "old"], ["old", null], ["-", "-"], ["-", "own"]]));
}

#[test]
fn clearing_a_column_of_an_unreadable_row_costs_no_snapshot() {
    let script = aged(&[nullable(), plain("S")]);
    let mut capture = running(&script, OnTableChange::Snapshot);
    fail_next_read(&script, 1555);
    script.commit(&[clear(1)]);

    assert_converges(&mut capture);
    assert_eq!(images(&capture), json!([["-", null]]));
    assert_eq!(capture.operations("A").matches("snapshot_begin").count(), 1);
}

#[test]
fn an_unknown_default_lets_the_running_read_finish() {
    let script = aged(&[nullable(), plain("S")]);
    script.commit(&Vec::from_iter((10..70).map(|id| insert("A", id))));
    let mut capture = running(&script, OnTableChange::Snapshot);
    for id in 1..=4 {
        script.commit(&[padded(id)]);
        script.expire_undo("A");
        capture.turn(3).unwrap();
    }

    assert_converges(&mut capture);
    let operations = capture.operations("A");
    let edges = ["snapshot_begin", "snapshot_end"].map(|it| operations.matches(it).count());
    assert_eq!(edges, [3, 3], "{operations}");
    assert_eq!(stale_tables(&script, &mut capture), None);
}

#[test]
fn a_table_stays_stale_if_its_defaults_are_unknown_again_and_again() {
    let script = aged(&[nullable(), plain("S")]);
    let mut capture = running(&script, OnTableChange::Snapshot);
    for id in 1..=4 {
        fail_next_read(&script, 1555);
        script.commit(&[padded(id)]);
        capture.catch_up().unwrap();
    }

    assert_eq!(capture.operations("A").matches("snapshot_begin").count(), 4);
    assert_eq!(stale_tables(&script, &mut capture).unwrap(), r#"{"SHOP.A":false}"#);
}

#[test]
fn an_unknown_null_in_a_configured_key_makes_the_table_stale() {
    for history in [vec![nullable()], vec![required(), set_nullable(true)]] {
        for statement in [update("A", 1, "P", "x"), delete(1)] {
            let script = aged(&history);
            let mut capture = Capture::new(&script, OnTableChange::Fail);
            capture.key_columns = Some("SHOP.A:ID,R");
            capture.catch_up().unwrap();
            fail_next_read(&script, 1555);
            script.commit(&[statement]);

            assert_eq!(stale_tables(&script, &mut capture).unwrap(), r#"{"SHOP.A":false}"#);
            assert_eq!(images(&capture)[0][0], Value::Null);
        }
    }
}

#[test]
fn a_column_may_be_added_while_the_connector_runs_or_is_stopped() {
    for ddl in [required(), nullable()] {
        for is_stopped in [false, true] {
            let script = aged(&[]);
            let mut capture = running(&script, OnTableChange::Snapshot);
            script.commit(&[update("A", 4, "P", "x")]);
            capture.catch_up().unwrap();
            if is_stopped {
                capture.crash(100, 100);
            }

            script.define("A", &ddl);
            script.commit(&[update("A", 1, "P", "x")]);
            assert_converges(&mut capture);
            script.commit(&[update("A", 2, "P", "x")]);
            assert_converges(&mut capture);
            assert_eq!(images(&capture), json!([["-", "-"], ["old", "old"], ["old", "old"]]));
        }
    }
}

#[test]
fn a_key_gets_its_default() {
    let key = Ddl::KeyOf(vec!["R".to_owned(), "ID".to_owned()]);
    let script = aged(&[required(), Ddl::Key(false), key]);
    let mut capture = running(&script, OnTableChange::Fail);
    script.commit(&[delete(2)]);

    assert_converges(&mut capture);
    assert_eq!(images(&capture), json!([["old", "-"]]));
}

#[test]
fn rows_that_swap_their_keys_keep_their_defaults() {
    for ddl in [required(), nullable()] {
        let script = aged(&[ddl]);
        let mut capture = running(&script, OnTableChange::Fail);
        script.commit(&[Dml::Rekey { table: "A".to_owned(), ids: vec![(1, 2), (2, 1)] }]);
        assert_converges(&mut capture);
    }
}

#[test]
fn a_key_change_whose_default_cannot_be_read_makes_the_table_be_read_again() {
    let script = aged(&[required()]);
    let mut capture = running(&script, OnTableChange::Snapshot);
    fail_next_read(&script, 1555);
    script.commit(&[Dml::Rekey { table: "A".to_owned(), ids: vec![(1, 9)] }]);

    assert_converges(&mut capture);
    assert_eq!(capture.operations("A").matches("snapshot_begin").count(), 2);
}

#[test]
fn a_swap_that_clears_a_column_does_not_revive_its_value() {
    let script = aged(&[nullable()]);
    let mut capture = running(&script, OnTableChange::Fail);
    let mut statements = Vec::new();
    // While both rows have the key 1, a statement finds the older one.
    for (id, new) in [(2, "1"), (1, "2")] {
        let set = RowImage::from([("ID".into(), Some(new.into())), ("R".into(), None)]);
        statements.push(Dml::Update { table: "A".to_owned(), id, set });
    }
    statements.extend([update("A", 1, "P", "x"), update("A", 2, "P", "y")]);

    script.commit(&statements);
    assert_converges(&mut capture);
}

#[test]
fn a_table_without_a_key_is_read_again_if_an_old_value_is_unknown() {
    let script = Script::without_dictionary(1);
    script.create_bare_table("A", &["P".to_owned()], false, SupplementalLogging::All);
    script.commit(&[insert("A", 1), insert("A", 2)]);
    script.define("A", &required());
    script.settle();
    let mut capture = Capture::new(&script, OnTableChange::Snapshot);
    capture.allows_keyless = true;
    capture.catch_up().unwrap();

    fail_next_read(&script, 1555);
    script.commit(&[delete(1)]);
    assert_converges(&mut capture);
    assert!(capture.operations("A").ends_with("d snapshot_begin r snapshot_end"));
}

#[test]
fn the_default_of_an_excluded_column_is_not_delivered() {
    let script = aged(&[required()]);
    let mut capture = Capture::new(&script, OnTableChange::Fail);
    capture.hidden = Some(r"SHOP\.A\.R");
    capture.catch_up().unwrap();
    script.commit(&[update("A", 1, "P", "x")]);

    capture.catch_up().unwrap();
    assert_eq!(images(&capture), json!([["-", "-"]]));
    assert!(!capture.has_logged(r#""old""#));
}
