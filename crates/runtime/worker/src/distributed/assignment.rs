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

    /// Returns the task's ID, or `None` for a connector.
    pub(crate) const fn task(&self) -> Option<u32> {
        match self {
            Self::Connector(_) => None,
            Self::Task(_, id) => Some(*id),
        }
    }

    const fn is_task(&self) -> bool {
        matches!(self, Self::Task(..))
    }
}

/// Assigned work by member ID.
pub(crate) type Assignments = BTreeMap<String, BTreeSet<Work>>;

/// The member that is to receive each unit of work once its present owner has stopped it.
pub(crate) type PendingMoves = BTreeMap<Work, String>;

/// Distributes the connectors and tasks in `wanted` among the group's workers. `running` lists what
/// each worker currently runs. `moves` passes from one rebalance to the next.
///
/// The tasks of each of the `bundles` go to one worker. Connectors and tasks are balanced
/// separately, and as few as possible are moved. The tasks of one connector go to different workers
/// where the balance permits.
///
/// A worker must stop any connector or task that is not in its new assignment.
pub(crate) fn assign(
    wanted: &BTreeSet<Work>,
    bundles: &[Vec<Work>],
    running: &Assignments,
    moves: &mut PendingMoves,
) -> Assignments {
    let mut owners = BTreeMap::<&Work, Vec<&str>>::new();
    for (member, works) in running {
        for work in works {
            owners.entry(work).or_default().push(member);
        }
    }

    let earlier = std::mem::take(moves);
    // Work stays with its only owner. Otherwise it goes where the last rebalance meant to move it.
    let preferred_member = |work: &Work| match owners.get(work).map(Vec::as_slice) {
        Some([only]) => Some(*only),
        _ => earlier.get(work).map(String::as_str),
    };

    let mut balance = Balance(running.keys().map(|member| (member.as_str(), Vec::new())).collect());
    let mut unplaced = Vec::new();
    for unit in units(wanted, bundles) {
        let member = unit.iter().find_map(|work| preferred_member(work));
        match member.and_then(|member| balance.0.get_mut(member)) {
            Some(share) => share.push(unit),
            None => unplaced.push(unit),
        }
    }
    for unit in unplaced {
        balance.give(unit);
    }
    while balance.move_one(Work::is_task) {}
    while balance.move_one(|work| !work.is_task()) {}

    let mut shares = Assignments::new();
    for (member, units) in balance.0 {
        let share = shares.entry(member.to_owned()).or_default();
        for work in units.into_iter().flatten() {
            // Two members can run the same work if one was disconnected for too long. Both stop it.
            if owners.get(work).is_none_or(|owners| *owners == [member]) {
                share.insert(work.clone());
            } else {
                moves.insert(work.clone(), member.to_owned());
            }
        }
    }
    shares
}

/// A connector, or tasks that must share a worker.
type PlacementUnit<'a> = Vec<&'a Work>;

/// Divides the wanted work into one unit for each bundle, and one for each remaining item.
fn units<'a>(wanted: &'a BTreeSet<Work>, bundles: &'a [Vec<Work>]) -> Vec<PlacementUnit<'a>> {
    let mut rest: BTreeSet<_> = wanted.iter().collect();
    let mut units = Vec::new();
    for bundle in bundles {
        units.push(Vec::from_iter(bundle.iter().filter(|work| rest.remove(work))));
    }

    units.extend(rest.into_iter().map(|work| vec![work]));
    units
}

/// The work that each member is meant to run in the end.
struct Balance<'a>(BTreeMap<&'a str, Vec<PlacementUnit<'a>>>);

fn load(share: &[PlacementUnit<'_>], is_counted: impl Fn(&Work) -> bool) -> usize {
    share.iter().flatten().filter(|work| is_counted(work)).count()
}

impl<'a> Balance<'a> {
    /// Assigns tasks to the member with the fewest tasks, or a connector to the member with the
    /// fewest connectors.
    ///
    /// A tie goes to the member with the least work of the same connector, and then to the member
    /// with the least work overall.
    fn give(&mut self, unit: PlacementUnit<'a>) {
        let Some(work) = unit.first() else { return };
        let least = self.0.values_mut().min_by_key(|share| {
            (
                load(share, |other| other.is_task() == work.is_task()),
                load(share, |other| other.connector() == work.connector()),
                load(share, |_| true),
            )
        });

        if let Some(share) = least {
            share.push(unit);
        }
    }

    /// Moves a unit to the least loaded member. Returns false if no move makes the loads more even.
    fn move_one(&mut self, kind: impl Fn(&Work) -> bool + Copy) -> bool {
        let mut shares: Vec<_> = self.0.values_mut().collect();
        shares.sort_by_cached_key(|share| load(share, kind));
        let Some((least, others)) = shares.split_first_mut() else { return false };

        for share in others.iter_mut().rev() {
            let surplus = load(share, kind) - load(least, kind);
            // The last units are those that do not run yet, and then the single tasks.
            let movable = share
                .iter()
                .rposition(|unit| unit.len() < surplus && unit.iter().all(|work| kind(work)));
            if let Some(index) = movable {
                least.push(share.remove(index));
                return true;
            }
        }
        false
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

    fn assign(wanted: &BTreeSet<Work>, running: &Assignments) -> Assignments {
        super::assign(wanted, &[], running, &mut PendingMoves::new())
    }

    fn bundle(names: &[&str]) -> Vec<Work> {
        names.iter().map(|name| Work::Task((*name).to_owned(), 0)).collect()
    }

    fn members(names: &[&str]) -> Assignments {
        names.iter().map(|name| ((*name).to_owned(), BTreeSet::new())).collect()
    }

    /// Rebalances until all work is assigned, with each member following its assignment. Returns
    /// the result and the number of rounds.
    fn settle(
        wanted: &BTreeSet<Work>,
        bundles: &[Vec<Work>],
        mut running: Assignments,
    ) -> (Assignments, usize) {
        let mut moves = PendingMoves::new();
        for rounds in 1..10 {
            let said = super::assign(wanted, bundles, &running, &mut moves);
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
        let (settled, _) = settle(&wanted, &[], running);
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
    fn a_new_sink_joins_its_running_source() {
        let running = assign(&work(&[("shop", 1)]), &members(&["x", "y"]));
        let wanted = work(&[("shop", 1), ("copy", 1)]);

        let (settled, rounds) = settle(&wanted, &[bundle(&["shop", "copy"])], running);

        assert_eq!((loads(&settled, Work::is_task), rounds), (vec![0, 2], 1));
    }

    #[test]
    fn pipelines_are_joined_and_spread_from_every_start() {
        let names = ["a", "b", "c", "d", "e", "f"];
        let wanted = work(&names.map(|name| (name, 1)));
        let bundles = [bundle(&names[..3]), bundle(&names[3..5])];

        for start in 0..3_usize.pow(6) {
            let mut running = members(&["x", "y"]);
            for (digit, task) in (0..).zip(bundle(&names)) {
                if let Some(share) = running.values_mut().nth(start / 3_usize.pow(digit) % 3) {
                    share.insert(task);
                }
            }

            let (settled, rounds) = settle(&wanted, &bundles, running);

            assert!(rounds <= 2, "{start}");
            assert_eq!(loads(&settled, Work::is_task), [3, 3], "{start}");
            for tasks in &bundles {
                assert!(loads(&settled, |work| tasks.contains(work)).contains(&0), "{start}");
            }
        }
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
            let (settled, rounds) = settle(&wanted, &[], running);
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
