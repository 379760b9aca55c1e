//! Moves a table's partitions to the fields that replace retyped columns.
//!
//! A partition *spec* lists partition fields, each of which applies a transform to a *source* field of
//! the schema. A column whose type Iceberg cannot promote gets a new field, its *successor*. If the old
//! field is a source, the table needs a new spec.
//!
//! The old spec stays in the metadata for the snapshots that use it, and many readers reject a table
//! whose schema lacks the source of any spec. So a replaced source stays as an empty *placeholder* field.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    FIRST_PARTITION_ID, Field, PartitionField, Requirement, Schema, TableMetadata, Transform,
};

const LAST_PARTITION_ID: &str = "last-partition-id";

/// The id of the field that replaces each retyped one.
pub(crate) type Successors = BTreeMap<i32, i32>;

/// A default spec that is not committed yet. It is stored with the uncommitted changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct NewSpec {
    pub(crate) id: i32,
    pub(crate) fields: Vec<PartitionField>,
    /// The table's default spec and highest partition field id when the ids above were chosen.
    replaced_id: i32,
    last_partition_id: i32,
}

impl NewSpec {
    /// Returns the requirements that hold until another writer changes the table's partitions.
    pub(crate) fn requirements(&self) -> [Requirement; 2] {
        [
            Requirement::DefaultSpecId(self.replaced_id),
            Requirement::LastPartitionId(self.last_partition_id),
        ]
    }

    pub(super) fn to_json(&self) -> Value {
        json!({"spec-id": self.id, "fields": self.fields})
    }
}

/// The name is a stored format: it is the only mark of a placeholder.
fn placeholder_name(id: i32) -> String {
    format!("_hw_unused_{id}")
}

impl Field {
    pub(crate) fn is_placeholder(&self) -> bool {
        self.name == placeholder_name(self.id)
    }

    fn to_placeholder(&self) -> Self {
        let doc = "Always NULL. An earlier partition spec refers to this field.";
        Self {
            doc: Some(doc.to_owned()),
            ..Self::new(self.id, placeholder_name(self.id), self.kind.clone(), false)
        }
    }
}

impl PartitionField {
    /// Returns true if another column has this field's name, for which Iceberg's Java library rejects
    /// the whole table.
    pub(crate) fn has_name_conflict(&self, schema: &Schema) -> bool {
        schema.field_named(&self.name).is_some_and(|other| other.id != self.source_id)
    }

    /// Renames an identity partition field to the name of its placeholder, if its present name now
    /// belongs to the successor.
    pub(crate) fn yield_name(&mut self, schema: &Schema) {
        if self.transform == Transform::Identity
            && self.has_name_conflict(schema)
            && let Some(source) = schema.field(self.source_id).filter(|it| it.is_placeholder())
        {
            self.name.clone_from(&source.name);
        }
    }
}

impl TableMetadata {
    /// Returns the fields of all specs, except those with a transform that the sink does not know.
    pub(crate) fn all_partition_fields(&self) -> impl Iterator<Item = PartitionField> {
        let fields = self.partition_specs.iter().filter_map(|spec| spec["fields"].as_array());
        fields.flatten().filter_map(|field| PartitionField::deserialize(field).ok())
    }

    pub(super) fn last_partition_id(&self) -> i32 {
        let stored = self.other.get(LAST_PARTITION_ID).and_then(|id| i32::deserialize(id).ok());
        let ids = self.all_partition_fields().map(|field| field.field_id).chain(stored);
        ids.max().unwrap_or(FIRST_PARTITION_ID - 1)
    }

    fn next_spec_id(&self) -> i32 {
        let ids =
            self.partition_specs.iter().filter_map(|it| i32::deserialize(&it["spec-id"]).ok());
        ids.max().map_or(0, |id| id.saturating_add(1))
    }

    /// Returns false if another writer has changed the partitions since `spec` was planned.
    pub(crate) fn accepts_spec(&self, spec: &NewSpec) -> bool {
        spec.id == self.next_spec_id()
            && spec.replaced_id == self.default_spec_id
            && spec.last_partition_id == self.last_partition_id()
    }

    /// Returns the spec that applies the transforms of `fields` to the successors of their sources, or
    /// `None` if no source is replaced.
    pub(crate) fn spec_after(
        &self,
        fields: &[PartitionField],
        schema: &Schema,
        successors: &Successors,
    ) -> Option<NewSpec> {
        let last_partition_id = self.last_partition_id();
        let mut last_id = fields.iter().map(|it| it.field_id).fold(last_partition_id, i32::max);
        let mut moved = fields.to_vec();
        for field in &mut moved {
            let successor = successors.get(&field.source_id).and_then(|id| schema.field(*id));
            let Some(source) = successor else { continue };

            last_id += 1;
            field.source_id = source.id;
            field.field_id = last_id;
            // The Java library joins the fields of all specs in one struct, and binds each spec to earlier
            // schemas too. So the name must differ from every earlier one, and from the column's.
            field.name = format!("{}_{}_{last_id}", source.name, field.transform.name());
        }

        (moved != fields).then(|| NewSpec {
            id: self.next_spec_id(),
            fields: moved,
            replaced_id: self.default_spec_id,
            last_partition_id,
        })
    }

    /// Returns the placeholders that the schema after `present` needs.
    pub(crate) fn placeholders(&self, present: &Schema, successors: &Successors) -> Vec<Field> {
        let unused = present
            .fields
            .iter()
            .filter(|it| it.is_placeholder() || successors.contains_key(&it.id));
        let sources: Vec<_> = self.all_partition_fields().map(|field| field.source_id).collect();
        unused.filter(|field| sources.contains(&field.id)).map(Field::to_placeholder).collect()
    }

    /// Adds a spec for the current schema, and makes it the default.
    pub(super) fn set_spec(&mut self, spec: &NewSpec) {
        let schema = self.schema().clone();
        let earlier = self.partition_specs.iter_mut().filter_map(|it| it.get_mut("fields"));
        for stored in earlier.filter_map(Value::as_array_mut).flatten() {
            if let Ok(mut field) = PartitionField::deserialize(&*stored) {
                field.yield_name(&schema);
                stored["name"] = field.name.into();
            }
        }

        self.partition_specs.push(spec.to_json());
        self.default_spec_id = spec.id;
        self.other.insert(LAST_PARTITION_ID.to_owned(), self.last_partition_id().into());
    }
}
