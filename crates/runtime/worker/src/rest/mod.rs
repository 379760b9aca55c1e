//! Kafka Connect's REST API: routes, bodies, errors and forwarding to other workers.
//!
//! This module may import only from `herder` and the lower layers listed in the crate
//! documentation.

mod actions;
mod attempts;
mod barrier;
mod bodies;
mod config_keys;
mod connectors;
mod dead_letters;
mod definitions;
mod edit_plan;
mod error;
mod findings;
pub(crate) mod forward;
mod key_groups;
mod loggers;
mod middleware;
mod moves;
pub(crate) mod offsets;
mod openapi;
mod plugins;
mod request;
mod schema_types;
mod schemas;
mod snapshots;
mod topics;

use std::sync::Arc;

use axum::extract::{FromRequestParts, Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::routing::{MethodRouter, get, post, put};
use axum::{Json, Router};
use serde_json::{Value, json};

use crate::herder::{Health, Herder, Refusal};
use bodies::{HealthReport, WorkerInfo};
pub(crate) use connectors::status_of;
use forward::forwarded;

/// The state that all handlers share.
pub(crate) type App = State<Arc<Herder>>;

/// A handler's JSON response, or the reason for rejecting the request.
type Answer<T = Value> = Result<Json<T>, Refusal>;

/// The authenticated user of a request, for the history of offset moves. The HTTP server adds this
/// value to the request's extensions, which a client cannot set.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Requester(pub Option<String>);

impl<S: Sync> FromRequestParts<S> for Requester {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, !> {
        Ok(parts.extensions.get().cloned().unwrap_or_default())
    }
}

/// The Kafka Connect version that this API implements. Clients use it to detect features.
const CONNECT_VERSION: &str = "4.3.1";

/// Returns all paths with their handlers.
fn routes() -> Vec<(&'static str, MethodRouter<Arc<Herder>>)> {
    let config =
        get(connectors::config).put(connectors::put_config).patch(connectors::patch_config);
    let offset_methods = get(offsets::list).patch(offsets::alter).delete(offsets::reset);
    vec![
        ("/", get(root)),
        ("/health", get(health)),
        ("/openapi.json", get(openapi::document)),
        ("/connector-plugins", get(plugins::list)),
        ("/connector-plugins/{plugin}/config", get(plugins::config)),
        ("/connector-plugins/{plugin}/config/validate", put(plugins::validate)),
        ("/admin/loggers", get(loggers::list)),
        ("/admin/loggers/{logger}", get(loggers::get).put(loggers::set)),
        ("/connectors", get(connectors::list).post(connectors::create)),
        ("/connectors/{connector}", get(connectors::info).delete(connectors::delete)),
        ("/connectors/{connector}/config", config),
        ("/connectors/{connector}/status", get(connectors::status)),
        ("/connectors/{connector}/restart", post(connectors::restart)),
        ("/connectors/{connector}/pause", put(connectors::pause)),
        ("/connectors/{connector}/resume", put(connectors::resume)),
        ("/connectors/{connector}/stop", put(connectors::stop)),
        ("/connectors/{connector}/tasks", get(connectors::tasks)),
        ("/connectors/{connector}/tasks/{task}/status", get(connectors::task_status)),
        ("/connectors/{connector}/tasks/{task}/restart", post(connectors::restart_task)),
        ("/connectors/{connector}/offsets", offset_methods),
        (edit_plan::PATH, post(edit_plan::plan)),
        (moves::PLAN, post(moves::plan)),
        (moves::APPLY, post(moves::apply)),
        (moves::HISTORY, get(moves::history)),
        ("/connectors/{connector}/reports/{report}", get(actions::report)),
        ("/connectors/{connector}/orders/{order}", post(actions::order)),
        (
            snapshots::PATH,
            get(snapshots::progress).post(snapshots::request).delete(snapshots::cancel),
        ),
        (dead_letters::LIST, get(dead_letters::list)),
        (dead_letters::REPLAY, post(dead_letters::replay)),
        (dead_letters::DISMISS, post(dead_letters::dismiss)),
        (attempts::LIST, get(attempts::list)),
        (attempts::RESEND, post(attempts::resend)),
        (attempts::TEST, post(attempts::test)),
        (attempts::SAMPLE, post(attempts::sample)),
        (barrier::PATH, post(barrier::wait)),
        ("/connectors/{connector}/topics", get(topics::list)),
        ("/connectors/{connector}/topics/reset", put(topics::reset)),
    ]
}

/// Builds the router of the REST API.
pub(crate) fn router(herder: Arc<Herder>) -> Router {
    let limit = herder.config.request_timeout;
    let router = routes().into_iter().fold(Router::new(), |router, (path, methods)| {
        let allowed = openapi::methods(path);
        router.route(path, methods.options(async move || middleware::options(&allowed)))
    });
    let router = router
        .method_not_allowed_fallback(method_not_allowed)
        .route_layer(from_fn_with_state(Arc::clone(&herder), forwarded))
        .route_layer(from_fn(middleware::negotiated))
        .route_layer(from_fn(move |request: Request, next: Next| {
            middleware::bounded(limit, request, next)
        }))
        .fallback(not_found)
        .with_state(herder);
    let retry_router = router.clone();
    router.fallback(async move |request: Request| {
        middleware::without_slash(retry_router, request).await
    })
}

async fn root(State(herder): App) -> Json<Value> {
    let commit = option_env!("HIGHWATER_COMMIT").unwrap_or("unknown");
    let info = WorkerInfo {
        version: CONNECT_VERSION,
        commit,
        kafka_cluster_id: herder.cluster_id.clone(),
        highwater: json!({ "version": env!("CARGO_PKG_VERSION") }),
    };
    Json(json!(info))
}

/// Handles `GET /health`. While the worker is still starting, this router does not exist and the
/// HTTP server responds with 503.
async fn health(State(herder): App) -> (StatusCode, Json<Value>) {
    let (code, status, mut message) = match herder.health.check().await {
        Health::Healthy => (StatusCode::OK, "healthy", HEALTHY.to_owned()),
        Health::Stuck(why) => {
            (StatusCode::INTERNAL_SERVER_ERROR, "unhealthy", format!("{STUCK} {why}"))
        }
    };

    let log_full = herder.health.log_full();
    if let Some(full) = &log_full {
        message = format!("{message} {}: {}", full.cause.code, full.cause.what);
    }

    let highwater = json!(herder.health.summary(log_full.as_ref()));
    (code, Json(json!(HealthReport { status, message, highwater })))
}

const HEALTHY: &str = "Worker has completed startup and is ready to handle requests.";
const STUCK: &str =
    "Worker was unable to handle this request and may be unable to handle other requests.";

async fn not_found() -> Refusal {
    Refusal::Http(StatusCode::NOT_FOUND, "HTTP 404 Not Found".to_owned())
}

async fn method_not_allowed() -> Refusal {
    Refusal::Http(StatusCode::METHOD_NOT_ALLOWED, "HTTP 405 Method Not Allowed".to_owned())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn openapi_document_lists_every_route() {
        let served: BTreeSet<_> = routes().into_iter().map(|(path, _)| path.to_owned()).collect();
        let document = openapi::build_document(None);
        let named: BTreeSet<_> = document["paths"].as_object().unwrap().keys().cloned().collect();
        assert_eq!(served, named);
    }
}
