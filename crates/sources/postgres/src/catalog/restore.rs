//! Queries for the traces that the restore of a dump leaves in the catalog.

use std::collections::HashMap;

use highwater_connector::{ConnectorError, Retry};
use highwater_database::standard_literal;

use super::Catalog;
use crate::inventory::Table;

/// The number of rows whose age is compared with that of their table's name and key.
const SAMPLED_ROWS: u32 = 1000;

const RESTORE_SESSIONS: &str = "
    SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore'";

/// Selects the transaction and the command that gave a table its name and its key columns, and those
/// that created each of its unique indexes. A later transaction has a greater `turn`.
///
/// A rename updates the row type. A key that makes its columns `NOT NULL`, as after `CREATE TABLE AS`,
/// updates those columns. A table that has lost its only index counts as keyed from the start.
const CREATION_ORDER: &str = "
    WITH defined AS (
        SELECT -age(xmin) AS turn, cmin::text::int8 AS command FROM pg_type WHERE typrelid = {oid}
        UNION ALL SELECT -age(xmin), cmin::text::int8 FROM pg_attribute
        WHERE attrelid = {oid} AND attname::text IN ({key})
    ), keyed AS (
        SELECT -age(a.xmin) AS turn, a.cmin::text::int8 AS command
        FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indexrelid AND a.attnum = 1
        WHERE i.indrelid = {oid} AND i.indisunique
        UNION ALL SELECT -2147483647, 0 FROM pg_class
        WHERE oid = {oid} AND relhasindex AND NOT EXISTS (SELECT FROM pg_index WHERE indrelid = {oid})
    )";

impl Catalog {
    /// Returns true if `pg_restore` is connected to the database.
    pub(crate) async fn is_being_restored(&self) -> Result<bool, ConnectorError> {
        Ok(!self.rows("looking for a restore", RESTORE_SESSIONS, &[]).await?.is_empty())
    }

    /// Returns the OID of each schema.
    pub(crate) async fn schema_oids(&self) -> Result<HashMap<String, u32>, ConnectorError> {
        let sql = "SELECT nspname::text, oid FROM pg_namespace";
        let rows = self.rows("reading the schemas", sql, &[]).await?;

        Ok(rows.iter().map(|row| (row.get(0), row.get(1))).collect())
    }

    /// Returns true if a table had its name and the columns `key` before it had any unique index:
    /// in an earlier transaction, or with rows in between. Most rows must be newer than the name.
    pub(crate) async fn was_keyed_late(
        &self,
        table: &Table,
        key: &[String],
    ) -> Result<bool, ConnectorError> {
        let oid = table.oid;
        let doing = format!("probing {}", table.name);
        let key: Vec<_> = key.iter().map(|column| standard_literal(column)).collect();
        let steps =
            CREATION_ORDER.replace("{oid}", &oid.to_string()).replace("{key}", &key.join(", "));

        let rows = format!(
            "(SELECT -age(xmin) AS turn, cmin::text::int8 AS command FROM ONLY {} LIMIT {SAMPLED_ROWS}) loaded",
            table.name.sql()
        );

        // Rows that are mostly older than the name show a migration, which fills a table under another name
        // and may add the key after the rename.
        let sql = format!(
            "{steps} SELECT FROM {rows}
             HAVING 2 * count(*) FILTER (WHERE turn < (SELECT max(turn) FROM defined)) > count(*)"
        );
        if self.sample_matches(&doing, &sql).await? {
            return Ok(false);
        }

        // The key is late if every unique index is from a later transaction than the definition. An index
        // does not count if its transaction also changed a column, because a new type rebuilds the indexes.
        let sql = format!(
            "{steps} SELECT FROM keyed WHERE turn <= (SELECT max(turn) FROM defined)
             OR turn IN (SELECT -age(xmin) FROM pg_attribute WHERE attrelid = {oid})"
        );
        if self.query_uncached(&doing, &sql).await?.is_empty() {
            return Ok(true);
        }

        // The rows of a rewritten table are as old as the rewrite.
        if table.storage.file != oid {
            return Ok(false);
        }

        let sql = format!(
            "{steps} SELECT FROM {rows}
             WHERE (turn, command) > ALL (SELECT turn, command FROM defined)
               AND (turn, command) < ALL (SELECT turn, command FROM keyed) LIMIT 1"
        );
        self.sample_matches(&doing, &sql).await
    }

    /// Returns true if a query on a table's rows has a result.
    async fn sample_matches(&self, doing: &str, sql: &str) -> Result<bool, ConnectorError> {
        match self.query_uncached(doing, sql).await {
            Ok(rows) => Ok(!rows.is_empty()),
            // Without the right to read the table there is no evidence.
            Err(error) if error.retry == Retry::Never => Ok(false),
            Err(error) => Err(error),
        }
    }
}
