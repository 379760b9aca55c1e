//! A server's REST API, and the steps on one connector that operations share.
//!
//! `configs` checks and changes a configuration, and `findings` interprets the checks. `status`
//! reads a status, and `watch` waits for one. `tables` lists a source's tables and reads them again.
//! `cutovers` records the databases that are live. `plugins` reads key definitions and validations.

pub mod configs;
pub(crate) mod cutovers;
pub mod findings;
pub(crate) mod plugins;
pub mod status;
pub mod tables;
mod typed;
pub mod watch;

pub use typed::{decode, fetch, post, with_query};

use async_trait::async_trait;
use highwater_connector::remedy::Advice;
use http::{Method, StatusCode};
use serde_json::Value;

use crate::error::{CommandError, Exit};
use crate::operator::Operator;
use crate::text::{segment, shell_word};

/// The address of a server with the default settings.
pub const DEFAULT_URL: &str = "http://127.0.0.1:8083";

/// The REST API, with the rights of one operator.
#[async_trait(?Send)]
pub trait Server {
    /// Returns the base URL, without a trailing slash.
    fn url(&self) -> &str;

    /// Returns the operator for whom the requests are sent.
    fn operator(&self) -> &dyn Operator;

    /// Sends a request once. Returns the response's JSON, or null if it has no body.
    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError>;

    /// Sends a request, and may wait for a server that is starting.
    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value, CommandError> {
        self.send(method, path, body).await
    }

    /// Calls a route with GET. [`fetch`] also decodes the response.
    async fn get(&self, path: &str) -> Result<Value, CommandError> {
        self.call(Method::GET, path, None).await
    }
}

/// Returns the path of a stream.
pub fn stream_path(name: &str) -> String {
    format!("/services/v2/stream/{}", segment(name))
}

/// Returns the path of a connector in Kafka Connect's API, followed by `rest`.
pub fn path(connector: &str, rest: &str) -> String {
    format!("/connectors/{}{rest}", segment(connector))
}

/// Returns the URL path of a Highwater-specific connector endpoint:
/// `/highwater/v1/connectors/NAME`, followed by `rest`.
pub fn own_path(connector: &str, rest: &str) -> String {
    format!("/highwater/v1{}", path(connector, rest))
}

/// Converts the error for a missing resource into `None`.
pub fn existing(answer: Result<Value, CommandError>) -> Result<Option<Value>, CommandError> {
    crate::client::if_found(answer)
}

/// Returns the `--url` flag to append to a command that is suggested to the user. Returns an empty
/// string if the server has the default URL.
pub fn url_flag(api: &dyn Server) -> String {
    if api.url() == DEFAULT_URL {
        String::new()
    } else {
        format!(" --url {}", shell_word(api.url()))
    }
}

/// Converts an unsuccessful HTTP response into a command error.
pub fn refusal(status: StatusCode, body: &Value, text: &str) -> CommandError {
    let part = |key: &str| body.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
    let what = [part("what"), part("message"), text.trim().to_owned()]
        .into_iter()
        .find(|text| !text.is_empty())
        .unwrap_or_else(|| status.to_string());
    let code = match part("code") {
        code if code.is_empty() => format!("HTTP_{}", status.as_u16()),
        code => code,
    };
    let mut error = CommandError::new(exit_for(status), &code, what).kept(part("kept"));
    error.details.is_unchanged = status.is_client_error();
    error.remedy(Advice::in_object(body))
}

fn exit_for(status: StatusCode) -> Exit {
    match status.as_u16() {
        401 | 403 => Exit::Denied,
        404 => Exit::NotFound,
        400..=499 => Exit::Refused,
        502..=504 => Exit::Unreachable,
        _ => Exit::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_response_keeps_connect_message_and_highwater_fields() {
        let connect = serde_json::json!({"error_code": 404, "message": "Connector x not found"});
        let failure = refusal(StatusCode::NOT_FOUND, &connect, "");
        assert_eq!(failure.exit, Exit::NotFound);
        assert_eq!(failure.what, "Connector x not found");

        let ours = serde_json::json!({"code": "GONE", "what": "w", "kept": "k", "do": "d"});
        let failure = refusal(StatusCode::GONE, &ours, "");
        assert_eq!((failure.exit, failure.code.as_str()), (Exit::Refused, "GONE"));
        assert_eq!((failure.kept.as_str(), failure.remedy.as_str()), ("k", "d"));
    }
}
