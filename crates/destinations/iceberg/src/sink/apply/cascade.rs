//! Repeats the foreign key actions that MySQL does not log, such as `ON DELETE CASCADE`.
//!
//! A table in which an action cannot be repeated exactly gets a defect, and is read again.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_cdc::apply::reached_keys;
use highwater_cdc::batch::TableVersion;
use highwater_cdc::decode::Operation;
use highwater_cdc::types::ColumnType;
use highwater_connector::{Cascade, KeyAction};

use super::{Applier, Change, Defect, Mirror, Result, Rows};
use crate::data::{Row, Value};
use crate::format::Type;
use crate::sink::mirror::Cell;
use crate::sink::value::{iceberg_type, parse};

/// InnoDB rejects a statement whose actions are nested more deeply.
const MAX_DEPTH: usize = 16;
/// The number of parent rows whose children are searched at once.
const SEARCH_BATCH_ROWS: usize = 512;

/// A deleted or updated row of a referenced table. Unknown values are `Value::Unchanged`.
pub(super) struct ParentRow {
    offset: i64,
    old: Row,
    new: Option<Row>,
}

/// The position and type of each referenced column in a table's rows, by column id.
type ReferencedColumns<'a> = HashMap<&'a str, (usize, Type)>;

/// Changes of one table whose actions have not run yet. Consecutive deletes share their searches.
pub(super) struct PendingCascades {
    layout: Arc<TableVersion>,
    rows: Vec<ParentRow>,
}

/// The effect of one foreign key on its child table.
#[derive(Default)]
struct CascadeEffect {
    rows: Vec<ParentRow>,
    /// Whether another search finds further rows.
    has_more: bool,
    /// Whether the child may lack a part of the effect.
    is_inexact: bool,
    /// Whether the source may have changed further rows, whose own children cannot be found.
    lacks_rows: bool,
}

/// Returns the ids of the table's columns that any of `keys` references.
fn referenced_column_ids<'a>(keys: &'a [Cascade], table_id: &str) -> Vec<&'a str> {
    let own = keys.iter().filter(|key| key.parent_id == table_id);
    own.flat_map(|key| &key.parent_columns).map(|column| column.id.as_str()).collect()
}

fn columns_of_layout(layout: &TableVersion) -> ReferencedColumns<'_> {
    let identity = &layout.description.identity;
    let columns = &layout.description.columns;
    let ids = referenced_column_ids(&identity.cascades, identity.id.as_deref().unwrap_or_default());
    let found = ids.into_iter().filter_map(|id| {
        let at = columns.iter().position(|column| column.id.as_deref() == Some(id))?;
        Some((id, (at, iceberg_type(ColumnType::of(layout.dialect, &columns[at]).kind, false))))
    });
    found.collect()
}

impl ParentRow {
    pub(super) fn of(layout: &TableVersion, rows: &Rows<'_>, offset: i64) -> Option<Self> {
        let columns = columns_of_layout(layout);
        let before = rows.before.as_ref()?;
        let convert = |cells: &Vec<Cell<'_>>| {
            let mut row = vec![Value::Unchanged; cells.len()];
            for (at, kind) in columns.values() {
                row[*at] = match if cells[*at].is_missing() { &before[*at] } else { &cells[*at] } {
                    Cell::Text(text) => {
                        parse(kind, layout.dialect, text).unwrap_or(Value::Unchanged)
                    }
                    Cell::Null => Value::Null,
                    _ => Value::Unchanged,
                };
            }
            row
        };
        Some(Self { offset, old: convert(before), new: rows.after.as_ref().map(convert) })
    }

    /// Returns the action that this change triggers for `key`.
    fn action(&self, key: &Cascade, columns: &ReferencedColumns<'_>) -> KeyAction {
        let Some(new) = &self.new else { return key.on_delete };
        let is_key_unchanged = !key.parent_columns.is_empty()
            && key.parent_columns.iter().all(|column| {
                columns.get(column.id.as_str()).is_some_and(|(at, _)| {
                    new[*at] == self.old[*at] && new[*at] != Value::Unchanged
                })
            });
        if is_key_unchanged { KeyAction::None } else { key.on_update }
    }
}

impl Mirror {
    fn column_with_id(&self, id: &str) -> Option<(usize, Type)> {
        let field = self.checkpoint.mapping.field_of(id)?;
        let fields = &self.writer.schema().fields;
        fields.iter().position(|own| own.id == field).map(|at| (at, fields[at].kind.clone()))
    }

    /// Returns the position of each column of `key` in the parent's rows and in this table's.
    fn link(&self, key: &Cascade, parent: &ReferencedColumns<'_>) -> Option<Vec<(usize, usize)>> {
        let pairs = key.parent_columns.iter().zip(&key.columns).map(|(theirs, own)| {
            let (from, their_kind) = parent.get(theirs.id.as_str())?;
            let (to, kind) = self.column_with_id(&own.id)?;
            (their_kind.widens_to(&kind) || kind.widens_to(their_kind)).then_some((*from, to))
        });
        pairs
            .collect::<Option<Vec<_>>>()
            .filter(|pairs| !pairs.is_empty() && !self.checkpoint.is_history)
    }

    /// Runs the action of `key` for some parent rows. The returned rows include the `wanted` columns.
    fn run_action(
        &mut self,
        key: &Cascade,
        columns: &ReferencedColumns<'_>,
        parents: &[&ParentRow],
        wanted: &ReferencedColumns<'_>,
    ) -> Result<CascadeEffect> {
        // This table has already committed the effects of the records before its checkpoint.
        let mut new = parents.to_vec();
        new.retain(|parent| parent.offset >= self.checkpoint.next_offset);
        let mut effect = CascadeEffect {
            lacks_rows: new.len() < parents.len() || self.checkpoint.is_copying,
            ..CascadeEffect::default()
        };
        let Some(link) = self.link(key, columns) else {
            return Ok(CascadeEffect { is_inexact: true, ..effect });
        };

        let has_key_value =
            |row: &Row, value: Value| link.iter().any(|(from, _)| row[*from] == value);
        new.retain(|parent| {
            let is_unknown = parent
                .new
                .iter()
                .chain([&parent.old])
                .any(|row| has_key_value(row, Value::Unchanged));
            effect.is_inexact |= is_unknown;
            !is_unknown && !has_key_value(&parent.old, Value::Null)
        });
        if new.is_empty() {
            return Ok(effect);
        }

        let fields = &self.writer.schema().fields;
        let with_parent_key = |mut row: Row, parent: Option<&Row>| {
            link.iter().for_each(|(from, to)| {
                row[*to] = parent.map_or(Value::Null, |it| it[*from].clone())
            });
            row
        };
        let probes: Vec<_> = new
            .iter()
            .map(|it| with_parent_key(vec![Value::Null; fields.len()], Some(&it.old)))
            .collect();
        let by: Vec<_> = link.iter().map(|(_, to)| fields[*to].id).collect();
        let also: Vec<_> = wanted.values().map(|(at, _)| fields[*at].id).collect();
        let found = self.writer.find_referring(&by, &probes, &also)?;
        effect.is_inexact |= found.is_partial;
        effect.has_more = found.has_more;
        for (probe, old) in found.rows {
            let parent = new[probe];
            let new = match parent.action(key, columns) {
                KeyAction::SetNull => Some(with_parent_key(old.clone(), None)),
                _ => parent.new.as_ref().map(|values| with_parent_key(old.clone(), Some(values))),
            };
            match &new {
                Some(new) => effect.is_inexact |= !self.writer.amend(old.clone(), new.clone())?,
                None => self.writer.delete(old.clone())?,
            }
            self.is_changed = true;
            self.is_in_round = true;
            effect.rows.push(ParentRow { offset: parent.offset, old, new });
        }
        Ok(effect)
    }
}

impl Applier {
    /// Runs the waiting actions, unless their order against a change of a row does not matter.
    pub(super) fn run_cascades_before(
        &mut self,
        change: Change<'_>,
        layout: &Arc<TableVersion>,
    ) -> Result<()> {
        let Some(waiting) = &self.waiting else { return Ok(()) };
        let identity = &layout.description.identity;
        let mut keys = waiting.layout.description.identity.cascades.iter();
        let is_reached = keys.any(|key| identity.id.as_ref() == Some(&key.table_id));
        let joins_batch =
            Arc::ptr_eq(&waiting.layout, layout) && change.event.operation() == Operation::Delete;
        if !is_reached && (joins_batch || identity.cascades.is_empty()) {
            Ok(())
        } else {
            self.run_cascades()
        }
    }

    pub(super) fn queue_cascade(
        &mut self,
        layout: Arc<TableVersion>,
        row: ParentRow,
    ) -> Result<()> {
        // A later update can move the same children again.
        let is_update = row.new.is_some();
        let rows =
            &mut self.waiting.get_or_insert(PendingCascades { layout, rows: Vec::new() }).rows;
        rows.push(row);
        if is_update || rows.len() == SEARCH_BATCH_ROWS { self.run_cascades() } else { Ok(()) }
    }

    pub(in crate::sink) fn run_cascades(&mut self) -> Result<()> {
        let Some(PendingCascades { layout, rows }) = self.waiting.take() else { return Ok(()) };
        let identity = &layout.description.identity;
        let table_id = identity.id.as_deref().unwrap_or_default();
        self.cascade(&identity.cascades, table_id, &columns_of_layout(&layout), &rows, 0)
    }

    fn cascade(
        &mut self,
        keys: &[Cascade],
        table_id: &str,
        columns: &ReferencedColumns<'_>,
        rows: &[ParentRow],
        depth: usize,
    ) -> Result<()> {
        for (at, key) in keys.iter().enumerate().filter(|(_, key)| key.parent_id == table_id) {
            let acting: Vec<_> =
                rows.iter().filter(|row| row.action(key, columns) != KeyAction::None).collect();
            let mut chunks = acting.chunks(SEARCH_BATCH_ROWS).peekable();
            while let Some(&parents) = chunks.peek() {
                let (mut effect, child_columns) = self.run_key(keys, key, columns, parents)?;
                // The changed rows no longer match, so each search finds others.
                if effect.has_more {
                    self.lake.reporter.step()?;
                } else {
                    chunks.next();
                }
                if depth < MAX_DEPTH {
                    self.cascade(keys, &key.table_id, &child_columns, &effect.rows, depth + 1)?;
                } else {
                    effect.is_inexact = true;
                }
                if effect.is_inexact || effect.lacks_rows {
                    let offset = parents.iter().map(|parent| parent.offset).max().unwrap_or(0);
                    self.note_missed(keys, at, effect.is_inexact, offset);
                }
            }
        }
        Ok(())
    }

    /// Runs one key's action in its child table. Also returns the referenced columns of that table.
    fn run_key<'a>(
        &mut self,
        keys: &'a [Cascade],
        key: &Cascade,
        columns: &ReferencedColumns<'_>,
        parents: &[&ParentRow],
    ) -> Result<(CascadeEffect, ReferencedColumns<'a>)> {
        let unknown = || {
            (
                CascadeEffect { lacks_rows: true, ..CascadeEffect::default() },
                ReferencedColumns::new(),
            )
        };
        let mut entries = self.lake.state.ledger.tables.iter();
        let found =
            entries.find(|(_, it)| !it.is_removed && it.table_id.as_ref() == Some(&key.table_id));
        let Some((source, entry)) = found else { return Ok(unknown()) };
        // If only the parent has waited, the child has later changes, which the action must not touch.
        let committed = self.lake.committed_offset(source);
        if parents.iter().any(|parent| parent.offset < committed) {
            let effect = CascadeEffect { is_inexact: true, ..CascadeEffect::default() };
            return Ok((effect, ReferencedColumns::new()));
        }

        let Some(child) = self.lake.mirrors.get_mut(source) else { return Ok(unknown()) };
        let ids = referenced_column_ids(keys, &key.table_id).into_iter();
        let child_columns = ids.filter_map(|id| Some((id, child.column_with_id(id)?))).collect();
        match child.run_action(key, columns, parents, &child_columns) {
            Ok(mut effect) => {
                // A missed delete only leaves extra rows, but a missed update hides rows from the search.
                let may_have_moved = key.on_update == KeyAction::Cascade;
                effect.lacks_rows |= entry
                    .defects
                    .keys()
                    .any(|defect| may_have_moved || *defect != Defect::UnloggedCascade);
                Ok((effect, child_columns))
            }
            Err(error) => self.lake.stop_table(&source.clone(), error).map(|()| unknown()),
        }
    }

    /// Records a defect for each table that the action of `keys[first]` reaches indirectly, and with
    /// `includes_own` for the key's own table. Skips tables that have already applied `offset`.
    fn note_missed(&mut self, keys: &[Cascade], first: usize, includes_own: bool, offset: i64) {
        let reached = reached_keys(&keys.iter().collect::<Vec<_>>(), first);
        // In a cycle, the key's own table is also below it.
        let is_cyclic = reached.iter().any(|at| keys[*at].table_id == keys[first].parent_id);
        let missed = &reached[usize::from(!includes_own && !is_cyclic)..];
        let tables = self.lake.state.ledger.tables.iter().filter(|(source, entry)| {
            let lacks_record = match self.lake.mirrors.get(*source) {
                Some(mirror) => mirror.checkpoint.next_offset <= offset,
                None => self.lake.closed.contains_key(*source),
            };
            (lacks_record || offset < self.lake.committed_offset(source))
                && missed.iter().any(|at| entry.table_id.as_ref() == Some(&keys[*at].table_id))
        });
        for source in tables.map(|(source, _)| source.clone()).collect::<Vec<_>>() {
            self.lake.state.ledger.entry(&source).note(Defect::UnloggedCascade, offset);
        }
    }
}
