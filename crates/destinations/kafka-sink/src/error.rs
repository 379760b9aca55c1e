//! The sink's errors.

use highwater_connector::remedy::RESTART_CONNECTOR;
use highwater_connector::{ConnectorError, ErrorKind, Problem, advice};
use highwater_kafka_client::{ErrorCode, KafkaError};
use highwater_sink_task::ErrorCodes;

use crate::settings::keys::{DELIVERY, TRANSACTION_TIMEOUT};

pub(crate) type Result<T, E = ConnectorError> = std::result::Result<T, E>;

pub(crate) const TOPIC_REJECTED: &str = "KAFKA_SINK_TOPIC_REJECTED";
const KEPT: &str = "the committed records; the others wait in the trail";

pub(crate) const CODES: ErrorCodes =
    ErrorCodes::new("KAFKA_SINK_INTERRUPTED", "KAFKA_SINK_POSITION_LOST", KEPT);

/// Converts an error of the target cluster. All are retried, because its administrator can remove
/// the cause without access to Highwater.
pub(crate) fn cluster_error(cause: KafkaError) -> ConnectorError {
    ConnectorError { remedy: remedy_for(&cause).into(), ..CODES.interrupted(cause.to_string()) }
}

fn remedy_for(cause: &KafkaError) -> String {
    match cause.code().map(ErrorCode) {
        Some(ErrorCode::SASL_AUTHENTICATION_FAILED) => {
            "check kafka.sasl.*, kafka.ssl.* and the server's worker.allowed_urls".to_owned()
        }
        Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
            "grant Create, DescribeConfigs, Read and Write on the topic".to_owned()
        }
        Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED) => {
            format!("grant Write on the transactional id, or set {DELIVERY}=at_least_once")
        }
        Some(ErrorCode::INVALID_TRANSACTION_TIMEOUT) => format!("lower {TRANSACTION_TIMEOUT}"),
        Some(
            ErrorCode::INVALID_CONFIG
            | ErrorCode::INVALID_PARTITIONS
            | ErrorCode::INVALID_REPLICATION_FACTOR
            | ErrorCode::POLICY_VIOLATION,
        ) => "correct the settings kafka.topic.*, or create the topic yourself".to_owned(),
        _ if matches!(cause, KafkaError::Unsupported { .. }) => {
            format!("if the service has no transactions, set {DELIVERY}=at_least_once")
        }
        // A write that times out has the brokers' last answer in its text, but no code.
        _ if matches!(cause, KafkaError::Write { code: None, fatal: true, .. }) => {
            "check that all brokers are running, allowed and reachable, and that the topic has as \
             many replicas in sync as its min.insync.replicas requires"
                .to_owned()
        }
        _ => "check that the brokers are running, allowed and reachable".to_owned(),
    }
}

/// Returns the error for one change, to which `errors.tolerance` applies.
pub(crate) fn bad_record(what: String, remedy: &str) -> ConnectorError {
    let remedy = advice!("{remedy}, then {RESTART_CONNECTOR}");
    ConnectorError::stop("KAFKA_SINK_RECORD_REJECTED", ErrorKind::Data, what, remedy).keeping(KEPT)
}

/// Returns the error for a topic that the sink must not write.
pub(crate) fn unusable_topic(what: String, remedy: &str) -> ConnectorError {
    ConnectorError::stop(TOPIC_REJECTED, ErrorKind::Sink, what, remedy).keeping(KEPT)
}

pub(crate) fn invalid_setting(Problem { key, message }: Problem) -> ConnectorError {
    let what = format!("{key} {message}");
    ConnectorError::stop("CONFIG_INVALID", ErrorKind::Configuration, what, format!("correct {key}"))
}

/// Adds the restart step to a topic error's remedy. A plan reports the same error without that step.
pub(crate) fn for_task(mut error: ConnectorError) -> ConnectorError {
    if error.code == TOPIC_REJECTED {
        error.remedy += advice!(", then {RESTART_CONNECTOR}");
    }
    error
}
