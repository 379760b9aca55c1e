//! The SQL queries that read table rows for snapshots. Each chunk of rows is read in its own
//! transaction, so no table lock is held for long.

use std::collections::HashMap;
use std::pin::Pin;

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{FutureExt as _, StreamExt as _};
use highwater_connector::{Column, ConnectorError, ErrorKind, Retry};
use highwater_database::standard_literal;
use tokio::time::timeout;
use tokio_postgres::{CopyOutStream, Row, Statement};

use super::server::QueryPoint;
use super::{BASE_TYPE, Catalog, HIDES_ROWS, KEYS};
use crate::client::replication_connection::silent;
use crate::error::{code, from_query};
use crate::name::{TableName, quoted};
use crate::preflight::row_security;
use crate::schema::column_type::{json_type, type_id};
use crate::schema::key_order::{Key, KeyColumn, KeyOrder};
use crate::schema::table_schema::TableFacts;
use crate::settings::condition::mentions;

/// Makes a transaction give way to DDL long before the server would look for a deadlock.
pub(super) const BRIEF_LOCK_WAIT: &str = "SET LOCAL lock_timeout = 100";

/// A table or partition that a snapshot reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Target {
    pub(crate) oid: u32,
    pub(crate) name: TableName,
    /// The partitioned tables that contain this partition, starting with its direct parent.
    pub(crate) ancestors: Vec<TableName>,
    pub(crate) is_partitioned: bool,
    /// The column numbers (`attnum`) in the publication's column list for this table, if it has
    /// one.
    pub(crate) column_list: Option<Vec<i16>>,
    /// Whether stored generated columns are published.
    pub(crate) has_generated: bool,
}

impl Target {
    /// Returns the table for a `FROM` clause, without tables that merely inherit from it.
    fn sql(&self) -> String {
        format!("{}{}", if self.is_partitioned { "" } else { "ONLY " }, self.name.sql())
    }

    /// Returns the `FROM` and `WHERE` clauses that select the rows matching `condition`.
    ///
    /// The condition may refer to a partition's columns as `parent.column`. In that case the `FROM`
    /// clause uses the parent's name as the partition's alias.
    pub(super) fn filtered(&self, condition: &str) -> String {
        let mut names = [&self.name].into_iter().chain(&self.ancestors);
        let alias = names.find(|it| mentions(condition, &it.table)).filter(|it| **it != self.name);
        let alias = alias.map(|it| format!(" AS {}", quoted(&it.table))).unwrap_or_default();
        format!("FROM {}{alias} WHERE ({condition})", self.sql())
    }

    /// Returns the activity that error messages name.
    pub(super) fn doing(&self) -> String {
        format!("reading {}", self.name)
    }
}

/// The published columns of a table, and the order of its rows.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Layout {
    pub(crate) columns: Vec<Column>,
    pub(crate) facts: TableFacts,
    /// The key by which a snapshot sorts the rows. `None` if no index can sort by the key; the
    /// table is then read in a single query.
    pub(crate) order: Option<KeyOrder>,
}

/// The stream of rows that a running `COPY` statement returns.
pub(crate) struct CopyRows {
    stream: Pin<Box<CopyOutStream>>,
    doing: String,
}

impl Catalog {
    /// Begins a read-only transaction and runs the SQL `then` in it. The transaction uses the
    /// exported snapshot if one is given.
    pub(super) async fn begin(
        &self,
        exported: Option<&str>,
        then: &str,
    ) -> Result<(), ConnectorError> {
        let import =
            exported.map(|name| format!("SET TRANSACTION SNAPSHOT {};", standard_literal(name)));
        let import = import.unwrap_or_default();
        let sql = format!("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; {import} {then}");
        self.statement("beginning a read transaction", &sql).await.map_err(|error| {
            match error.code {
                // The table was renamed or dropped, or the session that exported the snapshot ended.
                code::STATEMENT | code::VALUE if error.retry == Retry::Never => {
                    ConnectorError::again(code::REWRITTEN, ErrorKind::Source, error.what)
                }
                _ => error,
            }
        })
    }

    /// Ends the transaction and releases its locks.
    pub(crate) async fn end(&self) -> Result<(), ConnectorError> {
        self.statement("ending a read transaction", "ROLLBACK").await
    }

    /// Begins a transaction that reads all rows of a table as of an exported snapshot.
    ///
    /// # Errors
    /// When the table changed so that the snapshot cannot read it, or policies may hide rows.
    pub(crate) async fn open_exported(
        &self,
        table: &Target,
        exported: &str,
    ) -> Result<(), ConnectorError> {
        // Both are sent at once. The second error would only report the aborted transaction.
        let lock = lock(table);
        let (begun, verified) =
            futures_util::future::join(self.begin(Some(exported), &lock), self.verify(table)).await;
        begun.and(verified)
    }

    /// Like [`Self::open_exported`] for several tables, but fails if one of them is locked.
    pub(crate) async fn open_group(
        &self,
        tables: &[&Target],
        exported: &str,
    ) -> Result<(), ConnectorError> {
        let Some((first, rest)) = tables.split_first() else { return Ok(()) };
        let names = tables.iter().map(|table| table.sql()).collect::<Vec<_>>().join(", ");
        let lock = format!("{BRIEF_LOCK_WAIT}; LOCK TABLE {names} IN ACCESS SHARE MODE NOWAIT");

        // The first table prepares the statement for all others.
        let (begun, verified) =
            futures_util::future::join(self.begin(Some(exported), &lock), self.verify(first)).await;
        begun.and(verified)?;
        let checks: Vec<_> = rest.iter().map(|table| self.verify(table)).collect();
        try_join_all(checks).await.map(drop)
    }

    /// Begins a transaction for reading the current rows of a table. Locks the table before taking
    /// the transaction snapshot.
    pub(crate) async fn open_current(&self, table: &Target) -> Result<QueryPoint, ConnectorError> {
        let replayed = self.replayed().await?;
        self.begin(None, &format!("SET LOCAL lock_timeout = 2000; {}", lock(table))).await?;
        let point = self.point(replayed).await?;
        self.verify(table).await?;
        Ok(point)
    }

    /// Checks that no DDL has changed the table since the transaction's snapshot was taken, and
    /// that no row security policy hides its rows.
    ///
    /// Without this check, a table that was rewritten or truncated after the snapshot would appear
    /// empty (PostgreSQL manual, "Caveats" of concurrency control). The check can detect such DDL
    /// because the SQL functions that it calls read the current catalog.
    async fn verify(&self, table: &Target) -> Result<(), ConnectorError> {
        let row = self.one(&table.doing(), UNCHANGED, &[&table.oid, &table.name.sql()]).await?;
        if !row.get::<_, bool>(0) {
            let what =
                format!("{} was replaced, altered or truncated during its snapshot", table.name);
            return Err(ConnectorError::again(code::REWRITTEN, ErrorKind::Source, what));
        }
        if !row.get::<_, bool>(1) {
            return Ok(());
        }
        // The server applies the current policies, but this transaction sees those of its snapshot.
        let sql = format!("SELECT FROM pg_class c WHERE c.oid = {} AND {HIDES_ROWS}", table.oid);
        if !Self::connect(&self.login).await?.query_uncached(&table.doing(), &sql).await?.is_empty()
        {
            return Err(row_security::error(&self.login.user, &[&table.name]));
        }
        self.statement(&table.doing(), "SET LOCAL row_security = on").await
    }

    /// Returns a table's published columns, and the key by which a snapshot sorts its rows.
    pub(crate) async fn layout(
        &self,
        table: &Target,
        has_modes: bool,
    ) -> Result<Layout, ConnectorError> {
        let Target { oid, column_list, has_generated, .. } = table;
        let index = self.rows(&table.doing(), KEYS, &[&&[*oid][..], &has_modes]).await?.pop();
        let key: Vec<String> = index.as_ref().map(|row| row.get(2)).unwrap_or_default();
        let sql = COLUMNS.replace("{base}", BASE_TYPE);
        let rows = self.rows(&table.doing(), &sql, &[oid, column_list, has_generated]).await?;
        let mut columns: Vec<Column> = rows.iter().map(column).collect();
        // Part of a key does not identify a row.
        let is_published = key.iter().all(|name| columns.iter().any(|it| it.name == *name));
        columns.iter_mut().for_each(|it| it.key = is_published && key.contains(&it.name));
        let mut facts = self.table_facts(*oid, &key, has_modes).await?;
        facts.lacks_key = !is_published;
        if table.is_partitioned {
            facts.lineage.related.extend(self.partitions(*oid).await?);
        }
        // Field 5 says whether the index can serve an `ORDER BY`.
        let order = index.filter(|row| is_published && row.get(5)).map(|row| key_order(&row));
        Ok(Layout { columns, facts, order })
    }

    /// Returns the key of the last row in the next snapshot chunk, which has `rows` rows. Only rows
    /// that match `condition` count.
    ///
    /// Returns `None` if fewer than `rows` rows match.
    pub(crate) async fn chunk_end(
        &self,
        table: &Target,
        order: &KeyOrder,
        condition: &str,
        rows: usize,
    ) -> Result<Option<Key>, ConnectorError> {
        let names: Vec<String> = order.names().map(quoted).collect();
        // A cast to text would not give the type's own output for `boolean` or `char(n)`.
        let texts: Vec<String> = names.iter().map(|name| format!("format('%s', {name})")).collect();
        let names = names.join(", ");
        let texts = texts.join(", ");
        let skipped = rows.saturating_sub(1);
        let sql = format!(
            "SELECT ARRAY[{texts}] FROM (SELECT {names} {}
             ORDER BY {names} OFFSET {skipped} LIMIT 1) last",
            table.filtered(condition)
        );
        let row = self.query_uncached(&table.doing(), &sql).await?.pop();
        Ok(row.map(|row| {
            order.names().map(str::to_owned).zip(row.get::<_, Vec<String>>(0)).collect()
        }))
    }

    /// Returns true if a row of the table meets `condition`.
    pub(crate) async fn has_rows(
        &self,
        table: &Target,
        condition: &str,
    ) -> Result<bool, ConnectorError> {
        let sql = format!("SELECT {} LIMIT 1", table.filtered(condition));
        Ok(!self.query_uncached(&table.doing(), &sql).await?.is_empty())
    }

    /// Restores the user's normal `search_path` for the rest of the transaction, so that names in
    /// an operator's SQL condition resolve as the operator expects.
    pub(crate) async fn use_search_path(&self, table: &Target) -> Result<(), ConnectorError> {
        let names = [&table.name].into_iter().chain(&table.ancestors);
        let schemas: Vec<String> = names.map(|name| quoted(&name.schema)).collect();
        let sql = format!("SET LOCAL search_path = pg_catalog, {}, public", schemas.join(", "));
        self.statement("setting the search path", &sql).await
    }

    /// Checks that the server accepts an operator's SQL condition as a `WHERE` clause for this
    /// table.
    pub(crate) async fn try_condition(
        &self,
        table: &Target,
        condition: &str,
    ) -> Result<(), ConnectorError> {
        self.open_current(table).await?;
        self.use_search_path(table).await?;
        self.query_uncached(
            &table.doing(),
            &format!("SELECT {} LIMIT 0", table.filtered(condition)),
        )
        .await?;
        self.end().await
    }

    /// Prepares a `COPY` of the rows that meet `condition`. The rows are sorted by key if the table
    /// has a sortable key.
    pub(crate) async fn prepare_copy(
        &self,
        table: &Target,
        layout: &Layout,
        condition: &str,
    ) -> Result<Statement, ConnectorError> {
        let join = |names: &mut dyn Iterator<Item = &str>| {
            names.map(quoted).collect::<Vec<_>>().join(", ")
        };
        let columns = join(&mut layout.columns.iter().map(|column| column.name.as_str()));
        let order = layout.order.as_ref().map(|it| format!(" ORDER BY {}", join(&mut it.names())));
        // Unconverted bytes reach the check for UTF-8, which can name and skip the one row.
        let encoding = if self.is_raw { " (ENCODING 'SQL_ASCII')" } else { "" };
        let sql = format!(
            "COPY (SELECT {columns} {}{}) TO STDOUT{encoding}",
            table.filtered(condition),
            order.unwrap_or_default()
        );
        self.await_response(&table.doing(), self.client.prepare(&sql)).await
    }

    /// Starts a `COPY` of some columns of the rows that meet `condition`, in any order.
    pub(crate) async fn copy_columns(
        &self,
        table: &Target,
        columns: &[String],
        condition: &str,
        is_binary: bool,
    ) -> Result<CopyRows, ConnectorError> {
        let columns = columns.iter().map(|name| quoted(name)).collect::<Vec<_>>().join(", ");
        let rows = table.filtered(condition);
        let format = if is_binary { "binary" } else { "text" };
        let sql = format!("COPY (SELECT {columns} {rows}) TO STDOUT (FORMAT {format})");
        self.copy(table, self.await_response(&table.doing(), self.client.prepare(&sql)).await?)
            .await
    }

    /// Starts a prepared `COPY`.
    pub(crate) async fn copy(
        &self,
        table: &Target,
        statement: Statement,
    ) -> Result<CopyRows, ConnectorError> {
        let doing = table.doing();
        let stream = Box::pin(self.await_response(&doing, self.client.copy_out(&statement)).await?);
        Ok(CopyRows { stream, doing })
    }

    /// Returns the next row of a `COPY`, without its line feed. Cancelling the future loses no row.
    pub(crate) async fn next_row(
        &self,
        rows: &mut CopyRows,
    ) -> Result<Option<Bytes>, ConnectorError> {
        let mut row = self.next_message(rows).await?;
        row.iter_mut().for_each(|row| row.truncate(row.len().saturating_sub(1)));
        Ok(row)
    }

    /// Returns the next message of a `COPY`. The server sends exactly one row in each (manual, "COPY
    /// Operations").
    pub(crate) async fn next_message(
        &self,
        rows: &mut CopyRows,
    ) -> Result<Option<Bytes>, ConnectorError> {
        let limit = self.login.answer_timeout;
        // Most rows have already arrived, and need no timer.
        let next = match rows.stream.next().now_or_never() {
            Some(next) => next,
            None => {
                timeout(limit, rows.stream.next()).await.map_err(|_| silent(&self.login, limit))?
            }
        };
        next.transpose().map_err(|error| from_query(&rows.doing, &error))
    }

    /// Returns true if `key` sorts after `bound`, as the server compares them.
    pub(crate) async fn sorts_after(
        &self,
        order: &KeyOrder,
        key: &Key,
        bound: &Key,
    ) -> Result<bool, ConnectorError> {
        let sql = format!("SELECT WHERE {} > {}", order.values(key), order.values(bound));
        Ok(!self.query_uncached("comparing two keys", &sql).await?.is_empty())
    }

    /// Returns each table's estimated row count, including its partitions, from the server's
    /// statistics. Tables without statistics are left out.
    pub(crate) async fn row_estimates(
        &self,
        oids: Vec<u32>,
    ) -> Result<HashMap<u32, u64>, ConnectorError> {
        let sql = "WITH RECURSIVE tree(root, oid) AS (
                       SELECT t, t FROM unnest($1::oid[]) t
                       UNION SELECT root, inhrelid FROM tree JOIN pg_inherits ON inhparent = tree.oid
                             JOIN pg_class p ON p.oid = inhrelid AND p.relispartition)
                   SELECT root, sum(c.reltuples)::int8 FROM tree JOIN pg_class c USING (oid)
                   WHERE c.relkind = 'r' GROUP BY root HAVING bool_and(c.reltuples >= 0)";
        let rows = self.rows("estimating table row counts", sql, &[&oids]).await?;
        let count = |row: &Row| u64::try_from(row.get::<_, i64>(1)).unwrap_or(0);
        Ok(rows.iter().map(|row| (row.get(0), count(row))).collect())
    }
}

/// Returns the `LOCK` statement for a table. `LOCK` does not establish the transaction's snapshot,
/// so the table can be locked before the snapshot is taken.
fn lock(table: &Target) -> String {
    format!("LOCK TABLE {} IN ACCESS SHARE MODE", table.sql())
}

/// SQL query with two fields. The first is true if the table `$1` still has the name `$2`, and the data
/// files and column names that the transaction's snapshot shows. The second is true if row security applies.
const UNCHANGED: &str = "
    WITH RECURSIVE tree(oid) AS (
        SELECT $1::oid UNION SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = tree.oid
                             JOIN pg_class p ON p.oid = inhrelid AND p.relispartition)
    SELECT to_regclass($2)::oid IS NOT DISTINCT FROM $1
           AND NOT EXISTS (SELECT FROM tree JOIN pg_class c USING (oid) WHERE c.relkind = 'r'
                           AND c.relfilenode IS DISTINCT FROM pg_relation_filenode(c.oid))
           AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped
                           AND CASE WHEN has_column_privilege(attrelid, attnum, 'SELECT') IS NULL THEN true
                                    ELSE (pg_identify_object_as_address(1259, attrelid, attnum)).object_names[3]
                                         <> attname::text END),
           row_security_active($1)";

/// SQL query for the published columns of the table `$1`: those in the column list `$2`, or without a list
/// all that are not generated. `$3` adds the stored generated columns.
const COLUMNS: &str = "
    SELECT a.attname::text, format_type(a.atttypid, a.atttypmod), NOT a.attnotnull, a.atttypid, a.atttypmod,
           {base}
    FROM pg_attribute a
    WHERE a.attrelid = $1 AND a.attnum > 0 AND NOT a.attisdropped
      AND coalesce(a.attnum = ANY ($2::int2[]), a.attgenerated = '' OR a.attgenerated = 's' AND $3)
    ORDER BY a.attnum";

fn column(row: &Row) -> Column {
    let oid: u32 = row.get(3);
    let modifier: i32 = row.get(4);
    Column {
        id: None,
        name: row.get(0),
        source_type: row.get(1),
        json_type: json_type(row.get::<_, Option<u32>>(5).unwrap_or(oid)).to_owned(),
        nullable: row.get(2),
        key: false,
        type_id: type_id(oid, modifier),
    }
}

fn key_order(row: &Row) -> KeyOrder {
    let names = row.get::<_, Vec<String>>(2).into_iter();
    let types = row.get::<_, Vec<String>>(3).into_iter().zip(row.get::<_, Vec<Option<String>>>(4));
    let column = |(name, (base_type, collation))| KeyColumn { name, base_type, collation };
    KeyOrder(names.zip(types).map(column).collect())
}
