//! The work that no record causes: noticing a lost state or copy, retrying postponed writes, and
//! hiding excluded columns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_cdc::schema::is_excluded;
use highwater_connector::TableDescription;
use highwater_sink_task::Traffic;
use tokio::time::Instant;

use super::KeyedStore;
use super::leftovers::Leftovers;
use super::writer::KeyedWriter;
use crate::Result;

const INTERVAL: Duration = Duration::from_secs(5);

/// One task's timer for this work, and the progress that it keeps between runs.
pub(super) struct Upkeep {
    due: Instant,
    /// The source's names of the tables whose records wait in the trail.
    pub(super) held: BTreeSet<String>,
    pub(super) leftovers: Leftovers,
}

impl Default for Upkeep {
    fn default() -> Self {
        Self {
            due: Instant::now() + INTERVAL,
            held: BTreeSet::new(),
            leftovers: Leftovers::default(),
        }
    }
}

impl Upkeep {
    /// Returns true once in each interval.
    pub(super) fn is_due(&mut self) -> bool {
        let is_due = Instant::now() >= self.due;
        if is_due {
            self.due = Instant::now() + INTERVAL;
        }
        is_due
    }
}

impl<S: KeyedStore> KeyedWriter<S> {
    /// Runs between two source transactions. Its changes to the state are not committed yet.
    pub(super) async fn run_upkeep(&mut self, traffic: Traffic) -> Result<()> {
        // A difference means that the store has lost commits, or that another task has committed.
        if self.store.state().await? != Some(self.committed.to_json()) {
            let what = "the target has lost or changed the sink's state, so the task starts again";
            return Err(S::ERRORS.interrupted(what));
        }

        // An index that was deleted or recreated has another instance. `reopen` then records a
        // defect.
        let names: Vec<_> = self.state.tables.keys().cloned().collect();
        for name in &names {
            if !self.has_same_instance(name).await? {
                self.reopen(name).await?;
            }
        }

        // The newest descriptions apply only at the end of the trail. Unread records can have
        // earlier columns.
        if traffic == Traffic::CaughtUp {
            self.follow_newest_versions(&names).await?;
        }
        self.retry_postponed().await?;
        self.review_leftovers().await
    }

    /// Returns true if the state has changed since the last commit, or the store has work left for
    /// one.
    pub(super) fn needs_commit(&mut self) -> bool {
        let has_work = self.store.layer().is_some_and(|layer| layer.needs_commit());
        has_work || self.state.to_json() != self.committed.to_json()
    }

    /// Removes the tables and columns that have gone without a record.
    async fn follow_newest_versions(&mut self, names: &[String]) -> Result<()> {
        let mut all = self.all_descriptions().await?;
        all.sort_by_key(|description| description.identity.revision);
        let newest: BTreeMap<_, _> =
            all.iter().filter_map(|it| Some((it.identity.id.as_ref()?, it))).collect();

        for name in names {
            let id = self.state.tables.get(name).and_then(|table| table.id.as_ref());
            if let Some(description) = id.and_then(|id| newest.get(id)).copied() {
                self.follow_newest(name, description).await?;
            }
        }
        Ok(())
    }

    /// Applies the newest description of one copy's table: removes a dropped table, and the
    /// columns that are now excluded. That includes a table that waits.
    async fn follow_newest(&mut self, name: &str, newest: &TableDescription) -> Result<()> {
        let Some(table) = self.state.tables.get_mut(name) else { return Ok(()) };
        // A rebuilt or displaced table has a successor of the same name, which takes over the
        // documents.
        let identity = &newest.identity;
        let is_gone = identity.is_dropped && !identity.is_rebuilt && !identity.is_displaced;
        // The sink may have missed the drop's record. If a captured copy has another name, a rename
        // before the drop is still unread, so the copy stays for now.
        if is_gone && (table.source == newest.table || table.is_uncaptured) {
            return self.remove_where(|it| it.copy.name == name).await;
        }

        if let Some(rewrite) = table.remove_columns(|column| is_excluded(&newest.identity, column))
        {
            self.forget_layouts(name);
            self.rewrite(name, &rewrite).await?;
        }
        Ok(())
    }
}
