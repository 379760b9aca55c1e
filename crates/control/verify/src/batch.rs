//! Asks about many tables in one statement, because a round trip costs more than a small answer.
//!
//! A table's place is its index in the list that the caller passes. Each result row has it as its first field.

use highwater_database::TextRows;

use crate::{Cause, Database, Engine, Error, TableName};

/// The most tables in one query of a catalog.
pub(crate) const CATALOG_TABLES: usize = 100;

/// Joins queries into one, and numbers their rows. Each query is given without its `SELECT`.
pub(crate) fn union_of(queries: impl Iterator<Item = String>) -> String {
    let numbered = queries.enumerate().map(|(place, query)| format!("SELECT {place}, {query}"));
    numbered.collect::<Vec<_>>().join(" UNION ALL ")
}

/// Returns a `FROM` item with the `pg_class c` of each name, whose place is `wanted.place`.
pub(crate) fn postgres_relations(names: &[TableName]) -> String {
    let rows = names.iter().enumerate().map(|(place, name)| {
        let [schema, table] = [&name.schema, &name.table].map(|it| Engine::Postgres.literal(it));
        format!("({place}, {schema}::name, {table}::name)")
    });
    format!(
        "(VALUES {}) wanted (place, schema_name, table_name)
         JOIN pg_namespace n ON n.nspname = wanted.schema_name
         JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = wanted.table_name",
        rows.collect::<Vec<_>>().join(", ")
    )
}

/// Returns a query for `fields` of each table's rows in a view of MySQL's `information_schema`.
pub(crate) fn mysql_catalog(view: &str, fields: &str, names: &[TableName]) -> String {
    // Only with equalities does MariaDB open one table, instead of listing its whole database.
    union_of(names.iter().map(|name| {
        let [schema, table] = [&name.schema, &name.table].map(|it| Engine::MySql.literal(it));
        format!(
            "{fields} FROM information_schema.{view} \
             WHERE table_schema = {schema} AND table_name = {table}"
        )
    }))
}

/// Returns `None` if the server has rejected a statement. Only a broken connection stays an error.
pub(crate) fn unless_rejected<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.cause == Cause::Connection => Err(error),
        other => Ok(other.ok()),
    }
}

impl Database {
    /// Runs a query about `count` tables, and returns the rows of each without their first field.
    pub(crate) async fn rows_by_place(
        &mut self,
        query: &str,
        count: usize,
    ) -> Result<Vec<TextRows>, Error> {
        let mut places = vec![TextRows::new(); count];
        for row in self.rows(query).await? {
            let mut fields = row.into_iter();
            let place = fields.next().and_then(|place| place.parse::<usize>().ok());
            let Some(rows) = place.and_then(|place| places.get_mut(place)) else {
                return Err(self.session.unusable("a result row belongs to no table"));
            };
            rows.push(fields.collect());
        }
        Ok(places)
    }

    /// Does what [`Self::rows_by_place`] does, but fails almost at once if a table is locked.
    ///
    /// A query that waited would hold the locks of its other tables. It could then delay a
    /// migration, or deadlock with one.
    pub(crate) async fn rows_unless_locked(
        &mut self,
        query: &str,
        count: usize,
    ) -> Result<Vec<TextRows>, Error> {
        let sql = match self.engine {
            Engine::Postgres => format!("SET LOCAL lock_timeout = '50ms'; {query}"),
            // The first comment is for MariaDB. The second is for MySQL, whose minimum is 1 s.
            Engine::MySql => format!(
                "/*M! SET STATEMENT lock_wait_timeout = 0 FOR */ \
                 SELECT /*+ SET_VAR(lock_wait_timeout = 1) */ * FROM ({query}) numbered"
            ),
        };
        self.rows_by_place(&sql, count).await
    }
}
