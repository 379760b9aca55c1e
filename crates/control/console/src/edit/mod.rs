//! The pages that change, stop and delete a connector.

mod delete;
mod form;
mod settings;

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use highwater_api::edits::EditPlan;
use serde_json::{Value, json};

use super::Routes;
use super::connector::{ConnectorHeading, connect, highwater_path};
use super::render::merged;
use super::visit::{Failure, Page, Visit};

pub(super) use form::with_unix_newlines;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/console/connectors/{name}/edit", get(settings::show).post(settings::submit))
        .layer(settings::drafts())
        .route("/console/connectors/{name}/delete", get(delete::show).post(delete::submit))
        .route("/console/connectors/{name}/stop", post(stop))
}

async fn stop(visit: Visit) -> Page {
    visit.call(Method::PUT, &connect(&visit, "stop"), None).await?;
    Ok(redirect_to_status(&visit, "stop"))
}

/// Redirects to the connector's status, with the notice for an action.
fn redirect_to_status(visit: &Visit, action: &str) -> Response {
    Redirect::to(&format!("/console{}?done={action}", connect(visit, "status"))).into_response()
}

/// Asks the worker what a patch would do.
async fn plan(visit: &Visit, query: &str, patch: Value) -> Result<EditPlan, Failure> {
    visit.post(&highwater_path(visit, &format!("config/plan?strict=true&{query}")), patch).await
}

/// Renders a page below the connector's heading, with the members of `data`.
async fn render(visit: &Visit, template: &str, data: Value, failure: Option<Failure>) -> Page {
    let mut heading = ConnectorHeading::fetch(visit, "configuration").await?;
    // The submitted fields can contain secrets.
    heading.shows_fields = false;

    let status = failure.as_ref().map_or(StatusCode::OK, |it| it.status);
    let content = merged(data, json!({ "failure": failure.map(|it| it.error) }));
    Ok(heading.page(status, template, content))
}

/// Fails unless the form's field `confirm` has the name of the page's connector or stream.
pub(super) fn check_confirmation(visit: &Visit) -> Result<(), Failure> {
    if visit.field("confirm").trim() == visit.param("name").trim() {
        return Ok(());
    }
    let what = format!("the confirmation is not the name {}", visit.param("name"));
    Err(visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", &what, "type the name again"))
}
