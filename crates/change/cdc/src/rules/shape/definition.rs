//! Shapes table descriptions, schema changes and unlogged foreign key actions.

use highwater_connector::{
    Bounds, Cascade, CascadeColumn, Column, HiddenColumn, KeyAction, Parent, TableDescription,
};

use super::error::ShapeError;
use super::mask::MaskSpec;
use super::spec::DestinationShape;
use super::table::TableShape;
use crate::rules::Lineage;
use crate::rules::names::is_same_name;
use crate::schema::described_types::DescribedTypes;
use crate::schema::{SchemaAction, SchemaChange};

/// The remedy if the condition that selected the destination's rows has changed its meaning.
pub(super) const REREAD: &str = "check the condition, then rebuild the table in this destination";

impl TableShape {
    /// Returns the table's description as the destination sees it.
    pub(super) fn describe(&self) -> TableDescription {
        let mut table = self.source.clone();
        table.columns.retain_mut(|column| self.shape_column(column));
        self.shape_bounds(&mut table.identity.parents);

        let mut types = DescribedTypes::of(&table);
        if self
            .source
            .columns
            .iter()
            .zip(&self.columns)
            .any(|(it, own)| it.key && own.mask.is_some())
        {
            types.forget_defaults();
        }
        types.store_in(&mut table);

        let hidden = &mut table.identity.hidden;
        hidden.retain_mut(|column| column.position.is_none() || self.rename(&mut column.name));
        for (at, column) in self.source.columns.iter().enumerate() {
            // Sinks find hidden columns by name, and a renamed column can have taken this one.
            let is_taken = table.columns.iter().any(|other| other.name == column.name);
            if self.columns[at].target.is_none() && !is_taken {
                hidden.push(HiddenColumn {
                    id: column.id.clone(),
                    name: column.name.clone(),
                    position: Some(at),
                    is_excluded: true,
                    ..HiddenColumn::default()
                });
            }
        }
        table
    }

    /// Gives a column its name and nullability in the destination. Returns false if the column is left out.
    fn shape_column(&self, column: &mut Column) -> bool {
        column.nullable |= self.is_nulled(&column.name);
        self.rename(&mut column.name)
    }

    fn is_nulled(&self, column: &str) -> bool {
        let mask = self.position(column).and_then(|at| self.columns[at].mask.as_ref());
        mask.is_some_and(|mask| *mask.spec() == MaskSpec::Null)
    }

    /// Replaces a column's name with the destination's. Returns false if the column is left out.
    pub(super) fn rename(&self, name: &mut String) -> bool {
        match self.position(name).map(|at| &self.columns[at].target) {
            Some(Some(target)) => name.clone_from(target),
            Some(None) => return false,
            None => self.rename_as_written(name),
        }
        true
    }

    /// Renames a column that this version does not have, by matching the names as the rules spell them.
    fn rename_as_written(&self, name: &mut String) {
        let mut renames = self.entries.iter().flat_map(|entry| &entry.spec.rename);
        if let Some((_, new)) = renames.find(|(old, _)| is_same_name(old, name)) {
            name.clone_from(new);
        }
    }

    /// Renames the columns of partition bounds, and removes the bounds that would reveal values.
    fn shape_bounds(&self, parents: &mut [Parent]) {
        let is_masked = |name: &str| match self.position(name) {
            Some(at) => self.columns[at].mask.is_some(),
            None => self.entries.iter().any(|entry| entry.spec.hides(name)),
        };

        for parent in parents {
            parent.bounds.take_if(|bounds| {
                let names = match bounds {
                    Bounds::Range { columns, .. }
                    | Bounds::Hash { columns, .. }
                    | Bounds::Default { columns } => columns.as_mut_slice(),
                    Bounds::List { column, .. } => std::slice::from_mut(column),
                };
                names.iter_mut().any(|name| is_masked(name) || !self.rename(name))
            });
        }
    }

    pub(super) fn shape_change(
        &self,
        mut change: SchemaChange,
    ) -> Result<SchemaChange, ShapeError> {
        if change.actions.iter().any(|action| self.changes_meaning(action)) {
            let what = "a schema change gave a tested name to another column or table";
            return Err(self.error(what, REREAD));
        }

        change.columns.retain_mut(|column| self.shape_column(column));
        self.shape_bounds(&mut change.parents);
        change.actions.retain_mut(|action| self.shape_action(action));
        Ok(change)
    }

    /// Returns true if the condition selects other rows after this action, without a change of a row.
    fn changes_meaning(&self, action: &SchemaAction) -> bool {
        let Some(filter) = &self.filter else { return false };
        match action {
            SchemaAction::TableRenamed { .. } => filter.replaces_another,
            SchemaAction::ColumnDropped { name, .. } => {
                filter.condition.columns().iter().any(|tested| is_same_name(tested, name))
            }
            SchemaAction::ColumnAdded { name, .. }
            | SchemaAction::ColumnRenamed { to: name, .. } => filter.contested.contains(name),
            _ => false,
        }
    }

    /// Returns false if the destination sees nothing of the action.
    fn shape_action(&self, action: &mut SchemaAction) -> bool {
        match action {
            SchemaAction::ColumnRenamed { from, to, .. } => {
                let in_source = to.clone();
                self.rename_as_written(from);
                // A column that a rule renames keeps its name in the destination.
                return self.rename(to) && *to == in_source && from != to;
            }
            SchemaAction::NullabilityChanged { name, .. } => {
                return !self.is_nulled(name) && self.rename(name);
            }
            SchemaAction::ColumnRetyped { name, .. } | SchemaAction::ColumnAdded { name, .. } => {
                return self.rename(name);
            }
            SchemaAction::ColumnDropped { name, .. } | SchemaAction::ColumnRemoved { name, .. } => {
                self.rename_as_written(name);
            }
            SchemaAction::KeyChanged { from, to } => {
                from.retain_mut(|name| self.rename(name));
                to.retain_mut(|name| self.rename(name));
            }
            SchemaAction::PartitionDetached { parents } => self.shape_bounds(parents),
            _ => {}
        }
        true
    }

    /// Renames the columns of a foreign key, and returns the mask of each. Returns
    /// `None` if their values no longer identify rows.
    fn shape_reference(&self, columns: &mut [CascadeColumn]) -> Option<Vec<Option<MaskSpec>>> {
        let shape = |column: &mut CascadeColumn| {
            let shaped = &self.columns[self.referenced(column)?];
            column.name = shaped.target.clone()?;
            match &shaped.mask {
                Some(mask) => mask.keeps_distinct().then(|| Some(mask.spec().clone())),
                None => Some(None),
            }
        };
        columns.iter_mut().map(shape).collect()
    }

    pub(super) fn referenced(&self, column: &CascadeColumn) -> Option<usize> {
        self.source.columns.iter().position(|own| own.id.as_ref() == Some(&column.id))
    }
}

impl DestinationShape {
    /// Returns a table's foreign key actions in the destination's names. One that a sink cannot
    /// repeat loses its columns, so that the sink reports the child table as incomplete.
    pub(super) fn cascades(&self, lineage: &Lineage, table_shape: &TableShape) -> Vec<Cascade> {
        let shaped =
            |key: &Cascade| {
                self.repeatable_cascade(lineage, table_shape, key.clone()).unwrap_or_else(|| {
                    Cascade { columns: Vec::new(), parent_columns: Vec::new(), ..key.clone() }
                })
            };
        table_shape.source.identity.cascades.iter().map(shaped).collect()
    }

    /// Returns a foreign key with the destination's column names, or `None` if the rules keep a sink from repeating
    /// its action.
    fn repeatable_cascade(
        &self,
        lineage: &Lineage,
        table_shape: &TableShape,
        mut key: Cascade,
    ) -> Option<Cascade> {
        // Renames the columns of one side of the key, and returns the mask of each.
        let hashed_columns = |id: &str, columns: &mut [CascadeColumn], is_child: bool| {
            let is_own = table_shape.source.identity.id.as_deref() == Some(id);
            let Some(table) = (if is_own { Some(&table_shape.source) } else { lineage.newest(id) })
            else {
                let has_rules =
                    is_child && self.entries.iter().any(|it| it.matches_table(&key.table));
                return if has_rules { None } else { Some(vec![None; columns.len()]) };
            };

            let shape = self.bind_alone(lineage, table, &[], &[]).ok()?;
            let is_obstructed = shape.filter.as_ref().is_some_and(|filter| {
                if !is_child {
                    // The action passes through rows that the destination may lack.
                    return !is_own || key.table_id == key.parent_id;
                }

                // An action that sets a tested column could move rows into or out of the condition.
                let sets_values =
                    key.on_update != KeyAction::None || key.on_delete == KeyAction::SetNull;
                let mut referring = columns.iter().filter_map(|column| shape.referenced(column));
                sets_values && referring.any(|at| filter.tested.contains(&at))
            });
            if is_obstructed { None } else { shape.shape_reference(columns) }
        };

        let in_parent = hashed_columns(&key.parent_id, &mut key.parent_columns, false)?;
        let in_child = hashed_columns(&key.table_id, &mut key.columns, true)?;
        // The values of the two sides match only if both have the same hash, or neither has one.
        if in_parent == in_child { Some(key) } else { None }
    }
}
