//! Measures how much of the binary log the task has yet to read, and whether the log is complete
//! and growing.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::task::Background;
use highwater_connector::Fact;
use highwater_database::mysql::Connection;
use tokio::sync::watch;

use super::logins::Logins;
use crate::catalog::{Stall, log_end, server_log, stall};
use crate::error::Result;
use crate::offset::{Gtids, Location};
use crate::source::Context;

/// The name under which the task's status reports the number of unread binary log bytes.
const BEHIND_BYTES: &str = "behind_bytes";

const INTERVAL: Duration = Duration::from_secs(10);

/// MySQL's `gtid_purged`, and the end of the log just after it was read. Any of those transactions that
/// was logged at all is before that location.
#[derive(Clone, Debug)]
pub(crate) struct Purge {
    pub(crate) gtids: Gtids,
    pub(crate) before: Location,
}

/// The state of the server's log at one time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measurement {
    /// The end location of each binary log file. Empty if the last measurement failed.
    files: Vec<Location>,
    purge: Option<Purge>,
    stall: Option<Stall>,
    /// The transactions that the server itself had written when the stall was first seen. Set only if the
    /// stalled server may be a primary.
    own_at_stall: Option<Gtids>,
    /// Whether the server has written transactions of its own since then.
    has_written: bool,
}

impl Measurement {
    /// Measures the log. `self` is the previous measurement.
    pub(crate) async fn next(&self, session: &mut Connection) -> Result<Self> {
        let stall = stall(session).await?;
        let log = server_log(session).await?;
        let purge = match log.mode {
            Some(_) => Some(Purge { gtids: log.purged.clone(), before: log_end(session).await? }),
            None => None,
        };
        let own = log.history.written_by(&log.server);
        let own_at_stall = stall
            .filter(|stall| stall.may_be_primary())
            .map(|_| self.own_at_stall.clone().unwrap_or_else(|| own.clone()));
        let has_written = own_at_stall.as_ref().is_some_and(|then| *then != own);
        Ok(Self { files: log.files, purge, stall, own_at_stall, has_written })
    }

    /// Returns true if changes are held back. A server that the application writes to is a primary,
    /// so its idle channel only deserves a warning.
    fn is_stalled(&self, has_heartbeat_query: bool) -> bool {
        // The connector's own heartbeats look like the application's writes.
        self.stall.is_some_and(|stall| {
            has_heartbeat_query || stall != Stall::Unknown && !self.has_written
        })
    }
}

/// Measures the log in the background.
pub(crate) struct Backlog {
    measured: watch::Receiver<Measurement>,
    /// The location that the task last reported.
    position: watch::Sender<Location>,
    /// Whether the connector itself writes to the server.
    has_heartbeat_query: bool,
    _work: Background<()>,
}

impl Backlog {
    pub(super) fn start(cx: &Context, logins: Arc<Logins>, mut last: Measurement) -> Self {
        let (report, measured) = watch::channel(last.clone());
        let (position, reported) = watch::channel(Location::default());
        let update_fact = cx.fact_updater(BEHIND_BYTES);
        let work = Background::spawn(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                let next = measure(&logins, &last).await;
                last = next.unwrap_or(Measurement { files: Vec::new(), purge: None, ..last });
                report.send_replace(last.clone());
                // A task that waits for the server or the log publishes no status itself.
                let behind = bytes_after(&last.files, &reported.borrow());
                if let Some(bytes) = behind {
                    update_fact(bytes.to_string());
                }
            }
        });
        let has_heartbeat_query = cx.settings.heartbeat_query.is_some();
        Self { measured, position, has_heartbeat_query, _work: work }
    }

    /// Returns the status entry for replication lag: the number of bytes from `at` to the last
    /// measured end of the binary log.
    pub(crate) fn fact(&self, at: &Location) -> Option<Fact> {
        self.position.send_replace(at.clone());
        bytes_after(&self.measured.borrow().files, at)
            .map(|bytes| (BEHIND_BYTES, bytes.to_string()))
    }

    /// Returns the purged transactions, once after each measurement.
    pub(crate) fn take_purge(&mut self) -> Option<Purge> {
        self.measured.has_changed().ok().filter(|has_changed| *has_changed)?;
        self.measured.borrow_and_update().purge.clone()
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.measured.borrow().is_stalled(self.has_heartbeat_query)
    }

    pub(super) fn stall(&self) -> Option<Stall> {
        self.measured.borrow().stall
    }
}

async fn measure(logins: &Logins, last: &Measurement) -> Result<Measurement> {
    let mut lease = logins.lease().await?;
    let next = last.next(&mut lease.session).await?;
    logins.keep(lease).await;
    Ok(next)
}

fn bytes_after(ends: &[Location], at: &Location) -> Option<u64> {
    let unread = |end: &Location| {
        if end.file == at.file { end.offset.saturating_sub(at.offset) } else { end.offset }
    };
    (!ends.is_empty()).then(|| ends.iter().filter(|end| *end > at).map(unread).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_may_have_been_promoted_long_ago_is_not_stalled() {
        let with = |stall| Measurement { stall: Some(stall), ..Measurement::default() };
        assert!(with(Stall::StoppedOrPromoted).is_stalled(false));
        assert!(!with(Stall::Unknown).is_stalled(false));
        assert!(with(Stall::Unknown).is_stalled(true), "a heartbeat proves no promotion");
    }

    #[test]
    fn the_backlog_spans_files() {
        let ends =
            [("b.9", 500), ("b.10", 300), ("b.11", 70)].map(|(file, end)| Location::new(file, end));
        let after = |file, offset| bytes_after(&ends, &Location::new(file, offset));
        assert_eq!(
            [after("b.9", 400), after("b.10", 300), after("b.12", 4)],
            [470, 70, 0].map(Some)
        );
        assert_eq!(bytes_after(&[], &ends[0]), None);
    }
}
