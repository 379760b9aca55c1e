//! The task's side of the destination.
//!
//! This file claims the checkpoint. `publisher` applies the trail through `transaction`, and `topics`
//! keeps the state of each topic. `marks` handles the records without a row, for which `sweep` finds
//! vanished keys. `stops` decides which errors stop only one table. `upkeep` finds replaced topics, and
//! `status` reports the defects. `events` replaces `marks` in `mode: events`. `outbox` publishes an
//! outbox's payloads, and `side_topics` heartbeats and transaction records.

mod events;
mod marks;
mod message_keys;
mod outbox;
mod publisher;
mod side_topics;
mod status;
mod stops;
mod sweep;
#[cfg(test)]
mod tests;
mod topics;
mod transaction;
mod upkeep;

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::{Problem, SinkContext, TopicPartition};
use highwater_sink_task::copy::{CopyEvent, Defect};
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{Claim, CommitPolicy, CopySink, ErrorCodes, Reporter, TrailReader};

use self::events::EventState;
use self::publisher::Publisher;
use self::side_topics::SideTopics;
use self::topics::TopicSet;
use self::transaction::TargetTransaction;
use crate::cluster::{RemoteTopic, TargetCluster};
use crate::error::{CODES, Result, for_task, invalid_setting};
use crate::occupancy::reject_highwaters;
use crate::settings::KafkaSinkSettings;
use crate::settings::keys::{MODE, STATE_TOPIC};
use crate::state::{SinkState, StateOwner};
use crate::upgrade::EarlierPositions;

pub(crate) struct KafkaStore {
    settings: Arc<KafkaSinkSettings>,
}

impl KafkaStore {
    pub(crate) fn new(settings: KafkaSinkSettings) -> Self {
        Self { settings: Arc::new(settings) }
    }

    /// Fences the previous task, and returns the state that it has committed.
    async fn take_over(
        &self,
        cluster: &TargetCluster,
        topic: RemoteTopic,
    ) -> Result<(SinkState, TargetTransaction)> {
        let owner = StateOwner::of(&self.settings).await?;

        // The first read keeps this task from fencing another sink.
        let state = SinkState::read(cluster, &topic, &owner).await?;
        if state.checkpoint.is_none() {
            reject_highwaters(cluster, &topic.name, STATE_TOPIC).await?;
        }
        if state.checkpoint.as_ref().is_some_and(|it| it.is_events != self.settings.is_events) {
            let message = format!(
                "cannot change, because the topics were written in the other mode; to start over, set another {STATE_TOPIC}"
            );
            return Err(invalid_setting(Problem::new(MODE, message)));
        }
        let writer = TargetCluster::open_writer(&self.settings, &topic.name).await?;
        let state = state.catch_up(cluster, &topic, &owner).await?;
        Ok((state, TargetTransaction::new(writer, topic, owner, &self.settings)))
    }

    /// Applies an operator's change of the offset. The sink keeps the ownership of its topics.
    pub(crate) async fn move_checkpoint(&self, trail: &str, offset: Option<i64>) -> Result<()> {
        let cluster = TargetCluster::new(&self.settings);
        let topic = cluster.ensure_state(&self.settings.state_topic(trail)).await?;
        let (state, mut transaction) = self.take_over(&cluster, topic).await?;

        let skips_records = offset > state.applied().next_offset;
        let mut notes = state.notes();
        let stored_offset = state.applied().next_offset;
        // A move back asks for the records again.
        if offset < stored_offset {
            notes.tables = EarlierPositions::default();
        }
        if self.settings.is_events && stored_offset.is_some() && (skips_records || offset.is_none())
        {
            notes.missed.note_move("the destination's offset was moved or reset");
        }

        notes.transaction = None;
        let mut applied = state.applied().moved_to(offset);
        // The removal of a destination deletes its offset. The id then shows which source the topics belong to.
        if offset.is_none() {
            applied.topic_id = state.applied().topic_id;
        }
        let mut topics = TopicSet::new(&self.settings, cluster, state.topics);
        topics.note(None, &CopyEvent::PositionChanged);
        if skips_records {
            topics.note_defect(None, Defect::SkippedChange);
        }
        let changes = topics.take_changes(&transaction.state_topic.name);
        transaction.commit(changes, &applied, notes).await
    }
}

#[async_trait]
impl CopySink for KafkaStore {
    type Reader = TrailReader;
    type Store = Publisher;

    const ERRORS: ErrorCodes = CODES;

    fn policy(&self) -> CommitPolicy {
        CommitPolicy::EachBatch { records: 32_000 }
    }

    fn batch_bytes(&self) -> usize {
        transaction::batch_bytes(self.settings.transaction_timeout)
    }

    fn selection(&self) -> Selection {
        self.settings.selection.clone().showing_deleted_keys()
    }

    async fn connect(&mut self, context: &Arc<dyn SinkContext>) -> Result<TrailReader> {
        TargetCluster::new(&self.settings).log_in().await.map(|()| TrailReader::new(context))
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<Publisher>> {
        let [trail] = partitions else {
            return Err(invalid_setting(Problem::new("topics", "must be one trail")));
        };
        let cluster = TargetCluster::new(&self.settings);
        let topic = cluster.ensure_state(&self.settings.state_topic(&trail.topic)).await?;
        let (state, transaction) = self.take_over(&cluster, topic).await.map_err(for_task)?;

        let mut applied = state.applied();
        let mut notes = state.notes();
        let copies = state.topics.values().filter_map(|it| it.content.table_id.clone()).collect();
        let mut topics = TopicSet::new(&self.settings, cluster, state.topics);
        if applied.identify_topic(&**context, trail).await? {
            topics.note(None, &CopyEvent::PositionChanged);
            notes.tables = EarlierPositions::default();
            if self.settings.is_events {
                notes.missed.note_move("the trail was recreated");
            }
        }
        topics.unread = notes.unread;

        let mut omissions = state.omissions;
        if !notes.tables.is_empty() {
            let outbox = outbox::table_names(&**context, &trail.topic, &self.settings).await?;
            // Without transactions, a later note may have been stored before the checkpoint.
            for (id, note) in notes.tables.into_notes(&mut applied, outbox) {
                omissions.entry(id).or_insert(note);
            }
        }

        let events =
            self.settings.is_events.then(|| EventState::new(notes.missed, state.first_rows));
        let side = SideTopics::new(&self.settings, &trail.topic, notes.transaction)?;
        let publisher =
            Publisher::new(context, reporter, trail.clone(), topics, transaction, events, side);
        let mut claim = Claim::new(publisher, [(trail.clone(), applied)].into());
        claim.omissions = omissions.into_values().collect();
        claim.copies = copies;
        Ok(claim)
    }
}
