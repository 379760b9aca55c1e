//! Finds the target tables that a sink has registered in `highwater_tables` as copies.
//!
//! A registration pairs the full name of a source table with the name of its copy, which may lack a schema.
//! When another table needs a copy's name, the sink gives that copy the placeholder name `NAME__old_HASH`.

use std::collections::BTreeMap;

use highwater_connector::{name_part, qualified_name};
use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Database, Engine, Listed, TableName, TargetNames};

use super::replaced::has_placeholder_name;
use crate::checks::stored::has_table;
use crate::definitions::counters::WrittenTable;
use crate::shared::sql::bookkeeping::{
    IS_REGISTRATION, Registration, RowContents, StoredRow, TABLES, table_rows_condition,
};
use crate::shared::target::written_table;

/// Lists the tables that `sink`, or any sink, has written, except those with placeholder names.
pub(crate) async fn written_tables(
    target: &mut Database,
    sink: Option<&str>,
) -> Result<Vec<WrittenTable>, CommandError> {
    // The bookkeeping table does not exist before a sink has run.
    if !has_table(target, TABLES).await? {
        return Ok(Vec::new());
    }

    let sql = format!("SELECT {} FROM {TABLES} WHERE {IS_REGISTRATION}", StoredRow::COLUMNS);
    let rows = target.rows(&sql).await?;

    let mut written = Vec::new();
    for StoredRow { connector, contents } in StoredRow::parse_all(rows) {
        if let RowContents::Registration(Registration { table, source, .. }) = contents
            && sink.is_none_or(|name| name == connector)
            && !has_placeholder_name(&table)
        {
            written.push(WrittenTable { source, target: table });
        }
    }
    Ok(written)
}

/// Lists the names of the tables that the sinks other than `sink` have written.
pub(super) async fn written_by_others(
    target: &mut Database,
    sink: &str,
) -> Result<Vec<String>, CommandError> {
    if !has_table(target, TABLES).await? {
        return Ok(Vec::new());
    }

    let sql = format!(
        "SELECT {} FROM {TABLES} WHERE connector <> {} AND {}",
        StoredRow::COLUMNS,
        target.engine.literal(sink),
        table_rows_condition()
    );
    let rows = StoredRow::parse_all(target.rows(&sql).await?);
    Ok(rows.iter().filter_map(|row| written_table(&row.contents).cloned()).collect())
}

pub(super) fn qualified(name: &TableName) -> String {
    qualified_name(&name.schema, &name.table)
}

/// Returns the name under which a sink registers a table of `source`.
pub(super) fn full_name(source: &Database, name: &TableName) -> String {
    match source.engine {
        Engine::Postgres => format!("{}.{}", name_part(&source.name), qualified(name)),
        // In MySQL, the schema is the database.
        Engine::MySql => qualified(name),
    }
}

/// Returns true if `full` is the source connector's name `table`, with or without its database.
pub(super) fn is_full_name_of(full: &str, table: &str) -> bool {
    full == table || full.ends_with(&format!(".{table}"))
}

/// Returns true if the sink has renamed a copy of `source_table` to free its name for another table.
pub(super) fn is_set_aside(registration: &Registration, source_table: &str) -> bool {
    // The source table's own name can look like a placeholder.
    has_placeholder_name(&registration.table) && !has_placeholder_name(source_table)
}

/// Returns the name of the target table that is registered for the table `name` of `source`.
pub(super) fn registered_copy<'a>(
    registrations: &'a [Registration],
    source: &Database,
    name: &TableName,
) -> Option<&'a str> {
    let full = full_name(source, name);
    let mut copies = registrations.iter().filter(|it| it.source == full);
    copies.find(|it| !is_set_aside(it, &name.table)).map(|it| it.table.as_str())
}

/// Returns true if the registered name `copy` is that of `table`, with or without its schema, ignoring case.
pub(super) fn is_named(table: &TableName, copy: &str) -> bool {
    copy.eq_ignore_ascii_case(&qualified(table))
        || copy.eq_ignore_ascii_case(&name_part(&table.table))
}

/// Returns the table that the registered name `copy` most probably means.
pub(super) fn best_match<'a>(
    existing: &'a [Listed],
    default_schema: &str,
    copy: &str,
) -> Option<&'a TableName> {
    let alike = existing.iter().map(|table| &table.name).filter(|name| is_named(name, copy));
    // Prefer the exact qualified name, then the default schema, then the exact unqualified name.
    alike.max_by_key(|name| {
        (copy == qualified(name), name.schema == default_schema, copy == name_part(&name.table))
    })
}

/// How the names of a target's tables are compared with registered ones.
#[derive(Clone, Copy)]
pub(super) enum NameCase {
    Exact,
    Ignored,
}

impl NameCase {
    fn fold(self, name: &str) -> String {
        match self {
            Self::Exact => name.to_owned(),
            Self::Ignored => name.to_lowercase(),
        }
    }
}

/// The tables of a target, by each name under which they can be registered.
pub(super) struct ExistingTables {
    case: NameCase,
    by_name: BTreeMap<String, TableName>,
}

impl ExistingTables {
    pub(super) fn new(tables: Vec<Listed>, names: &TargetNames, case: NameCase) -> Self {
        let mut by_name = BTreeMap::new();
        for name in tables.into_iter().map(|it| it.name) {
            // A table of the default schema can be registered with or without its schema.
            if name == names.unqualified(&name.table) {
                by_name.insert(case.fold(&name_part(&name.table)), name.clone());
            }
            by_name.insert(case.fold(&qualified(&name)), name);
        }
        Self { case, by_name }
    }

    pub(super) fn find(&self, copy: &str) -> Option<&TableName> {
        self.by_name.get(&self.case.fold(copy))
    }
}
