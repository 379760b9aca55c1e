//! Reads, changes and resets a connector's stored offsets for the REST path
//! `/connectors/{name}/offsets`.

use std::sync::Arc;

use futures_util::future::join_all;
use highwater_connector::{OffsetChange, SourceOffset, SourcePartition};

use super::Herder;
use super::error::Refusal;
use crate::config::{Delivery, keys};
use crate::plan::{Plan, SourcePipeline};
use crate::plugins::no_response_error;
use crate::status::State;
use crate::storage::{PartitionMove, StoredOffset, TargetState, offset_store};
use crate::task::Shared;

/// One entry of a request to change offsets: a partition and its new offset. An offset of `None`
/// resets the partition.
#[derive(Clone, Debug)]
pub(crate) struct Wanted {
    pub(crate) partition: SourcePartition,
    pub(crate) offset: Option<SourceOffset>,
}

/// The options and audit details of an offset change.
#[derive(Clone, Debug, Default)]
pub(crate) struct OffsetChangeOptions {
    /// Whether the new offset may skip changes that were not delivered. With `None`, the source
    /// connector decides.
    pub(crate) allow_skip: Option<bool>,
    /// The operator's reason, stored with the offset.
    pub(crate) reason: String,
    /// The authenticated user, for the history.
    pub(crate) who: Option<String>,
    /// The summary for the history, if a move plan provided one.
    pub(crate) summary: Option<String>,
    /// Whether a recovery makes the change without a person's consent.
    pub(crate) is_automatic: bool,
}

impl Herder {
    /// Returns a connector's stored offsets, including those of partitions from earlier
    /// configurations.
    ///
    /// # Errors
    /// The connector does not exist, or the log fails.
    pub(crate) async fn offsets(&self, name: &str) -> Result<Vec<StoredOffset>, Refusal> {
        let properties = self.properties(name)?;
        if let Some(pipeline) = self.plan(name).ok().as_deref().and_then(Plan::sink) {
            return self.sink_offsets(pipeline).await;
        }
        // Prefer the plan's resolved topic name, because the property may be a reference.
        let planned = self.plan(name).ok();
        let planned = planned.as_ref().map(|plan| plan.settings.offsets_topic.as_deref());
        let named = properties.get(keys::OFFSETS_TOPIC).map(|topic| topic.trim());
        let named = planned.unwrap_or(named.filter(|topic| !topic.is_empty()));
        self.shared.offsets.all(named, name).await.map_err(Refusal::Unread)
    }

    /// Returns the stored offset of one source partition.
    pub(crate) async fn offset_of(
        &self,
        pipeline: &SourcePipeline,
    ) -> Result<Option<SourceOffset>, Refusal> {
        let mut stored = self.offsets(&pipeline.name).await?.into_iter();
        Ok(stored.find(|it| it.partition == pipeline.partition).and_then(|it| it.offset))
    }

    /// Describes a source's stored offset in sentences. Returns none if the connector has no valid
    /// plan.
    pub(crate) fn explain(&self, name: &str, offset: &SourceOffset) -> Vec<String> {
        let plan = self.plan(name).ok();
        let source = plan.as_ref().and_then(|plan| plan.tasks.first()?.source());
        source.map_or_else(Vec::new, |pipeline| pipeline.connector.explain(offset))
    }

    /// Stores or resets the offsets of the given partitions.
    ///
    /// # Errors
    /// The connector is not stopped, a partition or offset is invalid, the source rejects the
    /// change, or the log fails. Nothing has changed unless the log failed.
    pub(crate) async fn alter_offsets(
        &self,
        name: &str,
        wanted: Vec<Wanted>,
        terms: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        self.await_stop(name).await;
        let _turn = self.lock_changes().await?;
        let plan = self.stopped(name)?;
        if let Some(pipeline) = plan.sink() {
            return self.alter_sink_offsets(pipeline, wanted, terms).await;
        }
        self.fence(&plan).await?;
        let stored = self.offsets(name).await?;
        self.validate_and_write(&plan, &stored, wanted, terms).await
    }

    /// Resets all offsets of a connector. Succeeds if there are none.
    ///
    /// # Errors
    /// As [`Self::alter_offsets`].
    pub(crate) async fn reset_offsets(
        &self,
        name: &str,
        terms: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        self.await_stop(name).await;
        let _turn = self.lock_changes().await?;
        let plan = self.stopped(name)?;
        if let Some(pipeline) = plan.sink() {
            return self.reset_sink_offsets(pipeline, terms).await;
        }

        self.fence(&plan).await?;
        let stored = self.offsets(name).await?;
        let wanted = stored
            .iter()
            .filter(|stored| {
                stored.offset.is_some() || stored.mark.is_some() || stored.damage.is_some()
            })
            .map(|stored| Wanted { partition: stored.partition.clone(), offset: None })
            .collect();
        self.validate_and_write(&plan, &stored, wanted, terms).await
    }

    /// Waits briefly for a stopping connector to finish. Scripts often send an offset change
    /// immediately after the stop request.
    async fn await_stop(&self, name: &str) {
        // Poll for about two seconds.
        for _ in 0..100 {
            let is_stopping = matches!(self.stopped(name), Err(Refusal::NotStopped(_)));
            if !is_stopping || self.configs().target(name) != TargetState::Stopped {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    }

    /// Returns a connector's plan if the connector has fully stopped, so that its offsets may be
    /// changed.
    pub(crate) fn stopped(&self, name: &str) -> Result<Arc<Plan>, Refusal> {
        self.properties(name)?;
        let has_stopped =
            self.status(name)?.connector.state() == State::Stopped && !self.has_tasks_of(name);
        if self.configs().target(name) != TargetState::Stopped || !has_stopped {
            return Err(Refusal::NotStopped(name.to_owned()));
        }
        self.plan(name).map_err(Refusal::Invalid)
    }

    /// Fences the Kafka producers of an exactly-once connector's tasks. A task that is still
    /// running on an unreachable worker then cannot overwrite the new offset.
    pub(crate) async fn fence(&self, plan: &Plan) -> Result<(), Refusal> {
        match plan.settings.delivery {
            Delivery::AtLeastOnce => Ok(()),
            Delivery::ExactlyOnce(_) => {
                let Shared { fences, cluster, .. } = self.shared.as_ref();
                fences.fence(&plan.name, &cluster.admin).await.map_err(Refusal::Log)
            }
        }
    }

    async fn validate_and_write(
        &self,
        plan: &Plan,
        stored: &[StoredOffset],
        wanted: Vec<Wanted>,
        terms: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        // Validate concurrently, because other changes are waiting for the lock.
        let edits =
            wanted.into_iter().map(|wanted| self.validate_change(plan, stored, wanted, terms));
        let changes = join_all(edits).await.into_iter().collect::<Result<_, _>>()?;
        self.write_offsets(plan, changes, terms).await
    }

    /// Stores a source's changed offsets. The change is written to the history first, so that the
    /// history has every offset move.
    pub(super) async fn write_offsets(
        &self,
        plan: &Plan,
        changes: Vec<PartitionMove>,
        terms: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        let mut records = self.history_record(&plan.name, changes.clone(), terms).await?;
        for PartitionMove { partition, after, .. } in &changes {
            let key = offset_store::key(&plan.name, partition);
            let after = after.as_ref();
            let topics =
                self.shared.offsets.topics_to_edit(plan.settings.offsets_topic.as_deref(), after);
            let record = |topic| offset_store::edited_record(topic, &key, after, &terms.reason);
            records.extend(topics.into_iter().map(record));
        }
        self.shared.journal.write(records).await.map_err(Refusal::Log)
    }

    /// Validates one requested offset change with the source connector, and returns the partition
    /// with its old and new offsets.
    async fn validate_change(
        &self,
        plan: &Plan,
        stored: &[StoredOffset],
        wanted: Wanted,
        terms: &OffsetChangeOptions,
    ) -> Result<PartitionMove, Refusal> {
        let Wanted { partition, offset } = wanted;
        let is_stored = stored.iter().any(|stored| stored.partition == partition);
        let partition = if is_stored { partition } else { complete_partition(plan, partition) };
        let current = stored.iter().find(|stored| stored.partition == partition);
        let own = plan.readers().into_iter().find(|task| task.partition == partition);
        let offset = match (own, offset, current) {
            (Some(pipeline), wanted, _) => {
                let current = current.and_then(|stored| stored.offset.clone());
                let allow_skip = terms.allow_skip == Some(true);
                self.check_with_source(
                    pipeline,
                    OffsetChange { current, wanted, allow_skip },
                    terms,
                )
                .await?
            }
            // A partition of an earlier configuration may be cleaned up.
            (None, None, Some(_)) => None,
            (None, ..) => return Err(foreign_partition(plan, &partition)),
        };
        let before = current.and_then(|stored| stored.offset.clone());
        Ok(PartitionMove { partition, before, after: offset })
    }

    /// Asks the source to check an offset change, and returns the offset to store.
    async fn check_with_source(
        &self,
        planned: &Arc<SourcePipeline>,
        change: OffsetChange,
        terms: &OffsetChangeOptions,
    ) -> Result<Option<SourceOffset>, Refusal> {
        let pipeline = planned.fresh(&self.config).await.map_err(Refusal::Connector)?;
        let asked = match terms.allow_skip {
            Some(_) => pipeline.connector.check_offset_change(&pipeline.config, &change),
            None => pipeline.connector.check_plain_offset_change(&pipeline.config, &change),
        };
        let asked = pipeline.redacted(asked);
        match tokio::time::timeout(self.config.source_timeout, asked).await {
            Ok(Ok(decision)) => {
                decision.accepted().map_err(|it| Refusal::Connector(it.of(&pipeline.name)))
            }
            Ok(Err(error)) => Err(Refusal::Source(error.of(&pipeline.name))),
            Err(_) => Err(Refusal::Source(
                no_response_error(
                    "a request to validate the offset change",
                    self.config.source_timeout,
                )
                .keeping("the stored offset; nothing was changed"),
            )),
        }
    }
}

/// Returns the connector's source partition that has all the fields in `named`. Returns `named`
/// itself unless exactly one partition matches.
///
/// Users may omit fields, because they cannot know a partition's fingerprint before an offset is
/// stored for that partition.
fn complete_partition(plan: &Plan, named: SourcePartition) -> SourcePartition {
    let mut readers = plan.readers();
    readers
        .retain(|it| named.0.iter().all(|(field, value)| it.partition.0.get(field) == Some(value)));
    match readers[..] {
        [one] if !named.0.is_empty() => one.partition.clone(),
        _ => named,
    }
}

fn foreign_partition(plan: &Plan, partition: &SourcePartition) -> Refusal {
    let text =
        |partition: &SourcePartition| serde_json::Value::from(partition.0.clone()).to_string();
    let own: Vec<_> = plan.readers().into_iter().map(|task| text(&task.partition)).collect();
    Refusal::BadRequest(format!(
        "Partition {} does not belong to connector {}, whose partition is {}",
        text(partition),
        plan.name,
        own.join(", ")
    ))
}
