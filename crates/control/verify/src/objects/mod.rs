//! Compares what the rows do not show: indexes, parent tables, sequences and large objects. Also
//! reads the foreign keys of a target.

mod changed_references;
mod counters;
mod foreign_keys;
mod indexes;
mod large_objects;

use std::collections::BTreeSet;

pub use counters::{CounterGap, counter_gaps};
pub use foreign_keys::ForeignKey;
pub use large_objects::{LargeObject, LargeObjectPage, LargeObjectSelection};

use crate::catalog::text;
use crate::{
    Cause, CopyOptions, Database, Engine, Error, Listed, TableName, TableReport, TargetNames,
};

/// Lists each table that inherits from another one without being a partition, and its parent.
const INHERITANCE: &str = "\
    SELECT cn.nspname, c.relname, pn.nspname, p.relname FROM pg_inherits
    JOIN pg_class c ON c.oid = inhrelid JOIN pg_namespace cn ON cn.oid = c.relnamespace
    JOIN pg_class p ON p.oid = inhparent JOIN pg_namespace pn ON pn.oid = p.relnamespace
    WHERE c.relkind = 'r' AND NOT c.relispartition ORDER BY 1, 2, 3, 4";

/// The kind of object that a [`Note`] is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoteKind {
    /// A column that the target lacks.
    Column,
    /// A partitioned table, or a table from which another one inherits.
    Parent,
    /// An index, including a primary key or a unique constraint.
    Index,
    /// A sequence or an auto-increment counter.
    Sequence,
    /// PostgreSQL's large objects.
    LargeObject,
}

impl NoteKind {
    /// Returns the name under which a report prints this kind.
    pub const fn name(self) -> &'static str {
        ["column", "parent", "index", "sequence", "large object"][self as usize]
    }
}

/// A way in which the target differs from the source although their rows may be equal.
#[derive(Clone, Debug)]
pub struct Note {
    /// The kind of object.
    pub kind: NoteKind,
    /// One sentence that names the object and the difference.
    pub what: String,
}

/// The tables of a source database that a command works on, and their names in the target.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The selected tables.
    pub tables: &'a [Listed],
    /// The mapping from source table names to target table names.
    pub names: &'a TargetNames,
    /// Whether all tables are selected. If so, objects that belong to no table, such as standalone
    /// sequences, are included too.
    pub is_whole: bool,
}

/// Compares objects other than rows, such as indexes and sequences, and returns the differences.
///
/// `reports` is the result of the row comparison. A check that fails is reported as a note.
///
/// # Errors
/// If a connection breaks.
pub async fn notes(
    source: &mut Database,
    target: &mut Database,
    scope: Scope<'_>,
    options: &CopyOptions,
    reports: &[TableReport],
) -> Result<Vec<Note>, Error> {
    let columns = reports.iter().flat_map(|report| missing_columns(report, options));
    let gaps = counter_gaps(source, target, scope).await;
    let checks = [
        (NoteKind::Column, Ok(columns.collect())),
        (NoteKind::Parent, missing_parents(source, target, scope, reports).await),
        (NoteKind::Index, indexes::missing_indexes(source, target, reports, &options.shapes).await),
        (NoteKind::Sequence, gaps.map(|gaps| gaps.iter().map(ToString::to_string).collect())),
        (NoteKind::LargeObject, large_objects::differences(source, target, scope, reports).await),
    ];
    let mut notes = Vec::new();
    for (kind, check) in checks {
        let messages = match check {
            Ok(messages) => messages,
            Err(error) if error.cause == Cause::Connection => return Err(error),
            Err(error) => vec![format!("not compared: {}", error.what)],
        };
        notes.extend(messages.into_iter().map(|what| Note { kind, what }));
    }
    Ok(notes)
}

/// Describes the source's columns that a target table lacks, unless `options` leaves them out.
fn missing_columns(report: &TableReport, options: &CopyOptions) -> Vec<String> {
    let TableReport { source, target, .. } = report;
    let stored =
        report.missing_columns.iter().map(|name| format!("{target} lacks the column {name}"));
    // A comparison ignores a column only on request, or if it is generated and missing.
    let generated = report.ignored_columns.iter().filter(|name| !options.ignores(source, name));
    stored
        .chain(generated.map(|name| format!("{target} lacks the generated column {name}")))
        .collect()
}

/// Returns a message for each partitioned or inherited parent table of the source that does not
/// include its children's rows in the target.
async fn missing_parents(
    source: &mut Database,
    target: &mut Database,
    Scope { tables, names, .. }: Scope<'_>,
    reports: &[TableReport],
) -> Result<Vec<String>, Error> {
    let compared: BTreeSet<_> = reports.iter().map(|report| &report.source).collect();
    let is_missing = |table: &&Listed| {
        let mut lineage = table.ancestors.iter().chain([&table.name]);
        table.is_partitioned && !lineage.any(|name| compared.contains(name))
    };
    let describe_missing = |table: &Listed| {
        format!("the target lacks the partitioned table {}", names.of(&table.name))
    };
    let mut messages: Vec<_> = tables.iter().filter(is_missing).map(describe_missing).collect();
    let inherited = target.inheritance().await?;
    for [child, parent] in source.inheritance().await? {
        let copies = [names.of(&child), names.of(&parent)];
        if compared.contains(&child) && compared.contains(&parent) && !inherited.contains(&copies) {
            messages.push(format!("{} does not inherit from {}", copies[0], copies[1]));
        }
    }
    Ok(messages)
}

impl Database {
    /// Returns each inheriting table with its parent.
    async fn inheritance(&mut self) -> Result<Vec<[TableName; 2]>, Error> {
        if self.engine != Engine::Postgres {
            return Ok(Vec::new());
        }
        let rows = self.rows(INHERITANCE).await?;
        Ok(rows.iter().map(|row| [name_at(row, 0), name_at(row, 2)]).collect())
    }
}

/// Reads a schema and a table from two adjacent fields of a result row.
fn name_at(row: &[String], at: usize) -> TableName {
    TableName { schema: text(row, at).to_owned(), table: text(row, at + 1).to_owned() }
}

/// Returns the schemas of `tables` as a non-empty list of SQL literals.
fn schema_list<'a>(engine: Engine, tables: impl IntoIterator<Item = &'a TableName>) -> String {
    let schemas = tables.into_iter().map(|table| table.schema.as_str()).chain([""]);
    let literals: BTreeSet<_> = schemas.map(|schema| engine.literal(schema)).collect();
    Vec::from_iter(literals).join(", ")
}
