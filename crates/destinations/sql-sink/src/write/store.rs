//! Connects to the target, and claims the checkpoints of the assigned partitions.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_cdc::apply::Applied;
use highwater_connector::{ConnectorError, SinkContext, TopicPartition};
use highwater_sink_task::selection::Selection;
use highwater_sink_task::{Claim, CommitPolicy, CopySink, ErrorCodes, Reporter, rebuilds_of};
use tokio::sync::watch;

use super::apply::Applier;
use super::reader::SqlReader;
use super::session::WriteSession;
use super::status::WriterStatus;
use super::writer::Writer;
use crate::definitions::FollowedTrail;
use crate::error::ERRORS;
use crate::shared::settings::{Secrets, Settings};
use crate::shared::target::{Checkpoints, Target};

/// The result of [`Applied::identify_topic`], kept so that a recreated topic is logged once.
struct IdentifiedTopic {
    stored: Applied,
    applied: Applied,
    is_recreated: bool,
}

impl IdentifiedTopic {
    async fn new(
        stored: Applied,
        context: &dyn SinkContext,
        partition: &TopicPartition,
    ) -> Result<Self, ConnectorError> {
        let mut applied = stored.clone();
        let is_recreated = applied.identify_topic(context, partition).await?;
        Ok(Self { stored, applied, is_recreated })
    }

    /// Returns false if the previous owner has committed since the checkpoint was read.
    fn is_for(&self, claimed: &Applied) -> bool {
        self.stored == *claimed
    }
}

pub(crate) struct SqlStore {
    settings: Arc<Settings>,
    /// The first connection, until a writer takes it.
    target: Option<Target>,
    /// Each writer continues the counters of the previous one.
    status: watch::Sender<WriterStatus>,
}

impl SqlStore {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { settings: Arc::new(settings), target: None, status: watch::Sender::default() }
    }
}

#[async_trait]
impl CopySink for SqlStore {
    type Reader = SqlReader;
    type Store = Writer;

    const ERRORS: ErrorCodes = ERRORS;
    const KEEPS_STATUS: bool = true;

    fn policy(&self) -> CommitPolicy {
        CommitPolicy::EachBatch { records: self.settings.batch_size }
    }

    /// Debezium's and Confluent's sinks start where their consumer group does.
    fn trusts_group(&self) -> bool {
        self.settings.trusts_group
    }

    fn selection(&self) -> Selection {
        self.settings.selection.clone()
    }

    async fn connect(
        &mut self,
        context: &Arc<dyn SinkContext>,
    ) -> Result<SqlReader, ConnectorError> {
        Arc::make_mut(&mut self.settings).secrets = Secrets(Some(Arc::clone(context)));
        let target = Target::connect(&self.settings).await?;
        Arc::make_mut(&mut self.settings).name_format.keeps_schema = !target.has_url_schema;

        self.target = Some(target);
        Ok(SqlReader::new(Arc::clone(&self.settings), Arc::clone(context)))
    }

    async fn claim(
        &mut self,
        context: &Arc<dyn SinkContext>,
        partitions: &[TopicPartition],
        reporter: Reporter,
    ) -> Result<Claim<Writer>, ConnectorError> {
        let mut target = match self.target.take() {
            Some(target) => target,
            None => Target::connect(&self.settings).await?,
        };

        // A claim ends the owner's session, so a replaced server must find out before its first one.
        let mut previews = Vec::new();
        for partition in partitions {
            previews.push(match target.peek(partition).await? {
                Some(stored) => {
                    Some(IdentifiedTopic::new(stored.applied, &**context, partition).await?)
                }
                None => None,
            });
        }

        let has_new_topic = previews.iter().flatten().any(|preview| preview.is_recreated);
        let end_offset = target.refuse_live_target(has_new_topic).await?;
        // Without a checkpoint, this is the sink's first start.
        if previews.iter().all(Option::is_none) {
            target.note_earlier_sinks().await?;
            target.offer_at_first_start(&self.settings.consented_tables).await?;
        }

        let mut checkpoints = Checkpoints::new();
        let mut recreated = Vec::new();
        for (partition, preview) in partitions.iter().zip(previews) {
            let mut checkpoint = target.claim(partition).await?;
            let identified = match preview.filter(|it| it.is_for(&checkpoint.applied)) {
                Some(identified) => identified,
                None => IdentifiedTopic::new(checkpoint.applied, &**context, partition).await?,
            };

            checkpoint.applied = identified.applied;
            if identified.is_recreated {
                target.void_snapshots().await?;
                recreated.push(partition.clone());
            }
            checkpoints.insert(partition.clone(), checkpoint);
        }

        let omissions = target.omissions().await?;
        let mut copies = Vec::new();
        if self.settings.selection.needs_copies() {
            let mappings = target.mappings(None).await?;
            let written = mappings.iter().filter(|mapping| !mapping.is_dropped);
            // The id ends with the hash of its source connector.
            copies.extend(written.filter_map(|it| Some(it.id.rsplit_once('@')?.0.to_owned())));
        }

        let applied = checkpoints.iter().map(|(at, it)| (at.clone(), it.applied.clone())).collect();
        let mut applier = Applier::new(WriteSession {
            target,
            settings: Arc::clone(&self.settings),
            context: Arc::clone(context),
            rebuilds: rebuilds_of(&reporter),
        });
        // A target that was cut over takes its last changes, and never a new read.
        applier.is_cut_over = end_offset.is_some();
        applier.may_stop_tables = checkpoints.len() == 1 && !applier.is_cut_over;
        let trail = partitions.first().filter(|_| applier.may_stop_tables);
        applier.tables.gate.trail = trail.map(|partition| partition.topic.to_string());
        applier.editor.follower.trail = partitions.first().map(|first| FollowedTrail {
            context: Arc::clone(context),
            topic: first.topic.to_string(),
        });
        let writer = Writer::new(applier, checkpoints, self.status.clone(), reporter);

        let mut claim = Claim::new(writer, applied);
        claim.recreated = recreated;
        claim.end_offset = end_offset;
        claim.omissions = omissions;
        claim.copies = copies;
        Ok(claim)
    }

    fn disconnect(&mut self) {
        self.target = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_identified_again_only_after_another_commit() {
        let at = |offset| Applied { next_offset: Some(offset), ..Applied::default() };
        let preview =
            IdentifiedTopic { stored: at(5), applied: Applied::default(), is_recreated: true };
        assert!(preview.is_for(&at(5)));
        assert!(!preview.is_for(&at(6)));
    }
}
