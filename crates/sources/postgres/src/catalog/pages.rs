//! The SQL queries that decide in which order a first snapshot reads a table, and whether it is
//! copied directly.

use highwater_cdc::direct::Column;
use highwater_connector::ConnectorError;
use highwater_database::standard_literal;

use super::Catalog;
use super::rows::Target;
use crate::name::quoted;
use crate::schema::key_order::KeyOrder;

/// The size of a table, including its partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Size {
    /// The bytes of the table's own pages, without TOAST and indexes.
    pub(crate) heap_bytes: u64,
    /// The bytes including TOAST.
    pub(crate) bytes: u64,
    /// The pages of the largest partition. It is 0 if the server cannot scan a range of pages.
    pub(crate) pages: u64,
    /// The size of the server's `shared_buffers` in bytes.
    pub(crate) buffer_bytes: u64,
}

/// The table `$1` and its partitions. Unlike `pg_partition_tree`, it takes no lock.
const TREE: &str = "
    WITH RECURSIVE tree(oid) AS (
        SELECT $1::oid UNION SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = tree.oid
                             JOIN pg_class p ON p.oid = inhrelid AND p.relispartition)";

/// Follows `TREE`. The fields are the heap bytes, the pages of the largest partition, `shared_buffers`,
/// whether all partitions use the heap access method, and the bytes with TOAST.
const SIZE: &str = "
    SELECT coalesce(sum(bytes), 0)::int8, coalesce(max(bytes), 0) / current_setting('block_size')::int8,
           pg_size_bytes(current_setting('shared_buffers')), bool_and(amname IS NOT DISTINCT FROM 'heap') IS TRUE,
           coalesce(sum(bytes + coalesce(pg_relation_size(nullif(c.reltoastrelid, 0)), 0)), 0)::int8
    FROM tree JOIN pg_class c USING (oid) LEFT JOIN pg_am m ON m.oid = c.relam, pg_relation_size(c.oid) bytes
    WHERE c.relkind <> 'p'";

/// Lists a table's columns, with domains replaced by their base types.
const COLUMN_TYPES: &str = "
    WITH RECURSIVE typed AS (
        SELECT attname, atttypid AS type, atttypmod AS modifier FROM pg_attribute
        WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped
        UNION ALL SELECT attname, typbasetype, typtypmod FROM typed JOIN pg_type t ON t.oid = type
        WHERE typtype = 'd')
    SELECT attname::text, format_type(type, modifier),
           type = ANY ('{bool,bytea,int2,int4,int8,float4,float8,numeric,text,varchar,bpchar,json,jsonb,
                         uuid,date,time,timestamp,timestamptz}'::regtype[]::oid[])
    FROM typed JOIN pg_type t ON t.oid = type AND typtype <> 'd'";

/// The number of rows whose pages show whether the key follows the order of storage.
const SAMPLE_ROWS: u32 = 500;

impl Catalog {
    /// Returns the size of a table, in a transaction of its own under the exported snapshot.
    pub(crate) async fn size(
        &self,
        table: &Target,
        exported: &str,
    ) -> Result<Size, ConnectorError> {
        let doing = table.doing();
        let sql = format!("{TREE}{SIZE}");
        let is_prepared = self.statements.lock().contains_key(&sql);
        let measure = async { self.one(&doing, &sql, &[&table.oid]).await };
        let queries = futures_util::future::join(self.open_exported(table, exported), measure);
        // The requests are pipelined in one round trip. If the query must be prepared first, the end of
        // the transaction would overtake it, so it is then sent separately.
        let ((opened, row), ended) = if is_prepared {
            futures_util::future::join(queries, self.end()).await
        } else {
            (queries.await, self.end().await)
        };
        let row = opened.and(row)?;
        ended?;
        let number = |at: usize| row.get::<_, i64>(at).unsigned_abs();
        // PostgreSQL 13 would scan the whole table for each range.
        let has_ranges = self.version >= 140_000 && row.get(3);
        let pages = if has_ranges { number(1) } else { 0 };
        Ok(Size { heap_bytes: number(0), bytes: number(4), pages, buffer_bytes: number(2) })
    }

    /// Returns true if rows with neighbouring keys are mostly on different pages.
    ///
    /// The statistics cover the whole table, but only the key's first column, and may be missing. A
    /// sample of the first keys is therefore also compared with as many rows in page order.
    pub(crate) async fn is_scattered(
        &self,
        table: &Target,
        order: &KeyOrder,
    ) -> Result<bool, ConnectorError> {
        let pages = |order: &str| {
            format!(
                "(SELECT count(DISTINCT (tableoid, (ctid::text::point)[0]))
                  FROM (SELECT tableoid, ctid {} {order} LIMIT {SAMPLE_ROWS}) sample)",
                table.filtered("true")
            )
        };
        let key = order.names().map(quoted).collect::<Vec<_>>().join(", ");
        let sql = format!(
            "SELECT WHERE EXISTS (SELECT FROM pg_stats WHERE schemaname = {} AND tablename = {}
                                  AND attname = {} AND abs(correlation) < 0.9)
                       OR {} > 3 * {} + 2",
            standard_literal(&table.name.schema),
            standard_literal(&table.name.table),
            standard_literal(order.names().next().unwrap_or_default()),
            pages(&format!("ORDER BY {key}")),
            pages(""),
        );
        Ok(!self.query_uncached(&table.doing(), &sql).await?.is_empty())
    }

    /// Returns the types of all columns of a table.
    pub(crate) async fn column_types(&self, table: &Target) -> Result<Vec<Column>, ConnectorError> {
        let rows = self.rows(&table.doing(), COLUMN_TYPES, &[&table.oid]).await?;
        let column = |row: &tokio_postgres::Row| Column {
            name: row.get(0),
            declared: row.get(1),
            is_portable: row.get(2),
        };
        Ok(rows.iter().map(column).collect())
    }

    /// Returns true if a session waits for the lock with which a reader of the table conflicts.
    pub(crate) async fn has_waiting_ddl(&self, table: &Target) -> Result<bool, ConnectorError> {
        let sql = format!(
            "{TREE} SELECT FROM pg_locks JOIN tree ON relation = tree.oid
             WHERE NOT granted AND mode = 'AccessExclusiveLock'
               AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
        );
        Ok(!self.rows(&table.doing(), &sql, &[&table.oid]).await?.is_empty())
    }
}
