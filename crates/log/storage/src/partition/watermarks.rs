//! A partition's state and offsets, as published to subscribers.

/// The availability of a partition.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum PartitionState {
    /// The partition accepts reads and appends.
    #[default]
    Online,
    /// An fsync failed. Visible records remain readable, but appends fail until the partition has
    /// reopened.
    Poisoned,
    /// The partition could not be opened. All operations fail with the cause.
    Offline,
    /// The topic was deleted, or the log closed.
    Gone,
}

/// A partition's start offset, end offsets and state. Each end offset is the offset after the last
/// record in its range.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Watermarks {
    /// The first retained offset.
    pub log_start: i64,
    /// The offset after the last visible record. With `flush=durable`, records become visible when
    /// they are synced; otherwise when they are written (rule L1).
    pub high_watermark: i64,
    /// The offset up to which `read_committed` readers may read.
    ///
    /// It is the first offset of the oldest transaction that is open or whose end marker is not yet
    /// visible. Without such a transaction, it equals the high watermark.
    pub last_stable_offset: i64,
    /// The next offset to be assigned. Subscribers are not notified if only this field changes.
    pub log_end: i64,
    /// The current leader epoch.
    pub leader_epoch: i32,
    /// The partition's availability. See [`PartitionState`].
    pub state: PartitionState,
}

/// The upper bound of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Visible {
    /// The high watermark, for `read_uncommitted` clients.
    HighWatermark,
    /// The last stable offset, for `read_committed` clients.
    LastStable,
    /// The log end, for internal use.
    LogEnd,
}

impl Watermarks {
    /// Returns the exclusive end offset for this kind of reader.
    pub fn end(&self, visible: Visible) -> i64 {
        match visible {
            Visible::HighWatermark => self.high_watermark,
            Visible::LastStable => self.last_stable_offset,
            Visible::LogEnd => self.log_end,
        }
    }
}
