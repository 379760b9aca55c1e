//! Restores a worker's state from the log at startup.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_kafka_client::KafkaError;
use tokio::sync::watch;

use super::TaskHolds;
use super::state::{
    ConfigLog, ConnectorRegistry, GroupWork, Peers, Runners, StatusLog, StatusView, Supervisor,
    WorkerState,
};
use crate::config::WorkerConfig;
use crate::distributed::LocalAssignment;
use crate::plugins::Plugins;
use crate::storage::{
    ActiveTopics, Audits, Cluster, ConfigState, OffsetTopics, PeerReports, Replay, ReportKey,
    StoredStatuses, journal, status_store, topics,
};
use crate::task::events::EventStore;
use crate::task::{Fences, RetentionProbe, Shared};
use crate::telemetry::MeterRegistry;

/// Reads the state topics and builds the state. Creates missing topics, but writes no records.
///
/// `lost_offsets` receives the connectors whose offsets topic is missing. All attempts of one start
/// must share it, because an attempt that fails may already have recreated the topic.
///
/// # Errors
/// The log is unavailable.
pub(crate) async fn restore(
    config: &WorkerConfig,
    plugins: &Plugins,
    holds: TaskHolds,
    lost_offsets: &mut Vec<String>,
) -> Result<WorkerState, KafkaError> {
    let cluster = Cluster::new(config);
    for topic in [&config.configs_topic, &config.status_topic] {
        topics::ensure_internal(&cluster.admin, topic).await?;
    }

    let cluster_id = cluster.admin.cluster_id().await?;
    let (configs, config_tail) = read_configs(&cluster, &config.configs_topic).await?;

    let active_topics = Arc::new(ActiveTopics::new(&cluster, config));
    let audits = Audits::default();
    let events = EventStore::new(journal(&cluster), &config.status_topic);
    let (stored_statuses, peers, status_tail) =
        read_statuses(&cluster, &config.status_topic, &active_topics, &audits, &events).await?;

    ensure_offsets_topic(&cluster, &config.offsets_topic, &configs, lost_offsets).await?;

    let assignment = watch::Sender::new(match config.sharing {
        Some(_) => LocalAssignment::Out,
        None => LocalAssignment::Alone,
    });
    let registry = ConnectorRegistry::new(config, plugins, configs, assignment.subscribe()).await;
    let registry = Arc::new(registry);
    let topic = &config.configs_topic;
    let group = &config.group_id;
    let shared = Shared {
        offsets: OffsetTopics::open(&cluster, &config.offsets_topic).await?,
        journal: journal(&cluster),
        events,
        active_topics,
        audits,
        worker: config.clone(),
        cluster: cluster.clone(),
        fences: Fences::new(topic, group, registry.subscribe(), assignment.subscribe()),
        services: Default::default(),
        stream_check: Default::default(),
        cleared_groups: Default::default(),
        lost_offsets: lost_offsets.clone(),
        retention_probe: RetentionProbe::new(config),
        meters: MeterRegistry::default(),
        freshness: Default::default(),
        fills: Default::default(),
        is_log_crowded: Default::default(),
        statuses: watch::Sender::new(stored_statuses),
        assignment,
    };
    let shared = Arc::new(shared);

    let runners = Arc::new(Runners::new(&shared));
    let peers = Arc::new(Peers::new(&config.worker_id, peers, shared.assignment.subscribe()));
    let work = Arc::new(GroupWork::new(&registry));
    let supervisor = Arc::new(Supervisor::new(&registry, &runners, &work, holds));
    let config_log = Arc::new(ConfigLog::new(&shared, &registry, &supervisor, config_tail));
    let status_log = Arc::new(StatusLog::new(&shared, &peers, status_tail));
    let statuses = Arc::new(StatusView::new(&shared, &registry, &runners, &peers, &work));

    Ok(WorkerState {
        cluster_id,
        shared,
        registry,
        runners,
        work,
        peers,
        supervisor,
        config_log,
        status_log,
        statuses,
    })
}

/// Creates the offsets topic if it is missing, and then lists all connectors in `lost_offsets`.
async fn ensure_offsets_topic(
    cluster: &Cluster,
    topic: &str,
    configs: &ConfigState,
    lost_offsets: &mut Vec<String>,
) -> Result<(), KafkaError> {
    // A failed request can still have created the topic, so its result alone could hide the loss.
    let was_missing = cluster.admin.describe_topic(topic).await?.is_none();
    let creation = topics::ensure_internal(&cluster.admin, topic).await;

    if lost_offsets.is_empty() && (was_missing || matches!(creation, Ok(true))) {
        lost_offsets.extend(configs.names().map(str::to_owned));
        if !lost_offsets.is_empty() {
            tracing::error!(
                topic,
                "the offsets topic did not exist, although connectors do; the connectors start over"
            );
        }
    }
    creation.map(drop)
}

async fn read_configs(cluster: &Cluster, topic: &str) -> Result<(ConfigState, Replay), KafkaError> {
    let mut state = ConfigState::default();
    let mut tail = Replay::open(&cluster.reader, &cluster.admin, topic).await?;
    tail.catch_up(&mut |record| {
        // Discard the effects: requests from before this start are not repeated.
        let _ = state.apply(record.key.as_deref(), record.value.as_deref());
    })
    .await?;
    Ok((state, tail))
}

async fn read_statuses(
    cluster: &Cluster,
    topic: &str,
    active_topics: &ActiveTopics,
    audits: &Audits,
    events: &EventStore,
) -> Result<(StoredStatuses, PeerReports, Replay), KafkaError> {
    let mut reports = BTreeMap::new();
    let mut stored_statuses = StoredStatuses::new();
    let mut tail = Replay::open(&cluster.reader, &cluster.admin, topic).await?;
    tail.catch_up(&mut |record| {
        status_store::apply(&mut stored_statuses, record.key.as_deref(), record.value.as_deref());
        active_topics.apply(record.key.as_deref(), record.value.is_some());
        audits.apply(record.key.as_deref(), record.value.as_deref());
        events.logs.lock().apply(record.key.as_deref(), record.value.as_deref());
        if let Some(key) = ReportKey::parse(record.key.as_deref()) {
            reports.insert(key, record.value);
        }
    })
    .await?;

    // Most of the topic consists of replaced reports, so only the last ones are parsed.
    let mut peers = PeerReports::default();
    for (key, value) in reports {
        peers.apply(&key, value.as_deref(), None);
    }
    Ok((stored_statuses, peers, tail))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::{SINK, herder_on, herder_with_sink};
    use crate::storage::TargetState;
    use crate::test_support::sink::shelf_plugins;

    #[tokio::test]
    async fn a_lost_offsets_topic_is_still_known_to_the_next_attempt() {
        let (log, _herder) = herder_with_sink(TargetState::Stopped).await;
        assert!(herder_on(&log).await.shared.lost_offsets.is_empty());

        let mut config = log.config.clone();
        config.offsets_topic = "missing.offsets".to_owned();
        let plugins = shelf_plugins();
        let mut lost_offsets = Vec::new();
        for attempt in 1..=2 {
            let restored = Box::pin(restore(&config, &plugins, TaskHolds::All, &mut lost_offsets));
            assert_eq!(restored.await.unwrap().shared.lost_offsets, [SINK], "attempt {attempt}");
        }
    }
}
