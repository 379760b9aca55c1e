use std::sync::Arc;

use highwater_cdc::schema::{Dialect, SchemaChange};

use crate::schema::sample::{self, cursor, point};
use crate::schema::{Ddl, KeyRules, LayoutVersion, Layouts, classify};
use crate::{TableLayout, TableName};

/// Starts from a table `HR.T (ID, A, SSN)` that release 0.2.0 stored, whose `SSN` is excluded.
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

    /// Applies a statement while the dictionary shows `columns`, restarts, and returns the change.
    fn run(&mut self, sql: &str, columns: &[&str]) -> String {
        self.scn += 100;
        let before = self.current();
        let mut class = classify(sql);
        let apply = |migration: &mut Self, class: &_| {
            let (at, table) = (point(1, migration.scn, migration.scn), &migration.table);
            let layout = TableLayout { name: table.clone(), ..sample::layout(columns) };
            let ddl = Ddl { at, time_us: i64::MAX, table, class, sql };
            migration.layouts.apply(&ddl, Some(layout)).unwrap();
        };
        apply(self, &class);
        if let crate::schema::DdlClass::Rename { to } = class {
            (self.table, class) = (to.beside(&self.table), crate::schema::DdlClass::Create);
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
    let (mut migration, same) = (Migration::new(), ["ID", "A", "SSN"]);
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
