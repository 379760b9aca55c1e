//! Sends random requests to both brokers and compares every response. At the end it compares the
//! logs record by record.
//!
//! `HW_CASES` is the total number of steps across all runs. `HW_SEED` (default 1) selects the
//! random sequence. `HW_WHOLE` also prints the bytes in which responses differ.

use std::io::Write;
use std::iter;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::Instant;

use highwater_protocol::InitProducerIdRequest;

use crate::apache::administration::{
    alter_configs, create_partitions, create_topics, delete_topics, describe_cluster,
    describe_configs, incremental_alter_configs, list_partition_reassignments, metadata,
};
use crate::apache::clusters::Clusters;
use crate::apache::groups::{
    TOPIC, delete_groups, describe_groups, find_coordinator, heartbeat, join_group, leave_group,
    list_groups, offset_commit, offset_delete, offset_fetch, sync_group,
};
use crate::apache::pair::Pair;
use crate::apache::production::{PRODUCERS, init_producer_id, produce, produce_unanswered};
use crate::apache::reading::{
    delete_records, fetch, list_offsets, offset_for_leader_epoch, read_back,
};
use crate::apache::second_members::second_member;
use crate::apache::transactions::{
    abort_all, add_offsets_to_txn, add_partitions_to_txn, describe_producers,
    describe_transactions, end_txn, init_transactions, list_transactions, produce_in_txn, time_out,
    txn_offset_commit,
};
use crate::apache::world::World;

/// Total number of steps across all runs in `make test`.
const STEPS: u32 = 2_000;

type Step = fn(&mut Pair, &mut World);

/// The test steps that a random run can choose from, each with its relative frequency.
type Menu = [(usize, Step)];

const TOPICS_AND_RECORDS: &Menu = &[
    (5, create_topics),
    (2, delete_topics),
    (3, create_partitions),
    (4, describe_configs),
    (3, incremental_alter_configs),
    (3, alter_configs),
    (5, metadata),
    (2, describe_cluster),
    (2, list_partition_reassignments),
    (3, init_producer_id),
    (32, produce),
    (2, produce_unanswered),
    (22, fetch),
    (12, list_offsets),
    (4, delete_records),
    (4, offset_for_leader_epoch),
];

const TRANSACTIONS: &Menu = &[
    (4, create_topics),
    (6, produce),
    (14, fetch),
    (8, list_offsets),
    (3, delete_records),
    (2, find_coordinator),
    (5, init_transactions),
    (14, add_partitions_to_txn),
    (18, produce_in_txn),
    (12, end_txn),
    (1, time_out),
    (5, describe_producers),
    (4, describe_transactions),
    (4, list_transactions),
    (4, add_offsets_to_txn),
    (6, txn_offset_commit),
    (4, offset_fetch),
];

const GROUPS: &Menu = &[
    (4, find_coordinator),
    (18, join_group),
    (14, sync_group),
    (10, heartbeat),
    (6, leave_group),
    (5, second_member),
    (16, offset_commit),
    (14, offset_fetch),
    (5, offset_delete),
    (6, describe_groups),
    (4, list_groups),
    (4, delete_groups),
];

#[test]
#[ignore = "starts Apache Kafka"]
fn topic_and_record_responses_match_apache_kafka() {
    run(TOPICS_AND_RECORDS, 50);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn transaction_responses_match_apache_kafka() {
    run(TRANSACTIONS, 30);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn group_responses_match_apache_kafka() {
    run(GROUPS, 20);
}

/// Writes to stderr directly, because the test harness hides the print macros' output for passing
/// tests.
pub(crate) fn tell(text: &str) {
    std::io::stderr().write_all(format!("{text}\n").as_bytes()).unwrap();
}

/// Runs `percent` percent of the total steps, drawn from `menu`.
fn run(menu: &Menu, percent: u64) {
    // Other tests restart their Kafka node, which raises the coordinator epoch in its transaction
    // markers. So the runs have their own brokers. They take turns, because they share topic names.
    static CLUSTERS: LazyLock<Mutex<Clusters>> = LazyLock::new(|| Mutex::new(Clusters::start()));
    let clusters = CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner);
    let seed = highwater_testkit::seed();
    let steps = u64::from(highwater_testkit::rounds(STEPS)) * percent / 100;
    tell(&format!("HW_SEED={seed}, {steps} steps"));
    let (mut pair, mut world) = (Pair::new(&clusters), World::new(seed));
    prepare(&mut pair);
    let mut deck = Vec::new();
    let began = Instant::now();
    for _ in 0..steps {
        pair.next_step();
        deal(menu, &mut deck, &mut world)(&mut pair, &mut world);
    }
    let batches = read_back(&mut pair, &world);
    abort_all(&mut pair, &mut world);
    let took = began.elapsed();
    tell(&format!("{steps} steps, {batches} batches read back, in {took:?}\n{}", pair.tally));
    pair.judge();
    pair.tally.check();
}

fn prepare(pair: &mut Pair) {
    pair.clear();
    pair.until_coordinated();
    pair.make(TOPIC, 2);
    for _ in 0..PRODUCERS {
        let request = InitProducerIdRequest::default();
        pair.ask("InitProducerId", 1, |_| request.clone());
    }
    pair.tally = Default::default();
}

/// Draws the next step from a deck that holds each step as many times as its weight. The deck is
/// refilled only when empty, so no seed omits a step.
fn deal(menu: &Menu, deck: &mut Vec<Step>, world: &mut World) -> Step {
    if deck.is_empty() {
        deck.extend(menu.iter().flat_map(|(share, step)| iter::repeat_n(*step, *share)));
    }
    deck.swap_remove(world.random.below(deck.len()))
}
