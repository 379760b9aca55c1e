//! Finds the target rows that a complete snapshot did not contain. The source no longer has these
//! rows, so they can be deleted.
//!
//! When a snapshot begins, the sink stores a hash of each target row's key in a bookkeeping table.
//! Writing a row removes its hash. When the snapshot ends, the rows whose hashes remain are
//! deleted.
//!
//! The target computes every hash from its own stored row. If the source formats a key differently,
//! a row may therefore be kept by mistake, but is never deleted by mistake.

use sha2::{Digest as _, Sha256};

use super::{Binding, join};
use crate::shared::record::{DELETED, TableName};
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

/// Name of the table that holds the key hashes of the rows that a running snapshot has not yet
/// delivered.
pub(crate) const SNAPSHOT_KEYS: &str = "highwater_snapshot_keys";

/// SQL fragments that track, by key hash, the rows of one table that a running snapshot has not yet
/// delivered. Statements refer to the table by the alias `t`.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotKeys {
    connector_id: i64,
    pub(crate) table_id: i64,
    /// The SQL expression that hashes the key of a row of the table aliased `t`.
    pub(super) hash: String,
    table: String,
}

/// Hashes a name to a non-negative 64-bit id.
pub(super) fn id(name: &str) -> i64 {
    let digest = Sha256::digest(name);
    i64::from_be_bytes(std::array::from_fn(|at| digest[at])) & i64::MAX
}

fn table_id(connector: &str, name: &str) -> i64 {
    id(&format!("{connector}\0{name}"))
}

/// Returns the SQL expression that hashes a list of SQL expressions.
pub(super) fn row_hash(engine: Engine, values: &[String]) -> String {
    match engine {
        Engine::Postgres => format!("sha256(convert_to(ROW({})::text, 'UTF8'))", values.join(", ")),
        Engine::MySql => {
            let hex =
                join(values, ", ", |value| format!("IFNULL(HEX(CAST({value} AS BINARY)), '-')"));
            format!("UNHEX(SHA2(CONCAT_WS(',', {hex}), 256))")
        }
    }
}

impl SnapshotKeys {
    /// Builds the SQL that hashes a table's keys. Returns `None` for a table without a key.
    pub(crate) fn of(engine: Engine, connector: &str, binding: &Binding) -> Option<Self> {
        let key = Some(binding.identity(engine)).filter(|key| !key.is_empty())?;
        let values: Vec<_> = key.iter().map(|column| format!("t.{column}")).collect();
        let hash = row_hash(engine, &values);
        // Each partition in a table has its own snapshots.
        let name = binding.shape.partition().map_or(&binding.name, |partition| &partition.id);
        let table_id = table_id(connector, name);
        Some(Self { connector_id: id(connector), table_id, hash, table: binding.rows.clone() })
    }

    /// Returns the `table_id` of a target table that has no source partitions.
    pub(crate) fn id_of(engine: Engine, connector: &str, table: &TableName) -> i64 {
        table_id(connector, &engine.qualified(table))
    }

    /// Returns the SQL condition that joins the key hash table (alias `k`) with the target table
    /// (alias `t`).
    pub(super) fn joined(&self) -> String {
        format!("k.table_id = {} AND k.key_hash = {}", self.table_id, self.hash)
    }

    /// Returns the statement that stores the key hash of every row in the target table when a
    /// snapshot begins. `scope` is an optional SQL condition that limits the rows.
    pub(crate) fn record(&self, scope: Option<&str>) -> String {
        let Self { connector_id, table_id, hash, table } = self;
        format!(
            "INSERT INTO {SNAPSHOT_KEYS} SELECT DISTINCT {connector_id}, {table_id}, {hash} FROM {table} t WHERE {}",
            scope.unwrap_or("TRUE")
        )
    }

    pub(crate) fn discard(&self) -> String {
        format!("DELETE FROM {SNAPSHOT_KEYS} WHERE table_id = {}", self.table_id)
    }

    /// Returns the statement that deletes the key hashes stored for a snapshot. `name` is a quoted
    /// table name or a partition's id.
    pub(crate) fn discard_named(connector: &str, name: &str) -> String {
        format!("DELETE FROM {SNAPSHOT_KEYS} WHERE table_id = {}", table_id(connector, name))
    }

    /// Returns the statement that reassigns the stored key hashes to a table's new name, so that a
    /// running snapshot survives the rename.
    pub(crate) fn renaming(
        engine: Engine,
        connector: &str,
        from: &TableName,
        to: &TableName,
    ) -> String {
        let [old, new] = [from, to].map(|name| Self::id_of(engine, connector, name));
        format!("UPDATE {SNAPSHOT_KEYS} SET table_id = {new} WHERE table_id = {old}")
    }

    pub(crate) fn discard_all(connector: &str) -> String {
        format!("DELETE FROM {SNAPSHOT_KEYS} WHERE connector_id = {}", id(connector))
    }

    /// Returns the query that has a row if any key hash of the table is left.
    pub(crate) fn any(&self) -> String {
        format!("SELECT 1 FROM {SNAPSHOT_KEYS} WHERE table_id = {} LIMIT 1", self.table_id)
    }

    /// Returns the SQL condition for a row that the snapshot has not delivered.
    pub(crate) fn is_unseen(&self) -> String {
        // Statistics do not know of a new table_id, so a join that the planner orders could be quadratic.
        format!("(SELECT true FROM {SNAPSHOT_KEYS} k WHERE {})", self.joined())
    }

    /// Returns the statement that deletes the rows which the snapshot has not delivered, or marks them as
    /// deleted if `is_soft`.
    pub(crate) fn sweep(&self, engine: Engine, is_soft: bool) -> String {
        let table = &self.table;
        let joined = self.joined();
        let is_unseen = self.is_unseen();
        let join = format!("{table} t STRAIGHT_JOIN {SNAPSHOT_KEYS} k ON {joined}");
        match (engine, is_soft) {
            (Engine::Postgres, false) => format!("DELETE FROM {table} t WHERE {is_unseen}"),
            (Engine::Postgres, true) => {
                format!(
                    "UPDATE {table} t SET {DELETED} = true WHERE {DELETED} IS NOT TRUE AND {is_unseen}"
                )
            }
            (Engine::MySql, false) => format!("DELETE t FROM {join}"),
            (Engine::MySql, true) => format!("UPDATE {join} SET t.{DELETED} = true"),
        }
    }
}

/// Returns the query for the number of a table's rows within `scope`, and for the number of those
/// that meet `is_removed`. If `is_soft` is true, rows that are marked as deleted do not count.
pub(crate) fn removal_count(
    table: &str,
    scope: Option<&str>,
    is_removed: &str,
    is_soft: bool,
) -> String {
    let scope = scope.unwrap_or("TRUE");
    let is_live = if is_soft { format!("{DELETED} IS NOT TRUE") } else { "TRUE".to_owned() };
    format!(
        "SELECT count(*), count(CASE WHEN {is_removed} THEN 1 END) FROM {table} t \
         WHERE ({scope}) AND {is_live}"
    )
}

/// Returns the statements that remove all rows from the given tables. If a table comes with an SQL
/// condition, only the matching rows are removed. Implements
/// [`SinkDialect::clear`](super::SinkDialect::clear).
pub(super) fn clear(
    engine: Engine,
    tables: &[&str],
    scopes: &[Option<String>],
    is_soft: bool,
) -> Vec<String> {
    let each = |(table, scope): (&&str, &Option<String>)| match (scope.as_deref(), engine) {
        _ if is_soft => format!(
            "UPDATE {table} t SET {DELETED} = true WHERE {DELETED} IS NOT TRUE AND {}",
            scope.as_deref().unwrap_or("TRUE")
        ),
        (None, _) => format!("DELETE FROM {table}"),
        (Some(scope), Engine::Postgres) => format!("DELETE FROM {table} t WHERE {scope}"),
        (Some(scope), Engine::MySql) => format!("DELETE t FROM {table} t WHERE {scope}"),
    };

    let statements = tables.iter().zip(scopes).map(each);
    match (engine, tables) {
        // PostgreSQL checks foreign keys at the end of a statement, so all tables share one.
        (Engine::Postgres, [_, _, ..]) => {
            let parts = join(statements.enumerate(), ", ", |(at, sql)| format!("c{at} AS ({sql})"));
            vec![format!("WITH {parts} SELECT")]
        }
        _ => statements.collect(),
    }
}
