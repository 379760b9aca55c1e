//! The herder's error type. `rest::error` turns it into an HTTP response.

use std::time::Duration;

use axum::http::StatusCode;
use highwater_connector::{ConnectorError, Problem};
use highwater_kafka_client::KafkaError;

/// The reason why a request was rejected or failed.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// 404: the connector or its status does not exist.
    NotFound(String),
    /// 404: something other than a connector does not exist.
    Unknown(ResourceKind, String),
    /// 409: the connector already exists.
    Exists(String),
    /// 409: the connector is managed by a file on the server.
    Declared {
        /// The connector's name.
        name: String,
        /// The file's name.
        file: String,
    },
    /// 400: the request is invalid.
    BadRequest(String),
    /// 400: the request body cannot be parsed.
    Unreadable {
        /// The parse error.
        why: String,
        /// The expected form of the body.
        form: &'static str,
    },
    /// 400: the connector of this name must be stopped first.
    NotStopped(String),
    /// 409: the consequences of an offset move have changed since the operator previewed them.
    StalePlan(String),
    /// 409: the configuration of this connector has changed since the operator previewed an edit.
    Changed(String),
    /// 409: a sink's consumer group has active members, and only they may commit its offsets.
    GroupInUse {
        /// The connector's name.
        connector: String,
        /// The consumer group.
        group: String,
        /// A list of some of the consumer group's active members, for the error message.
        members: String,
        /// The session timeout, after which an unresponsive member is removed.
        session: Duration,
    },
    /// 400: the configuration has these errors.
    Invalid(Vec<Problem>),
    /// 409: no worker can handle the request until a rebalance completes.
    Rebalancing(String),
    /// 409: the worker that must handle the request is unreachable.
    Unreached {
        /// The URL of the unreachable worker.
        url: String,
        /// The connection error.
        why: String,
    },
    /// HTTP 421: the request must be forwarded to another worker, but the user's identity cannot be
    /// passed on. Passing it on requires HTTPS with a client certificate.
    CallerUnknownThere {
        /// The URL of the worker that must handle the request.
        url: String,
        /// The caller's name.
        caller: String,
    },
    /// 500: the TLS handshake with the worker that must handle the request failed.
    Untrusted {
        /// The URL of the worker with which the TLS handshake failed.
        url: String,
        /// The TLS error.
        why: String,
    },
    /// 400: the connector rejects the request.
    Connector(ConnectorError),
    /// 500: the source cannot be queried.
    Source(ConnectorError),
    /// 500: a write to the log failed, so the outcome is unknown.
    Log(KafkaError),
    /// 500: the log cannot be read. Nothing was changed.
    Unread(KafkaError),
    /// 500: a part of the worker panicked, or the request timed out.
    Broken(String),
    /// An error with any other HTTP status code, and its message.
    Http(StatusCode, String),
}

/// The kinds of named resource, other than connectors, that a request may fail to find.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ResourceKind {
    Task,
    /// An operator action or a report.
    Order,
    Plugin,
    Logger,
    LogLevel,
}

/// Kafka Connect's message for a request during a rebalance.
const NO_LEADER: &str =
    "Cannot complete request because of a conflicting operation (e.g. worker rebalance)";

impl Refusal {
    /// Returns the error for a change that no worker can make during a rebalance.
    pub(crate) fn rebalancing() -> Self {
        Self::Rebalancing(NO_LEADER.to_owned())
    }

    /// Returns the error for an unreachable worker that must make the change.
    pub(crate) fn unreached(url: &str, why: &str) -> Self {
        Self::Unreached { url: url.to_owned(), why: why.to_owned() }
    }

    /// Returns the error message.
    pub(crate) fn message(&self) -> String {
        match self {
            Self::NotFound(text)
            | Self::Exists(text)
            | Self::BadRequest(text)
            | Self::StalePlan(text)
            | Self::Broken(text)
            | Self::Rebalancing(text)
            | Self::Unknown(_, text)
            | Self::Http(_, text) => text.clone(),
            Self::Changed(name) => {
                format!("The configuration of connector {name} has changed since the preview")
            }
            Self::Unreadable { why, .. } => format!("The request body is invalid: {why}"),
            Self::Unreached { url, why } => {
                format!("{NO_LEADER}: the worker at {url} cannot be reached: {why}")
            }
            Self::CallerUnknownThere { url, caller } => format!(
                "the worker at {url} must handle this request, but the login of {caller} cannot be \
                 forwarded: a console session or a client certificate is valid only on this server"
            ),
            Self::Untrusted { url, why } => {
                format!("IO Error trying to forward REST request: {url}: {why}")
            }
            Self::Declared { name, file } => {
                format!("Connector {name} is managed by file {file} in the server's connectors_dir")
            }
            Self::NotStopped(name) => format!(
                "Connectors must be in the STOPPED state before their offsets can be modified. \
                 This can be done for the specified connector by issuing a 'PUT' request to the \
                 '/connectors/{name}/stop' endpoint"
            ),
            Self::GroupInUse { connector, group, members, .. } => format!(
                "Consumer group {group}, which holds the offsets of connector {connector}, has active \
                 members, and only they can commit offsets (NON_EMPTY_GROUP): {}",
                if members.is_empty() { "a member has just joined" } else { members }
            ),
            Self::Invalid(problems) => invalid(problems),
            Self::Connector(error) | Self::Source(error) => error.to_string(),
            Self::Unread(error) => format!("The log cannot be read: {error}"),
            Self::Log(error) => format!(
                "The log request failed, so the outcome is unknown; this may be a transient error and the \
                 request can be safely retried: {error}"
            ),
        }
    }
}

fn invalid(problems: &[Problem]) -> String {
    let mut text = format!(
        "Connector configuration is invalid and contains the following {} error(s):",
        problems.len()
    );
    for Problem { key, message } in problems {
        text.push_str(&format!("\n{key} {message}"));
    }
    text.push_str(
        "\nYou can also find the above list of errors at the endpoint \
         `/connector-plugins/{connectorType}/config/validate`",
    );
    text
}
