//! HTTP clients for Confluent Schema Registry and Apicurio Registry, which look up schema ids and
//! schemas.
//!
//! The converters cache the results, so requests are rare and each can use a new connection. This
//! module may depend only on `error`.

mod access;
pub(crate) mod apicurio;
mod exchange;
mod server;
mod subject;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_net::Backoff;
use highwater_net::http::{Client, Method, StatusCode, percent_encode};
use serde_json::{Value as Json, json};

use crate::error::DataError;

use exchange::Call;
pub(crate) use server::{Login, Server};
pub use subject::SubjectAccess;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// The timeouts of a request, and its retries.
#[derive(Debug)]
pub(crate) struct RequestPolicy {
    pub(crate) connect_timeout: Duration,
    pub(crate) response_timeout: Duration,
    pub(crate) retries: u32,
    pub(crate) backoff: Backoff,
}

/// The servers of one registry.
#[derive(Debug)]
pub(crate) struct Registry {
    servers: Vec<Server>,
    client: Client,
    retries: u32,
    backoff: Backoff,
    is_misconfigured: AtomicBool,
}

impl Registry {
    /// Creates a registry client. `trust` names a file of CA certificates that replace those of the
    /// operating system.
    pub(crate) fn new(
        servers: Vec<Server>,
        policy: RequestPolicy,
        trust: Option<&str>,
    ) -> Result<Self, String> {
        let RequestPolicy { connect_timeout, response_timeout, retries, backoff } = policy;
        let is_secure = servers.iter().any(Server::is_secure);
        let tls = is_secure.then(|| exchange::tls_config(trust)).transpose()?;
        let max_response_bytes = MAX_RESPONSE_BYTES;
        let client = Client { tls, connect_timeout, response_timeout, max_response_bytes };
        Ok(Self { servers, client, retries, backoff, is_misconfigured: AtomicBool::new(false) })
    }

    /// Returns true if the last response showed that the URL or the login is wrong.
    pub(crate) fn is_misconfigured(&self) -> bool {
        self.is_misconfigured.load(Ordering::Relaxed)
    }

    /// Returns the id of a schema under a subject. Registers the schema if `register` is true, and
    /// otherwise looks it up.
    pub(crate) async fn id_of(
        &self,
        subject: &str,
        schema: &str,
        register: bool,
    ) -> Result<u32, DataError> {
        let versions = if register { "/versions" } else { "" };
        let path = format!("/subjects/{}{versions}", percent_encode(subject));
        let body = json!({ "schema": schema });
        let answer = self.call(Method::POST, &path, Some(&body)).await?;
        let id = answer.get("id").and_then(Json::as_u64).and_then(|id| u32::try_from(id).ok());
        id.ok_or_else(|| self.not_a_registry(&path, "no id"))
    }

    /// Returns the text of the schema with this id.
    pub(crate) async fn schema_of(&self, id: u32) -> Result<String, DataError> {
        let path = format!("/schemas/ids/{id}");
        let answer = self.call(Method::GET, &path, None).await?;
        match answer.get("schemaType").and_then(Json::as_str) {
            None | Some("AVRO") => {}
            Some(other) => return Err(bad_response(&path, &format!("a schema of type {other}"))),
        }
        if answer.get("references").and_then(Json::as_array).is_some_and(|all| !all.is_empty()) {
            return Err(bad_response(
                &path,
                "a schema that references other schemas, which is not supported",
            ));
        }
        let text = answer.get("schema").and_then(Json::as_str);
        text.map(ToOwned::to_owned).ok_or_else(|| self.not_a_registry(&path, "no schema"))
    }

    /// Sends a request of Confluent's API, and parses the response.
    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<&Json>,
    ) -> Result<Json, DataError> {
        let headers = Vec::new();
        let body = body.map(Json::to_string);
        let call = Call { method, path: path.to_owned(), media_type: MEDIA_TYPE, headers, body };
        serde_json::from_slice(&self.body(&call).await?)
            .map_err(|_| self.not_a_registry(path, "invalid JSON"))
    }

    /// Returns the error for a successful response that no registry would send.
    fn not_a_registry(&self, path: &str, what: &str) -> DataError {
        self.is_misconfigured.store(true, Ordering::Relaxed);
        bad_response(path, what)
    }

    /// Returns the body of a successful response.
    async fn body(&self, call: &Call) -> Result<Bytes, DataError> {
        match self.respond(call).await? {
            (status, text) if status.is_success() => Ok(text),
            (status, text) => Err(rejected(call, status, &text)),
        }
    }

    /// Sends a request to each registry server in turn, with retries, and returns the first
    /// response that is not a transient failure.
    async fn respond(&self, call: &Call) -> Result<(StatusCode, Bytes), DataError> {
        let mut backoff = self.backoff.clone();
        let mut last_failure = String::new();
        for attempt in 0..=self.retries {
            if attempt > 0 {
                backoff.wait().await;
            }

            for server in &self.servers {
                let request = format!("{} {}", call.method, call.path);
                last_failure = match exchange::send(&self.client, server, call).await {
                    Err(error) => {
                        format!(
                            "the schema registry {server} did not respond to {request}: {error}"
                        )
                    }
                    Ok((status, text)) if is_transient(status) => {
                        format!(
                            "the schema registry {server} is temporarily unable to handle {request}: {}",
                            describe_response(status, &text)
                        )
                    }
                    Ok((status, text)) => {
                        let is_misconfigured = !access::is_about_schema(status, &text);
                        self.is_misconfigured.store(is_misconfigured, Ordering::Relaxed);
                        return Ok((status, text));
                    }
                };
            }
        }
        Err(DataError::RegistryUnreachable(last_failure))
    }
}

fn rejected(call: &Call, status: StatusCode, text: &[u8]) -> DataError {
    let Call { method, path, .. } = call;
    let response = describe_response(status, text);
    DataError::RegistryRefused(format!(
        "the schema registry rejected {method} {path} with {response}"
    ))
}

/// Returns true for a status that is worth retrying.
fn is_transient(status: StatusCode) -> bool {
    status.is_server_error()
        || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT)
}

/// Formats an error response as one line.
fn describe_response(status: StatusCode, text: &[u8]) -> String {
    const MAX_MESSAGE_CHARS: usize = 300;
    let number = status.as_u16();
    let Ok(json) = serde_json::from_slice::<Json>(text) else { return number.to_string() };
    let code = json.get("error_code").and_then(Json::as_u64).unwrap_or_default();
    let message =
        json.get("message").or(json.get("title")).and_then(Json::as_str).unwrap_or_default();
    let message: String = message
        .chars()
        .take(MAX_MESSAGE_CHARS)
        .map(|c| if c.is_control() { ' ' } else { c })
        .collect();
    format!("{number} (code {code}): {message}")
}

fn bad_response(path: &str, what: &str) -> DataError {
    DataError::RegistryRefused(format!("the schema registry responded to {path} with {what}"))
}
