//! Relates a table that was created from the source's catalog to the first description of its source
//! table, which a migration may have changed in between.
//!
//! PostgreSQL's column numbers prove which column is which. Without them, names and positions
//! decide. A wrong guess misplaces no value, because the table has no rows yet.

use std::sync::Arc;

use highwater_connector::Column as DescribedColumn;
use serde::{Deserialize, Serialize};

use crate::shared::record::{SOURCE_PARTITION, Shape, ShapeColumn};
use crate::shared::sql::Table;
use crate::shared::types::{ColumnType, Engine, SqlType};

/// The source table as it was when Highwater created its copy, ahead of the first record.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PreparedTable {
    /// The OID of a PostgreSQL table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) oid: Option<u32>,
    /// The columns that are not generated.
    pub(crate) columns: Vec<PreparedColumn>,
    /// The columns of the primary key, if it is also the key of the records.
    pub(crate) key: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PreparedColumn {
    pub(crate) name: String,
    /// The source's type, or [`Self::ENUM`].
    pub(crate) declared: String,
    /// The `attnum` of a PostgreSQL column.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) number: Option<i16>,
}

impl PreparedColumn {
    /// Stands for any type with labels, whose list can be long.
    pub(crate) const ENUM: &str = "enum";

    fn column_type(&self, engine: Engine) -> ColumnType {
        let column =
            DescribedColumn { source_type: self.declared.clone(), ..DescribedColumn::default() };
        ColumnType::of(Some(engine.into()), &column)
    }

    /// Returns true if `new` is certainly another type. A description can spell a type differently
    /// than the catalog does.
    fn is_retyped(&self, engine: Engine, new: &ColumnType) -> bool {
        if self.declared == Self::ENUM {
            return new.kind != SqlType::Other;
        }

        let old = self.column_type(engine);
        if engine == Engine::Postgres && old.native.is_some() && new.native.is_some() {
            return old.native != new.native;
        }
        old.kind != SqlType::Other && old.kind != new.kind
    }
}

/// Returns the OID with which a PostgreSQL source begins the ids of a table's columns.
pub(crate) fn source_oid(shape: &Shape) -> Option<u32> {
    let id = shape.columns.first()?.id.as_deref()?;
    id.split_once('.')?.0.parse().ok()
}

/// Compares a prepared table with the first record of its source table.
pub(crate) struct FirstDescription<'a> {
    pub(crate) engine: Engine,
    pub(crate) prepared: &'a PreparedTable,
    pub(crate) shape: &'a Shape,
    /// The present definition of the copy. A user may have changed it.
    pub(crate) table: &'a Table,
}

impl FirstDescription<'_> {
    /// Returns the prepared layout with the ids of the record's columns, or `None` if the source has
    /// only added columns. It has none of the user's own columns.
    pub(crate) fn earlier_shape(&self) -> Option<Arc<Shape>> {
        let Self { engine, prepared, shape, table } = *self;
        let exists = |name: &str| table.column(engine, name).is_some();
        let remaining: Vec<_> = prepared.columns.iter().filter(|it| exists(&it.name)).collect();

        let oid = self.proven_oid();
        let indexes = match oid {
            Some(oid) => self.indexes_by_number(oid, &remaining),
            None => self.indexes_by_name(&remaining),
        };

        let mut columns = Vec::new();
        for (old, index_in_record) in remaining.iter().zip(&indexes) {
            columns.extend(match index_in_record {
                Some(at) => Some(self.earlier_column(old, &shape.columns[*at])),
                None => self.dropped_column(oid, old),
            });
        }
        let mut is_changed = columns.iter().any(|column| !shape.columns.contains(column));

        // The copy also has the generated columns, and those that the user has renamed or added.
        for (at, column) in shape.columns.iter().enumerate() {
            let is_taken = columns.iter().any(|own| own.name == column.name);
            if exists(&column.name) && !is_taken && !indexes.contains(&Some(at)) {
                columns.push(column.clone());
            }
        }

        let earlier = shape.modified(|earlier| {
            earlier.key = self.earlier_key(&columns);
            earlier.columns = columns;
        });
        if !prepared.key.is_empty() && !shape.key.is_empty() {
            is_changed |= earlier.key_ids() != shape.key_ids();
        }
        is_changed.then_some(earlier)
    }

    /// Returns the OID if the record is of the same PostgreSQL table, and all its ids have numbers.
    fn proven_oid(&self) -> Option<u32> {
        let oid = self.prepared.oid?;
        let prefix = format!("{oid}.");
        let has_number = |id: &str| {
            id == SOURCE_PARTITION
                || id.strip_prefix(&prefix).is_some_and(|number| number.parse::<i16>().is_ok())
        };

        let mut ids = self.shape.columns.iter().filter_map(|column| column.id.as_deref());
        ids.all(has_number).then_some(oid)
    }

    /// Returns the index of each prepared column among the record's columns.
    fn indexes_by_number(&self, oid: u32, remaining: &[&PreparedColumn]) -> Vec<Option<usize>> {
        let index_in_record = |old: &&PreparedColumn| {
            let id = column_id(oid, old)?;
            self.shape.columns.iter().position(|new| new.id.as_ref() == Some(&id))
        };
        remaining.iter().map(index_in_record).collect()
    }

    /// Returns the index of each prepared column among the record's columns, for a source without column
    /// numbers. It tries the name before the record's change, then the present name, then the position.
    fn indexes_by_name(&self, remaining: &[&PreparedColumn]) -> Vec<Option<usize>> {
        let columns = &self.shape.columns;
        let before = self.shape.identity.as_ref().and_then(|it| it.before.as_deref());
        let by_former_name = |old: &PreparedColumn| {
            let former = before?.columns.iter().find(|former| former.name == old.name)?;
            columns.iter().position(|new| new.id == former.id)
        };
        let mut indexes: Vec<_> = remaining.iter().map(|old| by_former_name(old)).collect();

        for (index, old) in remaining.iter().enumerate() {
            let named = columns.iter().position(|new| new.name == old.name);
            if indexes[index].is_none() && !indexes.contains(&named) {
                indexes[index] = named;
            }
        }

        // A renamed column keeps its place between its neighbours.
        let mut next = 0;
        for (index, old) in remaining.iter().enumerate() {
            if indexes[index].is_none() {
                let mut gap = (next..columns.len()).take_while(|at| !indexes.contains(&Some(*at)));
                let successor = gap.find(|at| self.may_be_renamed_from(old, *at));
                indexes[index] = successor;
            }
            next = indexes[index].map_or(next, |at| at + 1);
        }
        indexes
    }

    /// Returns true if the record's column `at` may be `old` under a new name.
    fn may_be_renamed_from(&self, old: &PreparedColumn, at: usize) -> bool {
        let new = &self.shape.columns[at];
        if self.table.column(self.engine, &new.name).is_some_and(|column| column.is_generated) {
            return false;
        }

        let is_key = self.prepared.key.contains(&old.name) && self.shape.key.contains(&at);
        is_key || !old.is_retyped(self.engine, &new.column_type)
    }

    fn earlier_column(&self, old: &PreparedColumn, new: &ShapeColumn) -> ShapeColumn {
        let mut column = ShapeColumn { name: old.name.clone(), ..new.clone() };
        if old.is_retyped(self.engine, &new.column_type) {
            column.column_type = old.column_type(self.engine);
        }
        column
    }

    /// Returns a prepared column that the record lacks, unless the source may still have it.
    fn dropped_column(&self, oid: Option<u32>, old: &PreparedColumn) -> Option<ShapeColumn> {
        let dropped = &self.shape.identity.as_ref()?.dropped;
        let is_displaced = self.shape.columns.iter().any(|new| new.name == old.name);

        let id = match oid.and_then(|oid| column_id(oid, old)) {
            Some(id) if dropped.contains(&id) => id,
            // It is not published, or the record is older than the column.
            Some(_) if !is_displaced => return None,
            // The prefix `~` marks a leftover column; see `TableMapping::is_surplus`.
            _ => format!("~{}", old.name),
        };
        let column_type = old.column_type(self.engine);
        Some(ShapeColumn { name: old.name.clone(), column_type, id: Some(id), is_postponed: false })
    }

    fn earlier_key(&self, columns: &[ShapeColumn]) -> Vec<usize> {
        let index_of = |name: &String| columns.iter().position(|column| column.name == *name);
        let prepared: Option<Vec<_>> = self.prepared.key.iter().map(index_of).collect();
        if let Some(key) = prepared.filter(|key| !key.is_empty()) {
            return key;
        }

        let ids = self.shape.key_ids();
        let is_key = |at: &usize| columns[*at].id.as_ref().is_some_and(|id| ids.contains(id));
        (0..columns.len()).filter(is_key).collect()
    }
}

/// Returns the id that a PostgreSQL source gives to a column.
fn column_id(oid: u32, column: &PreparedColumn) -> Option<String> {
    Some(format!("{oid}.{}", column.number?))
}
