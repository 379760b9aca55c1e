//! Reads the stored offsets of sources and sinks.

use std::sync::Arc;

use highwater_connector::SourceOffset;

use super::sink::stored_offset;
use crate::config::keys;
use crate::herder::Refusal;
use crate::herder::state::{ConnectorRegistry, WorkerState};
use crate::plan::{Plan, SinkPipeline, SourcePipeline};
use crate::storage::StoredOffset;
use crate::task::Shared;

/// Reads a source's offsets from the offsets topics, and a sink's from its consumer group.
pub(crate) struct OffsetReader {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
}

impl OffsetReader {
    pub(crate) fn new(state: &WorkerState) -> Self {
        Self { shared: Arc::clone(&state.shared), registry: Arc::clone(&state.registry) }
    }

    /// Returns a connector's stored offsets, including those of partitions from earlier
    /// configurations.
    ///
    /// # Errors
    /// The connector does not exist, or the log fails.
    pub(crate) async fn all(&self, name: &str) -> Result<Vec<StoredOffset>, Refusal> {
        let properties = self.registry.properties(name)?;
        if let Some(pipeline) = self.registry.plan(name).ok().as_deref().and_then(Plan::sink) {
            return self.of_sink(pipeline).await;
        }

        // A source may have an offsets topic of its own. Prefer the plan's resolved name, because the
        // property may be a reference.
        let planned = self.registry.plan(name);
        let own_topic = match &planned {
            Ok(plan) => plan.settings.offsets_topic.as_deref(),
            Err(_) => {
                let written = properties.get(keys::OFFSETS_TOPIC).map(|topic| topic.trim());
                written.filter(|topic| !topic.is_empty())
            }
        };
        self.shared.offsets.all(own_topic, name).await.map_err(Refusal::Unread)
    }

    /// Returns the stored offset of one source partition.
    pub(crate) async fn of_partition(
        &self,
        pipeline: &SourcePipeline,
    ) -> Result<Option<SourceOffset>, Refusal> {
        let mut stored = self.all(&pipeline.name).await?.into_iter();
        Ok(stored.find(|it| it.partition == pipeline.partition).and_then(|it| it.offset))
    }

    /// Returns the committed offsets of the sink's consumer group.
    ///
    /// # Errors
    /// The log fails.
    pub(crate) async fn of_sink(
        &self,
        pipeline: &Arc<SinkPipeline>,
    ) -> Result<Vec<StoredOffset>, Refusal> {
        let group = &pipeline.sink.consumer.group;
        let offsets =
            self.shared.cluster.admin.group_offsets(group).await.map_err(Refusal::Unread)?;
        Ok(offsets.iter().map(|(partition, offset)| stored_offset(partition, *offset)).collect())
    }

    /// Describes a source's stored offset in sentences. Returns none if the connector has no valid
    /// plan.
    pub(crate) fn explain(&self, name: &str, offset: &SourceOffset) -> Vec<String> {
        let plan = self.registry.plan(name).ok();
        let source = plan.as_ref().and_then(|plan| plan.tasks.first()?.source());
        source.map_or_else(Vec::new, |pipeline| pipeline.connector.explain(offset))
    }
}
