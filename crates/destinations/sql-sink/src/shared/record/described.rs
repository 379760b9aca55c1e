//! Builds a `Shape` (target table, columns and key) from a source table's description in a schema
//! topic or a `ddl` record.

use std::sync::Arc;

use highwater_cdc::apply::ROW_ID;
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_connector::{Cascade, Column, TableDescription, TableIdentity};

use super::identity::{
    Bound, Membership, MergedPartition, PartitionLevel, SourceIdentity, description_before,
};
use super::shape::RecordFields;
use super::{Cascades, Provenance, Shape, SourceForeignKey};
use crate::error::{Result, SinkError, code, stop};
use crate::shared::settings::naming::EnvelopeNames;
use crate::shared::settings::{EvolutionMode, KeyMode, Settings, WriteMode};
use crate::shared::types::{ColumnType, Engine, Origin, SqlType, dialect_of};

/// The settings and record metadata that are needed, in addition to a table description, to build a
/// `Shape`.
#[derive(Clone)]
pub(super) struct ShapeInputs<'a> {
    pub(super) settings: &'a Settings,
    pub(super) topic: &'a str,
    pub(super) source: EnvelopeNames,
    pub(super) provenance: Option<Provenance>,
    pub(super) generation: String,
    pub(super) is_trail: bool,
    /// Whether the record's key is Oracle's ROWID.
    pub(super) has_row_id: bool,
    pub(super) has_rows: bool,
}

impl ShapeInputs<'_> {
    /// Returns a `Shape` without columns, for a record whose source table has no description in the
    /// schema topic.
    pub(super) fn bare_shape(&self) -> Result<Arc<Shape>> {
        let source = self.source.clone();
        let provenance = self.provenance.clone();
        Shape::new(
            self.settings,
            self.topic,
            RecordFields { source, provenance, ..RecordFields::default() },
        )
    }

    pub(super) fn shape(&self, description: &TableDescription) -> Result<Arc<Shape>> {
        let shape = Shape::new(self.settings, self.topic, self.fields(description)?)?;
        let cascades = self.cascades(description);
        Ok(if cascades.is_some() {
            shape.modified(|shape| shape.cascades = cascades)
        } else {
            shape
        })
    }

    /// Returns the foreign keys in a table description whose actions the source does not log, or
    /// `None` if there are none.
    fn cascades(&self, description: &TableDescription) -> Option<Arc<Cascades>> {
        let TableIdentity { id, cascades, .. } = &description.identity;
        if cascades.is_empty() {
            return None;
        }

        let table_id = id.clone()?;
        let server = self.source.name.as_deref().unwrap_or_default();
        let identity = SourceIdentity::of(description, server, &self.generation, self.is_trail)?;
        let key = |source: &Cascade| {
            let child = self.of_table(&source.table).bare_shape().ok()?;
            let mapping_id = identity.scoped(&source.table_id);
            Some(SourceForeignKey { source: source.clone(), mapping_id, child })
        };
        Some(Arc::new(Cascades { table_id, keys: cascades.iter().filter_map(key).collect() }))
    }

    /// Fails if `field.include.list` or `field.exclude.list` excluded a column under an earlier
    /// name, but selects it under its current name.
    ///
    /// The earlier names are looked up in `all`, the source's table descriptions. Per-table topics
    /// need this check, because they have no `ddl` records that announce a rename.
    pub(super) fn check_earlier_names<'d>(
        &self,
        description: &TableDescription,
        all: impl Iterator<Item = &'d TableDescription>,
    ) -> Result<()> {
        let current = &description.identity;
        let is_earlier = |other: &&TableDescription| {
            current.id.is_some()
                && other.identity.id == current.id
                && other.identity.revision < current.revision
        };

        for earlier in all.filter(is_earlier) {
            // A per-table topic ends with its table's name, so an earlier name had another topic.
            let prefix = self.topic.strip_suffix(description.table.as_str());
            let topic =
                prefix.map_or(self.topic.to_owned(), |prefix| prefix.to_owned() + &earlier.table);
            let left_out = |old: &&Column| {
                old.id.is_some() && !old.key && !self.settings.writes(&topic, &old.name)
            };
            for old in earlier.columns.iter().filter(left_out) {
                let new = description.columns.iter().find(|new| new.id == old.id && !new.key);
                if let Some(new) = new.filter(|new| self.settings.writes(self.topic, &new.name)) {
                    return Err(one_name_listed_error(&description.table, &old.name, &new.name));
                }
            }
        }
        Ok(())
    }

    /// Returns the name, columns and key that the target table needs after the schema change in a
    /// `ddl` record.
    pub(super) fn changed_shape(&self, change: &SchemaChange) -> Result<Arc<Shape>> {
        self.check_field_lists(change)?;
        let mut fields = self.of_table(&change.table).fields(&change.description())?;
        if let Some(identity) = &mut fields.identity {
            identity.add_change(change);
            identity.before = description_before(change)
                .and_then(|before| self.of_table(&before.table).shape(&before).ok());
            let root = identity.root.take();
            identity.root = root.map(|root| {
                root.modified(|root| {
                    if let Some(own) = &mut root.identity {
                        own.excluded.clone_from(&identity.excluded);
                        own.renames_parent = identity.renames_parent;
                    }
                })
            });
        }
        Shape::new(self.settings, self.topic, fields)
    }

    /// Rejects a column rename if `field.include.list` or `field.exclude.list` selects only one of
    /// the old and new names.
    fn check_field_lists(&self, change: &SchemaChange) -> Result<()> {
        for action in &change.actions {
            let SchemaAction::ColumnRenamed { from, to, .. } = action else { continue };
            let is_key = change.columns.iter().any(|column| column.key && column.name == *to);
            if !is_key
                && self.settings.writes(self.topic, from) != self.settings.writes(self.topic, to)
            {
                return Err(one_name_listed_error(&change.table, from, to));
            }
        }
        Ok(())
    }

    /// Returns a clone of `self` that refers to another table of the same source, given by its
    /// qualified name.
    fn of_table(&self, qualified: &str) -> Self {
        Self { source: self.source.with_table(qualified), ..self.clone() }
    }

    fn fields(&self, description: &TableDescription) -> Result<RecordFields> {
        let Self { settings, source, provenance, generation, is_trail, .. } = self;

        let origin = source.connector.as_deref().and_then(dialect_of);
        let source = source.clone();
        let provenance = provenance.clone();
        let mut fields =
            RecordFields { source, provenance, is_described: true, ..RecordFields::default() };

        for column in &description.columns {
            let is_boolean = settings.rules.tinyint_as_boolean
                && (origin, settings.engine()) == (Some(Origin::MySql), Engine::Postgres)
                && column.source_type.starts_with("tinyint(1)")
                && !column.key;
            let column_type =
                if is_boolean { SqlType::Boolean.into() } else { ColumnType::of(origin, column) };
            fields.columns.push((column.name.clone(), column_type));
            fields.ids.extend(column.id.clone().map(|id| (column.name.clone(), id)));
            if column.key || settings.key_mode == KeyMode::RecordValue {
                fields.key.push(column.name.clone());
            }
        }

        if self.has_row_id && fields.key.is_empty() {
            fields.columns.push((ROW_ID.to_owned(), SqlType::Text(Some(255)).into()));
            fields.key.push(ROW_ID.to_owned());
        }

        // A record without rows does not show whether Oracle's rows are keyed by ROWID.
        fields.is_complete =
            self.has_rows || origin != Some(Origin::Oracle) || !fields.key.is_empty();

        // A history table has the columns of every version, so its names cannot be wrong.
        if settings.write_mode != WriteMode::History || settings.evolution == EvolutionMode::Follow
        {
            let server = self.source.name.as_deref().unwrap_or_default();
            fields.identity = SourceIdentity::of(description, server, generation, *is_trail);
        }

        let root = self.root(description, &fields)?;
        if let Some(identity) = &mut fields.identity {
            identity.root = root;
        }
        Ok(fields)
    }

    /// Returns the column layout for writing a partition's rows to the target table of its
    /// outermost partitioned table.
    ///
    /// Returns `None` if the table is not a partition, or if its description has no ids. Also
    /// returns `None` unless the record comes from a trail (the single ordered topic of all the
    /// source's changes).
    fn root(
        &self,
        description: &TableDescription,
        fields: &RecordFields,
    ) -> Result<Option<Arc<Shape>>> {
        let parents = &description.identity.parents;
        let (Some(identity), Some(root)) = (&fields.identity, parents.last()) else {
            return Ok(None);
        };

        if !self.is_trail {
            return Ok(None);
        }

        let Some(root_id) = &root.id else { return Ok(None) };
        let root_id = identity.scoped(root_id);
        let partition_shape = Shape::new(self.settings, self.topic, fields.clone())?;

        let column = |name: &str| {
            let column = &partition_shape.columns
                [partition_shape.fields.iter().position(|field| field == name)?];
            Some((column.id.clone()?, column.column_type.kind))
        };
        let levels: Vec<_> =
            parents.iter().map(|parent| PartitionLevel::of(parent, column)).collect();

        let key = partition_shape.key_ids();

        // The key is unique across partitions only if it contains the partition key of every level.
        let has_unique_key = !key.is_empty()
            && levels.iter().all(|level| {
                !level.columns.is_empty() && level.columns.iter().all(|id| key.contains(id))
            });

        // MySQL computes a list's entries from the stored rows, which it finds by their key.
        let is_listable = key.is_empty()
            && self.settings.engine() == Engine::Postgres
            && levels.iter().all(|level| !level.columns.is_empty());

        // Choose how the partition's rows are found in the shared table.
        let has_known_bounds = levels.iter().all(|level| level.bound != Bound::Opaque);
        let membership = if has_known_bounds && (has_unique_key || key.is_empty()) {
            Membership::Bounds
        } else if !has_known_bounds && (has_unique_key || is_listable) {
            Membership::Listed
        } else {
            Membership::Column
        };

        let partition = MergedPartition {
            id: identity.table_id.clone(),
            root: root_id.clone(),
            name: partition_shape.table.clone(),
            source: partition_shape.source.as_ref().map(|(_, table)| table.clone()),
            levels,
            membership,
        };

        let identity = SourceIdentity {
            table_id: root_id,
            is_dropped: false,
            partition: Some(partition),
            ..identity.clone()
        };
        let source = self.source.with_table(&root.table);
        let provenance = fields.provenance.clone().map(|mut provenance| {
            provenance.table.schema.clone_from(&source.schema);
            provenance.table.table = source.table.clone().unwrap_or_default();
            provenance
        });

        let fields =
            RecordFields { source, provenance, identity: Some(identity), ..fields.clone() };
        let shape = Shape::new(self.settings, self.topic, fields)?;
        Ok(Some(match membership {
            Membership::Column => shape.modified(Shape::add_partition_column),
            Membership::Bounds | Membership::Listed => shape,
        }))
    }
}

/// Returns the error for a column rename in which `field.include.list` or `field.exclude.list`
/// selects only one of the old and new names.
fn one_name_listed_error(table: &str, from: &str, to: &str) -> SinkError {
    let what = if from == to {
        format!(
            "the source has renamed a table to {table}, and a field list has column {to} for only one of its topics"
        )
    } else {
        format!(
            "the source has renamed column {from} of {table} to {to}, and a field list has only one of the names"
        )
    };
    stop(code::TABLE, what, "put both names into field.exclude.list or field.include.list")
}
