//! Applies the records that have no row: truncates, snapshot marks, gaps and schema changes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_cdc::ReadReason;
use highwater_cdc::batch::TableEvent;
use highwater_connector::LogRecord;
use highwater_kafka_client::OutgoingRecord;
use highwater_sink_task::copy::{CopyEvent, Defect};
use highwater_sink_task::{Removal, ReplacingRead, Round, review};
use tokio::time::timeout;

use super::publisher::Publisher;
use super::sweep::{RunningSweep, SweepScope, SweptAuthors, TopicSweep};
use super::topics::OpenTopic;
use crate::author::{AuthorLookup, SINK_HEADER};
use crate::encode::TopicLayout;
use crate::error::Result;
use crate::state::TopicState;
use crate::trail_change::TrailChange;

/// The time between two checks of the open transaction's age during a search.
const SEARCH_TICK: Duration = Duration::from_millis(200);

impl Publisher {
    pub(super) async fn apply_mark(
        &mut self,
        event: &TrailChange<'_>,
        layout: Option<Arc<TopicLayout>>,
        round: &mut Round,
    ) -> Result<()> {
        let kind = event.event();
        // The table's topic may exist even if the record has no description.
        if let TableEvent::Gap(gap) = kind {
            self.topics.note(event.table_name(), &CopyEvent::Gap(gap));
        }

        // The source empties a renamed table's former name, but a rule can keep the topic the same.
        let Some(layout) = layout.filter(|it| !self.topics.is_former_name(it)) else {
            return Ok(());
        };
        let content = &layout.content;
        let has_key = !content.key.is_empty();

        // A new table may get its key from the next statement, and the key decides the cleanup policy.
        let is_needed = !content.is_dropped && (has_key || kind != TableEvent::SchemaChange);
        if !is_needed && !self.topics.states().contains_key(&*layout.topic) {
            return Ok(());
        }

        let topic = self.open(&layout).await?;
        match kind {
            TableEvent::SnapshotBegin => self.begin_snapshot(&topic, event.record, round).await,
            TableEvent::SnapshotEnd => self.end_snapshot(&topic, event.record, round).await,
            TableEvent::Truncate if has_key && !self.topics.settings.is_log() => {
                self.truncate(&topic, round).await
            }
            TableEvent::Truncate => self.send_change(event, &layout).await,
            // The topic may have been created just now.
            TableEvent::Gap(gap) => {
                self.topics.note(Some(&content.table), &CopyEvent::Gap(gap));
                Ok(())
            }
            TableEvent::Row | TableEvent::SchemaChange => Ok(()),
        }
    }

    /// Prepares a search for keys to remove, or returns `None` if the sink may not remove any. Commits
    /// first if necessary, because the search reads only committed records.
    async fn prepare_sweep(
        &mut self,
        topic: &OpenTopic,
        scope: SweepScope,
        round: &mut Round,
    ) -> Result<Option<TopicSweep>> {
        if self.topics.settings.is_log() {
            return Ok(None);
        }
        let stored = self.topics.states().get(&topic.remote.name);
        let Some(owned_until) = stored.and_then(|state| state.owned_until.clone()) else {
            return Ok(None);
        };
        if self.uncommitted.contains(&topic.layout.topic) {
            round.commit(self).await?;
        }

        let cluster = self.topics.cluster.clone();
        Ok(Some(TopicSweep {
            cluster: cluster.clone(),
            topic: Arc::clone(&topic.layout.topic),
            extents: cluster.extents(&topic.remote).await?,
            authors: AuthorLookup::new(cluster, &self.topics.settings, &self.trail.topic),
            owned_until,
            scope,
        }))
    }

    async fn begin_snapshot(
        &mut self,
        topic: &OpenTopic,
        mark: &LogRecord,
        round: &mut Round,
    ) -> Result<()> {
        let sweep = self.prepare_sweep(topic, SweepScope::Truncate, round).await?;
        let is_log = self.topics.settings.is_log();
        self.topics.edit(&topic.layout.topic, |state| {
            if is_log {
                state.begin_read_of_log(ReadReason::of_mark(&mark.headers), mark.timestamp);
            } else {
                state.log = None;
            }
            state.apply(CopyEvent::SnapshotBegan);
            if sweep.is_none() && topic.remote.is_compacted {
                state.apply(CopyEvent::Damaged(Defect::NotAdopted));
            }
            state.snapshot_from = sweep.map(|sweep| sweep.ends());
        });
        Ok(())
    }

    async fn end_snapshot(
        &mut self,
        topic: &OpenTopic,
        mark: &LogRecord,
        round: &mut Round,
    ) -> Result<()> {
        let name = &*topic.layout.topic;
        let reading = self.topics.states().get(name).filter(|state| state.copy.is_reading());
        let Some(TopicState { snapshot_from, copy, .. }) = reading.cloned() else { return Ok(()) };

        let mut kept = None;
        let mut other_state_topic = None;
        if let Some(from) = snapshot_from
            && from.iter().any(|offset| *offset > 0)
            && !topic.layout.content.key.is_empty()
            && let Some(sweep) = self.prepare_sweep(topic, SweepScope::Before(from), round).await?
        {
            let mut search = sweep.start();
            let mut removal = self.count(&sweep, &mut search, round).await?;
            // Another sink's record only matters while it is the latest one for its key.
            if let Some(other) = search.other_state_topic() {
                let mut all = sweep.start_for(SweptAuthors::OtherSinks);
                if self.count_keys(&mut all, round).await? > removal.rows {
                    other_state_topic = Some(other);
                }
            }

            removal.has_known_extra_rows |= copy.kept_rows().is_some();
            kept = review(&*self.context, &ReplacingRead::of_mark(mark), &removal).await?;
            if kept.is_none() && removal.rows > 0 {
                self.write_tombstones(&sweep, round).await?;
                self.swept_rows += removal.rows;
            }
        }

        self.topics.edit(name, |state| {
            state.apply(CopyEvent::SnapshotEnded(kept));
            state.other_state_topic = other_state_topic;
        });
        Ok(())
    }

    async fn truncate(&mut self, topic: &OpenTopic, round: &mut Round) -> Result<()> {
        let Some(sweep) = self.prepare_sweep(topic, SweepScope::Truncate, round).await? else {
            self.topics.note_defect(Some(&topic.layout.content.table), Defect::NotAdopted);
            return Ok(());
        };
        self.write_tombstones(&sweep, round).await
    }

    /// Counts the keys that `sweep` would remove, for the removal guard.
    async fn count(
        &mut self,
        sweep: &TopicSweep,
        search: &mut RunningSweep,
        round: &mut Round,
    ) -> Result<Removal> {
        let rows = self.count_keys(search, round).await?;
        let mut removal =
            Removal { rows, table_rows: rows + search.current_rows(), ..Removal::default() };

        if rows > 0 && search.has_foreign_records() {
            let own = self.count_keys(&mut sweep.start_for(SweptAuthors::Own), round).await?;
            removal.has_known_extra_rows = own < rows;
        }
        Ok(removal)
    }

    async fn count_keys(&mut self, search: &mut RunningSweep, round: &mut Round) -> Result<u64> {
        let mut count = 0;
        while let Some(keys) = self.next_keys(search, round).await? {
            count += keys.len() as u64;
        }
        Ok(count)
    }

    /// Writes the tombstones. After a crash in between, the next search finds only the remaining keys.
    async fn write_tombstones(&mut self, sweep: &TopicSweep, round: &mut Round) -> Result<()> {
        let sink = Bytes::from(sweep.authors.signature.clone());
        let mut search = sweep.start();
        while let Some(keys) = self.next_keys(&mut search, round).await? {
            self.uncommitted.insert(Arc::clone(&sweep.topic));
            for (partition, key) in keys {
                let tombstone = OutgoingRecord {
                    topic: Arc::clone(&sweep.topic),
                    partition: Some(partition),
                    key: Some(key),
                    value: None,
                    headers: vec![(SINK_HEADER.into(), sink.clone())],
                };
                self.transaction.send(tombstone).await?;
            }
        }
        Ok(())
    }

    async fn next_keys(
        &mut self,
        search: &mut RunningSweep,
        round: &mut Round,
    ) -> Result<Option<Vec<(i32, Bytes)>>> {
        loop {
            self.reporter.step()?;
            if self.transaction.must_split() {
                round.commit(self).await?;
            }
            if let Ok(keys) = timeout(SEARCH_TICK, search.next()).await {
                return keys;
            }
        }
    }
}
