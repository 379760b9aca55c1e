//! The routes below `/highwater/v1/pipelines`, which check and create a new pipeline.

use std::sync::Arc;

use axum::body::Bytes;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use highwater_pipeline::guided::{Action, Admitted, Outcome, PipelineAnswer, Requester};
use highwater_pipeline::lifecycle::{Context, PIPELINES};
use highwater_pipeline_traits::error::{CommandError, Exit, NOT_DONE};
use serde::Serialize;

use super::caller::{Caller, LocalApi};
use super::platform::LocalPlatform;
use super::{BUSY, Operations};

/// Returns the routes that change nothing, and that any server answers.
pub(super) fn routes() -> Router<Arc<Operations>> {
    route_of(Action::Check)
        .merge(route_of(Action::Inspect))
        .route(PIPELINES, get(super::lifecycle::list))
}

/// Returns the route that creates a pipeline, which only the leader answers.
pub(super) fn creation_route() -> Router<Arc<Operations>> {
    route_of(Action::Create)
}

fn route_of(action: Action) -> Router<Arc<Operations>> {
    let handler = post(move |caller: Caller, body: Bytes| answer(caller, body, action));
    Router::new().route(action.path(), handler)
}

#[derive(Serialize)]
struct Answer<'a> {
    #[serde(flatten)]
    reached: &'a PipelineAnswer,
    #[serde(flatten)]
    failure: Option<Failure<'a>>,
}

/// An error with the members of Kafka Connect's errors.
#[derive(Serialize)]
pub(super) struct Failure<'a> {
    pub(super) error_code: u16,
    pub(super) message: &'a str,
    #[serde(flatten)]
    pub(super) error: &'a CommandError,
}

async fn answer(caller: Caller, body: Bytes, action: Action) -> Response {
    let outcome = Arc::new(perform(caller, &body, action).await.unwrap_or_else(Outcome::from));
    let status = outcome.error.as_ref().map_or(StatusCode::OK, status);
    let failure = outcome.error.as_ref().map(|error| Failure {
        error_code: status.as_u16(),
        message: &error.what,
        error,
    });
    // The console takes the outcome itself from the extension.
    (status, Extension(Arc::clone(&outcome)), Json(Answer { reached: &outcome.answer, failure }))
        .into_response()
}

async fn perform(caller: Caller, body: &[u8], action: Action) -> Result<Outcome, CommandError> {
    let request = serde_json::from_slice(body).map_err(|error| {
        // The parser's own message can quote a value, which may be a password.
        let what = format!(
            "the body is not a pipeline, at line {} column {}",
            error.line(),
            error.column()
        );
        CommandError::unchanged(Exit::Usage, "REQUEST_INVALID", what)
            .remedy("send the members that GET /openapi.json lists")
    })?;
    let operations = Arc::clone(&caller.operations);
    let request = Admitted::new(request, &operations.kinds, &operations.host.allowed_paths)?;
    let work = async move || {
        let requester = Requester::of(&request);
        let api = LocalApi { caller: &caller, operator: &requester };
        let platform = LocalPlatform::new(&caller);
        let Operations { kinds, host, allowed_urls, .. } = &*caller.operations;
        let context = Context::new(&api, &platform, kinds, &host.allowed_paths);
        action.perform(context, &requester, allowed_urls, request).await
    };
    operations.run(work).await
}

/// Returns the HTTP status for a command's error. A database's refusal is not the caller's fault,
/// so it never becomes 401, 403 or 404.
pub(super) fn status(error: &CommandError) -> StatusCode {
    match (error.code.as_str(), error.exit) {
        (BUSY, _) => StatusCode::SERVICE_UNAVAILABLE,
        (NOT_DONE, _) => StatusCode::INTERNAL_SERVER_ERROR,
        (_, Exit::Usage) => StatusCode::BAD_REQUEST,
        (_, Exit::Refused) => StatusCode::CONFLICT,
        _ => StatusCode::UNPROCESSABLE_ENTITY,
    }
}
