//! The recovery point: the offset up to which a partition is known to be synced. Recovery never
//! truncates below it (rules L1, L2).
//!
//! Kafka uses its recovery point to read less at startup. Highwater uses it to distinguish
//! corruption of synced data from an incomplete last write.
//!
//! The file is written after the data is synced, and is not itself synced. If the file is lost,
//! incomplete or outdated, recovery merely assumes a lower offset. Only a truncation can make the
//! offset too high, so truncation removes the file first.

use crate::LogError;
use crate::disk::atomic_file;
use crate::disk::fs::OpenMode;
use crate::partition::checkpoint::PartitionDir;
use crate::partition::{Partition, Writer};

const FILE: &str = "recovery-point";

/// Number of digits of the offset in the recovery point file.
const DIGITS: usize = 20;

/// Minimum interval between writes of the recovery point file, in milliseconds.
const MIN_WRITE_INTERVAL_MS: u64 = 1000;

/// The last recovery point written, and the time of the write.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    offset: i64,
    at_ms: i64,
}

/// Formats an offset for the recovery point file. The text has a fixed length, so that one write
/// replaces the previous content completely.
pub(crate) fn to_text(offset: i64) -> String {
    let digits = format!("{offset:0DIGITS$}");
    let sum = crc_fast::crc32_iscsi(digits.as_bytes());
    format!("{digits} {sum:08x}\n")
}

/// Parses the file's content. Returns `None` if it is torn or corrupt.
pub(crate) fn parse(content: &[u8]) -> Option<i64> {
    let text = std::str::from_utf8(content).ok()?;
    let offset = text.get(..DIGITS)?.parse().ok()?;
    (to_text(offset) == text).then_some(offset)
}

impl PartitionDir {
    /// Returns the offset below which all records were synced, or 0 if unknown.
    pub(crate) fn read_recovery_point(&self) -> Result<i64, LogError> {
        let path = self.dir.join(FILE);
        let Some(content) = atomic_file::read(self.fs.as_ref(), &path)? else { return Ok(0) };
        Ok(parse(&content).unwrap_or_else(|| {
            tracing::warn!(path = %path.display(), "the recovery point file is corrupt; the last synced offset is unknown");
            0
        }))
    }

    pub(crate) fn put_recovery_point(&self, offset: i64) -> Result<(), LogError> {
        let path = self.dir.join(FILE);
        let file = self.fs.open(&path, OpenMode::Write);
        let file = file
            .or_else(|_| self.fs.open(&path, OpenMode::Create))
            .map_err(LogError::io("create", &path))?;
        file.write_at(to_text(offset).as_bytes(), 0).map_err(LogError::io("write", &path))
    }

    /// Removes the recovery point. The removal is durable after the folder is synced.
    pub(crate) fn remove_recovery_point(&self) -> Result<(), LogError> {
        atomic_file::remove_if_exists(self.fs.as_ref(), &self.dir.join(FILE))
    }
}

impl Partition {
    /// Writes the synced offset to the recovery point file if the offset has changed, at most once
    /// a second.
    pub(crate) fn update_recovery_point(&self, now_ms: i64) {
        // The writer lock prevents concurrent truncation.
        let mut writer = self.writer.lock();
        let due = writer
            .recovery_point
            .is_none_or(|written| now_ms.abs_diff(written.at_ms) >= MIN_WRITE_INTERVAL_MS);
        if due && self.check_usable().is_ok() {
            self.write_recovery_point(&mut writer, now_ms);
        }
    }

    pub(crate) fn write_recovery_point(&self, writer: &mut Writer, now_ms: i64) {
        let offset = self.positions().synced.offset;
        if writer.recovery_point.is_some_and(|written| written.offset == offset) {
            return;
        }
        match self.partition_dir.put_recovery_point(offset) {
            Ok(()) => writer.recovery_point = Some(Written { offset, at_ms: now_ms }),
            // A stale recovery point is safe, and housekeeping retries the write.
            Err(error) => {
                tracing::debug!(
                    partition = self.partition_dir.name(),
                    %error,
                    "the recovery point could not be written"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_point_round_trips_and_torn_content_is_rejected() {
        let text = to_text(120);
        assert_eq!(text.len(), DIGITS + 10);
        assert_eq!(parse(text.as_bytes()), Some(120));
        for len in 0..text.len() {
            assert_eq!(parse(&text.as_bytes()[..len]), None, "{len} bytes");
        }
        for at in 0..text.len() {
            let mut flipped = text.clone().into_bytes();
            flipped[at] ^= 1;
            assert_eq!(parse(&flipped), None, "byte {at}");
        }
        let mixed = [&to_text(99).as_bytes()[..19], &to_text(100).as_bytes()[19..]].concat();
        assert_eq!(parse(&mixed), None, "half of one and half of another");
    }
}
