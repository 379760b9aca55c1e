//! The pages of data streams.

use axum::routing::get;
use serde_json::json;

use super::visit::{Page, Visit};
use super::{Routes, overview};
use crate::output::segment;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/console/streams", get(streams))
        .route("/console/streams/{name}", get(stream))
}

async fn streams(visit: Visit) -> Page {
    let path = if overview::sees_server(&visit) {
        "/highwater/v1/streams"
    } else {
        overview::route(&visit)
    };
    Ok(visit.page("streams/list.html", &visit.get(path).await?))
}

async fn stream(visit: Visit) -> Page {
    let path = format!("/highwater/v1/streams/{}", segment(visit.param("name")));
    Ok(visit.page("streams/stream.html", &json!({ "stream": visit.get(&path).await? })))
}
