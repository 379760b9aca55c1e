//! The state of the whole server and of one connector, for `highwater status` and the console.
//! Uses `file_terms` and `full_log`.

mod assessment;
pub(crate) mod audit;
mod consumer_groups;
pub(crate) mod crowding;
mod history;
mod log_status;
mod pipelines;
mod rates;
mod records;
mod stream_clients;
mod stream_lag;
mod warnings;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Instant;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use highwater_access::{Operation, Resource, Session, sees_whole_pipelines};
use highwater_api::ConnectorState;
use highwater_api::overview::{
    ConnectorHealth, ConnectorKind, ConnectorOverview, Hold, LogOverview, PipelineOverview,
    ServerOverview, StateChange,
};
use highwater_api::problem::ErrorObject;
use highwater_api::snapshots::StaleTable;
use highwater_api::streams::StreamStatus;
use highwater_kafka_client::Bootstrap;
use highwater_pipeline_traits::cluster::Cluster;
use highwater_streams::Streams;
use highwater_worker::{ConnectorSummary, Worker, acknowledgements};
use jiff::Timestamp;
use parking_lot::Mutex;

use super::sink_target::has_incomplete_copy;
use crate::EmbeddedLog;
use crate::detailed_status::DetailedStatus;
use crate::file_terms::Wording;
use crate::response::connector_not_found;
use assessment::ConnectorAssessment;
use consumer_groups::ConsumerGroups;
use crowding::CrowdingReaders;
use history::{History, Sample};
use log_status::LogStatus;
pub use pipelines::pipeline_names;
use pipelines::{Connector, Parts, Stream};
use rates::Rates;
pub use records::file_terms;

/// The parts of the server that the overview reports on.
struct Overview {
    worker: Worker,
    streams: Streams,
    log: LogStatus,
    cluster: Cluster,
    histories: Mutex<HashMap<String, History>>,
    /// The consumer groups of the embedded log. `None` on Apache Kafka.
    groups: Option<ConsumerGroups>,
    crowding: CrowdingReaders,
    /// The streams' rates. They are sampled only by requests, because reading the streams' status
    /// makes them check their rules against the source databases.
    stream_rates: Mutex<Rates<String>>,
}

/// The pipelines of the overview, for the doctor and the metrics.
#[derive(Clone)]
pub struct PipelineConditions(Arc<Overview>);

impl PipelineConditions {
    /// Returns the pipelines that the user may describe. It makes no stream log in to a source.
    pub async fn pipelines(&self, session: &Session) -> Vec<PipelineOverview> {
        let Overview { worker, streams, .. } = &*self.0;
        let streams = stream_clients::of_all_servers(worker, streams.known_statuses());
        report(&self.0, None, streams, session).await.pipelines
    }
}

/// Starts sampling the connectors, and returns the routes. `embedded` is `None` on Apache Kafka.
pub(crate) fn router(
    worker: Worker,
    streams: Streams,
    embedded: Option<&EmbeddedLog>,
    bootstrap: &Bootstrap,
    crowding: CrowdingReaders,
) -> (Router, PipelineConditions) {
    let log = embedded.map_or_else(
        || LogStatus::of_kafka(bootstrap, worker.configs_topic()),
        |embedded| LogStatus::Embedded(embedded.log.clone()),
    );
    let overview = Arc::new(Overview {
        worker,
        streams,
        log,
        cluster: Cluster::new(bootstrap),
        histories: Mutex::default(),
        groups: embedded.map(|embedded| ConsumerGroups::new(embedded, bootstrap)),
        crowding,
        stream_rates: Mutex::default(),
    });
    tokio::spawn(keep_sampling(Arc::downgrade(&overview)));
    let routes = Router::new()
        .route("/highwater/v1/overview", get(server_overview))
        .route("/highwater/v1/overview/granted", get(granted_overview))
        .route("/highwater/v1/connectors/{name}/overview", get(connector_overview))
        .with_state(Arc::clone(&overview));
    (routes, PipelineConditions(overview))
}

async fn keep_sampling(overview: Weak<Overview>) {
    while let Some(overview) = overview.upgrade() {
        let next_sample = tokio::time::sleep(history::INTERVAL);
        let connectors = overview.worker.summaries();
        let sink_groups: HashSet<_> =
            connectors.iter().filter_map(|it| it.topics.group.clone()).collect();
        overview.sample(connectors);
        stream_clients::share(&overview.worker, &overview.streams);
        if let Some(groups) = &overview.groups {
            groups.sample(&sink_groups).await;
        }
        drop(overview);
        next_sample.await;
    }
}

async fn server_overview(
    State(overview): State<Arc<Overview>>,
    Extension(session): Extension<Session>,
) -> Json<ServerOverview> {
    let log = overview.log.overview().await;
    Json(report(&overview, log, overview.stream_entries(), &session).await)
}

/// Returns the server overview for a user who has grants only on individual resources. Omits the
/// log's status, which requires a grant on the cluster.
async fn granted_overview(
    State(overview): State<Arc<Overview>>,
    Extension(session): Extension<Session>,
) -> Json<ServerOverview> {
    Json(report(&overview, None, overview.stream_entries(), &session).await)
}

/// Reports the connectors, streams and pipelines that the user may describe.
async fn report(
    overview: &Overview,
    log: Option<LogOverview>,
    mut streams: Vec<StreamStatus>,
    session: &Session,
) -> ServerOverview {
    let stored_topics = overview.log.topics().await;
    let is_shown = |resource: Resource<'_>| session.allows(Operation::Describe, resource);
    let now = Timestamp::now();
    let mut summaries = overview.worker.summaries();
    let declared = records::declared(&overview.worker, &summaries, &streams, session);

    summaries.retain(|it| is_shown(Resource::Connector(&it.name)));
    let files: Vec<_> = declared.iter().filter_map(|(name, it)| it.terms(name)).collect();
    let mut connectors: Vec<_> = summaries.iter().map(|it| overview.entry(it, now)).collect();
    streams.retain(|it| is_shown(Resource::Stream(&it.name)));
    overview.crowding.add_warnings(&mut streams);
    stream_lag::mark_behind(&overview.cluster, &mut streams).await;
    let mut groups = overview.groups.as_ref().map(ConsumerGroups::latest).unwrap_or_default();
    groups.retain(|group| is_shown(Resource::Group(&group.name)));

    let steps = summaries.iter().zip(&connectors).map(|(summary, entry)| {
        let wording = Wording::of(&files, &entry.name);
        Connector::of(entry, wording, &summary.topics, summary.schema_topic.is_some())
    });
    let is_complete = sees_whole_pipelines(session);
    let mut pipelines = pipelines::assemble(Parts {
        connectors: steps.collect(),
        streams: streams.iter().map(Stream::of).collect(),
        groups,
        stored: stored_topics.as_ref(),
        files: records::file_problems(&overview.worker, session),
        declared,
        is_log_silent: overview.log.is_silent(),
        shows_topic: &|topic| is_shown(Resource::Topic(topic)),
        is_complete,
    });
    pipelines.iter_mut().for_each(warnings::add_commands);
    // The concerns above are printed from the connectors' own advice, so this comes after them.
    for entry in &mut connectors {
        files.iter().for_each(|file| file.reword(entry));
    }

    // Sort all healthy states alike, so that a connector keeps its row as it alternates between
    // moving and idle.
    connectors.sort_by_key(|it| ConnectorHealth::Moving.min(it.state.clone()));
    let mut counts: BTreeMap<ConnectorHealth, usize> = BTreeMap::new();
    for connector in &connectors {
        *counts.entry(connector.state.clone()).or_default() += 1;
    }

    // The states are ordered from the worst to the best.
    let blocked = counts.keys().any(|state| *state <= ConnectorHealth::Blocked)
        || streams.iter().any(|stream| stream.error.is_some())
        || log.as_ref().is_some_and(|log| matches!(log.error, Some(Some(_))));
    ServerOverview {
        at: format!("{now:.0}"),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        blocked,
        counts,
        connectors,
        streams,
        pipelines,
        pipelines_complete: is_complete,
        log,
    }
}

async fn connector_overview(
    State(overview): State<Arc<Overview>>,
    Path(name): Path<String>,
    session: Option<Extension<Session>>,
) -> Response {
    let Some(summary) = overview.worker.summary(&name) else { return connector_not_found(&name) };
    let files = session.map(|session| file_terms(&overview.worker, &session)).unwrap_or_default();
    let mut entry = overview.entry(&summary, Timestamp::now());
    files.iter().for_each(|file| file.reword(&mut entry));

    let histories = overview.histories.lock();
    let history = histories.get(&name);
    entry.samples = Some(history.map(History::points).unwrap_or_default());
    entry.changes = Some(history.map(History::changes).unwrap_or_default());
    Json(entry).into_response()
}

/// Returns a connector's state, such as `stopped`, if it may not have delivered the latest changes.
pub fn delay_of(connector: &ConnectorSummary) -> Option<String> {
    let status = DetailedStatus::of(&connector.status);
    let state =
        assessment::decide(connector, &status, history::Trend::default(), Timestamp::now()).state;
    (!state.is_well()).then(|| state.to_string())
}

fn sample_of(connector: &ConnectorSummary, status: &DetailedStatus, at: Timestamp) -> Sample {
    let lag_seconds = assessment::lag_seconds(connector, status, at);
    Sample { at, records: connector.records, lag_seconds }
}

impl Overview {
    /// Returns the status of every stream, with the rate at which it sends records to its clients.
    fn stream_entries(&self) -> Vec<StreamStatus> {
        let mut streams = stream_clients::of_all_servers(&self.worker, self.streams.statuses());
        let now = Instant::now();
        let mut rates = self.stream_rates.lock();
        rates.expire(now);
        for stream in &mut streams {
            let sent = stream.records_sent.as_ref().and_then(|count| count.parse().ok());
            stream.rate = Some(sent.and_then(|sent| rates.observe(stream.name.clone(), sent, now)));
        }
        streams
    }

    fn sample(&self, connectors: Vec<ConnectorSummary>) {
        let now = Timestamp::now();
        let mut histories = self.histories.lock();
        // The histories of deleted connectors are left in `previous`.
        let mut previous = std::mem::take(&mut *histories);
        for connector in connectors {
            let mut history = previous.remove(&connector.name).unwrap_or_else(|| History::new(now));
            let status = DetailedStatus::of(&connector.status);
            let sample = sample_of(&connector, &status, now);
            let ConnectorAssessment { state, sentence, error, .. } =
                assessment::decide(&connector, &status, history.trend(&sample), now);

            history.note(StateChange {
                at: format!("{now:.0}"),
                state: if state.is_well() { "running".to_owned() } else { state.to_string() },
                code: error.and_then(|error| error.body.code),
                sentence,
            });
            history.add(sample);
            histories.insert(connector.name, history);
        }
    }

    /// Returns a connector's entry in the overview.
    fn entry(&self, connector: &ConnectorSummary, now: Timestamp) -> ConnectorOverview {
        let status = DetailedStatus::of(&connector.status);
        let connector_part = &status.connector;
        let sample = sample_of(connector, &status, now);
        let trend = self.histories.lock().get(&connector.name).map(|it| it.trend(&sample));
        let assessed = assessment::decide(connector, &status, trend.unwrap_or_default(), now);

        // The numbers of a source that cannot be reached are from before the error.
        let is_retrying = assessed.state == ConnectorHealth::Waiting && assessed.error.is_some();
        let hold =
            connector_part.details.hold.as_ref().filter(|hold| hold.body.pressing || !is_retrying);
        let held_bytes = hold.and_then(|hold| hold.body.facts.get("behind_bytes")?.as_str());

        // A task that is not reading reports stale facts, whereas the source's retention is still
        // measured.
        let is_reading =
            assessed.state == ConnectorHealth::Behind || assessed.state > ConnectorHealth::Paused;
        let reported_bytes = if is_reading { status.task_fact("behind_bytes") } else { None };

        let lines = status.task_facts("warnings").flat_map(str::lines);
        let stale: Vec<StaleTable> = status.stale_tables().cloned().collect();
        let dead_letters = connector_part.details.dead_letters.clone();
        let is_incomplete = has_incomplete_copy(&status);
        let loss = assessment::loss(&status);
        let lacks_records = loss.is_some()
            || !stale.is_empty()
            || is_incomplete
            || dead_letters.as_deref().is_some_and(|count| count != "0");
        let audit =
            self.worker.audit(&connector.name).and_then(|it| audit::audit_overview(&it, now));

        // The time up to which a destination is complete is measured at intervals, and perhaps by another server. A
        // task's current report of a difference overrides it.
        let reports_difference = ["receiver_differs", "missed_changes", "history_incomplete"]
            .iter()
            .any(|name| status.task_fact(name).is_some());
        let time = |fact| if reports_difference { None } else { connector_part.fact(fact) };
        let fresh_until = time("complete_until").or_else(|| time("delivered_until"));
        let sentence = match time("complete_until") {
            Some(time) if assessed.state == ConnectorHealth::Idle && !lacks_records => {
                format!("{}; has every change up to {time}", assessed.sentence)
            }
            _ => assessed.sentence,
        };

        let crowding = self.crowding.warning_of_sink(&connector.name);
        let mut entry = ConnectorOverview {
            name: connector.name.clone(),
            kind: status.kind.clone().unwrap_or(ConnectorKind::Unknown),
            class: connector.class.clone(),
            state: assessed.state,
            sentence,
            at_rest: connector_part.state.as_ref().is_some_and(ConnectorState::is_inactive),
            since: assessed.since,
            fresh_until: fresh_until.map(str::to_owned),
            error: assessed.error.map(|error| ErrorObject::of(error.json)),
            warnings: lines.map(str::to_owned).chain(loss).chain(crowding).collect(),
            stale_tables: Some(stale),
            incomplete_copy: Some(is_incomplete),
            audit,
            rate: trend.and_then(|it| it.rate),
            lag_seconds: sample.lag_seconds,
            lag_bytes: reported_bytes.or(held_bytes).map(str::to_owned),
            lag_records: connector.lag_records.map(|it| it.to_string()),
            records: connector.records.map(|it| it.to_string()),
            skipped: connector.skipped.to_string(),
            hold: hold.and_then(|hold| Hold::of(&hold.json)),
            dead_letters,
            dead_letter_topic: connector.dead_letter_topic.clone(),
            ..Default::default()
        };

        if !entry.warnings.is_empty() {
            let all = acknowledgements(&self.worker);
            entry.warning_details = warnings::details(&entry, &status, &all);
            entry.warnings = entry.warning_details.iter().map(|it| it.text.clone()).collect();
        }

        let concerns = pipelines::connector_concerns(&entry, Wording::Commands);
        entry.needs_attention = concerns.iter().any(|it| it.needs_attention);
        entry
    }
}
