//! Request and result types of ListOffsets.

/// The offset that ListOffsets requests: a timestamp, or one of Kafka's special values.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OffsetSpec {
    /// The offset after the last record that is visible at the reader's isolation level. Sent as
    /// timestamp -1.
    Latest,
    /// The log start offset. Sent as timestamp -2.
    Earliest,
    /// The first record with the greatest timestamp (KIP-734). Sent as timestamp -3.
    MaxTimestamp,
    /// The first offset on the local disk, which is the log start offset because there is no tiered
    /// storage. Sent as timestamp -4.
    EarliestLocal,
    /// The last offset in remote storage. There is no tiered storage, so nothing is found. Sent as
    /// timestamp -5.
    LatestTiered,
    /// The first offset not yet uploaded to remote storage. There is no tiered storage, so nothing
    /// is found. Sent as timestamp -6.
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
    /// Reads all records up to the high watermark, including those of open transactions.
    ReadUncommitted,
    /// Reads only up to the last stable offset, where the oldest open transaction begins.
    ReadCommitted,
}

/// The offset that a ListOffsets request found, with its timestamp and leader epoch. If nothing is
/// found, the response has -1 in all three fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FoundOffset {
    /// The offset that was found.
    pub offset: i64,
    /// The record's timestamp in milliseconds, or -1 for the earliest and latest offsets.
    pub timestamp: i64,
    /// The leader epoch of the batch, or the current one for [`OffsetSpec::Latest`]; -1 if unknown.
    pub leader_epoch: i32,
}
