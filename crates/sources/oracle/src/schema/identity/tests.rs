use std::sync::Arc;

use highwater_cdc::schema::{Dialect, SchemaChange};

use crate::mining::table_filter::ColumnFilter;
use crate::schema::sample::{self, cursor, point};
use crate::schema::{Ddl, DdlClass, KeyRules, LastDdl, LayoutVersion, Layouts, Skipped, classify};
use crate::{Scn, TableLayout, TableName};

/// Test fixture for a series of DDL statements. It starts with a table `HR.T (ID, A, SSN)` as
/// stored by release 0.2.0. The column `SSN` is excluded.
struct Migration {
    layouts: Layouts,
    table: TableName,
    scn: u64,
}

impl Migration {
    fn new() -> Self {
        let columns = ["ID", "A", "SSN"].map(sample::column).to_vec();
        let layouts = restored(vec![LayoutVersion { columns, ..sample::version(1, 100) }]);
        Self { layouts, table: sample::table(), scn: 100 }
    }

    fn current(&self) -> Arc<LayoutVersion> {
        self.layouts.current(&self.table).unwrap().clone()
    }

    /// Applies a DDL statement while the dictionary shows `columns`, then simulates a restart.
    /// Returns the resulting schema change as SQL.
    fn run(&mut self, sql: &str, columns: &[&str]) -> String {
        self.scn += 100;
        let before = self.current();
        let mut class = classify(sql);
        let apply = |migration: &mut Self, class: &_| {
            let at = point(1, migration.scn, migration.scn);
            let table = &migration.table;
            let layout = TableLayout { name: table.clone(), ..sample::layout(columns) };
            let ddl = Ddl { at, time_us: i64::MAX, table, class, sql };
            migration.layouts.apply(&ddl, Some(layout)).unwrap();
        };
        apply(self, &class);
        if let DdlClass::Rename { to } = class {
            (self.table, class) = (to.beside(&self.table), DdlClass::Create);
            apply(self, &class);
        }

        let [before, after] =
            [before, self.current()].map(|version| version.description(("", 0), |_| false));
        self.layouts = restored(vec![LayoutVersion::read(&after).unwrap()]);
        let change = SchemaChange::between(Some(&before), &after);
        let statement = change.map(|change| change.statement(Dialect::Oracle)).unwrap_or_default();
        statement.replace('"', "").replace("ALTER TABLE HR.T ", "")
    }

    fn visible(&self) -> Vec<String> {
        let version = self.current();
        let names = version.columns.iter().map(|column| column.name.clone());
        names.filter(|name| !self.layouts.withholds(&version, name)).collect()
    }
}

fn named(table: &str) -> TableName {
    TableName { table: table.to_owned(), ..sample::table() }
}

fn layout_of(table: &str, columns: &[&str]) -> TableLayout {
    TableLayout { name: named(table), ..sample::layout(columns) }
}

/// Helpers for tests with several tables. Unless stated otherwise, each table has the columns `(ID,
/// A, SSN)`.
impl Migration {
    /// Applies a rename from one captured table name to another. `is_present` is whether the
    /// dictionary still has a table with the new name.
    fn rename(&mut self, from: &str, to: &str, is_present: bool) {
        self.scn += 100;
        let sql = &format!("RENAME {from} TO {to}");
        let at = point(1, self.scn, self.scn);
        let table = &named(from);
        let class = &classify(sql);
        let ddl = Ddl { at, time_us: 0, table, class, sql };
        self.layouts.apply(&ddl, None).unwrap();
        self.table = named(to);
        let layout = is_present.then(|| layout_of(to, &["ID", "A", "SSN"]));
        let created = Ddl { table: &self.table, class: &DdlClass::Create, ..ddl };
        self.layouts.apply(&created, layout).unwrap();
    }

    /// Starts capturing a table with this dictionary layout, as after an operator has set the
    /// position manually.
    fn meet(&mut self, layout: TableLayout, last_ddl: LastDdl) {
        self.table = layout.name.clone();
        self.layouts.begin(layout, last_ddl, &cursor(self.scn, None)).unwrap();
    }

    /// Assigns the object numbers 1, 2, and so on to `tables`. Returns the number of layout
    /// versions that hide more columns as a result.
    fn list_objects(&mut self, tables: &[&str]) -> usize {
        let numbers = tables.iter().map(|table| Arc::new(named(table))).zip(1..);
        self.layouts.follow_objects(numbers.collect()).len()
    }

    fn restart(&mut self) {
        let stored = self.layouts.tables.values().flat_map(|versions| versions.all().iter());
        let stored = stored.map(|version| version.description(("", 0), |_| false));
        self.layouts =
            restored(stored.map(|stored| LayoutVersion::read(&stored).unwrap()).collect());
    }
}

fn restored(stored: Vec<LayoutVersion>) -> Layouts {
    let hides = |table: &TableName, column: &str| table.table == "T" && column == "SSN";
    let mut layouts = Layouts::new(KeyRules::default(), Arc::new(hides));
    layouts.restore(stored, &cursor(u64::from(u32::MAX), None));
    layouts
}

#[test]
fn an_exclusion_follows_its_column_through_renames() {
    let mut migration = Migration::new();
    let renamed = migration.run("alter table hr.t rename column ssn to tax", &["ID", "A", "TAX"]);
    assert_eq!(renamed, "RENAME COLUMN SSN TO TAX");
    assert_eq!(migration.run("ALTER TABLE hr.t RENAME TO u", &["ID", "A", "TAX"]), "RENAME TO U");
    assert_eq!(migration.visible(), ["ID", "A"]);
    migration.run("CREATE TABLE hr.u AS SELECT * FROM hr.copy", &["ID", "A", "TAX"]);
    assert_eq!(migration.visible(), ["ID", "A"]);
    assert_eq!(migration.current().identity.revision, 1, "a created table has a new id");
}

#[test]
fn only_the_statement_proves_a_drop() {
    for sql in ["DROP COLUMN ssn", "DROP (ssn)", "SET UNUSED (\"SSN\")", "SET UNUSED COLUMN ssn"] {
        let mut migration = Migration::new();
        migration.run(&format!("ALTER TABLE hr.t {sql}"), &["ID", "A", "B"]);
        assert_eq!(migration.current().identity.dropped.len(), 1, "{sql}");
        assert_eq!(migration.visible(), ["ID", "A", "B"], "{sql}");
    }
    let mut migration = Migration::new();
    migration.run("ALTER TABLE hr.t ADD (b NUMBER)", &["ID", "A", "TAX", "B"]);
    let identity = &migration.current().identity;
    assert!(identity.dropped.is_empty() && identity.is_unproven);
    assert_eq!(migration.visible(), ["ID", "A"]);
}

#[test]
fn a_reused_name_gets_a_new_id_although_the_dictionary_looks_unchanged() {
    let mut migration = Migration::new();
    let same = ["ID", "A", "SSN"];
    assert!(
        migration.run("ALTER TABLE hr.t DROP COLUMN a", &same).starts_with("DROP COLUMN A; ADD A")
    );
    assert!(migration.current().identity.is_unproven);
    migration.run("ALTER TABLE hr.t RENAME COLUMN ssn TO a", &same);
    assert_eq!(migration.visible(), ["ID"]);
}

#[test]
fn a_swap_of_names_that_the_dictionary_already_shows_hides_both_columns() {
    let mut migration = Migration::new();
    migration.run("ALTER TABLE hr.t RENAME COLUMN a TO tmp", &["ID", "SSN", "A"]);
    assert_eq!(migration.visible(), ["ID"]);
}

#[test]
fn an_exclusion_passes_through_a_name_that_the_dictionary_has_lost() {
    let mut chain = Migration::new();
    chain.rename("T", "U", false);
    chain.rename("U", "V", true);
    assert_eq!(chain.visible(), ["ID", "A"]);

    let mut swap = Migration::new();
    swap.meet(layout_of("B", &["ID", "A", "SSN"]), LastDdl::LongAgo);
    swap.rename("T", "TMP", false);
    swap.rename("B", "T", true);
    swap.rename("TMP", "B", true);
    assert_eq!(swap.visible(), ["ID", "A"]);
}

#[test]
fn an_exclusion_follows_its_object_across_a_restart_between_renames() {
    for is_met_first in [false, true] {
        let mut migration = Migration::new();
        migration.list_objects(&["T"]);
        migration.rename("T", "U", false);
        migration.restart();
        migration.list_objects(&["V", "UNRELATED"]);
        if is_met_first {
            migration.meet(layout_of("V", &["ID", "A", "SSN"]), LastDdl::LongAgo);
            assert_eq!(migration.visible(), ["ID", "A"]);
        }
        migration.rename("U", "V", true);
        assert_eq!(migration.visible(), ["ID", "A"]);
        migration.meet(layout_of("UNRELATED", &["ID", "SSN"]), LastDdl::LongAgo);
        assert_eq!(migration.visible(), ["ID", "SSN"]);
    }
}

#[test]
fn an_exclusion_follows_its_object_before_a_swap_of_tables_is_read() {
    let mut migration = Migration::new();
    assert_eq!(migration.list_objects(&["T", "B"]), 0);
    migration.meet(layout_of("B", &["ID", "A", "SSN"]), LastDdl::LongAgo);
    migration.restart();
    assert_eq!(migration.list_objects(&["T", "B"]), 0);
    assert_eq!(migration.visible(), ["ID", "A", "SSN"]);
    assert_eq!(migration.list_objects(&["B", "T"]), 1);
    assert_eq!(migration.visible(), ["ID", "A"]);
    assert_eq!(migration.list_objects(&["B", "T"]), 0);
}

#[test]
fn skipped_ddl_withholds_an_old_name_that_a_hidden_column_may_have_taken() {
    // The statements `DROP COLUMN a` and `RENAME COLUMN ssn TO a` were skipped.
    let mut migration = Migration::new();
    let before = migration.current();
    migration.meet(layout_of("T", &["ID", "A"]), LastDdl::LongAgo);
    let after = migration.current();
    assert_eq!(migration.visible(), ["ID"]);
    assert_ne!(after.identity.columns["A"].id, before.identity.columns["A"].id);
    assert!(after.identity.is_unproven);
    assert!(migration.layouts.hiding_warnings(&after)[0].contains("HR.T.A stays hidden"));

    let mut with_later_ddl = Migration::new();
    with_later_ddl.meet(layout_of("T", &["ID", "A", "B"]), LastDdl::At(Scn(200)));
    with_later_ddl.run("ALTER TABLE hr.t ADD (b NUMBER)", &["ID", "A", "B"]);
    assert_eq!(with_later_ddl.visible(), ["ID"]);
}

#[test]
fn skipped_ddl_that_reuses_the_hidden_name_withholds_the_columns_before_it() {
    // The statements `DROP COLUMN a`, `RENAME COLUMN ssn TO a` and `ADD ssn` were skipped.
    let visible = |skipped, columns: &[&str], last_ddl| {
        let mut migration = Migration::new();
        migration.layouts.skipped = skipped;
        migration.meet(layout_of("T", columns), last_ddl);
        migration.visible()
    };
    let same = ["ID", "A", "SSN"];
    let skipped = Skipped::From(Scn(50));
    assert_eq!(visible(skipped, &same, LastDdl::At(Scn(60))), ["ID"]);
    assert_eq!(visible(skipped, &same, LastDdl::At(Scn(40))), ["ID", "A"]);
    assert_eq!(visible(Skipped::Nothing, &same, LastDdl::At(Scn(60))), ["ID", "A"]);
    assert_eq!(visible(Skipped::Unknown, &same, LastDdl::At(Scn(101))), ["ID"]);
    assert_eq!(visible(Skipped::Unknown, &same, LastDdl::At(Scn(100))), ["ID", "A"]);
    assert_eq!(visible(Skipped::Unknown, &["ID", "A", "SSN", "B"], LastDdl::LongAgo), ["ID", "B"]);
}

#[test]
fn skipped_ddl_withholds_no_column_that_cannot_be_the_hidden_one() {
    let mut migration = Migration::new();
    migration.meet(layout_of("T", &["ID", "A", "SSN", "B"]), LastDdl::LongAgo);
    assert_eq!(migration.visible(), ["ID", "A", "B"]);
    migration.meet(layout_of("T", &["ID", "SSN", "B"]), LastDdl::LongAgo);
    assert_eq!(migration.visible(), ["ID", "B"]);

    let mut migration = Migration::new();
    let mut layout = layout_of("T", &["ID", "A", "SSN"]);
    "DATE".clone_into(&mut layout.columns[1].type_name);
    migration.meet(layout.clone(), LastDdl::LongAgo);
    layout.columns.pop();
    migration.meet(layout, LastDdl::LongAgo);
    assert_eq!(migration.visible(), ["ID", "A"]);
}

#[test]
fn a_rebuilt_table_without_the_hidden_name_has_its_new_names_withheld() {
    for columns in [&["ID", "TAX"][..], &["ID", "TAX", "A"], &["ID", "A", "B", "TAX"]] {
        let mut migration = Migration::new();
        migration.run("CREATE TABLE hr.t AS SELECT * FROM hr.copy", columns);
        assert!(migration.visible().iter().all(|name| name == "ID" || name == "A"), "{columns:?}");
        assert!(!migration.layouts.hiding_warnings(&migration.current()).is_empty());
    }
}

#[test]
fn a_hidden_column_is_followed_through_names_that_the_dictionary_no_longer_has() {
    let mut layouts = restored(Vec::new());
    let table = named("T");
    let statements = [
        "CREATE TABLE T (ID NUMBER, A NUMBER, SSN NUMBER)",
        "ALTER TABLE T RENAME COLUMN SSN TO C",
        "ALTER TABLE T RENAME COLUMN C TO D",
    ];
    for (scn, sql) in (100..).zip(statements) {
        let at = point(1, scn, scn);
        let class = &classify(sql);
        layouts.follow_hidden(&table, 7, at, sql, &[]);
        let ddl = Ddl { at, time_us: i64::MAX, table: &table, class, sql };
        layouts.apply(&ddl, Some(layout_of("T", &["ID", "A", "D"]))).unwrap();
        let stored = layouts.current(&table).unwrap().description(("", 0), |_| false);
        layouts = restored(vec![LayoutVersion::read(&stored).unwrap()]);
    }
    assert_eq!(Migration { layouts, table, scn: 0 }.visible(), ["ID", "A"]);
}

#[test]
fn the_patterns_for_a_former_table_name_apply_to_later_columns() {
    let version = |table, columns: &[&str]| LayoutVersion {
        table: named(table),
        columns: columns.iter().copied().map(sample::column).collect(),
        ..sample::version(1, 100)
    };
    // Returns whether SSN2 and A are hidden, and whether the task stops.
    let outcome = |key: &str, pattern: &str| {
        let config = highwater_connector::Config::default().with(key, pattern);
        let filter = ColumnFilter::default().with_rules(&config).unwrap();
        let rules = filter.clone();
        let hides: super::IsExcluded = Arc::new(move |table, column| rules.excludes(table, column));
        let mut last = version("T", &["ID"]);
        for mut next in [version("U", &["ID"]), version("V", &["ID", "SSN2", "A"])] {
            next.identify(super::Predecessor::Same(&last), &super::ColumnEdit::None, &hides);
            last = next;
        }
        let is_hidden = |column| last.rule_names(column).any(|it| hides(&it.table, it.column));
        (["SSN2", "A"].map(is_hidden), filter.check_rename(&last).is_err())
    };

    assert_eq!(outcome("column.exclude.list", r"HR\.T\.SSN.*"), ([true, false], false));
    assert_eq!(outcome("column.mask.with.3.chars", r"HR\.U\.SSN.*"), ([true, false], false));
    assert_eq!(outcome("column.include.list", r"HR\.V\..*"), ([false, false], false));
    assert_eq!(outcome("column.include.list", r"HR\.T\.(ID|A)"), ([true, true], true));
    assert_eq!(outcome("column.include.list", r"HR\.[TV]\.(ID|A)"), ([true, false], false));
}

#[test]
fn an_optional_column_is_hidden_if_it_is_added_after_a_rename_of_its_table() {
    let hides: super::IsExcluded =
        Arc::new(|table, column| table.table == "T" && matches!(column, "" | "PIN"));
    let version = |table, columns: &[&str]| LayoutVersion {
        table: named(table),
        columns: columns.iter().copied().map(sample::column).collect(),
        ..sample::version(1, 100)
    };

    let mut last = version("T", &["ID"]);
    for mut next in [version("U", &["ID"]), version("U", &["ID", "PIN", "A"])] {
        next.identify(super::Predecessor::Same(&last), &super::ColumnEdit::None, &hides);
        last = next;
    }

    let is_hidden = ["PIN", "A"].map(|column| !last.hidden_names(column, &hides).is_empty());
    assert_eq!(is_hidden, [true, false]);
}
