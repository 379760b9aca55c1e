//! Error responses of the REST API: Kafka Connect's status codes and `{error_code, message}`, plus
//! Highwater's own fields.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice};

use super::bodies::ErrorBody;
use crate::herder::{Refusal, ResourceKind};
use crate::storage::log_error;
use crate::telemetry::LogLevel;

impl ResourceKind {
    const fn code(self) -> &'static str {
        match self {
            Self::Task => "TASK_NOT_FOUND",
            Self::Order => "ORDER_NOT_FOUND",
            Self::Plugin => "PLUGIN_NOT_FOUND",
            Self::Logger => "LOGGER_NOT_FOUND",
            Self::LogLevel => "LOG_LEVEL_UNKNOWN",
        }
    }

    fn remedy(self) -> String {
        match self {
            Self::Task => "list the tasks: highwater connector show NAME".to_owned(),
            Self::Order => "check the connector's class: highwater connector show NAME".to_owned(),
            Self::Plugin => "list the plugins: highwater connector plugins --all".to_owned(),
            Self::Logger => "list the loggers: GET /admin/loggers".to_owned(),
            Self::LogLevel => {
                let levels: Vec<_> = LogLevel::ALL.into_iter().map(LogLevel::name).collect();
                format!("use one of {}; FATAL and ALL map to the nearest level", levels.join(", "))
            }
        }
    }
}

/// The advice shown for a request that fails during a rebalance. It refers to `GET /health`, which
/// shows whether the worker has lost its connection to Kafka.
const REBALANCING_REMEDY: &str =
    "retry the request in a few seconds; if the error persists, GET /health reports the cause";

/// Value of an error's `kept` field, which tells the user what data is preserved, for a request
/// that was rejected before any change.
const UNCHANGED: &str = "everything: nothing was changed";

impl Refusal {
    fn status(&self) -> StatusCode {
        match self {
            Self::NotFound(_) | Self::Unknown(..) => StatusCode::NOT_FOUND,
            Self::Exists(_)
            | Self::Declared { .. }
            | Self::GroupInUse { .. }
            | Self::StalePlan(_)
            | Self::Changed(_)
            | Self::Rebalancing(_)
            | Self::Unreached { .. } => StatusCode::CONFLICT,
            Self::BadRequest(_)
            | Self::Unreadable { .. }
            | Self::NotStopped(_)
            | Self::Invalid(_)
            | Self::Connector(_) => StatusCode::BAD_REQUEST,
            Self::CallerUnknownThere { .. } => StatusCode::MISDIRECTED_REQUEST,
            Self::Source(_)
            | Self::Log(_)
            | Self::Unread(_)
            | Self::Broken(_)
            | Self::Untrusted { .. } => StatusCode::INTERNAL_SERVER_ERROR,
            Self::Http(status, _) => *status,
        }
    }

    /// Returns the response body, with the error's code, the data that is unaffected, and the remedy.
    fn body(&self) -> ErrorBody {
        match self {
            Self::NotFound(_) => self.body_with(
                "CONNECTOR_NOT_FOUND",
                UNCHANGED,
                advice!("list the connectors: <command>highwater connector list</command>"),
            ),
            Self::Unknown(thing, _) => self.body_with(thing.code(), UNCHANGED, thing.remedy()),
            Self::Exists(_) => self.body_with(
                "CONNECTOR_EXISTS",
                UNCHANGED,
                "choose another name, or update the existing connector: highwater connector update NAME \
                 --file FILE",
            ),
            Self::Declared { file, .. } => self.body_with(
                "CONNECTOR_DECLARED",
                UNCHANGED,
                format!("edit or remove {file}; the server applies the change within seconds"),
            ),
            Self::NotStopped(name) => self.body_with(
                "CONNECTOR_NOT_STOPPED",
                UNCHANGED,
                Action::Stop.of(name),
            ),
            Self::StalePlan(_) => self.body_with(
                "OFFSET_PLAN_STALE",
                UNCHANGED,
                "stop the connector if it is busy, request a new plan, and apply that",
            ),
            Self::Changed(_) => self.body_with(
                "CONFIG_CHANGED",
                UNCHANGED,
                "preview the change again, and save it if it still fits",
            ),
            Self::GroupInUse { session, .. } => self.body_with(
                "SINK_GROUP_IN_USE",
                UNCHANGED,
                format!(
                    "wait {} s for the session of a killed task or static member to expire, then retry the \
                     request; stop any consumer in this group that is not a task of the connector",
                    session.as_secs_f64()
                ),
            ),
            Self::BadRequest(_) => {
                let remedy = "correct the request and send it again";
                self.body_with("REQUEST_INVALID", UNCHANGED, remedy)
            }
            Self::Unreadable { form, .. } => {
                self.body_with("REQUEST_INVALID", UNCHANGED, format!("send {form}"))
            }
            Self::Invalid(_) => self.body_with(
                "CONFIG_INVALID",
                UNCHANGED,
                "correct these keys; docs/reference/configuration.md lists the valid values, and highwater \
                 connector validate --file FILE checks them",
            ),
            Self::Connector(error) | Self::Source(error) => ErrorBody {
                what: error.what.clone(),
                ..self.body_with(error.code, &error.kept, &error.remedy)
            },
            Self::Unread(error) => self.body_with(
                log_error(error).code,
                UNCHANGED,
                "retry the request when the log is available; run highwater doctor to find the cause",
            ),
            Self::Log(error) => self.body_with(
                log_error(error).code,
                "everything already in the log; whether this change was written is not known",
                "check whether the change was applied, and if not, retry the request",
            ),
            Self::Broken(_) => self.body_with(
                "REQUEST_NOT_DONE",
                "everything already in the log; whether this request took effect is not known",
                "check whether the request took effect, then check the server's log and report the error",
            ),
            Self::Rebalancing(_) | Self::Unreached { .. } => {
                self.body_with("WORKERS_REBALANCING", UNCHANGED, REBALANCING_REMEDY)
            }
            Self::CallerUnknownThere { url, .. } => self.body_with(
                "WORKER_CALLER_UNKNOWN",
                UNCHANGED,
                format!(
                    "use the console or the API at {url}; or, use the command line with a token or a password; \
                     or, set worker.forward_cert, worker.forward_key and worker.forward_users on the servers"
                ),
            ),
            Self::Untrusted { .. } => self.body_with(
                "WORKER_TLS_FAILED",
                UNCHANGED,
                "correct this server's worker.forward_ca, its worker.forward_cert if the other server \
                 requires a client certificate, or the other server's http.tls.cert",
            ),
            Self::Http(status, _) => {
                let (code, remedy) = code_and_remedy(*status);
                self.body_with(code, UNCHANGED, remedy)
            }
        }
    }

    fn body_with(&self, code: &'static str, kept: &str, remedy: impl Into<Advice>) -> ErrorBody {
        let remedy = remedy.into();
        ErrorBody {
            error_code: self.status().as_u16().into(),
            message: self.message(),
            code,
            what: self.message(),
            kept: kept.to_owned(),
            remedy: remedy.to_string(),
            advised: remedy.advised(),
        }
    }
}

/// Returns the error code and remedy for a request that was rejected before it reached a handler.
const fn code_and_remedy(status: StatusCode) -> (&'static str, &'static str) {
    match status {
        StatusCode::NOT_FOUND => {
            ("PATH_UNKNOWN", "use a path of the Kafka Connect REST API, such as GET /connectors")
        }
        StatusCode::METHOD_NOT_ALLOWED => {
            ("METHOD_NOT_ALLOWED", "use one of the methods listed in the Allow header")
        }
        StatusCode::UNSUPPORTED_MEDIA_TYPE => {
            ("MEDIA_TYPE_NOT_ALLOWED", "send Content-Type: application/json")
        }
        StatusCode::NOT_ACCEPTABLE => ("MEDIA_TYPE_NOT_ANSWERED", "send Accept: application/json"),
        StatusCode::PAYLOAD_TOO_LARGE => ("BODY_TOO_LARGE", "send a smaller body"),
        _ => ("REQUEST_INVALID", "correct the request and send it again"),
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        (self.status(), Json(self.body())).into_response()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use highwater_connector::Problem;
    use highwater_kafka_client::KafkaError;
    use serde_json::json;

    use super::*;

    #[test]
    fn every_error_has_code_what_kept_and_do() {
        let text = || "it is so".to_owned();
        let error = highwater_connector::ConnectorError::stop(
            "X_1",
            highwater_connector::ErrorKind::Data,
            "a row is odd",
            "mend it",
        );
        for refusal in [
            Refusal::NotFound(text()),
            Refusal::Unknown(ResourceKind::Plugin, text()),
            Refusal::Unknown(ResourceKind::Logger, text()),
            Refusal::Unknown(ResourceKind::LogLevel, text()),
            Refusal::Exists(text()),
            Refusal::BadRequest(text()),
            Refusal::Unreadable { why: text(), form: "a body" },
            Refusal::Unknown(ResourceKind::Task, text()),
            Refusal::NotStopped("shop".to_owned()),
            Refusal::GroupInUse {
                connector: text(),
                group: text(),
                members: String::new(),
                session: Duration::from_secs(45),
            },
            Refusal::Invalid(Vec::new()),
            Refusal::Connector(error),
            Refusal::Broken(text()),
            Refusal::Rebalancing(text()),
            Refusal::CallerUnknownThere { url: text(), caller: text() },
            Refusal::Untrusted { url: text(), why: text() },
            Refusal::Unreached { url: text(), why: text() },
            Refusal::Http(StatusCode::NOT_FOUND, text()),
            Refusal::Http(StatusCode::IM_A_TEAPOT, text()),
        ] {
            let parts = json!(refusal.body());
            for part in ["code", "what", "kept", "do"] {
                let text = parts[part].as_str().unwrap_or_default();
                assert!(!text.is_empty(), "{part} of {refusal:?}");
            }
        }
    }

    #[test]
    fn read_failure_does_not_report_an_unknown_outcome() {
        let away = || KafkaError::Unreachable {
            bootstrap: "kafka:9092".to_owned(),
            detail: "connection refused".to_owned(),
        };
        let read = Refusal::Unread(away());
        let told = format!("{}{}", read.message(), json!(read.body()));
        assert!(told.contains("connection refused") && told.contains(UNCHANGED), "{told}");
        assert!(!told.contains("outcome") && !told.contains("is not known"), "{told}");
        assert!(json!(Refusal::Log(away()).body())["kept"].to_string().contains("is not known"));
    }

    #[test]
    fn logger_errors_have_their_own_code_and_list_all_levels() {
        let logger = json!(Refusal::Unknown(ResourceKind::Logger, String::new()).body());
        assert_eq!(logger["code"], "LOGGER_NOT_FOUND");
        let level = json!(Refusal::Unknown(ResourceKind::LogLevel, String::new()).body());
        let remedy = level["do"].as_str().unwrap();
        assert!(LogLevel::ALL.iter().all(|level| remedy.contains(level.name())), "{remedy}");
    }

    #[test]
    fn an_invalid_configuration_counts_its_errors() {
        let problem = |key: &str| Problem { key: key.to_owned(), message: "is wrong".to_owned() };
        let refusal = Refusal::Invalid(vec![problem("a"), problem("b")]);
        assert_eq!(
            refusal.message(),
            "Connector configuration is invalid and contains the following 2 error(s):\n\
             a is wrong\nb is wrong\nYou can also find the above list of errors at the endpoint \
             `/connector-plugins/{connectorType}/config/validate`"
        );
    }
}
