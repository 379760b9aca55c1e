//! Handlers for the REST paths under `/connectors`, except those for offsets.

use std::ops::RangeToInclusive;
use std::sync::atomic::Ordering;

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use highwater_api::{ConnectorStatus as ShownStatus, TaskStatus};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::bodies::{
    ConnectorInfo, ConnectorList, ExpandedConnector, MaskedConfig, Released, TaskId, TaskInfo,
};
use super::request::{
    Body, Configuration, Form, Params, RawProperties, Segments, Text, into_properties, truth,
};
use super::schema_types::{nullable, scalar};
use super::{Answer, App};
use crate::config::{debezium, masking};
use crate::herder::{Herder, OffsetChangeOptions, Put, Refusal, ResourceKind, reselection_warning};
use crate::plugins::{Plugin, Properties};
use crate::status::{ConnectorStatus, KnownStatus, RemoteStatus, State as TaskState};
use crate::storage::{Restart as RestartOptions, TargetState};

/// Handles `GET /connectors`. `expand` may be repeated, and unknown values are ignored.
pub(crate) async fn list(
    State(herder): App,
    Params(query): Params<Vec<(String, String)>>,
) -> Json<Value> {
    let names = herder.registry.names();
    let expansions = query.iter().filter(|(key, _)| key == "expand");
    let expansions: Vec<_> = expansions.map(|(_, value)| value.as_str()).collect();
    if expansions.is_empty() {
        return Json(json!(ConnectorList::Names(names)));
    }

    let entries =
        names.iter().filter_map(|name| Some((name.clone(), expanded(&herder, name, &expansions)?)));
    Json(json!(ConnectorList::Expanded(entries.collect())))
}

/// Returns `None` for a connector that was deleted meanwhile.
fn expanded(herder: &Herder, name: &str, expansions: &[&str]) -> Option<ExpandedConnector> {
    let mut entry = ExpandedConnector::default();
    if expansions.contains(&"status") {
        entry.status = Some(status_of(herder, name, &herder.statuses.status(name).ok()?));
    }
    if expansions.contains(&"info") {
        entry.info = Some(info_of(herder, name).ok()?);
    }
    Some(entry)
}

/// Body of `POST /connectors`.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewConnector")]
pub(crate) struct Create {
    #[serde(default)]
    #[schemars(schema_with = "scalar")]
    name: Text,
    #[schemars(with = "Configuration")]
    config: Option<RawProperties>,
    /// RUNNING, PAUSED or STOPPED, case-insensitive.
    #[serde(default)]
    #[schemars(schema_with = "nullable::<String>")]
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
    herder.folder.check_undeclared(&name)?;
    herder.config_editor.create(&name, properties, target).await?;
    created(&herder, &name)
}

fn created(herder: &Herder, name: &str) -> Result<Response, Refusal> {
    let location = [(header::LOCATION, format!("/connectors/{}", segment(name)))];
    Ok((StatusCode::CREATED, location, Json(info_of(herder, name)?)).into_response())
}

pub(crate) async fn info(State(herder): App, Segments(name): Segments<String>) -> Answer {
    Ok(Json(json!(info_of(&herder, &name)?)))
}

pub(crate) async fn config(State(herder): App, Segments(name): Segments<String>) -> Answer {
    Ok(Json(json!(masked(&herder, &herder.registry.properties(&name)?))))
}

pub(crate) async fn put_config(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(Configuration(given)): Body<Configuration>,
) -> Result<Response, Refusal> {
    let properties = into_properties(given)?;
    herder.folder.check_undeclared(&name)?;
    let before = herder.registry.properties(&name).unwrap_or_default();
    match herder.config_editor.put_config(&name, properties).await? {
        Put::Created => created(&herder, &name),
        Put::Updated => Ok(updated(&herder, &name, &before)?.into_response()),
    }
}

fn updated(herder: &Herder, name: &str, before: &Properties) -> Answer {
    let mut info = json!(info_of(herder, name)?);
    let after = herder.registry.properties(name)?;
    if let Some(warning) = reselection_warning(before, &after) {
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
    herder.folder.check_undeclared(&name)?;
    let before = herder.registry.properties(&name).unwrap_or_default();
    herder.config_editor.patch_config(&name, &patch, condition.revision.as_deref()).await?;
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
    herder.folder.check_undeclared(&name)?;
    if !query.release {
        herder.remover.delete(&name).await?;
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    if herder.registry.properties(&name).is_err() {
        let released = Box::pin(herder.leftovers.release_left(&name)).await?;
        return Ok(Json(Released { released }).into_response());
    }

    let released = herder.remover.release(&name).await?;
    // The offset can no longer be resumed from, and would make a new connector of this name fail.
    let options = OffsetChangeOptions {
        allow_skip: Some(true),
        reason: "the source resources for this offset were released".to_owned(),
        who,
        ..OffsetChangeOptions::default()
    };
    herder.offset_editor.reset(&name, &options).await?;
    herder.remover.delete(&name).await?;
    Ok(Json(Released { released }).into_response())
}

pub(crate) async fn status(State(herder): App, Segments(name): Segments<String>) -> Answer {
    Ok(Json(json!(status_of(&herder, &name, &herder.statuses.status(&name)?))))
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

impl Restart {
    fn affects(&self, part: &KnownStatus) -> bool {
        !self.only_failed || part.state() == TaskState::Failed
    }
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
        .statuses
        .status(&name)
        .map_err(|_| Refusal::NotFound(format!("Unknown connector: {name}")))?;
    let is_connector_affected = query.affects(&status.connector);
    let tasks: Vec<u32> = status
        .tasks
        .iter()
        .filter_map(|(id, task)| (query.include_tasks && query.affects(task)).then_some(*id))
        .collect();
    let wanted = RestartOptions { tasks: query.include_tasks, only_failed: query.only_failed };
    let are_working = status.tasks.iter().all(|(id, task)| is_working(&herder, &name, *id, task));
    if !tasks.is_empty() && !query.only_failed && are_working {
        herder.sink_offsets.clear_shortfall(&name, None).await?;
    }

    herder.lifecycle.restart(&name, wanted).await?;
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
    herder.lifecycle.set_target(&name, TargetState::Paused).await?;
    Ok(StatusCode::ACCEPTED)
}

pub(crate) async fn resume(
    State(herder): App,
    Segments(name): Segments<String>,
) -> Result<StatusCode, Refusal> {
    herder.lifecycle.set_target(&name, TargetState::Started).await?;
    Ok(StatusCode::ACCEPTED)
}

pub(crate) async fn stop(
    State(herder): App,
    Segments(name): Segments<String>,
) -> Result<StatusCode, Refusal> {
    herder.lifecycle.set_target(&name, TargetState::Stopped).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn tasks(State(herder): App, Segments(name): Segments<String>) -> Answer {
    herder.registry.properties(&name)?;
    let configs = herder.registry.configs().tasks(&name).clone();
    let tasks: Vec<_> = (0_u32..)
        .zip(configs.committed().unwrap_or_default())
        .map(|(id, properties)| TaskInfo {
            id: task_id(&name, id),
            config: masked(&herder, properties),
        })
        .collect();
    Ok(Json(json!(tasks)))
}

pub(crate) async fn task_status(
    State(herder): App,
    Segments((name, task)): Segments<(String, String)>,
) -> Result<Json<TaskStatus>, Refusal> {
    let message = format!("No status found for task {name}-{task}");
    let Ok(status) = herder.statuses.status(&name) else { return Err(Refusal::NotFound(message)) };
    let id = task.parse().ok();
    let found =
        id.and_then(|id| status.shown_task(id, &herder.config.worker_id, version(&herder, &name)));
    found.map(Json).ok_or(Refusal::Unknown(ResourceKind::Task, message))
}

pub(crate) async fn restart_task(
    State(herder): App,
    Segments((name, task)): Segments<(String, String)>,
) -> Result<StatusCode, Refusal> {
    let status = herder
        .statuses
        .status(&name)
        .map_err(|_| Refusal::NotFound(format!("Unknown connector: {name}")))?;
    match task.parse() {
        Ok(id) if let Some(task) = status.tasks.get(&id) => {
            if is_working(&herder, &name, id, task) {
                herder.sink_offsets.clear_shortfall(&name, Some(id)).await?;
            }
            herder.lifecycle.restart_task(&name, id)?;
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

fn info_of(herder: &Herder, name: &str) -> Result<ConnectorInfo, Refusal> {
    let properties = herder.registry.properties(name)?;
    Ok(ConnectorInfo {
        name: name.to_owned(),
        config: masked(herder, &properties),
        tasks: task_ids(herder, name),
        kind: kind(herder, name),
    })
}

pub(crate) fn status_of(herder: &Herder, name: &str, status: &ConnectorStatus) -> ShownStatus {
    let worker_id = &herder.config.worker_id;
    let version = version(herder, name);
    let mut connector = status.shown_connector(worker_id, version);
    herder.statuses.add_freshness(name, &mut connector);
    if let Some(count) = herder.dead_letters.pending(name) {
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
    let properties = herder.registry.properties(name).unwrap_or_default();
    match herder.registry.missing_class(&properties) {
        Some(class) if class.is_source => "source",
        Some(_) => "sink",
        None => herder.registry.plugin(&properties).map_or("unknown", Plugin::kind),
    }
}

fn version<'a>(herder: &'a Herder, name: &str) -> Option<&'a str> {
    let properties = herder.registry.properties(name).ok()?;
    Some(herder.registry.plugin(&properties)?.version())
}

fn masked(herder: &Herder, properties: &Properties) -> MaskedConfig {
    MaskedConfig(masking::masked(
        herder.registry.plugin(properties),
        &debezium::as_given(properties),
    ))
}

fn task_ids(herder: &Herder, name: &str) -> Vec<TaskId> {
    let tasks = herder.registry.configs().task_count(name);
    (0..).take(tasks).map(|id| task_id(name, id)).collect()
}

fn task_id(name: &str, id: u32) -> TaskId {
    TaskId { connector: name.to_owned(), task: id }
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
