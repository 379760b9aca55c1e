//! Decides which of a source's views, routines and triggers a shaped copy cannot have. No I/O.
//!
//! A copy is *shaped* if it has `where`, `columns`, `mask` or `rename`. An object is left out if:
//!
//! - it uses a table, a column or a name that the copy lacks;
//! - it has a constant that `review` holds back; or
//! - it uses another object that is left out.
//!
//! A set of objects is a set of positions in a list of [`Candidate`]s.

use std::collections::BTreeSet;

use highwater_sink_task::selection::Selection;

use super::literals::has_value;
use super::renames::RenamedTable;
use super::review::{Guards, Reviewed};
use super::{CopiedValues, TableRules, comments};
use crate::definitions::model::{DefinedColumn, DefinedTable, DefinitionCatalog, Prerequisite};
use crate::definitions::text::mentions;
use crate::shared::record::TableName;
use crate::shared::types::Engine;

/// An object of the source that belongs to no table's definition.
pub(in crate::definitions) struct Candidate {
    /// The name by which other definitions use it. Empty if they cannot, as for a trigger.
    pub(in crate::definitions) name: String,
    /// Its definition. That of a PostgreSQL trigger includes its function.
    pub(in crate::definitions) sql: String,
}

/// The columns of one table that differ in its copy.
struct TableGaps {
    /// The table's name in the source, without its schema.
    table: String,
    /// The columns that the copy does not have under any name.
    absent: Vec<String>,
    /// The source's names of the renamed columns, and of the table if it is renamed.
    renamed: Vec<String>,
}

/// The parts of a source's schema that a copy lacks or hides.
///
/// A routine's body is only text, so definitions are searched for names. A coincidence leaves an
/// object out, which is then reported.
pub(in crate::definitions) struct CopyGaps {
    engine: Engine,
    /// The tables and partitions that the copy lacks, without their schemas, and the domains that it lacks.
    absent_tables: BTreeSet<String>,
    tables: Vec<TableGaps>,
    renamed: Vec<RenamedTable>,
    /// The enums that the copy has as domains over text, because a label is a hidden value.
    enums: Vec<Prerequisite>,
    guards: Guards,
    reviewed: Reviewed,
}

/// Returns a definition in the form in which it is searched. A routine may spell a name in upper case, and
/// a dollar quote next to a name would count as a part of it.
pub(super) fn searchable(sql: &str) -> String {
    comments::body_of(sql).map_or_else(|| sql.to_owned(), |parts| parts.join(" ")).to_lowercase()
}

/// Returns true if a [`searchable`] definition has one of the `names`, in any case.
fn mentions_any<'a>(sql: &str, names: impl IntoIterator<Item = &'a String>) -> bool {
    names.into_iter().any(|name| mentions(sql, &name.to_lowercase()))
}

impl CopyGaps {
    /// Compares the source's tables with their `copies`. `unselected` are its other tables.
    pub(in crate::definitions) fn new(
        [source, copies]: [&DefinitionCatalog; 2],
        selection: &Selection,
        unselected: &[TableName],
        reviewed: &Reviewed,
    ) -> Self {
        let guards = Guards::of(source, selection);
        let mut absent_tables: BTreeSet<_> = unselected.iter().map(|it| it.table.clone()).collect();
        let mut tables = Vec::new();
        for table in &source.tables {
            // The source's definition stands for a renamed copy, which has no partitions.
            let is_renamed = selection.copy_name(&table.name.to_string()).is_some();
            let copy = if is_renamed { Some(table) } else { copies.namesake(&table.name) };

            let partitions = match copy {
                Some(copy) if !is_renamed => &copy.partitions[..],
                _ => &[],
            };
            let lacking = table.partitions.iter().filter(|it| !partitions.contains(it));
            absent_tables.extend(lacking.map(|it| it.table.table.clone()));

            match copy {
                Some(copy) => tables.push(TableGaps::new(table, copy, selection)),
                None => absent_tables.extend([table.name.table.clone()]),
            }
        }

        // A name does not count as absent if another schema has a copied table of that name. An object that
        // needs the absent one is then rejected by the target.
        absent_tables.retain(|name| tables.iter().all(|it| it.table != *name));
        // An object that uses a missing domain is left out as one that uses a missing table is.
        // A definition can quote the domain's schema, its name, both or neither.
        for domain in source.quoting_domains(&guards.held_clauses(reviewed)) {
            let quoted = [&domain.schema, &domain.name].map(|it| Engine::Postgres.quoted(it));
            for schema in [&domain.schema, &quoted[0]] {
                absent_tables.extend([&domain.name, &quoted[1]].map(|it| format!("{schema}.{it}")));
            }
        }

        Self {
            engine: source.engine,
            absent_tables,
            tables,
            renamed: source
                .tables
                .iter()
                .filter_map(|it| RenamedTable::of(it, selection))
                .collect(),
            enums: source.quoting_enums(selection),
            guards,
            reviewed: reviewed.clone(),
        }
    }

    /// Returns true for a PostgreSQL view, which [`Self::adapted`] can create on renamed tables.
    fn follows_renames(&self, sql: &str) -> bool {
        self.engine == Engine::Postgres
            && ["CREATE VIEW ", "CREATE OR REPLACE VIEW ", "CREATE MATERIALIZED VIEW "]
                .iter()
                .any(|start| sql.starts_with(start))
    }

    /// Returns the statements that create an object with the copy's names and types.
    pub(in crate::definitions) fn adapted(&self, sql: &str) -> String {
        for replaced in &self.enums {
            if sql.starts_with(&format!("CREATE TYPE {} AS ENUM", replaced.references.concat())) {
                return replaced.domain_sql();
            }
        }

        let mut adapted = sql.to_owned();
        if self.follows_renames(sql) {
            for table in self.renamed.iter().filter(|it| mentions(sql, &it.source.table)) {
                adapted = table.around(&adapted);
            }
        }
        adapted
    }

    /// Returns true if `sql` names a table or a column that the copy lacks, or has under another name.
    fn needs_missing_name(&self, sql: &str) -> bool {
        let lower = searchable(sql);
        let needs_source_names = !self.follows_renames(sql);
        // A column's name counts only in a definition that also names its table.
        let mut used = self.tables.iter().filter(|it| mentions(&lower, &it.table.to_lowercase()));
        mentions_any(&lower, &self.absent_tables)
            || used.any(|it| {
                mentions_any(&lower, &it.absent)
                    || needs_source_names && mentions_any(&lower, &it.renamed)
            })
    }

    /// Returns true if `sql` has any constant that could be a row's value.
    pub(in crate::definitions) fn has_constant(&self, sql: &str) -> bool {
        has_value(self.engine, sql)
    }

    /// Returns the positions of the candidates that the copy cannot have.
    pub(in crate::definitions) fn left_out(&self, candidates: &[Candidate]) -> BTreeSet<usize> {
        let prevented =
            (0..candidates.len()).filter(|at| self.needs_missing_name(&candidates[*at].sql));
        let held = self.guards.held_objects(candidates, &self.reviewed);
        with_users(candidates, prevented.chain(held).collect())
    }
}

impl TableGaps {
    fn new(table: &DefinedTable, copy: &DefinedTable, selection: &Selection) -> Self {
        let rules = TableRules::expected(table, selection);
        let names = [table.name.to_string()];
        let mut absent = Vec::new();
        let mut renamed: Vec<_> = rules.names.keys().cloned().collect();
        if selection.copy_name(&names[0]).is_some() {
            renamed.push(table.name.table.clone());
        }

        for DefinedColumn { name, generated, .. } in &table.columns {
            let values = rules.values_of(name);
            // A promoted copy can compute a generated column that the rules leave out.
            let is_left_out = generated.is_empty()
                && (values == CopiedValues::Absent || selection.excludes_column(&names, name));
            let is_missing =
                is_left_out || !rules.names.contains_key(name) && copy.column(name).is_none();
            if is_missing {
                absent.push(name.clone());
            }
        }
        Self { table: table.name.table.clone(), absent, renamed }
    }
}

/// Adds to the `chosen` positions those of the candidates that use one of them, directly or not.
pub(in crate::definitions) fn with_users(
    candidates: &[Candidate],
    mut chosen: BTreeSet<usize>,
) -> BTreeSet<usize> {
    let definitions: Vec<_> = candidates.iter().map(|it| searchable(&it.sql)).collect();
    let mut waiting = Vec::from_iter(chosen.iter().copied());
    while let Some(used) = waiting.pop() {
        let name = candidates[used].name.to_lowercase();
        if name.is_empty() {
            continue;
        }

        for (at, sql) in definitions.iter().enumerate() {
            if mentions(sql, &name) && chosen.insert(at) {
                waiting.push(at);
            }
        }
    }
    chosen
}

impl DefinitionCatalog {
    /// Finds the copy that has the name of a source's table. A MySQL copy is in another database.
    pub(in crate::definitions) fn namesake(&self, name: &TableName) -> Option<&DefinedTable> {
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
            renamed: Vec::new(),
        };
        let absent_tables = ["salaries".to_owned()].into();
        let gaps = CopyGaps {
            engine: Engine::Postgres,
            absent_tables,
            tables: vec![users],
            renamed: Vec::new(),
            enums: Vec::new(),
            guards: Guards::none(Engine::Postgres),
            reviewed: Reviewed::new(),
        };

        let candidates = [
            ("outer", "SELECT * FROM phones"),
            ("phones", "SELECT PHONE FROM Users"),
            ("pay", "SELECT * FROM salaries"),
            ("mail", "SELECT email FROM users WHERE id = 1"),
            ("", "SELECT phone FROM shops WHERE email = 'shop@example.com'"),
        ]
        .map(|(name, sql)| Candidate { name: name.to_owned(), sql: sql.to_owned() });
        assert_eq!(gaps.left_out(&candidates), [0, 1, 2].into());
    }
}
