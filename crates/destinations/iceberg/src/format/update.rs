//! The conditions and changes of a commit. They are sent to a REST catalog as JSON, or applied
//! here if there is no such catalog.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::metadata::{PREVIOUS_VERSIONS, TableMetadata};
use super::schema::Schema;
use super::snapshot::{MAIN_BRANCH, Properties, Snapshot, now_ms};
use super::{NewSpec, SortOrder};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Requirement {
    TableUuid(String),
    MainSnapshot(Option<i64>),
    CurrentSchemaId(i32),
    LastColumnId(i32),
    DefaultSpecId(i32),
    LastPartitionId(i32),
}

impl Requirement {
    pub(crate) fn to_json(&self) -> Value {
        match self {
            Self::TableUuid(uuid) => json!({"type": "assert-table-uuid", "uuid": uuid}),
            Self::MainSnapshot(id) => {
                json!({"type": "assert-ref-snapshot-id", "ref": MAIN_BRANCH, "snapshot-id": id})
            }
            Self::CurrentSchemaId(id) => {
                json!({"type": "assert-current-schema-id", "current-schema-id": id})
            }
            Self::LastColumnId(id) => {
                json!({"type": "assert-last-assigned-field-id", "last-assigned-field-id": id})
            }
            Self::DefaultSpecId(id) => {
                json!({"type": "assert-default-spec-id", "default-spec-id": id})
            }
            Self::LastPartitionId(id) => {
                json!({"type": "assert-last-assigned-partition-id", "last-assigned-partition-id": id})
            }
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Update {
    /// Adds a schema and makes it current.
    SetSchema(Schema),
    /// Adds a partition spec and makes it the default.
    SetSpec(NewSpec),
    /// Adds a snapshot and moves the main branch to it.
    AddSnapshot(Snapshot),
    RemoveSnapshots(Vec<i64>),
    /// Removes a tag or a branch, whose head is this snapshot.
    RemoveRef(String, i64),
    SetSortOrder(SortOrder),
    SetProperties(Properties),
}

impl Update {
    /// Returns the REST actions that make this change to `base`.
    pub(crate) fn to_json(&self, base: &TableMetadata) -> Vec<Value> {
        match self {
            Self::SetSchema(schema) => {
                let schema_id = base.schema_id_for(schema);
                if schema_id != base.next_schema_id() {
                    return vec![json!({"action": "set-current-schema", "schema-id": schema_id})];
                }
                let schema = Schema { schema_id, ..schema.clone() };
                let last_id = base.last_column_id.max(schema.highest_field_id());
                vec![
                    json!({"action": "add-schema", "schema": schema, "last-column-id": last_id}),
                    // -1 selects the schema that this commit added.
                    json!({"action": "set-current-schema", "schema-id": -1}),
                ]
            }
            // The manifests already have the id, so the commit must fail if the catalog chooses another.
            Self::SetSpec(spec) => vec![
                json!({"action": "add-spec", "spec": spec.to_json()}),
                json!({"action": "set-default-spec", "spec-id": spec.id}),
            ],
            Self::AddSnapshot(snapshot) => {
                let mut move_main = json!(base.main_branch_at(snapshot.snapshot_id));
                move_main["action"] = json!("set-snapshot-ref");
                move_main["ref-name"] = json!(MAIN_BRANCH);
                vec![json!({"action": "add-snapshot", "snapshot": snapshot}), move_main]
            }
            // Older catalogs accept only one id in each action.
            Self::RemoveSnapshots(ids) => ids
                .iter()
                .map(|id| json!({"action": "remove-snapshots", "snapshot-ids": [id]}))
                .collect(),
            Self::RemoveRef(name, _) => {
                vec![json!({"action": "remove-snapshot-ref", "ref-name": name})]
            }
            Self::SetSortOrder(order) => {
                let select =
                    |id: i32| json!({"action": "set-default-sort-order", "sort-order-id": id});
                if base.sort_orders().contains(order) {
                    return vec![select(order.order_id)];
                }
                // -1 selects the order that this commit added.
                vec![json!({"action": "add-sort-order", "sort-order": order}), select(-1)]
            }
            Self::SetProperties(values) => {
                vec![json!({"action": "set-properties", "updates": values})]
            }
        }
    }
}

impl TableMetadata {
    /// Returns the requirements that hold until another writer changes the rows or the schema.
    pub(crate) fn requirements_of_version(&self) -> Vec<Requirement> {
        vec![
            Requirement::TableUuid(self.table_uuid.clone()),
            Requirement::MainSnapshot(self.current_snapshot_id),
            Requirement::CurrentSchemaId(self.current_schema_id),
            Requirement::LastColumnId(self.last_column_id),
        ]
    }

    /// Returns whether a commit can be applied to this version without a conflict.
    pub(crate) fn accepts(&self, requirements: &[Requirement], updates: &[Update]) -> bool {
        let mut satisfied = self.requirements_of_version();
        satisfied.push(Requirement::DefaultSpecId(self.default_spec_id));
        satisfied.push(Requirement::LastPartitionId(self.last_partition_id()));
        let applies = |update: &Update| match update {
            // A commit to another branch also takes a sequence number.
            Update::AddSnapshot(snapshot) => snapshot.sequence_number > self.last_sequence_number,
            Update::RemoveSnapshots(ids) => self
                .refs
                .iter()
                .all(|(name, head)| name == MAIN_BRANCH || !ids.contains(&head.snapshot_id)),
            Update::RemoveRef(name, id) => {
                self.refs.get(name).is_some_and(|head| head.snapshot_id == *id)
            }
            Update::SetSpec(spec) => self.accepts_spec(spec),
            _ => true,
        };
        requirements.iter().all(|requirement| satisfied.contains(requirement))
            && updates.iter().all(applies)
    }

    /// Returns the next version of the metadata that is stored at `location`.
    pub(crate) fn updated(mut self, location: &str, updates: &[Update]) -> Self {
        let previous = json!({"timestamp-ms": self.last_updated_ms, "metadata-file": location});
        self.metadata_log.push(previous);
        self.metadata_log.drain(..self.metadata_log.len().saturating_sub(PREVIOUS_VERSIONS));
        // Java rejects logs that are out of order, so the time must not follow a clock backwards.
        self.last_updated_ms = now_ms().max(self.last_updated_ms.saturating_add(1));
        for update in updates {
            match update {
                Update::SetSchema(schema) => self.set_schema(schema),
                Update::SetSpec(spec) => self.set_spec(spec),
                Update::AddSnapshot(snapshot) => self.add_snapshot(snapshot),
                Update::RemoveSnapshots(ids) => {
                    self.remove_snapshots(&ids.iter().copied().collect())
                }
                Update::RemoveRef(name, _) => drop(self.refs.remove(name)),
                Update::SetSortOrder(order) => self.set_sort_order(order),
                Update::SetProperties(values) => self.properties.extend(values.clone()),
            }
        }
        self
    }

    fn set_schema(&mut self, schema: &Schema) {
        let schema_id = self.schema_id_for(schema);
        if schema_id == self.next_schema_id() {
            self.schemas.push(Schema { schema_id, ..schema.clone() });
        }
        self.current_schema_id = schema_id;
        self.last_column_id = self.last_column_id.max(schema.highest_field_id());
    }

    fn add_snapshot(&mut self, snapshot: &Snapshot) {
        let id = snapshot.snapshot_id;
        let previous_ms = self.snapshot_log.last().and_then(|entry| entry["timestamp-ms"].as_i64());
        let time_ms = snapshot.timestamp_ms.max(previous_ms.unwrap_or(0));
        self.snapshot_log.push(json!({"timestamp-ms": time_ms, "snapshot-id": id}));
        self.last_updated_ms = self.last_updated_ms.max(time_ms);
        self.last_sequence_number = snapshot.sequence_number;
        self.current_snapshot_id = Some(id);
        self.refs.insert(MAIN_BRANCH.to_owned(), self.main_branch_at(id));
        self.snapshots.push(snapshot.clone());
    }

    fn remove_snapshots(&mut self, ids: &HashSet<i64>) {
        self.snapshots.retain(|snapshot| !ids.contains(&snapshot.snapshot_id));
        let is_removed =
            |entry: &Value| entry["snapshot-id"].as_i64().is_some_and(|id| ids.contains(&id));
        // With a gap in the log, a query by time would choose the wrong snapshot.
        if let Some(last) = self.snapshot_log.iter().rposition(is_removed) {
            self.snapshot_log.drain(..=last);
        }
        for key in ["statistics", "partition-statistics"] {
            if let Some(Value::Array(files)) = self.other.get_mut(key) {
                files.retain(|file| !is_removed(file));
            }
        }
    }
}
