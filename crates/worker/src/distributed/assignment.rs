//! Assigns connectors and tasks to the workers of a group. The group's leader runs this code.
//!
//! No work ever has two owners. Work that moves is first revoked from its owner and left
//! unassigned. The owner rejoins once it has stopped that work, and the next rebalance assigns it,
//! as in Kafka Connect's incremental cooperative rebalancing (KIP-415). All other work keeps
//! running.

use std::collections::{BTreeMap, BTreeSet};

/// A unit of work that can be assigned to a worker.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum Work {
    /// The connector itself, as opposed to its tasks. It runs the connector's checks and generates
    /// the task configurations.
    Connector(String),
    /// One task, by connector name and task ID.
    Task(String, u32),
}

impl Work {
    /// Returns the connector's name.
    pub(crate) fn connector(&self) -> &str {
        match self {
            Self::Connector(name) | Self::Task(name, _) => name,
        }
    }

    const fn is_task(&self) -> bool {
        matches!(self, Self::Task(..))
    }
}

/// Assigned work by member ID.
pub(crate) type Assignments = BTreeMap<String, BTreeSet<Work>>;

/// Distributes the connectors and tasks in `wanted` among the group's workers. `running` lists what
/// each worker currently runs.
///
/// Connectors and tasks are balanced separately, and as few as possible are moved. The tasks of one
/// connector go to different workers where the balance permits.
///
/// A worker must stop any connector or task that is not in its new assignment.
pub(crate) fn assign(wanted: &BTreeSet<Work>, running: &Assignments) -> Assignments {
    let mut balance = Balance::of(wanted, running);
    if balance.shares.is_empty() {
        return balance.shares;
    }
    for work in wanted.iter().filter(|work| !balance.is_held(work)).cloned().collect::<Vec<_>>() {
        balance.give(work);
    }
    balance.level(Work::is_task);
    balance.level(|work| !work.is_task());
    balance.shares
}

struct Balance {
    shares: Assignments,
    /// The connectors and tasks that must stop on their current worker before they move, each with
    /// the member that is to receive it.
    leaving: BTreeMap<Work, String>,
}

impl Balance {
    /// Creates the initial assignment, in which each wanted connector and task stays on its current
    /// member.
    ///
    /// Two members can run the same work if one was disconnected for too long. Such work is revoked
    /// from both members.
    fn of(wanted: &BTreeSet<Work>, running: &Assignments) -> Self {
        let mut owners: BTreeMap<&Work, usize> = BTreeMap::new();
        for work in running.values().flatten() {
            *owners.entry(work).or_default() += 1;
        }
        let kept = |work: &&Work| wanted.contains(*work) && owners.get(work) == Some(&1);
        let share = |works: &BTreeSet<Work>| works.iter().filter(kept).cloned().collect();
        let shares: Assignments =
            running.iter().map(|(member, works)| (member.clone(), share(works))).collect();
        let contested =
            owners.iter().filter(|(work, count)| **count > 1 && wanted.contains(**work));
        let leaving = contested.map(|(work, _)| ((*work).clone(), String::new())).collect();
        Self { shares, leaving }
    }

    fn is_held(&self, work: &Work) -> bool {
        self.leaving.contains_key(work) || self.shares.values().any(|works| works.contains(work))
    }

    /// Counts the connectors or tasks that match `kind` and that `member` runs or is about to
    /// receive.
    fn load(&self, member: &str, kind: impl Fn(&Work) -> bool) -> usize {
        let has = self.shares.get(member).into_iter().flatten().filter(|work| kind(work)).count();
        let coming = self.leaving.iter().filter(|(work, to)| *to == member && kind(work)).count();
        has + coming
    }

    /// Assigns a task to the member with the fewest tasks, or a connector to the member with the
    /// fewest connectors.
    ///
    /// A tie goes to the member with the least work of the same connector, and then to the member
    /// with the least work overall.
    fn give(&mut self, work: Work) {
        let least = self.shares.keys().min_by_key(|member| {
            (
                self.load(member, |other| other.is_task() == work.is_task()),
                self.load(member, |other| other.connector() == work.connector()),
                self.load(member, |_| true),
            )
        });
        let Some(member) = least.cloned() else { return };
        self.shares.entry(member).or_default().insert(work);
    }

    /// Revokes work from the most loaded member until the loads differ by at most one.
    fn level(&mut self, kind: impl Fn(&Work) -> bool + Copy) {
        loop {
            let loads: Vec<_> =
                self.shares.keys().map(|member| (self.load(member, kind), member)).collect();
            let (Some(most), Some(least)) = (loads.iter().max(), loads.iter().min()) else {
                return;
            };
            if most.0 < least.0 + 2 {
                return;
            }
            let from = most.1.clone();
            let to = least.1.clone();
            let Some(works) = self.shares.get_mut(&from) else { return };
            let Some(work) = works.iter().rfind(|work| kind(work)).cloned() else { return };
            works.remove(&work);
            self.leaving.insert(work, to);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn work(connectors: &[(&str, u32)]) -> BTreeSet<Work> {
        let tasks = |(name, tasks): &(&str, u32)| {
            let name = (*name).to_owned();
            let connector = Work::Connector(name.clone());
            let tasks = (0..*tasks).map(move |task| Work::Task(name.clone(), task));
            std::iter::once(connector).chain(tasks)
        };
        connectors.iter().flat_map(tasks).collect()
    }

    fn members(names: &[&str]) -> Assignments {
        names.iter().map(|name| ((*name).to_owned(), BTreeSet::new())).collect()
    }

    /// Rebalances until all work is assigned, with each member following its assignment. Returns
    /// the result and the number of rounds.
    fn settle(wanted: &BTreeSet<Work>, mut running: Assignments) -> (Assignments, usize) {
        for rounds in 1..10 {
            let said = assign(wanted, &running);
            for (member, works) in &said {
                for work in works {
                    let others = running.iter().filter(|(other, _)| *other != member);
                    assert!(
                        others.into_iter().all(|(_, theirs)| !theirs.contains(work)),
                        "{work:?}"
                    );
                }
            }
            running = said;
            if is_finished(wanted, &running) {
                return (running, rounds);
            }
        }
        panic!("no end: {running:?}");
    }

    /// Returns true if all wanted work is assigned, so that no further round is needed.
    fn is_finished(wanted: &BTreeSet<Work>, shares: &Assignments) -> bool {
        wanted.iter().all(|work| shares.values().any(|works| works.contains(work)))
    }

    fn loads(shares: &Assignments, kind: impl Fn(&Work) -> bool) -> Vec<usize> {
        shares.values().map(|works| works.iter().filter(|work| kind(work)).count()).collect()
    }

    #[test]
    fn first_round_assigns_all_work() {
        let wanted = work(&[("a", 4), ("b", 2)]);
        let said = assign(&wanted, &members(&["x", "y"]));
        assert!(is_finished(&wanted, &said));
        assert_eq!(loads(&said, Work::is_task), [3, 3]);
        assert_eq!(loads(&said, |work| !work.is_task()), [1, 1]);
        let of_a = loads(&said, |work| work.is_task() && work.connector() == "a");
        assert_eq!(of_a, [2, 2], "the tasks of a connector lie apart");
    }

    #[test]
    fn moved_work_is_revoked_before_it_is_reassigned() {
        let wanted = work(&[("a", 4)]);
        let mut running = assign(&wanted, &members(&["x"]));
        running.insert("y".to_owned(), BTreeSet::new());
        let said = assign(&wanted, &running);
        assert!(!is_finished(&wanted, &said));
        assert_eq!(loads(&said, Work::is_task), [2, 0], "taken, and not given yet");
        let said = assign(&wanted, &said);
        assert_eq!(loads(&said, Work::is_task), [2, 2]);
    }

    #[test]
    fn work_running_on_two_members_is_revoked_from_both() {
        let wanted = work(&[("a", 1)]);
        let running = [("x", wanted.clone()), ("y", wanted.clone())];
        let running = running.map(|(name, works)| (name.to_owned(), works)).into();
        let said = assign(&wanted, &running);
        assert!(said.values().all(BTreeSet::is_empty), "{said:?}");
        let (settled, _) = settle(&wanted, running);
        assert_eq!(settled.values().flatten().count(), 2);
    }

    #[test]
    fn work_that_is_no_longer_wanted_is_revoked() {
        let mut running = members(&["x"]);
        running.insert("x".to_owned(), work(&[("a", 2), ("b", 1)]));
        let said = assign(&work(&[("b", 1)]), &running);
        assert_eq!(said["x"], work(&[("b", 1)]));
    }

    #[test]
    fn empty_group_gets_an_empty_assignment() {
        assert_eq!(assign(&work(&[("a", 1)]), &Assignments::new()), Assignments::new());
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        /// From any starting state, the assignment soon becomes complete, balanced and stable, with
        /// one owner for each unit of work.
        #[test]
        fn assignment_converges_to_a_stable_balance(
            connectors in prop::collection::vec(0_u32..6, 0..5),
            owners in prop::collection::vec(prop::collection::vec(any::<bool>(), 40), 1..5),
        ) {
            let names: Vec<String> = (0..connectors.len()).map(|at| format!("c{at}")).collect();
            let list: Vec<(&str, u32)> =
                names.iter().map(String::as_str).zip(connectors.iter().copied()).collect();
            let wanted = work(&list);
            let gone = work(&[("gone", 2)]);
            let all: Vec<&Work> = wanted.iter().chain(&gone).collect();
            let running: Assignments = owners
                .iter()
                .enumerate()
                .map(|(at, has)| {
                    let works = all.iter().zip(has).filter(|(_, has)| **has);
                    (format!("m{at}"), works.map(|(work, _)| (*work).clone()).collect())
                })
                .collect();
            let (settled, rounds) = settle(&wanted, running);
            prop_assert!(rounds <= 3, "{} rounds", rounds);
            let mut owned: Vec<&Work> = settled.values().flatten().collect();
            owned.sort();
            prop_assert_eq!(owned, wanted.iter().collect::<Vec<_>>());
            for kind in [Work::is_task, |work: &Work| !work.is_task()] {
                let loads = loads(&settled, kind);
                let spread = loads.iter().max().unwrap() - loads.iter().min().unwrap();
                prop_assert!(spread <= 1, "{:?}", loads);
            }
            let again = assign(&wanted, &settled);
            prop_assert_eq!(again, settled, "it rests");
        }
    }
}
