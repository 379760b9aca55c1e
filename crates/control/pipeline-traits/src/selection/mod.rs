//! Applies a source connector's include and exclude lists to the tables of its database.
//!
//! `narrowing` applies a sink's own lists to those tables, and `renames` finds their present names.
//! `extensions` finds the tables that only their exact names select.

mod extensions;
mod narrowing;
mod renames;

use highwater_cdc::filter::{self, NameFilter, WorkTable};
use highwater_connector::qualified_name;
use highwater_verify::{Listed, TableName};
use serde_json::Value;

use crate::error::CommandError;

pub use extensions::{
    EXTENSION_TABLES, extension_tables, omitted_extension_tables, selectable_tables,
};
pub use narrowing::{Narrowing, narrow_comparison, versions, versions_of_existing};
pub use renames::{described_renames, with_present_names};

/// Returns a source connector's include and exclude lists for a kind of name, such as `table`.
pub fn name_filter(config: &Value, kind: &str) -> Result<NameFilter, CommandError> {
    let [include, exclude] = ["include", "exclude"].map(|verb| {
        let list = config[format!("{kind}.{verb}.list")].as_str().unwrap_or_default();
        // Escaped backslashes and commas become hexadecimal escapes, so that the split leaves them intact.
        let list = list.replace(r"\\", r"\x5C").replace(r"\,", r"\x2C");
        let items = list.split(',').map(str::trim).filter(|it| !it.is_empty());
        items.map(str::to_owned).collect::<Vec<_>>()
    });
    NameFilter::new(&include, &exclude, false).map_err(|error| {
        CommandError::usage(format!("a {kind} list has an invalid regular expression: {error}"))
    })
}

/// Returns true for a table in which a SQL sink keeps its own state. A source has these if it is,
/// or was, a target.
pub fn is_bookkeeping(table: &str) -> bool {
    matches!(table, "highwater_offsets" | "highwater_tables" | "highwater_snapshot_keys")
}

/// Returns the tables and partitions that a source connector captures, according to its include and
/// exclude lists.
///
/// As in the connector, excluding a table also excludes its partitions. A migration tool's
/// temporary work table is included only if it is listed by its exact name. So is a sink's
/// bookkeeping.
pub fn selected(config: &Value, tables: &[Listed]) -> Result<Vec<Listed>, CommandError> {
    let [databases, schemas, names] =
        ["database", "schema", "table"].map(|it| name_filter(config, it));
    let databases = databases?;
    let schemas = schemas?;
    let names = names?;
    let accepts = |name: &TableName| {
        databases.accepts(&name.schema)
            && schemas.accepts(&name.schema)
            && names.accepts(&name.to_string())
    };
    let excludes = |name: &TableName| {
        schemas.exclude.matches(&name.schema) || names.exclude.matches(&name.to_string())
    };

    // Only MySQL's configurations list databases.
    let engine =
        if databases.include.is_empty() { filter::Engine::Postgres } else { filter::Engine::MySql };
    let is_selected = |table: &&Listed| {
        let name = &table.name;
        let mut lineage = table.ancestors.iter().chain([&table.name]);
        let work_table = WorkTable::recognize(engine, &name.schema, &name.table);
        let is_left_out = work_table.is_some_and(|it| it.original.is_none())
            || is_bookkeeping(&name.table)
            || lineage.clone().any(excludes);
        let is_named = accepts(name) && names.include.spells_out(&name.to_string(), &name.table);
        // A connector that reads the rows itself has already applied its lists.
        name.is_described() || is_named || !is_left_out && lineage.any(accepts)
    };
    Ok(tables.iter().filter(is_selected).cloned().collect())
}

/// Returns a table's name as connectors spell it.
pub fn qualified(table: &TableName) -> String {
    match table.is_described() {
        true => table.table.clone(),
        false => qualified_name(&table.schema, &table.table),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exclusion_reaches_partitions_and_a_work_table_needs_its_name() {
        let name = |text: &str| {
            let (schema, table) = text.split_once('.').unwrap();
            TableName { schema: schema.into(), table: table.into() }
        };
        let tables = [("a.leaf", Some("b.root")), ("a._t_gho", None), ("repack.log_1", None)].map(
            |(table, parent)| Listed {
                name: name(table),
                is_partitioned: false,
                ancestors: parent.map(name).into_iter().collect(),
            },
        );
        for (key, list, expected) in [
            ("table.include.list", ".*", "leaf _t_gho"),
            ("table.include.list", "b.root,repack.log_1", "leaf log_1"),
            ("table.exclude.list", "b.root", "_t_gho"),
            ("schema.exclude.list", "b", "_t_gho"),
            ("database.include.list", "a", "leaf"),
        ] {
            let found = selected(&serde_json::json!({ key: list }), &tables).unwrap();
            let found: Vec<&str> = found.iter().map(|it| it.name.table.as_str()).collect();
            assert_eq!(found.join(" "), expected, "{key}={list}");
        }
    }
}
