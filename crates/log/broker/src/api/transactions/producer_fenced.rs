//! Maps `PRODUCER_FENCED` to a code that older clients understand.

use highwater_protocol::ErrorCode;

/// Replaces `PRODUCER_FENCED` with `INVALID_PRODUCER_EPOCH` if the request's `version` is below
/// `since`.
///
/// Older clients do not know `PRODUCER_FENCED`, which KIP-588 added. They treat
/// `INVALID_PRODUCER_EPOCH` as meaning that they were fenced.
pub(super) fn for_client_version(version: i16, since: i16, error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::PRODUCER_FENCED && version < since {
        return ErrorCode::INVALID_PRODUCER_EPOCH;
    }
    error
}
