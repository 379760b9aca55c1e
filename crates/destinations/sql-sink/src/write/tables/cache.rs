//! Caches the definitions of target tables, and the bindings of record layouts to them.

use std::collections::HashMap;
use std::sync::Arc;

use crate::error::Result;
use crate::shared::record::{Action, Change, Shape, TableName};
use crate::shared::sql::{Binding, Table};
use crate::shared::target::Target;

/// The maximum number of cached bindings. Records without a schema can have any number of shapes.
const MAX_BINDINGS: usize = 20_000;

/// The target tables that one writer has found or created.
#[derive(Default)]
pub(crate) struct TableCache {
    definitions: HashMap<TableName, Arc<Table>>,
    /// The target columns for the columns of a record, by `Shape::id`.
    bindings: HashMap<u64, Arc<Binding>>,
    /// Whether a transaction has committed since a definition was cached. Another session may then
    /// have altered the table.
    pub(crate) may_be_outdated: bool,
}

impl TableCache {
    pub(crate) fn has(&self, name: &TableName) -> bool {
        self.definitions.contains_key(name)
    }

    pub(crate) fn table(&self, name: &TableName) -> Option<Arc<Table>> {
        self.definitions.get(name).cloned()
    }

    /// Returns the definition of a target table, which is read unless it is cached. Returns `None`
    /// if the table does not exist.
    pub(crate) async fn describe(
        &mut self,
        target: &mut Target,
        name: &TableName,
    ) -> Result<Option<Arc<Table>>> {
        if !self.has(name)
            && let Some(table) = target.describe(name).await?
        {
            self.add_table(name, Arc::new(table));
        }
        Ok(self.table(name))
    }

    /// Returns the cached binding of a change, if it may be used.
    pub(crate) fn binding(&self, change: &Change) -> Option<&Arc<Binding>> {
        // A snapshot must find out first whether somebody has replaced the table that it refills.
        if matches!(change.action, Action::SnapshotBegin) {
            return None;
        }
        self.bindings.get(&change.shape.id)
    }

    pub(crate) fn add_table(&mut self, name: &TableName, table: Arc<Table>) {
        self.definitions.insert(name.clone(), table);
    }

    pub(crate) fn add_binding(&mut self, shape: &Shape, binding: Arc<Binding>) {
        if self.bindings.len() >= MAX_BINDINGS {
            self.bindings.clear();
        }
        self.bindings.insert(shape.id, binding);
    }

    pub(crate) fn forget_table(&mut self, name: &TableName) {
        self.definitions.remove(name);
        self.bindings.retain(|_, binding| binding.table.name != *name);
    }

    pub(super) fn clear(&mut self) {
        self.definitions = HashMap::new();
        self.bindings = HashMap::new();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, table_name};

    fn is_cached(cache: &TableCache, binding: &Binding, action: Action) -> bool {
        let change = Change { shape: Arc::clone(&binding.shape), action, is_partial: false };
        cache.binding(&change).is_some()
    }

    #[test]
    fn a_new_snapshot_looks_up_its_table_again() {
        let orders = binding("orders");
        let mut cache = TableCache::default();
        cache.add_binding(&orders.shape, Arc::clone(&orders));

        assert!(is_cached(&cache, &orders, Action::SnapshotEnd));
        assert!(!is_cached(&cache, &orders, Action::SnapshotBegin));
    }

    #[test]
    fn a_forgotten_table_loses_the_bindings_of_all_its_shapes() {
        let all = ["orders", "orders", "users"].map(binding);
        let mut cache = TableCache::default();
        for binding in &all {
            cache.add_binding(&binding.shape, Arc::clone(binding));
        }

        cache.forget_table(&table_name("orders"));

        let cached = all.map(|binding| is_cached(&cache, &binding, Action::Truncate));
        assert_eq!(cached, [false, false, true]);
    }
}
