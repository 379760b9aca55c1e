//! Checks the transaction invariants under random histories of producers, lost writes, timeouts and
//! crashes.

use std::collections::BTreeSet;

use highwater_protocol::{ErrorCode, TopicPartition};
use proptest::prelude::*;

use crate::transaction::metadata::{
    Init, NO_EPOCH, Producer, TransactionMetadata, TransactionResult, TransactionState,
};
use crate::transaction::record;
use crate::transaction::transactional_id::TransactionalId;

const PARTITIONS: i32 = 3;
const TIMEOUT: i32 = 10;
const EXPIRATION: i64 = 1000;

#[derive(Clone, Debug)]
enum Op {
    /// A new producer instance takes over the transactional id.
    Init,
    /// The newest producer instance runs a whole transaction on these partitions, up to the EndTxn
    /// response.
    Transact(BTreeSet<i32>, TransactionResult),
    /// A producer instance sends InitProducerId with its current id and epoch, to get a higher
    /// epoch.
    Resume(usize),
    Add(usize, BTreeSet<i32>),
    Produce(usize, i32),
    End(usize, TransactionResult),
    /// A producer instance sends EndTxn in transaction protocol version 2, which also raises its
    /// epoch.
    EndAndBump(usize, TransactionResult),
    /// A delayed duplicate of an already answered `EndAndBump` request arrives. The number selects
    /// the request, counting back from the newest.
    Replay(usize),
    /// The pending write becomes durable (`true`) or is lost.
    Settle(bool),
    Mark(i32),
    Complete,
    Wait(i64),
    Sweep,
    /// The coordinator crashes. `true` means that the pending write had reached the disk.
    Crash(bool),
}

fn op() -> impl Strategy<Value = Op> {
    // Mostly the newest instance, sometimes one that was fenced.
    let who = prop_oneof![6 => Just(0_usize), 1 => 1..4_usize];
    let partition = 0..PARTITIONS;
    let result = prop_oneof![Just(TransactionResult::Commit), Just(TransactionResult::Abort)];
    let partitions = prop::collection::btree_set(partition.clone(), 1..3);
    prop_oneof![
        1 => Just(Op::Init),
        3 => (partitions.clone(), result.clone())
            .prop_map(|(partitions, result)| Op::Transact(partitions, result)),
        1 => who.clone().prop_map(Op::Resume),
        4 => (who.clone(), partitions)
            .prop_map(|(who, partitions)| Op::Add(who, partitions)),
        6 => (who.clone(), partition.clone()).prop_map(|(who, at)| Op::Produce(who, at)),
        3 => (who.clone(), result.clone()).prop_map(|(who, result)| Op::EndAndBump(who, result)),
        3 => who.clone().prop_map(Op::Replay),
        3 => (who, result).prop_map(|(who, result)| Op::End(who, result)),
        12 => prop::bool::weighted(0.9).prop_map(Op::Settle),
        6 => partition.prop_map(Op::Mark),
        4 => Just(Op::Complete),
        1 => prop_oneof![0..30_i64, 900..1200_i64].prop_map(Op::Wait),
        1 => Just(Op::Sweep),
        1 => any::<bool>().prop_map(Op::Crash),
    ]
}

/// A data batch or transaction marker in a simulated partition.
#[derive(Clone, Debug, PartialEq)]
enum Entry {
    Data { producer: Producer, transaction: u64 },
    Marker { producer: Producer, result: TransactionResult },
}

/// A state change that is being written, and the response to send once it is durable.
struct Writing {
    next: TransactionMetadata,
    answer: Answer,
}

enum Answer {
    /// The response to InitProducerId.
    Init,
    /// The response to AddPartitionsToTxn.
    Added(Producer, u64),
    Ended(Producer, u64, TransactionResult),
    /// The response to EndTxn in transaction protocol version 2. The fields are the requesting
    /// producer, the number of its open transaction, the outcome, and the producer id and epoch to
    /// use next.
    Bumped(Producer, Option<u64>, TransactionResult, Producer),
    None,
}

#[derive(Default)]
struct World {
    id: TransactionalId,
    disk: Option<TransactionMetadata>,
    writing: Option<Writing>,
    partitions: [Vec<Entry>; PARTITIONS as usize],
    instances: Vec<Producer>,
    next_id: i64,
    now: i64,
    /// Number of the latest transaction.
    transaction: u64,
    /// Transaction outcomes as reported to producers.
    answered: Vec<(u64, TransactionResult)>,
    /// Transaction outcomes as written in markers.
    marked: Vec<(u64, TransactionResult)>,
    commits: usize,
    /// For each producer instance, the number of the transaction that the instance considers open.
    /// An entry is added when the instance adds its first partition.
    believed: Vec<(Producer, u64)>,
    /// The answered EndTxn requests of transaction protocol version 2: the requesting producer, the
    /// outcome, and the producer id and epoch that were returned.
    bumps: Vec<(Producer, TransactionResult, Producer)>,
}

fn partition(index: i32) -> TopicPartition {
    TopicPartition::new("t", index)
}

impl World {
    fn step(&mut self, op: &Op) {
        match op {
            Op::Init => self.init(None),
            Op::Transact(partitions, result) => {
                self.add(0, partitions);
                self.settle(true);
                partitions.iter().for_each(|at| self.produce(0, *at));
                self.end(0, *result);
                self.settle(true);
            }
            Op::Resume(who) => {
                if let Some(producer) = self.instance(*who) {
                    self.init(Some(producer));
                }
            }
            Op::Add(who, indexes) => self.add(*who, indexes),
            Op::Produce(who, at) => self.produce(*who, *at),
            Op::End(who, result) => self.end(*who, *result),
            Op::EndAndBump(who, result) => self.end_and_bump(*who, *result),
            Op::Replay(nth) => self.replay(*nth),
            Op::Settle(stored) => self.settle(*stored),
            Op::Mark(at) => self.mark(*at),
            Op::Complete => self.complete(),
            Op::Wait(ms) => self.now += ms,
            Op::Sweep => self.sweep(),
            Op::Crash(stored) => self.crash(*stored),
        }
        self.check();
    }

    fn instance(&self, who: usize) -> Option<Producer> {
        self.instances.iter().rev().nth(who).copied()
    }

    fn init(&mut self, resumes: Option<Producer>) {
        let init = Init { timeout_ms: TIMEOUT, resumes, now_ms: self.now };
        let next_id = &mut self.next_id;
        let new_id = || {
            *next_id += 1;
            Ok(*next_id)
        };
        if let Ok(next) = self.id.init(init, new_id) {
            self.writing = Some(Writing { next, answer: Answer::Init });
        }
    }

    fn add(&mut self, who: usize, indexes: &BTreeSet<i32>) {
        let Some(producer) = self.instance(who) else { return };
        let partitions = indexes.iter().map(|index| partition(*index)).collect();
        let begins = !self.id.is_open();
        if let Ok(Some(next)) = self.id.add(producer, partitions, self.now) {
            assert_eq!(next.state, TransactionState::Ongoing);
            if begins {
                self.transaction += 1;
            }
            let answer = Answer::Added(producer, self.transaction);
            self.writing = Some(Writing { next, answer });
        }
    }

    /// Records that `producer` considers `transaction` open. Panics if the producer still considers
    /// an earlier transaction open, because that one then ended without its knowledge.
    fn believe(&mut self, producer: Producer, transaction: u64) {
        match self.believed.iter().find(|(one, _)| *one == producer) {
            Some((_, believed)) => assert_eq!(*believed, transaction, "it ended unnoticed"),
            None => self.believed.push((producer, transaction)),
        }
    }

    /// Simulates a Produce request. The batch is appended only if the producer's epoch is current
    /// and the partition is part of its open transaction.
    fn produce(&mut self, who: usize, at: i32) {
        let Some(producer) = self.instance(who) else { return };
        let log = &mut self.partitions[at as usize];
        if known_epoch(log, producer.id) > producer.epoch {
            return;
        }
        if self.id.verify(producer, &partition(at)).is_ok() {
            log.push(Entry::Data { producer, transaction: self.transaction });
        }
    }

    fn end(&mut self, who: usize, result: TransactionResult) {
        let Some(producer) = self.instance(who) else { return };
        match self.id.end(producer, result, self.now) {
            Ok(Some(next)) => {
                let answer = Answer::Ended(producer, self.transaction, result);
                self.writing = Some(Writing { next, answer });
            }
            // A retry: the transaction must have ended with this result.
            Ok(None) => {
                assert!(
                    self.marked.iter().all(|(one, how)| *one != self.transaction || *how == result)
                );
            }
            Err(_) => {}
        }
    }

    fn end_and_bump(&mut self, who: usize, result: TransactionResult) {
        let Some(producer) = self.instance(who) else { return };
        let transaction = self.id.is_open().then_some(self.transaction);
        self.next_id += 1;
        let new_id = self.next_id;
        match self.id.end_and_bump(producer, result, self.now, || Ok(new_id)) {
            Ok((successor, Some(next))) => {
                // An abort without an open transaction counts as an empty one.
                self.transaction += u64::from(transaction.is_none());
                let answer = Answer::Bumped(producer, transaction, result, successor);
                self.writing = Some(Writing { next, answer });
            }
            // Treated as a retry: the producer's transaction must have ended with this result.
            Ok((successor, None)) => {
                assert!(successor.epoch < i16::MAX, "the last epoch is reserved for fencing");
                let believed = self.believed.iter().filter(|(one, _)| *one == producer);
                self.answered.extend(believed.map(|(_, transaction)| (*transaction, result)));
            }
            Err(_) => {}
        }
    }

    fn replay(&mut self, nth: usize) {
        let Some(&(producer, result, successor)) = self.bumps.iter().rev().nth(nth) else { return };
        if let Ok(answer) = self.id.end_and_bump(producer, result, self.now, no_id) {
            assert_eq!(answer, (successor, None), "a delayed copy had an effect");
        }
    }

    fn settle(&mut self, stored: bool) {
        let Some(writing) = self.writing.take() else { return };
        if !stored {
            self.id.discard_change();
            return;
        }

        self.disk = Some(writing.next.clone());
        self.id.apply_change();
        match writing.answer {
            Answer::Init if writing.next.state == TransactionState::Empty => {
                self.instances.push(writing.next.producer);
            }
            Answer::Added(producer, transaction) => self.believe(producer, transaction),
            Answer::Ended(producer, transaction, result) => {
                self.believed.retain(|(one, _)| *one != producer);
                self.commits += usize::from(result == TransactionResult::Commit);
                self.answered.push((transaction, result));
            }
            Answer::Bumped(producer, transaction, result, successor) => {
                assert!(successor.epoch < i16::MAX && !self.instances.contains(&successor));
                self.commits += usize::from(result == TransactionResult::Commit);
                self.answered.extend(transaction.map(|transaction| (transaction, result)));
                self.instances.push(successor);
                self.bumps.push((producer, result, successor));
            }
            Answer::Init | Answer::None => {}
        }
    }

    fn ending(&self) -> Option<(Producer, TransactionResult)> {
        let metadata = self.id.metadata()?;
        Some((metadata.producer, metadata.state.ending()?))
    }

    fn mark(&mut self, at: i32) {
        let Some((producer, result)) = self.ending() else { return };
        if !self.id.metadata().unwrap().partitions.contains(&partition(at)) {
            return;
        }
        let log = &mut self.partitions[at as usize];
        assert!(known_epoch(log, producer.id) <= producer.epoch, "a marker of an older epoch");
        if let Some(transaction) = open(log) {
            self.marked.push((transaction, result));
        }
        log.push(Entry::Marker { producer, result });
        self.id.marked(&partition(at));
    }

    /// Completes the transaction without waiting for the record to be durable.
    fn complete(&mut self) {
        if self.ending().is_some() && self.id.metadata().unwrap().partitions.is_empty() {
            let next = self.id.complete(self.now).unwrap();
            self.id.apply_change();
            // A crash may or may not keep the completion record, so test both. Later changes follow
            // it in the log.
            if self.now % 2 == 0 {
                self.disk = Some(next);
            }
        }
    }

    fn sweep(&mut self) {
        if let Some(next) = self.id.time_out(self.now) {
            self.writing = Some(Writing { next, answer: Answer::None });
        } else if self.id.expire(self.now - EXPIRATION) {
            assert!(open_anywhere(&self.partitions).is_none(), "forgotten with a transaction open");
            self.id.apply_change();
            assert!(self.id.is_forgotten());
            self.id = TransactionalId::default();
            self.disk = None;
        }
    }

    fn crash(&mut self, stored: bool) {
        if stored {
            self.settle(true);
        }
        self.writing = None;
        let restored = |disk: TransactionMetadata| {
            let logged = record::parse(&record::record("tx", &disk)).unwrap().unwrap();
            TransactionalId::stored(logged.metadata.unwrap())
        };
        self.id = self.disk.clone().map_or_else(TransactionalId::default, restored);
    }

    fn check(&self) {
        // Only the newest transaction may be open in any partition.
        for log in &self.partitions {
            if let Some(transaction) = open(log) {
                assert_eq!(transaction, self.transaction, "an older transaction is still open");
                assert!(self.id.is_open(), "open data, and its coordinator does not know");
            }
        }
        // Commit and abort exclude each other.
        for (transaction, result) in &self.answered {
            let other = |(one, how): &&(u64, _)| one == transaction && how != result;
            assert_eq!(self.marked.iter().find(other), None, "answered {result:?}");
        }
    }

    /// Completes all pending work and checks the final state.
    fn finish(&mut self) {
        self.settle(true);
        for at in 0..PARTITIONS {
            self.mark(at);
        }
        self.complete();
        self.check();
        if self.id.metadata().is_some_and(|metadata| metadata.state != TransactionState::Ongoing) {
            assert_eq!(open_anywhere(&self.partitions), None);
        }
    }
}

fn known_epoch(log: &[Entry], id: i64) -> i16 {
    let epoch = |entry: &Entry| match entry {
        Entry::Data { producer, .. } | Entry::Marker { producer, .. } => {
            (producer.id == id).then_some(producer.epoch)
        }
    };
    log.iter().rev().find_map(epoch).unwrap_or(NO_EPOCH)
}

/// Returns the number of the transaction that is open in a simulated partition, if the partition
/// ends with data instead of a marker.
fn open(log: &[Entry]) -> Option<u64> {
    match log.last()? {
        Entry::Data { transaction, .. } => Some(*transaction),
        Entry::Marker { .. } => None,
    }
}

fn open_anywhere(partitions: &[Vec<Entry>]) -> Option<u64> {
    partitions.iter().find_map(|log| open(log))
}

#[test]
fn transactions_are_atomic_in_any_history() {
    let mut runner = proptest::test_runner::TestRunner::new(highwater_testkit::config(1000));
    let commits = std::cell::Cell::new(0);
    let histories = prop::collection::vec(op(), 1..120);
    let epochs = prop_oneof![Just(0), i16::MAX - 5..i16::MAX];
    let run = runner.run(&(histories, epochs), |(ops, epoch)| {
        let id = TransactionalId::stored(at_epoch(epoch));
        let mut world = World { id, next_id: 7, ..World::default() };
        [Op::Init, Op::Settle(true)].iter().for_each(|op| world.step(op));
        ops.iter().for_each(|op| world.step(op));
        world.finish();
        commits.set(commits.get() + world.commits);
        Ok(())
    });
    run.unwrap();
    assert!(
        commits.get() as u32 > highwater_testkit::cases(1000) / 2,
        "{} commits prove nothing",
        commits.get()
    );
}

fn init(resumes: Option<Producer>) -> Init {
    Init { timeout_ms: TIMEOUT, resumes, now_ms: 1 }
}

fn no_id() -> Result<i64, ErrorCode> {
    panic!("no id is needed")
}

/// Returns the metadata of a transactional id that has no open transaction and has the given
/// producer epoch.
fn at_epoch(epoch: i16) -> TransactionMetadata {
    let first = TransactionMetadata::first(7, init(None));
    TransactionMetadata { producer: Producer { id: 7, epoch }, ..first }
}

#[test]
fn each_init_raises_the_epoch_and_fences_the_one_before() {
    let metadata = at_epoch(4);
    let next = metadata.init(init(None), no_id).unwrap();
    assert_eq!(next.producer, Producer { id: 7, epoch: 5 });
    assert_eq!(next.check_producer(metadata.producer), Err(ErrorCode::PRODUCER_FENCED));
    let stranger = Producer { id: 8, epoch: 5 };
    assert_eq!(next.check_producer(stranger), Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING));
}

/// A producer that lost an InitProducerId response can repeat the request, and gets the same id and
/// epoch again (KIP-360).
#[test]
fn retried_epoch_bump_returns_the_same_producer() {
    let old = Producer { id: 7, epoch: 4 };
    let raised = at_epoch(4).init(init(Some(old)), no_id).unwrap();
    assert_eq!(raised.producer.epoch, 5);
    let again = raised.init(init(Some(old)), no_id).unwrap();
    assert_eq!(again.producer, raised.producer, "the first answer was lost");
    let taken = raised.init(init(None), no_id).unwrap();
    assert_eq!(taken.init(init(Some(old)), no_id), Err(ErrorCode::PRODUCER_FENCED));
    assert_eq!(
        taken.init(init(Some(raised.producer)), no_id),
        Err(ErrorCode::PRODUCER_FENCED),
        "another producer came between"
    );
    let stranger = Producer { id: 9, epoch: 5 };
    assert_eq!(raised.init(init(Some(stranger)), no_id), Err(ErrorCode::PRODUCER_FENCED));
}

#[test]
fn exhausted_epochs_allocate_a_new_producer_id() {
    let last = at_epoch(i16::MAX - 1);
    let next = last.init(init(None), || Ok(8)).unwrap();
    assert_eq!(next.producer, Producer { id: 8, epoch: 0 });
    let resumed = last.init(init(Some(last.producer)), || Ok(8)).unwrap();
    assert_eq!(resumed.producer, Producer { id: 8, epoch: 0 });
    let again = resumed.init(init(Some(last.producer)), no_id).unwrap();
    assert_eq!(again.producer, resumed.producer, "the first answer was lost");
    // Fencing an open transaction uses the reserved last epoch.
    let ongoing = last.add([partition(0)].into(), 1).unwrap().unwrap();
    let fenced = ongoing.init(init(None), no_id).unwrap();
    assert_eq!((fenced.producer.epoch, fenced.state), (i16::MAX, TransactionState::PrepareAbort));
    let complete = fenced.complete(2).unwrap();
    assert_eq!(complete.init(init(None), || Ok(8)).unwrap().producer, Producer { id: 8, epoch: 0 });
}

/// Checks that EndTxn, AddPartitionsToTxn and InitProducerId get Apache Kafka's response in each
/// transaction state.
#[test]
fn each_state_answers_as_kafka_does() {
    use TransactionResult::{Abort, Commit};
    use TransactionState as State;
    let concurrent = Err(ErrorCode::CONCURRENT_TRANSACTIONS);
    let invalid = Err(ErrorCode::INVALID_TXN_STATE);
    let cells = [
        (State::Empty, invalid, invalid, Ok(true)),
        (State::Ongoing, Ok(true), Ok(true), Ok(true)),
        (State::PrepareCommit, concurrent, invalid, concurrent),
        (State::PrepareAbort, invalid, concurrent, concurrent),
        (State::CompleteCommit, Ok(false), invalid, Ok(true)),
        (State::CompleteAbort, invalid, Ok(false), Ok(true)),
    ];
    for (state, commit, abort, add) in cells {
        let metadata = TransactionMetadata { state, ..at_epoch(1) };
        let writes = |next: Result<Option<_>, ErrorCode>| next.map(|next| next.is_some());
        assert_eq!(writes(metadata.end(Commit, 1)), commit, "commit in {state:?}");
        assert_eq!(writes(metadata.end(Abort, 1)), abort, "abort in {state:?}");
        assert_eq!(writes(metadata.add([partition(0)].into(), 1)), add, "add in {state:?}");
        let init = metadata.init(init(None), no_id).map(|next| next.state);
        let expected = match state {
            State::PrepareCommit | State::PrepareAbort => Err(ErrorCode::CONCURRENT_TRANSACTIONS),
            State::Ongoing => Ok(State::PrepareAbort),
            _ => Ok(State::Empty),
        };
        assert_eq!(init, expected, "init in {state:?}");
    }
}

/// The expected results come from the table in Kafka's `TransactionCoordinator.endTransaction`.
/// `Ok(true)` means that the request raises the producer's epoch.
#[test]
fn each_state_answers_protocol_version_2_as_kafka_does() {
    use TransactionResult::{Abort, Commit};
    use TransactionState as State;
    let fenced = Err(ErrorCode::PRODUCER_FENCED);
    let invalid = Err(ErrorCode::INVALID_TXN_STATE);
    for (state, expected) in [
        (State::Empty, [fenced, Ok(true), fenced, invalid]),
        (State::Ongoing, [fenced, Ok(true), fenced, Ok(true)]),
        (State::CompleteAbort, [Ok(false), Ok(true), invalid, invalid]),
        (State::CompleteCommit, [invalid, Ok(true), Ok(false), invalid]),
    ] {
        let metadata = TransactionMetadata { state, ..at_epoch(5) };
        let end = |(result, epoch)| {
            let next = metadata.end_and_bump(Producer { id: 7, epoch }, result, 1, no_id)?;
            Ok(next.is_some_and(|next| next.producer.epoch == 6))
        };
        assert_eq!(
            [(Abort, 4), (Abort, 5), (Commit, 4), (Commit, 5)].map(end),
            expected,
            "{state:?}"
        );
        assert_eq!([(Abort, 3), (Commit, 6)].map(end), [fenced; 2], "{state:?}");
    }
}

#[test]
fn a_partition_is_verified_while_its_transaction_is_open() {
    let producer = Producer { id: 7, epoch: 1 };
    let ongoing = at_epoch(1).add([partition(0)].into(), 1).unwrap().unwrap();
    assert_eq!(ongoing.add([partition(0)].into(), 1), Ok(None), "it is in it already");
    assert_eq!(ongoing.verify(producer, &partition(0)), Ok(()));
    assert_eq!(ongoing.verify(producer, &partition(1)), Err(ErrorCode::TRANSACTION_ABORTABLE));
    let old = Producer { epoch: 0, ..producer };
    assert_eq!(ongoing.verify(old, &partition(0)), Err(ErrorCode::PRODUCER_FENCED));
    let ending = ongoing.end(TransactionResult::Commit, 1).unwrap().unwrap();
    let concurrent = Err(ErrorCode::CONCURRENT_TRANSACTIONS);
    assert_eq!(ending.verify(producer, &partition(0)), concurrent);
    let complete = ending.complete(1).unwrap();
    assert_eq!(complete.verify(producer, &partition(0)), Err(ErrorCode::TRANSACTION_ABORTABLE));
}

#[test]
fn transaction_times_out_and_only_an_idle_id_expires() {
    let ongoing = at_epoch(1).add([partition(0)].into(), 100).unwrap().unwrap();
    assert!(!ongoing.is_timed_out(100 + i64::from(TIMEOUT)));
    assert!(ongoing.is_timed_out(101 + i64::from(TIMEOUT)));
    assert!(!ongoing.is_idle(i64::MAX), "what is open does not grow old");
    assert!(at_epoch(1).is_idle(1) && !at_epoch(1).is_idle(0));
}
