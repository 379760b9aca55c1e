//! The tables of each trail that are stale or no longer captured, which heartbeats report.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_cdc::baseline::Baselines;
use highwater_cdc::rules::{Aliases, LateColumns};
use parking_lot::Mutex;

use super::log::TopicPartition;
use super::refreshed::Refreshed;
use super::schema_cache::SchemaCache;

/// Tables by name, each with the other names by which rules select it.
#[derive(Default)]
pub(crate) struct StaleTableLists {
    pub(crate) stale: BTreeMap<String, Option<Aliases>>,
    /// The tables that a rule with one of their former names no longer selects.
    pub(crate) unfollowed: BTreeMap<String, Aliases>,
    pub(crate) late_columns: LateColumns,
}

pub(crate) type StaleTables = Arc<StaleTableLists>;

/// The lists that all connections share, by topic.
#[derive(Default)]
pub(crate) struct StaleCache(Mutex<HashMap<String, Refreshed<StaleTables>>>);

impl StaleCache {
    pub(crate) async fn get(
        &self,
        source: &TopicPartition,
        baselines: &Arc<dyn Baselines>,
        schemas: &Arc<SchemaCache>,
    ) -> StaleTables {
        let trail = self.0.lock().entry(source.topic.clone()).or_default().clone();
        let query = query(source.clone(), Arc::clone(baselines), Arc::clone(schemas));
        trail.get(query).await.unwrap_or_default()
    }
}

async fn query(
    source: TopicPartition,
    baselines: Arc<dyn Baselines>,
    schemas: Arc<SchemaCache>,
) -> Option<StaleTables> {
    let names = baselines.stale_tables(&source.topic).await?;
    let mut tables = schemas.tables_of(&source).await.ok()?.unwrap_or_default();
    let late_columns = LateColumns::of(&tables);

    // Sort by version, so that the map keeps the newest version of each table.
    tables.retain(|table| !table.description.identity.is_displaced);
    tables.sort_by_key(|table| table.description.version);
    let mut newest: BTreeMap<_, _> =
        tables.into_iter().map(|it| (it.description.table.clone(), it.aliases)).collect();
    let stale = names.into_iter().map(|name| (name.clone(), newest.get(&name).cloned())).collect();

    // Keep the tables that still exist and have a former name that is not the name of a parent.
    newest.retain(|name, it| {
        it.description.as_ref().is_some_and(|table| !table.identity.is_dropped)
            && it.former_tables.iter().any(|old| old != name && !it.parents.contains(old))
    });
    Some(Arc::new(StaleTableLists { stale, unfollowed: newest, late_columns }))
}
