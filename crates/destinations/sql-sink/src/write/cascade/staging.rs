//! Writes row changes in the stages of [`stages`], so that the round trips of a batch do not grow
//! with its foreign key actions.

use std::sync::Arc;

use foldhash::HashSet;
use highwater_connector::{CascadeColumn, Retry};

use super::children::{ChildTable, changed_parent, find_child, is_parent};
use super::effects::referenced_values;
use super::write_with_actions;
use crate::error::Result;
use crate::shared::record::{ParentChange, SourceForeignKey, TableName};
use crate::shared::settings::Settings;
use crate::shared::sql::{
    Ancestry, ChildRows, Coupling, Footprint, MAX_KEYS, OrderedChange, ParentEffect, ReplayedKey,
    TableColumns, stages,
};
use crate::write::Entry;
use crate::write::grouping::have_same_actions;
use crate::write::rows::{ChangeOrder, RowWriter};
use crate::write::session::WriteSession;
use crate::write::tables::TargetTables;

/// The smallest number of groups in the source's order that is worth the search for ancestors.
const MIN_GROUPS: usize = 6;

/// The most levels of ancestors that are read. Each costs a round trip.
const MAX_LEVELS: usize = 32;

/// The most rows that one lookup may find. Referenced columns need not be unique.
const MAX_FOUND_ROWS: usize = 20 * MAX_KEYS;

/// The tables and foreign keys that the actions of a batch concern.
#[derive(Default)]
struct KeyFamily {
    tables: HashSet<TableName>,
    links: Vec<ReplayedKey>,
    /// For each group of similar parent changes, the index in `links` of each of its foreign keys.
    link_indexes: Vec<Vec<Option<usize>>>,
    /// Whether a key or a value is unknown, so that `links` does not show every dependency.
    has_gaps: bool,
    has_triggers: bool,
}

/// Returns true if two parent changes trigger the same actions.
fn is_similar(first: &ParentChange, second: &ParentChange) -> bool {
    Arc::ptr_eq(&first.cascades, &second.cascades)
        && first.new.is_some() == second.new.is_some()
        && first.acting == second.acting
}

fn columns_of(
    settings: &Settings,
    child: &ChildTable,
    wanted: &[CascadeColumn],
) -> Option<TableColumns> {
    let columns = child.columns(settings, wanted)?.into_iter().cloned().collect();
    Some(TableColumns { table: Arc::clone(&child.table), columns })
}

/// Describes `key` in terms of the target. `copies` has the child tables of the keys that `entry`
/// can trigger.
fn link_of(
    settings: &Settings,
    entry: &Entry,
    key: &SourceForeignKey,
    copies: &[(&SourceForeignKey, Option<ChildTable>)],
) -> Option<ReplayedKey> {
    let (_, child) = copies.iter().find(|(other, _)| std::ptr::eq(*other, key))?;
    let child = child.as_ref().filter(|child| !child.is_shared)?;

    let parent = match changed_parent(entry, key) {
        Some(rows) => {
            let table = Arc::clone(&entry.binding.as_ref()?.table);
            TableColumns { table, columns: rows.columns.into_iter().cloned().collect() }
        }
        None => {
            let (_, parent) = copies.iter().find(|(other, _)| is_parent(other, key))?;
            columns_of(settings, parent.as_ref()?, &key.source.parent_columns)?
        }
    };

    let child = columns_of(settings, child, &key.source.columns)?;
    let has_all_columns = child.columns.len() == parent.columns.len();
    let on_delete = key.source.on_delete;
    let on_update = key.source.on_update;
    has_all_columns.then_some(ReplayedKey { child, parent, on_delete, on_update })
}

impl KeyFamily {
    /// Adds a link unless it is known, and returns its index in `links`.
    fn add_link(&mut self, link: ReplayedKey) -> usize {
        let known = self.links.iter().position(|other| *other == link);
        known.unwrap_or_else(|| {
            self.links.push(link);
            self.links.len() - 1
        })
    }

    /// Describes a parent change by the old values that each triggered foreign key references.
    fn effect(
        &mut self,
        settings: &Settings,
        entry: &Entry,
        change: &ParentChange,
        group: usize,
    ) -> ParentEffect {
        let old = |key: &usize| {
            let link = self.link_indexes[group][*key]?;
            let columns = &change.cascades.keys[*key].source.parent_columns;
            let binding = entry.binding.as_deref()?;
            Some((link, referenced_values(settings, binding, &change.old, columns)?))
        };
        let old_values: Vec<_> = change.acting.iter().filter_map(old).collect();

        self.has_gaps |= old_values.len() < change.acting.len();
        ParentEffect { group, is_update: change.new.is_some(), old_values }
    }

    /// Adds the foreign keys that a change of the table of `entry` can reach.
    async fn add_keys(
        &mut self,
        session: &mut WriteSession,
        tables: &mut TargetTables,
        entry: &Entry,
        change: &ParentChange,
    ) -> Result<()> {
        let mut copies = Vec::new();
        for key in &change.cascades.keys {
            // The search for a table without a mapping would register it before any action does.
            let mut copy = None;
            if tables.mappings.contains(&key.mapping_id) {
                copy = find_child(session, tables, key, true).await?;
            }

            match &copy {
                Some(child) => {
                    self.tables.insert(child.table.name.clone());
                    self.has_triggers |= child.table.reordering.coupling == Coupling::Triggers;
                }
                None => {
                    self.tables.insert(key.child.copy_name().table);
                }
            }
            copies.push((key, copy));
        }

        let mut indexes = Vec::new();
        for key in &change.cascades.keys {
            let link = link_of(&session.settings, entry, key, &copies);
            self.has_gaps |= link.is_none();
            indexes.push(link.map(|link| self.add_link(link)));
        }
        self.link_indexes.push(indexes);
        Ok(())
    }

    /// Reads the ancestors of the changed rows. Returns `None` if they cannot be determined.
    async fn read_footprints(
        &self,
        session: &mut WriteSession,
        changes: &[OrderedChange<'_>],
    ) -> Result<Option<Vec<Footprint>>> {
        if self.has_gaps {
            return Ok(None);
        }
        let Some(mut ancestry) = Ancestry::new(&self.links, changes) else { return Ok(None) };

        let engine = session.engine();
        for _ in 0..MAX_LEVELS {
            let lookups = ancestry.take_lookups();
            if lookups.is_empty() {
                return Ok(ancestry.footprints());
            }

            for lookup in &lookups {
                let TableColumns { table, columns } = &lookup.by;
                let referring = &self.links[lookup.link].child.columns;
                let wanted: Vec<_> = columns.iter().chain(referring).collect();
                let rows =
                    ChildRows { engine, table, columns: columns.iter().collect(), is_soft: false };

                for values in lookup.values.chunks(MAX_KEYS) {
                    let sql = rows.select(values, &wanted, MAX_FOUND_ROWS);
                    let found = session.target.query(&sql).await?;
                    let is_conclusive = found.len() < MAX_FOUND_ROWS
                        && found.into_iter().all(|row| ancestry.add_stored(lookup, row).is_some());
                    if !is_conclusive {
                        return Ok(None);
                    }
                }
            }
        }
        Ok(None)
    }
}

/// Writes consecutive row changes in stages, and marks their entries. If the target rejects a
/// stage, its entries and those of the later stages stay unmarked.
pub(crate) async fn write_stages(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    rows: &mut RowWriter,
    batch: &mut [Entry],
) -> Result<()> {
    if !rows.may_reduce(&session.settings)
        || batch.chunk_by(have_same_actions).count() < MIN_GROUPS
        || rows.has_waiting_rows()
    {
        return Ok(());
    }

    let planned = plan_stages(session, tables, batch).await?;
    for stage in planned {
        let entries: Vec<_> = stage.iter().map(|at| &batch[*at]).collect();
        match write_with_actions(session, tables, rows, &entries, ChangeOrder::Ahead).await {
            Err(error) if error.retry == Retry::Never => break,
            written => written?,
        }

        for at in stage {
            tables.spellings.observe(&batch[at..=at]);
            batch[at].is_written = true;
        }
    }
    Ok(())
}

/// Returns the stages as indexes into `batch`. Returns none if the source's order must be kept.
async fn plan_stages(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    batch: &[Entry],
) -> Result<Vec<Vec<usize>>> {
    let settings = Arc::clone(&session.settings);
    let mut family = KeyFamily::default();
    let mut groups = Vec::<&ParentChange>::new();
    let mut changes = Vec::new();
    let mut positions = Vec::new();

    for (at, entry) in batch.iter().enumerate() {
        let parent_change = entry.parent_change.as_deref();
        // A parent change without an action, or from a per-table topic, rules out any reordering.
        let (binding, action) = match entry.action() {
            Some(found) if parent_change.is_none_or(|change| change.is_trail) => found,
            None if parent_change.is_none() => continue,
            _ => return Ok(Vec::new()),
        };
        if entry.is_written || action.row().is_none() {
            continue;
        }

        let mut parent = None;
        if let Some(change) = parent_change {
            let known = groups.iter().position(|first| is_similar(first, change));
            let group = known.unwrap_or(groups.len());
            if known.is_none() {
                groups.push(change);
                family.tables.insert(binding.table.name.clone());
                family.add_keys(session, tables, entry, change).await?;
            }
            parent = Some(family.effect(&settings, entry, change, group));
        }
        changes.push(OrderedChange { binding, action, parent });
        positions.push(at);
    }

    if family.has_triggers || changes.iter().any(OrderedChange::has_unknown_effects) {
        return Ok(Vec::new());
    }

    let footprints = family.read_footprints(session, &changes).await?;
    let mut planned = stages(&changes, &family.tables, footprints.as_deref());
    // The stages index `changes`, which omits some entries of the batch.
    for index in planned.iter_mut().flatten() {
        *index = positions[*index];
    }
    Ok(planned)
}
