//! The tables of each trail that are stale or no longer captured, which heartbeats report.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::baseline::Baselines;
use highwater_cdc::rules::Aliases;
use parking_lot::Mutex as SyncMutex;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::log::TopicPartition;
use super::schema_cache::SchemaCache;

/// The time for which a heartbeat waits for a new list, before it reports the previous one.
const WAIT: Duration = Duration::from_secs(1);

/// A query reads the source's whole state, so the next one waits this many times its duration.
const PAUSE_FACTOR: u32 = 20;
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// Tables by name, each with the other names by which rules select it.
#[derive(Default)]
pub(crate) struct Tables {
    pub(crate) stale: BTreeMap<String, Option<Aliases>>,
    /// The tables that a rule with one of their former names no longer selects.
    pub(crate) unfollowed: BTreeMap<String, Aliases>,
}

pub(crate) type StaleTables = Arc<Tables>;

#[derive(Clone, Default)]
struct Trail {
    /// The earliest time of the next query. It is locked during a query.
    due: Arc<Mutex<Option<Instant>>>,
    latest: Arc<SyncMutex<StaleTables>>,
}

/// The lists that all connections share, by topic.
#[derive(Default)]
pub(crate) struct StaleCache(SyncMutex<HashMap<String, Trail>>);

impl StaleCache {
    pub(crate) async fn get(
        &self,
        source: &TopicPartition,
        baselines: &Arc<dyn Baselines>,
        schemas: &Arc<SchemaCache>,
    ) -> StaleTables {
        let trail = self.0.lock().entry(source.topic.clone()).or_default().clone();
        if let Ok(mut due) = Arc::clone(&trail.due).try_lock_owned()
            && *due <= Some(Instant::now())
        {
            let query = query(source.clone(), Arc::clone(baselines), Arc::clone(schemas));
            let latest = Arc::clone(&trail.latest);
            // A slow query outlives the heartbeat, so that a later one has its result.
            tokio::spawn(async move {
                let began = Instant::now();
                if let Some(tables) = query.await {
                    *latest.lock() = tables;
                }
                *due = Some(Instant::now() + LONGEST_PAUSE.min(began.elapsed() * PAUSE_FACTOR));
            });
        }
        drop(timeout(WAIT, trail.due.lock()).await);
        trail.latest.lock().clone()
    }
}

async fn query(
    source: TopicPartition,
    baselines: Arc<dyn Baselines>,
    schemas: Arc<SchemaCache>,
) -> Option<StaleTables> {
    let names = baselines.stale_tables(&source.topic).await?;
    let mut tables = schemas.tables_of(&source).await.ok()?.unwrap_or_default();
    tables.retain(|table| !table.description.identity.is_displaced);
    tables.sort_by_key(|table| table.description.version);
    let mut newest: BTreeMap<_, _> =
        tables.into_iter().map(|it| (it.description.table.clone(), it.aliases)).collect();
    let stale = names.into_iter().map(|name| (name.clone(), newest.get(&name).cloned())).collect();
    newest.retain(|name, it| {
        it.description.as_ref().is_some_and(|table| !table.identity.is_dropped)
            && it.former_tables.iter().any(|old| old != name && !it.parents.contains(old))
    });
    Some(Arc::new(Tables { stale, unfollowed: newest }))
}
