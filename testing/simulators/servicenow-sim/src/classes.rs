//! Table hierarchies, and changes of a row's class.
//!
//! If the base table of a hierarchy has the field `sys_class_name`, a row is also returned by every
//! table that its class extends.
//!
//! A change of class deletes the row and inserts it again under the same ID, both without business
//! rules, and then updates it (KB0727652). So the timestamp moves, no delete is recorded, and only
//! the update is audited. Fields that the new class lacks are lost ("Reclassify a CI").

use std::sync::Arc;

use crate::instance::{Instance, Version};
use crate::table::{Row, cell, row};

pub(crate) const CLASS: &str = "sys_class_name";

impl Instance {
    /// Returns a table and the tables that it extends, the base table last.
    pub(crate) fn lineage(&self, table: &str) -> Vec<String> {
        let names = std::iter::successors(Some(table), |name| self.tables.get(*name)?.parent);
        names.map(str::to_owned).collect()
    }

    /// Returns the base table, if it returns the rows of `table`.
    pub(crate) fn shared_base(&self, table: &str) -> Option<String> {
        let base = self.lineage(table).pop()?;
        self.tables.get(&base)?.columns.contains_key(CLASS).then_some(base)
    }

    /// Returns the class of a committed row in the hierarchy of `table`.
    pub(crate) fn class_of(&self, table: &str, id: &str) -> Option<String> {
        let row = self.tables.get(&self.shared_base(table)?)?.rows.get(id)?;
        Some(cell(row, CLASS).to_owned())
    }

    /// Returns the class that `cells` name, if it is in the hierarchy of `table`.
    pub(crate) fn named_class(&self, table: &str, cells: &Row) -> Option<String> {
        let class = cell(cells, CLASS);
        let base = self.shared_base(table)?;
        self.lineage(class).contains(&base).then(|| class.to_owned())
    }

    /// Records a change of class in `sys_audit`. The dictionary entry of the new class decides.
    pub(crate) fn audit_class_change(&mut self, id: &str, old: &str, new: &str) {
        let entry =
            self.tables.get("sys_dictionary").and_then(|dictionary| dictionary.rows.get(new));
        if old != new && entry.is_some_and(|entry| cell(entry, "audit") == "true") {
            let change = [("fieldname", CLASS), ("oldvalue", old), ("newvalue", new)];
            let subject = [("tablename", new), ("documentkey", id)];
            self.insert("sys_audit", row(change.into_iter().chain(subject)));
        }
    }

    /// Commits a version in all tables of its hierarchy that return it, and removes it from the others.
    pub(crate) fn commit_in_hierarchy(&mut self, Version { table, id, row }: Version) {
        let old_class = self.class_of(&table, &id);
        for name in old_class.as_ref().map(|class| self.lineage(class)).unwrap_or_default() {
            self.tables.entry(name).and_modify(|table| table.remove(&id));
        }

        let class = row.as_ref().map(|row| self.named_class(&table, row).unwrap_or(table));
        if old_class != class
            && let Some(table) = old_class
        {
            self.history.push(Version { table, id: id.clone(), row: None });
        }

        let Some((mut row, class)) = row.zip(class) else { return };
        Arc::make_mut(&mut row).insert(CLASS.into(), class.as_str().into());
        for name in self.lineage(&class) {
            self.tables.entry(name).and_modify(|table| table.put(Arc::clone(&row)));
        }
        self.history.push(Version { table: class, id, row: Some(row) });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLES: [&str; 4] =
        ["cmdb_ci_computer", "cmdb_ci_server", "cmdb_ci_linux_server", "cmdb_ci_win_server"];

    #[test]
    fn a_class_change_moves_a_row_without_a_recorded_delete() {
        let mut instance = Instance::new(1);
        instance.write("cmdb_ci_linux_server", "a", row([("kernel_release", "6.1")]), 0);

        for (class, expected) in [
            ("cmdb_ci_win_server", [1, 1, 0, 1]),
            ("cmdb_ci_computer", [1, 0, 0, 0]),
            ("cmdb_ci_linux_server", [1, 1, 1, 0]),
        ] {
            instance.write("cmdb_ci", "a", row([(CLASS, class)]), 0);
            assert_eq!(TABLES.map(|table| instance.rows(table).len()), expected, "{class}");
        }

        let moved = &instance.rows("cmdb_ci_linux_server")[0];
        assert_eq!([cell(moved, "sys_mod_count"), cell(moved, "kernel_release")], ["3", ""]);
        assert_eq!(["sys_audit", "sys_audit_delete"].map(|it| instance.rows(it).len()), [3, 0]);
    }

    #[test]
    fn a_delete_through_a_parent_is_recorded_under_the_class() {
        let mut instance = Instance::new(1);
        instance.write("cmdb_ci_server", "a", row([]), 0);
        instance.delete("cmdb_ci", "a");

        assert!(instance.rows("cmdb_ci_server").is_empty());
        assert_eq!(cell(&instance.rows("sys_audit_delete")[0], "tablename"), "cmdb_ci_server");
    }
}
