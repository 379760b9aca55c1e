//! The progress of a Fetch request in one partition.

use std::sync::Arc;

use highwater_protocol::{AbortedTransaction, ErrorCode, FetchPartition, PartitionData, Records};
use highwater_storage::{Aborted, LogError, Partition, PartitionState, Slice, Visible, Watermarks};
use tokio::sync::watch;

use crate::api_error::ApiError;
use crate::node::Node;

/// Request-wide limits that apply to the next read of a partition.
#[derive(Clone, Copy)]
pub(super) struct FetchBudget {
    pub(super) visible: Visible,
    /// The number of bytes that the Fetch response may still include, across all partitions.
    pub(super) room: usize,
    /// True if the Fetch has found no records yet. The first record batch may then exceed the byte
    /// limits.
    pub(super) first: bool,
}

/// The read position of a Fetch request in one partition, and the records or the error found there
/// so far.
pub(super) struct PartitionFetch {
    index: i32,
    cursor: Result<PartitionCursor, ApiError>,
}

/// The read state of a partition that has not failed.
struct PartitionCursor {
    partition: Arc<Partition>,
    watermarks: watch::Receiver<Watermarks>,
    /// The leader epoch that the client sent, or -1 if it sent none. In a Fetch, Kafka treats every
    /// negative epoch as absent.
    epoch: i32,
    /// The next offset to read.
    next: i64,
    /// The number of bytes that the Fetch response may still include from this partition.
    room: usize,
    found: Vec<Slice>,
    /// The distinct aborted transactions that have records in `found`.
    aborted: Vec<Aborted>,
}

impl PartitionFetch {
    pub(super) fn begin(node: &Node, topic: &str, asked: &FetchPartition) -> Self {
        let cursor = node.partition(topic, asked.partition).map(|partition| PartitionCursor {
            watermarks: partition.watermarks(),
            partition,
            epoch: asked.current_leader_epoch.max(-1),
            next: asked.fetch_offset,
            room: usize::try_from(asked.partition_max_bytes).unwrap_or(0),
            found: Vec::new(),
            aborted: Vec::new(),
        });
        Self { index: asked.partition, cursor }
    }

    /// Returns true if the partition has records that the client may see and that this Fetch has
    /// not yet read.
    pub(super) fn has_unread(&self, visible: Visible) -> bool {
        self.cursor
            .as_ref()
            .is_ok_and(|cursor| cursor.next < cursor.watermarks.borrow().end(visible))
    }

    pub(super) fn has_failed(&self) -> bool {
        self.cursor.is_err()
    }

    /// Returns the number of bytes found so far.
    pub(super) fn bytes(&self) -> usize {
        self.cursor.as_ref().map_or(0, |cursor| bytes(&cursor.found))
    }

    /// Looks for more records in the partition and returns the number of additional bytes found.
    /// Blocks on disk I/O if the partition [has unread records](Self::has_unread).
    pub(super) fn advance(&mut self, budget: FetchBudget) -> usize {
        let Ok(cursor) = &mut self.cursor else { return 0 };
        match cursor.advance(budget) {
            Ok(bytes) => bytes,
            Err(error) => {
                self.cursor = Err(error);
                0
            }
        }
    }

    /// Waits until the partition's watermarks have moved since it was last read.
    pub(super) async fn moved(&mut self) {
        match &mut self.cursor {
            // The sender lives as long as the partition, which is held here.
            Ok(cursor) => drop(cursor.watermarks.changed().await),
            Err(_) => std::future::pending().await,
        }
    }

    /// Returns the partition's entry in the Fetch response, and the log file ranges that contain
    /// its records.
    pub(super) fn into_response(self, visible: Visible) -> (PartitionData, Vec<Slice>) {
        match self.cursor {
            Ok(cursor) => cursor.into_response(self.index, visible),
            Err(error) => {
                let data = PartitionData {
                    partition_index: self.index,
                    error_code: error.code,
                    high_watermark: -1,
                    records: Some(Records::default()),
                    ..Default::default()
                };
                (data, Vec::new())
            }
        }
    }
}

impl PartitionCursor {
    fn advance(&mut self, budget: FetchBudget) -> Result<usize, ApiError> {
        let watermarks = *self.watermarks.borrow_and_update();
        self.check(watermarks)?;
        let room = self.room.min(budget.room);
        if self.next >= watermarks.end(budget.visible) || (room == 0 && !budget.first) {
            return Ok(0);
        }
        let Some(found) = self.find(room, budget)? else { return Ok(0) };
        let len = usize::try_from(found.len()).unwrap_or(usize::MAX);
        self.next = found.next_offset();
        self.room = self.room.saturating_sub(len);
        self.found.push(found);
        Ok(len)
    }

    fn find(&mut self, room: usize, budget: FetchBudget) -> Result<Option<Slice>, LogError> {
        if budget.visible != Visible::LastStable {
            return self.partition.slice(self.next, room, budget.first, budget.visible);
        }
        let found = self.partition.slice_committed(self.next, room, budget.first)?;
        let Some((found, aborted)) = found else { return Ok(None) };
        for transaction in aborted {
            // A transaction that overlaps an earlier slice is already in the list.
            if !self.aborted.contains(&transaction) {
                self.aborted.push(transaction);
            }
        }
        Ok(Some(found))
    }

    /// Checks the leader epoch, the partition state and then the offset, in the same order as
    /// Kafka.
    fn check(&self, watermarks: Watermarks) -> Result<(), ApiError> {
        self.partition.check_leader_epoch(self.epoch)?;
        let Watermarks { log_start, log_end, state, .. } = watermarks;
        match state {
            PartitionState::Online | PartitionState::Poisoned => {}
            PartitionState::Offline => {
                let text = "the partition is offline";
                return Err(ApiError::new(ErrorCode::KAFKA_STORAGE_ERROR, text));
            }
            // The client's next metadata refresh shows whether the topic was deleted or the broker
            // stopped.
            PartitionState::Gone => {
                let text = "the partition is no longer on this broker";
                return Err(ApiError::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, text));
            }
        }

        if (log_start..=log_end).contains(&self.next) {
            return Ok(());
        }
        Err(LogError::OffsetOutOfRange { offset: self.next, log_start, log_end }.into())
    }

    fn into_response(self, partition_index: i32, visible: Visible) -> (PartitionData, Vec<Slice>) {
        let watermarks = *self.watermarks.borrow();
        let data = PartitionData {
            partition_index,
            high_watermark: watermarks.high_watermark,
            last_stable_offset: watermarks.last_stable_offset,
            log_start_offset: watermarks.log_start,
            aborted_transactions: (visible == Visible::LastStable)
                .then(|| self.aborted.iter().map(to_wire).collect()),
            records: Some(match bytes(&self.found) {
                0 => Records::default(),
                len => Records::Apart(len),
            }),
            ..Default::default()
        };
        (data, self.found)
    }
}

fn to_wire(aborted: &Aborted) -> AbortedTransaction {
    AbortedTransaction { producer_id: aborted.producer_id, first_offset: aborted.first_offset }
}

fn bytes(found: &[Slice]) -> usize {
    let len = |slice: &Slice| usize::try_from(slice.len()).unwrap_or(usize::MAX);
    found.iter().map(len).sum()
}
