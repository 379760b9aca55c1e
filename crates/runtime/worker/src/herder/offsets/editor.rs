//! Changes and resets the offsets of a stopped connector.

use std::sync::Arc;

use futures_util::future::join_all;
use highwater_connector::{OffsetChange, SourceOffset, SourcePartition};

use super::reader::OffsetReader;
use super::sink::SinkOffsetEditor;
use super::{OffsetChangeOptions, WantedOffset};
use crate::config::Delivery;
use crate::herder::Refusal;
use crate::herder::moves::MoveLog;
use crate::herder::state::{ConfigLog, ConnectorRegistry, StatusView, WorkerState};
use crate::plan::{Plan, SourcePipeline};
use crate::plugins::no_response_error;
use crate::storage::{PartitionMove, StoredOffset, TargetState, offset_store};
use crate::task::Shared;

/// Validates and stores the offsets that an operator sets.
pub(crate) struct OffsetEditor {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    config_log: Arc<ConfigLog>,
    statuses: Arc<StatusView>,
    offsets: Arc<OffsetReader>,
    move_log: Arc<MoveLog>,
    sink_offsets: Arc<SinkOffsetEditor>,
}

impl OffsetEditor {
    pub(crate) fn new(
        state: &WorkerState,
        offsets: &Arc<OffsetReader>,
        move_log: &Arc<MoveLog>,
        sink_offsets: &Arc<SinkOffsetEditor>,
    ) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            config_log: Arc::clone(&state.config_log),
            statuses: Arc::clone(&state.statuses),
            offsets: Arc::clone(offsets),
            move_log: Arc::clone(move_log),
            sink_offsets: Arc::clone(sink_offsets),
        }
    }

    /// Stores or resets the offsets of the given partitions.
    ///
    /// # Errors
    /// The connector is not stopped, a partition or offset is invalid, the source rejects the
    /// change, or the log fails. Nothing has changed unless the log failed.
    pub(crate) async fn alter(
        &self,
        name: &str,
        wanted: Vec<WantedOffset>,
        options: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        self.await_stop(name).await;
        let _change_lock = self.config_log.lock_changes().await?;
        let plan = self.statuses.stopped_plan(name)?;
        if let Some(pipeline) = plan.sink() {
            return self.sink_offsets.alter(pipeline, wanted, options).await;
        }
        self.fence(&plan).await?;
        let stored = self.offsets.all(name).await?;
        self.validate_and_write(&plan, &stored, wanted, options).await
    }

    /// Resets all offsets of a connector. Succeeds if there are none.
    ///
    /// # Errors
    /// As [`Self::alter`].
    pub(crate) async fn reset(
        &self,
        name: &str,
        options: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        self.await_stop(name).await;
        let _change_lock = self.config_log.lock_changes().await?;
        let plan = self.statuses.stopped_plan(name)?;
        if let Some(pipeline) = plan.sink() {
            return self.sink_offsets.reset(pipeline, options).await;
        }

        self.fence(&plan).await?;
        let stored = self.offsets.all(name).await?;
        let wanted = stored
            .iter()
            .filter(|stored| {
                stored.offset.is_some() || stored.mark.is_some() || stored.damage.is_some()
            })
            .map(|stored| WantedOffset { partition: stored.partition.clone(), offset: None })
            .collect();
        self.validate_and_write(&plan, &stored, wanted, options).await
    }

    /// Waits briefly for a stopping connector to finish. Scripts often send an offset change
    /// immediately after the stop request.
    async fn await_stop(&self, name: &str) {
        // Poll for about two seconds.
        for _ in 0..100 {
            let is_stopping =
                matches!(self.statuses.stopped_plan(name), Err(Refusal::NotStopped(_)));
            if !is_stopping || self.registry.configs().target(name) != TargetState::Stopped {
                return;
            }
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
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
        wanted: Vec<WantedOffset>,
        options: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        // Validate concurrently, because other changes are waiting for the lock.
        let edits =
            wanted.into_iter().map(|wanted| self.validate_change(plan, stored, wanted, options));
        let changes = join_all(edits).await.into_iter().collect::<Result<_, _>>()?;
        self.write_offsets(plan, changes, options).await
    }

    /// Stores a source's changed offsets. The change is written to the history first, so that the
    /// history has every offset move.
    pub(crate) async fn write_offsets(
        &self,
        plan: &Plan,
        changes: Vec<PartitionMove>,
        options: &OffsetChangeOptions,
    ) -> Result<(), Refusal> {
        let mut records =
            self.move_log.history_record(&plan.name, changes.clone(), options).await?;
        for PartitionMove { partition, after, .. } in &changes {
            let key = offset_store::key(&plan.name, partition);
            let after = after.as_ref();
            let topics =
                self.shared.offsets.topics_to_edit(plan.settings.offsets_topic.as_deref(), after);
            for topic in topics {
                records.push(offset_store::edited_record(topic, &key, after, &options.reason));
            }
        }
        self.shared.journal.write(records).await.map_err(Refusal::Log)
    }

    /// Validates one requested offset change with the source connector, and returns the partition
    /// with its old and new offsets.
    async fn validate_change(
        &self,
        plan: &Plan,
        stored: &[StoredOffset],
        wanted: WantedOffset,
        options: &OffsetChangeOptions,
    ) -> Result<PartitionMove, Refusal> {
        let WantedOffset { partition, offset } = wanted;
        let is_stored = stored.iter().any(|stored| stored.partition == partition);
        let partition = if is_stored { partition } else { complete_partition(plan, partition) };
        let current = stored.iter().find(|stored| stored.partition == partition);
        let own = plan.readers().into_iter().find(|task| task.partition == partition);
        let offset = match (own, offset, current) {
            (Some(pipeline), wanted, _) => {
                let current = current.and_then(|stored| stored.offset.clone());
                let allow_skip = options.allow_skip == Some(true);
                self.check_with_source(
                    pipeline,
                    OffsetChange { current, wanted, allow_skip },
                    options,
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
        options: &OffsetChangeOptions,
    ) -> Result<Option<SourceOffset>, Refusal> {
        let pipeline = planned.fresh(&self.shared.worker).await.map_err(Refusal::Connector)?;
        let asked = match options.allow_skip {
            Some(_) => pipeline.connector.check_offset_change(&pipeline.config, &change),
            None => pipeline.connector.check_plain_offset_change(&pipeline.config, &change),
        };
        let asked = pipeline.redacted(asked);
        match tokio::time::timeout(self.shared.worker.source_timeout, asked).await {
            Ok(Ok(decision)) => {
                decision.accepted().map_err(|it| Refusal::Connector(it.of(&pipeline.name)))
            }
            Ok(Err(error)) => Err(Refusal::Source(error.of(&pipeline.name))),
            Err(_) => Err(Refusal::Source(
                no_response_error(
                    "a request to validate the offset change",
                    self.shared.worker.source_timeout,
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
    let own: Vec<_> =
        plan.readers().into_iter().map(|task| partition_json(&task.partition)).collect();
    Refusal::BadRequest(format!(
        "Partition {} does not belong to connector {}, whose partition is {}",
        partition_json(partition),
        plan.name,
        own.join(", ")
    ))
}

fn partition_json(partition: &SourcePartition) -> String {
    serde_json::Value::from(partition.0.clone()).to_string()
}

#[cfg(test)]
mod tests {
    use highwater_connector::TopicPartition;

    use super::*;
    use crate::herder::offsets::sink::stored_offset;
    use crate::herder::test_support::{SINK, herder_with_sink};
    use crate::test_support::sink::TOPIC;

    #[tokio::test]
    async fn offsets_change_only_while_the_connector_is_stopped() {
        let (log, herder) = herder_with_sink(TargetState::Stopped).await;
        let stored = stored_offset(&TopicPartition::new(TOPIC, 0), 7);
        let wanted = WantedOffset { partition: stored.partition, offset: stored.offset };
        let options = OffsetChangeOptions::default();

        Box::pin(herder.offset_editor.alter(SINK, vec![wanted], &options)).await.unwrap();
        assert_eq!(log.committed(0).await, Some(7));
        assert_eq!(herder.offsets.all(SINK).await.unwrap().len(), 1);
        assert_eq!(herder.move_log.history(SINK).await.unwrap().moves.len(), 1);

        herder.lifecycle.set_target(SINK, TargetState::Started).await.unwrap();
        let reset = Box::pin(herder.offset_editor.reset(SINK, &options)).await;
        assert!(matches!(reset, Err(Refusal::NotStopped(_))));
        assert_eq!(log.committed(0).await, Some(7));
    }
}
