//! Puts table descriptions into the order in which a [`Lineage`] needs them.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::TableDescription;

use super::Lineage;

impl Lineage {
    /// Builds the lineage of a schema topic's descriptions, which may be in any order.
    pub fn of(tables: &[TableDescription]) -> Self {
        let mut lineage = Self::default();
        for table in sort_by_history(tables.iter().cloned().map(Arc::new).collect()) {
            lineage.add(table);
        }
        lineage
    }
}

/// Sorts descriptions so that each follows the earlier ones of its id and of its name. Log positions
/// alone would not do, because they can go back after an offset reset.
pub fn sort_by_history(mut tables: Vec<Arc<TableDescription>>) -> Vec<Arc<TableDescription>> {
    tables.sort_by_cached_key(|it| (it.from_position.clone(), it.from_index, it.key()));

    // Link each description to the previous version of its name and the previous revision of its id.
    // A chain's items are (name or id, version or revision, index in `tables`).
    let mut predecessors = vec![Vec::<usize>::new(); tables.len()];
    let mut by_name = BTreeSet::new();
    let mut by_id = BTreeSet::new();
    for (at, table) in tables.iter().enumerate() {
        by_name.insert((&table.table, table.version, at));
        by_id.extend(table.identity.id.as_ref().map(|id| (id, table.identity.revision, at)));
    }

    for chain in [by_name, by_id] {
        for (before, after) in chain.iter().zip(chain.iter().skip(1)) {
            predecessors[after.2].extend((before.0 == after.0).then_some(before.2));
        }
    }

    // Sort topologically with a depth-first search: a description is emitted after its predecessors.
    let mut sorted = Vec::new();
    let mut is_seen = vec![false; tables.len()];
    for first in 0..tables.len() {
        let mut path = Vec::from_iter((!is_seen[first]).then_some(first));
        while let Some(&at) = path.last() {
            is_seen[at] = true;
            match predecessors[at].iter().find(|before| !is_seen[**before]) {
                Some(before) => path.push(*before),
                None => sorted.extend(path.pop().map(|at| Arc::clone(&tables[at]))),
            }
        }
    }
    sorted
}
