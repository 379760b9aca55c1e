//! The routes that show a webhook's latest requests, send one again, and send a test or a sample.

use axum::Json;
use axum::extract::State;
use highwater_api::delivery::{Attempt, AttemptId, AttemptRow, Attempts, Sample};
use highwater_connector::{AttemptContent, AttemptedRow, SampleRow};
use serde_json::Map;

use super::request::{Body, Form, Segments};
use super::{Answer, App};
use crate::herder::{Herder, Refusal, ResourceKind};
use crate::plan::SinkPipeline;
use crate::telemetry::attempts::{KeptAttempt, SHOWN_BODY_BYTES};

pub(crate) const LIST: &str = "/highwater/v1/connectors/{connector}/tasks/{task}/attempts";
pub(crate) const RESEND: &str = "/highwater/v1/connectors/{connector}/tasks/{task}/attempts/resend";
pub(crate) const TEST: &str = "/highwater/v1/connectors/{connector}/test";
pub(crate) const SAMPLE: &str = "/highwater/v1/connectors/{connector}/sample";

impl Form for AttemptId {
    const FORM: &'static str = r#"{"id": "ID"}"#;
}

impl Form for Sample {
    const FORM: &'static str = r#"{"table": "public.orders", "row": {"id": 1}, "key": ["id"]}"#;
}

pub(crate) async fn list(
    State(herder): App,
    Segments((name, task)): Segments<(String, u32)>,
) -> Answer<Attempts> {
    let sink = herder.registry.sink_pipeline(&name)?;
    let attempts = kept_attempts(&herder, &name, task)?;
    Ok(Json(Attempts {
        attempts: attempts.into_iter().map(|kept| to_response(&sink, kept)).collect(),
    }))
}

pub(crate) async fn resend(
    State(herder): App,
    Segments((name, task)): Segments<(String, u32)>,
    Body(AttemptId { id, .. }): Body<AttemptId>,
) -> Answer<Attempt> {
    let sink = herder.registry.sink_pipeline(&name)?;
    let mut attempts = kept_attempts(&herder, &name, task)?;
    attempts.retain(|kept| kept.attempt.id == id);
    if attempts.is_empty() {
        return Err(Refusal::BadRequest(format!(
            "Request {id:.40} is not among the latest requests of connector {name}"
        )));
    }

    let Some(repeater) = attempts.into_iter().find_map(|kept| kept.content.repeater) else {
        return Err(Refusal::BadRequest(format!(
            "Request {id:.40} cannot be sent again, because its body is no longer kept whole, or \
             because it could overwrite a newer row of a copy"
        )));
    };
    let Some((attempt, content)) = repeater.repeat().await else {
        return Err(Refusal::BadRequest(format!(
            "Request {id:.40} cannot be sent again, because its task has ended; a restarted task \
             sends all undelivered records"
        )));
    };
    Ok(Json(of_manual_request(&sink, attempt, content)))
}

pub(crate) async fn test(State(herder): App, Segments(name): Segments<String>) -> Answer<Attempt> {
    let sink = herder
        .registry
        .sink_pipeline(&name)?
        .fresh(&herder.config)
        .await
        .map_err(Refusal::Connector)?;
    let sent = sink.connector.send_test(&sink.config).await;
    let attempt = sent.map_err(|error| Refusal::Connector(sink.redactor.error(error)))?;
    let attempt = attempt.ok_or_else(|| not_a_webhook(&name))?;
    Ok(Json(of_manual_request(&sink, attempt, AttemptContent::default())))
}

pub(crate) async fn sample(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(sample): Body<Sample>,
) -> Answer<Attempt> {
    let sink = herder
        .registry
        .sink_pipeline(&name)?
        .fresh(&herder.config)
        .await
        .map_err(Refusal::Connector)?;
    let topics = herder.registry.properties(&name)?.remove("topics").unwrap_or_default();
    let sample = sample_row(sample, &topics).map_err(Refusal::BadRequest)?;

    let sent = sink.connector.send_sample(&sink.config, &sample).await;
    let sent = sent.map_err(|error| Refusal::BadRequest(sink.redactor.text(&error.what)))?;
    let (attempt, content) = sent.ok_or_else(|| not_a_webhook(&name))?;
    Ok(Json(of_manual_request(&sink, attempt, content)))
}

/// Checks a sample. `topics` is the sink's list of topics.
fn sample_row(sample: Sample, topics: &str) -> Result<SampleRow, String> {
    let Sample { table, row, key: mut key_columns, .. } = sample;
    if table.trim().is_empty() || row.is_empty() {
        return Err("A sample needs a table, and a row with at least one column".to_owned());
    }
    if key_columns.is_empty() {
        key_columns.extend(row.keys().next().cloned());
    }

    let mut key = Map::new();
    for column in key_columns {
        let Some(value) = row.get(&column) else {
            return Err(format!("The sample's row lacks the key column {column:.40}"));
        };
        key.insert(column, value.clone());
    }

    let topic = topics.split(',').map(str::trim).find(|topic| !topic.is_empty());
    Ok(SampleRow {
        topic: topic.unwrap_or("sample").to_owned(),
        table: table.trim().to_owned(),
        key: key.into(),
        row: row.into(),
    })
}

fn not_a_webhook(name: &str) -> Refusal {
    Refusal::BadRequest(format!("Connector {name} is not a webhook"))
}

fn kept_attempts(herder: &Herder, name: &str, task: u32) -> Result<Vec<KeptAttempt>, Refusal> {
    let Some(meter) = herder.shared.meters.of(name, task) else {
        let what = format!("Connector {name} has no task {task}");
        return Err(Refusal::Unknown(ResourceKind::Task, what));
    };
    let attempts = meter.attempts.lock().newest_first();
    Ok(attempts)
}

fn of_manual_request(
    sink: &SinkPipeline,
    attempt: highwater_connector::Attempt,
    content: AttemptContent,
) -> Attempt {
    to_response(sink, KeptAttempt::new(sink.redactor.attempt(attempt), content))
}

fn to_response(sink: &SinkPipeline, kept: KeptAttempt) -> Attempt {
    let KeptAttempt { attempt: sent, content, body_bytes } = kept;
    let shown = &content.body[..content.body.len().min(SHOWN_BODY_BYTES)];
    let body = (body_bytes > 0).then(|| sink.redactor.text(&String::from_utf8_lossy(shown)));
    let rows = content.rows.into_iter().map(|AttemptedRow { table, key, operation }| AttemptRow {
        table,
        key,
        operation: Some(operation.to_owned()),
    });

    Attempt {
        at: sent.at,
        id: sent.id,
        method: sent.method,
        records: sent.records,
        status: sent.status,
        error: sent.error,
        duration_ms: sent.duration_ms,
        response: sent.response,
        rows: rows.collect(),
        body,
        is_body_truncated: body_bytes > SHOWN_BODY_BYTES,
        can_resend: content.repeater.is_some(),
    }
}
