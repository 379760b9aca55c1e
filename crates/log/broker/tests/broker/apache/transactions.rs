//! Steps of the random comparison test that send transaction requests, mixing versions 1 and 2 of
//! the transaction protocol.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use highwater_protocol::records::{BatchBuilder, Compression};
use highwater_protocol::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
    DescribeProducersRequest, DescribeProducersTopic, DescribeTransactionsRequest, EndTxnRequest,
    ErrorCode, InitProducerIdRequest, ListTransactionsRequest, PartitionProduceData,
    ProduceRequest, TopicProduceData, TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition,
    TxnOffsetCommitRequestTopic,
};

use crate::apache::groups::TOPIC;
use crate::apache::names::{Names, Producer};
use crate::apache::pair::Pair;
use crate::apache::world::World;

const IDS: [&str; 3] = ["d-txn-0", "d-txn-1", "d-txn-2"];
pub(crate) const GROUP: &str = "d-txn-group";

/// The test's record of the transactional producers.
#[derive(Default)]
pub(crate) struct Transactions {
    by_id: HashMap<&'static str, Transaction>,
    rejected: HashSet<RejectedBatch>,
}

/// The producer, partition and transaction protocol of a batch that Apache Kafka rejected.
#[derive(PartialEq, Eq, Hash)]
struct RejectedBatch {
    producer: Producer,
    place: (String, i32),
    is_protocol_2: bool,
}

#[derive(Clone, Debug)]
struct Transaction {
    producer: Producer,
    epoch: i16,
    added: Vec<(String, i32)>,
    /// The next sequence and the previous batch's sequence, by partition.
    next: HashMap<(String, i32), (i32, i32)>,
    /// True if anything was written since the last transaction ended.
    is_begun: bool,
}

/// The transactional id, producer and epoch that a request carries. They are usually valid.
struct Speaker {
    id: &'static str,
    producer: Producer,
    epoch: i16,
}

fn speaker(world: &mut World) -> Speaker {
    let id = world.random.one_of(&IDS);
    let known = world.transactions.by_id.get(id);
    let (producer, epoch) =
        known.map_or((Producer::Invented(1 << 42), 0), |known| (known.producer, known.epoch));
    match world.random.below(24) {
        0 => Speaker { id, producer, epoch: epoch + 1 },
        1 => Speaker { id, producer, epoch: epoch - 1 },
        2 => Speaker { id, producer: Producer::Invented(1 << 43), epoch },
        3 => Speaker { id: "d-txn-none", producer, epoch },
        4 => Speaker { id: "", producer, epoch },
        _ => Speaker { id, producer, epoch },
    }
}

/// Chooses the identity for a write. A producer that has already written uses its own transactional
/// id, because Apache Kafka verifies the id only for the first batch.
fn writer(world: &mut World) -> Speaker {
    let Speaker { id, producer, epoch } = speaker(world);
    let begun = world
        .transactions
        .by_id
        .iter()
        .find(|(_, known)| known.is_begun && known.producer == producer);
    Speaker { id: begun.map_or(id, |(own, _)| own), producer, epoch }
}

pub(crate) fn init_transactions(pair: &mut Pair, world: &mut World) {
    let version = world.random.version(0..=4);
    let id = world.random.one_of(&IDS);
    let transaction_timeout_ms =
        world.random.one_of(&[LONG_MS, LONG_MS, LONG_MS, LONG_MS, LONG_MS, 0, -5, i32::MAX]);
    let known = world.transactions.by_id.get(id).map(|known| (known.producer, known.epoch));
    let claimed = known.filter(|_| version >= 3 && world.random.percent(40));
    let claimed = claimed.map(|(producer, epoch)| match world.random.below(4) {
        0 => (producer, epoch - 1),
        1 => (Producer::Invented(1 << 43), epoch),
        _ => (producer, epoch),
    });
    begin(pair, world, id, version, transaction_timeout_ms, claimed);
}

/// Sends InitProducerId for a transactional id. Returns true on success.
pub(crate) fn begin(
    pair: &mut Pair,
    world: &mut World,
    id: &'static str,
    version: i16,
    transaction_timeout_ms: i32,
    claimed: Option<(Producer, i16)>,
) -> bool {
    let answer =
        pair.ask_settled("InitProducerId, transactional", version, |names| InitProducerIdRequest {
            transactional_id: Some(id.to_owned()),
            transaction_timeout_ms,
            producer_id: claimed.map_or(-1, |(producer, _)| names.producer_id(producer)),
            producer_epoch: claimed.map_or(-1, |(_, epoch)| epoch),
        });
    pair.until_ended(id);
    if answer.error_code.is_ok() {
        let transaction = Transaction {
            producer: Producer::Given(usize::try_from(answer.producer_id).unwrap()),
            epoch: answer.producer_epoch,
            added: Vec::new(),
            next: HashMap::new(),
            is_begun: false,
        };
        world.transactions.by_id.insert(id, transaction);
    }
    answer.error_code.is_ok()
}

pub(crate) fn add_partitions_to_txn(pair: &mut Pair, world: &mut World) {
    let version = world.random.version(0..=3);
    let speaker = speaker(world);
    let partitions = world.partitions(2);
    add(pair, world, &speaker, version, partitions);
}

/// Adds partitions to a transaction.
fn add(
    pair: &mut Pair,
    world: &mut World,
    speaker: &Speaker,
    version: i16,
    partitions: Vec<(String, i32)>,
) {
    let Speaker { id, producer, epoch } = *speaker;
    let topic = |(name, partition): &(String, i32)| AddPartitionsToTxnTopic {
        name: name.clone(),
        partitions: vec![*partition],
    };
    let mut topics: Vec<AddPartitionsToTxnTopic> = partitions.iter().map(topic).collect();
    topics.dedup_by(|later, earlier| {
        let same = later.name == earlier.name;
        if same {
            earlier.partitions.append(&mut later.partitions);
        }
        same
    });
    let answer =
        pair.ask_settled("AddPartitionsToTxn", version, |names| AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: id.to_owned(),
            v3_and_below_producer_id: names.producer_id(producer),
            v3_and_below_producer_epoch: epoch,
            v3_and_below_topics: topics.clone(),
        });
    let results = answer.results_by_topic_v3_and_below.iter();
    let mut codes = results.flat_map(|topic| &topic.results_by_partition);
    if codes.all(|one| one.partition_error_code.is_ok())
        && let Some(known) = world.transactions.by_id.get_mut(id)
    {
        known.added.extend(partitions);
    }
}

pub(crate) fn produce_in_txn(pair: &mut Pair, world: &mut World) {
    let version = if world.random.percent(40) { 12 } else { world.random.version(3..=11) };
    let Speaker { id, producer, epoch } = writer(world);
    let added =
        world.transactions.by_id.get(id).map(|known| known.added.clone()).unwrap_or_default();
    let (name, index) = match added.len() {
        0 => world.partition(),
        _ if world.random.percent(10) => world.partition(),
        count => added[world.random.below(count)].clone(),
    };
    let place = (name.clone(), index);
    let known = world.transactions.by_id.get(id).and_then(|known| known.next.get(&place)).copied();
    let (next, before) = known.unwrap_or((0, 0));

    // Apache Kafka checks a first sequence number by the protocol of an earlier rejected batch, so
    // a first batch has no gap if the two protocols differ.
    let other = RejectedBatch { producer, place: place.clone(), is_protocol_2: version < 12 };
    let may_skip = known.is_some() || !world.transactions.rejected.contains(&other);
    let first = match world.random.below(12) {
        0 if may_skip => next + 3,
        1 => before,
        _ => next,
    };
    write(pair, world, &Speaker { id, producer, epoch }, version, place, first);
}

/// Writes a batch of two records.
fn write(
    pair: &mut Pair,
    world: &mut World,
    speaker: &Speaker,
    version: i16,
    place: (String, i32),
    first: i32,
) {
    let Speaker { id, producer, epoch } = *speaker;
    let (name, index) = place.clone();
    let count = 2;
    let codec = world.random.one_of(&[Compression::None, Compression::Lz4]);
    let timestamp = world.random.between(0, 1_000);
    let batch = |names: &Names| -> Bytes {
        let builder = BatchBuilder::new(codec).producer(names.producer_id(producer), epoch, first);
        let mut builder = builder.transactional();
        (0..count)
            .for_each(|n| builder.push(timestamp + n, Some(b"t"), Some(b"in a transaction"), &[]));
        builder.build().unwrap()
    };
    let with_id = world.random.percent(97);
    let answer = pair.ask("Produce, transactional", version, |names| ProduceRequest {
        transactional_id: with_id.then(|| id.to_owned()),
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: name.clone(),
            partition_data: vec![PartitionProduceData { index, records: Some(batch(names)) }],
        }],
    });
    let appended = &answer.responses[0].partition_responses[0];
    if appended.error_code.is_ok() {
        world.appended_in_txn(id, place, first, i32::try_from(count).unwrap());
    } else {
        let rejected = RejectedBatch { producer, place, is_protocol_2: version >= 12 };
        world.transactions.rejected.insert(rejected);
    }
    pair.until_shown(&name, index);
}

pub(crate) fn add_offsets_to_txn(pair: &mut Pair, world: &mut World) {
    let version = world.random.version(0..=3);
    let Speaker { id, producer, epoch } = speaker(world);
    let group = world.random.one_of(&[GROUP, GROUP, GROUP, GROUP, ""]);
    pair.ask_settled("AddOffsetsToTxn", version, |names| AddOffsetsToTxnRequest {
        transactional_id: id.to_owned(),
        producer_id: names.producer_id(producer),
        producer_epoch: epoch,
        group_id: group.to_owned(),
    });
}

pub(crate) fn txn_offset_commit(pair: &mut Pair, world: &mut World) {
    let version = if world.random.percent(40) { 5 } else { world.random.version(0..=4) };
    let Speaker { id, producer, epoch } = writer(world);
    let random = &mut world.random;
    let partition = TxnOffsetCommitRequestPartition {
        partition_index: random.one_of(&[0, 1]),
        committed_offset: random.between(0, 100),
        committed_leader_epoch: random.one_of(&[-1, 0]),
        committed_metadata: Some("in a transaction".to_owned()),
    };
    let drawn = partition.committed_offset;
    let generation_id = if version >= 3 && drawn % 3 == 0 { 5 } else { -1 };
    let group_id = if drawn % 10 == 1 { "" } else { GROUP };
    let topic = TxnOffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions: vec![partition] };
    let answer = pair.ask("TxnOffsetCommit", version, |names| TxnOffsetCommitRequest {
        transactional_id: id.to_owned(),
        group_id: group_id.to_owned(),
        producer_id: names.producer_id(producer),
        producer_epoch: epoch,
        generation_id,
        topics: vec![topic.clone()],
        ..Default::default()
    });
    if answer.topics[0].partitions[0].error_code.is_ok()
        && let Some(known) = world.transactions.by_id.get_mut(id)
    {
        known.is_begun = true;
    }
}

pub(crate) fn end_txn(pair: &mut Pair, world: &mut World) {
    let version = if world.random.percent(50) { 5 } else { world.random.version(0..=4) };
    let Speaker { id, producer, epoch } = speaker(world);
    let committed = world.random.percent(50);
    end(pair, world, &Speaker { id, producer, epoch }, version, committed);
}

fn end(pair: &mut Pair, world: &mut World, speaker: &Speaker, version: i16, committed: bool) {
    let Speaker { id, producer, epoch } = *speaker;
    let answer = pair.ask_settled("EndTxn", version, |names| EndTxnRequest {
        transactional_id: id.to_owned(),
        producer_id: names.producer_id(producer),
        producer_epoch: epoch,
        committed,
    });
    if answer.error_code.is_ok() {
        pair.until_ended(id);
        ended(pair, world, id);
        let known = world.transactions.by_id.get_mut(id);
        if let Some(known) = known.filter(|known| answer.producer_epoch > known.epoch) {
            known.epoch = answer.producer_epoch;
            known.next.clear();
        }
    }
}

/// Resets the state of an ended transaction, and waits until its markers are visible.
fn ended(pair: &mut Pair, world: &mut World, id: &str) {
    if let Some(known) = world.transactions.by_id.get_mut(id) {
        known.added.clear();
        known.is_begun = false;
    }
    let places: Vec<_> = world
        .topics
        .iter()
        .flat_map(|(name, ends)| {
            (0..ends.len()).map(move |index| (name.clone(), i32::try_from(index).unwrap()))
        })
        .collect();
    places.iter().for_each(|(name, index)| pair.until_shown(name, *index));
}

/// The timeout in milliseconds of a transaction that the test lets expire. It leaves enough time
/// for the requests that start the transaction.
const SHORT_MS: i32 = 2_000;
const LONG_MS: i32 = 600_000;

/// Lets a transaction time out, then checks that its producer is fenced.
pub(crate) fn time_out(pair: &mut Pair, world: &mut World) {
    let id = world.random.one_of(&IDS);
    let Some(name) = world.standing() else { return };
    let place = (name.clone(), world.index(&name).max(0));
    if !begin(pair, world, id, 3, SHORT_MS, None) {
        return;
    }
    let known = &world.transactions.by_id[id];
    let speaker = Speaker { id, producer: known.producer, epoch: known.epoch };
    add(pair, world, &speaker, 3, vec![place.clone()]);
    write(pair, world, &speaker, 9, place.clone(), 0);
    pair.until_over(id);
    ended(pair, world, id);
    let request = DescribeTransactionsRequest { transactional_ids: vec![id.to_owned()] };
    pair.ask("DescribeTransactions", 0, |_| request.clone());
    write(pair, world, &speaker, 11, place, 2);
    end(pair, world, &speaker, 3, true);
    end(pair, world, &speaker, 5, true);
    match world.random.below(3) {
        0 => end(pair, world, &speaker, 5, false),
        1 => _ = begin(pair, world, id, 4, LONG_MS, Some((speaker.producer, speaker.epoch))),
        _ => {}
    }
    // Restore the long timeout. Otherwise a step that guesses the next epoch would start a short
    // transaction, which each broker would abort at a different time.
    begin(pair, world, id, 3, LONG_MS, None);
}

/// Aborts all open transactions. Otherwise their markers could be written later into the next run's
/// topics of the same name.
pub(crate) fn abort_all(pair: &mut Pair, world: &mut World) {
    for id in world.transactions.by_id.keys().copied().collect::<Vec<_>>() {
        assert!(begin(pair, world, id, 3, LONG_MS, None));
    }
}

pub(crate) fn describe_producers(pair: &mut Pair, world: &mut World) {
    let (name, index) = world.partition();
    let topics = vec![DescribeProducersTopic { name, partition_indexes: vec![index] }];
    pair.ask("DescribeProducers", 0, |_| DescribeProducersRequest { topics: topics.clone() });
}

pub(crate) fn describe_transactions(pair: &mut Pair, world: &mut World) {
    let id = world.random.one_of(&[IDS[0], IDS[1], IDS[2], "d-txn-none", ""]);
    let request = DescribeTransactionsRequest { transactional_ids: vec![id.to_owned()] };
    pair.ask("DescribeTransactions", 0, |_| request.clone());
}

pub(crate) fn list_transactions(pair: &mut Pair, world: &mut World) {
    let version = world.random.version(0..=1);
    let states: &[&str] =
        world.random.one_of(&[&[], &["Ongoing"], &["CompleteCommit", "Empty"], &["Asleep"]]);
    let with_producer = world.random.percent(20);
    let producer = world.transactions.by_id.get(IDS[0]).map(|known| known.producer);
    pair.ask("ListTransactions", version, |names| ListTransactionsRequest {
        state_filters: states.iter().map(|state| (*state).to_owned()).collect(),
        producer_id_filters: match producer {
            Some(producer) if with_producer => vec![names.producer_id(producer)],
            _ => Vec::new(),
        },
        ..Default::default()
    });
}

impl World {
    fn appended_in_txn(&mut self, id: &str, place: (String, i32), first: i32, count: i32) {
        if let Some(known) = self.transactions.by_id.get_mut(id) {
            known.next.insert(place, (first + count, first));
            known.is_begun = true;
        }
    }

    /// Forgets a deleted topic's partitions and sequences in all transactions.
    pub(crate) fn forget_in_txns(&mut self, topic: &str) {
        for known in self.transactions.by_id.values_mut() {
            known.added.retain(|(name, _)| name != topic);
            known.next.retain(|(name, _), _| name != topic);
        }
    }
}

/// The retriable error that means the previous transaction is still completing.
pub(crate) const AGAIN: ErrorCode = ErrorCode::CONCURRENT_TRANSACTIONS;
