//! Handlers for the REST paths under `/admin/loggers`, which read and set log levels as in Kafka
//! Connect.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::bodies::LoggerLevel;
use super::request::{Body, Params, RawProperties, Segments};
use super::{Answer, App};
use crate::herder::{Refusal, ResourceKind};
use crate::storage::{LOGGER, record};
use crate::telemetry::{LogLevel, Logger, ROOT};

/// Query parameters of a level change. Any scope other than `cluster` means this worker only.
#[derive(Deserialize)]
pub(crate) struct ScopeQuery {
    #[serde(default)]
    scope: String,
}

pub(crate) async fn list(State(herder): App) -> Json<Value> {
    let all = herder.config.loggers.all();
    Json(
        all.into_iter()
            .map(|(name, logger)| (name, logger_json(logger)))
            .collect::<Map<_, _>>()
            .into(),
    )
}

pub(crate) async fn get(State(herder): App, Segments(name): Segments<String>) -> Answer {
    let found = herder.config.loggers.all().get(canonical(&name)).copied();
    found
        .map(logger_json)
        .map(Json)
        .ok_or_else(|| Refusal::Unknown(ResourceKind::Logger, format!("Logger {name} not found.")))
}

pub(crate) async fn set(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(query): Params<ScopeQuery>,
    Body(mut given): Body<RawProperties>,
) -> Result<Response, Refusal> {
    let wanted = given.remove("level").and_then(|level| level.into_inner()).ok_or_else(|| {
        Refusal::BadRequest("Desired 'level' parameter was not specified in request.".to_owned())
    })?;
    let level = LogLevel::from_name(&wanted).ok_or_else(|| {
        Refusal::Unknown(ResourceKind::LogLevel, format!("invalid log level '{wanted}'."))
    })?;
    let name = canonical(&name);
    if query.scope.eq_ignore_ascii_case("cluster") {
        herder.config.loggers.set(name, level);
        // Do not store unknown logger names, which would stay in the topic forever.
        if herder.config.loggers.all().contains_key(name) {
            // Kafka Connect's format. Running workers apply the record, but starting workers ignore
            // it.
            let key = format!("{LOGGER}{name}");
            let value = json!({ "level": level.name() });
            let level_record = record(&herder.config.configs_topic, &key, Some(&value));
            herder.shared.journal.write(vec![level_record]).await.map_err(Refusal::Log)?;
        }
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    Ok(Json(herder.config.loggers.set(name, level)).into_response())
}

fn canonical(name: &str) -> &str {
    if name.eq_ignore_ascii_case(ROOT) { ROOT } else { name }
}

fn logger_json(logger: Logger) -> Value {
    json!(LoggerLevel { level: logger.level.name(), last_modified: logger.last_modified })
}
