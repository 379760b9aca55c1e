//! Stream status endpoints under `/highwater/v1/streams`.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use highwater_api::problem::ErrorObject;
use highwater_api::streams::{ClientLag, StreamList, StreamSession, StreamStatus, TrailOffsets};
use highwater_api::warnings::WarningDetails;
use highwater_cdc::source::CodedWarning;

use crate::api_error::ApiError;
use crate::registry::{SessionStatus, Stream};
use crate::retention::{self, Retention};
use crate::service::Service;
use crate::source::log::TopicPartition;

/// The number of slowest clients listed in a stream's status summary.
const SLOWEST_CLIENTS: usize = 5;

/// Returns a status summary of every stream.
pub(crate) async fn list(State(service): State<Arc<Service>>) -> Json<StreamList> {
    Json(StreamList { streams: all(&service) })
}

/// Checks the streams whose warnings are old, in the background and one at a time, so that an
/// overview neither waits for a source nor opens many connections to it.
fn refresh_warnings(service: Arc<Service>) {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
    runtime.spawn(async move {
        let Ok(_only_refresh) = service.refreshing.try_lock() else { return };
        for stream in service.registry.all() {
            if stream.checker.is_stale(&stream.resource, &service.schemas).await {
                service.warnings(&stream).await;
            }
        }
    });
}

pub(crate) fn all(service: &Arc<Service>) -> Vec<StreamStatus> {
    refresh_warnings(service.clone());
    cached_statuses(service)
}

/// Returns each stream's status, with the warnings of its last check.
pub(crate) fn cached_statuses(service: &Service) -> Vec<StreamStatus> {
    let mut streams: Vec<StreamStatus> =
        service.registry.all().iter().map(|stream| summarize(stream)).collect();
    streams.extend(service.registry.unreadable().iter().map(|unreadable| StreamStatus {
        name: unreadable.stream.clone(),
        activity: "unavailable: the stored stream definition cannot be read".to_owned(),
        error: Some(ErrorObject::of(unreadable.error().to_json())),
        ..Default::default()
    }));
    streams
}

/// Returns one stream's status, including its connections.
pub(crate) async fn show(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
) -> Result<Json<StreamStatus>, ApiError> {
    let stream = service.stream(&name).await?;
    // The summary has the warnings of the latest check.
    service.warnings(&stream).await;
    let mut status = summarize(&stream);
    let sessions = stream.sessions();
    status.sessions = Some(sessions.iter().map(|session| describe(session)).collect());
    status.trail = Some(trail(&service, &stream.resource.source()).await);
    Ok(Json(status))
}

fn details(stream: &Stream, warnings: &[CodedWarning]) -> Vec<WarningDetails> {
    let details = warnings.iter().map(|warning| {
        let mut subjects = warning.subjects.clone();
        if subjects.is_empty() {
            subjects.push(stream.name.clone());
        }
        WarningDetails {
            text: warning.text.clone(),
            code: Some(warning.code.clone()),
            subjects,
            ..Default::default()
        }
    });
    details.collect()
}

/// Returns the retention and write rate of a stream's topic.
pub(crate) async fn retention(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
) -> Result<Json<Retention>, ApiError> {
    Ok(Json(retention::measure(service.log.as_ref(), &*service.stream(&name).await?).await?))
}

fn summarize(stream: &Stream) -> StreamStatus {
    let warnings = stream.checker.latest();
    let sessions = stream.sessions();
    let source = stream.resource.source();
    let mut clients: Vec<_> = sessions.iter().map(|it| (it.lag(), &it.consumer)).collect();
    clients.sort_by_key(|(lag, _)| std::cmp::Reverse(*lag));
    let slowest = clients.iter().take(SLOWEST_CLIENTS);
    let slowest = slowest.map(|&(lag, name)| ClientLag {
        consumer: name.clone(),
        lag: lag.map(|it| it.to_string()),
    });
    let sent: u64 = sessions.iter().map(|session| session.progress.lock().records).sum();
    StreamStatus {
        name: stream.name.clone(),
        topic: Some(source.topic),
        partition: Some(source.partition),
        contract: Some(stream.resource.contract().to_string()),
        quality_of_service: Some(stream.resource.quality_of_service.name().to_owned()),
        connections: Some(sessions.len()),
        records_sent: Some(sent.to_string()),
        activity: activity(&sessions),
        warnings: Some(warnings.iter().map(|warning| warning.text.clone()).collect()),
        warning_details: details(stream, &warnings),
        slowest_clients: Some(slowest.collect()),
        ..Default::default()
    }
}

/// Returns one sentence that tells an operator what a stream's connections are currently doing
/// (rule U4 in `internals/invariants.md`).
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

fn describe(session: &SessionStatus) -> StreamSession {
    let progress = *session.progress.lock();
    StreamSession {
        id: session.id.to_string(),
        since: session.since.clone(),
        consumer: session.consumer.clone(),
        begin: session.begin.to_owned(),
        shard: session.shard.map(|shard| shard.to_string()),
        quality_of_service: session.quality_of_service.name().to_owned(),
        last_sent_offset: progress.last_sent.map(|offset| offset.to_string()),
        next_offset: progress.next.to_string(),
        lag: session.lag().map(|lag| lag.to_string()),
        records_sent: progress.records.to_string(),
        bytes_sent: progress.bytes.to_string(),
        duplicates_suppressed: progress.suppressed.to_string(),
    }
}

/// Returns the start and end offsets (watermarks) of a stream's topic partition, or the
/// error that prevented reading them.
async fn trail(service: &Service, source: &TopicPartition) -> TrailOffsets {
    match service.log.watch(source).await {
        Ok(watermarks) => {
            let watermarks = *watermarks.borrow();
            TrailOffsets {
                log_start: Some(watermarks.log_start.to_string()),
                high_watermark: Some(watermarks.high_watermark.to_string()),
                last_stable: Some(watermarks.last_stable.to_string()),
                ..Default::default()
            }
        }
        Err(error) => TrailOffsets { unknown: Some(error.to_string()), ..Default::default() },
    }
}
