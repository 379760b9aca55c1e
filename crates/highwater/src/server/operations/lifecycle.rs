//! The routes that list, plan, apply, edit, export, pause, resume, recover and delete whole pipelines, and
//! acknowledge their warnings.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, RawQuery};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use highwater_access::{Operation, Resource, sees_row_data};
use highwater_api::lifecycle::{DeleteRequest, FileRequest, PauseRequest, PipelinePlan};
use highwater_connector::advice;
use highwater_pipeline::file::PipelineSpec;
use highwater_pipeline::lifecycle::{self, Context, NOT_FOUND, Notes, Platform as _, recovery};
use highwater_pipeline::{
    export_for_team, store_cutover_state, store_promotion, with_log_inspector,
};
use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::error::{CommandError, Exit, within};
use highwater_pipeline_traits::operator::{Event, Operator};
use highwater_pipeline_traits::server::status::telling;
use highwater_reports::{ConnectorPart, FileTerms, file_terms};
use highwater_worker::ConnectorSummary;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::caller::{Caller, LocalApi};
use super::log_inspector::LocalInspector;
use super::pipelines::{Failure, status};
use super::platform::LocalPlatform;
use super::{Operations, Pool};

/// The time for one request. A new replication slot waits for open transactions.
pub(crate) const TIME_LIMIT: Duration = Duration::from_mins(30);

const NOT_ALLOWED: &str = "HTTP_NOT_ALLOWED";

pub(super) fn routes() -> Router<Arc<Operations>> {
    Router::new()
        .route("/highwater/v1/pipelines/plan", post(plan))
        .route("/highwater/v1/pipelines/apply", post(apply))
        .route("/highwater/v1/pipelines/{pipeline}/status", get(show))
        .route("/highwater/v1/pipelines/{pipeline}/file", get(export))
        .route("/highwater/v1/pipelines/{pipeline}/secret", get(secret))
        .route("/highwater/v1/pipelines/{pipeline}/tables", get(tables))
        .route("/highwater/v1/pipelines/{pipeline}/edit", post(edit))
        .route("/highwater/v1/pipelines/{pipeline}/pause", post(pause))
        .route("/highwater/v1/pipelines/{pipeline}/resume", post(resume))
        .route("/highwater/v1/pipelines/{pipeline}/acknowledge", post(acknowledge))
        .route("/highwater/v1/pipelines/{pipeline}/delete", post(delete))
        .route("/highwater/v1/pipelines/{pipeline}/recover", post(recover))
        .route("/highwater/v1/pipelines/{pipeline}/cutover", post(cutover))
        .route("/highwater/v1/pipelines/{pipeline}/promotion", post(promotion))
}

pub(super) async fn list(caller: Caller) -> Response {
    respond(read(caller, async |context| lifecycle::list(context).await).await)
}

async fn show(caller: Caller, Path(name): Path<String>) -> Response {
    respond(read(caller, async move |context| lifecycle::show(context, &name).await).await)
}

async fn export(caller: Caller, Path(name): Path<String>) -> Response {
    let is_administrator = sees_row_data(&caller.session);
    let work = async move |context: Context<'_>| {
        if is_administrator {
            lifecycle::export(context, &name).await
        } else {
            export_for_team(context, &name).await
        }
    };
    respond(read(caller, work).await)
}

async fn pause(caller: Caller, Path(name): Path<String>, body: Bytes) -> Response {
    let work = async move |context: Context<'_>| {
        let request = if body.is_empty() { PauseRequest::default() } else { parsed(&body)? };
        lifecycle::pause(context, &name, &request).await
    };
    respond(perform(caller, work).await)
}

async fn resume(caller: Caller, Path(name): Path<String>) -> Response {
    respond(perform(caller, async move |context| lifecycle::resume(context, &name).await).await)
}

async fn acknowledge(caller: Caller, Path(name): Path<String>, body: Bytes) -> Response {
    let work = async move |context: Context<'_>| {
        lifecycle::acknowledge(context, &name, &parsed(&body)?).await
    };
    respond(perform(caller, work).await)
}

async fn plan(caller: Caller, body: Bytes) -> Response {
    let file = terms_of_sent_file(&body);
    let work = async move |context: Context<'_>| lifecycle::plan(context, &parsed(&body)?).await;
    respond(perform_with_plan(Pool::Checks, caller, file, work).await)
}

async fn apply(caller: Caller, body: Bytes) -> Response {
    let file = terms_of_sent_file(&body);
    let work = async move |context: Context<'_>| {
        lifecycle::apply(context, &parsed::<FileRequest>(&body)?).await
    };
    respond(perform_with_plan(Pool::Files, caller, file, work).await)
}

/// Returns the terms with which advice refers to the request's pipeline file, or `None` if it cannot be parsed.
fn terms_of_sent_file(body: &[u8]) -> Option<FileTerms> {
    let FileRequest { text, path, .. } = parsed(body).ok()?;
    let spec = PipelineSpec::read(&text, &path).ok()?;
    let path = if path.is_empty() { "FILE" } else { &path };
    let terms = FileTerms::of_parts(spec.name(), path, spec.destination_parts());
    Some(terms.with_destination_keys(spec.destination_keys()))
}

/// Returns the terms of the file from which a pipeline was applied, if it has one.
fn terms_of_applied_file(caller: &Caller, pipeline: &str) -> Option<FileTerms> {
    let files = file_terms(&caller.operations.worker, &caller.session);
    files.into_iter().find(|file| file.pipeline() == pipeline)
}

/// Rewords the advice in an error, so that it refers to the pipeline file.
fn reword_error(file: &FileTerms, mut error: CommandError) -> CommandError {
    error.what = file.remedy(&error.remedy.with_text(error.what)).to_string();
    error.remedy = file.remedy(&error.remedy);
    error
}

fn destination_in(query: Option<String>) -> Option<String> {
    let query = query.unwrap_or_default();
    let mut parameters = form_urlencoded::parse(query.as_bytes());
    parameters.find(|(key, _)| key == "destination").map(|(_, it)| it.into_owned())
}

async fn secret(caller: Caller, Path(name): Path<String>, RawQuery(query): RawQuery) -> Response {
    let destination = destination_in(query);
    let work = async move |context: Context<'_>| {
        lifecycle::signing_secret(context, &name, destination.as_deref()).await
    };
    respond(read(caller, work).await)
}

async fn tables(caller: Caller, Path(name): Path<String>, RawQuery(query): RawQuery) -> Response {
    let destination = destination_in(query);
    let work = async move |context: Context<'_>| {
        lifecycle::selectable_tables(context, &name, destination.as_deref()).await
    };
    respond(perform(caller, work).await)
}

async fn edit(caller: Caller, Path(name): Path<String>, body: Bytes) -> Response {
    let file = terms_of_applied_file(&caller, &name);
    let work =
        async move |context: Context<'_>| lifecycle::edit(context, &name, &parsed(&body)?).await;
    respond(perform_with_plan(Pool::Checks, caller, file, work).await)
}

async fn delete(caller: Caller, Path(name): Path<String>, body: Bytes) -> Response {
    let work = async move |context: Context<'_>| {
        lifecycle::delete(context, &name, &parsed::<DeleteRequest>(&body)?).await
    };
    respond(perform_with_plan(Pool::Checks, caller, None, work).await)
}

async fn recover(caller: Caller, Path(name): Path<String>, body: Bytes) -> Response {
    let file = terms_of_applied_file(&caller, &name);
    let work = async move |context: Context<'_>| {
        Box::pin(recovery::recover(context, &name, &parsed(&body)?)).await
    };
    respond(perform_with_plan(Pool::Checks, caller, file, work).await)
}

async fn cutover(caller: Caller, Path(name): Path<String>, body: Bytes) -> Response {
    let work =
        async move |context: Context<'_>| store_cutover_state(context, &name, parsed(&body)?).await;
    respond(perform(caller, work).await)
}

async fn promotion(caller: Caller, Path(name): Path<String>, body: Bytes) -> Response {
    let work = async move |context: Context<'_>| {
        Box::pin(store_promotion(context, &name, parsed(&body)?)).await
    };
    respond(perform(caller, work).await)
}

/// Writes the warnings of recoveries to the server's log.
struct WarningLogger;

impl Operator for WarningLogger {
    fn report(&self, event: Event<'_>) {
        if let Event::Warning(text) = event {
            tracing::warn!("{text}");
        }
    }
}

/// Runs recoveries while this server is the leader.
pub(super) async fn supervise_recoveries(caller: &Caller) -> ! {
    let api = LocalApi { caller, operator: &WarningLogger };
    let platform = LocalPlatform::new(caller);
    let Operations { kinds, host, worker, .. } = &*caller.operations;
    let has_work = || {
        let connectors = worker.summaries();
        let exists = |name: &String| connectors.iter().any(|it| it.name == *name);
        let has_failed = |it: &ConnectorSummary| {
            ConnectorPart::of(telling(&it.status)).is(ConnectorState::Failed)
        };
        connectors.iter().any(has_failed)
            || worker
                .pipeline_records()
                .iter()
                .any(|(name, it)| recovery::has_work(it, exists(name)))
    };
    let context = Context::new(&api, &platform, kinds, &host.allowed_paths);
    // `None` means that this server is not the leader.
    recovery::supervise(context, || worker.leads().then(has_work)).await
}

pub(super) fn parsed<T: DeserializeOwned>(body: &[u8]) -> Result<T, CommandError> {
    serde_json::from_slice(body).map_err(|error| {
        // The parser's own message can quote a value, which may be a password.
        let what =
            format!("the body is invalid at line {} column {}", error.line(), error.column());
        CommandError::unchanged(Exit::Usage, "REQUEST_INVALID", what)
            .remedy("send the members that /openapi.json lists for this route")
    })
}

/// Fails unless the caller may take every step that a plan can have, so that none stops halfway.
fn authorise(caller: &Caller) -> Result<(), CommandError> {
    let changes =
        [Operation::Create, Operation::Delete, Operation::AlterConfigs, Operation::DescribeConfigs];
    let allows = |operation, resource| caller.session.allows(operation, resource);
    let on_all = |operation| {
        allows(operation, Resource::Connector("*")) && allows(operation, Resource::Stream("*"))
    };
    if changes.into_iter().all(on_all)
        && allows(Operation::Alter, Resource::Connector("*"))
        && allows(Operation::Delete, Resource::Topic("*"))
    {
        return Ok(());
    }
    let what = "changing a pipeline needs the rights to change all connectors, streams and topics";
    Err(CommandError::unchanged(Exit::Denied, NOT_ALLOWED, what)
        .remedy(advice!("ask an administrator for the role: <command>highwater user change NAME --role admin</command>")))
}

/// Runs an operation that returns a plan. Checks the caller's rights first, and adds the notes without secrets.
/// With a `file`, the advice in the plan or its error refers to that file.
async fn perform_with_plan(
    pool: Pool,
    caller: Caller,
    file: Option<FileTerms>,
    work: impl AsyncFnOnce(Context<'_>) -> Result<PipelinePlan, CommandError> + Send + 'static,
) -> Result<PipelinePlan, CommandError> {
    authorise(&caller)?;
    let terms = file.clone();
    let finish = move |mut plan: PipelinePlan, notes: &Notes, platform: &LocalPlatform<'_>| {
        let print = |note: &String| {
            let note = platform.redact(note);
            match &terms {
                Some(file) => file.remedy(&notes.advice(note)).to_string(),
                None => note,
            }
        };
        plan.details = notes.details().iter().map(print).collect();
        plan.notes = notes.take().iter().map(print).collect();
        plan
    };
    let may_read_all = caller.session.sight().is_none_or(|visible| visible.has_table(""));
    let result = perform_and_finish(pool, caller, work, finish).await;
    let mut plan = result.map_err(|error| match &file {
        Some(file) => reword_error(file, error),
        None => error,
    })?;

    // The rights to change a pipeline do not include those to read its rows.
    if !may_read_all && !plan.previews.is_empty() {
        plan.previews.clear();
        plan.notes.push("A preview needs the role admin, or the grant read table *.".to_owned());
    }
    Ok(plan)
}

/// Runs an operation that changes nothing and contacts no database.
async fn read<T: Send + 'static>(
    caller: Caller,
    work: impl AsyncFnOnce(Context<'_>) -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    perform_and_finish(Pool::Reads, caller, work, |answer, _, _| answer).await
}

async fn perform<T: Send + 'static>(
    caller: Caller,
    work: impl AsyncFnOnce(Context<'_>) -> Result<T, CommandError> + Send + 'static,
) -> Result<T, CommandError> {
    perform_and_finish(Pool::Checks, caller, work, |answer, _, _| answer).await
}

/// Runs an operation with the caller's rights. `finish` adds the operation's notes to its answer.
async fn perform_and_finish<T: Send + 'static>(
    pool: Pool,
    caller: Caller,
    work: impl AsyncFnOnce(Context<'_>) -> Result<T, CommandError> + Send + 'static,
    finish: impl FnOnce(T, &Notes, &LocalPlatform<'_>) -> T + Send + 'static,
) -> Result<T, CommandError> {
    let operations = Arc::clone(&caller.operations);
    let run = async move || {
        let notes = Notes::default();
        let platform = LocalPlatform::new(&caller);
        let api = LocalApi { caller: &caller, operator: &notes };
        let Operations { kinds, host, .. } = &*caller.operations;
        let log = LocalInspector::new(&caller.operations);
        let context = Context::new(&api, &platform, kinds, &host.allowed_paths);
        let context = with_log_inspector(context, &log);
        match within(TIME_LIMIT, work(context)).await {
            Ok(answer) => Ok(finish(answer, &notes, &platform)),
            Err(mut error) => {
                error.what = platform.redact(&error.what);
                error.remedy = error.remedy.map(|text| platform.redact(text));
                Err(error)
            }
        }
    };
    operations.run_in(pool, run).await.flatten()
}

pub(super) fn respond(result: Result<impl Serialize, CommandError>) -> Response {
    result.map_or_else(|error| refusal(&error), |answer| Json(answer).into_response())
}

fn refusal(error: &CommandError) -> Response {
    let status = match error.code.as_str() {
        NOT_FOUND => StatusCode::NOT_FOUND,
        NOT_ALLOWED => StatusCode::FORBIDDEN,
        _ => status(error),
    };
    (status, Json(Failure { error_code: status.as_u16(), message: &error.what, error }))
        .into_response()
}
