//! The checks that Apache Kafka applies to produced batches before the append: one batch per
//! partition, record format 2, and a codec that the request version supports.

use bytes::Bytes;
use highwater_protocol::ErrorCode;
use highwater_protocol::records::{BatchError, Compression, batches};
use highwater_storage::LogError;

use crate::api_error::ApiError;

/// The first Produce version in which a batch may be compressed with zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;

pub(super) fn check(version: i16, records: &Bytes) -> Result<(), ApiError> {
    let mut walk = batches(records.clone());
    let header = match walk.next() {
        Some(Ok(batch)) => batch.header,
        Some(Err(BatchError::Magic { magic })) => {
            return invalid_record(&format!(
                "Produce version 3 and later require record format 2, not {magic}"
            ));
        }
        // The log reports the exact error on append.
        Some(Err(_)) => return Ok(()),
        None => return invalid_record("the request contains no complete batch for the partition"),
    };
    if header.compression() == Ok(Compression::Zstd) && version < ZSTD_SINCE {
        let text = format!(
            "zstd requires Produce version {ZSTD_SINCE} or later, but the request has version {version}"
        );
        return Err(ApiError::new(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE, text));
    }

    if walk.next().is_some() {
        return invalid_record("a request may contain only one batch per partition");
    }
    Ok(())
}

fn invalid_record<T>(text: &str) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::INVALID_RECORD, text))
}

/// Returns true if the Produce response for this error includes the log start offset.
///
/// Apache Kafka includes the offset for errors from validating a batch's contents. It omits the
/// offset if the partition could not accept the batch.
pub(super) fn includes_log_start(error: &LogError) -> bool {
    !matches!(
        error.kafka_code(),
        ErrorCode::CORRUPT_MESSAGE
            | ErrorCode::KAFKA_STORAGE_ERROR
            | ErrorCode::MESSAGE_TOO_LARGE
            | ErrorCode::RECORD_LIST_TOO_LARGE
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    )
}
