//! Caches the approximate sizes of a source's tables, from its database's statistics.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::qualified_name;
use highwater_pipeline_traits::endpoint::source_address;
use highwater_pipeline_traits::kind::{Kinds, setting};
use highwater_verify::{Database, Engine};
use highwater_worker::Worker;
use parking_lot::Mutex;

const MAX_AGE: Duration = Duration::from_mins(5);
const QUERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The time for which a request waits for the statistics. If they take longer, a later request gets them.
const MAX_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct TableSizes(Mutex<CachedSizes>);

#[derive(Default)]
struct CachedSizes {
    /// The revision of the source's configuration.
    revision: u64,
    asked_at: Option<Instant>,
    /// Whether the last login has not succeeded. It is not repeated with the same configuration,
    /// because that could lock the source's account (rule R8).
    lacks_login: bool,
    rows: HashMap<String, u64>,
}

impl CachedSizes {
    /// Returns true if the caller should read the statistics now.
    fn try_begin_refresh(&mut self, revision: u64, now: Instant) -> bool {
        if revision != self.revision {
            *self = Self { revision, ..Self::default() };
        }
        if self.lacks_login || self.asked_at.is_some_and(|time| now - time < MAX_AGE) {
            return false;
        }

        self.asked_at = Some(now);
        // The login counts as failed until the query reports otherwise.
        self.lacks_login = true;
        true
    }
}

impl TableSizes {
    pub(super) fn of(&self, table: &str) -> Option<u64> {
        self.0.lock().rows.get(table).copied()
    }

    /// Reads the statistics if they are due. After a failure, the sizes are unknown.
    pub(super) async fn refresh(self: &Arc<Self>, worker: &Worker, kinds: &Kinds, source: &str) {
        let revision = worker.revision(source);
        if !self.0.lock().try_begin_refresh(revision, Instant::now()) {
            return;
        }

        let sizes = Arc::clone(self);
        let reading = read_sizes(worker.clone(), kinds.clone(), source.to_owned());
        let task = tokio::spawn(async move {
            let rows = reading.await;
            let mut cached = sizes.0.lock();
            if cached.revision == revision {
                cached.lacks_login = rows.is_none();
                cached.rows = rows.unwrap_or_default();
            }
        });
        drop(tokio::time::timeout(MAX_WAIT, task).await);
    }
}

/// Reads each table's estimated number of rows. Returns `None` if no session could be opened.
async fn read_sizes(worker: Worker, kinds: Kinds, source: String) -> Option<HashMap<String, u64>> {
    let settings = worker.current_settings(&source).await.ok()?;
    let engine = kinds.engine_of_class(settings.class)?;
    let name = match engine {
        Engine::Postgres => setting(&settings.resolved, "database.dbname"),
        Engine::MySql => "information_schema",
    };
    let address = source_address(engine, &settings.resolved, name).ok()?;

    let mut database = Box::pin(Database::connect(&address, "source", QUERY_TIMEOUT)).await.ok()?;
    let sizes = database.row_estimates().await.unwrap_or_default().into_iter();
    Some(sizes.map(|(name, rows)| (qualified_name(&name.schema, &name.table), rows)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_login_is_repeated_only_with_another_configuration() {
        let now = Instant::now();
        let mut cached = CachedSizes::default();
        assert!(cached.try_begin_refresh(1, now));
        assert!(!cached.try_begin_refresh(1, now + 9 * MAX_AGE));
        assert!(cached.try_begin_refresh(2, now));

        cached.lacks_login = false;
        assert!(!cached.try_begin_refresh(2, now + MAX_AGE / 2));
        assert!(cached.try_begin_refresh(2, now + MAX_AGE));
    }
}
