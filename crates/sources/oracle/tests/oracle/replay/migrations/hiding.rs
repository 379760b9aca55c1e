//! Migrations of tables with an excluded column (rule R10).

use highwater_oracle::SupplementalLogging;
use highwater_oracle::engine::OnTableChange;
use highwater_oracle_sim::{Ddl, Script};
use proptest::prelude::*;

use super::replica::Capture;
use super::{STEADY, database, insert, pick, running, update};

/// Returns a capture that has caught up, and excludes the column `Q` of every table.
fn hiding(script: &Script) -> Capture<'_> {
    let mut capture = Capture::new(script, OnTableChange::Snapshot);
    capture.hidden = Some(r".*\.Q");
    capture.catch_up().unwrap();
    capture
}

/// Stores an offset after all statements so far, and stops the engine.
fn stop(script: &Script, capture: &mut Capture<'_>, id: u64) {
    capture.catch_up().unwrap();
    script.commit(&[insert(STEADY, id)]);
    capture.catch_up().unwrap();
    capture.crash(100, 100);
}

/// Returns the columns that have a value in the copy of a table's first row.
fn delivered(capture: &Capture<'_>, table: &str) -> Vec<String> {
    capture.copy()[table]["1"].keys().cloned().collect()
}

#[test]
fn a_rename_in_a_table_that_was_never_described_survives_a_restart() {
    let script = database(false);
    let mut capture = hiding(&script);
    let columns = ["P".to_owned(), "Q".to_owned()];
    script.create_bare_table("C", &columns, false, SupplementalLogging::All);
    script.commit(&[insert("C", 1), update("C", 1, "P", "p"), update("C", 1, "Q", "secret")]);
    for (id, from, to) in [(2, "Q", "R"), (3, "R", "S")] {
        script.define("C", &Ddl::RenameColumn { from: from.to_owned(), to: to.to_owned() });
        stop(&script, &mut capture, id);
    }
    script.define("C", &Ddl::Key(true));
    script.settle();
    stop(&script, &mut capture, 4);
    assert_eq!(delivered(&capture, "C"), ["ID", "P"]);
    assert_eq!(capture.offset.as_ref().unwrap().text("renamed_columns"), None);
}

#[test]
fn a_key_change_in_the_second_of_the_stored_offset_withholds_no_column() {
    let script = database(false);
    let mut capture = hiding(&script);
    stop(&script, &mut capture, 2);
    script.define("A", &Ddl::Key(false));
    script.define("A", &Ddl::KeyOf(vec!["P".to_owned()]));
    script.settle();
    capture.catch_up().unwrap();
    assert!(!capture.warnings().contains("stays hidden"), "{}", capture.warnings());
    assert_eq!(delivered(&capture, "A"), ["ID", "P"]);
}

fn rename(script: &Script, table: &str, renames: &[(&str, &str)]) {
    for &(from, to) in renames {
        script.define(table, &Ddl::RenameColumn { from: from.to_owned(), to: to.to_owned() });
    }
}

/// Creates the table `C`, whose column `Q` has a secret.
fn create_with_secret(script: &Script, has_key: bool) {
    let columns = ["P", "Q", "Z"].map(str::to_owned);
    script.create_bare_table("C", &columns, has_key, SupplementalLogging::All);
    let values = [("P", "p"), ("Q", "secret"), ("Z", "z")].map(|(to, it)| update("C", 1, to, it));
    script.commit(&[&[insert("C", 1)], &values[..]].concat());
}

#[test]
fn an_offset_reset_reveals_no_column_of_a_table_that_waits() {
    let swap = [("Q", "R"), ("P", "Q"), ("R", "P")];
    let reuse = [("Q", "R"), ("Z", "Q")];
    for renames in [&swap[..1], &swap, &reuse] {
        for (was_described, is_mined) in [(false, true), (false, false), (true, false)] {
            let script = database(false);
            let mut capture = hiding(&script);
            create_with_secret(&script, was_described);
            stop(&script, &mut capture, 2);
            script.define("C", &Ddl::Key(false));
            rename(&script, "C", renames);
            if is_mined {
                stop(&script, &mut capture, 3);
            }
            script.settle();
            capture.reset();
            stop(&script, &mut capture, 4);
            script.define("C", &Ddl::Key(true));
            script.settle();
            capture.catch_up().unwrap();
            let case = format!("{renames:?} {was_described} {is_mined}");
            assert!(!capture.has_logged("secret"), "{case}");
            assert!(capture.warnings().contains("values of SHOP.C.Q"), "{case}");
            assert_eq!(delivered(&capture, "C")[0], "ID", "{case}");
        }
    }
}

#[test]
fn a_column_that_was_added_in_skipped_redo_is_reported() {
    let script = database(false);
    let mut capture = hiding(&script);
    assert!(!capture.warnings().contains("new column names"), "{}", capture.warnings());
    stop(&script, &mut capture, 2);
    script.define("A", &Ddl::AddColumn { column: "R".to_owned(), default: None });
    script.settle();
    capture.reset();
    capture.catch_up().unwrap();
    assert!(capture.warnings().contains("A has new column names (R)"), "{}", capture.warnings());
}

#[test]
fn a_waiting_table_keeps_a_skipped_rename_hidden_under_its_next_name() {
    let script = database(false);
    let mut capture = hiding(&script);
    create_with_secret(&script, false);
    stop(&script, &mut capture, 2);
    rename(&script, "C", &[("Q", "R")]);
    capture.reset();
    capture.turn(1).unwrap();
    script.define("C", &Ddl::Rename("D".to_owned()));
    script.commit(&[update("D", 1, "R", "secret")]);
    script.define("D", &Ddl::Key(true));
    script.settle();
    capture.catch_up().unwrap();
    assert!(!capture.has_logged("secret"));
    assert_eq!(delivered(&capture, "D"), ["ID", "Z"]);
}

#[test]
fn a_first_version_that_is_ahead_of_the_redo_reveals_nothing_after_a_reset() {
    let script = database(false);
    let mut capture = hiding(&script);
    create_with_secret(&script, false);
    stop(&script, &mut capture, 2);
    script.define("C", &Ddl::Rename("D".to_owned()));
    script.define("D", &Ddl::Key(true));
    rename(&script, "D", &[("Z", "R"), ("Q", "Z")]);
    capture.turn(1).unwrap();
    capture.reset();
    script.settle();
    capture.catch_up().unwrap();
    assert!(!capture.has_logged("secret"));
    assert_eq!(delivered(&capture, "D")[0], "ID");
}

#[test]
fn a_list_of_included_columns_applies_before_the_first_description() {
    for has_key in [false, true] {
        let script = database(false);
        let mut capture = Capture::new(&script, OnTableChange::Snapshot);
        // Like an include list, this also hides the empty name.
        capture.hidden = Some(r".*\.[QS]?");
        capture.catch_up().unwrap();
        create_with_secret(&script, has_key);
        rename(&script, "C", &[("Q", "S"), ("S", "R")]);
        stop(&script, &mut capture, 2);
        script.define("C", &Ddl::Key(true));
        script.settle();
        capture.catch_up().unwrap();
        assert_eq!(delivered(&capture, "C"), ["ID", "P", "Z"]);
    }
}

#[test]
fn a_rule_follows_a_table_that_is_renamed_before_its_first_description() {
    for renames in [&[][..], &[("Q", "R")]] {
        for (has_key, is_stopped) in [(true, false), (true, true), (false, false), (false, true)] {
            let script = database(false);
            let mut capture = Capture::new(&script, OnTableChange::Snapshot);
            capture.hidden = Some(r"SHOP\.C\.Q");
            capture.catch_up().unwrap();
            create_with_secret(&script, has_key);
            if !has_key {
                capture.catch_up().unwrap();
            }
            if is_stopped {
                capture.crash(100, 100);
            }
            script.define("C", &Ddl::Rename("D".to_owned()));
            rename(&script, "D", renames);
            script.define("D", &Ddl::Key(true));
            script.settle();
            capture.catch_up().unwrap();
            assert!(!capture.has_logged("secret"), "{renames:?} {has_key} {is_stopped}");
            assert_eq!(delivered(&capture, "D"), ["ID", "P", "Z"]);
        }
    }
}

#[test]
fn a_column_stays_hidden_if_it_is_renamed_while_its_table_has_another_name() {
    for (has_key, has_dictionary) in [(false, false), (false, true), (true, false), (true, true)] {
        let script = database(has_dictionary);
        let mut capture = Capture::new(&script, OnTableChange::Snapshot);
        capture.hidden = Some(r"SHOP\.C\.Q");
        stop(&script, &mut capture, 2);
        create_with_secret(&script, has_key);
        script.define("C", &Ddl::Rename("D".to_owned()));
        rename(&script, "D", &[("Q", "R")]);
        script.commit(&[update("D", 1, "R", "secret")]);
        script.define("D", &Ddl::Rename("C".to_owned()));
        if !has_key {
            script.define("C", &Ddl::Key(true));
        }
        script.settle();
        capture.catch_up().unwrap();
        assert!(!capture.has_logged("secret"), "key: {has_key}, dictionary: {has_dictionary}");
        assert_eq!(delivered(&capture, "C"), ["ID", "P", "Z"]);
    }
}

#[test]
fn a_renamed_table_inherits_the_doubt_about_skipped_redo() {
    let script = database(true);
    let mut capture = hiding(&script);
    create_with_secret(&script, true);
    stop(&script, &mut capture, 2);
    capture.reset();
    rename(&script, "C", &[("Q", "R")]);
    script.define("C", &Ddl::Key(false));
    capture.turn(1).unwrap();
    rename(&script, "C", &[("R", "S")]);
    script.commit(&[update("C", 1, "S", "secret")]);
    rename(&script, "C", &[("Z", "R")]);
    script.add_column("C", "Q");
    script.define("C", &Ddl::Rename("D".to_owned()));
    rename(&script, "D", &[("R", "Z")]);
    script.define("D", &Ddl::Key(true));
    script.settle();
    capture.catch_up().unwrap();
    assert!(!capture.has_logged("secret"));
    assert!(capture.copy().contains_key("D"), "{}", capture.warnings());
}

#[test]
fn a_name_that_is_reused_in_unmined_redo_withholds_no_other_column() {
    let script = database(false);
    let mut capture = hiding(&script);
    create_with_secret(&script, false);
    script.define("C", &Ddl::KeyOf(vec!["Z".to_owned()]));
    script.settle();
    stop(&script, &mut capture, 2);
    script.add_column("C", "R");
    script.define("C", &Ddl::DropColumn("R".to_owned()));
    rename(&script, "C", &[("P", "R")]);
    script.add_column("C", "P");
    script.commit(&[update("C", 1, "P", "new")]);
    script.settle();
    capture.catch_up().unwrap();
    assert_eq!(delivered(&capture, "C"), ["ID", "P", "R", "Z"]);
    assert!(!capture.has_logged("secret"));
}

#[test]
fn a_table_whose_key_has_hidden_values_waits_until_the_rule_is_removed() {
    let script = database(false);
    let mut capture = hiding(&script);
    create_with_secret(&script, true);
    stop(&script, &mut capture, 2);
    rename(&script, "C", &[("Q", "R")]);
    script.define("C", &Ddl::Key(false));
    script.define("C", &Ddl::KeyOf(vec!["R".to_owned()]));
    for id in [3, 4] {
        script.commit(&[update("C", 1, "P", &format!("p{id}"))]);
        capture.catch_up().unwrap();
        assert!(capture.warnings().contains("its key column R may hold"), "{}", capture.warnings());
        stop(&script, &mut capture, id);
        script.settle();
    }
    assert!(!capture.has_logged("secret"));
    assert_eq!(capture.copy()[STEADY].len(), 4);
    capture.hidden = None;
    capture.catch_up().unwrap();
    assert_eq!(capture.copy()["C"], capture.source()["C"]);
}

#[test]
fn a_hidden_column_that_becomes_the_key_in_skipped_redo_stays_hidden() {
    let script = database(false);
    let mut capture = hiding(&script);
    create_with_secret(&script, true);
    stop(&script, &mut capture, 2);
    script.define("C", &Ddl::Key(false));
    // A mining step ends at this statement.
    script.create_table("D", &[]);
    rename(&script, "C", &[("Q", "R")]);
    script.define("C", &Ddl::KeyOf(vec!["R".to_owned()]));
    script.settle();
    capture.turn(1).unwrap();
    capture.reset();
    capture.catch_up().unwrap();
    assert!(!capture.has_logged("secret"));
    assert!(capture.warnings().contains("its key column R may hold"), "{}", capture.warnings());
}

#[test]
fn a_restart_after_resetlogs_keeps_the_newest_definition() {
    let script = database(false);
    let mut capture = running(&script, OnTableChange::Fail);
    (2..40).for_each(|id| script.commit(&[insert(STEADY, id)]));
    script.add_column("A", "R");
    script.settle();
    stop(&script, &mut capture, 40);
    script.reset_logs();
    script.settle();
    capture.reset();
    stop(&script, &mut capture, 41);
    script.commit(&[update("A", 1, "R", "restored")]);
    capture.catch_up().unwrap();
    assert!(capture.has_logged(r#""R":"restored""#));
}

/// A step of a history of the table `C`. The indexes select among the names that fit by then.
#[derive(Clone, Debug)]
enum Step {
    Rename(usize, usize),
    Add(usize),
    Drop(usize),
    RenameTable,
    ToggleKey,
    Write,
    Settle,
    Turn(usize),
    Crash(usize, usize),
    Reset,
}

fn step() -> impl Strategy<Value = Step> {
    let share = || prop_oneof![Just(100), 0..100_usize];
    prop_oneof![
        6 => (0..12_usize, 0..12_usize).prop_map(|(from, to)| Step::Rename(from, to)),
        2 => (0..12_usize).prop_map(Step::Add),
        1 => (0..12_usize).prop_map(Step::Drop),
        1 => Just(Step::RenameTable),
        2 => Just(Step::ToggleKey),
        3 => Just(Step::Write),
        1 => Just(Step::Settle),
        4 => (1..6_usize).prop_map(Step::Turn),
        2 => (share(), share()).prop_map(|(kept, stored)| Step::Crash(kept, stored)),
        1 => Just(Step::Reset),
    ]
}

/// The table that [`create_with_secret`] creates, as the steps so far have left it.
struct Subject {
    name: &'static str,
    has_key: bool,
    columns: Vec<&'static str>,
    secret: Option<&'static str>,
}

impl Subject {
    fn run(&mut self, script: &Script, capture: &mut Capture<'_>, step: &Step) -> Option<()> {
        let free = ["P", "Q", "R", "S", "Z"].into_iter().filter(|it| !self.columns.contains(it));
        let free = Vec::from_iter(free);
        match *step {
            Step::Rename(from, to) => {
                let (from, to) = (pick(&self.columns, from)?, pick(&free, to)?);
                println!("rename {from} to {to}");
                rename(script, self.name, &[(from, to)]);
                let names = self.columns.iter_mut().chain(&mut self.secret);
                names.filter(|name| **name == from).for_each(|name| *name = to);
            }
            Step::Add(name) => {
                let name = pick(&free, name)?;
                println!("add {name}");
                script.add_column(self.name, name);
                self.columns.push(name);
            }
            Step::Drop(name) => {
                let name = pick(&self.columns, name)?;
                println!("drop {name}");
                script.define(self.name, &Ddl::DropColumn(name.to_owned()));
                self.columns.retain(|it| *it != name);
                self.secret.take_if(|it| *it == name);
            }
            Step::RenameTable => {
                let to = if self.name == "C" { "D" } else { "C" };
                script.define(self.name, &Ddl::Rename(to.to_owned()));
                self.name = to;
            }
            Step::ToggleKey => {
                self.has_key = !self.has_key;
                script.define(self.name, &Ddl::Key(self.has_key));
            }
            Step::Write => script.commit(&[update(self.name, 1, self.secret?, "secret")]),
            Step::Settle => script.settle(),
            Step::Turn(turns) => capture.turn(turns).unwrap(),
            Step::Crash(kept, stored) => capture.crash(kept, stored),
            Step::Reset => capture.reset(),
        }
        Some(())
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(highwater_testkit::sample(60)))]

    #[test]
    fn no_history_reveals_a_hidden_column_or_stops_the_task(
        has_key: bool,
        has_dictionary: bool,
        rule in prop::sample::select(vec![r".*\.Q", r"SHOP\.C\.Q"]),
        steps in prop::collection::vec(step(), 1..16),
    ) {
        println!("-- a new history");
        let script = database(has_dictionary);
        let mut capture = Capture::new(&script, OnTableChange::Snapshot);
        capture.hidden = Some(rule);
        stop(&script, &mut capture, 2);
        create_with_secret(&script, has_key);
        // Nothing could know of a column that had its name only in skipped redo.
        if steps.iter().any(|step| matches!(step, Step::Reset)) {
            stop(&script, &mut capture, 3);
        }
        let columns = vec!["P", "Q", "Z"];
        let mut subject = Subject { name: "C", has_key, columns, secret: Some("Q") };
        for step in &steps {
            subject.run(&script, &mut capture, step);
        }
        if !subject.has_key {
            script.define(subject.name, &Ddl::Key(true));
        }
        script.settle();
        capture.catch_up().unwrap();
        prop_assert!(!capture.has_logged("secret"));
        prop_assert!(capture.copy().contains_key(subject.name), "{}", capture.warnings());
    }
}
