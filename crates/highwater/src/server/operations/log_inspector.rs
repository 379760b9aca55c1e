//! Looks up who created and who reads a pipeline's topics, so that its removal deletes only its own. The sources
//! are the log and the worker's records.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::{
    ClusterInspector, GroupReads, LogInspector, TopicClaims, TopicEvidence,
};
use highwater_worker::{Worker, deleted_sink_offset, topic_creators};

use super::Operations;

type Result<T> = std::result::Result<T, CommandError>;

pub(super) struct LocalInspector<'a> {
    cluster: ClusterInspector,
    worker: &'a Worker,
}

impl<'a> LocalInspector<'a> {
    pub(super) fn new(operations: &'a Operations) -> Self {
        Self { cluster: ClusterInspector(operations.host.cluster()), worker: &operations.worker }
    }
}

#[async_trait(?Send)]
impl LogInspector for LocalInspector<'_> {
    async fn evidence(&self, claims: &TopicClaims) -> Result<BTreeMap<String, TopicEvidence>> {
        let mut evidence = self.cluster.evidence(claims).await?;
        let mut creators = topic_creators(self.worker);
        for topic in evidence.values_mut() {
            topic.creator = creators.remove(&topic.id);
        }
        Ok(evidence)
    }

    async fn described_tables(&self, schema_topic: &str) -> Result<Vec<String>> {
        self.cluster.described_tables(schema_topic).await
    }

    async fn group_names(&self) -> Result<BTreeSet<String>> {
        self.cluster.group_names().await
    }

    async fn group_reads(&self, group: &str) -> Result<GroupReads> {
        let mut reads = self.cluster.group_reads(group).await?;

        // The group of a deleted sink reads nothing, unless its offset has moved since.
        for (topic, offset) in reads.committed.clone() {
            if deleted_sink_offset(self.worker, group, &topic).await? == Some(offset) {
                reads.committed.remove(&topic);
            }
        }
        Ok(reads)
    }
}
