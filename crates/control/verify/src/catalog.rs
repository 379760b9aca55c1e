//! Lists tables, and estimates their sizes.

use highwater_database::ReadOnlySession;

use crate::column::Column;
use crate::column_query::ColumnQuery;
use crate::shape::CopyShapes;
use crate::{Database, Engine, Error, TableName, TargetNames};

/// A query for the schema and name of each table, and whether it is partitioned. A partition has one
/// row for each of its ancestors, whose schema and name follow.
const POSTGRES_TABLES: &str = "\
    SELECT n.nspname, c.relname, c.relkind = 'p', pn.nspname, p.relname
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    LEFT JOIN LATERAL pg_partition_ancestors(c.oid) a ON a.relid <> c.oid
    LEFT JOIN pg_class p ON p.oid = a.relid LEFT JOIN pg_namespace pn ON pn.oid = p.relnamespace
    WHERE c.relkind IN ('r', 'p') AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    ORDER BY 1, 2";

const MYSQL_TABLES: &str = "\
    SELECT table_schema, table_name FROM information_schema.tables
    WHERE table_type IN ('BASE TABLE', 'SYSTEM VERSIONED')
    AND table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
    ORDER BY 1, 2";

/// A query for the estimated row count of each PostgreSQL table. A table without statistics is
/// assumed to have 50 rows per page.
const POSTGRES_SIZES: &str = "\
    SELECT nspname, relname, COALESCE(NULLIF(GREATEST(reltuples::int8, pg_stat_get_live_tuples(c.oid)), 0),
                                      pg_relation_size(c.oid) / 8192 * 50)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind = 'r' AND nspname !~ '^pg_'";

const MYSQL_SIZES: &str = "\
    SELECT table_schema, table_name, table_rows FROM information_schema.tables
    WHERE table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')";

/// A table of the source.
#[derive(Clone, Debug)]
pub struct Listed {
    /// The table's name.
    pub name: TableName,
    /// Whether the table is a PostgreSQL table whose rows are in its partitions.
    pub is_partitioned: bool,
    /// The partitioned tables that contain this one.
    pub ancestors: Vec<TableName>,
}

/// A table's definition.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    pub(crate) engine: Engine,
    /// The table reference for a `FROM` clause.
    pub(crate) from: String,
    pub(crate) columns: Vec<Column>,
    /// The columns of each unique index, beginning with the primary key.
    pub(crate) keys: Vec<Vec<String>>,
}

impl Table {
    /// Gives a copy's columns the spelling of the source's `names`, if only their case differs.
    pub(crate) fn with_names_of<'a>(mut self, names: impl Iterator<Item = &'a str>) -> Self {
        let names: Vec<_> = names.collect();
        for name in &names {
            let is_alike = |column: &&mut Column| {
                column.name.to_lowercase() == name.to_lowercase()
                    && !names.contains(&column.name.as_str())
            };
            if self.columns.iter().all(|column| column.name != *name)
                && let Some(column) = self.columns.iter_mut().find(is_alike)
            {
                // SQL must still refer to the column by its real name.
                column.expression = Some(column.sql());
                (*name).clone_into(&mut column.name);
            }
        }
        self
    }
}

/// Returns a field of a result row, or an empty string if the row is too short.
pub(crate) fn text(row: &[String], at: usize) -> &str {
    row.get(at).map_or("", String::as_str)
}

/// Does what [`Database::tables`] does.
///
/// # Errors
/// If the query fails.
pub async fn list_tables(session: &mut ReadOnlySession) -> Result<Vec<Listed>, Error> {
    let sql = if session.engine() == Engine::Postgres { POSTGRES_TABLES } else { MYSQL_TABLES };
    let name = |row: &[String], at| TableName {
        schema: text(row, at).to_owned(),
        table: text(row, at + 1).to_owned(),
    };
    let rows = session.rows(sql).await?;
    let tables = rows.chunk_by(|left, right| name(left, 0) == name(right, 0)).map(|rows| {
        let ancestors = rows.iter().map(|row| name(row, 3)).filter(|it| !it.table.is_empty());
        let is_partitioned = text(&rows[0], 2) == "t";
        Listed { name: name(&rows[0], 0), is_partitioned, ancestors: ancestors.collect() }
    });
    Ok(tables.collect())
}

impl Database {
    /// Lists the tables outside the system's schemas. In MySQL, these are the tables of every
    /// database, as far as the user has a privilege on them.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn tables(&mut self) -> Result<Vec<Listed>, Error> {
        list_tables(&mut self.session).await
    }

    /// Returns the approximate row counts of the tables for which the server has statistics.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn row_estimates(&mut self) -> Result<Vec<(TableName, u64)>, Error> {
        let sql = if self.engine == Engine::Postgres { POSTGRES_SIZES } else { MYSQL_SIZES };
        let parse = |row: &Vec<String>| {
            let name =
                TableName { schema: text(row, 0).to_owned(), table: text(row, 1).to_owned() };
            Some((name, text(row, 2).parse().ok()?))
        };
        Ok(self.rows(sql).await?.iter().filter_map(parse).collect())
    }

    /// Returns true if the column `name` exists in any table. The name has the form `COLUMN`,
    /// `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN`.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn has_column(&mut self, name: &str) -> Result<bool, Error> {
        // A dot may also be part of the column's name.
        let candidates = name.match_indices('.').map(|(at, _)| &name[at + 1..]).chain([name]);
        let candidates: Vec<_> = candidates.collect();

        let columns = ColumnQuery::without_details().named(&candidates).read(self).await?;
        Ok(columns.iter().any(|column| column.table.is_column(&column.name, name)))
    }

    /// Returns the rule that maps source table names to the names of their target tables in this
    /// database.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn target_names(
        &mut self,
        source: &Self,
        format: Option<&str>,
    ) -> Result<TargetNames, Error> {
        self.names_for(Some(source), format).await
    }

    /// Does what [`Self::target_names`] does. `source` is `None` for a [`crate::RowSource`].
    pub(crate) async fn names_for(
        &mut self,
        source: Option<&Self>,
        format: Option<&str>,
    ) -> Result<TargetNames, Error> {
        let default_schema = match self.engine {
            Engine::Postgres => self.value("SELECT current_schema()").await?,
            Engine::MySql => self.name.clone(),
        };
        let is_folded_by_server = self.engine == Engine::MySql
            && self.value("SELECT @@lower_case_table_names").await? == "1";
        Ok(TargetNames {
            engines: [source.map_or(Engine::Postgres, |it| it.engine), self.engine],
            source_database: source.map(|it| it.name.clone()).unwrap_or_default(),
            is_folded: false,
            is_folded_by_server,
            shapes: CopyShapes::default(),
            default_schema,
            format: format.map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned),
        })
    }
}
