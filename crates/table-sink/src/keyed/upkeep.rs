//! The work that no record causes: noticing a lost state, hiding excluded columns, and requesting reads.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_cdc::schema::internal::is_excluded;
use highwater_connector::schema_topic;
use highwater_destination::Traffic;
use tokio::time::Instant;

use super::KeyedStore;
use super::writer::KeyedWriter;
use crate::Result;
use crate::reread::Rereads;
use crate::state::Defect;

const INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Upkeep {
    due: Instant,
    pub(super) rereads: Rereads,
}

impl Default for Upkeep {
    fn default() -> Self {
        Self { due: Instant::now() + INTERVAL, rereads: Rereads::default() }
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
    /// Runs between two source transactions. Returns true if the state needs a commit.
    pub(super) async fn run_upkeep(&mut self, traffic: Traffic) -> Result<bool> {
        if self.store.state().await? != Some(self.saved.to_json()) {
            let what = "the target has lost or changed the sink's state, so the task starts again";
            return Err(S::ERRORS.interrupted(what));
        }

        // Unread records can still have an excluded column.
        let has_dropped = traffic == Traffic::CaughtUp && self.drop_excluded_columns().await?;
        Ok(self.request_reads().await? || has_dropped)
    }

    /// Drops the columns that were excluded without a record for their table. Returns true if any was.
    async fn drop_excluded_columns(&mut self) -> Result<bool> {
        let mut all = self.context.table_descriptions(&schema_topic(&self.trail.topic)).await?;
        all.sort_by_key(|description| description.identity.revision);
        let newest: BTreeMap<_, _> = all.iter().map(|it| (&it.identity.id, it)).collect();

        let mut narrowed = Vec::new();
        for (name, table) in self.state.tables.iter().filter(|(_, it)| it.id.is_some()) {
            let Some(newest) = newest.get(&table.id) else { continue };
            if table.copy.columns.iter().any(|column| is_excluded(&newest.identity, column)) {
                let mut description = table.description();
                description.columns.retain(|column| !is_excluded(&newest.identity, column));
                narrowed.push((name.clone(), description));
            }
        }

        for (name, description) in &narrowed {
            self.follow(name, description).await?;
        }
        Ok(!narrowed.is_empty())
    }

    /// Requests the reads that repair copies. Returns true if a table turns out not to be captured.
    async fn request_reads(&mut self) -> Result<bool> {
        let departed = self.reporter.departed_tables();
        let mut wanted = BTreeMap::new();
        for table in self.saved.tables.values() {
            // A skipped change needs an operator, because a read would meet the same cause.
            if let Some(defect) = table.state.defect()
                && defect != Defect::SkippedChange
                && !table.is_uncaptured
                && !departed.contains(&table.source)
            {
                wanted.insert(table.source.clone(), defect);
            }
        }

        let next_offset = self.saved.checkpoint.next_offset.unwrap_or(0);
        let rereads = &mut self.upkeep.rereads;
        let uncaptured =
            rereads.request(&*self.context, &self.trail.topic, next_offset, &wanted).await?;
        for table in self.state.tables.values_mut() {
            table.is_uncaptured |= uncaptured.contains(&table.source);
        }
        // The table's next row must end that again.
        self.layouts.retain(|source, _| !uncaptured.contains(source));
        Ok(!uncaptured.is_empty())
    }
}
