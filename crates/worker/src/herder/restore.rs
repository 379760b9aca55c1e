//! Restores a worker's state from the log at startup.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use highwater_kafka::{KafkaError, OutgoingRecord};
use tokio::sync::watch;

use super::reconciler::Folder;
use super::runners::Runners;
use super::{Herder, TaskHolds};
use crate::config::WorkerConfig;
use crate::distributed::LocalAssignment;
use crate::plan::{Division, PlanCache, Planned, task_plan};
use crate::plugins::{Plugins, Properties};
use crate::storage::{
    ActiveTopics, Audits, Cluster, ConfigState, OffsetTopics, PeerReports, Replay, ReportKey,
    StoredStatuses, TargetState, config_records, journal, status_store, topics,
};
use crate::task::events::EventStore;
use crate::task::{Fences, RetentionProbe, Shared};
use crate::telemetry::MeterRegistry;

/// Reads the state topics and builds the herder. Creates missing topics, but writes no records.
///
/// # Errors
/// The log is unavailable.
pub(crate) async fn restore(
    config: &WorkerConfig,
    plugins: &Plugins,
    holds: TaskHolds,
) -> Result<Herder, KafkaError> {
    let cluster = Cluster::new(config);
    for topic in [&config.configs_topic, &config.status_topic] {
        topics::ensure_internal(&cluster.admin, topic).await?;
    }

    let cluster_id = cluster.admin.cluster_id().await?;
    let (configs, config_tail) = read_configs(&cluster, &config.configs_topic).await?;
    let is_created = topics::ensure_internal(&cluster.admin, &config.offsets_topic).await?;
    let lost_offsets: Vec<String> =
        if is_created { configs.names().map(str::to_owned).collect() } else { Vec::new() };
    if !lost_offsets.is_empty() {
        let topic = &config.offsets_topic;
        tracing::error!(
            topic,
            "the offsets topic did not exist, although connectors do; the connectors start over"
        );
    }

    let active_topics = Arc::new(ActiveTopics::new(&cluster, config));
    let audits = Audits::default();
    let events = EventStore::new(journal(&cluster), &config.status_topic);
    let (stored_statuses, peers, status_tail) =
        read_statuses(&cluster, &config.status_topic, &active_topics, &audits, &events).await?;
    let plans = plans(&configs, plugins, config).await;
    let (configs, config_receiver) = watch::channel(configs);
    let assignment = watch::Sender::new(match config.sharing {
        Some(_) => LocalAssignment::Out,
        None => LocalAssignment::Alone,
    });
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
        fences: Fences::new(topic, group, config_receiver, assignment.subscribe()),
        baselines: Default::default(),
        stream_check: Default::default(),
        cleared_groups: Default::default(),
        lost_offsets,
        retention_probe: RetentionProbe::new(config),
        meters: MeterRegistry::default(),
        freshness: Default::default(),
        fills: Default::default(),
        is_log_crowded: Default::default(),
        statuses: watch::Sender::new(stored_statuses),
        assignment,
    };
    let shared = Arc::new(shared);
    Ok(Herder {
        config: config.clone(),
        plugins: plugins.clone(),
        cluster_id,
        runners: Runners::new(&shared),
        shared,
        configs,
        plans,
        folder: Folder::new(config.connectors_dir.clone()),
        peers: peers.into(),
        own_report: Default::default(),
        holds: holds.into(),
        config_tail: config_tail.into(),
        status_tail: status_tail.into(),
        dead_letters: Default::default(),
        wanted: Default::default(),
        round: Default::default(),
        joined: Default::default(),
        turn: Default::default(),
        pending_effects: Default::default(),
        acting: Default::default(),
        followers: Default::default(),
        trails: Default::default(),
        record_searches: Default::default(),
        probe: Default::default(),
    })
}

async fn plans(configs: &ConfigState, plugins: &Plugins, worker: &WorkerConfig) -> PlanCache {
    let plans = PlanCache::default();
    let each = configs.names().map(async |name| {
        let properties = configs.properties(name).cloned().unwrap_or_default();
        let planned = task_plan::plan_with_timeout(name, &properties, &[], plugins, worker).await;
        plans.set(name, configs.revision(name), planned, Division::Own);
    });
    // Plan concurrently, so that the timeouts of hanging validations overlap.
    join_all(each).await;
    plans
}

/// Returns the task configurations that should be stored for a connector in this target state.
pub(crate) fn wanted_tasks(target: TargetState, plan: &task_plan::Plan) -> &[Properties] {
    match target {
        TargetState::Started | TargetState::Paused => &plan.stored,
        TargetState::Stopped => &[],
    }
}

/// Returns the records that rewrite a connector's task configurations, if the stored ones are
/// incomplete or differ from this worker's plan.
pub(crate) fn changed_tasks(
    topic: &str,
    name: &str,
    configs: &ConfigState,
    planned: &Planned,
) -> Vec<OutgoingRecord> {
    let Ok(plan) = planned else { return Vec::new() };
    let wanted = wanted_tasks(configs.target(name), plan);
    let stored = configs.tasks(name).committed();
    if stored.is_none() {
        tracing::warn!(
            connector = name,
            "the stored task configurations are incomplete; rewriting them"
        );
    }
    let same = stored.is_some_and(|stored| stored.into_iter().eq(wanted));
    if same { Vec::new() } else { config_records::put_tasks(topic, name, wanted) }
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
