//! Random histories with refusals, reviews, renames, repeats, retention and crashes, on stores with each
//! set of abilities.

use std::sync::Arc;
use std::time::Duration;

use highwater_sink_task::{Abilities, CommitPolicy};
use parking_lot::Mutex;
use proptest::prelude::*;

use crate::model::{LATER_TABLE, Refusing, StoreKind, TABLES, Worker, World};

#[derive(Clone, Debug)]
enum Step {
    Commit(Vec<(usize, u8)>),
    Repeat,
    Rename(usize),
    Refuse(usize),
    Accept(usize),
    Review,
    Poll {
        records: usize,
        seconds: u64,
    },
    /// Retention deletes all records that the task does not claim to need.
    Delete,
    LoseAnswer,
    Crash,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        10 => prop::collection::vec((0..TABLES, 0..3_u8), 1..4).prop_map(Step::Commit),
        1 => Just(Step::Repeat),
        1 => (0..TABLES).prop_map(Step::Rename),
        2 => (0..TABLES).prop_map(Step::Refuse),
        2 => (0..TABLES).prop_map(Step::Accept),
        1 => Just(Step::Review),
        12 => (1..8_usize, 0..8_u64).prop_map(|(records, seconds)| Step::Poll { records, seconds }),
        1 => Just(Step::Delete),
        1 => Just(Step::LoseAnswer),
        1 => Just(Step::Crash),
    ];
    prop::collection::vec(step, 0..80)
}

fn kinds() -> impl Strategy<Value = StoreKind> {
    let refusing =
        prop::sample::select(&[Refusing::InPlace, Refusing::AtRecord, Refusing::AtCommit]);
    let policy = prop_oneof![
        (1..6_usize).prop_map(|records| CommitPolicy::EachBatch { records }),
        Just(CommitPolicy::Interval(Duration::from_secs(3))),
    ];
    (any::<[bool; 3]>(), refusing, policy).prop_map(|(flags, refusing, policy)| {
        let [keeps_current_rows, keeps_transactions, has_probe] = flags;
        let abilities = Abilities { keeps_current_rows, keeps_transactions };
        StoreKind { abilities, refusing, policy, has_probe }
    })
}

/// Asserts what a reader may rely on at any time.
fn assert_consistent(world: &World, kind: StoreKind, had_review: bool) {
    for (stored, written) in world.stored.iter().zip(&world.written) {
        assert!(written.starts_with(stored), "{stored:?} is no start of {written:?}");
    }
    assert!(world.is_reviewed || world.stored[LATER_TABLE].is_empty());
    assert!(world.gaps.is_empty(), "{:?}", world.gaps);

    for transaction in world.transactions.iter().filter(|_| kind.abilities.keeps_transactions) {
        // A review holds up no other table.
        let changes = transaction.iter().filter(|(table, _)| !had_review || *table != LATER_TABLE);
        let mut stored = changes.map(|(table, serial)| world.stored[*table].contains(serial));
        let first = stored.next();
        assert!(stored.all(|it| Some(it) == first), "{transaction:?} is torn: {:?}", world.stored);
    }
}

async fn run(kind: StoreKind, has_review: bool, steps: Vec<Step>) {
    let world = Arc::new(Mutex::new(World::new()));
    world.lock().is_reviewed = !has_review;
    let mut worker = Worker::new(&world, kind);
    for step in steps {
        match step {
            Step::Commit(changes) => world.lock().commit(&changes),
            Step::Repeat => world.lock().repeat(),
            Step::Rename(table) => world.lock().rename(table),
            Step::Refuse(table) => _ = world.lock().refused_tables.insert(table),
            Step::Accept(table) => _ = world.lock().refused_tables.remove(&table),
            Step::Review => {
                world.lock().is_reviewed = true;
                worker.crash();
            }
            Step::Poll { records, seconds } => {
                worker.poll(records, Duration::from_millis(seconds * 1_000 + 1)).await;
            }
            Step::Delete => world.lock().delete_before(worker.needed_from),
            Step::LoseAnswer => world.lock().loses_answer = true,
            Step::Crash => worker.crash(),
        }
        assert_consistent(&world.lock(), kind, has_review);
    }

    // The tables that are refused resume by themselves, and a review needs a new task.
    world.lock().refused_tables.clear();
    worker.settle().await;
    {
        let mut world = world.lock();
        assert_eq!(world.stored[..LATER_TABLE], world.written[..LATER_TABLE]);
        world.is_reviewed = true;
    }
    worker.crash();
    worker.settle().await;

    let world = world.lock();
    assert_consistent(&world, kind, has_review);
    assert_eq!(world.stored, world.written);
    assert!(world.notes.keys().all(|id| !id.starts_with("wait:")), "{:?}", world.notes);
}

proptest! {
    #![proptest_config(highwater_testkit::config(100))]

    #[test]
    fn every_change_arrives_once_and_in_order(kind in kinds(), review: bool, steps in steps()) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(run(kind, review, steps));
    }
}

const COPY: StoreKind = StoreKind {
    abilities: Abilities { keeps_current_rows: true, keeps_transactions: true },
    refusing: Refusing::AtRecord,
    policy: CommitPolicy::EachBatch { records: 100 },
    has_probe: true,
};

/// Returns a copy whose table 0 is stopped at change 1, which shares its transaction with table 1.
async fn stopped_copy() -> (Arc<Mutex<World>>, Worker) {
    let mut world = World::new();
    world.refused_changes.insert(1);
    world.commit(&[(1, 0), (0, 0)]);
    world.commit(&[(0, 1)]);
    world.commit(&[(2, 0)]);

    let world = Arc::new(Mutex::new(world));
    let mut worker = Worker::new(&world, COPY);
    worker.settle().await;
    (world, worker)
}

#[tokio::test(start_paused = true)]
async fn the_other_tables_continue_and_the_status_names_those_that_wait() {
    let (world, worker) = stopped_copy().await;
    assert_eq!(world.lock().stored, [vec![], vec![], vec![3], vec![]]);
    assert_eq!(worker.needed_from, 0);
    assert_eq!(worker.fact("tables_stopped").unwrap(), "s.t0, s.t1");
    assert_eq!(
        worker.fact("warnings").unwrap(),
        "table s.t0 is stopped by REFUSED while the others continue, and its changes wait in the \
         trail, with those of s.t1: the target refuses it; accept it"
    );
}

#[tokio::test(start_paused = true)]
async fn a_corrected_row_is_skipped_only_if_a_read_can_follow() {
    let (world, mut worker) = stopped_copy().await;
    world.lock().commit(&[(0, 0)]);
    worker.settle().await;
    assert!(world.lock().stored[0].is_empty());

    world.lock().can_read_again = true;
    worker.settle().await;
    assert_eq!(world.lock().stored, [vec![2, 4], vec![0], vec![3], vec![]]);
    assert_eq!(world.lock().gaps, ["s.t0".to_owned()].into());
    assert_eq!(worker.fact("warnings"), None);
}

#[tokio::test(start_paused = true)]
async fn an_overtaken_table_gets_a_gap_and_the_changes_that_remain() {
    let (world, mut worker) = stopped_copy().await;
    world.lock().delete_before(2);
    world.lock().refused_changes.clear();
    worker.settle().await;
    assert_eq!(world.lock().stored, [vec![2], vec![], vec![3], vec![]]);
    assert_eq!(world.lock().gaps, ["s.t0".to_owned(), "s.t1".to_owned()].into());
}
