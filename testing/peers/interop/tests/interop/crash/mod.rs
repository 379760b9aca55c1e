//! Crash tests of the real binary (rules L1, L4). The server is killed repeatedly under a mixed
//! librdkafka workload, and the final log is then checked. The workload has committed, aborted and
//! abandoned transactions, consume-transform-produce pipelines, consumer groups, compaction,
//! retention and record deletion.
//!
//! `HW_CASES` is the number of kills, at most 500. `HW_SEED` selects another random sequence.

// suite: part=kills

mod checker;
mod damage;
mod idempotent;
mod indexes;
mod ledger;
mod load;
mod members;
mod numbers;
mod pipeline;
mod reading;
mod run;
mod server;
mod topics;
mod transactional;

use checker::Ending;
use ledger::{Ledger, Outcome};
use run::Run;
use server::End;
use topics::{AGED, COMPACTED, COPIES};

fn crash(end: End, kills: u32) {
    let kills = u64::from(highwater_testkit::rounds(kills).min(500));
    let seed = highwater_testkit::seed();
    let mut run = Run::new(end, seed);
    run.live(kills);
    let ending = run.finish();
    let ledger = run.ledger();
    println!(
        "seed {seed}, {end:?} {kills} times, {} in transactions: {}",
        run.in_flight,
        summary(&ledger, &ending)
    );
    let faults = checker::judge(&ledger, &ending);
    let some = faults.get(..10).unwrap_or(&faults);
    assert!(faults.is_empty(), "{} faults, among them {some:#?}", faults.len());
    run.check_log();
    check_load(&ledger, &ending, kills);
    let compared = indexes::compare(&run.data_dir());
    assert!(compared.files > 50, "{} files", compared.files);
    assert!(compared.different.is_empty(), "{:#?}", compared.different);
    damage::is_noticed(&ledger, &ending);
    damage::of_an_index_is_noticed(&run.data_dir());
}

fn summary(ledger: &Ledger, ending: &Ending) -> String {
    let [committed, aborted, unknown] =
        [Outcome::Committed, Outcome::Aborted, Outcome::Unknown].map(|one| ledger.ended(one));
    let copies: usize = COPIES.places().map(|at| ending.committed.records[&at].len()).sum();
    let (acknowledged, failures) = (ledger.acknowledged.len(), ledger.failures.len());
    format!(
        "{acknowledged} records acknowledged, {committed} transactions committed, {aborted} aborted, \
         {unknown} unknown, {copies} copies, {failures} clients failed"
    )
}

/// Asserts that the workload exercised every feature, because an idle run proves nothing.
fn check_load(ledger: &Ledger, ending: &Ending, kills: u64) {
    assert!(ledger.ended(Outcome::Committed) > 10 && ledger.ended(Outcome::Aborted) > 5);
    assert!(!ledger.group.is_empty(), "the group committed nothing");
    assert!(ledger.failures.len() as u64 <= kills, "{:#?}", ledger.failures);
    for place in AGED.places() {
        assert!(ending.committed.ranges[&place].low > 0, "{place:?}: nothing went");
    }
    for place in COMPACTED.places() {
        let high = ending.uncommitted.ranges[&place].high;
        let left = ending.uncommitted.records[&place].len() as i64;
        assert!(left < high * 3 / 4, "{place:?}: {left} of {high} are left");
    }
}

#[test]
fn acknowledged_and_read_records_survive_kills_under_load() {
    crash(End::Killed, 14);
}

#[test]
fn acknowledged_and_read_records_survive_power_losses_under_load() {
    crash(End::PowerLost, 6);
}
