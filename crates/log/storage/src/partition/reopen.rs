//! Truncating a partition, and reopening it automatically after a failed fsync.
//!
//! `site!` names a sync or truncation for mutation testing (see `mutants.rs`).

use std::cell::Cell;
use std::sync::Arc;

use super::checkpoint::PartitionDir;
use super::recovery::ShutdownKind;
use crate::LogError;
use crate::disk::fs::OpenMode;
use crate::partition::{Partition, Writer};
use crate::retry::Retry;
use crate::segment::end::LogPosition;
use crate::wall_clock::now_ms;

const PROBE: &str = "probe.tmp";

/// Size in bytes of the test write that checks whether a failed disk works again. It is large
/// enough to require a disk block.
const PROBE_BYTES: usize = 4096;

/// Backoff between attempts to reopen a failed partition: 100 ms at first, growing to 10 s.
pub(crate) type Reopening = Retry<100, 10_000>;

impl Partition {
    /// Removes all records from `offset` on and starts a new leader epoch. A batch that contains
    /// `offset` is removed entirely. Blocks on disk I/O.
    ///
    /// # Errors
    /// [`LogError::OffsetOutOfRange`] if `offset` is outside the log, or its batch begins below the
    /// log start. After an I/O error, the truncation is completed when the partition reopens.
    pub fn truncate(&self, offset: i64) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        self.check_usable()?;
        let positions = self.positions();
        let log_start = positions.log_start;
        let log_end = positions.log_end.offset;
        let to = self.truncation_position(offset)?.unwrap_or(positions.log_end);
        if !(log_start..=log_end).contains(&offset) || to.offset < log_start {
            return Err(LogError::OffsetOutOfRange { offset, log_start, log_end });
        }
        let _sync = self.sync.lock();
        // This commits the truncation. After an I/O error, reopening continues from these
        // positions.
        self.change(|positions| positions.truncate_to(to));
        self.truncate_and_recover(&mut writer, to, now_ms()).map_err(|error| self.poison(&error))
    }

    /// Returns the position at which to truncate to remove `offset`: the start of its batch, or of
    /// any offset gap that compaction left before that batch.
    ///
    /// Returns `None` if `offset` is the log end.
    fn truncation_position(&self, offset: i64) -> Result<Option<LogPosition>, LogError> {
        let segments = self.segments.read();
        let after = segments.partition_point(|segment| segment.base_offset <= offset);
        let Some(segment) = after.checked_sub(1).and_then(|at| segments.get(at)) else {
            return Ok(None);
        };

        let previous_end = Cell::new(segment.base_offset);
        // Start early enough that the scan also sees the previous batch.
        let from = segment.offset_index.position_before(offset - 1)?;
        let found = segment.find_from(from, |header| {
            let contains_offset = header.last_offset() >= offset;
            if !contains_offset {
                previous_end.set(header.next_offset());
            }
            contains_offset
        })?;
        Ok(found.map(|(_, position)| LogPosition {
            offset: previous_end.get(),
            segment: segment.base_offset,
            position,
        }))
    }

    /// Tries to reopen a partition that failed to sync or to open, once its retry delay has
    /// elapsed.
    pub(crate) fn reopen_if_due(&self, now_ms: i64) {
        let due = self.writer.lock().retry.is_due(now_ms);
        match self.fault() {
            Some(LogError::Poisoned { .. }) if due => self.reopen(now_ms),
            Some(LogError::Io { .. } | LogError::NoSpace { .. }) if due => {
                self.open(ShutdownKind::Uncleanly, now_ms);
            }
            _ => {}
        }
    }

    fn reopen(&self, now_ms: i64) {
        let mut writer = self.writer.lock();
        let _sync = self.sync.lock();
        let reopened = probe(&self.partition_dir)
            .and_then(|()| self.truncate_and_recover(&mut writer, self.positions().synced, now_ms));
        match reopened {
            Ok(()) => tracing::info!(partition = self.partition_dir.name(), "reopened a partition"),
            Err(error) => {
                tracing::warn!(partition = self.partition_dir.name(), %error, "could not reopen a partition; retrying");
                writer.retry.failed(now_ms);
            }
        }
    }

    /// Truncates the partition at position `to` and recovers the remaining data from disk. Then
    /// starts a new segment and a new leader epoch.
    fn truncate_and_recover(
        &self,
        writer: &mut Writer,
        to: LogPosition,
        now_ms: i64,
    ) -> Result<(), LogError> {
        // Block readers while the data is removed.
        let mut segments = self.segments.write();
        let mut recovered = self.recover(ShutdownKind::Cut(to), now_ms)?;
        // Close the truncated segment if it still has batches. If it is empty, it is replaced below.
        if let Some(last) = recovered.segments.last().filter(|_| to.has_preceding_batch()) {
            last.finish(self.partition_dir.fs.as_ref())?;
        }
        recovered.segments.retain(|segment| segment.base_offset != to.offset);
        recovered.segments.push(Arc::new(self.make_segment(&recovered.producers, to.offset)?));
        self.install(writer, &mut segments, recovered, now_ms)
    }
}

/// Writes and syncs a temporary file to test whether the disk works again.
fn probe(partition_dir: &PartitionDir) -> Result<(), LogError> {
    let path = partition_dir.dir.join(PROBE);
    let file =
        partition_dir.fs.open(&path, OpenMode::Create).map_err(LogError::io("create", &path))?;
    file.write_at(&[0; PROBE_BYTES], 0).map_err(LogError::io("write", &path))?;
    site!("probe.data", file.sync_data()).map_err(LogError::io("sync", &path))?;
    partition_dir.fs.remove(&path).map_err(LogError::io("remove", &path))
}
