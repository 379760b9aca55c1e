use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connector::LogRecord;
use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Step {
    Push {
        partition: i32,
        key: Option<u64>,
        bytes: usize,
    },
    Take,
    /// Marks the first messages of an in-flight batch as delivered.
    Complete {
        batch: usize,
        count: usize,
    },
    Split(usize),
    Drain(i32),
    Close(i32),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..2, prop::option::weighted(0.9, 0..4_u64), 1..30_usize)
            .prop_map(|(partition, key, bytes)| Step::Push { partition, key, bytes }),
        10 => Just(Step::Take),
        6 => (0..8_usize, 1..4_usize).prop_map(|(batch, count)| Step::Complete { batch, count }),
        2 => (0..8_usize).prop_map(Step::Split),
        1 => prop_oneof![(0..2).prop_map(Step::Drain), (0..2).prop_map(Step::Close)],
    ]
}

fn limits(batch_records: usize, batch_bytes: usize) -> Limits {
    Limits { requests: 8, batch_records, batch_bytes, batch_wait: Duration::ZERO }
}

fn offsets(batch: Option<Batch>) -> Vec<i64> {
    batch.unwrap_or_default().iter().map(|message| message.record.offset).collect()
}

fn name(partition: i32) -> TopicPartition {
    TopicPartition::new("orders", partition)
}

fn message(partition: i32, offset: i64, order_key: Option<u64>, bytes: usize) -> Message {
    let from = name(partition);
    let headers = Vec::new();
    let record = LogRecord { from, offset, timestamp: 0, key: None, value: None, headers };
    Message {
        id: String::new(),
        order_key,
        json: vec![0; bytes].into(),
        route: Default::default(),
        masked_key: None,
        failed: Default::default(),
        lane: Default::default(),
        record,
    }
}

/// An undelivered message in the test's reference model of the queue. Its offset is unique across
/// all partitions.
#[derive(Clone, Copy, Debug)]
struct Pending {
    partition: i32,
    offset: i64,
    key: Option<u64>,
}

impl Pending {
    fn must_precede(self, later: Self) -> bool {
        let conflicts = self.key.zip(later.key).is_none_or(|(one, other)| one == other);
        self.partition == later.partition && self.offset < later.offset && conflicts
    }
}

#[derive(Default)]
struct Model {
    pending: Vec<Pending>,
    in_flight: Vec<Batch>,
    taken: BTreeSet<i64>,
    /// For each partition, the highest offset taken for sending, and whether `Queue::drain` was
    /// called for the partition.
    partitions: [Option<(i64, bool)>; 2],
}

impl Model {
    /// Returns true if `message` may be sent in a batch in which it follows the messages at the
    /// offsets `after`.
    fn may_send(&self, message: Pending, after: &[i64]) -> bool {
        let (highest, is_draining) = self.partitions[message.partition as usize].unwrap();
        let mut earlier = self.pending.iter().filter(|it| it.must_precede(message));
        !self.taken.contains(&message.offset)
            && (!is_draining || message.offset <= highest)
            && earlier.all(|it| after.contains(&it.offset))
    }

    fn check_take(&mut self, batch: Option<Batch>, limits: Limits) {
        let Some(batch) = batch else {
            let idle = self.pending.iter().find(|it| self.may_send(**it, &[]));
            return assert!(idle.is_none(), "{idle:?} could be sent");
        };

        let bytes = 1 + batch.iter().map(|it| it.json.len() + 1).sum::<usize>();
        assert!(batch.len() <= limits.batch_records);
        assert!(batch.len() == 1 || bytes <= limits.batch_bytes);
        let offsets: Vec<_> = batch.iter().map(|it| it.record.offset).collect();
        for (index, offset) in offsets.iter().enumerate() {
            let message = *self.pending.iter().find(|it| it.offset == *offset).unwrap();
            assert_eq!(message.partition, batch[0].record.from.partition);
            assert!(self.may_send(message, &offsets[..index]), "{message:?} was sent too early");
            self.taken.insert(*offset);
            let (highest, _) = self.partitions[message.partition as usize].as_mut().unwrap();
            *highest = message.offset.max(*highest);
        }
        self.in_flight.push(batch);
    }

    fn apply(&mut self, queue: &mut Queue, offset: i64, step: Step) {
        match step {
            Step::Push { partition, key, bytes } => {
                queue.push(message(partition, offset, key, bytes));
                self.pending.push(Pending { partition, offset, key });
                self.partitions[partition as usize].get_or_insert((-1, false));
            }
            Step::Take => self.check_take(queue.take(Instant::now()), queue.limits),
            Step::Complete { batch, count } => {
                let index = batch % self.in_flight.len().max(1);
                let Some(batch) = self.in_flight.get_mut(index) else { return };
                let done: Batch = batch.drain(..count.min(batch.len())).collect();
                queue.complete(&done);
                self.pending.retain(|it| done.iter().all(|done| done.record.offset != it.offset));
                self.in_flight.retain(|batch| !batch.is_empty());
            }
            Step::Split(index) if index < self.in_flight.len() => {
                let batch = self.in_flight.remove(index);
                queue.split(&batch);
                self.taken
                    .retain(|offset| batch.iter().all(|split| split.record.offset != *offset));
            }
            Step::Split(_) => {}
            Step::Drain(partition) => {
                queue.drain(&[name(partition)]);
                self.partitions[partition as usize].iter_mut().for_each(|it| it.1 = true);
            }
            // The batches stay in flight, to show that a late completion changes nothing.
            Step::Close(partition) => {
                queue.close(&[name(partition)]);
                self.pending.retain(|it| it.partition != partition);
                self.partitions[partition as usize] = None;
            }
        }
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(1000))]

    #[test]
    fn nothing_overtakes_nothing_idles_and_offsets_cover_only_complete_messages(
        steps in prop::collection::vec(step(), 0..120),
        batch_records in 1..5_usize,
        batch_bytes in 10..100_usize,
    ) {
        let mut queue = Queue::new(limits(batch_records, batch_bytes));
        let mut model = Model::default();
        for (offset, step) in (0..).zip(steps) {
            model.apply(&mut queue, offset, step);
            let accepted = [0, 1].map(|partition| (name(partition), offset + 1)).into();
            for (name, durable) in queue.durable(&accepted) {
                let first = model.pending.iter().find(|it| it.partition == name.partition);
                prop_assert_eq!(durable, first.map_or(offset + 1, |it| it.offset));
            }
            prop_assert_eq!(queue.len(), model.pending.len());
            prop_assert_eq!(queue.bytes == 0, model.pending.is_empty());
        }
    }
}

#[test]
fn the_queue_is_bounded_in_messages_and_in_bytes() {
    for (batch_records, bytes, expected) in [(1, 1, 1000), (10_000, 1, 20_000), (1, 1 << 20, 32)] {
        let mut queue = Queue::new(limits(batch_records, 1));
        while !queue.is_full() {
            queue.push(message(0, 0, None, bytes));
        }
        assert_eq!(queue.len(), expected);
    }
}

#[test]
fn a_batch_waits_until_it_is_full_or_its_oldest_message_is_due() {
    let batch_wait = Duration::from_secs(3600);
    let mut queue = Queue::new(Limits { batch_wait, ..limits(2, 100) });
    let now = Instant::now();

    queue.push(message(0, 0, Some(0), 1));
    assert!(queue.take(now).is_none());
    queue.push(message(0, 1, Some(1), 1));
    queue.push(message(0, 2, Some(2), 1));
    assert_eq!(offsets(queue.take(now)), [0, 1]);

    assert!(queue.take(now).is_none());
    let due = queue.next_due(now).unwrap();
    assert_eq!(offsets(queue.take(due)), [2]);
    assert_eq!(queue.next_due(now), None);

    queue.push(message(0, 3, Some(3), 100));
    assert_eq!(offsets(queue.take(now)), [3]);
}

#[test]
fn a_batch_has_one_address_and_a_key_keeps_its_order_across_addresses() {
    let mut queue = Queue::new(limits(10, 1000));
    for (offset, key, target) in [(0, 1, "a"), (1, 2, "b"), (2, 2, "a"), (3, 3, "a"), (4, 1, "b")] {
        let mut message = message(0, offset, Some(key), 1);
        message.route.address.target = Some(target.to_owned());
        queue.push(message);
    }

    let now = Instant::now();
    assert_eq!(offsets(queue.take(now)), [0, 3]);
    assert_eq!(offsets(queue.take(now)), [1]);
    assert!(queue.take(now).is_none());
}
