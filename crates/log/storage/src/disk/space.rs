//! Tracks the log's total size and enforces its limit.
//!
//! At the limit, or on a full disk, appends are rejected and retention runs early. If that frees
//! nothing, retention holds are overridden. Records that are still within their topic's retention
//! time and size are never removed. To delete those, the operator lowers the topic's retention.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::fs::Volume;
use super::reserve::{Reserve, STEP};
use crate::LogError;

/// Time for which the log counts as full after a rejected append, in milliseconds. Writers retry
/// within this time.
const RECENT_MS: i64 = 5000;

/// Free space, in bytes, that is enough to stop reporting the log as full. It applies once the last
/// rejected append is older than `RECENT_MS`, however large that append was.
const ENOUGH_ROOM: u64 = 1 << 20;

/// Bytes by which appends to the server's control topics may exceed the log's size limit. An
/// operator needs these topics to manage a full server.
const CONTROL_HEADROOM: u64 = 16 << 20;

/// Bytes by which consumer groups may exceed the log's size limit. Any client can commit offsets,
/// so the groups must leave room for the control topics.
const GROUPS_HEADROOM: u64 = CONTROL_HEADROOM / 2;

/// Bytes by which connectors' positions may exceed the log's size limit. An idle source keeps
/// storing its position, which must leave room for the groups.
const POSITIONS_HEADROOM: u64 = GROUPS_HEADROOM / 2;

/// Limits each segment to 1/16 of the log's total size limit. Segments must be small because
/// retention deletes only whole segments.
const SEGMENT_DIVISOR: u64 = 16;

/// The log's total size limit never forces segments to be smaller than this many bytes.
const MIN_SEGMENT_BYTES: u64 = 1 << 20;

/// Decides which appends a full log still accepts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Priority {
    /// Users' records.
    Data,
    /// The positions of sources, and the records that a sink writes when it starts.
    Positions,
    /// Consumer groups. Retention that follows the readers frees nothing until a sink has joined
    /// its group and committed.
    Groups,
    /// The topics that an operator needs to pause, change and delete connectors and streams. They
    /// are also needed to end open transactions, which block retention.
    Control,
}

impl Priority {
    pub(crate) fn of_topic(topic: &str) -> Self {
        match topic {
            "highwater.configs"
            | "highwater.status"
            | "highwater.streams"
            | "__transaction_state" => Self::Control,
            "__consumer_offsets" => Self::Groups,
            "highwater.offsets" => Self::Positions,
            _ => Self::Data,
        }
    }
}

/// The log's disk usage: its size, its size limit and the free space of its volume.
#[derive(Clone, Debug)]
pub struct Usage {
    /// Total size of all partitions, in bytes.
    pub held_bytes: u64,
    /// The limit on `held_bytes`, if there is one.
    pub limit_bytes: Option<u64>,
    /// The volume's size and free space, if the file system reports them.
    pub volume: Option<Volume>,
    /// Set while appends are rejected for lack of space.
    pub full: Option<Full>,
}

/// The condition of a log that rejects appends for lack of space.
#[derive(Clone, Debug)]
pub struct Full {
    /// The time at which the log was first found full, in milliseconds since 1970.
    pub since_ms: i64,
    /// [`LogError::TotalLimit`] or [`LogError::NoSpace`].
    pub cause: LogError,
}

/// The latest append that was rejected for lack of space.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rejection {
    pub(crate) at_ms: i64,
    pub(crate) bytes: u64,
    /// True if the cause was a full disk, and false if it was the log's size limit.
    pub(crate) is_by_disk: bool,
}

#[derive(Debug, Default)]
struct Fullness {
    rejection: Option<Rejection>,
    since_ms: Option<i64>,
}

/// The total size of all segments, excluding indexes, and its limit.
#[derive(Debug)]
pub(crate) struct Space {
    /// The limit in bytes, or [`NO_LIMIT`] if there is none.
    most: AtomicU64,
    held: AtomicU64,
    /// Set by a rejected append, and cleared by [`Self::take_refusal`].
    refused: AtomicBool,
    fullness: Mutex<Fullness>,
    pub(crate) reserve: Reserve,
}

/// Sentinel value for no limit.
const NO_LIMIT: u64 = u64::MAX;

/// One partition's contribution to the log's total size.
#[derive(Debug)]
pub(crate) struct PartitionUsage {
    pub(crate) space: Arc<Space>,
    held: AtomicU64,
}

impl Space {
    pub(crate) fn new(most: Option<u64>, reserve: Reserve) -> Self {
        let most = AtomicU64::new(most.unwrap_or(NO_LIMIT));
        let (held, refused, fullness) = Default::default();
        Self { most, held, refused, fullness, reserve }
    }

    /// Returns the limit in bytes, if there is one.
    pub(crate) fn most(&self) -> Option<u64> {
        Some(self.most.load(Ordering::Relaxed)).filter(|most| *most != NO_LIMIT)
    }

    /// Returns the maximum segment size in bytes that the log's total size limit allows. It applies
    /// even if a topic's `segment.bytes` is larger.
    pub(crate) fn max_segment_bytes(&self) -> u64 {
        self.most().map_or(NO_LIMIT, |most| (most / SEGMENT_DIVISOR).max(MIN_SEGMENT_BYTES))
    }

    pub(crate) fn set_limit(&self, most: Option<u64>) {
        self.most.store(most.unwrap_or(NO_LIMIT), Ordering::Relaxed);
    }

    pub(crate) fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }

    /// Returns true if an append was rejected since the last call.
    pub(crate) fn take_refusal(&self) -> bool {
        self.refused.swap(false, Ordering::Relaxed)
    }

    /// Records an append that was rejected for lack of space.
    pub(crate) fn rejected(&self, rejection: Rejection) {
        self.refused.store(true, Ordering::Relaxed);
        self.fullness.lock().rejection = Some(rejection);
    }

    /// Records that a partition accepts appends again.
    pub(crate) fn accepted(&self) {
        self.fullness.lock().rejection = None;
    }

    /// Returns true if the log has reached 90% of its limit, or its volume is nearly full.
    pub(crate) fn is_low(&self) -> bool {
        self.most().is_some_and(|most| self.held() >= most / 10 * 9) || self.reserve.is_volume_low()
    }

    /// Returns true if appends are rejected, or may be soon.
    pub(crate) fn is_under_pressure(&self) -> bool {
        self.is_low() || self.fullness.lock().rejection.is_some()
    }

    /// Returns the log's current disk usage. Whether the log is full is recomputed on each call, so
    /// the condition clears even if no append is attempted.
    pub(crate) fn usage(&self, volume: Option<Volume>, now_ms: i64) -> Usage {
        let mut fullness = self.fullness.lock();

        // The log stays full until the last rejected append would fit. For an old rejection,
        // `ENOUGH_ROOM` suffices. Without a rejection, one byte does. The volume always needs `STEP`.
        let recent = fullness.rejection.filter(|it| now_ms.saturating_sub(it.at_ms) < RECENT_MS);
        let earlier = fullness.rejection.map_or(1, |it| it.bytes.min(ENOUGH_ROOM));
        let needed = recent.map_or(earlier, |it| it.bytes);
        let is_disk_full = self.reserve.is_short()
            // A quota or a lack of inodes does not show in the free bytes.
            || recent.is_some_and(|it| it.is_by_disk)
            || volume.is_some_and(|it| it.total > 0 && it.free < needed.max(STEP));
        let cause = self.check_limit(needed, 0).err().or(is_disk_full.then(|| self.no_space()));

        let since_ms = fullness.since_ms.unwrap_or(now_ms);
        match cause {
            Some(_) => fullness.since_ms = Some(since_ms),
            None => *fullness = Fullness::default(),
        }
        let full = cause.map(|cause| Full { since_ms, cause });
        Usage { held_bytes: self.held(), limit_bytes: self.most(), volume, full }
    }

    fn check_limit(&self, bytes: u64, headroom: u64) -> Result<(), LogError> {
        let held = self.held();
        match self.most() {
            Some(most) if held + bytes > most.saturating_add(headroom) => {
                Err(LogError::TotalLimit { held, most })
            }
            _ => Ok(()),
        }
    }

    fn no_space(&self) -> LogError {
        LogError::NoSpace { path: self.reserve.dir.clone() }
    }
}

impl PartitionUsage {
    /// Creates the size counter of an empty partition.
    pub(crate) fn new(space: Arc<Space>) -> Self {
        Self { space, held: AtomicU64::new(0) }
    }

    /// Checks that the log has room for an append of `bytes`. Concurrent appends to different
    /// partitions can each pass the check and together exceed the size limit.
    pub(crate) fn check(&self, bytes: u64, priority: Priority) -> Result<(), LogError> {
        let headroom = match priority {
            Priority::Data => 0,
            Priority::Positions => POSITIONS_HEADROOM,
            Priority::Groups => GROUPS_HEADROOM,
            Priority::Control => return self.space.check_limit(bytes, CONTROL_HEADROOM),
        };
        self.space.check_limit(bytes, headroom)?;
        if self.space.reserve.is_short() { Err(self.space.no_space()) } else { Ok(()) }
    }

    pub(crate) fn grow(&self, bytes: u64) {
        self.held.fetch_add(bytes, Ordering::Relaxed);
        self.space.held.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records the partition's size in bytes and updates the log's total size.
    pub(crate) fn set(&self, bytes: u64) {
        let before = self.held.swap(bytes, Ordering::Relaxed);
        // Wraps on purpose: the difference may be negative.
        self.space.held.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
    }
}

impl Drop for PartitionUsage {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limited(most: u64) -> Arc<Space> {
        let reserve = Reserve::new(Arc::new(crate::RealFileSystem), "unused".as_ref(), 0);
        Arc::new(Space::new(Some(most), reserve))
    }

    #[test]
    fn the_log_is_full_from_a_rejection_until_there_is_room() {
        let space = limited(100);
        let disk_usage = PartitionUsage::new(Arc::clone(&space));
        let since = |now_ms| space.usage(None, now_ms).full.map(|full| full.since_ms);
        disk_usage.set(90);
        assert_eq!(since(1), None);
        space.rejected(Rejection { at_ms: 2, bytes: 20, is_by_disk: false });
        assert!(space.take_refusal() && !space.take_refusal());
        assert_eq!([since(3), since(60_000)], [Some(3); 2]);
        disk_usage.set(80);
        assert_eq!(since(60_001), None);
        space.rejected(Rejection { at_ms: 70_000, bytes: 20, is_by_disk: true });
        assert_eq!([since(70_001), since(70_000 + RECENT_MS)], [Some(70_001), None]);
        assert!(
            space
                .usage(Some(Volume { total: 1 << 30, free: 0, free_inodes: None }), 80_000)
                .full
                .is_some()
        );
    }

    #[test]
    fn a_full_log_accepts_offsets_but_keeps_room_for_control_topics() {
        let usage = PartitionUsage::new(limited(100));
        let accepted = || {
            ["shop", "highwater.offsets", "__consumer_offsets", "highwater.configs"]
                .map(|topic| usage.check(1, Priority::of_topic(topic)).is_ok())
        };

        usage.set(100);
        assert_eq!(accepted(), [false, true, true, true]);
        usage.set(100 + POSITIONS_HEADROOM);
        assert_eq!(accepted(), [false, false, true, true]);
        usage.set(100 + GROUPS_HEADROOM);
        assert_eq!(accepted(), [false, false, false, true]);
        usage.set(100 + CONTROL_HEADROOM);
        assert_eq!(accepted(), [false; 4]);
    }

    #[test]
    fn shares_add_up_and_are_released_on_drop() {
        let space = limited(100);
        let one = PartitionUsage::new(Arc::clone(&space));
        let other = PartitionUsage::new(Arc::clone(&space));
        one.grow(60);
        other.set(40);
        assert!(one.check(0, Priority::Data).is_ok());
        assert!(matches!(
            one.check(1, Priority::Data),
            Err(LogError::TotalLimit { held: 100, most: 100 })
        ));
        one.set(10);
        assert_eq!(space.held(), 50);
        drop(other);
        assert_eq!(space.held(), 10);
        assert!(one.check(91, Priority::Data).is_err());
        space.set_limit(Some(200));
        assert!(one.check(91, Priority::Data).is_ok(), "the volume has grown");
    }
}
