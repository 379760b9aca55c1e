//! The worker's Kafka clients: one shared reader and admin client, and a writer for each task.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_connector::remedy::{Advice, RESTART_CONNECTOR, TASK_RETRIES};
use highwater_connector::{ConnectorError, ErrorKind, OwnRecord, SideTopics, advice};
use highwater_kafka_client::{
    Admin, ErrorCode, KafkaError, Lease, ReadRecord, Reader, TransactionSettings, Writer,
    WriterSettings,
};
use parking_lot::Mutex;

use crate::config::{ProducerSettings, REQUEST_OVERHEAD, WorkerConfig, WriterFactory};

/// Connections to the log.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) reader: Reader,
    pub(crate) admin: Admin,
    /// The prefix of transactional IDs.
    pub(crate) group_id: String,
    /// The worker's state topics, to which connectors must not write.
    pub(crate) own_topics: [String; 3],
    writers: WriterFactory,
    /// The lease that limits how long this worker may write, if it is in a group.
    lease: Arc<Mutex<Option<Lease>>>,
}

impl Cluster {
    pub(crate) fn new(config: &WorkerConfig) -> Self {
        let reader = Reader::new(&config.bootstrap);
        Self {
            admin: Admin::new(reader.clone()),
            group_id: config.group_id.clone(),
            reader,
            own_topics: [&config.configs_topic, &config.offsets_topic, &config.status_topic]
                .map(String::clone),
            writers: Arc::clone(&config.writers),
            lease: Arc::default(),
        }
    }

    /// Sets the group membership lease for writers that are created from now on. A writer can write
    /// only while its lease is valid.
    ///
    /// Returns true if the previous lease has expired, so that existing writers can no longer
    /// write.
    pub(crate) fn write_under(&self, lease: Lease) -> bool {
        let before = self.lease.lock().replace(lease);
        before.is_some_and(|lease| !lease.holds())
    }

    /// Creates a writer with these producer settings. It is transactional if `transactions` is set.
    pub(crate) fn writer(
        &self,
        producer: ProducerSettings,
        transactions: Option<TransactionSettings>,
    ) -> Result<Box<dyn Writer>, KafkaError> {
        let mut settings = WriterSettings::new(self.reader.bootstrap());
        (settings.linger, settings.delivery_timeout) = (producer.linger, producer.delivery_timeout);
        settings.transactions = transactions;
        settings.compression = producer.compression;
        settings.lease.clone_from(&self.lease.lock());
        settings.max_request_bytes = producer.max_record_bytes.saturating_add(REQUEST_OVERHEAD);
        settings.max_in_flight_bytes = producer.buffer_bytes.max(settings.max_request_bytes);
        (self.writers)(&settings)
    }
}

#[async_trait]
impl SideTopics for Cluster {
    async fn partition_count(&self, topic: &str) -> Result<Option<i32>, ConnectorError> {
        let described = self.admin.describe_topic(topic).await;
        Ok(described.map_err(|error| log_error(&error))?.map(|topic| topic.partitions))
    }

    async fn read(
        &self,
        topic: &str,
        take: &mut (dyn FnMut(OwnRecord) + Send),
    ) -> Result<(), ConnectorError> {
        if self.admin.describe_topic(topic).await.map_err(|error| log_error(&error))?.is_none() {
            return Ok(());
        }
        let mut each = |record: ReadRecord| {
            take(OwnRecord { offset: record.offset, key: record.key, value: record.value });
        };
        self.reader.read_all(topic, 0, &mut each).await.map(drop).map_err(|error| log_error(&error))
    }
}

/// Broker errors that persist until an operator acts.
const PERMANENT_ERRORS: [ErrorCode; 10] = [
    ErrorCode::SASL_AUTHENTICATION_FAILED,
    ErrorCode::INVALID_TOPIC_EXCEPTION,
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode::INVALID_PARTITIONS,
    ErrorCode::INVALID_CONFIG,
    ErrorCode::POLICY_VIOLATION,
    ErrorCode::MESSAGE_TOO_LARGE,
    ErrorCode::RECORD_LIST_TOO_LARGE,
    ErrorCode::INVALID_RECORD,
];

/// Error code of a transaction that exceeded its timeout.
pub(crate) const TRANSACTION_TIMED_OUT: &str = "TRANSACTION_TIMED_OUT";

/// Converts a log error to a connector error. It is retriable unless the log's rejection is
/// permanent.
pub(crate) fn log_error(error: &KafkaError) -> ConnectorError {
    if let Some(stopped) = transaction_error(error) {
        return stopped;
    }

    let code = match error {
        KafkaError::Unreachable { .. } => "LOG_UNREACHABLE",
        KafkaError::CommitUnknown { .. } => "COMMIT_UNKNOWN",
        KafkaError::Write { .. } => "LOG_WRITE_FAILED",
        KafkaError::LeaseEnded => "WORKER_LEASE_ENDED",
        _ => "LOG_REFUSED",
    };
    if !PERMANENT_ERRORS.into_iter().any(|permanent| error.is(permanent)) {
        let mut retriable = ConnectorError::again(code, ErrorKind::Log, error.to_string());
        if error.is(ErrorCode::LEADER_NOT_AVAILABLE) {
            // The partition may be damaged, which retries cannot fix.
            retriable.remedy = advice!(
                "{TASK_RETRIES}; if the error persists, the partition is offline, and the log of the \
                 server that hosts it names the file and the remedy"
            );
        }
        return retriable;
    }
    ConnectorError::stop(code, ErrorKind::Log, error.to_string(), remedy(error))
}

/// Converts the errors that end an exactly-once task's transaction. A fenced task must not retry,
/// because it would take the transactional ID back from its current owner. After a transaction
/// timeout there is no other owner, so the task retries from its stored position.
fn transaction_error(error: &KafkaError) -> Option<ConnectorError> {
    let what = error.to_string();
    let converted = match error {
        KafkaError::Fenced { .. } => ConnectorError::stop(
            "PRODUCER_FENCED",
            ErrorKind::Log,
            what,
            advice!(
                "run this connector on only one server: stop the other server, or give it another \
                 worker.group_id; then {RESTART_CONNECTOR}"
            ),
        ),
        KafkaError::TransactionTimedOut { .. } => ConnectorError {
            remedy: advice!(
                "{TASK_RETRIES} from its stored position; if the error recurs, the log or \
                 the source is too slow: raise producer.override.transaction.timeout.ms"
            ),
            ..ConnectorError::again(TRANSACTION_TIMED_OUT, ErrorKind::Log, what)
        },
        _ => return None,
    };
    Some(converted.keeping(
        "the stored position; uncommitted records are not visible to read_committed consumers",
    ))
}

/// Returns the remedy for a permanent rejection by the log.
fn remedy(error: &KafkaError) -> Advice {
    if error.is(ErrorCode::MESSAGE_TOO_LARGE) {
        advice!("raise max.message.bytes of the topic, then {RESTART_CONNECTOR}")
    } else if error.is(ErrorCode::RECORD_LIST_TOO_LARGE) {
        advice!("raise segment.bytes of the topic, then {RESTART_CONNECTOR}")
    } else if error.is(ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
        advice!(
            "grant this server's user permission to write to the topic, then {RESTART_CONNECTOR}"
        )
    } else if error.is(ErrorCode::SASL_AUTHENTICATION_FAILED) {
        advice!(
            "correct the server's --kafka-config and restart the server, or {RESTART_CONNECTOR}"
        )
    } else {
        advice!("fix the cause of the rejection, then {RESTART_CONNECTOR}")
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::Retry;

    use super::*;

    #[test]
    fn permanent_write_error_stops_the_task_and_others_are_retried() {
        let failed = |code: Option<ErrorCode>| {
            log_error(&KafkaError::Write {
                topic: "shop".to_owned(),
                code: code.map(|code| code.0),
                detail: "why".to_owned(),
                fatal: true,
            })
        };
        for code in [
            ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            ErrorCode::MESSAGE_TOO_LARGE,
            ErrorCode::INVALID_RECORD,
        ] {
            let stopped = failed(Some(code));
            assert!(
                stopped.retry == Retry::Never && stopped.remedy.ends_with("restart the connector"),
                "{code}"
            );
            assert_eq!(stopped.code, "LOG_WRITE_FAILED");
        }

        assert!(failed(Some(ErrorCode::MESSAGE_TOO_LARGE)).remedy.contains("max.message.bytes"));
        for code in [None, Some(ErrorCode::INVALID_PRODUCER_EPOCH)] {
            assert_eq!(failed(code).retry, Retry::Backoff, "{code:?}");
        }
    }

    #[test]
    fn timed_out_transaction_is_retried_but_fenced_one_is_not() {
        let transactional_id = "highwater-shop-0".to_owned();
        let detail = "why".to_owned();
        let open_ms = 61_000;
        let timeout_ms = 60_000;
        let late = KafkaError::TransactionTimedOut {
            transactional_id: transactional_id.clone(),
            open_ms,
            timeout_ms,
            detail: detail.clone(),
        };
        assert_eq!(log_error(&late).retry, Retry::Backoff);
        let fenced = log_error(&KafkaError::Fenced { transactional_id, detail });
        assert_eq!((fenced.code, fenced.retry), ("PRODUCER_FENCED", Retry::Never));
    }

    #[test]
    fn remedy_for_a_leaderless_partition_says_it_may_be_offline() {
        let refused = |code: ErrorCode| {
            log_error(&KafkaError::Refused {
                what: "find the leader of shop-0".to_owned(),
                code: code.0,
                name: "",
                detail: String::new(),
            })
        };
        assert!(refused(ErrorCode::LEADER_NOT_AVAILABLE).remedy.contains("offline"));
        assert!(!refused(ErrorCode::NOT_LEADER_OR_FOLLOWER).remedy.contains("offline"));
    }
}
