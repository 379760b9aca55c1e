//! The log's error type and its stable codes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_protocol::ErrorCode;
use thiserror::Error;

/// An error from a log operation. [`LogError::code`] is stable across releases, but the message may
/// change.
#[derive(Clone, Debug, Error)]
pub enum LogError {
    /// A file system operation failed.
    #[error("could not {action} {}: {source}; check the disk and the permissions", path.display())]
    Io {
        /// The operation that failed, such as `sync`.
        action: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        source: Arc<io::Error>,
    },
    /// The disk is full. Nothing was written. The partition stays readable and accepts records
    /// again once there is space.
    #[error("no space left for {}; free disk space, lower a topic's retention.ms or delete a topic, then retry", path.display())]
    NoSpace {
        /// The file that could not grow.
        path: PathBuf,
    },
    /// The log has reached its total size limit. Nothing was written. The partition stays readable
    /// and accepts records again once space is freed.
    #[error(
        "the log contains {held} bytes and log.total_max_bytes is {most}; lower a topic's retention.ms, delete \
         a topic, or raise the limit"
    )]
    TotalLimit {
        /// Total size of all partitions, in bytes.
        held: u64,
        /// The limit, in bytes.
        most: u64,
    },
    /// Another process holds the data directory.
    #[error("{} is in use by another process{}; stop that process or choose another --data-dir", path.display(), numbered(*process))]
    Locked {
        /// The data directory.
        path: PathBuf,
        /// The id of the process that has locked the directory, if known.
        process: Option<u32>,
    },
    /// The data directory was written in a format that this program does not know.
    #[error("{} has format {found}, but this release reads format {known}; start the program that wrote it", path.display())]
    OtherVersion {
        /// The data directory.
        path: PathBuf,
        /// The format version found in the data directory.
        found: String,
        /// The format version that this program writes.
        known: u32,
    },
    /// A file is corrupt, and recovery cannot safely repair it by truncation.
    #[error("{} is corrupt at position {position}: {reason}; nothing was changed; restore the file from a backup or delete the topic", path.display())]
    Damaged {
        /// The corrupt file.
        path: PathBuf,
        /// Byte position of the corruption.
        position: u64,
        /// Description of the corruption.
        reason: String,
    },
    /// A partition could not be opened. Other partitions are unaffected.
    #[error("partition {partition} is offline: {reason}")]
    Offline {
        /// The partition, as `topic-index`.
        partition: String,
        /// The reason why the partition could not be opened, and advice on how to fix it.
        reason: String,
    },
    /// An fsync failed. The partition reopens automatically. Unacknowledged records must be resent.
    #[error(
        "partition {partition} could not be synced ({reason}); it will reopen automatically; resend any \
         unacknowledged records"
    )]
    Poisoned {
        /// The partition, as `topic-index`.
        partition: String,
        /// The system's error.
        reason: String,
    },
    /// The log was closed.
    #[error("the log is closed; restart the server")]
    Closed,
    /// The topic or partition does not exist.
    #[error("topic or partition {name} does not exist; create it or correct the name")]
    UnknownPartition {
        /// The name of the topic or partition that was not found.
        name: String,
    },
    /// The topic already exists.
    #[error("topic {name} already exists")]
    TopicExists {
        /// The topic's name.
        name: String,
    },
    /// The topic name violates Kafka's naming rules.
    #[error(
        "{name:?} is not a valid topic name: use 1 to 249 letters, digits, dots, underscores or hyphens, and \
         not . or .."
    )]
    InvalidTopic {
        /// The rejected name.
        name: String,
    },
    /// The partition count is out of range.
    #[error("a topic must have 1 to {most} partitions, not {asked}")]
    InvalidPartitions {
        /// The requested number of partitions.
        asked: i32,
        /// The maximum number of partitions.
        most: i32,
    },
    /// A topic setting that is unknown or out of range.
    #[error("setting {name}={value}: {reason}")]
    InvalidConfig {
        /// The name of the rejected setting.
        name: String,
        /// The rejected value.
        value: String,
        /// The reason for the rejection, usually the allowed values.
        reason: String,
    },
    /// The offset is below the log start or above the log end.
    #[error("offset {offset} is outside the range {log_start} to {log_end}")]
    OffsetOutOfRange {
        /// The requested offset.
        offset: i64,
        /// The log start offset.
        log_start: i64,
        /// The log end offset.
        log_end: i64,
    },
    /// The data directory contains an incomplete restore.
    #[error("{} contains an incomplete restore; remove the directory and restore again", path.display())]
    RestoreUnfinished {
        /// The data directory.
        path: PathBuf,
    },
    /// Records cannot be deleted because archiving them failed.
    #[error(
        "partition {partition} retains records until they are archived: {reason}; fix the archive, then retry"
    )]
    ArchiveWaits {
        /// The partition, as `topic-index`.
        partition: String,
        /// The archiving error.
        reason: String,
    },
    /// A retention hold prevents the deletion of the records (rule L7).
    #[error(
        "partition {partition} is held from offset {from} by {hold}; release the hold with `highwater topic \
         release` or keep the held records"
    )]
    Held {
        /// The partition, as `topic-index`.
        partition: String,
        /// Name of the retention hold that protects the lowest offset.
        hold: String,
        /// The first offset that the retention hold protects.
        from: i64,
    },
    /// The batch is incomplete or has a wrong checksum. It was damaged in transit and should be
    /// resent.
    #[error("the batch is corrupt: {reason}; resend the batch")]
    CorruptBatch {
        /// Description of the corruption.
        reason: String,
    },
    /// The batch failed validation.
    #[error("the batch was rejected: {reason}")]
    InvalidRecord {
        /// The reason for the rejection.
        reason: String,
        /// Positions within the batch of up to 100 invalid records. Empty if the error concerns the
        /// batch as a whole.
        records: Vec<i32>,
    },
    /// The batch is larger than `max.message.bytes`.
    #[error(
        "the batch has {size} bytes, but max.message.bytes is {most}; raise the limit or send smaller batches"
    )]
    RecordTooLarge {
        /// Size of the batch, in bytes.
        size: usize,
        /// The limit, in bytes.
        most: usize,
    },
    /// A record's timestamp is further from the current time than the topic allows.
    #[error(
        "a record has timestamp {timestamp}, which is outside the range {least} to {most}; correct the clock, \
         or set message.timestamp.{which}.max.ms"
    )]
    InvalidTimestamp {
        /// The record's time, in milliseconds since 1970.
        timestamp: i64,
        /// The earliest timestamp currently allowed.
        least: i64,
        /// The latest timestamp currently allowed.
        most: i64,
        /// The limit that the timestamp violated: `before` means `message.timestamp.before.max.ms`,
        /// and `after` means `message.timestamp.after.max.ms`.
        which: &'static str,
        /// Indexes in the batch of up to 100 invalid records.
        records: Vec<i32>,
    },
    /// A client's batch has timestamp type `LogAppendTime`, which only the broker may set.
    #[error("the batch has timestamp type LogAppendTime, which only the broker can set")]
    ClaimedTimestamp {
        /// Indexes in the batch of up to 100 invalid records.
        records: Vec<i32>,
    },
    /// A producer's batch does not have the next expected sequence number.
    #[error("producer {producer_id} sent sequence {found}, but {expected} was expected")]
    OutOfOrderSequence {
        /// The id of the producer that sent the batch.
        producer_id: i64,
        /// The expected sequence number.
        expected: i32,
        /// The received sequence number.
        found: i32,
    },
    /// The producer was fenced by a newer epoch.
    #[error(
        "producer {producer_id} sent epoch {found}, but the current epoch is {current}; another instance \
         replaced this producer"
    )]
    InvalidProducerEpoch {
        /// The id of the fenced producer.
        producer_id: i64,
        /// The producer's newest epoch known to the partition.
        current: i16,
        /// The outdated producer epoch in the request.
        found: i16,
    },
    /// The batch is inconsistent with its producer's transaction state.
    #[error(
        "a batch from producer {producer_id} was rejected: {reason}; abort the transaction and start a new one"
    )]
    InvalidTxnState {
        /// The id of the producer that sent the batch.
        producer_id: i64,
        /// The reason for the rejection.
        reason: String,
    },
    /// A commit or abort marker came from a transaction coordinator that a newer coordinator has
    /// replaced.
    #[error(
        "a marker for producer {producer_id} has coordinator epoch {found}, but the current epoch is \
         {current}; another coordinator replaced the sender"
    )]
    CoordinatorFenced {
        /// The id of the producer whose transaction the marker would end.
        producer_id: i64,
        /// The newest coordinator epoch known to the partition.
        current: i32,
        /// The outdated coordinator epoch in the marker.
        found: i32,
    },
    /// The client's leader epoch is older than the partition's.
    #[error("leader epoch {asked} is older than the current epoch {current}; refresh the metadata")]
    FencedLeaderEpoch {
        /// The client's leader epoch.
        asked: i32,
        /// The partition's leader epoch.
        current: i32,
    },
    /// The client's leader epoch is newer than the partition's.
    #[error("leader epoch {asked} is newer than the current epoch {current}; refresh the metadata")]
    UnknownLeaderEpoch {
        /// The client's leader epoch.
        asked: i32,
        /// The partition's leader epoch.
        current: i32,
    },
}

impl LogError {
    /// Returns the stable error code, for use in scripts and documentation.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Io { .. } => "LOG_IO",
            Self::NoSpace { .. } | Self::TotalLimit { .. } => "LOG_NO_SPACE",
            Self::Locked { .. } => "LOG_LOCKED",
            Self::OtherVersion { .. } => "LOG_OTHER_VERSION",
            Self::Damaged { .. } => "LOG_DAMAGED",
            Self::Offline { .. } => "LOG_PARTITION_OFFLINE",
            Self::Poisoned { .. } => "LOG_PARTITION_POISONED",
            Self::Closed => "LOG_CLOSED",
            Self::UnknownPartition { .. } => "LOG_UNKNOWN_PARTITION",
            Self::TopicExists { .. } => "LOG_TOPIC_EXISTS",
            Self::InvalidTopic { .. } => "LOG_INVALID_TOPIC",
            Self::InvalidPartitions { .. } => "LOG_INVALID_PARTITIONS",
            Self::InvalidConfig { .. } => "LOG_INVALID_CONFIG",
            Self::OffsetOutOfRange { .. } => "LOG_OFFSET_OUT_OF_RANGE",
            Self::RestoreUnfinished { .. } => "LOG_RESTORE_UNFINISHED",
            Self::ArchiveWaits { .. } => "LOG_ARCHIVE_WAITS",
            Self::Held { .. } => "LOG_HELD",
            Self::CorruptBatch { .. } => "LOG_CORRUPT_BATCH",
            Self::InvalidRecord { .. } => "LOG_INVALID_RECORD",
            Self::RecordTooLarge { .. } => "LOG_RECORD_TOO_LARGE",
            Self::InvalidTimestamp { .. } | Self::ClaimedTimestamp { .. } => {
                "LOG_INVALID_TIMESTAMP"
            }
            Self::OutOfOrderSequence { .. } => "LOG_OUT_OF_ORDER_SEQUENCE",
            Self::InvalidProducerEpoch { .. } => "LOG_INVALID_PRODUCER_EPOCH",
            Self::InvalidTxnState { .. } => "LOG_INVALID_TXN_STATE",
            Self::CoordinatorFenced { .. } => "LOG_COORDINATOR_FENCED",
            Self::FencedLeaderEpoch { .. } => "LOG_FENCED_LEADER_EPOCH",
            Self::UnknownLeaderEpoch { .. } => "LOG_UNKNOWN_LEADER_EPOCH",
        }
    }

    /// Returns the error code that a Kafka client receives.
    pub fn kafka_code(&self) -> ErrorCode {
        match self {
            // This is the only storage error that clients retry.
            Self::Io { .. }
            | Self::NoSpace { .. }
            | Self::TotalLimit { .. }
            | Self::Damaged { .. }
            | Self::Offline { .. }
            | Self::Poisoned { .. }
            | Self::Closed => ErrorCode::KAFKA_STORAGE_ERROR,
            Self::Locked { .. } | Self::OtherVersion { .. } | Self::RestoreUnfinished { .. } => {
                ErrorCode::UNKNOWN_SERVER_ERROR
            }
            Self::UnknownPartition { .. } => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            Self::TopicExists { .. } => ErrorCode::TOPIC_ALREADY_EXISTS,
            Self::InvalidTopic { .. } => ErrorCode::INVALID_TOPIC_EXCEPTION,
            Self::InvalidPartitions { .. } => ErrorCode::INVALID_PARTITIONS,
            Self::InvalidConfig { .. } => ErrorCode::INVALID_CONFIG,
            Self::OffsetOutOfRange { .. } => ErrorCode::OFFSET_OUT_OF_RANGE,
            // Clients retry this error.
            Self::ArchiveWaits { .. } => ErrorCode::REQUEST_TIMED_OUT,
            Self::Held { .. } => ErrorCode::POLICY_VIOLATION,
            Self::CorruptBatch { .. } => ErrorCode::CORRUPT_MESSAGE,
            Self::InvalidRecord { .. } => ErrorCode::INVALID_RECORD,
            Self::RecordTooLarge { .. } => ErrorCode::MESSAGE_TOO_LARGE,
            Self::InvalidTimestamp { .. } | Self::ClaimedTimestamp { .. } => {
                ErrorCode::INVALID_TIMESTAMP
            }
            Self::OutOfOrderSequence { .. } => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
            Self::InvalidProducerEpoch { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
            Self::InvalidTxnState { .. } => ErrorCode::INVALID_TXN_STATE,
            Self::CoordinatorFenced { .. } => ErrorCode::TRANSACTION_COORDINATOR_FENCED,
            Self::FencedLeaderEpoch { .. } => ErrorCode::FENCED_LEADER_EPOCH,
            Self::UnknownLeaderEpoch { .. } => ErrorCode::UNKNOWN_LEADER_EPOCH,
        }
    }

    /// Returns true if the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        matches!(
            self,
            Self::Io { .. }
                | Self::NoSpace { .. }
                | Self::TotalLimit { .. }
                | Self::Poisoned { .. }
                | Self::ArchiveWaits { .. }
                | Self::CorruptBatch { .. }
                | Self::FencedLeaderEpoch { .. }
                | Self::UnknownLeaderEpoch { .. }
        )
    }

    /// Returns the indexes of the invalid records in the rejected batch.
    pub fn records(&self) -> &[i32] {
        match self {
            Self::InvalidRecord { records, .. }
            | Self::InvalidTimestamp { records, .. }
            | Self::ClaimedTimestamp { records } => records,
            _ => &[],
        }
    }

    /// Returns the error message. For an I/O error, the advice to the operator is left out.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::Io { action, path, source } => format!("{action} {}: {source}", path.display()),
            other => other.to_string(),
        }
    }

    /// Creates a [`LogError::Damaged`] that concerns a whole file or directory.
    pub(crate) fn damaged(path: &Path, reason: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), position: 0, reason: reason.into() }
    }

    /// Returns a function that adds the action and path to an I/O error. A full disk becomes
    /// [`LogError::NoSpace`].
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::NoSpace { path },
            _ => Self::Io { action, path, source: Arc::new(source) },
        }
    }
}

/// Formats the process ID as a suffix for a message, if it is known.
fn numbered(process: Option<u32>) -> String {
    process.map_or_else(String::new, |process| format!(" (PID {process})"))
}
