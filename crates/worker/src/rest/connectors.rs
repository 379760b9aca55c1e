//! Handlers for the REST paths under `/connectors`, except those for offsets.

use std::ops::RangeToInclusive;
use std::sync::atomic::Ordering;

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use highwater_api::internal::{ConnectorStatus as ShownStatus, TaskStatus};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::request::{
    Body, Configuration, Form, Params, RawProperties, Segments, Text, into_properties, truth,
};
use super::{Answer, App};
use crate::config::debezium;
use crate::config::masking;
use crate::herder::{Herder, OffsetChangeOptions, Put, Refusal, ResourceKind};
use crate::plugins::{Plugin, Properties};
use crate::status::{ConnectorStatus, KnownStatus, RemoteStatus, State as TaskState};
use crate::storage::{Restart as RestartOptions, TargetState};

/// Handles `GET /connectors`. `expand` may be repeated, and unknown values are ignored.
pub(crate) async fn list(
    State(herder): App,
    Params(query): Params<Vec<(String, String)>>,
) -> Json<Value> {
    let names = herder.names();
    let expand = |what: &str| query.iter().any(|(key, value)| key == "expand" && value == what);
    let status = expand("status");
    let info = expand("info");
    if !query.iter().any(|(key, _)| key == "expand") {
        return Json(json!(names));
    }

    let entry = |name: &String| {
        let mut entry = Map::new();
        // Omit a connector that was deleted meanwhile.
        if status {
            entry.insert("status".to_owned(), status_json(&herder, name).ok()?);
        }
        if info {
            entry.insert("info".to_owned(), info_json(&herder, name).ok()?);
        }
        Some((name.clone(), Value::Object(entry)))
    };
    Json(Value::Object(names.iter().filter_map(entry).collect()))
}

/// Body of `POST /connectors`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Create {
    #[serde(default)]
    name: Text,
    #[serde(default)]
    config: Option<RawProperties>,
    #[serde(default)]
    initial_state: Option<String>,
}

impl Form for Create {
    const FORM: &'static str =
        r#"{"name": "NAME", "config": {"KEY": VALUE, …}}: the connector's keys go under "config""#;
}

/// The characters that Kafka Connect trims from a name: those of Java's `String.trim`.
const BLANK: RangeToInclusive<char> = ..=' ';

pub(crate) async fn create(
    State(herder): App,
    Body(create): Body<Create>,
) -> Result<Response, Refusal> {
    let properties = into_properties(create.config.unwrap_or_default())?;
    let name = create.name.into_inner().unwrap_or_default();
    let name = name.trim_matches(|char| BLANK.contains(&char)).to_owned();
    let target = match create.initial_state.as_deref() {
        None => TargetState::Started,
        Some(text) => TargetState::from_initial(text).ok_or_else(|| {
            Refusal::BadRequest(format!(
                "initial_state is {text}; it must be RUNNING, PAUSED or STOPPED"
            ))
        })?,
    };
    herder.check_undeclared(&name)?;
    herder.create(&name, properties, target).await?;
    created(&herder, &name)
}

fn created(herder: &Herder, name: &str) -> Result<Response, Refusal> {
    let location = [(header::LOCATION, format!("/connectors/{}", segment(name)))];
    Ok((StatusCode::CREATED, location, Json(info_json(herder, name)?)).into_response())
}

pub(crate) async fn info(State(herder): App, Segments(name): Segments<String>) -> Answer {
    info_json(&herder, &name).map(Json)
}

pub(crate) async fn config(State(herder): App, Segments(name): Segments<String>) -> Answer {
    Ok(Json(json!(masked(&herder, &herder.properties(&name)?))))
}

pub(crate) async fn put_config(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(Configuration(given)): Body<Configuration>,
) -> Result<Response, Refusal> {
    let properties = into_properties(given)?;
    herder.check_undeclared(&name)?;
    let before = herder.properties(&name).unwrap_or_default();
    match herder.put_config(&name, properties).await? {
        Put::Created => created(&herder, &name),
        Put::Updated => Ok(updated(&herder, &name, &before)?.into_response()),
    }
}

fn updated(herder: &Herder, name: &str, before: &Properties) -> Answer {
    let mut info = info_json(herder, name)?;
    let after = herder.properties(name)?;
    if let Some(warning) = Herder::reselection_warning(before, &after) {
        tracing::warn!(connector = name, "{warning}");
        info["warnings"] = json!([warning]);
    }
    Ok(Json(info))
}

/// Query parameters of `PATCH`, a Highwater extension.
#[derive(Deserialize)]
pub(crate) struct Condition {
    /// The revision from a plan, which the configuration must still have.
    revision: Option<String>,
}

pub(crate) async fn patch_config(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(condition): Params<Condition>,
    Body(Configuration(given)): Body<Configuration>,
) -> Answer {
    let patch = given.into_iter().map(|(key, value)| (key, value.into_inner())).collect();
    herder.check_undeclared(&name)?;
    let before = herder.properties(&name).unwrap_or_default();
    herder.patch_config(&name, &patch, condition.revision.as_deref()).await?;
    updated(&herder, &name, &before)
}

/// Query parameters of `DELETE`, a Highwater extension.
#[derive(Deserialize)]
pub(crate) struct Delete {
    /// Whether to release the resources that the source holds for the connector.
    #[serde(default)]
    release: bool,
}

/// Deletes a connector. As in Kafka Connect, the response has no body, unless `release` is set:
/// then it names the released resources.
pub(crate) async fn delete(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(query): Params<Delete>,
    super::Requester(who): super::Requester,
) -> Result<Response, Refusal> {
    herder.check_undeclared(&name)?;
    if !query.release {
        herder.delete(&name).await?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    if herder.properties(&name).is_err() {
        let released = Box::pin(herder.release_left(&name)).await?;
        return Ok(Json(json!({ "released": released })).into_response());
    }

    let released = herder.release(&name).await?;
    // The offset can no longer be resumed from, and would make a new connector of this name fail.
    let terms = OffsetChangeOptions {
        allow_skip: Some(true),
        reason: "the source resources for this offset were released".to_owned(),
        who,
        ..OffsetChangeOptions::default()
    };
    herder.reset_offsets(&name, &terms).await?;
    herder.delete(&name).await?;
    Ok(Json(json!({ "released": released })).into_response())
}

pub(crate) async fn status(State(herder): App, Segments(name): Segments<String>) -> Answer {
    status_json(&herder, &name).map(Json)
}

/// Query of `POST …/restart` (KIP-745).
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Restart {
    #[serde(default, deserialize_with = "truth")]
    include_tasks: bool,
    #[serde(default, deserialize_with = "truth")]
    only_failed: bool,
}

/// Returns true if the task is healthy, so that its restart means that the operator acknowledges its
/// warnings. A task that has failed or is stalled is restarted for that reason, perhaps by a script.
fn is_working(herder: &Herder, name: &str, id: u32, task: &KnownStatus) -> bool {
    let meter = herder.shared.meters.of(name, id);
    matches!(task.state(), TaskState::Running | TaskState::Paused)
        && !task.remote().is_some_and(RemoteStatus::is_stalled)
        && meter.is_none_or(|meter| !meter.target_wait.is_failing.load(Ordering::Relaxed))
}

/// Handles a request to restart a connector.
///
/// All of a connector's code runs in its tasks. A request without `includeTasks` therefore restarts
/// nothing, and only validates an invalid configuration again.
pub(crate) async fn restart(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(query): Params<Restart>,
) -> Result<Response, Refusal> {
    let status = herder
        .status(&name)
        .map_err(|_| Refusal::NotFound(format!("Unknown connector: {name}")))?;
    let affected = |part: &KnownStatus| !query.only_failed || part.state() == TaskState::Failed;
    let is_connector_affected = affected(&status.connector);
    let tasks: Vec<u32> = status
        .tasks
        .iter()
        .filter_map(|(id, task)| (query.include_tasks && affected(task)).then_some(*id))
        .collect();
    let wanted = RestartOptions { tasks: query.include_tasks, only_failed: query.only_failed };
    let are_working = status.tasks.iter().all(|(id, task)| is_working(&herder, &name, *id, task));
    if !tasks.is_empty() && !query.only_failed && are_working {
        herder.clear_shortfall(&name, None).await?;
    }

    herder.restart(&name, wanted).await?;
    if !query.include_tasks && !query.only_failed {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }

    let mut restarting_status = status;
    if is_connector_affected {
        restarting_status.connector = restarting_status.connector.restarting();
    }

    for id in tasks {
        restarting_status.tasks.entry(id).and_modify(|task| *task = task.clone().restarting());
    }
    Ok((StatusCode::ACCEPTED, Json(status_of(&herder, &name, &restarting_status))).into_response())
}

pub(crate) async fn pause(
    State(herder): App,
    Segments(name): Segments<String>,
) -> Result<StatusCode, Refusal> {
    herder.set_target(&name, TargetState::Paused).await?;
    Ok(StatusCode::ACCEPTED)
}

pub(crate) async fn resume(
    State(herder): App,
    Segments(name): Segments<String>,
) -> Result<StatusCode, Refusal> {
    herder.set_target(&name, TargetState::Started).await?;
    Ok(StatusCode::ACCEPTED)
}

pub(crate) async fn stop(
    State(herder): App,
    Segments(name): Segments<String>,
) -> Result<StatusCode, Refusal> {
    herder.set_target(&name, TargetState::Stopped).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn tasks(State(herder): App, Segments(name): Segments<String>) -> Answer {
    herder.properties(&name)?;
    let configs = herder.configs().tasks(&name).clone();
    let task = |(id, properties): (u32, &Properties)| {
        json!({
            "id": task_id(&name, id),
            "config": masked(&herder, properties)
        })
    };
    let tasks: Vec<_> = (0..).zip(configs.committed().unwrap_or_default()).map(task).collect();
    Ok(Json(json!(tasks)))
}

pub(crate) async fn task_status(
    State(herder): App,
    Segments((name, task)): Segments<(String, String)>,
) -> Result<Json<TaskStatus>, Refusal> {
    let text = || format!("No status found for task {name}-{task}");
    let missing = || Refusal::Unknown(ResourceKind::Task, text());
    let status = herder.status(&name).map_err(|_| Refusal::NotFound(text()))?;
    let id = task.parse().map_err(|_| missing())?;
    let found = status.shown_task(id, &herder.config.worker_id, version(&herder, &name));
    found.map(Json).ok_or_else(missing)
}

pub(crate) async fn restart_task(
    State(herder): App,
    Segments((name, task)): Segments<(String, String)>,
) -> Result<StatusCode, Refusal> {
    let unknown = || Refusal::NotFound(format!("Unknown connector: {name}"));
    let status = herder.status(&name).map_err(|_| unknown())?;
    match task.parse() {
        Ok(id) if let Some(task) = status.tasks.get(&id) => {
            if is_working(&herder, &name, id, task) {
                herder.clear_shortfall(&name, Some(id)).await?;
            }
            herder.restart_task(&name, id)?;
        }
        _ => {
            return Err(Refusal::Unknown(
                ResourceKind::Task,
                format!("Unknown task: {name}-{task}"),
            ));
        }
    }
    Ok(StatusCode::NO_CONTENT)
}

fn info_json(herder: &Herder, name: &str) -> Result<Value, Refusal> {
    let properties = herder.properties(name)?;
    Ok(json!({
        "name": name,
        "config": masked(herder, &properties),
        "tasks": task_ids(herder, name),
        "type": kind(herder, name),
    }))
}

fn status_json(herder: &Herder, name: &str) -> Result<Value, Refusal> {
    Ok(json!(status_of(herder, name, &herder.status(name)?)))
}

pub(crate) fn status_of(herder: &Herder, name: &str, status: &ConnectorStatus) -> ShownStatus {
    let worker_id = &herder.config.worker_id;
    let version = version(herder, name);
    let mut connector = status.shown_connector(worker_id, version);
    herder.add_freshness(name, &mut connector);
    if let Some(count) = herder.pending_dead_letters(name) {
        connector.highwater["dead_letters"] = count.to_string().into();
    }

    ShownStatus {
        name: name.to_owned(),
        connector,
        tasks: status.shown_tasks(worker_id, version),
        direction: kind(herder, name).into(),
    }
}

/// Returns Kafka Connect's connector type, or `unknown` if no build has the class.
fn kind(herder: &Herder, name: &str) -> &'static str {
    let properties = herder.properties(name).unwrap_or_default();
    match herder.missing_class(&properties) {
        Some(class) if class.is_source => "source",
        Some(_) => "sink",
        None => herder.plugin(&properties).map_or("unknown", Plugin::kind),
    }
}

fn version<'a>(herder: &'a Herder, name: &str) -> Option<&'a str> {
    let properties = herder.properties(name).ok()?;
    Some(herder.plugin(&properties)?.version())
}

fn masked(herder: &Herder, properties: &Properties) -> Properties {
    masking::masked(herder.plugin(properties), &debezium::as_given(properties))
}

fn task_ids(herder: &Herder, name: &str) -> Vec<Value> {
    let tasks = herder.configs().task_count(name);
    (0..).take(tasks).map(|id| task_id(name, id)).collect()
}

fn task_id(name: &str, id: u32) -> Value {
    json!({ "connector": name, "task": id })
}

/// Percent-encodes a name as one path segment (RFC 3986). Like Kafka Connect, leaves allowed
/// characters unencoded.
pub(crate) fn segment(name: &str) -> String {
    let mut encoded = String::with_capacity(name.len());
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.~!$&'()*+,=:@".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}
