//! SQL queries that run on a regular (non-replication) connection.
//!
//! The results are returned as the types that the `inventory` and `preflight` modules define.

mod comparisons;
pub(crate) mod footprints;
mod foreign_keys;
pub(crate) mod identities;
pub(crate) mod inventory;
pub(crate) mod ownership;
pub(crate) mod pages;
pub(crate) mod relation;
mod restore;
pub(crate) mod rows;
pub(crate) mod server;
mod stamps;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_connector::{ConnectorError, ErrorKind};
use highwater_database::postgres::Login;
use highwater_database::{Keepable, watch_shutdown};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Row, SimpleQueryMessage, Statement};

use crate::client::replication_connection::{
    preparation, session_settings, silent, until_shutdown,
};
use crate::error::{code, from_login, from_query, pooler, sqlstate, unreadable, with_iam_remedy};

/// A regular SQL connection to the database, as opposed to a replication connection.
pub(crate) struct Catalog {
    client: Client,
    driver: JoinHandle<()>,
    login: Login,
    /// `server_version_num`, such as 150018.
    version: i32,
    /// Whether the database encoding is `SQL_ASCII`, which allows invalid bytes in text values.
    is_raw: bool,
    /// A cache of prepared statements, keyed by SQL text. It avoids repeated planning, which costs
    /// more than running a catalog query.
    statements: Mutex<HashMap<String, Statement>>,
    /// Whether the last query failed because it waited too long for a lock.
    was_locked_out: AtomicBool,
}

impl Drop for Catalog {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Keepable for Catalog {
    async fn first_fields(&mut self, sql: &str) -> Option<Vec<String>> {
        let first = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        };
        Some(self.client.simple_query(sql).await.ok()?.iter().filter_map(first).collect())
    }
}

/// Decides how often a connection looks for a shutdown, which takes another connection each time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lifespan {
    Brief,
    Lasting,
}

/// The oldest supported server version, PostgreSQL 13. It is the first version that can publish
/// partitioned tables and that reports a slot's `wal_status`.
const MIN_SERVER_VERSION: i32 = 130_000;

type Parameters<'a> = &'a [&'a (dyn ToSql + Sync)];

impl Catalog {
    /// Opens a connection and prepares its session.
    ///
    /// # Errors
    /// When the server is unreachable or rejects the connection.
    pub(crate) async fn connect(login: &Login) -> Result<Self, ConnectorError> {
        Self::open(login, Lifespan::Brief).await
    }

    /// Opens a connection that will be idle for most of its life.
    ///
    /// # Errors
    /// When the server is unreachable or rejects the connection.
    pub(crate) async fn connect_lasting(login: &Login) -> Result<Self, ConnectorError> {
        Self::open(login, Lifespan::Lasting).await
    }

    /// Undoes what a periodic check has left in the session.
    ///
    /// # Errors
    /// When the server does not answer in time.
    pub(crate) async fn reset(&self) -> Result<(), ConnectorError> {
        // A cached plan may not suit a catalog that has grown.
        self.statements.lock().clear();
        self.statement("resetting the connection", "RESET lock_timeout").await
    }

    async fn open(login: &Login, lifespan: Lifespan) -> Result<Self, ConnectorError> {
        match timeout(login.connect_timeout, Self::connect_and_prepare(login, lifespan)).await {
            Ok(catalog) => catalog.map_err(|error| with_iam_remedy(login, error)),
            Err(_) => Err(silent(login, login.connect_timeout)),
        }
    }

    /// Logs in, rejects a pooler or an old server, and applies the session's settings.
    async fn connect_and_prepare(
        login: &Login,
        lifespan: Lifespan,
    ) -> Result<Self, ConnectorError> {
        let mut catalog = Self::log_in(login, lifespan).await?;
        // A pooler that ignores startup options would pass every later setting on to other clients.
        let sql =
            "SELECT FROM pg_catalog.pg_settings WHERE name = 'bytea_output' AND source = 'client'";
        if catalog.query_uncached("preparing the connection", sql).await?.is_empty() {
            return Err(pooler("the server did not receive the connection's startup options"));
        }

        catalog.statement("preparing the connection", &preparation()).await?;
        let sql = "SELECT current_setting('server_version_num')::int4,
                          current_setting('server_encoding') = 'SQL_ASCII'";
        let row = catalog.one("reading the version", sql, &[]).await?;
        (catalog.version, catalog.is_raw) = (row.get(0), row.get(1));
        if catalog.version < MIN_SERVER_VERSION {
            return Err(ConnectorError::stop(
                code::VERSION,
                ErrorKind::Source,
                format!(
                    "the server runs PostgreSQL {}; version 13 or later is required",
                    catalog.version / 10_000
                ),
                "upgrade PostgreSQL",
            ));
        }

        if catalog.version >= 140_000 {
            // A query would otherwise keep its locks after this connection is dropped. A server on a
            // platform without the check rejects the setting.
            let check = "SET client_connection_check_interval = 1000";
            let _ = catalog.statement("preparing the connection", check).await;
        }
        Ok(catalog)
    }

    async fn log_in(login: &Login, lifespan: Lifespan) -> Result<Self, ConnectorError> {
        let login = login.pin_host().await.map_err(from_login)?;
        let (client, connection) = login.connect(&options()).await.map_err(from_login)?;
        let server = login.clone();
        let driver = tokio::spawn(async move {
            // An open connection would keep a smart shutdown waiting (rule R8). Either way, pending
            // queries receive an error.
            tokio::select! {
                _ = connection => {}
                () = until_shutdown(&server), if lifespan == Lifespan::Brief => {}
                () = watch_shutdown(&server), if lifespan == Lifespan::Lasting => {}
            }
        });
        let statements = Mutex::default();
        let was_locked_out = AtomicBool::new(false);
        Ok(Self { client, driver, login, version: 0, is_raw: false, statements, was_locked_out })
    }

    /// Returns `server_version_num`, such as 150018.
    pub(crate) const fn version(&self) -> i32 {
        self.version
    }

    /// Returns true if the database is in `SQL_ASCII`.
    pub(crate) const fn is_raw(&self) -> bool {
        self.is_raw
    }

    /// Returns true if the connection is still open.
    pub(crate) fn is_open(&self) -> bool {
        !self.client.is_closed()
    }

    /// Returns true if the last query failed because it waited too long for a lock.
    pub(crate) fn was_locked_out(&self) -> bool {
        self.was_locked_out.load(Ordering::Relaxed)
    }

    /// Waits for the server's response, and converts a query error or a timeout to a
    /// `ConnectorError`.
    async fn await_response<T>(
        &self,
        doing: &str,
        asked: impl Future<Output = Result<T, tokio_postgres::Error>>,
    ) -> Result<T, ConnectorError> {
        let answer = timeout(self.login.answer_timeout, asked).await;
        let is_locked_out = matches!(&answer, Ok(Err(error))
            if error.code().is_some_and(|it| it.code() == sqlstate::LOCK_NOT_AVAILABLE));
        self.was_locked_out.store(is_locked_out, Ordering::Relaxed);
        match answer {
            Ok(answer) => answer.map_err(|error| from_query(doing, &error)),
            Err(_) => Err(silent(&self.login, self.login.answer_timeout)),
        }
    }

    /// Runs statements without parameters.
    ///
    /// # Errors
    /// When the server refuses them or does not answer in time.
    pub(crate) async fn statement(&self, doing: &str, sql: &str) -> Result<(), ConnectorError> {
        self.await_response(doing, self.client.batch_execute(sql)).await
    }

    /// Runs a query as a prepared statement, and caches the statement for later calls with the same
    /// SQL text.
    async fn rows(
        &self,
        doing: &str,
        sql: &str,
        parameters: Parameters<'_>,
    ) -> Result<Vec<Row>, ConnectorError> {
        let known = self.statements.lock().get(sql).cloned();
        let statement = match known {
            Some(statement) => statement,
            None => {
                let statement = self.await_response(doing, self.client.prepare(sql)).await?;
                self.statements.lock().insert(sql.to_owned(), statement.clone());
                statement
            }
        };
        self.await_response(doing, self.client.query(&statement, parameters)).await
    }

    async fn one(
        &self,
        doing: &str,
        sql: &str,
        parameters: Parameters<'_>,
    ) -> Result<Row, ConnectorError> {
        let row = self.rows(doing, sql, parameters).await?.pop();
        row.ok_or_else(|| unreadable(format!("{doing}: the server returned no row")))
    }

    /// Runs a query without caching its prepared statement. The server rejects SQL text that
    /// contains more than one statement.
    async fn query_uncached(&self, doing: &str, sql: &str) -> Result<Vec<Row>, ConnectorError> {
        self.await_response(doing, self.client.query_typed(sql, &[])).await
    }
}

fn options() -> Vec<(&'static str, &'static str)> {
    // With `row_security` off the server raises an error instead of hiding rows.
    let own = [("lock_timeout", "10000"), ("row_security", "off"), ("jit", "off")];
    session_settings().chain(own).collect()
}

/// SQL condition that is true if row-level security may hide rows of the table aliased `c` from the
/// current user.
///
/// No row is hidden if at least one permissive policy, and every restrictive policy, is `USING
/// (true)`.
const HIDES_ROWS: &str = "
    CASE WHEN row_security_active(c.oid) THEN (
        SELECT (bool_or(polpermissive AND is_true) AND bool_and(polpermissive OR is_true)) IS NOT TRUE
        FROM (SELECT polpermissive, pg_get_expr(polqual, polrelid) = 'true' AS is_true FROM pg_policy
              WHERE polrelid = c.oid AND polcmd IN ('r', '*') AND polqual IS NOT NULL
              AND EXISTS (SELECT FROM unnest(polroles) r
                          WHERE CASE r WHEN 0 THEN true ELSE pg_has_role(r, 'USAGE') END)) p)
    ELSE false END";

/// SQL query for the key that identifies the rows of each table in `$1`.
///
/// The result has the version of the key's index, and the names, base types and collations of the
/// key columns. The last result column is true if the index can serve an `ORDER BY` on the key
/// columns.
///
/// If `$2` is false, the key is the replica identity index or the primary key. `$2` is true when
/// Debezium's value formats are used. The key is then the primary key, or else the unique index
/// whose name sorts first.
///
/// An index that is deferrable or has nullable columns allows duplicates, so it is never a key.
/// Namespace 11 is `pg_catalog`.
const KEYS: &str = "
    SELECT DISTINCT ON (i.indrelid) i.indrelid, i.xmin::text::oid, k.names, k.types, k.collations, k.is_sorted
    FROM pg_index i JOIN pg_class c ON c.oid = i.indrelid JOIN pg_class x ON x.oid = i.indexrelid
    CROSS JOIN LATERAL (
        SELECT array_agg(a.attname::text ORDER BY n) AS names, bool_and(a.attnotnull) AS is_required,
               array_agg(base.name ORDER BY n) AS types,
               array_agg(nullif(a.attcollation, 0)::regcollation::text ORDER BY n) AS collations,
               bool_and(o.opcdefault AND o.opcnamespace = 11 AND i.indoption[n] = 0
                        AND i.indcollation[n] = a.attcollation) AS is_sorted
        FROM generate_series(0, i.indnkeyatts - 1) n
        JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]
        JOIN pg_opclass o ON o.oid = i.indclass[n]
        CROSS JOIN LATERAL (
            WITH RECURSIVE down(oid, base) AS (
                SELECT oid, typbasetype FROM pg_type WHERE oid = a.atttypid
                UNION ALL SELECT t.oid, t.typbasetype FROM pg_type t JOIN down ON t.oid = down.base)
            SELECT format_type(oid, -1) AS name FROM down WHERE base = 0) base) k
    WHERE i.indrelid = ANY ($1) AND i.indisunique AND i.indimmediate AND i.indisvalid
      AND i.indexprs IS NULL AND i.indpred IS NULL
      AND CASE WHEN $2 THEN k.is_required WHEN c.relreplident = 'i' THEN i.indisreplident
               ELSE i.indisprimary END
    ORDER BY i.indrelid, i.indisprimary DESC, x.relname";

/// SQL condition that is true if the column aliased `a` has not been altered since its table was
/// created.
///
/// The query must define `born` as the `pg_attribute` row of the table's `ctid` column, which is
/// written only when the table is created. The catalog update by which PostgreSQL stores a column
/// default does not count as an alteration.
const IS_ORIGINAL: &str = "
    (a.xmin = born.xmin AND (a.cmin = born.cmin OR EXISTS (
        SELECT FROM pg_attrdef f WHERE f.adrelid = a.attrelid AND f.adnum = a.attnum
        AND f.xmin = a.xmin AND f.cmin = a.cmin)))";

/// SQL expression for the partition key columns of the table aliased `c`.
///
/// It is NULL if the key contains an expression, or if a target database could compare the key's
/// values differently from PostgreSQL.
const PARTITION_KEY: &str = "
    (SELECT CASE WHEN bool_and(a.attnum IS NOT NULL AND o.opcdefault AND o.opcnamespace = 11
                               AND CASE k.partstrat WHEN 'r' THEN o.opcintype <> 'anyenum'::regtype
                                                                  AND k.partcollation[i] = 0
                                                    ELSE l.collisdeterministic IS NOT FALSE END)
                 THEN array_agg(a.attname::text ORDER BY i) END
     FROM pg_partitioned_table k CROSS JOIN generate_series(0, k.partnatts - 1) i
     JOIN pg_opclass o ON o.oid = k.partclass[i] LEFT JOIN pg_collation l ON l.oid = k.partcollation[i]
     LEFT JOIN pg_attribute a ON a.attrelid = k.partrelid AND a.attnum = k.partattrs[i]
     WHERE k.partrelid = c.oid)";

/// SQL expression for the numbers (`attnum`) of the columns from which the stored generated column
/// `a` is computed. Works on PostgreSQL 15 and later.
const COMPUTED_FROM: &str = "
    CASE WHEN a.attgenerated <> 's' THEN '{}' ELSE ARRAY(
        SELECT d.refobjsubid::int2 FROM pg_attrdef f
        JOIN pg_depend d ON d.classid = 'pg_attrdef'::regclass AND d.objid = f.oid
        WHERE f.adrelid = a.attrelid AND f.adnum = a.attnum AND d.refclassid = 1259
          AND d.refobjid = a.attrelid AND d.refobjsubid <> a.attnum) END";

/// SQL expression for the type of column `a`, with any domain resolved to its base type.
const BASE_TYPE: &str = "
    (WITH RECURSIVE down AS (
         SELECT t.oid, t.typtype, t.typbasetype FROM pg_type t WHERE t.oid = a.atttypid
         UNION ALL SELECT t.oid, t.typtype, t.typbasetype
         FROM pg_type t JOIN down ON down.typtype = 'd' AND t.oid = down.typbasetype)
     SELECT oid FROM down WHERE typtype <> 'd' LIMIT 1)";
