//! The state of the log: the embedded log's disk use, or whether Apache Kafka answers.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_api::overview::LogOverview;
use highwater_api::problem::{ErrorDetails, ErrorObject};
use highwater_kafka_client::{Bootstrap, OffsetSpec};
use highwater_pipeline_traits::cluster::{self, Cluster};
use highwater_pipeline_traits::error::blocking;
use highwater_storage::Log;
use jiff::Timestamp;
use parking_lot::Mutex;

use super::pipelines::StoredTopic;
use crate::full_log;

const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// The provider of the overview's `log` field: the embedded log or an external Kafka cluster.
pub(super) enum LogStatus {
    Embedded(Log),
    /// The latest status of an external Kafka cluster. A background task updates it, so that an
    /// overview request never waits for Kafka.
    Kafka(Arc<Mutex<LogOverview>>),
}

impl LogStatus {
    /// Starts a background task that checks a Kafka cluster's availability by querying `topic`.
    pub(super) fn of_kafka(bootstrap: &Bootstrap, topic: &str) -> Self {
        let status = Arc::new(Mutex::new(LogOverview {
            bootstrap: Some(bootstrap.to_string()),
            ..Default::default()
        }));
        tokio::spawn(probe(Cluster::new(bootstrap), topic.to_owned(), Arc::downgrade(&status)));
        Self::Kafka(status)
    }

    pub(super) async fn overview(&self) -> Option<LogOverview> {
        match self {
            Self::Embedded(log) => {
                let log = log.clone();
                // A volume that hangs must not block the runtime.
                blocking(move || embedded_overview(&log)).await.ok()
            }
            Self::Kafka(status) => Some(status.lock().clone()),
        }
    }

    /// Returns true if Apache Kafka did not answer the last probe.
    pub(super) fn is_silent(&self) -> bool {
        matches!(self, Self::Kafka(status) if matches!(status.lock().error, Some(Some(_))))
    }

    /// Returns the topics of the embedded log. Returns `None` on Apache Kafka, where the list can be
    /// large and would have to be requested.
    pub(super) async fn topics(&self) -> Option<BTreeMap<String, StoredTopic>> {
        let Self::Embedded(log) = self else { return None };
        let log = log.clone();
        blocking(move || stored_topics(&log)).await.ok()
    }
}

fn stored_topics(log: &Log) -> BTreeMap<String, StoredTopic> {
    let mut topics = BTreeMap::new();
    for topic in log.topics() {
        let partitions =
            (0..topic.partitions).filter_map(|index| log.partition(&topic.name, index));
        let bytes = partitions.map(|partition| partition.size()).sum();
        topics.insert(topic.name, StoredTopic { bytes, has_owner: topic.config.owner().is_some() });
    }
    topics
}

fn embedded_overview(log: &Log) -> LogOverview {
    let text = |bytes: Option<u64>| Some(bytes.map(|bytes| bytes.to_string()));
    let usage = log.usage();
    let (error, since) = full_log::condition(&usage).unzip();
    let error = error.map(|it| ErrorDetails {
        code: it.code.to_owned(),
        what: it.what,
        kept: Some(it.kept.to_string()),
        remedy: Some(it.remedy.to_string()),
    });
    LogOverview {
        bytes: Some(usage.held_bytes.to_string()),
        limit_bytes: text(usage.limit_bytes),
        volume_bytes: text(usage.volume.as_ref().map(|it| it.total)),
        volume_free_bytes: text(usage.volume.as_ref().map(|it| it.free)),
        error: Some(error.map(ErrorObject::of)),
        since: Some(since.map(|it| it.to_string())),
        ..Default::default()
    }
}

/// Queries Kafka periodically and records the outcome, until `status` is dropped.
async fn probe(cluster: Cluster, topic: String, status: Weak<Mutex<LogOverview>>) {
    let mut failing_since = None;
    loop {
        let began = Timestamp::now();
        let failure = cluster.reader.list_offset(&topic, 0, OffsetSpec::Latest).await.err();
        failing_since = failure.as_ref().map(|_| failing_since.unwrap_or(began));
        let error = failure.map(|error| {
            cluster::failure(&error)
                .kept("all acknowledged records; sources keep their positions")
                .remedy("check the brokers and the network; connectors continue when Kafka answers")
        });
        match status.upgrade() {
            Some(status) => {
                let mut status = status.lock();
                status.error = Some(error.map(ErrorObject::of));
                status.since = Some(failing_since.map(|it| it.to_string()));
            }
            None => return,
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}
