//! Record validation. Rejects records without a key in a compacted topic, and timestamps too far
//! from the current time (KIP-937). The error lists the invalid records (KIP-467).

use highwater_protocol::records::{Batch, DECOMPRESSED_MAX, TimestampType, Validated};

use super::append::to_log_error;
use crate::{LogError, TopicConfig};

/// Maximum number of invalid records listed in an error.
const MAX_LISTED_RECORDS: usize = 100;

/// The reason why a record is invalid.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordViolation {
    Keyless,
    Time(i64),
    /// The client's batch has timestamp type `LogAppendTime`, which only the broker may set.
    Claimed,
}

/// The validation rules for the records of one batch.
#[derive(Clone, Copy)]
struct RecordRules {
    allows_null_keys: bool,
    /// True if the batch has timestamp type `LogAppendTime`.
    batch_claims_append_time: bool,
    /// True if the topic uses `LogAppendTime`.
    topic_uses_append_time: bool,
    /// The earliest and the latest allowed timestamp.
    least: i64,
    most: i64,
}

impl RecordRules {
    fn of(config: &TopicConfig, batch: &Batch, now_ms: i64) -> Self {
        let bound = config.timestamp_bound;
        Self {
            allows_null_keys: !config.cleanup.compact,
            batch_claims_append_time: batch.header.timestamp_type() == TimestampType::LogAppendTime,
            topic_uses_append_time: config.timestamp_type == TimestampType::LogAppendTime,
            least: now_ms.saturating_sub(bound.before_ms),
            most: now_ms.saturating_add(bound.after_ms),
        }
    }

    /// Checks that a record's timestamp is in the allowed range, as Kafka's `LogValidator` does.
    ///
    /// The range is not checked if the record has no timestamp or the topic uses `LogAppendTime`.
    /// In those cases, a batch that the client marked as `LogAppendTime` is rejected.
    fn time_fault(&self, timestamp: i64) -> Option<RecordViolation> {
        if self.topic_uses_append_time || timestamp == -1 {
            return self.batch_claims_append_time.then_some(RecordViolation::Claimed);
        }
        let fits = (self.least..=self.most).contains(&timestamp);
        (!fits).then_some(RecordViolation::Time(timestamp))
    }

    fn fault(&self, has_key: bool, timestamp: i64) -> Option<RecordViolation> {
        match has_key || self.allows_null_keys {
            false => Some(RecordViolation::Keyless),
            true => self.time_fault(timestamp),
        }
    }

    /// Builds the error for a batch with invalid records. As in Kafka, the first invalid record
    /// determines the error type.
    fn build_error(&self, first: RecordViolation, records: Vec<i32>) -> LogError {
        match first {
            RecordViolation::Keyless => {
                let reason = "a compacted topic requires a key on every record".to_owned();
                LogError::InvalidRecord { reason, records }
            }
            RecordViolation::Claimed => LogError::ClaimedTimestamp { records },
            RecordViolation::Time(timestamp) => LogError::InvalidTimestamp {
                timestamp,
                least: self.least,
                most: self.most,
                which: if timestamp < self.least { "before" } else { "after" },
                records,
            },
        }
    }
}

/// Rejects a batch that contains an invalid record. Most batches can be accepted from the summary
/// in `valid`, without decoding their records.
pub(super) fn check_records(
    batch: &Batch,
    valid: &Validated,
    config: &TopicConfig,
    now_ms: i64,
) -> Result<(), LogError> {
    let rules = RecordRules::of(config, batch, now_ms);
    let times = [valid.min_timestamp, valid.max_timestamp];
    if rules.allows_null_keys && times.iter().all(|time| rules.time_fault(*time).is_none()) {
        return Ok(());
    }

    let mut index = 0;
    let mut first = None;
    let mut invalid_indexes = Vec::new();
    let walked = batch.each_record(DECOMPRESSED_MAX, |record| {
        if let Some(fault) = rules.fault(record.key.is_some(), record.timestamp) {
            first.get_or_insert(fault);
            if invalid_indexes.len() < MAX_LISTED_RECORDS {
                invalid_indexes.push(index);
            }
        }
        index += 1;
    });
    walked.map_err(to_log_error)?;
    first.map_or(Ok(()), |first| Err(rules.build_error(first, invalid_indexes)))
}
