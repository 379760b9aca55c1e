//! The query that lists the columns of a database's tables.

use crate::{Database, Engine, Error, Listed, TableName};

const POSTGRES_CATALOG: &str = "\
    pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND nspname !~ '^pg_' AND nspname <> 'information_schema'
    AND attnum > 0 AND NOT attisdropped";

const MYSQL_USER_SCHEMAS: &str =
    "table_schema NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')";

/// A query for the columns of all tables outside the system's schemas, with `N` details of each.
pub struct ColumnQuery<'a, const N: usize> {
    postgres_details: [&'a str; N],
    mysql_details: [&'a str; N],
    is_own_database: bool,
    tables: Option<&'a [Listed]>,
    names: Option<&'a [&'a str]>,
    limit: Option<usize>,
}

/// A column that a [`ColumnQuery`] has found.
pub struct ColumnRow<const N: usize> {
    /// The column's table.
    pub table: TableName,
    /// The column's name.
    pub name: String,
    /// The values of the query's details. NULL is an empty string.
    pub details: [String; N],
}

impl ColumnQuery<'_, 0> {
    /// Returns a query for the names alone.
    pub const fn without_details() -> Self {
        Self::with_details([], [])
    }
}

impl<'a, const N: usize> ColumnQuery<'a, N> {
    /// Returns a query that also evaluates SQL expressions for each column. PostgreSQL's can refer
    /// to `pg_attribute` and to the table's `pg_class c`, and MySQL's to
    /// `information_schema.columns`.
    pub const fn with_details(postgres: [&'a str; N], mysql: [&'a str; N]) -> Self {
        Self {
            postgres_details: postgres,
            mysql_details: mysql,
            is_own_database: false,
            tables: None,
            names: None,
            limit: None,
        }
    }

    /// Leaves out a MySQL server's other databases, and lists each table's columns in their order.
    #[must_use]
    pub const fn in_own_database(self) -> Self {
        Self { is_own_database: true, ..self }
    }

    /// Lists only the columns of `tables`, which must not be empty. MySQL ignores this.
    pub(crate) const fn of_tables(self, tables: &'a [Listed]) -> Self {
        Self { tables: Some(tables), ..self }
    }

    /// Lists only the columns with one of `names`, which must not be empty.
    pub(crate) const fn named(self, names: &'a [&'a str]) -> Self {
        Self { names: Some(names), ..self }
    }

    pub(crate) const fn at_most(self, limit: usize) -> Self {
        Self { limit: Some(limit), ..self }
    }

    /// Runs the query.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn read(self, database: &mut Database) -> Result<Vec<ColumnRow<N>>, Error> {
        let mut sql = match database.engine {
            Engine::Postgres => self.postgres_sql(),
            Engine::MySql => self.mysql_sql(),
        };
        if let Some(limit) = self.limit {
            sql += &format!(" LIMIT {limit}");
        }

        let rows = database.rows(&sql).await?;
        Ok(rows.into_iter().filter_map(ColumnRow::parse).collect())
    }

    fn postgres_sql(&self) -> String {
        let engine = Engine::Postgres;
        let fields = [&["nspname, relname, attname"][..], &self.postgres_details[..]].concat();
        let mut sql = format!("SELECT {} FROM {POSTGRES_CATALOG}", fields.join(", "));

        if let Some(tables) = self.tables {
            let pair = |Listed { name, .. }: &Listed| {
                format!("({}, {})", engine.literal(&name.schema), engine.literal(&name.table))
            };
            let pairs = tables.iter().map(pair).collect::<Vec<_>>().join(", ");
            sql += &format!(
                " AND c.oid IN (
                    SELECT t.oid FROM pg_class t JOIN pg_namespace s ON s.oid = t.relnamespace
                    WHERE (s.nspname::text, t.relname::text) IN (VALUES {pairs}))"
            );
        }
        if let Some(names) = self.names {
            sql += &format!(" AND attname IN ({})", literals(engine, names));
        }
        if self.is_own_database {
            sql += " ORDER BY attnum";
        }
        sql
    }

    fn mysql_sql(&self) -> String {
        let names = ["table_schema, table_name, column_name"];
        let fields = [&names[..], &self.mysql_details[..]].concat().join(", ");
        let schemas =
            if self.is_own_database { "table_schema = DATABASE()" } else { MYSQL_USER_SCHEMAS };
        let mut sql = format!("SELECT {fields} FROM information_schema.columns WHERE {schemas}");

        if let Some(names) = self.names {
            sql += &format!(" AND column_name IN ({})", literals(Engine::MySql, names));
        }
        if self.is_own_database {
            sql += " ORDER BY ordinal_position";
        }
        sql
    }
}

impl<const N: usize> ColumnRow<N> {
    fn parse(row: Vec<String>) -> Option<Self> {
        let mut fields = row.into_iter();
        let table = TableName { schema: fields.next()?, table: fields.next()? };
        let name = fields.next()?;
        let details = Vec::from_iter(fields).try_into().ok()?;
        Some(Self { table, name, details })
    }
}

fn literals(engine: Engine, texts: &[&str]) -> String {
    texts.iter().map(|text| engine.literal(text)).collect::<Vec<_>>().join(", ")
}
