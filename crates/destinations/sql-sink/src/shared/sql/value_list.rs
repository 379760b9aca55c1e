//! Records which source partition each partition key value belongs to, for partitions whose bounds
//! the target cannot evaluate.
//!
//! The lists are stored in `highwater_snapshot_keys`. In their rows, `connector_id` identifies the
//! partition.

use serde::{Deserialize, Serialize};

use super::snapshot::{id, row_hash};
use super::{BatchStep, SNAPSHOT_KEYS};
use crate::shared::record::{Membership, MergedPartition};
use crate::shared::types::Engine;

/// The partition key values that belong to one source partition. The sink stores their hashes in
/// the target if the target cannot evaluate the partition's bounds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ValueList {
    list_id: i64,
    partition_id: i64,
    /// The ids of the partition key columns whose values this list stores.
    pub(crate) columns: Vec<String>,
}

impl ValueList {
    pub(crate) fn of(connector: &str, partition: &MergedPartition) -> Option<Self> {
        let mut columns: Vec<_> =
            partition.levels.iter().flat_map(|level| level.columns.clone()).collect();
        columns.sort();
        columns.dedup();
        if partition.membership != Membership::Listed {
            return None;
        }

        Some(Self {
            list_id: id(&format!("{connector}\0{}\0{}", partition.root, columns.join("\0"))),
            partition_id: id(&format!("{connector}\0{}", partition.id)),
            columns,
        })
    }

    /// Returns an SQL condition that is true if the partition key `values` belong to this
    /// partition. Each value is an SQL expression.
    pub(crate) fn contains(&self, engine: Engine, values: &[String]) -> String {
        let list_id = self.list_id;
        let hash = row_hash(engine, values);
        format!(
            "(SELECT l.connector_id FROM {SNAPSHOT_KEYS} l WHERE l.table_id = {list_id} AND l.key_hash = {hash}) = {}",
            self.partition_id
        )
    }

    /// Returns the statement that deletes this partition's values from the stored list.
    pub(crate) fn discard(&self) -> String {
        format!(
            "DELETE FROM {SNAPSHOT_KEYS} WHERE table_id = {} AND connector_id = {}",
            self.list_id, self.partition_id
        )
    }

    /// Returns the indexes of the partition key columns in the rows of `step`, or `None` if the
    /// rows lack one of those columns.
    pub(super) fn indexes(&self, step: &BatchStep<'_>) -> Option<Vec<usize>> {
        let columns = &step.binding.shape.columns;
        let index = |id: &String| {
            step.columns.iter().copied().find(|at| columns[*at].id.as_ref() == Some(id))
        };
        self.columns.iter().map(index).collect()
    }

    /// Returns the beginning and the end of a statement that adds partition key `values` to the
    /// stored list. The caller inserts the `FROM` clause's table expression between the two parts.
    pub(crate) fn addition(&self, engine: Engine, values: &[String]) -> [String; 2] {
        let Self { list_id, partition_id, .. } = self;
        let hash = row_hash(engine, values);
        let on_conflict = match engine {
            Engine::Postgres => format!(
                " ON CONFLICT (table_id, key_hash) DO UPDATE SET connector_id = {partition_id} \
                 WHERE {SNAPSHOT_KEYS}.connector_id <> {partition_id}"
            ),
            Engine::MySql => {
                format!(" ON DUPLICATE KEY UPDATE {SNAPSHOT_KEYS}.connector_id = {partition_id}")
            }
        };

        [
            format!(
                "INSERT INTO {SNAPSHOT_KEYS} SELECT DISTINCT {partition_id}, {list_id}, {hash} FROM "
            ),
            on_conflict,
        ]
    }

    /// Returns the SQL condition that the list entry aliased `k` is the entry for `values`.
    pub(super) fn joined(&self, engine: Engine, values: &[String]) -> String {
        format!("k.table_id = {} AND k.key_hash = {}", self.list_id, row_hash(engine, values))
    }
}
