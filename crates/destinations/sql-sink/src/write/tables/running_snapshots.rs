//! Tracks which target tables have a running snapshot.
//!
//! When a snapshot begins, the keys of the table's rows are stored in `highwater_snapshot_keys`.
//! Each written row removes its key, so the keys that remain at the end are those of stale rows.

use std::collections::{BTreeSet, HashMap};

use crate::error::Result;
use crate::shared::settings::Settings;
use crate::shared::sql::{Binding, SNAPSHOT_KEYS, SnapshotKeys};
use crate::write::session::WriteSession;
use crate::write::{Entry, untolerated};

/// The maximum number of tables that one query asks about.
const TABLES_PER_QUERY: usize = 500;

/// A cache of whether each table has rows in `highwater_snapshot_keys`.
#[derive(Default)]
pub(crate) struct RunningSnapshots {
    /// The known answers, by [`SnapshotKeys::table_id`].
    is_running: HashMap<i64, bool>,
}

impl RunningSnapshots {
    pub(crate) fn clear(&mut self) {
        self.is_running.clear();
    }

    /// Returns the SQL fragments that track which rows a snapshot has delivered, or `None` if no
    /// snapshot of the table is running.
    pub(crate) async fn keys_if_running(
        &mut self,
        session: &mut WriteSession,
        binding: &Binding,
    ) -> Result<Option<SnapshotKeys>> {
        let Some(keys) = session.snapshot_keys(binding) else { return Ok(None) };

        let is_running = match self.is_running.get(&keys.table_id) {
            Some(known) => *known,
            None => {
                let found = session.finds_row(&keys.any()).await?;
                self.is_running.insert(keys.table_id, found);
                found
            }
        };
        Ok(is_running.then_some(keys))
    }

    /// Finds out which of the tables of `batch` have a running snapshot, in few round trips.
    pub(crate) async fn read_ahead(
        &mut self,
        session: &mut WriteSession,
        batch: &[Entry],
    ) -> Result<()> {
        let unknown = self.unknown_tables(&session.settings, batch);
        for ids in unknown.chunks(TABLES_PER_QUERY) {
            let query = |id: &i64| {
                format!("(SELECT table_id FROM {SNAPSHOT_KEYS} WHERE table_id = {id} LIMIT 1)")
            };
            let sql = ids.iter().map(query).collect::<Vec<_>>().join(" UNION ALL ");

            let running = session.target.query(&sql).await?.concat();
            self.is_running.extend(ids.iter().map(|id| (*id, running.contains(&id.to_string()))));
        }
        Ok(())
    }

    fn unknown_tables(&self, settings: &Settings, batch: &[Entry]) -> Vec<i64> {
        let mut seen = foldhash::HashSet::default();
        let mut unknown = BTreeSet::new();
        for binding in batch.iter().filter_map(|entry| entry.binding.as_deref()) {
            if seen.insert(binding.shape.id)
                && let Some(keys) =
                    SnapshotKeys::of(settings.engine(), &settings.connector, binding)
                && !self.is_running.contains_key(&keys.table_id)
            {
                unknown.insert(keys.table_id);
            }
        }
        Vec::from_iter(unknown)
    }

    /// Stores the keys of the rows within `scope`, for a snapshot that begins. Returns false if there
    /// are no such rows, so that the snapshot needs no tracking.
    pub(crate) async fn begin(
        &mut self,
        session: &mut WriteSession,
        keys: &SnapshotKeys,
        scope: Option<&str>,
    ) -> Result<bool> {
        let record = [keys.record(scope).into()];
        let has_rows = session.target.run_aside(&record).await.map_err(untolerated)? != [0];

        self.is_running.insert(keys.table_id, has_rows);
        Ok(has_rows)
    }

    /// Invalidates a table's running snapshot. At its end, the sink then keeps the rows that the
    /// snapshot did not deliver.
    pub(crate) async fn void(
        &mut self,
        session: &mut WriteSession,
        keys: &SnapshotKeys,
    ) -> Result<()> {
        self.is_running.insert(keys.table_id, false);
        session.target.execute(keys.discard()).await?;
        Ok(())
    }

    /// Invalidates the running snapshots of all tables.
    pub(crate) async fn void_all(&mut self, session: &mut WriteSession) -> Result<()> {
        self.clear();
        session.target.void_snapshots().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{binding, keyless_binding, settings, upsert};

    #[test]
    fn each_table_with_a_key_is_asked_about_once() {
        let settings = settings(&[]);
        let tables = [binding("a"), binding("a"), binding("b"), keyless_binding("log")];
        let batch = tables.map(|table| upsert(&table, ["1", "1"]));
        let mut snapshots = RunningSnapshots::default();

        let unknown = snapshots.unknown_tables(&settings, &batch);
        assert_eq!(unknown.len(), 2);

        snapshots.is_running.insert(unknown[0], false);
        assert_eq!(snapshots.unknown_tables(&settings, &batch), [unknown[1]]);
    }
}
