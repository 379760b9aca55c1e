//! Holds the reports that the servers of a group share through the status topic.

use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::distributed::{LocalAssignment, Work};
use crate::status::{RemoteStatus, ServerReport, State, StoredStatus};
use crate::storage::{PeerReports, PeerState};

/// The reports of the group's servers.
pub(crate) struct Peers {
    worker_id: String,
    assignment: watch::Receiver<LocalAssignment>,
    /// No other lock may be taken while this one is held.
    pub(crate) reports: Mutex<PeerReports>,
    /// The parts of this server's report that the other crates supply.
    pub(crate) own_report: Mutex<ServerReport>,
}

impl Peers {
    pub(crate) fn new(
        worker_id: &str,
        reports: PeerReports,
        assignment: watch::Receiver<LocalAssignment>,
    ) -> Self {
        let worker_id = worker_id.to_owned();
        Self { worker_id, assignment, reports: reports.into(), own_report: Mutex::default() }
    }

    /// Returns one value for each other server that is alive and has one.
    pub(crate) fn of_peers<T>(&self, select: impl Fn(&PeerState) -> Option<T>) -> Vec<T> {
        self.of_peers_in(&self.assignment.borrow(), select)
    }

    /// Does what [`Self::of_peers`] does, with an assignment that the caller already has.
    fn of_peers_in<T>(
        &self,
        group: &LocalAssignment,
        select: impl Fn(&PeerState) -> Option<T>,
    ) -> Vec<T> {
        let peers = self.reports.lock();
        let others = peers.live(group, Instant::now()).filter(|(id, _)| **id != self.worker_id);

        others.filter_map(|(_, peer)| select(peer)).collect()
    }

    /// Returns the status of a connector instance or task that is not assigned to this server. A live
    /// server's report takes precedence over the `stored` status, unless that has outdated it.
    pub(crate) fn remote_status(
        &self,
        work: &Work,
        stored: &StoredStatus,
        group: &LocalAssignment,
    ) -> RemoteStatus {
        let report = self.of_peers_in(group, |peer| peer.part(work, stored)).pop().map(Box::new);

        let mut current = stored.clone();
        if let Some(report) = &report {
            current.state =
                State::from_name(report.status.state.as_str()).unwrap_or(State::Unassigned);
            current.worker_id.clone_from(&report.status.worker_id);
            current.trace.clone_from(&report.status.trace);
        }
        RemoteStatus { worker: group.whereabouts(&current.worker_id), stored: current, report }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::ReportKey;

    #[test]
    fn only_other_servers_with_a_recent_heartbeat_count() {
        let mut reports = PeerReports::default();
        // A heartbeat without a time was read at startup.
        let now = Some(Instant::now());
        for (worker, received) in [("this", now), ("other", now), ("silent", None)] {
            let key = ReportKey::Heartbeat { worker: worker.to_owned() };
            reports.apply(&key, Some("1".as_bytes()), received);
        }

        let (_, assignment) = watch::channel(LocalAssignment::Alone);
        let peers = Peers::new("this", reports, assignment);
        assert_eq!(peers.of_peers(|_| Some(())).len(), 1);
    }
}
