//! The parts that the responses of several routes share.

use std::time::Duration;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use highwater_api::problem::ErrorResponse;
use highwater_connector::remedy::Advice;
use serde_json::json;

/// Maximum time for a report that reads the log. A repair depends on one, so a busy server must not exceed it.
pub(crate) const REPORT_TIMEOUT: Duration = Duration::from_mins(1);

/// Builds the JSON error response for a rejected HTTP request. The body has Kafka Connect's error
/// fields, plus Highwater's error code, cause and remedy (rule U3).
pub fn http_error(
    status: StatusCode,
    code: &str,
    what: &str,
    remedy: impl Into<Advice>,
) -> Response {
    let remedy = remedy.into();
    let body = ErrorResponse {
        error_code: status.as_u16(),
        message: what.to_owned(),
        code: code.to_owned(),
        what: what.to_owned(),
        kept: "everything: nothing was changed".to_owned(),
        remedy: remedy.to_string(),
    };
    (status, Json(remedy.set_in(json!(body)))).into_response()
}

pub(crate) fn connector_not_found(name: &str) -> Response {
    let what = format!("Connector {name} not found");
    let remedy = Advice::command("highwater connector list");
    http_error(StatusCode::NOT_FOUND, "CONNECTOR_NOT_FOUND", &what, remedy)
}

/// Marks a response that contains topic records, so that its row data is not masked. The route has
/// already checked that the user may read the records.
#[derive(Clone, Copy)]
pub struct Verbatim;
