//! Migrations against a scripted database (rule R7).

mod additions;
mod defaults;
mod hiding;
mod listed;
mod moved_rows;
mod renaming;
mod renumbering;
mod replica;
mod routine;
mod unnamed;

use highwater_oracle::engine::{OnTableChange, Stopped};
use highwater_oracle::{Code, SupplementalLogging};
use highwater_oracle_sim::{Ddl, Dml, RowImage, Script};
use proptest::prelude::*;

use replica::Capture;

const TABLES: [&str; 4] = ["A", "B", "C", "X"];
const COLUMNS: [&str; 3] = ["P", "Q", "R"];

/// A table that shares transactions with the others, and never has DDL.
const STEADY: &str = "STEADY";

fn cells(cells: &[(&str, String)]) -> RowImage {
    cells.iter().map(|(column, value)| ((*column).to_owned(), Some(value.clone()))).collect()
}

fn insert(table: &str, id: u64) -> Dml {
    Dml::Insert { table: table.to_owned(), row: cells(&[("ID", id.to_string())]) }
}

fn update(table: &str, id: u64, column: &str, value: &str) -> Dml {
    Dml::Update { table: table.to_owned(), id, set: cells(&[(column, value.to_owned())]) }
}

fn database(has_dictionary: bool) -> Script {
    let script = if has_dictionary { Script::new(1) } else { Script::without_dictionary(1) };
    for table in ["A", "B", STEADY] {
        script.create_table(table, &["P".to_owned(), "Q".to_owned()]);
        script.commit(&[insert(table, 1), update(table, 1, "P", "p"), update(table, 1, "Q", "q")]);
    }
    script.settle();
    script
}

fn running(script: &Script, mode: OnTableChange) -> Capture<'_> {
    let mut capture = Capture::new(script, mode);
    capture.catch_up().unwrap();
    capture
}

fn assert_converges(capture: &mut Capture<'_>) {
    capture.catch_up().unwrap();
    assert_eq!(capture.copy(), capture.source());
}

const FIRST_READ: &str = "snapshot_begin r snapshot_end";

#[test]
fn a_plain_connector_stops_and_its_remedy_reads_only_that_table_again() {
    let script = database(false);
    let mut capture = running(&script, OnTableChange::Fail);
    script.commit(&[insert("A", 2), insert("A", 3), insert("B", 2)]);
    script.define("A", &Ddl::DropColumn("Q".to_owned()));
    let Err(Stopped::Failed(error)) = capture.catch_up() else { panic!("it must stop") };
    assert_eq!(error.code, Code::DictionaryUnavailable);
    assert!(error.what.contains("SHOP.A"), "{error}");
    assert!(error.remedy.ends_with("cdc.table.change.handling.mode=snapshot"), "{error}");
    capture.crash(100, 100);
    capture.mode = OnTableChange::Snapshot;
    assert_converges(&mut capture);
    let again = "gap ddl snapshot_begin r r r snapshot_end";
    assert_eq!(capture.operations("A"), format!("{FIRST_READ} {again}"));
    assert_eq!(capture.operations("B"), format!("{FIRST_READ} c"));
    assert_eq!(capture.warnings(), "");
}

#[test]
fn a_plain_connector_stops_at_an_update_without_its_key_and_the_remedy_works() {
    let script = database(true);
    let mut capture = running(&script, OnTableChange::Fail);
    script.define("A", &Ddl::Logging(false));
    script.commit(&[update("A", 1, "P", "new"), insert("B", 2)]);
    let Err(Stopped::Failed(error)) = capture.catch_up() else { panic!("it must stop") };
    assert_eq!(error.code, Code::Decode);
    assert!(error.remedy.contains(r#"ALTER TABLE "SHOP"."A" ADD SUPPLEMENTAL"#), "{error}");
    assert!(error.remedy.ends_with("cdc.table.change.handling.mode=snapshot"), "{error}");
    script.define("A", &Ddl::Logging(true));
    capture.crash(100, 100);
    capture.mode = OnTableChange::Snapshot;
    assert_converges(&mut capture);
}

#[test]
fn only_a_captured_table_keeps_its_stale_mark() {
    let script = database(false);
    let mut capture = running(&script, OnTableChange::Fail);
    for table in ["A", "B"] {
        script.define(
            table,
            &Ddl::AddColumn { column: "R".to_owned(), default: Some("d".to_owned()) },
        );
    }
    for (excluded, marks) in
        [("X", r#"{"SHOP.A":false,"SHOP.B":false}"#), ("B", r#"{"SHOP.A":false}"#)]
    {
        capture.excluded = excluded;
        for id in [2, 3] {
            script.commit(&[insert(STEADY, id + 10 * marks.len() as u64)]);
            capture.catch_up().unwrap();
        }
        capture.crash(100, 100);
        assert_eq!(capture.offset.as_ref().unwrap().text("stale_tables"), Some(marks));
    }
}

#[test]
fn nothing_is_read_again_after_a_rollback_or_with_a_dictionary() {
    for has_dictionary in [false, true] {
        let script = database(has_dictionary);
        let mut capture = running(&script, OnTableChange::Snapshot);
        match has_dictionary {
            true => script.commit(&[insert("A", 2)]),
            false => script.roll_back(&[insert("A", 2)]),
        }
        script.define("A", &Ddl::DropColumn("Q".to_owned()));
        assert_converges(&mut capture);
        let rest = if has_dictionary { "c ddl" } else { "ddl" };
        assert_eq!(capture.operations("A"), format!("{FIRST_READ} {rest}"));
    }
}

#[test]
fn statements_between_two_steps_are_each_reported_as_what_they_did() {
    let script = database(false);
    let mut capture = running(&script, OnTableChange::Snapshot);
    script.add_column("A", "R");
    for (from, to) in [("P", "T"), ("Q", "P"), ("T", "Q")] {
        script.define("A", &Ddl::RenameColumn { from: from.to_owned(), to: to.to_owned() });
    }
    script.define("A", &Ddl::DropColumn("P".to_owned()));
    assert_converges(&mut capture);
    let events = capture.events();
    let actions = events.iter().filter_map(|event| event["schema_change"]["actions"].as_array());
    let actions: Vec<_> = actions.flatten().filter_map(|it| it["action"].as_str()).collect();
    let renamed = "column_renamed";
    assert_eq!(actions, ["column_added", renamed, renamed, renamed, "column_dropped"]);
}

#[test]
fn a_partly_delivered_transaction_survives_the_departure_of_one_of_its_tables() {
    for kept in (0..100).step_by(10) {
        let script = database(false);
        let mut capture = running(&script, OnTableChange::Snapshot);
        capture.crash(100, 100);
        script.commit(&[insert("B", 2), insert("B", 3), insert(STEADY, 2)]);
        capture.catch_up().unwrap();
        script.define("B", &Ddl::Rename("X".to_owned()));
        capture.crash(kept, 100);
        assert_converges(&mut capture);
    }
}

#[test]
fn a_new_table_waits_for_its_logging_or_key_also_across_a_restart() {
    let (none, all) = (SupplementalLogging::None, SupplementalLogging::All);
    for (mode, has_key, logging, fix, sql) in [
        (OnTableChange::Snapshot, true, none, Ddl::Logging(true), "ADD SUPPLEMENTAL LOG DATA"),
        (OnTableChange::Fail, true, none, Ddl::Logging(true), "ADD SUPPLEMENTAL LOG DATA"),
        (OnTableChange::Snapshot, false, all, Ddl::Key(true), "ADD PRIMARY KEY"),
    ] {
        let script = database(false);
        let mut capture = running(&script, mode);
        script.create_bare_table("C", &["P".to_owned()], has_key, logging);
        script.commit(&[insert("C", 1), update("C", 1, "P", "new"), insert("B", 2)]);
        for _ in 0..2 {
            capture.catch_up().unwrap();
            let warnings = capture.warnings();
            assert!(warnings.contains(&format!(r#"ALTER TABLE "SHOP"."C" {sql}"#)), "{warnings}");
            assert_eq!(capture.operations("C"), "");
            assert_eq!(capture.operations("B"), format!("{FIRST_READ} c"));
            capture.crash(100, 100);
        }
        script.define("C", &fix);
        assert_converges(&mut capture);
        assert_eq!(capture.warnings(), "");
    }
}

#[test]
fn a_table_that_joins_or_returns_is_read() {
    for mode in [OnTableChange::Fail, OnTableChange::Snapshot] {
        let script = database(false);
        let mut capture = Capture::new(&script, mode);
        for round in 0..2 {
            capture.excluded = "B";
            capture.catch_up().unwrap();
            script.commit(&[insert("B", 2 + round)]);
            script.add_column("B", &format!("R{round}"));
            script.settle();
            script.commit(&[insert("A", 2 + round)]);
            capture.catch_up().unwrap();
            script.commit(&[insert("A", 12 + round)]);
            capture.catch_up().unwrap();
            capture.crash(100, 100);
            capture.excluded = "X";
            // The table's description is durable, but no offset after it.
            capture.turn(1).unwrap();
            capture.crash(100, 0);
            assert_converges(&mut capture);
            capture.crash(100, 100);
        }
        assert_eq!(capture.operations(STEADY), FIRST_READ);
    }
}

#[test]
fn a_joined_table_gets_the_changes_of_a_transaction_that_was_already_open() {
    let script = database(false);
    let mut capture = Capture::new(&script, OnTableChange::Snapshot);
    capture.excluded = "B";
    capture.catch_up().unwrap();
    script.commit_after(&[insert("B", 2)], || {
        capture.catch_up().unwrap();
        script.commit(&[insert("A", 2)]);
        capture.catch_up().unwrap();
        capture.crash(100, 100);
        capture.excluded = "X";
        capture.catch_up().unwrap();
        assert!(capture.warnings().contains("SHOP.B joined while"), "{}", capture.warnings());
        capture.crash(100, 100);
    });
    assert_converges(&mut capture);
}

/// A step of a history. Each index selects among the tables, columns or rows that exist by then.
#[derive(Clone, Debug)]
enum Action {
    Write { table: usize, kind: u8 },
    Create { name: usize, has_key: bool, is_logged: bool },
    Define { table: usize, kind: u8, other: usize, column: usize },
    Settle,
    Turn(usize),
    CatchUp,
    Crash { kept: usize, stored: usize },
}

fn action() -> impl Strategy<Value = Action> {
    let share = || prop_oneof![Just(100), 0..100_usize];
    prop_oneof![
        6 => (0..12_usize, 0..4_u8).prop_map(|(table, kind)| Action::Write { table, kind }),
        1 => (0..4_usize, any::<bool>(), any::<bool>())
            .prop_map(|(name, has_key, is_logged)| Action::Create { name, has_key, is_logged }),
        7 => (0..12_usize, 0..13_u8, 0..12_usize, 0..6_usize)
            .prop_map(|(table, kind, other, column)| Action::Define { table, kind, other, column }),
        1 => Just(Action::Settle),
        2 => (1..4_usize).prop_map(Action::Turn),
        1 => Just(Action::CatchUp),
        2 => (share(), share()).prop_map(|(kept, stored)| Action::Crash { kept, stored }),
    ]
}

fn pick<T: Clone>(choices: &[T], index: usize) -> Option<T> {
    choices.get(index % choices.len().max(1)).cloned()
}

/// Runs the statement of an action, if the database allows it now. `serial` is unique.
fn run(script: &Script, action: &Action, serial: u64) -> Option<()> {
    let mut tables: Vec<_> =
        script.simulation().catalog().into_iter().map(|it| it.layout).collect();
    tables.retain(|table| table.name.table != STEADY);
    let is_free = |name: &&str| tables.iter().all(|table| table.name.table != *name);
    let free: Vec<_> = TABLES.into_iter().filter(is_free).collect();
    match *action {
        Action::Create { name, has_key, is_logged } => {
            let logging =
                if is_logged { SupplementalLogging::All } else { SupplementalLogging::None };
            let name = pick(&free, name)?;
            println!("create {name} {has_key} {logging:?}");
            script.create_bare_table(name, &["P".to_owned()], has_key, logging);
        }
        Action::Write { table, kind } => {
            let table = pick(&tables, table)?;
            let (name, rows) = (&table.name.table, &script.simulation().tables_now()[&table.name]);
            let first = rows.first().map(|row| row["ID"].as_ref().unwrap().parse().unwrap());
            let (id, mut statements) = match (kind, first) {
                (1, Some(id)) => (id, Vec::new()),
                (2, Some(id)) => {
                    (serial, vec![Dml::Rekey { table: name.clone(), ids: vec![(id, serial)] }])
                }
                _ => (serial, vec![insert(name, serial)]),
            };
            let columns = table.columns.iter().skip(1).map(|column| &column.name);
            statements.extend(columns.map(|it| update(name, id, it, &format!("{it}{serial}"))));
            statements.extend(
                first.filter(|_| kind == 3).map(|id| Dml::Delete { table: name.clone(), id }),
            );
            statements.insert(statements.len() / 2, insert(STEADY, serial));
            println!("{statements:?}");
            script.commit(&statements);
        }
        Action::Define { table, kind, other, column } => {
            let table = pick(&tables, table)?;
            let own: Vec<_> = table.columns.iter().skip(1).map(|it| it.name.clone()).collect();
            let unused = COLUMNS.map(str::to_owned).into_iter().filter(|it| !own.contains(it));
            let (old, new) = (pick(&own, column), pick(&Vec::from_iter(unused), other));
            let ddl = match kind {
                0 => Ddl::AddColumn { column: new?, default: None },
                1 => Ddl::AddColumn { column: new?, default: Some(format!("d{serial}")) },
                2..=4 => Ddl::RenameColumn { from: old?, to: new? },
                5 => Ddl::DropColumn(old?),
                6 | 7 => Ddl::Rename(pick(&free, other)?.to_owned()),
                8 => Ddl::Drop,
                9 => Ddl::Truncate,
                10 => Ddl::Move,
                11 => Ddl::Key(table.primary_key.is_empty()),
                _ => Ddl::Logging(table.logging == SupplementalLogging::None),
            };
            println!("{} {ddl:?}", table.name);
            script.define(&table.name.table, &ddl);
        }
        _ => script.settle(),
    }
    Some(())
}

proptest! {
    #![proptest_config(highwater_testkit::config(highwater_testkit::sample(80)))]

    /// The migration property: whatever the DDL, lag and crashes, the task never stops, the copy
    /// converges, and a table without DDL gets each of its changes. Only a crash inside a
    /// transaction can cause that table to be read again.
    #[test]
    fn any_migration_converges(
        has_dictionary: bool,
        actions in prop::collection::vec(action(), 1..30),
    ) {
        println!("-- a new history");
        let script = database(has_dictionary);
        let mut capture = running(&script, OnTableChange::Snapshot);
        capture.crash(100, 100);
        for (serial, action) in (2..).zip(&actions) {
            match *action {
                Action::Turn(turns) => capture.turn(turns).unwrap(),
                Action::CatchUp => capture.catch_up().unwrap(),
                Action::Crash { kept, stored } => capture.crash(kept, stored),
                _ => drop(run(&script, action, serial)),
            }
        }
        for table in script.simulation().catalog().into_iter().map(|it| it.layout) {
            if table.primary_key.is_empty() {
                script.define(&table.name.table, &Ddl::Key(true));
            }
            if table.logging == SupplementalLogging::None {
                script.define(&table.name.table, &Ddl::Logging(true));
            }
        }
        capture.catch_up().unwrap();
        let (copy, source) = (capture.copy(), capture.source());
        let operations = TABLES.map(|table| capture.operations(table));
        prop_assert_eq!(&copy, &source, "{:?}", operations);
        let inserts = " c".repeat(source[STEADY].len() - 1);
        let (steady, once) = (capture.operations(STEADY), format!("{FIRST_READ}{inserts}"));
        // After a crash, a transaction may gain changes, which repeats some of its others.
        let may_repeat = actions.iter().any(|action| matches!(action, Action::Crash { .. }));
        let repeats = steady.strip_prefix(&once).filter(|rest| may_repeat || rest.is_empty());
        let is_streamed = repeats.is_some_and(|rest| rest.replace(" c", "").is_empty());
        // If a transaction resumes with another size, all its tables are read again.
        let may_interrupt = actions.iter().any(|action| match *action {
            Action::Crash { kept, stored } => kept < 100 || stored < 100,
            _ => false,
        });
        let is_reread = may_interrupt && steady.matches("snapshot_begin").count() > 1;
        prop_assert!(is_streamed || is_reread, "{}", steady);
    }
}
