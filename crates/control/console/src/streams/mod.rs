//! The pages of data streams.

mod editor;
mod form;
mod rule_form;
mod values;

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect};
use axum::routing::get;
use highwater_access::{Operation, Resource};
use highwater_pipeline_traits::text::segment;
use serde_json::{Value, json};

use super::edit::check_confirmation;
use super::visit::{Failure, Page, Visit};
use super::{Routes, overview};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/console/streams", get(streams).post(editor::submit))
        .route("/console/streams/{name}", get(stream))
        .route("/console/streams/{name}/edit", get(editor::show).post(editor::submit))
        .route("/console/streams/{name}/delete", get(confirm_deletion).post(delete))
}

/// Returns the REST path of a stream's configuration.
fn resource(name: &str) -> String {
    format!("/services/v2/stream/{}", segment(name))
}

/// Returns the REST path of the status of this page's stream.
fn status(visit: &Visit) -> String {
    format!("/highwater/v1/streams/{}", segment(visit.param("name")))
}

/// Returns the visitor's permissions on this page's stream.
fn permissions(visit: &Visit) -> Value {
    let may = |operation| visit.pass.allows(operation, Resource::Stream(visit.param("name")));
    json!({
        "create": visit.pass.allows(Operation::Create, Resource::Stream("*")),
        "edit": may(Operation::AlterConfigs),
        "delete": may(Operation::Delete),
    })
}

async fn streams(visit: Visit) -> Page {
    if !visit.field("new").is_empty() {
        return editor::show(visit).await;
    }
    let path = if overview::sees_server(&visit) {
        "/highwater/v1/streams"
    } else {
        overview::route(&visit)
    };
    let streams = &visit.get(path).await?["streams"];
    let data =
        json!({ "streams": streams, "may": permissions(&visit), "done": visit.field("done") });
    Ok(visit.page("streams/list.html", &data))
}

async fn stream(visit: Visit) -> Page {
    let stream = visit.get(&status(&visit)).await?;
    let data = json!({ "stream": stream, "may": permissions(&visit), "done": visit.field("done") });
    Ok(visit.page("streams/stream.html", &data))
}

async fn confirm_deletion(visit: Visit) -> Page {
    deletion_page(&visit, None).await
}

async fn deletion_page(visit: &Visit, failure: Option<Failure>) -> Page {
    let stream = match visit.get(&status(visit)).await {
        Err(failure) if matches!(failure.status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) => {
            return Err(failure);
        }
        // A stream whose stored definition is unreadable can still be deleted.
        stream => stream.unwrap_or_default(),
    };
    let status = failure.as_ref().map_or(StatusCode::OK, |it| it.status);
    let data = json!({
        "name": visit.param("name"),
        "stream": stream,
        "may": permissions(visit),
        "failure": failure.map(|it| it.error),
    });
    Ok(visit.page_with(status, "streams/delete.html", &data))
}

async fn delete(visit: Visit) -> Page {
    let deleted = async {
        check_confirmation(&visit)?;
        visit.call(Method::DELETE, &resource(visit.param("name")), None).await
    };
    match deleted.await {
        Ok(_) => Ok(Redirect::to("/console/streams?done=delete").into_response()),
        Err(failure) => deletion_page(&visit, Some(failure)).await,
    }
}
