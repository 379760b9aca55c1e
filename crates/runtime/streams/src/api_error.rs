//! API errors, which a client receives as an HTTP response or as the last record of its connection.
//!
//! Each error states what happened, which data is still safe and what to do (rule U3 in
//! `internals/invariants.md`).

use axum::Json;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use highwater_kafka_client::KafkaError;
use serde_json::{Value, json};

use crate::time;

/// The default text of an error's `kept` field, which tells a rejected or disconnected client what
/// data is still safe.
pub(crate) const KEPT: &str = "your saved position and everything in the log";

pub(crate) const UPGRADE_MALFORMED: &str = "upgrade_malformed";

/// An HTTP error response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    /// Stable code, such as `position_gone`.
    pub(crate) code: &'static str,
    /// A description of the error and the object that it affects.
    pub(crate) what: String,
    /// A text that tells the client which data is still safe despite the error.
    pub(crate) kept: String,
    /// The recommended action.
    pub(crate) remedy: String,
    /// The range of records that the topic still retains. Included when a client's resume position
    /// is rejected.
    pub(crate) positions: Option<Box<Value>>,
}

impl ApiError {
    pub(crate) fn new(
        status: StatusCode,
        code: &'static str,
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self {
            status,
            code,
            what: what.into(),
            kept: KEPT.to_owned(),
            remedy: remedy.into(),
            positions: None,
        }
    }

    pub(crate) fn bad_request(
        code: &'static str,
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, what, remedy)
    }

    pub(crate) fn conflict(
        code: &'static str,
        what: impl Into<String>,
        remedy: impl Into<String>,
    ) -> Self {
        Self::new(StatusCode::CONFLICT, code, what, remedy)
    }

    pub(crate) fn not_found(stream: &str) -> Self {
        Self::new(
            StatusCode::NOT_FOUND,
            "stream_not_found",
            format!("stream {stream} does not exist"),
            "list the streams with `highwater stream list`, or create one with `highwater stream create NAME \
             --trail TRAIL`",
        )
    }

    /// Returns the error for a stream whose topic does not exist.
    pub(crate) fn trail_missing(topic: &str) -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "trail_missing",
            format!("the topic {topic} that the stream reads does not exist"),
            format!("start the connector that writes {topic}, then retry"),
        )
    }

    #[must_use]
    pub(crate) fn keeping(mut self, kept: &str) -> Self {
        kept.clone_into(&mut self.kept);
        self
    }

    /// Returns the error as a JSON object that states what happened, which data is still safe and
    /// what to do.
    pub(crate) fn to_json(&self) -> Value {
        let Self { code, what, kept, remedy, positions, .. } = self;
        let mut body = json!({"code": code, "what": what, "kept": kept, "do": remedy});
        if let Some(positions) = positions {
            body["positions"] = json!(positions);
        }
        body
    }

    /// Returns the error's JSON inside the REST response envelope.
    fn to_envelope(&self) -> Value {
        let mut body = self.to_json();
        body["$schema"] = json!("api:standardResponse");
        body["links"] = json!([]);
        body["messages"] = json!([{
            "$schema": "ogg:message",
            "title": self.what,
            "code": self.code,
            "severity": "ERROR",
            "issued": time::now(),
        }]);
        body
    }
}

impl From<KafkaError> for ApiError {
    fn from(error: KafkaError) -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "log_unavailable",
            format!("the log cannot be read: {error}"),
            "retry in a few seconds",
        )
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        metrics::counter!("highwater_stream_refusals_total", "code" => self.code).increment(1);
        let mut response = (self.status, Json(self.to_envelope())).into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("5"));
        }
        // RFC 6455, 4.4.
        if self.code == UPGRADE_MALFORMED {
            response.headers_mut().insert(header::SEC_WEBSOCKET_VERSION, HeaderValue::from(13));
        }
        response
    }
}
