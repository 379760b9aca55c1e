//! Stream status endpoints under `/highwater/v1/streams`.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use serde_json::{Value, json};

use crate::api_error::ApiError;
use crate::registry::{SessionStatus, Stream};
use crate::retention::{self, Retention};
use crate::service::Service;
use crate::source::log::TopicPartition;

/// The number of slowest clients listed in a stream's status summary.
const SLOWEST_CLIENTS: usize = 5;

/// Returns a status summary of every stream.
pub(crate) async fn list(State(service): State<Arc<Service>>) -> Json<Value> {
    Json(json!({"streams": all(&service)}))
}

/// Checks the streams whose warnings are old, in the background and one at a time, so that an
/// overview neither waits for a source nor opens many connections to it.
fn refresh_warnings(service: Arc<Service>) {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
    runtime.spawn(async move {
        let Ok(_only_refresh) = service.refreshing.try_lock() else { return };
        for stream in service.registry.all() {
            if stream.checker.is_stale() {
                service.warnings(&stream).await;
            }
        }
    });
}

pub(crate) fn all(service: &Arc<Service>) -> Vec<Value> {
    refresh_warnings(service.clone());
    let mut streams: Vec<Value> =
        service.registry.all().iter().map(|stream| brief(stream)).collect();
    streams.extend(service.registry.unreadable().iter().map(|unreadable| {
        json!({
            "name": unreadable.stream,
            "activity": "unavailable: the stored stream definition cannot be read",
            "error": unreadable.error().to_json(),
        })
    }));
    streams
}

/// Returns one stream's status, including its connections.
pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let stream = service.stream(&name).await?;
    let mut status = brief(&stream);
    let sessions = stream.sessions();
    status["sessions"] = sessions.iter().map(|session| describe(session)).collect();
    status["trail"] = trail(&service, &stream.resource.source()).await;
    status["warnings"] =
        service.warnings(&stream).await.into_iter().map(|warning| warning.what).collect();
    Ok(Json(status))
}

/// Returns the retention and write rate of a stream's topic.
pub(crate) async fn retention(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
) -> Result<Json<Retention>, ApiError> {
    Ok(Json(retention::measure(service.log.as_ref(), &*service.stream(&name).await?).await?))
}

fn brief(stream: &Stream) -> Value {
    let sessions = stream.sessions();
    let source = stream.resource.source();
    let mut clients: Vec<_> = sessions.iter().map(|it| (it.lag(), &it.consumer)).collect();
    clients.sort_by_key(|(lag, _)| std::cmp::Reverse(*lag));
    let slowest = clients.iter().take(SLOWEST_CLIENTS);
    let slowest =
        slowest.map(|(lag, name)| json!({"consumer": name, "lag": lag.map(|it| it.to_string())}));
    json!({
        "name": stream.name,
        "topic": source.topic,
        "partition": source.partition,
        "contract": stream.resource.contract().to_string(),
        "qualityOfService": stream.resource.quality_of_service,
        "connections": sessions.len(),
        "records_sent": sessions.iter().map(|session| session.progress.lock().records).sum::<u64>().to_string(),
        "activity": activity(&sessions),
        "warnings": stream.checker.latest(),
        "slowest_clients": slowest.collect::<Value>(),
    })
}

/// Returns one sentence that tells an operator what a stream's connections are currently doing
/// (rule U4 in `docs/reference/invariants.md`).
fn activity(sessions: &[Arc<SessionStatus>]) -> String {
    let lags: Vec<Option<i64>> = sessions.iter().map(|session| session.lag()).collect();
    let behind = lags.iter().filter(|lag| lag.is_some_and(|lag| lag > 0)).count();
    let unknown = lags.iter().filter(|lag| lag.is_none()).count();
    match (sessions.len(), behind, unknown) {
        (0, _, _) => "no clients connected".to_owned(),
        (all, 0, 0) => format!("{all} connected, all of them at the end of the trail"),
        (all, _, 0) => format!("{all} connected, {behind} of them behind the end of the trail"),
        (all, _, _) => {
            format!("{all} connected, {behind} behind the end of the trail, {unknown} unknown")
        }
    }
}

/// Returns a connection's status as JSON. 64-bit numbers are written as strings, because JavaScript
/// would round them (rule U1 in `docs/reference/invariants.md`).
fn describe(session: &SessionStatus) -> Value {
    let progress = *session.progress.lock();
    json!({
        "id": session.id.to_string(),
        "since": session.since,
        "consumer": session.consumer,
        "begin": session.begin,
        "shard": session.shard.map(|shard| shard.to_string()),
        "qualityOfService": session.quality_of_service,
        "last_sent_offset": progress.last_sent.map(|offset| offset.to_string()),
        "next_offset": progress.next.to_string(),
        "lag": session.lag().map(|lag| lag.to_string()),
        "records_sent": progress.records.to_string(),
        "bytes_sent": progress.bytes.to_string(),
        "duplicates_suppressed": progress.suppressed.to_string(),
    })
}

/// Returns the start and end offsets (watermarks) of a stream's topic partition as JSON, or the
/// error that prevented reading them.
async fn trail(service: &Service, source: &TopicPartition) -> Value {
    match service.log.watch(source).await {
        Ok(edges) => {
            let edges = *edges.borrow();
            json!({
                "log_start": edges.log_start.to_string(),
                "high_watermark": edges.high_watermark.to_string(),
                "last_stable": edges.last_stable.to_string(),
            })
        }
        Err(error) => json!({"unknown": error.to_string()}),
    }
}
