//! The process's open-file limit, and the connection limits derived from it.

use highwater_connector::{Finding, Severity};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Recommended open-file limit for a server with many clients.
const RECOMMENDED_LIMIT: u64 = 20_000;

/// The process's limit on open file descriptors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenFiles(u64);

impl OpenFiles {
    /// Raises the soft limit to the hard limit. Each log segment needs three descriptors and each
    /// connection one, and many systems default to 1,024.
    pub(crate) fn claim() -> Self {
        let limit = getrlimit(Resource::Nofile);
        let most = Rlimit { current: limit.maximum, maximum: limit.maximum };
        if let Err(error) = setrlimit(Resource::Nofile, most) {
            tracing::warn!(%error, "cannot raise the open file limit");
        }
        Self::granted()
    }

    /// Returns the current soft limit.
    pub(crate) fn granted() -> Self {
        Self(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX))
    }

    /// Returns the limit, or `u64::MAX` if there is none.
    pub(crate) const fn limit(self) -> u64 {
        self.0
    }

    /// Returns the connection limit to use: the smaller of `wanted` and the open-file limit divided
    /// by `divisor`. This leaves file descriptors for the log.
    ///
    /// If the limit is reduced, logs a warning that names the setting `key`.
    pub(crate) fn connections(self, key: &str, wanted: usize, divisor: u64) -> usize {
        let most = usize::try_from(self.0 / divisor).unwrap_or(usize::MAX).max(1);
        if most < wanted {
            tracing::warn!(
                key,
                wanted,
                connections = most,
                open_files = self.0,
                "the connection limit was reduced: raise the open file limit (ulimit -n)"
            );
        }
        wanted.min(most)
    }

    /// Returns a warning if the limit is below the recommended value.
    pub(crate) fn low_limit_finding(self) -> Option<Finding> {
        let is_low = self.0 < RECOMMENDED_LIMIT;
        is_low.then(|| {
            Finding::new(
                Severity::Warning,
                "OPEN_FILES_FEW",
                format!("the open file limit is {} files per process", self.0),
                "each log segment uses three file descriptors and each connection uses one; at the limit, new \
                 segments and connections fail",
                "systemd: LimitNOFILE=1048576; a shell: ulimit -Hn 1048576, as root",
            )
            .about("machine")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_limit_leaves_descriptors_for_the_log() {
        assert_eq!(OpenFiles(20_000).connections("k", 10_000, 2), 10_000);
        assert_eq!(OpenFiles(1_024).connections("k", 10_000, 2), 512);
        assert_eq!(OpenFiles(u64::MAX).connections("k", 10_000, 2), 10_000);
        assert_eq!(OpenFiles(0).connections("k", 10_000, 2), 1);
    }

    #[test]
    fn low_open_file_limit_is_reported() {
        assert!(OpenFiles(1_024).low_limit_finding().unwrap().what.contains("1024 files"));
        assert_eq!(OpenFiles(1 << 20).low_limit_finding(), None);
    }

    #[test]
    fn claim_raises_the_soft_limit_to_the_hard_limit() {
        let claimed = OpenFiles::claim().limit();
        assert_eq!(claimed, OpenFiles::granted().limit());
        assert_eq!(claimed, getrlimit(Resource::Nofile).maximum.unwrap_or(u64::MAX));
    }
}
