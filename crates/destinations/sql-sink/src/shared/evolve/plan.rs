//! Chooses the next statement that changes a target table's columns to match the description of its
//! source table.

use highwater_connector::advice;
use highwater_connector::remedy::{Action, RESTART};

use super::mapping::{
    MappedColumn, MappedColumnState, MappedSourceColumn, TableMapping, new_name, placeholder_name,
};
use super::step::EvolutionStep;
use crate::error::{Cause, Result, code, stop};
use crate::shared::record::{Membership, Shape, ShapeColumn, SourceIdentity};
use crate::shared::settings::{EvolutionMode, Settings};
use crate::shared::sql::{Column, Table, addition, alterations, declared_type};
use crate::shared::types::{ColumnType, Engine, SqlType};

/// A planner that chooses the next DDL statement to make a target table match its source table.
/// Call `TableMapping::locate` with `table` before using the planner.
pub(crate) struct EvolutionPlanner<'a> {
    pub(crate) settings: &'a Settings,
    /// The collation clause for new text columns.
    pub(crate) collation: &'a str,
    pub(crate) shape: &'a Shape,
    pub(crate) identity: &'a SourceIdentity,
    pub(crate) table: &'a Table,
    /// Whether the wanted column layout (`shape`) comes from a schema change record instead of a
    /// row change.
    pub(crate) is_ddl: bool,
}

impl EvolutionPlanner<'_> {
    /// Returns the next statement to run, or `None` if the target table needs no more changes.
    ///
    /// A change that needs no statement, for example because a user has already made it, is only
    /// recorded in `mapping`.
    pub(crate) fn next_step(&self, mapping: &mut TableMapping) -> Result<Option<EvolutionStep>> {
        if let Some(step) = self.match_columns(mapping) {
            return Ok(Some(step));
        }
        if self.settings.evolution != EvolutionMode::Follow {
            return Ok(self.copy_values(mapping)?.or_else(|| self.drop_not_null(mapping)));
        }

        if let Some(step) = self.drop_key(mapping).or_else(|| self.drop_column(mapping)) {
            return Ok(Some(step));
        }
        if let Some(step) = self.rename(mapping)? {
            return Ok(Some(step));
        }

        let extend_sql = |mapping: &TableMapping| {
            alterations(
                self.settings,
                self.collation,
                &mapping.place(self.shape, false),
                self.table,
            )
        };

        Ok(self
            .retype(mapping)
            .or_else(|| extend_sql(mapping).map(EvolutionStep::Extend))
            .or_else(|| self.drop_not_null(mapping))
            .or_else(|| self.add_key(mapping)))
    }

    /// Returns the step that drops a target column, if the source connector has now confirmed that
    /// the source column was dropped.
    ///
    /// The confirmation can arrive some time after the column disappears from the change records.
    pub(crate) fn late_drop(&self, mapping: &mut TableMapping) -> Option<EvolutionStep> {
        let sources = mapping.columns.iter_mut().filter_map(|column| column.holds.as_mut());
        for source in sources.filter(|source| source.state == MappedColumnState::Withheld) {
            if self.identity.dropped.contains(&source.id) {
                source.state = MappedColumnState::Obsolete;
            }
        }
        if self.settings.evolution == EvolutionMode::Follow {
            self.drop_column(mapping)
        } else {
            None
        }
    }

    fn target_column(&self, name: &str) -> Option<&Column> {
        self.table.column(self.settings.engine(), name)
    }

    /// Returns the index of the target column with this name. The table and the mapping have one order.
    fn column_index(&self, name: &str) -> Option<usize> {
        let found = self.target_column(name)?;
        self.table.columns.iter().position(|column| column.name == found.name)
    }

    fn is_in_primary_key(&self, name: &str) -> bool {
        self.table.primary_key.as_ref().is_some_and(|(_, key)| key.iter().any(|own| own == name))
    }

    /// Returns the source columns that have an id but are not yet mapped to a target column. Each
    /// comes with its index in `shape`.
    fn unmapped_columns(&self, mapping: &TableMapping) -> Vec<(usize, &ShapeColumn)> {
        let is_new = |column: &ShapeColumn| {
            column.id.as_ref().is_some_and(|id| mapping.column(id).is_none())
        };
        self.shape.columns.iter().enumerate().filter(|(_, column)| is_new(column)).collect()
    }

    fn source_column(&self, at: usize) -> MappedSourceColumn {
        let ShapeColumn { id, name, .. } = &self.shape.columns[at];
        MappedSourceColumn {
            id: id.clone().unwrap_or_default(),
            name: name.clone(),
            declared: declared_type(self.settings.engine(), self.shape, at),
            state: MappedColumnState::Delivered,
            former_id: None,
            is_adopted: false,
            postponed_type: None,
        }
    }

    /// Assigns each new source column to the target column of the same name, and updates each
    /// column's state.
    ///
    /// A target column that holds a different source column is not reassigned. Returns an `Inspect`
    /// step if a target column must first be checked for existing values.
    pub(crate) fn match_columns(&self, mapping: &mut TableMapping) -> Option<EvolutionStep> {
        let SourceIdentity { dropped, excluded, is_trail, .. } = self.identity;
        mapping.excluded.clone_from(excluded);
        mapping.erased.retain(|id| excluded.contains(id) || self.shape.column_by_id(id).is_none());

        // The first match of a table maps all its columns, so none of them is a later addition.
        let is_first_match = mapping.columns.iter().all(|column| column.holds.is_none());
        let mut step = None;

        for (at, wanted) in self.unmapped_columns(mapping) {
            let Some(index) = self.column_index(&wanted.name) else {
                mapping.cleared.push(wanted.name.clone());
                continue;
            };

            let column = &mut mapping.columns[index];
            let mut source = self.source_column(at);
            match &column.holds {
                // The source's new column is NULL in the existing rows, unless a snapshot follows. A target
                // column that already has its name must therefore be checked for values.
                None if !mapping.cleared.contains(&column.name) && !is_first_match && *is_trail => {
                    step.get_or_insert(EvolutionStep::Inspect {
                        name: column.name.clone(),
                        id: source.id,
                    });
                    continue;
                }
                // A detached partition gets its columns only now.
                None => source.is_adopted = is_first_match && mapping.is_adopted,
                // The column has a new id, or its former id again. The source could not prove that this is
                // the same column, so it reads the table again.
                Some(old)
                    if old.state == MappedColumnState::Delivered
                        && self.shape.column_by_id(&old.id).is_none()
                        && (!dropped.contains(&old.id) || old.former_id == wanted.id)
                        && !excluded.contains(&old.id) =>
                {
                    let in_key = mapping.key.iter_mut().filter(|id| **id == old.id);
                    for id in in_key {
                        id.clone_from(&source.id);
                    }
                    source.declared.clone_from(&old.declared);
                    source.is_adopted = old.is_adopted;
                    source.postponed_type.clone_from(&old.postponed_type);
                    let first_id = old.former_id.clone().unwrap_or_else(|| old.id.clone());
                    source.former_id = Some(first_id).filter(|id| *id != source.id);
                }
                Some(_) => continue,
            }

            mapping.cleared.retain(|name| *name != column.name);
            column.holds = Some(source);
        }

        if is_first_match {
            mapping.key = self.shape.key_ids();
        }

        mapping.key.sort();

        // Update the state of each mapped column, and record the renames that the target already reflects.
        let surplus = Vec::from_iter(mapping.columns.iter().map(|it| mapping.is_surplus(&it.name)));
        for ((index, column), is_surplus) in mapping.columns.iter_mut().enumerate().zip(surplus) {
            let Some(source) = &mut column.holds else { continue };
            source.state = match self.shape.column_by_id(&source.id) {
                Some(wanted) => {
                    // MySQL ignores the case of names, so under `follow` a change of case still needs its rename.
                    let is_case_only = wanted.name != column.name && wanted.name != source.name;
                    if self.column_index(&wanted.name) == Some(index)
                        && !(is_case_only && self.settings.evolution == EvolutionMode::Follow)
                    {
                        source.name.clone_from(&wanted.name);
                    }
                    MappedColumnState::Delivered
                }
                None if is_surplus || dropped.contains(&source.id) => MappedColumnState::Obsolete,
                None if source.state == MappedColumnState::Delivered => MappedColumnState::Withheld,
                None => source.state,
            };

            // No snapshot fills a column whose drop waits for consent.
            if source.is_adopted && source.state == MappedColumnState::Obsolete {
                mapping.unfilled.retain(|id| *id != source.id);
            }
        }
        step
    }

    /// Returns the step that drops the target's primary key, if the source's key has changed and
    /// the target still has the previous one.
    fn drop_key(&self, mapping: &TableMapping) -> Option<EvolutionStep> {
        let (_, primary) = self.table.primary_key.as_ref()?;
        let is_key_column = |name: &String| {
            let column = mapping.columns.iter().find(|column| column.name == *name);
            column
                .and_then(MappedColumn::id)
                .is_some_and(|id| mapping.key.iter().any(|key| key == id))
        };
        let is_old = primary.len() == mapping.key.len() && primary.iter().all(is_key_column);
        if is_old && self.shape.is_complete && mapping.key != self.shape.key_ids() {
            Some(EvolutionStep::DropKey)
        } else {
            None
        }
    }

    fn drop_column(&self, mapping: &TableMapping) -> Option<EvolutionStep> {
        let is_dropped = |column: &&MappedColumn| {
            (mapping.is_surplus(&column.name)
                || column.id().is_some_and(|id| self.identity.dropped.iter().any(|own| own == id)))
                && column.holds.as_ref().is_some_and(|source| {
                    source.state == MappedColumnState::Obsolete && !source.is_adopted
                })
        };

        // MySQL cannot drop a table's only column, so the drop waits for the new columns.
        if !self.settings.is_exact_copy() || mapping.columns.len() <= 1 {
            return None;
        }

        let column = mapping.columns.iter().find(is_dropped)?;
        Some(EvolutionStep::Drop { name: column.name.clone() })
    }

    /// Returns the next column rename. If a renamed or new column needs a name that is taken, the
    /// column with that name is first renamed to a placeholder name.
    fn rename(&self, mapping: &TableMapping) -> Result<Option<EvolutionStep>> {
        let mut blocking_columns = Vec::new();
        for (index, column) in mapping.columns.iter().enumerate() {
            let Some(to) = new_name(column, self.shape) else { continue };
            match self.column_index(to).filter(|occupant| *occupant != index) {
                Some(occupant) => blocking_columns.push(occupant),
                None => {
                    return Ok(Some(EvolutionStep::Rename {
                        from: column.name.clone(),
                        to: to.to_owned(),
                    }));
                }
            }
        }

        blocking_columns.extend(
            self.unmapped_columns(mapping)
                .iter()
                .filter_map(|(_, new)| self.column_index(&new.name)),
        );
        let Some(MappedColumn { name, holds, .. }) =
            blocking_columns.first().map(|at| &mapping.columns[*at])
        else {
            return Ok(None);
        };

        let Some(source) = holds else {
            let step = EvolutionStep::Rename { from: name.clone(), to: placeholder_name(name, "") };
            let what = format!(
                "the source has renamed a column to {name}, but table {} has a column of its own with that name",
                self.table.name
            );
            let remedy = format!("drop that column, or rename it: {}", step.sql(self));
            return Err(stop(code::TABLE, what, remedy).caused_by(Cause::SchemaChange));
        };
        Ok(Some(EvolutionStep::Rename {
            from: name.clone(),
            to: placeholder_name(&source.name, &source.id),
        }))
    }

    /// Returns the next change of a column's type. A new type that needs no statement is only recorded.
    fn retype(&self, mapping: &mut TableMapping) -> Option<EvolutionStep> {
        let engine = self.settings.engine();
        for (at, wanted) in self.shape.columns.iter().enumerate() {
            let is_own = |column: &&mut MappedColumn| {
                wanted.id.is_some() && column.id() == wanted.id.as_deref()
            };
            let Some(MappedColumn { name, holds: Some(source), .. }) =
                mapping.columns.iter_mut().find(is_own)
            else {
                continue;
            };

            let declared = declared_type(engine, self.shape, at);
            let column = self.target_column(name)?;
            if source.declared == declared {
                continue;
            }

            // The sink would replace an enum or the like by text, so the target's own type stays.
            let is_custom = wanted.column_type.kind == SqlType::Other
                && wanted.column_type.native.is_none()
                && column.kind == SqlType::Other
                && ColumnType::parse(engine.into(), &column.declared).native.is_none();
            let differs = column.declared != declared || column.checks_json();
            if differs
                && !column.is_generated
                && !is_custom
                && !self.keeps_wider_type(at, column, source)
            {
                return Some(EvolutionStep::Retype { name: name.clone(), declared });
            }
            source.declared = declared;
            source.postponed_type = None;
        }
        None
    }

    /// Returns true if a target column must keep its type although the source column's type is
    /// narrower.
    ///
    /// A target column may be narrowed only for the schema change record that narrowed the source
    /// column. A replayed older table description must not narrow it, because no snapshot would
    /// restore the lost values.
    fn keeps_wider_type(&self, at: usize, column: &Column, mapped: &MappedSourceColumn) -> bool {
        let engine = self.settings.engine();
        let kind_of = |declared: &str| ColumnType::parse(engine.into(), declared).kind;
        let wanted = kind_of(&declared_type(engine, self.shape, at));
        let is_narrower = wanted != column.kind && column.kind.union(wanted) == Some(column.kind);
        let before = self.identity.before.as_deref().and_then(|before| {
            let index =
                before.columns.iter().position(|old| old.id == self.shape.columns[at].id)?;
            Some(declared_type(engine, before, index))
        });

        // The record is the one that narrows the column if the target has the type from just before it.
        let current = mapped.postponed_type.as_deref().map_or(column.kind, kind_of);
        let is_next_change =
            self.is_ddl && kind_of(before.as_deref().unwrap_or(&mapped.declared)) == current;
        // MySQL cannot put long text into a key.
        let joins_key = self.shape.key.contains(&at) && !self.is_in_primary_key(&column.name);
        is_narrower && !is_next_change && !(joins_key && engine == Engine::MySql)
    }

    /// Returns the step that removes NOT NULL from a target column, if one needs it. This applies
    /// to a column that the change records no longer contain, or that is no longer part of the
    /// source's key.
    fn drop_not_null(&self, mapping: &TableMapping) -> Option<EvolutionStep> {
        let key = self.shape.key_ids();
        let blocks_inserts = |mapped: &&MappedColumn| {
            let (Some(source), Some(column)) = (&mapped.holds, self.target_column(&mapped.name))
            else {
                return false;
            };
            let has_left_key = self.settings.evolution == EvolutionMode::Follow
                && mapping.key.contains(&source.id)
                && !key.contains(&source.id);
            let is_excluded = self.identity.excluded.contains(&source.id);
            (has_left_key || is_excluded || source.state != MappedColumnState::Delivered)
                && !(column.is_nullable
                    || column.has_default
                    || self.is_in_primary_key(&column.name))
        };
        let column = mapping.columns.iter().find(blocks_inserts)?;
        if self.settings.evolution > EvolutionMode::None {
            Some(EvolutionStep::Relax { name: column.name.clone() })
        } else {
            None
        }
    }

    /// Returns the step that adds the source's new key, if the target has none. Otherwise records the key.
    fn add_key(&self, mapping: &mut TableMapping) -> Option<EvolutionStep> {
        let key = self.shape.key_ids();
        if mapping.key == key || !self.shape.is_complete {
            return None;
        }

        let placed = mapping.place(self.shape, false);
        let names: Vec<_> = placed.key.iter().map(|at| placed.columns[*at].name.clone()).collect();
        // The partitions of one table can have different keys. Their rows must not take turns at
        // adding and dropping the table's key.
        let may_add = self
            .identity
            .partition
            .as_ref()
            .is_none_or(|partition| self.is_ddl && partition.membership != Membership::Column);
        if self.table.primary_key.is_none() && !names.is_empty() {
            if may_add {
                return Some(EvolutionStep::AddKey { names });
            }
            mapping.key.clear();
            return None;
        }

        mapping.key = key;
        None
    }

    /// Returns the step that substitutes for a column rename or drop when `schema.evolution`
    /// forbids those.
    ///
    /// The values of a renamed column are copied to a column with the new name. If the source has
    /// given an old column's name to a new column, the old values are set to NULL. If the
    /// substitute is not possible, an error stops the task.
    fn copy_values(&self, mapping: &TableMapping) -> Result<Option<EvolutionStep>> {
        let is_obsolete = |column: &MappedColumn| {
            self.settings.is_exact_copy()
                && column.holds.as_ref().is_some_and(|source| {
                    source.state == MappedColumnState::Obsolete && !source.is_adopted
                })
        };

        // An update would fire the table's triggers.
        let may_update = |name: &str| !self.table.is_linked && !self.is_in_primary_key(name);
        let mut unsupported_change = None;

        for column in &mapping.columns {
            let Some(to) = new_name(column, self.shape) else { continue };
            let from = column.name.clone();
            let occupant = self.column_index(to).map(|at| &mapping.columns[at]);
            let at = self.shape.columns.iter().position(|own| own.name == to).unwrap_or_default();

            let may_copy = may_update(&from) && may_update(to) && !self.shape.key.contains(&at);
            let declared = column.holds.as_ref().map(|source| &source.declared);
            match occupant {
                // Add the column with the new name first. The next step copies the values.
                None if may_copy && self.settings.evolution > EvolutionMode::None => {
                    let engine = self.settings.engine();
                    let table = self.table;
                    return Ok(Some(EvolutionStep::Extend(addition(
                        engine,
                        self.collation,
                        self.shape,
                        at,
                        table,
                    ))));
                }
                Some(other)
                    if may_copy
                        && declared == Some(&self.source_column(at).declared)
                        && (other.holds.is_none()
                            || is_obsolete(other) && other.declared == column.declared) =>
                {
                    return Ok(Some(EvolutionStep::Copy { from, to: other.name.clone() }));
                }
                _ => unsupported_change = Some(format!("has renamed column {from} to {to}")),
            }
        }

        for (_, new) in self.unmapped_columns(mapping) {
            let Some(other) = self.column_index(&new.name).map(|at| &mapping.columns[at]) else {
                continue;
            };
            let is_nullable =
                self.target_column(&other.name).is_some_and(|column| column.is_nullable);
            if is_obsolete(other) && may_update(&other.name) && is_nullable {
                return Ok(Some(EvolutionStep::Clear { name: other.name.clone() }));
            }
            unsupported_change.get_or_insert_with(|| {
                format!("has given the name {} to another column", new.name)
            });
        }

        let Some(change) = unsupported_change else { return Ok(None) };
        let what =
            format!("the source {change}, so table {} would have wrong values", self.table.name);
        let remedy = advice!(
            "let the sink apply the change: {}; or make it in the target, then run {RESTART}",
            Action::set("schema.evolution", "follow")
        );
        Err(stop(code::TABLE, what, remedy))
    }
}
