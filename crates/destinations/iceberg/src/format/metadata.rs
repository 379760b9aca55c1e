//! A table's metadata file. Members that the sink does not use are written back unchanged.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use uuid::Uuid;

use super::schema::Schema;
use super::snapshot::{MAIN_BRANCH, Properties, Snapshot, SnapshotRef, now_ms};
use super::{Design, FIRST_PARTITION_ID};
use crate::error::{Error, Result};

/// The number of older metadata files that are kept, for readers that have just chosen one.
pub(crate) const PREVIOUS_VERSIONS: usize = 20;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct TableMetadata {
    pub(crate) format_version: i32,
    pub(crate) table_uuid: String,
    pub(crate) location: String,
    #[serde(default)]
    pub(crate) last_sequence_number: i64,
    pub(crate) last_updated_ms: i64,
    pub(crate) last_column_id: i32,
    pub(crate) schemas: Vec<Schema>,
    pub(crate) current_schema_id: i32,
    pub(crate) partition_specs: Vec<Value>,
    pub(crate) default_spec_id: i32,
    #[serde(default)]
    pub(crate) properties: Properties,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) current_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) snapshots: Vec<Snapshot>,
    #[serde(default)]
    pub(crate) refs: BTreeMap<String, SnapshotRef>,
    #[serde(default)]
    pub(crate) snapshot_log: Vec<Value>,
    #[serde(default)]
    pub(crate) metadata_log: Vec<Value>,
    #[serde(flatten)]
    pub(crate) other: Map<String, Value>,
}

impl TableMetadata {
    /// Returns false if the table's files must stay, because another table may use them.
    pub(crate) fn allows_deletion(&self) -> bool {
        self.properties.get("gc.enabled").is_none_or(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Describes an empty table.
    pub(crate) fn new(
        location: String,
        schema: &Schema,
        design: &Design,
        properties: Properties,
    ) -> Self {
        let schema = schema.renumbered();
        let last_partition_id = FIRST_PARTITION_ID - 1 + design.partition.len() as i32;
        let mut table = Self {
            format_version: 2,
            table_uuid: Uuid::new_v4().to_string(),
            location,
            last_updated_ms: now_ms(),
            last_column_id: schema.highest_field_id(),
            schemas: vec![schema],
            partition_specs: vec![design.spec()],
            properties,
            other: Map::from_iter([("last-partition-id".to_owned(), json!(last_partition_id))]),
            ..Self::default()
        };
        table.set_sort_order(&design.order());
        table
    }

    pub(crate) fn parse(json: &[u8]) -> Result<Self> {
        let mut metadata: Self = serde_json::from_slice(json)?;
        if !metadata.schemas.iter().any(|schema| schema.schema_id == metadata.current_schema_id) {
            return Err(Error::Invalid("the metadata lacks the current schema".to_owned()));
        }

        // Java writes -1 for a table without a snapshot, and older writers omit `refs`.
        let main = metadata.refs.get(MAIN_BRANCH).map(|main| main.snapshot_id);
        metadata.current_snapshot_id = metadata.current_snapshot_id.filter(|id| *id != -1).or(main);
        if let Some(id) = metadata.current_snapshot_id {
            if metadata.snapshot(id).is_none() || main.is_some_and(|main| main != id) {
                return Err(Error::Invalid(format!(
                    "the current snapshot {id} is missing, or is not the head of the main branch"
                )));
            }
            metadata.refs.insert(MAIN_BRANCH.to_owned(), metadata.main_branch_at(id));
        }
        Ok(metadata)
    }

    pub(crate) fn schema(&self) -> &Schema {
        // Never returned: `parse` checks that the current schema exists.
        static EMPTY: Schema =
            Schema { schema_id: 0, fields: Vec::new(), identifier_field_ids: Vec::new() };
        self.schemas
            .iter()
            .find(|schema| schema.schema_id == self.current_schema_id)
            .unwrap_or(&EMPTY)
    }

    pub(crate) fn next_schema_id(&self) -> i32 {
        self.schemas.iter().map(|schema| schema.schema_id.saturating_add(1)).max().unwrap_or(0)
    }

    /// Returns the id that a catalog assigns to `schema`. It reuses the id of an equivalent schema.
    pub(crate) fn schema_id_for(&self, schema: &Schema) -> i32 {
        let known = self.schemas.iter().find(|known| known.is_equivalent(schema));
        known.map_or_else(|| self.next_schema_id(), |known| known.schema_id)
    }

    pub(crate) fn snapshot(&self, id: i64) -> Option<&Snapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.snapshot_id == id)
    }

    pub(crate) fn current_snapshot(&self) -> Option<&Snapshot> {
        self.snapshot(self.current_snapshot_id?)
    }

    /// Returns the main branch with a new head and its existing retention settings.
    pub(super) fn main_branch_at(&self, snapshot_id: i64) -> SnapshotRef {
        let other = self.refs.get(MAIN_BRANCH).map(|main| main.other.clone()).unwrap_or_default();
        SnapshotRef { snapshot_id, kind: "branch".to_owned(), other }
    }

    /// Returns the location of a file below the table's folder.
    pub(crate) fn path(&self, relative: &str) -> String {
        format!("{}/{relative}", self.location.trim_end_matches('/'))
    }

    /// Rejects a table in which readers would ignore or reject the sink's delete files.
    pub(crate) fn check_writable(&self) -> Result<()> {
        if self.format_version != 2 {
            return Err(Error::Invalid(format!(
                "the table at {} has format version {}, but the sink writes only version 2",
                self.location, self.format_version
            )));
        }
        self.spec(self.default_spec_id, self.schema()).map(drop)
    }

    /// Returns the folder for new files of a `kind`, which is `data` or `metadata`.
    pub(crate) fn folder(&self, kind: &str) -> String {
        match self.properties.get(&format!("write.{kind}.path")) {
            Some(path) => path.trim_end_matches('/').to_owned(),
            None => self.path(kind),
        }
    }
}
