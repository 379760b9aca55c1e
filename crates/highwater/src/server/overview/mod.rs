//! The state of the whole server and of one connector, for `highwater status` and the console.
//! Uses `full_log`.

mod assessment;
mod history;
mod log_status;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use highwater_access::{Operation, Resource, Session};
use highwater_kafka::Bootstrap;
use highwater_log::Log;
use highwater_streams::Streams;
use highwater_worker::{ConnectorSummary, Worker};
use jiff::Timestamp;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::error::http_error;
use crate::output::items;
use assessment::{ConnectorAssessment, State as Health};
use history::{History, Sample};
use log_status::LogStatus;

/// The parts of the server that the overview reports on.
struct Overview {
    worker: Worker,
    streams: Streams,
    log: LogStatus,
    histories: Mutex<HashMap<String, History>>,
}

/// Starts sampling the connectors, and returns the routes. `log` is `None` on Apache Kafka.
pub(crate) fn router(
    worker: Worker,
    streams: Streams,
    log: Option<Log>,
    bootstrap: &Bootstrap,
) -> Router {
    let log = log.map_or_else(
        || LogStatus::of_kafka(bootstrap, worker.configs_topic()),
        LogStatus::Embedded,
    );
    let overview = Arc::new(Overview { worker, streams, log, histories: Mutex::default() });
    tokio::spawn(keep_sampling(Arc::downgrade(&overview)));
    Router::new()
        .route("/highwater/v1/overview", get(server))
        .route("/highwater/v1/overview/granted", get(granted))
        .route("/highwater/v1/connectors/{name}/overview", get(connector))
        .with_state(overview)
}

async fn keep_sampling(overview: Weak<Overview>) {
    while overview.upgrade().inspect(|overview| overview.sample()).is_some() {
        tokio::time::sleep(history::INTERVAL).await;
    }
}

async fn server(
    State(overview): State<Arc<Overview>>,
    Extension(pass): Extension<Session>,
) -> Json<Value> {
    let log = overview.log.json().await;
    report(&overview, log, &pass)
}

/// Returns the server overview for a user who has grants only on individual resources. Omits the
/// log's status, which requires a grant on the cluster.
async fn granted(
    State(overview): State<Arc<Overview>>,
    Extension(pass): Extension<Session>,
) -> Json<Value> {
    report(&overview, Value::Null, &pass)
}

/// Reports the connectors and streams that the user may describe.
fn report(overview: &Overview, log: Value, pass: &Session) -> Json<Value> {
    let is_shown = |resource: Resource<'_>| pass.allows(Operation::Describe, resource);
    let now = Timestamp::now();
    let mut summaries = overview.worker.summaries();
    summaries.retain(|it| is_shown(Resource::Connector(&it.name)));
    let mut connectors: Vec<_> = summaries.iter().map(|it| overview.entry(it, now)).collect();
    // Sort all healthy states alike, so that a connector keeps its row as it alternates between
    // moving and idle.
    connectors.sort_by_key(|(state, _)| Health::Moving.min(*state));
    let mut counts: BTreeMap<Health, usize> = BTreeMap::new();
    for (state, _) in &connectors {
        *counts.entry(*state).or_default() += 1;
    }
    let mut streams = overview.streams.status();
    streams.retain(|it| it["name"].as_str().is_some_and(|name| is_shown(Resource::Stream(name))));
    let is_blocked = counts.keys().any(|state| *state <= Health::Blocked)
        || streams.iter().chain([&log]).any(|it| it["error"].is_object());
    Json(json!({
        "at": format!("{now:.0}"),
        "version": env!("CARGO_PKG_VERSION"),
        "blocked": is_blocked,
        "counts": counts,
        "connectors": connectors.into_iter().map(|(_, entry)| entry).collect::<Value>(),
        "streams": streams,
        "log": log,
    }))
}

async fn connector(State(overview): State<Arc<Overview>>, Path(name): Path<String>) -> Response {
    let Some(summary) = overview.worker.summary(&name) else { return connector_not_found(&name) };
    let (_, mut entry) = overview.entry(&summary, Timestamp::now());
    let histories = overview.histories.lock();
    let history = histories.get(&name);
    entry["samples"] = history.map_or_else(|| json!([]), History::points);
    entry["changes"] = history.map_or_else(|| json!([]), History::changes);
    Json(entry).into_response()
}

pub(super) fn connector_not_found(name: &str) -> Response {
    let (what, remedy) = (format!("Connector {name} not found"), "highwater connector list");
    http_error(StatusCode::NOT_FOUND, "CONNECTOR_NOT_FOUND", &what, remedy)
}

fn sample_of(connector: &ConnectorSummary, at: Timestamp) -> Sample {
    Sample { at, records: connector.records, lag_seconds: assessment::lag_seconds(connector, at) }
}

impl Overview {
    fn sample(&self) {
        let (now, connectors) = (Timestamp::now(), self.worker.summaries());
        let mut histories = self.histories.lock();
        // The histories of deleted connectors are left in `previous`.
        let mut previous = std::mem::take(&mut *histories);
        for connector in connectors {
            let mut history = previous.remove(&connector.name).unwrap_or_else(|| History::new(now));
            let sample = sample_of(&connector, now);
            let ConnectorAssessment { state, sentence, error, .. } =
                assessment::decide(&connector, history.trend(&sample), now);
            let state = if state.is_well() { json!("running") } else { json!(state) };
            let (at, code) = (format!("{now:.0}"), &error["code"]);
            history.note(json!({ "at": at, "state": state, "code": code, "sentence": sentence }));
            history.add(sample);
            histories.insert(connector.name, history);
        }
    }

    /// Returns a connector's state, and its JSON entry for the overview. 64-bit numbers are strings
    /// (rule U1).
    fn entry(&self, connector: &ConnectorSummary, now: Timestamp) -> (Health, Value) {
        let sample = sample_of(connector, now);
        let trend = self.histories.lock().get(&connector.name).map(|it| it.trend(&sample));
        let verdict = assessment::decide(connector, trend.unwrap_or_default(), now);
        let own = &connector.status["connector"];
        // The numbers of a source that cannot be reached are from before the error.
        let is_retrying = verdict.state == Health::Waiting && verdict.error.is_object();
        let hold = &own["highwater"]["hold"];
        let hold = if is_retrying && hold["pressing"] != true { &Value::Null } else { hold };
        // A task that is not reading reports stale facts, whereas the source's retention is still
        // measured.
        let is_reading = verdict.state == Health::Behind || verdict.state > Health::Paused;
        let behind = assessment::facts(connector, "behind_bytes").next().filter(|_| is_reading);
        let warnings = assessment::facts(connector, "warnings").flat_map(str::lines);
        let tasks = items(&connector.status["tasks"]).iter();
        let stale: Vec<_> =
            tasks.flat_map(|task| items(&task["highwater"]["stale_tables"])).collect();
        let entry = json!({
            "name": connector.name,
            "type": connector.status["type"],
            "class": connector.class,
            "state": verdict.state,
            "sentence": verdict.sentence,
            "at_rest": matches!(own["state"].as_str(), Some("PAUSED" | "STOPPED")),
            "since": verdict.since,
            "needs_attention": verdict.state <= Health::Behind || hold["pressing"] == true || !stale.is_empty(),
            "error": verdict.error,
            "warnings": warnings.collect::<Vec<_>>(),
            "stale_tables": stale,
            "rate": trend.and_then(|it| it.rate),
            "lag_seconds": sample.lag_seconds,
            "lag_bytes": behind.or(hold["facts"]["behind_bytes"].as_str()),
            "lag_records": connector.lag_records.map(|it| it.to_string()),
            "records": connector.records.map(|it| it.to_string()),
            "skipped": connector.skipped.to_string(),
            "hold": hold,
            "dead_letters": own["highwater"]["dead_letters"],
            "dead_letter_topic": connector.dead_letter_topic,
        });
        (verdict.state, entry)
    }
}
