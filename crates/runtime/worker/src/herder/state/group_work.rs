//! Tracks the work that the group's leader must assign, and the owners that it last chose.
//!
//! A unit of *work* is a connector or one of its tasks. At a rebalance, each worker *claims* the
//! work that it has, and the leader gives it a new share. Work that moves is first given to nobody,
//! so it can be claimed, and still run, without having an owner.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::watch;

use super::registry::ConnectorRegistry;
use crate::distributed::{Assignments, Claim, Peer, Work};

/// The leader's record of the worker group's last rebalance. Empty on workers that are not the
/// leader.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Round {
    /// The work that the workers owned when they joined.
    claimed: BTreeSet<Work>,
    /// The owner of each unit of work after the rebalance.
    given: BTreeMap<Work, Peer>,
}

impl Round {
    /// Builds the record of a rebalance. Both maps are keyed by the id of the group's member.
    pub(crate) fn of(claims: &BTreeMap<String, Claim>, shares: &Assignments) -> Self {
        let claimed = claims.values().flat_map(|claim| claim.has.clone()).collect();
        let mut given = BTreeMap::new();
        for (member, works) in shares {
            let Some(claim) = claims.get(member) else { continue };
            given.extend(works.iter().map(|work| (work.clone(), claim.worker.clone())));
        }
        Self { claimed, given }
    }

    fn owner(&self, work: &Work) -> Option<&Peer> {
        self.given.get(work)
    }

    fn has_tasks_of(&self, name: &str) -> bool {
        let mut all = self.claimed.iter().chain(self.given.keys());
        all.any(|work| matches!(work, Work::Task(connector, _) if connector == name))
    }
}

/// The leader's view of the group's work.
pub(crate) struct GroupWork {
    registry: Arc<ConnectorRegistry>,
    wanted: watch::Sender<BTreeSet<Work>>,
    /// The last rebalance that this worker led.
    round: watch::Sender<Round>,
}

impl GroupWork {
    pub(crate) fn new(registry: &Arc<ConnectorRegistry>) -> Self {
        Self {
            registry: Arc::clone(registry),
            wanted: Default::default(),
            round: Default::default(),
        }
    }

    /// Returns the connectors and tasks that the leader must assign.
    pub(crate) fn wanted(&self) -> BTreeSet<Work> {
        self.wanted.borrow().clone()
    }

    /// Subscribes to the changes of [`Self::wanted`].
    pub(crate) fn subscribe(&self) -> watch::Receiver<BTreeSet<Work>> {
        self.wanted.subscribe()
    }

    /// Recomputes the connectors and tasks that the leader must assign. Omits connectors whose
    /// stored task configurations are about to be rewritten.
    pub(crate) fn update_wanted(&self) {
        self.wanted.send_if_modified(|old| {
            // Compute under the channel's lock, so that an older result never overwrites a newer
            // one.
            let wanted = self.registry.settled_work();
            let changed = *old != wanted;
            *old = wanted;
            changed
        });
    }

    pub(crate) fn set_round(&self, round: Round) {
        self.round.send_replace(round);
    }

    /// Returns the worker to which the last rebalance assigned `work`.
    pub(crate) fn owner(&self, work: &Work) -> Option<Peer> {
        self.round.borrow().owner(work).cloned()
    }

    /// Returns true if a worker had or received a task of the connector at the last rebalance.
    pub(crate) fn may_run_tasks_of(&self, name: &str) -> bool {
        self.round.borrow().has_tasks_of(name)
    }

    /// Waits for a rebalance at which no worker had or received a task of the connector. Returns at
    /// once on a worker that leads no group.
    pub(crate) async fn wait_until_unassigned(&self, name: &str) {
        drop(self.round.subscribe().wait_for(|round| !round.has_tasks_of(name)).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::herder::test_support::herder_with_sink;
    use crate::storage::TargetState;

    #[test]
    fn a_task_that_is_being_moved_has_no_owner_but_may_still_run() {
        let worker = Peer { id: "a".to_owned(), url: "http://a".to_owned() };
        let kept = Work::Task("kept".to_owned(), 0);
        let revoked = Work::Task("revoked".to_owned(), 0);
        let claim =
            Claim { worker: worker.clone(), has: BTreeSet::from([kept.clone(), revoked.clone()]) };
        let claims = BTreeMap::from([("member".to_owned(), claim)]);
        let shares = Assignments::from([("member".to_owned(), BTreeSet::from([kept.clone()]))]);

        let round = Round::of(&claims, &shares);
        assert_eq!(round.owner(&kept), Some(&worker));
        assert_eq!(round.owner(&revoked), None);
        assert!(round.has_tasks_of("revoked"));
        assert!(!round.has_tasks_of("other"));
    }

    #[tokio::test]
    async fn unchanged_work_causes_no_rebalance() {
        let (_log, herder) = herder_with_sink(TargetState::Started).await;
        assert_eq!(herder.work.wanted().len(), 2);

        let subscription = herder.work.subscribe();
        herder.work.update_wanted();
        assert!(!subscription.has_changed().unwrap());
    }
}
