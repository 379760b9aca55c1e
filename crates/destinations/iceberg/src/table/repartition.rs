//! Changes a table's partition spec together with its schema and all of its files.
//!
//! A retyped column gets a new field, its successor. If a partition field was derived from the old
//! field, a new spec derives it from the successor. The old field stays in the schema as an empty
//! placeholder, because the earlier specs refer to it.

use super::rebase::MovedRows;
use super::{Conversion, TableWriter};
use crate::data::Value;
use crate::error::Result;
use crate::format::{Field, NewSpec, PartitionField, Schema, Successors};

impl TableWriter {
    /// Returns the fields by which new rows are partitioned, including an uncommitted change.
    pub(crate) fn partition_fields(&self) -> Result<Vec<PartitionField>> {
        Ok(self.contents.default_spec(self.metadata())?.fields)
    }

    /// Adds the placeholders to the table's next schema. Returns the spec that the schema needs, if
    /// a partition column is replaced.
    pub(crate) fn plan_spec(
        &self,
        schema: &mut Schema,
        successors: &Successors,
    ) -> Result<Option<NewSpec>> {
        let spec = self.metadata().spec_after(&self.partition_fields()?, schema, successors);
        let mut placeholders = self.metadata().placeholders(self.schema(), successors);
        // A replaced field can become a placeholder only with a new spec, whose rewrite empties it.
        placeholders.retain(|it| spec.is_some() || !successors.contains_key(&it.id));
        placeholders.retain(|it| schema.field(it.id).is_none());
        // If a column has the placeholder's name, the placeholder is omitted. `unfit_partition`
        // then reports a present partition field that has lost its source.
        placeholders.retain(|it| schema.field_named(&it.name).is_none());
        schema.fields.extend(placeholders);
        Ok(spec)
    }

    /// Returns a partition field that would make the table unreadable with `schema` and `spec`,
    /// which is the result of [`Self::plan_spec`]. The field has its present name, for a message.
    pub(crate) fn unfit_partition(
        &self,
        schema: &Schema,
        spec: Option<&NewSpec>,
    ) -> Result<Option<PartitionField>> {
        // Each field of the next spec needs a source that its transform accepts, and a free name.
        let present = self.partition_fields()?;
        let next = spec.map_or(&present, |spec| &spec.fields);
        for (old, new) in present.iter().zip(next) {
            let source = schema.field(new.source_id);
            if source.is_none_or(|it| new.transform.result(&it.kind).is_none())
                || new.has_name_conflict(schema)
            {
                return Ok(Some(old.clone()));
            }
        }

        // The earlier specs must stay valid too. An identity field has its column's name, which now
        // belongs to the successor. Only the commit of a spec can rename such a field, and a REST
        // catalog cannot do that at all.
        let may_rename = self.catalog.renames_partition_fields()
            && (spec.is_some() || self.contents.new_spec.is_some());
        for mut field in self.metadata().all_partition_fields() {
            let source = schema.field(field.source_id);
            // A present field that lacks even a placeholder as its source.
            if source.is_none() && present.contains(&field) {
                return Ok(Some(field));
            }
            if may_rename {
                field.yield_name(schema);
            }
            if source.is_some_and(Field::is_placeholder) && field.has_name_conflict(schema) {
                return Ok(Some(field));
            }
        }
        Ok(None)
    }

    /// Changes the schema and the key like [`Self::alter`], and moves every row to its partition
    /// under `spec`. `conversions` fill the successors from the old fields.
    ///
    /// No file of an earlier spec remains, so later deletes never cross specs, and placeholders
    /// keep no value.
    pub(crate) fn repartition(
        &mut self,
        schema: Schema,
        key: Vec<i32>,
        mut conversions: Vec<Conversion>,
        spec: NewSpec,
    ) -> Result<()> {
        self.flush()?;
        self.contents.new_spec = Some(spec);
        // The conversions wait for the rewrite below, so that the table is rewritten only once.
        self.alter(schema, key, &[])?;

        // The rewrite also sets every placeholder to NULL.
        conversions.extend(self.schema().fields.iter().filter(|it| it.is_placeholder()).map(
            |field| Conversion {
                from: field.clone(),
                to: field.id,
                convert: Box::new(|_| Value::Null),
            },
        ));
        // The commit must also delete the rows that another writer has moved to new files.
        self.moved_rows = MovedRows::All;
        let ids = self.contents.files.ids();
        self.contents.rearrange(&ids, &conversions).map_err(|error| self.classify_error(error))?;
        self.flush()
    }
}
