//! Lists the cascading foreign keys that a change to a table can trigger. Consumers need the list
//! because the server logs no row events for cascades.

use std::collections::BTreeSet;

use highwater_cdc::baseline::CASCADED_FACT;
use highwater_connector::{Cascade, CascadeColumn, Fact};

use super::Tracker;
use crate::name::TableName;
use crate::schema::Definition;
use crate::source::Context;

/// Returns the id and name of each column in `names`. Returns an empty list if any of them is
/// excluded, masked or unknown.
fn delivered_columns(table: &Definition, names: &[String]) -> Vec<CascadeColumn> {
    let column = |name: &String| {
        let column = table.visible().find(|own| own.name.to_lowercase() == name.to_lowercase())?;
        let id = column.id.clone().filter(|id| !table.restricted.contains(id))?;
        Some(CascadeColumn { id, name: column.name.clone() })
    };
    names.iter().map(column).collect::<Option<_>>().unwrap_or_default()
}

fn stored_definition<'a>(cx: &'a Context, name: &TableName) -> Option<&'a Definition> {
    cx.state.tables().get(name)?.definition()
}

/// Returns true if the table's snapshot should wait for the first snapshot of a parent table.
/// Consumers need the parent rows in order to reproduce cascading foreign key actions.
pub(crate) fn awaits_parent(cx: &Context, name: &TableName) -> bool {
    unread_parents(cx, name).next().is_some()
}

/// Returns the parents for whose first snapshots the table's snapshot should wait.
pub(crate) fn unread_parents<'a>(
    cx: &'a Context,
    name: &'a TableName,
) -> impl Iterator<Item = &'a TableName> {
    let definition = if cx.shared().is_per_table { None } else { stored_definition(cx, name) };
    let parents =
        definition.into_iter().flat_map(|table| &table.foreign_keys).map(|key| &key.parent);
    parents.filter(move |parent| {
        *parent != name && cx.jobs.job(parent).is_some_and(|job| job.is_first)
    })
}

/// Forgets the foreign key actions on a table, because a snapshot replaces its rows.
pub(crate) fn forget_cascades(cx: &mut Context, name: &TableName) {
    let id = stored_definition(cx, name).and_then(|table| table.id.clone());
    if let Some(id) = id.filter(|id| cx.state.header().own.cascaded.contains(id)) {
        cx.state.header_mut().own.cascaded.remove(&id);
    }
}

impl Tracker {
    /// Returns the tables whose foreign key actions every consumer repeats. A copy does so if the
    /// trail has the parent's changes, and has its own warning if it cannot.
    pub(crate) fn repeated_cascades(&self, cx: &Context) -> BTreeSet<&TableName> {
        if !cx.shared().follows_ids || cx.settings.needs_events {
            return BTreeSet::new();
        }

        let orphans = self.orphans(cx);
        self.cascading.iter().filter(|name| !orphans.contains(name)).collect()
    }

    /// Returns the tables that the foreign key actions of an uncaptured table can reach.
    fn orphans(&self, cx: &Context) -> BTreeSet<&TableName> {
        let mut tables = BTreeSet::new();
        loop {
            // Repeat until no table is added.
            let count_before = tables.len();
            for name in &self.cascading {
                let mut keys =
                    stored_definition(cx, name).into_iter().flat_map(|table| &table.foreign_keys);
                if keys.any(|key| {
                    stored_definition(cx, &key.parent).is_none() || tables.contains(&key.parent)
                }) {
                    tables.insert(name);
                }
            }
            if tables.len() == count_before {
                return tables;
            }
        }
    }

    /// Lists the tables that a foreign key action may have changed since their last snapshot.
    pub(crate) fn cascade_fact(&self, cx: &Context) -> Option<Fact> {
        // The changes of an uncaptured table are not read, so its descendants are always listed.
        let mut tables = self.orphans(cx);

        let ids = &cx.state.header().own.cascaded;
        if !ids.is_empty() {
            tables.extend(cx.state.tables().iter().filter_map(|(name, known)| {
                ids.contains(known.definition()?.id.as_ref()?).then_some(name)
            }));
        }
        let names: serde_json::Value = tables.iter().map(ToString::to_string).collect();
        (!tables.is_empty()).then(|| (CASCADED_FACT, names.to_string()))
    }

    /// Returns the cascading foreign keys that a change to the table `name` can trigger in captured
    /// tables, including chains of cascades.
    pub(super) fn cascades(&self, cx: &Context, name: &TableName) -> Vec<Cascade> {
        let mut cascades = Vec::new();
        // A breadth-first search, in which `parents` is both the queue and the visited set.
        let mut parents = vec![name];
        let mut next = 0;
        while let Some(parent_name) = parents.get(next).copied() {
            next += 1;
            let Some(parent) = stored_definition(cx, parent_name) else { continue };
            for child_name in &self.cascading {
                let Some(child) = stored_definition(cx, child_name) else { continue };
                for key in child.foreign_keys.iter().filter(|key| key.parent == *parent_name) {
                    let parent_columns = delivered_columns(parent, &key.parent_columns);
                    let mut columns = delivered_columns(child, &key.columns);
                    if columns.len() != parent_columns.len() {
                        columns.clear();
                    }

                    cascades.push(Cascade {
                        parent_id: parent.id.clone().unwrap_or_default(),
                        table: child_name.to_string(),
                        table_id: child.id.clone().unwrap_or_default(),
                        columns,
                        parent_columns,
                        on_delete: key.on_delete,
                        on_update: key.on_update,
                    });
                    if !parents.contains(&child_name) {
                        parents.push(child_name);
                    }
                }
            }
        }
        cascades
    }
}
