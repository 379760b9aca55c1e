//! Detects topics that were deleted or replaced, and requests snapshots of their tables.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use highwater_destination::Traffic;
use tokio::time::Instant;

use super::publisher::Publisher;
use crate::error::{CODES, Result, cluster_error};
use crate::state::{TopicDefect, TopicState};

const INTERVAL: Duration = Duration::from_secs(10);

/// The time after which a snapshot request is repeated, even though the sink has not caught up.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(30);

pub(super) struct TopicUpkeep {
    due: Instant,
    /// The time of the last request for each table whose read has not begun.
    requested: HashMap<String, Instant>,
}

impl Default for TopicUpkeep {
    fn default() -> Self {
        Self { due: Instant::now() + INTERVAL / 2, requested: HashMap::new() }
    }
}

impl TopicUpkeep {
    /// Returns true once in each interval.
    pub(super) fn is_due(&mut self) -> bool {
        let is_due = Instant::now() >= self.due;
        if is_due {
            self.due = Instant::now() + INTERVAL;
        }
        is_due
    }

    pub(super) fn note_read(&mut self, table: &str) {
        self.requested.remove(table);
    }
}

impl Publisher {
    pub(super) async fn find_replaced_topics(&mut self) -> Result<()> {
        let state_topic = &self.transaction.state_topic;
        let names = Vec::from_iter(
            self.topics.states().keys().chain([&state_topic.name]).map(String::as_str),
        );
        let listed =
            self.topics.cluster.admin.describe_topics(&names).await.map_err(cluster_error)?;
        let present: HashMap<_, _> = listed.into_iter().map(|it| (it.name.clone(), it)).collect();
        let exists =
            |name: &str, id: &str| present.get(name).is_some_and(|it| it.id.to_string() == id);

        // The producer's sequence numbers are invalid in a recreated topic, so the task must restart.
        let written = self.topics.open.values().map(|open| &open.remote).chain([state_topic]);
        if let Some(lost) = written.into_iter().find(|it| !exists(&it.name, &it.id)) {
            return Err(CODES
                .interrupted(format!("topic {} was deleted, or is no longer visible", lost.name)));
        }
        self.topics.open.retain(|name, open| {
            present.get(&**name).is_some_and(|it| it.partitions == open.remote.partitions)
        });

        let adopted = self.topics.settings.adopted_topics.clone();
        let is_listed = |name: &str| adopted.iter().any(|it| it == name);
        let needs_read = |name: &str, state: &TopicState| match state.defect {
            Some(TopicDefect::Replaced) => false,
            Some(TopicDefect::NotAdopted) if is_listed(name) && !state.has_stale_adoption => true,
            _ => !exists(name, &state.topic_id),
        };
        self.topics.edit_where(needs_read, |state| state.note_defect(TopicDefect::Replaced));
        Ok(())
    }

    /// Lets `kafka.adopted.topics` cover a recreated topic again, once its old entry is gone.
    pub(super) fn forget_stale_adoptions(&mut self) {
        let adopted = self.topics.settings.adopted_topics.clone();
        self.topics.edit_where(
            |name, state| state.has_stale_adoption && !adopted.iter().any(|it| it == name),
            |state| state.has_stale_adoption = false,
        );
    }

    pub(super) async fn request_reads(&mut self, traffic: Traffic) -> Result<()> {
        let departed = self.reporter.departed_tables();
        let replaced =
            self.topics.states().values().filter(|it| it.defect == Some(TopicDefect::Replaced));
        let mut tables: BTreeSet<_> = replaced.map(|it| it.content.table.clone()).collect();
        tables.retain(|table| !departed.contains(table));
        if tables.is_empty() {
            return Ok(());
        }

        let Some(store) = self.context.removal_evidence().and_then(|it| it.rebuild_store()) else {
            return Ok(());
        };
        let Some(reads) = store.source_reads(&self.trail.topic).await? else { return Ok(()) };
        for table in tables.iter().filter(|table| !reads.busy.contains(*table)) {
            // No read will come for a table that the source no longer captures.
            if !reads.idle.contains(table) {
                self.topics.edit_where(
                    |_, it| it.content.table == *table && !it.content.is_dropped,
                    |it| it.content.is_dropped = true,
                );
                continue;
            }

            // Until the sink has caught up, an earlier request's rows may be waiting in the trail.
            let is_pending =
                self.upkeep.requested.get(table).is_some_and(|at| at.elapsed() < REQUEST_TIMEOUT);
            if traffic == Traffic::CaughtUp || !is_pending {
                self.context.request_repair(&self.trail.topic, table).await?;
                self.upkeep.requested.insert(table.clone(), Instant::now());
            }
        }
        Ok(())
    }
}
