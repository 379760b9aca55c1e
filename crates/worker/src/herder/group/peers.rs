//! Adds the reports of the other servers to this server's own knowledge.

use std::collections::BTreeMap;
use std::time::Instant;

use highwater_api::internal::InstanceStatus;
use serde_json::{Map, Value};

use crate::distributed::{LocalAssignment, Work};
use crate::herder::Herder;
use crate::status::{RemoteStatus, State, StoredStatus};
use crate::storage::PeerState;

/// The times that hold for a sink only if each of its sources reports one. The earliest counts.
const GUARANTEED_TIMES: [&str; 2] = ["complete_until", "delivered_until"];

impl Herder {
    /// Returns one value for each other server that is alive and has one.
    pub(crate) fn of_peers<T>(&self, select: impl Fn(&PeerState) -> Option<T>) -> Vec<T> {
        self.of_peers_in(&self.assignment(), select)
    }

    fn of_peers_in<T>(
        &self,
        group: &LocalAssignment,
        select: impl Fn(&PeerState) -> Option<T>,
    ) -> Vec<T> {
        let peers = self.peers.lock();
        let others =
            peers.live(group, Instant::now()).filter(|(id, _)| **id != self.config.worker_id);

        others.filter_map(|(_, peer)| select(peer)).collect()
    }

    /// Returns the status of work that is not assigned to this server.
    pub(in crate::herder) fn remote_status(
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

    /// Returns the facts about a connector's freshness, if this server measures it.
    pub(crate) fn measured_freshness(&self, name: &str) -> Option<BTreeMap<String, String>> {
        let facts = self.shared.freshness.lock().get(name)?.facts();
        Some(facts.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    /// Adds the freshness that any server has measured to the status of a connector instance.
    pub(crate) fn add_freshness(&self, name: &str, status: &mut InstanceStatus) {
        let mut measured = self.of_peers(|peer| peer.connectors.get(name)?.freshness.clone());
        measured.extend(self.measured_freshness(name));
        if measured.iter().all(BTreeMap::is_empty) {
            return;
        }

        let Some(highwater_fields) = status.highwater.as_object_mut() else { return };
        let Value::Object(facts) =
            highwater_fields.entry("facts").or_insert_with(|| Map::new().into())
        else {
            return;
        };
        facts
            .extend(measured.iter().flatten().map(|(name, it)| (name.clone(), it.as_str().into())));

        for time_fact in GUARANTEED_TIMES {
            // The times have one format, and `None` is the least value.
            match measured.iter().map(|facts| facts.get(time_fact)).min().flatten() {
                Some(earliest) => facts.insert(time_fact.to_owned(), earliest.as_str().into()),
                None => facts.remove(time_fact),
            };
        }
    }
}
