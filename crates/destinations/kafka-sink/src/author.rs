//! Distinguishes the sink's own records from those of other sinks and programs (rule R15).
//!
//! Sinks on different servers can have the same name, but never the same state topic. A sink counts
//! as gone only when its state topic has been deleted, because an idle one looks like a stopped one.

use std::collections::HashMap;

use highwater_kafka_client::{ErrorCode, ReadRecord, is_topic_name};

use crate::cluster::TargetCluster;
use crate::error::{Result, cluster_error};
use crate::settings::KafkaSinkSettings;

/// The header that has the [`signature`] of the sink which wrote a record.
pub(crate) const SINK_HEADER: &str = "hw.sink";

/// Returns `CONNECTOR@STATE_TOPIC`.
pub(crate) fn signature(settings: &KafkaSinkSettings, trail: &str) -> String {
    format!("{}@{}", settings.connector, settings.state_topic(trail).name)
}

#[derive(PartialEq, Eq)]
pub(crate) enum RecordAuthor<'a> {
    ThisSink,
    /// The sink that has this state topic.
    OtherSink(&'a str),
    /// Any other producer, or a sink that is gone.
    Program,
}

#[derive(Clone)]
pub(crate) struct AuthorLookup {
    cluster: TargetCluster,
    connector: String,
    pub(crate) signature: String,
    /// Whether each state topic that a record has named exists.
    state_topics: HashMap<String, bool>,
}

impl AuthorLookup {
    pub(crate) fn new(cluster: TargetCluster, settings: &KafkaSinkSettings, trail: &str) -> Self {
        Self {
            cluster,
            connector: settings.connector.clone(),
            signature: signature(settings, trail),
            state_topics: HashMap::new(),
        }
    }

    pub(crate) async fn author_of<'a>(
        &mut self,
        record: &'a ReadRecord,
    ) -> Result<RecordAuthor<'a>> {
        let header = record.header(SINK_HEADER).and_then(|value| str::from_utf8(value).ok());
        let Some(signature) = header else { return Ok(RecordAuthor::Program) };
        // The header's first form had only the connector's name.
        if signature == self.signature || signature == self.connector {
            return Ok(RecordAuthor::ThisSink);
        }

        if let Some((_, state_topic)) = signature.rsplit_once('@')
            && is_topic_name(state_topic)
            && self.exists(state_topic).await?
        {
            return Ok(RecordAuthor::OtherSink(state_topic));
        }
        Ok(RecordAuthor::Program)
    }

    async fn exists(&mut self, state_topic: &str) -> Result<bool> {
        if let Some(exists) = self.state_topics.get(state_topic) {
            return Ok(*exists);
        }

        let exists = match self.cluster.admin.describe_topic(state_topic).await {
            Ok(topic) => topic.is_some(),
            // Nothing proves that the sink is gone.
            Err(error) if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED.0) => true,
            Err(error) => return Err(cluster_error(error)),
        };
        self.state_topics.insert(state_topic.to_owned(), exists);
        Ok(exists)
    }
}
