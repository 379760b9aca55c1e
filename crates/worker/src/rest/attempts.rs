//! The routes that show a webhook's latest requests, and send a test request.

use axum::Json;
use axum::extract::State;
use highwater_api::build;
use highwater_api::delivery::{Attempt, AttemptRow, Attempts};
use highwater_connector::internal::AttemptedRow;

use super::request::Segments;
use super::{Answer, App};
use crate::herder::{Refusal, ResourceKind};
use crate::telemetry::attempts::shortened;

pub(crate) const LIST: &str = "/highwater/v1/connectors/{connector}/tasks/{task}/attempts";
pub(crate) const TEST: &str = "/highwater/v1/connectors/{connector}/test";

pub(crate) async fn list(
    State(herder): App,
    Segments((name, task)): Segments<(String, u32)>,
) -> Answer<Attempts> {
    herder.sink_pipeline(&name)?;
    let missing =
        || Refusal::Unknown(ResourceKind::Task, format!("Connector {name} has no task {task}"));
    let meter = herder.shared.meters.of(&name, task).ok_or_else(missing)?;
    let attempts = meter.attempts.lock().newest_first();
    Ok(Json(build!(Attempts {
        attempts: attempts.into_iter().map(|(sent, rows)| body(sent, rows)).collect()
    })))
}

pub(crate) async fn test(State(herder): App, Segments(name): Segments<String>) -> Answer<Attempt> {
    let sink =
        herder.sink_pipeline(&name)?.fresh(&herder.config).await.map_err(Refusal::Connector)?;
    let sent = sink.connector.send_test(&sink.config).await;
    let attempt = sent.map_err(|error| Refusal::Connector(sink.redactor.error(error)))?;
    let attempt =
        attempt.ok_or_else(|| Refusal::BadRequest(format!("Connector {name} is not a webhook")))?;
    Ok(Json(body(shortened(sink.redactor.attempt(attempt)), Vec::new())))
}

fn body(sent: highwater_connector::Attempt, rows: Vec<AttemptedRow>) -> Attempt {
    let rows =
        rows.into_iter().map(|AttemptedRow { table, key }| build!(AttemptRow { table, key }));

    build!(Attempt {
        at: sent.at,
        id: sent.id,
        method: sent.method,
        records: sent.records,
        status: sent.status,
        error: sent.error,
        duration_ms: sent.duration_ms,
        response: sent.response,
        rows: rows.collect()
    })
}
