//! Compares a new pipeline's selection with the copy that an earlier pipeline has left.
//!
//! The copy's tables and columns show what that pipeline excluded, even if it has left no current
//! record of its rules.

use std::collections::{BTreeMap, BTreeSet};

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::selection::name_filter;
use highwater_verify::{ColumnQuery, Database, Listed, TableName};
use serde_json::Value;

use crate::shared::sql::bookkeeping::OFFSETS;

/// The column names of each table.
type Columns = BTreeMap<TableName, BTreeSet<String>>;

/// The differences between a selection and an earlier copy.
#[derive(Default)]
pub(crate) struct Differences {
    /// The selected tables and columns that the copy lacks, by their names in the source.
    pub(crate) missing: Vec<String>,
    /// The tables in the copy's schemas that no selected table is written to.
    pub(crate) orphans: Vec<String>,
}

impl Differences {
    /// Returns the result for a source whose tables cannot be listed.
    pub(crate) fn of_unlisted(existing: &[TableName]) -> Self {
        let mut differences = Self::default();
        if existing.iter().any(is_bookkeeping) {
            let unknown = "whatever an earlier pipeline excluded (this source cannot be compared)";
            differences.missing.push(unknown.to_owned());
        }
        differences
    }
}

fn is_bookkeeping(table: &TableName) -> bool {
    table.table == OFFSETS
}

/// A selected table, with the name of its copy.
pub(crate) struct Pair<'a> {
    pub(crate) table: &'a Listed,
    pub(crate) copy: TableName,
}

/// Compares the `selected` tables with the target. `configs` are the source's and the sink's.
pub(crate) async fn compare(
    source: &mut Database,
    target: &mut Database,
    selected: &[Pair<'_>],
    configs: [&Value; 2],
) -> Result<Differences, CommandError> {
    let existing = target.tables().await?;
    if !existing.iter().any(|table| is_bookkeeping(&table.name)) {
        return Ok(Differences::default());
    }

    let source_columns = read_columns(source).await?;
    let mut target_columns = read_columns(target).await?;

    // The schema copy also creates the columns that the source excludes, and they stay NULL. So a column
    // counts as missing if it has values only in the source.
    let originals: BTreeMap<_, _> =
        selected.iter().map(|pair| (folded(&pair.copy), &pair.table.name)).collect();
    for (copy, columns) in &mut target_columns {
        let Some(table) = originals.get(&folded(copy)).copied() else { continue };
        for column in source_columns.get(table).into_iter().flatten() {
            let copy_column =
                columns.iter().find(|it| it.to_lowercase() == column.to_lowercase()).cloned();
            // A query that fails leaves the column in doubt, so it counts as missing.
            if let Some(copy_column) = copy_column
                && has_value(target, copy, &copy_column).await != Some(true)
                && has_value(source, table, column).await != Some(false)
            {
                columns.remove(&copy_column);
            }
        }
    }

    Ok(Differences {
        missing: missing(selected, &source_columns, &target_columns, configs)?,
        orphans: orphans(selected, &existing),
    })
}

/// Returns true if a column has a value other than NULL, or `None` if it cannot be read.
async fn has_value(database: &mut Database, table: &TableName, column: &str) -> Option<bool> {
    let table = table.quoted(database.engine);
    let column = database.engine.quoted(column);
    let sql = format!("SELECT 1 FROM {table} WHERE NOT ({column} IS NULL) LIMIT 1");
    database.rows(&sql).await.ok().map(|rows| !rows.is_empty())
}

pub(crate) async fn read_columns(database: &mut Database) -> Result<Columns, CommandError> {
    let mut columns = Columns::new();
    for column in ColumnQuery::without_details().read(database).await? {
        columns.entry(column.table).or_default().insert(column.name);
    }
    Ok(columns)
}

/// Returns a name in lower case, because exclusions ignore case, and a sink may fold names.
fn folded(name: &TableName) -> String {
    name.to_string().to_lowercase()
}

/// Lists the tables and columns that the new pipeline would send, and that the earlier copy lacks.
fn missing(
    selected: &[Pair<'_>],
    source: &Columns,
    target: &Columns,
    configs: [&Value; 2],
) -> Result<Vec<String>, CommandError> {
    let mut copies: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (table, columns) in target {
        copies.entry(folded(table)).or_default().extend(columns.iter().map(|it| it.to_lowercase()));
    }

    // If no selected table has a copy, the earlier pipeline had other tables.
    if !selected.iter().any(|pair| copies.contains_key(&folded(&pair.copy))) {
        return Ok(Vec::new());
    }

    let filters = [name_filter(configs[0], "column")?, name_filter(configs[1], "column")?];
    let mut missing = Vec::new();
    for Pair { table, copy } in selected {
        let Some(copied) = copies.get(&folded(copy)) else {
            missing.push(format!("table {}", table.name));
            continue;
        };

        for column in source.get(&table.name).into_iter().flatten() {
            let lineage = table.ancestors.iter().chain([&table.name]);
            let names: Vec<_> = lineage.map(|name| format!("{name}.{column}")).collect();
            let is_sent = filters.iter().all(|filter| {
                names.iter().any(|name| filter.accepts(name))
                    && !names.iter().any(|name| filter.exclude.matches(name))
            });
            if is_sent && !copied.contains(&column.to_lowercase()) {
                missing.push(format!("column {}.{column}", table.name));
            }
        }
    }
    Ok(missing)
}

fn orphans(selected: &[Pair<'_>], existing: &[Listed]) -> Vec<String> {
    let copies: BTreeSet<_> = selected.iter().map(|pair| folded(&pair.copy)).collect();
    let schemas: BTreeSet<_> = selected.iter().map(|pair| &pair.copy.schema).collect();
    let is_orphan = |table: &&Listed| {
        table.ancestors.is_empty()
            && schemas.contains(&table.name.schema)
            && !table.name.table.starts_with("highwater_")
            && !copies.contains(&folded(&table.name))
    };
    existing.iter().filter(is_orphan).map(|table| table.name.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn table(name: &str) -> Listed {
        let name = TableName { schema: "s".to_owned(), table: name.to_owned() };
        Listed { name, is_partitioned: false, ancestors: Vec::new() }
    }

    fn columns(name: &str, columns: &str) -> Columns {
        [(table(name).name, columns.split(' ').map(str::to_owned).collect())].into()
    }

    fn pairs(tables: &[Listed]) -> Vec<Pair<'_>> {
        tables.iter().map(|table| Pair { table, copy: table.name.clone() }).collect()
    }

    #[test]
    fn a_name_is_missing_if_it_is_sent_and_the_copy_lacks_it() {
        let tables = [table("a"), table("b")];
        let source = columns("a", "ID card");
        let found = |target: &Columns, configs: [&Value; 2]| {
            missing(&pairs(&tables), &source, target, configs).unwrap().join(", ")
        };
        let copy = columns("a", "id");
        let all = json!({});
        let excluded = json!({ "column.exclude.list": r"s\.a\.card" });
        let included = json!({ "column.include.list": r"s\.a\.id" });
        assert_eq!(found(&copy, [&all, &all]), "column s.a.card, table s.b");
        for configs in [[&excluded, &all], [&all, &excluded], [&included, &all]] {
            assert_eq!(found(&copy, configs), "table s.b");
        }
        assert_eq!(found(&columns("other", "id"), [&all, &all]), "");
    }

    #[test]
    fn an_unlisted_source_is_in_doubt_only_after_an_earlier_pipeline() {
        assert!(Differences::of_unlisted(&[table("a").name]).missing.is_empty());
        assert_eq!(Differences::of_unlisted(&[table(OFFSETS).name]).missing.len(), 1);
    }

    #[test]
    fn a_table_without_a_source_is_an_orphan() {
        let existing = [table("a"), table("dropped"), table(OFFSETS)];
        assert_eq!(orphans(&pairs(&existing[..1]), &existing), ["s.dropped"]);
    }
}
