//! The web console at `/console/`.
//!
//! Its pages call the REST API in-process as the logged-in user, so the console enforces the same
//! permissions as the API. The folders `templates` and `assets` are built into the crate.

mod connector;
mod create;
mod dead_letters;
mod drafts;
mod edit;
pub mod error_pages;
mod filters;
mod login;
mod overview;
mod pages;
mod pipeline;
mod render;
mod repair;
mod replication;
mod row_history;
mod sessions;
mod start;
mod streams;
mod visit;

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderValue, Method};
use axum::middleware::{Next, map_response};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{any, get, post};
use futures_util::future::BoxFuture;
use highwater_access::Session;
use highwater_pipeline_traits::kind::{Form, Kinds};

use crate::sessions::Sessions;

const HOME: &str = "/console/";

const HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    // With no-referrer, browsers would send "Origin: null" with the console's own forms.
    ("referrer-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Finds the user of a request by its credentials, or returns the reason why they are refused.
pub type Authenticate =
    Box<dyn Fn(&Request) -> BoxFuture<'static, Result<Session, String>> + Send + Sync>;

/// The state that all pages share.
pub struct Console {
    /// The REST routes, with the access checks in front of them.
    api: Router,
    authenticate: Authenticate,
    sessions: Sessions,
    /// Whether the listener has TLS.
    is_secure: bool,
    /// The destinations that the guided start offers.
    forms: Vec<Form>,
    overview: overview::SharedOverview,
}

/// The routes of a group of pages.
type Routes = Router<Arc<Console>>;

impl Console {
    /// Creates a console in front of `api`. Returns `None` if the operating system supplies no random
    /// bytes for its sessions.
    pub fn new(
        api: Router,
        authenticate: Authenticate,
        kinds: &Kinds,
        is_secure: bool,
    ) -> Option<Self> {
        Some(Self {
            api,
            authenticate,
            sessions: Sessions::new()?,
            is_secure,
            forms: highwater_pipeline::guided::forms(kinds),
            overview: overview::SharedOverview::default(),
        })
    }

    /// Returns the pages' routes.
    pub fn router(self) -> Router {
        Router::new()
            .route("/console", get(async || Redirect::to(HOME)))
            .route(HOME, get(overview::show))
            .route("/console/assets/{file}", get(render::asset))
            .route(login::PATH, get(login::form).post(login::submit))
            .route("/console/logout", post(login::log_out))
            .route("/console/new-connector", get(create::form).post(create::submit))
            .route("/console/connectors/{name}", get(connector::show))
            .route("/console/connectors/{name}/{part}", get(replication::tab).post(connector::act))
            .route("/console/topics", get(pages::topics))
            .route("/console/topics/{name}", get(pages::topic))
            .route("/console/doctor", get(pages::doctor))
            .route("/console/codes", get(pages::codes))
            .route("/console/codes/{name}", get(pages::code))
            .merge(start::routes())
            .merge(pipeline::routes())
            .merge(edit::routes())
            .merge(repair::routes())
            .merge(replication::routes())
            .merge(streams::routes())
            .merge(dead_letters::routes())
            .merge(row_history::routes())
            .route("/console/{*rest}", any(async |visit: visit::Visit| visit.not_found()))
            .layer(map_response(with_headers))
            .with_state(Arc::new(self))
    }
}

async fn with_headers(mut response: Response) -> Response {
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

/// Redirects a browser from `/` to the web console. Browsers are not detected by the `Accept`
/// header, because Java's HTTP client also asks for HTML by default.
pub async fn redirect_browsers(request: Request, next: Next) -> Response {
    let is_page = request.headers().get("sec-fetch-dest").is_some_and(|it| it == "document");
    if is_page && request.method() == Method::GET && request.uri().path() == "/" {
        return Redirect::to(HOME).into_response();
    }
    next.run(request).await
}
