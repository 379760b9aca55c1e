//! Records which source table each row of a merged table comes from.
//!
//! The list is stored in `highwater_snapshot_keys`. In its rows, `connector_id` identifies the owner.
//! The target hashes its own stored keys, so keys that its collation treats as equal are one key.

use super::key_list::{KeyList, KeyListColumn};
use super::snapshot::{id, row_hash};
use super::{Binding, SNAPSHOT_KEYS, typed_literal};
use crate::shared::record::Row;
use crate::shared::types::Engine;

/// The SQL for one owner's rows in a merged table, which has the alias `t`.
pub(crate) struct RowOwners<'a> {
    engine: Engine,
    binding: &'a Binding,
    list_id: i64,
    owner_id: i64,
    hash: String,
}

impl<'a> RowOwners<'a> {
    /// `table` is the name that all sinks use for the table of `binding`.
    pub(crate) fn new(engine: Engine, binding: &'a Binding, table: &str, owner: &str) -> Self {
        let mut columns = key_columns(binding);
        // The sources may have their key columns in different orders.
        columns.sort();

        Self {
            engine,
            binding,
            list_id: list_id(table),
            owner_id: owner_id(owner),
            hash: row_hash(engine, &columns),
        }
    }

    /// Returns the statement that gives all listed rows of the owner `from` to the owner `to`.
    pub(crate) fn transfer(table: &str, from: &str, to: &str) -> String {
        format!(
            "UPDATE {SNAPSHOT_KEYS} SET connector_id = {} WHERE table_id = {} AND connector_id = {}",
            owner_id(to),
            list_id(table),
            owner_id(from)
        )
    }

    /// Returns conditions that together select the target's rows with the keys of `rows`.
    pub(crate) fn conditions(&self, rows: &[&Row]) -> Vec<String> {
        let Self { engine, binding, .. } = *self;
        let key = &binding.shape.key;
        let literals = |row: &&Row| {
            let literal = |at: &usize| {
                Some(typed_literal(engine, binding.column(*at)?, row.get(*at)?.text()?))
            };
            key.iter().map(literal).collect::<Option<Vec<_>>>()
        };
        let keys: Vec<_> = rows.iter().filter_map(literals).collect();

        let named = key_columns(binding).into_iter().zip(key);
        let columns = named.map(|(name, at)| KeyListColumn::new(engine, name, binding.column(*at)));
        let list =
            KeyList { engine, columns: columns.collect(), is_indexed: binding.has_unique_key };
        keys.chunks(list.capacity()).map(|keys| list.condition(keys)).collect()
    }

    /// Returns the statement that makes the table's other writers wait until the transaction ends.
    pub(crate) fn lock(&self) -> String {
        // No key is NULL, so this entry is that of no row.
        let hash = row_hash(self.engine, &["NULL".to_owned()]);
        format!(
            "INSERT INTO {SNAPSHOT_KEYS} VALUES (0, {}, {hash}) {}",
            self.list_id,
            self.upsert(0)
        )
    }

    /// Returns the query for the key of a row that meets `condition` and is not the owner's.
    pub(crate) fn foreign_row(&self, condition: &str, owns_unlisted: bool) -> String {
        let Self { owner_id, .. } = self;
        let unlisted = if owns_unlisted { *owner_id } else { 0 };
        // MySQL's transaction would otherwise not see what the previous holder of the lock has written.
        let newest = if self.engine == Engine::MySql { "LOCK IN SHARE MODE" } else { "" };
        format!(
            "SELECT {} FROM {} t WHERE {condition} AND {owner_id} <> COALESCE((SELECT k.connector_id \
             FROM {SNAPSHOT_KEYS} k WHERE {} {newest}), {unlisted}) LIMIT 1 {newest}",
            key_columns(self.binding).join(", "),
            self.binding.rows,
            self.joined()
        )
    }

    /// Returns the statement that lists the rows which meet `condition` as the owner's.
    pub(crate) fn addition(&self, condition: &str) -> String {
        let Self { owner_id, list_id, hash, binding, .. } = self;
        format!(
            "INSERT INTO {SNAPSHOT_KEYS} SELECT DISTINCT {owner_id}, {list_id}, {hash} FROM {} t \
             WHERE {condition} {}",
            binding.rows,
            self.upsert(*owner_id)
        )
    }

    /// Returns the statement that takes the rows which meet `condition` off the list.
    pub(crate) fn removal(&self, condition: &str) -> String {
        let Self { list_id, hash, binding, .. } = self;
        let table = &binding.rows;
        match self.engine {
            Engine::Postgres => format!(
                "DELETE FROM {SNAPSHOT_KEYS} WHERE table_id = {list_id} \
                 AND key_hash = ANY (ARRAY(SELECT {hash} FROM {table} t WHERE {condition}))"
            ),
            Engine::MySql => format!(
                "DELETE k FROM {table} t STRAIGHT_JOIN {SNAPSHOT_KEYS} k ON {} WHERE {condition}",
                self.joined()
            ),
        }
    }

    fn joined(&self) -> String {
        format!("k.table_id = {} AND k.key_hash = {}", self.list_id, self.hash)
    }

    /// Returns the clause that gives an existing entry to `owner_id`. It locks the entry in any case.
    fn upsert(&self, owner_id: i64) -> String {
        match self.engine {
            Engine::Postgres => format!(
                "ON CONFLICT (table_id, key_hash) DO UPDATE SET connector_id = {owner_id} \
                 WHERE {SNAPSHOT_KEYS}.connector_id <> {owner_id}"
            ),
            Engine::MySql => {
                format!("ON DUPLICATE KEY UPDATE {SNAPSHOT_KEYS}.connector_id = {owner_id}")
            }
        }
    }
}

fn list_id(table: &str) -> i64 {
    id(&format!("owners\0{table}"))
}

fn owner_id(owner: &str) -> i64 {
    id(&format!("owner\0{owner}"))
}

fn key_columns(binding: &Binding) -> Vec<String> {
    binding.shape.key.iter().map(|at| format!("t.{}", binding.quoted(*at))).collect()
}
