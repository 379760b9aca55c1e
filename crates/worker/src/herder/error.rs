//! Why the herder rejects a request. `rest::error` turns it into an HTTP response.

use std::time::Duration;

use axum::http::StatusCode;
use highwater_connector::{ConnectorError, Problem};
use highwater_kafka::KafkaError;

/// Why a request is refused.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// 404.
    NotFound(String),
    /// 404 of what is no connector.
    Unknown(Thing, String),
    /// 409.
    Exists(String),
    /// 409: a file of the server wants the connector so.
    Declared {
        /// The connector.
        name: String,
        /// The file's name.
        file: String,
    },
    /// 400.
    BadRequest(String),
    /// 400: the body is not what the path takes.
    Unreadable {
        /// Why not.
        why: String,
        /// What it takes.
        form: &'static str,
    },
    /// 400: the connector of this name must be stopped first.
    NotStopped(String),
    /// 409: a move no longer has the consequences that its plan showed.
    StalePlan(String),
    /// 409: the consumer group of a sink has members, who alone may store its offsets.
    GroupInUse {
        /// The connector.
        connector: String,
        /// Its group.
        group: String,
        /// Some of the members.
        members: String,
        /// How long one counts that is heard of no more.
        session: Duration,
    },
    /// 400 with the number of errors and each of them.
    Invalid(Vec<Problem>),
    /// 409: nobody can do it until the workers have shared out their work.
    Rebalancing(String),
    /// 409: the worker that has to do it cannot be reached.
    Unreached {
        /// Where that worker is.
        url: String,
        /// Why not.
        why: String,
    },
    /// 421: the worker that has to do it would not know who asks.
    CallerUnknownThere {
        /// Where that worker is.
        url: String,
        /// Who asks.
        caller: String,
    },
    /// 500: the worker that has to do it is not trusted, or does not trust this one.
    Untrusted {
        /// Where that worker is.
        url: String,
        /// What TLS says.
        why: String,
    },
    /// 400: the connector refuses.
    Connector(ConnectorError),
    /// 500: the source cannot be asked.
    Source(ConnectorError),
    /// 500: the log fails at a change.
    Log(KafkaError),
    /// 500: the log cannot be read, before or without a change.
    Unread(KafkaError),
    /// 500: a part of the worker panicked, or took longer than a request may.
    Broken(String),
    /// Any other status, with its own text.
    Http(StatusCode, String),
}

/// What may be asked for by a name that is not there, beside a connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Thing {
    Task,
    /// A report, too.
    Order,
    Plugin,
    Logger,
    LogLevel,
}

/// What Kafka Connect says.
const NO_LEADER: &str =
    "Cannot complete request because of a conflicting operation (e.g. worker rebalance)";

impl Refusal {
    /// No worker can make a change now.
    pub(crate) fn rebalancing() -> Self {
        Self::Rebalancing(NO_LEADER.to_owned())
    }

    /// The worker that has to make a change cannot be reached.
    pub(crate) fn unreached(url: &str, why: &str) -> Self {
        Self::Unreached { url: url.to_owned(), why: why.to_owned() }
    }

    /// What happened, in words.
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
