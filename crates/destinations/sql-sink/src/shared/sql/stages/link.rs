//! The source's foreign keys in terms of target tables, and the actions whose order always matters.

use std::sync::Arc;

use highwater_connector::KeyAction;

use super::OrderedChange;
use crate::shared::sql::{Column, Table};

/// Some columns of a target table.
#[derive(Clone, Debug)]
pub(crate) struct TableColumns {
    pub(crate) table: Arc<Table>,
    pub(crate) columns: Vec<Column>,
}

impl PartialEq for TableColumns {
    fn eq(&self, other: &Self) -> bool {
        self.is_in(&other.table) && self.names().eq(other.names())
    }
}

impl TableColumns {
    /// Returns the table's first unique key.
    pub(super) fn key_of(table: &Arc<Table>) -> Option<Self> {
        let column = |name: &String| table.columns.iter().find(|it| it.name == *name).cloned();
        let columns = table.keys.first()?.iter().map(column).collect::<Option<_>>()?;
        Some(Self { table: Arc::clone(table), columns })
    }

    pub(super) fn is_in(&self, table: &Table) -> bool {
        self.table.name == table.name
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|column| column.name.as_str())
    }

    fn overlaps(&self, other: &Self) -> bool {
        self.is_in(&other.table) && self.names().any(|name| other.names().any(|it| it == name))
    }
}

/// A foreign key whose actions the sink replays.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ReplayedKey {
    pub(crate) child: TableColumns,
    pub(crate) parent: TableColumns,
    pub(crate) on_delete: KeyAction,
    pub(crate) on_update: KeyAction,
}

/// Returns true if an action can change the values by which another action, or one of `changes`,
/// finds its rows. The stored rows then do not show which changes depend on each other.
pub(super) fn changes_identities(links: &[ReplayedKey], changes: &[OrderedChange<'_>]) -> bool {
    let setting = setting_links(links, changes);
    let is_referenced =
        |link: &ReplayedKey| links.iter().any(|next| next.parent.overlaps(&link.child));

    for at in &setting {
        let link = &links[*at];
        // Two keys of one child table interfere if they share a column, or both set referenced columns.
        for (other_at, other) in links.iter().enumerate() {
            let is_sibling = other_at != *at && other.child.is_in(&link.child.table);
            let both_set_references =
                setting.contains(&other_at) && is_referenced(link) && is_referenced(other);
            if is_sibling && (other.child.overlaps(&link.child) || both_set_references) {
                return true;
            }
        }

        // If the action sets a key or a referenced column, no change may concern a table below it.
        let key = TableColumns::key_of(&link.child.table);
        let sets_identity = is_referenced(link) || key.is_some_and(|key| key.overlaps(&link.child));
        if !sets_identity {
            continue;
        }

        let below =
            reachable_links(links, vec![*at], |link, next| next.parent.is_in(&link.child.table));
        let is_below = |table: &Table| below.iter().any(|at| links[*at].child.is_in(table));
        if changes.iter().any(|change| is_below(&change.binding.table)) {
            return true;
        }
    }
    false
}

/// Returns the indexes of the links whose actions may set columns of child rows.
fn setting_links(links: &[ReplayedKey], changes: &[OrderedChange<'_>]) -> Vec<usize> {
    // Start with the links of updated parents and those with ON DELETE SET NULL. Then follow the update
    // actions that the set columns trigger.
    let parents = changes.iter().filter_map(|change| change.parent.as_ref());
    let updates = parents.filter(|parent| parent.is_update);
    let mut first: Vec<_> = updates.flat_map(|it| &it.old_values).map(|(at, _)| *at).collect();
    first.extend((0..links.len()).filter(|at| links[*at].on_delete == KeyAction::SetNull));
    first.sort_unstable();
    first.dedup();

    reachable_links(links, first, |link, next| {
        next.on_update != KeyAction::None && next.parent.overlaps(&link.child)
    })
}

/// Extends `found` with every link to which one of its links leads, directly or indirectly.
fn reachable_links(
    links: &[ReplayedKey],
    mut found: Vec<usize>,
    leads_to: impl Fn(&ReplayedKey, &ReplayedKey) -> bool,
) -> Vec<usize> {
    let mut visited = 0;
    while let Some(link) = found.get(visited).map(|at| &links[*at]) {
        for (at, next) in links.iter().enumerate() {
            if leads_to(link, next) && !found.contains(&at) {
                found.push(at);
            }
        }
        visited += 1;
    }
    found
}
