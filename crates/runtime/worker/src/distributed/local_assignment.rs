//! The connectors and tasks that this worker runs. A standalone worker runs all of them, and a
//! group member runs those that the leader assigned to it.

use std::collections::BTreeSet;

use super::assignment::Work;
use super::protocol::Peer;
use crate::status::Whereabouts;

/// The connectors and tasks that this worker runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum LocalAssignment {
    /// The worker is not in a group and runs everything.
    Alone,
    /// The worker belongs to a group, but has no assignment yet or has lost it.
    #[default]
    Out,
    /// The worker has an assignment from its group.
    In(Membership),
}

/// The latest assignment received from the group.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Membership {
    pub(crate) generation: i32,
    /// The leader of the worker group. `None` if this worker could not decode the assignment that
    /// the leader sent.
    pub(crate) leader: Option<Peer>,
    /// Whether this worker is the leader.
    pub(crate) leads: bool,
    /// All workers in the group. Empty if the leader does not report them.
    pub(crate) workers: Vec<Peer>,
    pub(crate) works: BTreeSet<Work>,
}

/// The group generation that a worker reports when it is not in a group.
const GENERATION_OUTSIDE_GROUP: i32 = 1;

impl LocalAssignment {
    pub(crate) fn has(&self, work: &Work) -> bool {
        match self {
            Self::Alone => true,
            Self::Out => false,
            Self::In(membership) => membership.works.contains(work),
        }
    }

    /// Returns the work that a group has assigned to this worker. Empty outside a group.
    pub(crate) fn works(&self) -> BTreeSet<Work> {
        match self {
            Self::Alone | Self::Out => BTreeSet::new(),
            Self::In(membership) => membership.works.clone(),
        }
    }

    /// Returns the parts of connector `name` (its instance and tasks) that are assigned to this
    /// worker.
    pub(crate) fn portion(&self, name: &str) -> Portion {
        match self {
            Self::Alone => Portion::All,
            Self::Out => Portion::none(),
            Self::In(membership) => {
                let own = membership.works.iter().filter(|work| work.connector() == name);
                let mut portion = Portion::none();
                own.for_each(|work| portion.add(work));
                portion
            }
        }
    }

    /// Returns true if this worker is the leader or standalone, and may therefore change
    /// configurations.
    pub(crate) const fn leads(&self) -> bool {
        match self {
            Self::Alone => true,
            Self::Out => false,
            Self::In(membership) => membership.leads,
        }
    }

    pub(crate) const fn leader(&self) -> Option<&Peer> {
        match self {
            Self::Alone | Self::Out => None,
            Self::In(membership) => membership.leader.as_ref(),
        }
    }

    /// Looks up a worker of the group by its ID.
    pub(crate) fn whereabouts(&self, worker_id: &str) -> Whereabouts {
        let Self::In(Membership { workers, .. }) = self else { return Whereabouts::Unknown };
        match workers.iter().find(|worker| worker.id == worker_id) {
            Some(worker) => Whereabouts::At(worker.url.clone()),
            None if workers.is_empty() => Whereabouts::Unknown,
            None => Whereabouts::Gone,
        }
    }

    /// Returns the known workers of the group other than `worker_id`.
    pub(crate) fn others(&self, worker_id: &str) -> Vec<Peer> {
        match self {
            Self::Alone | Self::Out => Vec::new(),
            Self::In(membership) => {
                let others = membership.workers.iter().filter(|worker| worker.id != worker_id);
                others.cloned().collect()
            }
        }
    }

    pub(crate) const fn generation(&self) -> i32 {
        match self {
            Self::Alone | Self::Out => GENERATION_OUTSIDE_GROUP,
            Self::In(membership) => membership.generation,
        }
    }
}

/// The parts of one connector (its instance and tasks) that are assigned to a worker.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Portion {
    All,
    Part {
        /// Whether the worker has the connector instance, which reports the connector's status and
        /// fences its previous tasks.
        connector: bool,
        tasks: BTreeSet<u32>,
    },
}

impl Portion {
    pub(crate) const fn none() -> Self {
        Self::Part { connector: false, tasks: BTreeSet::new() }
    }

    fn add(&mut self, work: &Work) {
        match (self, work) {
            (Self::All, _) => {}
            (Self::Part { connector, .. }, Work::Connector(_)) => *connector = true,
            (Self::Part { tasks, .. }, Work::Task(_, id)) => drop(tasks.insert(*id)),
        }
    }

    pub(crate) const fn has_connector(&self) -> bool {
        matches!(self, Self::All | Self::Part { connector: true, .. })
    }

    pub(crate) fn has_task(&self, id: u32) -> bool {
        match self {
            Self::All => true,
            Self::Part { tasks, .. } => tasks.contains(&id),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assignment(workers: Vec<Peer>, works: BTreeSet<Work>) -> LocalAssignment {
        LocalAssignment::In(Membership {
            generation: 3,
            leader: None,
            leads: false,
            workers,
            works,
        })
    }

    #[test]
    fn group_members_are_known_only_if_the_leader_reports_them() {
        let peer = Peer { id: "a:1".to_owned(), url: "https://a:1".to_owned() };
        let told = assignment(vec![peer], BTreeSet::new());
        assert_eq!(told.whereabouts("a:1"), Whereabouts::At("https://a:1".to_owned()));
        assert_eq!(told.whereabouts("b:1"), Whereabouts::Gone);
        assert_eq!((told.others("a:1").len(), told.others("b:1").len()), (0, 1));
        for assignment in
            [LocalAssignment::Alone, LocalAssignment::Out, assignment(Vec::new(), BTreeSet::new())]
        {
            assert_eq!(assignment.whereabouts("b:1"), Whereabouts::Unknown, "{assignment:?}");
        }
    }

    #[test]
    fn portion_is_the_assigned_part_of_one_connector() {
        let works =
            [Work::Connector("a".into()), Work::Task("a".into(), 1), Work::Task("b".into(), 0)];
        let assignment = assignment(Vec::new(), works.into());
        let a = assignment.portion("a");
        let b = assignment.portion("b");
        assert!(a.has_connector() && a.has_task(1) && !a.has_task(0));
        assert!(!b.has_connector() && b.has_task(0) && !b.is_empty());
        assert!(assignment.portion("c").is_empty());
        assert!(LocalAssignment::Out.portion("a").is_empty() && !LocalAssignment::Out.leads());
        assert!(LocalAssignment::Alone.portion("a").has_task(7) && LocalAssignment::Alone.leads());
    }
}
