//! Decides which of a source's views, routines and triggers a shaped copy cannot have. No I/O.

use std::collections::BTreeSet;

use highwater_destination::selection::Selection;

use super::hidden::HiddenColumn;
use super::literals::has_value;
use super::{CopiedValues, TableRules, routines};
use crate::record::TableName;
use crate::schema::model::{DefinedColumn, DefinedTable, DefinitionCatalog};
use crate::schema::text::mentions;
use crate::types::Engine;

/// An object of the source that belongs to no table's definition.
pub(in crate::schema) struct Candidate {
    /// The name by which other definitions use it. Empty if they cannot, as for a trigger.
    pub(in crate::schema) name: String,
    /// Its definition. That of a PostgreSQL trigger includes its function.
    pub(in crate::schema) sql: String,
}

/// The columns of one table that differ in its copy.
struct TableGaps {
    table: String,
    absent: Vec<String>,
    /// The columns that are masked or left out, or that a condition tests.
    hidden: Vec<HiddenColumn>,
}

/// The parts of a source's schema that a copy lacks or hides.
///
/// A routine's body is only text, so definitions are searched for names. A coincidence leaves an
/// object out, which is then reported.
pub(in crate::schema) struct CopyGaps {
    engine: Engine,
    absent_tables: BTreeSet<String>,
    tables: Vec<TableGaps>,
}

/// Returns true if `sql` has `name`, which a routine may spell in upper case.
fn uses(sql: &str, name: &str) -> bool {
    mentions(&sql.to_lowercase(), &name.to_lowercase())
}

impl CopyGaps {
    /// Compares the source's tables with their `copies`. `unselected` are its other tables.
    pub(in crate::schema) fn new(
        [source, copies]: [&DefinitionCatalog; 2],
        selection: &Selection,
        unselected: &[TableName],
    ) -> Self {
        let mut absent_tables: BTreeSet<_> = unselected.iter().map(|it| it.table.clone()).collect();
        let mut tables = Vec::new();
        for table in &source.tables {
            let name = table.name.to_string();
            let copy =
                copies.namesake(&table.name).filter(|_| selection.copy_name(&name).is_none());

            let partitions = copy.map_or(&[][..], |copy| &copy.partitions);
            let lacking = table.partitions.iter().filter(|it| !partitions.contains(it));
            absent_tables.extend(lacking.map(|it| it.table.table.clone()));

            match copy {
                Some(copy) => tables.push(TableGaps::new(table, copy, selection)),
                None => absent_tables.extend([table.name.table.clone()]),
            }
        }

        // Another schema can have a table of the same name. The target then has the last word.
        absent_tables.retain(|name| tables.iter().all(|it| it.table != *name));
        // An object that uses a missing domain is left out as one that uses a missing table is.
        for domain in source.quoting_domains(selection) {
            let quoted = [&domain.schema, &domain.name].map(|it| Engine::Postgres.quoted(it));
            for schema in [&domain.schema, &quoted[0]] {
                absent_tables.extend([&domain.name, &quoted[1]].map(|it| format!("{schema}.{it}")));
            }
        }
        Self { engine: source.engine, absent_tables, tables }
    }

    fn prevents(&self, sql: &str) -> bool {
        let lower = sql.to_lowercase();
        let is_used = |name: &String| mentions(&lower, &name.to_lowercase());

        let mut used = self.tables.iter().filter(|it| is_used(&it.table));
        self.absent_tables.iter().any(is_used)
            || used.any(|it| it.absent.iter().any(is_used))
            || self.shows_value(sql)
    }

    /// Returns true if `sql` has a constant that can be a hidden value of a column that it uses.
    pub(in crate::schema) fn shows_value(&self, sql: &str) -> bool {
        let lower = sql.to_lowercase();
        self.tables.iter().any(|gaps| {
            let table = gaps.table.to_lowercase();
            gaps.hidden.iter().any(|it| routines::shows_value(self.engine, &lower, &table, it))
        })
    }

    /// Returns true if `sql` has any constant that could be a row's value.
    pub(in crate::schema) fn has_constant(&self, sql: &str) -> bool {
        has_value(self.engine, sql)
    }

    /// Returns the positions of the candidates that the copy cannot have.
    pub(in crate::schema) fn left_out(&self, candidates: &[Candidate]) -> BTreeSet<usize> {
        let prevented = (0..candidates.len()).filter(|at| self.prevents(&candidates[*at].sql));
        with_users(candidates, prevented.collect())
    }
}

impl TableGaps {
    fn new(table: &DefinedTable, copy: &DefinedTable, selection: &Selection) -> Self {
        let rules = TableRules::expected(table, selection);
        let names = [table.name.to_string()];
        let mut absent = Vec::new();
        let mut hidden = rules.tested.clone();

        for (position, DefinedColumn { name, generated, .. }) in table.columns.iter().enumerate() {
            let values = rules.values_of(name);
            // A promoted copy can compute a generated column that the rules leave out.
            let is_left_out = generated.is_empty()
                && (values == CopiedValues::Absent || selection.excludes_column(&names, name));
            let is_missing = is_left_out || copy.column(name).is_none();
            if is_missing || rules.names.contains_key(name) {
                absent.push(name.clone());
            }
            if is_missing || values != CopiedValues::Original {
                hidden.push(HiddenColumn { name: name.to_lowercase(), position, condition: None });
            }
        }
        Self { table: table.name.table.clone(), absent, hidden }
    }
}

/// Adds to the `chosen` positions those of the candidates that use one of them, directly or not.
pub(in crate::schema) fn with_users(
    candidates: &[Candidate],
    mut chosen: BTreeSet<usize>,
) -> BTreeSet<usize> {
    let mut waiting = Vec::from_iter(chosen.iter().copied());
    while let Some(used) = waiting.pop() {
        for (at, candidate) in candidates.iter().enumerate() {
            if uses(&candidate.sql, &candidates[used].name) && chosen.insert(at) {
                waiting.push(at);
            }
        }
    }
    chosen
}

impl DefinitionCatalog {
    /// Finds the copy that has the name of a source's table. A MySQL copy is in another database.
    pub(in crate::schema) fn namesake(&self, name: &TableName) -> Option<&DefinedTable> {
        self.tables.iter().find(|own| {
            own.name == *name || self.engine == Engine::MySql && own.name.table == name.table
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_left_out_with_everything_that_uses_it() {
        let users = TableGaps {
            table: "users".to_owned(),
            absent: vec!["phone".to_owned()],
            hidden: vec![HiddenColumn { name: "email".to_owned(), position: 1, condition: None }],
        };
        let absent_tables = ["salaries".to_owned()].into();
        let gaps = CopyGaps { engine: Engine::Postgres, absent_tables, tables: vec![users] };

        let candidates = [
            ("outer", "SELECT * FROM phones"),
            ("phones", "SELECT PHONE FROM Users"),
            ("pay", "SELECT * FROM salaries"),
            ("boss", "SELECT id FROM users WHERE email = 'boss@example.com'"),
            ("mail", "SELECT email FROM users WHERE id = 1"),
            ("", "SELECT phone FROM shops WHERE email = 'shop@example.com'"),
        ]
        .map(|(name, sql)| Candidate { name: name.to_owned(), sql: sql.to_owned() });
        assert_eq!(gaps.left_out(&candidates), [0, 1, 2, 3].into());
    }
}
