//! Finds the clauses of PostgreSQL tables that would bring a hidden value into a copy with a function that
//! they call. No I/O.
//!
//! A *hidden value* is one that `where`, `columns` or `mask` keeps out of the copy.
//! A default such as `vip()` has none itself, but the copy would need the function, whose body may have one.

use std::collections::BTreeSet;

use highwater_sink_task::selection::Selection;

use super::comments;
use super::gaps::{Candidate, CopyGaps, with_users};
use crate::definitions::model::{DefinedTable, DefinitionCatalog};

/// An index, a constraint, a default or a generation expression.
pub(super) struct Clause<'a> {
    /// The text in the table's definition.
    original: &'a str,
    /// The form that is searched like a routine: `TABLE; CLAUSE`, or `TABLE; COLUMN = CLAUSE`.
    pub(super) in_context: String,
}

/// Lists the clauses of a table that have a parenthesis, and so may call a function.
pub(super) fn clauses(table: &DefinedTable) -> Vec<Clause<'_>> {
    let name = &table.name.table;
    let mut all = Vec::new();
    for object in &table.objects {
        let original = &object.definition;
        all.push(Clause { original, in_context: format!("{name}; {original}") });
    }
    for column in &table.columns {
        for original in [&column.default, &column.generated] {
            all.push(Clause {
                original,
                in_context: format!("{name}; {} = {original}", column.name),
            });
        }
    }

    all.retain(|clause| clause.original.contains('('));
    all
}

impl DefinitionCatalog {
    /// Returns the clauses whose calls show a hidden value. The rules must not have been applied yet.
    pub(super) fn quoting_calls(&self, selection: &Selection) -> BTreeSet<String> {
        // The candidates are all functions, followed by the clauses that name one. `calling` has the
        // original text of those clauses, in the same order.
        let functions = self.prerequisites.iter().filter(|it| it.kind == "function");
        let mut candidates: Vec<_> = functions
            .map(|it| Candidate {
                name: it.name.clone(),
                sql: comments::without(self.engine, &it.sql),
            })
            .collect();
        let first_clause = candidates.len();

        let mut calling = Vec::new();
        for Clause { original, in_context } in self.tables.iter().flat_map(clauses) {
            if candidates[..first_clause].iter().any(|it| original.contains(&it.name)) {
                calling.push(original);
                candidates.push(Candidate { name: String::new(), sql: in_context });
            }
        }
        if calling.is_empty() {
            return BTreeSet::new();
        }

        // No copy exists yet, so the catalog is compared with itself, and only the rules cause gaps.
        let gaps = CopyGaps::new([self, self], selection, &[]);
        let showing = gaps.showing_values(&candidates);

        // A clause also shows the values of the functions that it calls, directly or not.
        let quoting_clauses = with_users(&candidates, showing).split_off(&first_clause);
        quoting_clauses.into_iter().map(|at| calling[at - first_clause].to_owned()).collect()
    }
}

impl DefinedTable {
    /// Removes the `quoting` clauses. A generated column would be empty without its expression.
    pub(super) fn remove_clauses(&mut self, quoting: &BTreeSet<String>) {
        self.objects.retain(|object| !quoting.contains(&object.definition));
        self.columns.retain(|column| !quoting.contains(&column.generated));
        for column in self.columns.iter_mut().filter(|it| quoting.contains(&it.default)) {
            column.default.clear();
        }
    }
}
