//! Maps `PRODUCER_FENCED` to a code that older clients understand.

use highwater_protocol::ErrorCode;

/// Replaces `PRODUCER_FENCED` with `INVALID_PRODUCER_EPOCH` below version `since`. Clients from
/// before KIP-588 know only that code, and treat it as fencing.
pub(super) fn as_known_to(version: i16, since: i16, error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::PRODUCER_FENCED && version < since {
        return ErrorCode::INVALID_PRODUCER_EPOCH;
    }
    error
}
