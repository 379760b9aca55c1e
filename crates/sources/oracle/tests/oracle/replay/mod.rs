//! The main property test of the engine, run over random database histories, stops and
//! acknowledgements.
//!
//! The records delivered across all restarts must equal each redo thread's committed changes, in
//! order. Only unacknowledged records may be repeated.

// suite: processes=2 timeout=3600 skip=::replay_and_snapshot,::parallel_snapshot_plus,::wire::
// suite: part=replay/driver only=replay_and_snapshot,parallel_snapshot_plus,wire:: full processes=1 timeout=3600

mod cases;
mod checker;
pub(crate) mod corpus;
mod edit;
mod failures;
mod identity;
mod joined;
mod migrations;
mod real_servers;
mod runs;
mod settings;
mod snapshots;
mod watch;
mod wire;

use std::sync::atomic::{AtomicU32, Ordering};

use highwater_oracle_sim::{Definitions, Quirk, Quirks, SimulationSettings};
use highwater_testkit::seed;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed, TestCaseError, TestRunner};

use edit::{Edit, Intent};
use runs::{Delivery, Long, Lost, Plan, Reads, Run, Stop};

/// Returns the number of histories to run.
fn cases() -> u32 {
    highwater_testkit::cases(300)
}

/// Returns the maximum number of attempts to shrink a failing history.
fn shrinks() -> u32 {
    highwater_testkit::number("HW_SHRINKS").unwrap_or(400)
}

fn stop() -> impl Strategy<Value = Stop> {
    let lost = prop_oneof![Just(Lost::Nothing), Just(Lost::Journal), Just(Lost::Others)];
    (1..400usize, 0..100u8, lost).prop_map(|(records, acknowledged, lost)| Stop {
        records,
        acknowledged,
        lost,
    })
}

/// The irregular behaviors of real Oracle servers that the simulation imitates and the engine must
/// tolerate.
const QUIRKS: [Quirk; 17] = [
    Quirk::LateStrands,
    Quirk::ZeroAddress,
    Quirk::ZeroCommitAddress,
    Quirk::PartialXid,
    Quirk::SplitStatements,
    Quirk::ArrayDeletes,
    Quirk::SamePdbXids,
    Quirk::ZeroXid,
    Quirk::Orphans,
    Quirk::ReusedXid,
    Quirk::MissingStart,
    Quirk::IndexOrganised,
    Quirk::TimedOut,
    Quirk::LogSwitchInRead,
    Quirk::LaggingLog,
    Quirk::LobPieces,
    Quirk::ClosedPdb,
];

/// The simulation options that run DDL on tables. The engine may legitimately stop at such DDL, so
/// most test histories omit these options.
const DEFINITIONS: [Quirk; 2] = [Quirk::Partitions, Quirk::Ddl];

/// Returns the quirks named in `HW_QUIRKS`, which every history gets.
fn forced() -> Quirks {
    let names = std::env::var("HW_QUIRKS").unwrap_or_default();
    names.split(',').filter_map(|name| Quirk::named(name.trim())).collect()
}

/// Generates the failure rate of database calls. Half of the cases have faults, unless `HW_FAULTS`
/// sets the rate.
fn faults() -> impl Strategy<Value = Option<u64>> {
    let forced = highwater_testkit::number("HW_FAULTS");
    (any::<bool>(), 10..60u64).prop_map(move |(has, one_in)| forced.or(has.then_some(one_in)))
}

fn quirks() -> impl Strategy<Value = Quirks> {
    let quirks = proptest::sample::subsequence(&QUIRKS, 0..=QUIRKS.len());
    let definitions = proptest::sample::subsequence(&DEFINITIONS, 1..=DEFINITIONS.len());
    let definitions = prop_oneof![3 => Just(Vec::new()), 1 => definitions];
    (quirks, definitions)
        .prop_map(|(quirks, more)| quirks.into_iter().chain(more).chain(forced()).collect())
}

fn definitions() -> impl Strategy<Value = Definitions> {
    prop_oneof![Just(Definitions::Restless), Just(Definitions::Sparing { rarity: 1 })]
}

fn long() -> impl Strategy<Value = Long> {
    prop_oneof![2 => Just(Long::None), 2 => (0..4u64).prop_map(Long::Above), 1 => Just(Long::All)]
}

fn plan() -> impl Strategy<Value = Plan> {
    let sizes = (1..=3u32, 0..=2u32, 40..400u64, 1..60u64);
    let ends = (proptest::collection::vec(stop(), 0..6), faults());
    let delivery = prop_oneof![Just(Delivery::AtLeastOnce), Just(Delivery::ExactlyOnce)];
    (any::<u64>(), sizes, (quirks(), definitions()), ends, (delivery, long())).prop_map(
        |(seed, sizes, (quirks, definitions), (stops, faults), (delivery, journal))| {
            let (threads, pdbs, actions, pace) = sizes;
            Plan {
                settings: SimulationSettings {
                    threads,
                    pdbs,
                    log_bytes: 6_000,
                    quirks,
                    definitions,
                    ..SimulationSettings::seeded(seed)
                },
                actions,
                pace,
                stops,
                delivery,
                faults,
                journal,
                edit: None,
                reads: Reads::Redo,
                wire: None,
            }
        },
    )
}

/// Generates a history whose offset is edited after its first stop.
fn edited(intent: Intent) -> impl Strategy<Value = Plan> {
    let reach = prop_oneof![0..5u64, 0..=100u64];
    (plan(), stop(), reach).prop_map(move |(mut plan, stop, reach)| {
        plan.stops.insert(0, stop);
        Plan { edit: Some(Edit { intent, reach }), ..plan }
    })
}

/// Generates a history whose first start takes a snapshot, by key or by ROWID.
fn joined() -> impl Strategy<Value = Plan> {
    let reads = prop_oneof![Just(Reads::Tables), Just(Reads::TablesAndLobs)];
    (plan(), reads, any::<bool>(), 0..15u64).prop_map(
        |(plan, reads, has_primary_keys, first_rows)| {
            let settings = SimulationSettings { has_primary_keys, first_rows, ..plan.settings };
            Plan { settings, reads, pace: plan.pace.div_ceil(6), ..plan }
        },
    )
}

/// Number of threads that run histories, each with its own seed.
const RUNNERS: u32 = 4;

/// A set of histories to run, and its statistics.
#[derive(Default)]
struct Trial {
    cases: u32,
    tried: AtomicU32,
    /// Number of histories that restored a transaction from the journal.
    restored: AtomicU32,
    /// Number of histories that stopped at a layout that could not be determined.
    stopped: AtomicU32,
}

impl Trial {
    fn run(&self, runner: u32, plans: &impl Strategy<Value = Plan>) -> Result<(), String> {
        let config = Config {
            cases: self.cases.div_ceil(RUNNERS),
            rng_seed: RngSeed::Fixed(seed().wrapping_mul(RUNNERS.into()) + u64::from(runner)),
            max_shrink_iters: shrinks(),
            ..highwater_testkit::config(self.cases)
        };
        let tried = TestRunner::new(config).run(plans, |plan| self.judge(&plan));
        tried.map_err(|error| format!("HW_SEED={}: {error}", seed()))
    }

    fn judge(&self, plan: &Plan) -> Result<(), TestCaseError> {
        let run = Run::of(plan);
        self.restored.fetch_add(u32::from(run.restored > 0), Ordering::Relaxed);
        self.stopped.fetch_add(u32::from(run.failure.is_some()), Ordering::Relaxed);
        let tried = self.tried.fetch_add(1, Ordering::Relaxed) + 1;
        if tried.is_multiple_of(10_000) {
            println!("{tried} of {} histories", self.cases);
        }
        judged(&run, plan).map_err(|wrong| TestCaseError::fail(format!("{wrong}\n{plan:?}")))
    }
}

fn judged(run: &Run, plan: &Plan) -> Result<(), String> {
    if plan.reads == Reads::Redo { checker::judge(run, plan) } else { joined::judge(run, plan) }
}

/// Runs `cases` histories from a strategy and asserts that all pass.
fn hold<S: Strategy<Value = Plan>>(cases: u32, plans: impl Fn() -> S + Sync) {
    let trial = Trial { cases, ..Trial::default() };
    let run = |runner| trial.run(runner, &plans());
    let failures: Vec<String> = std::thread::scope(|scope| {
        let runners: Vec<_> = (0..RUNNERS).map(|runner| scope.spawn(move || run(runner))).collect();
        runners.into_iter().filter_map(|runner| runner.join().unwrap().err()).collect()
    });
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let (restored, stopped) = (trial.restored.into_inner(), trial.stopped.into_inner());
    let counts = format!("of {cases} histories {restored} had the journal, {stopped} were stopped");
    println!("{counts}");
    // Otherwise too few histories exercise the journal or run to completion.
    assert!(restored > cases / 20 && stopped < cases / 4, "{counts}");
}

#[test]
#[ignore = "slow: replays many histories"]
fn restart_delivers_the_unacknowledged_changes() {
    hold(cases(), plan);
}

#[test]
#[ignore = "slow: replays many histories"]
fn snapshot_plus_stream_equals_the_tables() {
    hold(cases() / 5, joined);
}

#[test]
#[ignore = "slow: replays many histories"]
fn replay_and_snapshot_properties_hold_through_the_driver() {
    hold(cases() / 20, || wire::wired(prop_oneof![2 => plan(), 1 => joined()], 1));
}

#[test]
#[ignore = "slow: replays many histories"]
fn parallel_snapshot_plus_stream_equals_the_tables() {
    // One runner, and too few histories for the statistics that `hold` requires.
    let trial = Trial { cases: cases() / 10, ..Trial::default() };
    trial.run(0, &wire::wired(joined(), 3)).unwrap();
}

#[test]
fn mining_again_loses_and_repeats_nothing() {
    hold(cases() / 10, || edited(Intent::MineAgain));
}

#[test]
#[ignore = "slow: replays many histories"]
fn clearing_the_last_commit_redelivers_changes_after_the_scn() {
    hold(cases() / 10, || edited(Intent::DeliverAgain));
}

/// In this history, the skipped commit is the last one of its redo thread.
#[test]
fn the_journal_of_a_commit_that_a_move_skips_is_deleted() {
    let plan = Plan {
        settings: SimulationSettings {
            threads: 3,
            pdbs: 2,
            log_bytes: 6_000,
            quirks: [Quirk::ZeroCommitAddress].into_iter().collect(),
            definitions: Definitions::Restless,
            ..SimulationSettings::seeded(6_235_026_773_215_606_590)
        },
        actions: 40,
        pace: 1,
        stops: vec![Stop { records: 69, acknowledged: 88, lost: Lost::Nothing }],
        delivery: Delivery::AtLeastOnce,
        faults: None,
        journal: Long::All,
        edit: Some(Edit { intent: Intent::DeliverAgain, reach: 0 }),
        reads: Reads::Redo,
        wire: None,
    };

    assert_eq!(judged(&Run::of(&plan), &plan), Ok(()));
}

#[test]
fn skipping_forward_omits_only_earlier_changes() {
    hold(cases() / 10, || edited(Intent::SkipForward));
}
