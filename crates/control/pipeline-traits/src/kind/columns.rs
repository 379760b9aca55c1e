//! Lists the columns that a sink will receive, so that its target can check them beforehand.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::Dialect;
use highwater_connector::definitions::{Definitions, Delivery, Detail};
use highwater_verify::{ColumnQuery, ColumnRow, Database, Listed, TableName};

use super::Draft;
use crate::error::CommandError;
use crate::selection::{Narrowing, name_filter, qualified};
use crate::server::Server;
use crate::server::tables::described_tables;

/// A column's type, whether it is in the primary key, its generation expression, and whether the
/// source can deliver its values. PostgreSQL sends stored generated columns since version 18.
const COLUMNS: ColumnQuery<'static, 4> = ColumnQuery::with_details(
    [
        "format_type(atttypid, atttypmod)",
        "(EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary
                  AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])))::int",
        "COALESCE((SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef
                   WHERE adrelid = c.oid AND adnum = attnum AND attgenerated <> ''
                   AND current_setting('server_version_num')::int >= 180000), '')",
        "(attgenerated = ''
          OR attgenerated = 's' AND current_setting('server_version_num')::int >= 180000)::int",
    ],
    ["column_type", "column_key = 'PRI'", "COALESCE(generation_expression, '')", "1"],
);

/// A column, as a database's catalog describes it.
pub struct CatalogColumn {
    /// The column's name.
    pub name: String,
    /// The type, in the database's dialect.
    pub declared: String,
    /// Whether the column is part of the primary key.
    pub is_key: bool,
    /// The expression of a generated column whose values the source can deliver.
    pub(super) expression: String,
    is_deliverable: bool,
}

/// The columns of each table.
pub type CatalogColumns = BTreeMap<TableName, Vec<CatalogColumn>>;

/// Reads the columns of all tables that the user may see.
pub async fn read_columns(database: &mut Database) -> Result<CatalogColumns, CommandError> {
    let mut columns = CatalogColumns::new();
    for ColumnRow { table, name, details } in COLUMNS.read(database).await? {
        let [declared, key, expression, deliverable] = details;
        let is_key = key == "1";
        let is_deliverable = deliverable == "1";
        let column = CatalogColumn { name, declared, is_key, expression, is_deliverable };
        columns.entry(table).or_default().push(column);
    }
    Ok(columns)
}

/// A table that a sink selects.
pub struct ReceivedTable {
    /// The table's schema and name.
    pub name: TableName,
    /// The qualified names of the partitioned tables above it.
    pub parents: Vec<String>,
    /// Whether its rows are in partitions.
    pub is_partitioned: bool,
    /// The columns that neither the source nor the sink excludes.
    pub columns: Vec<CatalogColumn>,
}

/// The part of a source's catalog that one sink receives.
pub struct ReceivedTables {
    /// The dialect of the columns' types.
    pub dialect: Dialect,
    /// The source database's name.
    pub database: String,
    /// The tables, by their qualified names.
    pub tables: BTreeMap<String, ReceivedTable>,
}

impl ReceivedTables {
    /// Reads the catalog. `source` is the result of [`Draft::select_tables`]. Returns `None` if only
    /// the running connector can read it.
    pub async fn read(
        api: &dyn Server,
        draft: &Draft,
        source: Option<&mut Database>,
    ) -> Result<Option<Self>, CommandError> {
        let operator = api.operator();
        let mut received = match (source, &draft.definitions) {
            (Some(source), _) => Self::of_database(draft, source).await?,
            // A command has not tried its password yet, and must fail only one login (rule R8).
            (None, Some(reader)) if !operator.is_local() => {
                match reader.read(operator, &draft.source_config, Detail::Columns).await {
                    Ok(definitions) => Self::of_definitions(definitions),
                    Err(error) => {
                        let cause = error.what;
                        operator.warn(&format!("names and types are not checked, because {cause}"));
                        return Ok(None);
                    }
                }
            }
            (None, _) => return Ok(None),
        };

        let narrowing = draft.narrowing(api).await?;
        if draft.tables.is_none() {
            received.tables.retain(|name, _| narrowing.selects(name));
        }

        for (name, table) in &mut received.tables {
            let names: Vec<_> = [name].into_iter().chain(&table.parents).cloned().collect();
            let hidden = narrowing.hidden_columns(name);
            table.columns.retain(|column| {
                column.is_deliverable
                    && !hidden.contains(&column.name)
                    && !narrowing.0.selection().excludes_column(&names, &column.name)
            });
        }
        Ok(Some(received))
    }

    async fn of_database(draft: &Draft, source: &mut Database) -> Result<Self, CommandError> {
        let filter = name_filter(&draft.source_config, "column")?;
        let mut all = read_columns(source).await?;

        let mut tables = BTreeMap::new();
        for Listed { name, ancestors, is_partitioned } in draft.tables.iter().flatten() {
            let mut columns = all.remove(name).unwrap_or_default();
            columns.retain(|column| {
                let lineage = ancestors.iter().chain([name]);
                let names: Vec<_> = lineage.map(|it| format!("{it}.{}", column.name)).collect();
                let is_excluded = names.iter().any(|it| filter.exclude.matches(it));
                // Key columns are always delivered. The lists also match through a partition's ancestors.
                column.is_key || !is_excluded && names.iter().any(|it| filter.accepts(it))
            });

            let table = ReceivedTable {
                name: name.clone(),
                parents: ancestors.iter().map(qualified).collect(),
                is_partitioned: *is_partitioned,
                columns,
            };
            tables.insert(qualified(name), table);
        }
        Ok(Self { dialect: source.engine.into(), database: source.name.clone(), tables })
    }

    fn of_definitions(definitions: Definitions) -> Self {
        let mut tables = BTreeMap::new();
        for table in definitions.tables.into_iter().filter(|table| table.is_captured) {
            let qualified = table.name.qualified();
            let columns = table.columns.into_iter().map(|column| CatalogColumn {
                is_key: table.key.contains(&column.name),
                is_deliverable: matches!(column.delivery, Delivery::Values | Delivery::Masked),
                name: column.name,
                declared: column.declared,
                expression: column.computed,
            });

            let received = ReceivedTable {
                name: TableName { schema: table.name.schema, table: table.name.name },
                parents: Vec::new(),
                is_partitioned: false,
                columns: columns.collect(),
            };
            tables.insert(qualified, received);
        }
        Self { dialect: definitions.dialect, database: definitions.database, tables }
    }
}

/// Returns the tables that the stored sink has received, and still selects after the operation.
pub async fn copied_tables(
    api: &dyn Server,
    draft: &Draft,
) -> Result<BTreeSet<String>, CommandError> {
    let (Some(_), Some(stored)) = (&draft.stored_source, &draft.stored_sink) else {
        return Ok(BTreeSet::new());
    };
    let before = Narrowing::load(api, &draft.name, stored).await?;
    let after = draft.narrowing(api).await?;

    let mut tables = BTreeSet::from_iter(described_tables(api, &draft.name).await?);
    tables.retain(|table| before.selects(table) && after.selects(table));
    if let Some(selected) = &draft.tables {
        // Keep the intersection with the tables that the source will capture.
        tables = &tables & &selected.iter().map(|table| qualified(&table.name)).collect();
    }
    Ok(tables)
}
