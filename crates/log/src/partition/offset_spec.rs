//! Request and result types of ListOffsets.

/// The offset that ListOffsets requests: a timestamp, or one of Kafka's special values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetSpec {
    /// -1: the end offset for the reader's isolation level.
    Latest,
    /// -2: the log start.
    Earliest,
    /// -3 (KIP-734): the first record with the greatest timestamp.
    MaxTimestamp,
    /// -4: the first offset on the local disk. Without tiered storage, this is the log start.
    EarliestLocal,
    /// -5: the last offset in remote storage. Without tiered storage, there is no result.
    LatestTiered,
    /// -6: the first offset not yet uploaded. Without tiered storage, there is no result.
    EarliestPendingUpload,
    /// The first record at or after a time, in milliseconds.
    Timestamp(i64),
}

impl OffsetSpec {
    /// Converts a request's timestamp field. Returns `None` for an undefined negative value.
    pub fn from_wire(timestamp: i64) -> Option<Self> {
        Some(match timestamp {
            -1 => Self::Latest,
            -2 => Self::Earliest,
            -3 => Self::MaxTimestamp,
            -4 => Self::EarliestLocal,
            -5 => Self::LatestTiered,
            -6 => Self::EarliestPendingUpload,
            0.. => Self::Timestamp(timestamp),
            _ => return None,
        })
    }

    /// Returns the first ListOffsets version that supports this request (KIP-734, 405, 1005, 1023).
    pub fn since_version(self) -> i16 {
        match self {
            Self::Latest | Self::Earliest | Self::Timestamp(_) => 1,
            Self::MaxTimestamp => 7,
            Self::EarliestLocal => 8,
            Self::LatestTiered => 9,
            Self::EarliestPendingUpload => 11,
        }
    }
}

/// A reader's transaction isolation level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset.
    ReadCommitted,
}

/// A ListOffsets result. A missing result (`None`) is sent with offset, timestamp and epoch -1.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundOffset {
    /// The offset.
    pub offset: i64,
    /// The record's timestamp in milliseconds, or -1 for the earliest and latest offsets.
    pub timestamp: i64,
    /// The leader epoch of the batch, or the current one for [`OffsetSpec::Latest`]; -1 if unknown.
    pub leader_epoch: i32,
}
