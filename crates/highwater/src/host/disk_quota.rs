//! The log's disk quota, in bytes or as a percentage of the volume.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fmt, io};

use highwater_documents::Folder;
use highwater_storage::Log;

use super::checks;

/// Interval at which the volume's size is checked.
const VOLUME_CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Minimum quota in bytes. Less would not hold even the server's internal topics.
const MIN_QUOTA_BYTES: u64 = 1 << 20;

/// The value of `log.total_max_bytes`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskQuota {
    Bytes(u64),
    /// A percentage of the volume that contains the data folder.
    Percent(u64),
    /// No limit.
    None,
}

impl DiskQuota {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if text == "-1" {
            return Some(Self::None);
        }
        match text.strip_suffix('%') {
            Some(share) => {
                let share = share.trim().parse().ok()?;
                (1..=100).contains(&share).then_some(Self::Percent(share))
            }
            None => text.parse().ok().filter(|bytes| *bytes >= MIN_QUOTA_BYTES).map(Self::Bytes),
        }
    }

    /// Returns the limit in bytes, or `None` for no limit. The data folder must exist.
    pub(crate) fn bytes(self, data_dir: &Path) -> io::Result<Option<u64>> {
        Ok(match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::None => None,
            // Some network file systems report no size. A percentage then means no limit.
            Self::Percent(share) => {
                Some(checks::space(data_dir)?.total / 100 * share).filter(|bytes| *bytes > 0)
            }
        })
    }

    /// Updates the log's limit whenever the volume or the files of documents grow or shrink. Never returns.
    pub(crate) async fn follow(self, log: Log, data_dir: PathBuf) {
        let documents = Folder::in_data(&data_dir);
        let mut quota = log.limit_bytes();
        let mut interval = tokio::time::interval(VOLUME_CHECK_INTERVAL);
        loop {
            interval.tick().await;
            match self.bytes(&data_dir) {
                Ok(new_limit) if new_limit == quota => {}
                Ok(new_limit) => {
                    tracing::info!(limit = %self, bytes = new_limit, "the volume's size has changed");
                    quota = new_limit;
                }
                Err(error) => tracing::warn!(%error, "the size of the volume cannot be read"),
            }

            let taken = documents.files().await.map_or(0, |files| files.bytes());
            log.limit_to(quota.map(|quota| remainder(quota, taken)));
        }
    }
}

/// Returns the part of a quota that other files leave to the log. That is at least half, because a full
/// log stops every pipeline, including the deletes that would shrink those files.
fn remainder(quota: u64, taken: u64) -> u64 {
    quota.saturating_sub(taken).max(quota / 2).max(MIN_QUOTA_BYTES).min(quota)
}

impl fmt::Display for DiskQuota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "{bytes} bytes"),
            Self::Percent(share) => write!(f, "{share}% of the volume"),
            Self::None => f.write_str("all available space"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_bytes_percentages_and_no_limit() {
        for (text, limit) in [
            ("80%", Some(DiskQuota::Percent(80))),
            ("1048576", Some(DiskQuota::Bytes(MIN_QUOTA_BYTES))),
            ("-1", Some(DiskQuota::None)),
            ("1048575", None),
            ("0%", None),
            ("101%", None),
            ("80 GB", None),
            ("", None),
        ] {
            assert_eq!(DiskQuota::parse(text), limit, "{text:?}");
        }
    }

    #[test]
    fn other_files_leave_the_log_half_of_its_quota() {
        assert_eq!(remainder(10 << 20, 3 << 20), 7 << 20);
        assert_eq!(remainder(10 << 20, 30 << 20), 5 << 20);
        assert_eq!(remainder(MIN_QUOTA_BYTES, 30 << 20), MIN_QUOTA_BYTES);
    }

    #[test]
    fn percentage_is_relative_to_the_volume_size() {
        let dir = std::env::temp_dir();
        let all = DiskQuota::Percent(100).bytes(&dir).unwrap().unwrap();
        let half = DiskQuota::Percent(50).bytes(&dir).unwrap().unwrap();
        assert!(half > 0 && half.abs_diff(all / 2) < 100, "{half} of {all}");
    }
}
