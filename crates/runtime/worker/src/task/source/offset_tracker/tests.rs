//! Tests the offset tracker against a model, with any order of sends, acknowledgements, idle
//! positions, stores, store results and failures.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_connector::{Generation, Hw, SourceOffset, Tail};
use highwater_kafka_client::Acknowledgement;
use proptest::prelude::*;

use super::*;

fn position(ordinal: u64) -> Arc<dyn Position> {
    let mut offset = SourceOffset::default();
    offset.set("at", ordinal);
    Arc::new(offset)
}

fn ordinal(offset: &SourceOffset) -> u64 {
    offset.number("at").unwrap().unsigned_abs()
}

fn hw(ordinal: u64) -> Hw {
    Hw {
        generation: Generation::from_bits(1),
        lane: None,
        position: format!("{ordinal:08}"),
        index: 0,
        part: 0,
        commit_time_us: None,
        table_version: None,
        xid: None,
        count: None,
        repeats_from_us: None,
    }
}

fn ack(sequence: u64, partition: i32, offset: i64) -> Acknowledgement {
    Acknowledgement { sequence, topic: "shop".into(), partition, offset }
}

#[derive(Clone, Debug)]
enum Step {
    Send { partition: i32 },
    Acknowledge,
    LeaveOut,
    Idle,
    Store,
    StoreExplicit,
    Answer { safe: bool },
    WrongAcknowledgement,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..3_i32).prop_map(|partition| Step::Send { partition }),
        6 => Just(Step::Acknowledge),
        2 => Just(Step::Idle),
        3 => Just(Step::LeaveOut),
        4 => Just(Step::Store),
        1 => Just(Step::StoreExplicit),
        4 => prop::bool::weighted(0.95).prop_map(|safe| Step::Answer { safe }),
        1 => Just(Step::WrongAcknowledgement),
    ]
}

/// The simplest model of the tracker's expected state.
#[derive(Default)]
struct Model {
    /// Next position of the source.
    at: u64,
    /// The unacknowledged records, each as its send sequence number, source position and partition.
    in_flight: Vec<(u64, u64, i32)>,
    sequence: u64,
    /// Number of acknowledged records, which is also the next log offset.
    acknowledged: i64,
    /// The latest source position up to which every record is acknowledged.
    covered: u64,
    /// The last record of each partition since the previous offset record.
    touched: BTreeMap<i32, (i64, u64)>,
    tail: BTreeMap<i32, (i64, u64)>,
    /// The source position that is being stored, and whether it must be confirmed to the source
    /// afterwards.
    storing: Option<(u64, bool)>,
    stored: u64,
    failed: bool,
    /// Whether the offset and the records share a transaction.
    in_transactions: bool,
    last_sent: u64,
}

impl Model {
    fn next(&mut self) -> u64 {
        self.at += 1;
        self.at
    }

    fn begin(&mut self, pending: &Pending, tell: bool) -> Result<(), TestCaseError> {
        let offset = ordinal(&pending.offset);
        prop_assert!(offset <= self.covered, "{offset} stored, {} is safe", self.covered);
        prop_assert!(offset >= self.stored, "{offset} stored after {}", self.stored);
        if !self.touched.is_empty() {
            self.tail = std::mem::take(&mut self.touched);
        }

        let tail: BTreeMap<_, _> = pending
            .tail
            .0
            .iter()
            .map(|entry| (entry.partition, (entry.offset, entry.id.clone())))
            .collect();
        let expected: BTreeMap<_, _> = self
            .tail
            .iter()
            .map(|(partition, (offset, at))| {
                (*partition, (*offset, hw(*at).record_id().to_string()))
            })
            .collect();
        prop_assert_eq!(tail, expected);
        self.storing = Some((offset, tell));
        Ok(())
    }
}

fn apply(model: &mut Model, tracker: &mut OffsetTracker, step: &Step) -> Result<(), TestCaseError> {
    match step {
        Step::Send { partition } => {
            let at = model.next();
            model.sequence += 1;
            model.in_flight.push((model.sequence, at, *partition));
            model.last_sent = at;
            tracker.sent(model.sequence, Some(hw(at)), position(at));
        }
        Step::Acknowledge if !model.in_flight.is_empty() => {
            let (sequence, at, partition) = model.in_flight.remove(0);
            let accepted = tracker.acknowledged(&ack(sequence, partition, model.acknowledged));
            prop_assert!(accepted.is_ok());
            model.touched.insert(partition, (model.acknowledged, at));
            model.acknowledged += 1;
            model.covered = model.in_flight.first().map_or(model.at, |next| next.1 - 1);
        }
        Step::Acknowledge => {}
        Step::LeaveOut => {
            let at = model.next();
            if model.in_flight.is_empty() {
                model.covered = at;
            }
            tracker.note_skipped(position(at));
        }
        Step::Idle => {
            let at = model.next();
            if model.in_flight.is_empty() {
                model.covered = at;
            }
            tracker.idle(position(at));
        }
        Step::Store => {
            if let Some(pending) = tracker.store() {
                prop_assert!(!model.failed && model.storing.is_none());
                let offset = ordinal(&pending.offset);
                prop_assert!(
                    !model.in_transactions || offset >= model.last_sent,
                    "{offset} would be committed with record {}",
                    model.last_sent
                );
                model.begin(&pending, true)?;
            }
        }
        Step::StoreExplicit => {
            let at = model.next();
            let mut offset = SourceOffset::default();
            offset.set("at", at);
            if let Some(pending) = tracker.store_explicit(offset) {
                prop_assert!(!model.failed && model.storing.is_none());
                prop_assert!(model.in_flight.is_empty(), "stored over what is in flight");
                model.covered = at;
                model.begin(&pending, false)?;
            }
        }
        Step::Answer { safe: true } => {
            let told = tracker.stored(Instant::now()).map(|position| ordinal(&position.offset()));
            match model.storing.take() {
                Some((offset, tell)) if !model.failed => {
                    model.stored = offset;
                    prop_assert_eq!(told, tell.then_some(offset));
                }
                _ => prop_assert_eq!(told, None, "told what is not stored"),
            }
        }
        Step::Answer { safe: false } => {
            tracker.failed();
            model.failed = true;
        }
        Step::WrongAcknowledgement => {
            prop_assert!(tracker.acknowledged(&ack(u64::MAX, 0, 0)).is_err());
            model.failed = true;
            model.in_flight.clear();
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(highwater_testkit::config(2_000))]

    #[test]
    fn offset_is_stored_only_when_safe_and_confirmed_only_when_stored(
        steps in prop::collection::vec(step(), 0..80),
    ) {
        let mut model = Model::default();
        let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), Instant::now());
        for step in &steps {
            apply(&mut model, &mut tracker, step)?;
            if model.failed {
                prop_assert!(tracker.store().is_none(), "stored after a failure");
                prop_assert!(tracker.stored(Instant::now()).is_none(), "told after a failure");
                return Ok(());
            }
        }
    }

    /// A transaction's offset covers exactly the records that the transaction makes visible.
    #[test]
    fn transactional_offset_covers_every_sent_record(
        steps in prop::collection::vec(step(), 0..80),
    ) {
        let mut model = Model { in_transactions: true, ..Model::default() };
        let mut tracker = OffsetTracker::new(Cover::All, Tail::default(), Instant::now());
        for step in &steps {
            apply(&mut model, &mut tracker, step)?;
            if model.failed {
                prop_assert!(tracker.store().is_none(), "stored after a failure");
                prop_assert!(tracker.stored(Instant::now()).is_none(), "told after a failure");
                return Ok(());
            }
        }
    }

    /// Once all records are acknowledged, the newest position is stored.
    #[test]
    fn acknowledged_position_is_eventually_stored(
        steps in prop::collection::vec(
            prop_oneof![
                (0..2_i32).prop_map(|partition| Step::Send { partition }),
                Just(Step::Acknowledge),
                Just(Step::Idle),
                Just(Step::LeaveOut),
                Just(Step::Store),
                Just(Step::Answer { safe: true }),
            ],
            1..60,
        ),
    ) {
        let mut model = Model::default();
        let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), Instant::now());
        for step in &steps {
            apply(&mut model, &mut tracker, step)?;
        }
        while !model.in_flight.is_empty() {
            apply(&mut model, &mut tracker, &Step::Acknowledge)?;
        }
        for step in [Step::Answer { safe: true }, Step::Store, Step::Answer { safe: true }] {
            apply(&mut model, &mut tracker, &step)?;
        }
        prop_assert_eq!(model.stored, model.at);
    }
}

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn an_acknowledged_position_is_due_after_the_interval() {
    let start = Instant::now();
    let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), start);
    tracker.sent(1, None, position(1));
    assert!(!tracker.is_due(start + 9 * SECOND, SECOND), "nothing is acknowledged");
    tracker.acknowledged(&ack(1, 0, 0)).unwrap();
    assert!(!tracker.is_due(start + SECOND / 2, SECOND));
    assert!(tracker.is_due(start + SECOND, SECOND));
}

#[test]
fn an_idle_position_is_due_at_most_once_a_second_and_never_over_records_in_flight() {
    let start = Instant::now();
    let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), start);
    tracker.idle(position(1));
    let short = Duration::from_millis(10);
    assert!(!tracker.is_due(start + SECOND / 2, short));
    assert!(tracker.is_due(start + SECOND, short));
    tracker.sent(1, None, position(2));
    tracker.idle(position(3));
    assert!(!tracker.is_due(start + 9 * SECOND, short), "a record is in flight");
}

#[test]
fn skipped_record_waits_for_earlier_records() {
    let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), Instant::now());
    tracker.note_skipped(position(1));
    assert_eq!(ordinal(&tracker.store().unwrap().offset), 1, "nothing is before it");
    tracker.stored(Instant::now());
    tracker.sent(1, None, position(2));
    tracker.note_skipped(position(3));
    assert!(tracker.store().is_none(), "record 2 is in flight");
    tracker.acknowledged(&ack(1, 0, 0)).unwrap();
    assert_eq!(ordinal(&tracker.store().unwrap().offset), 3);
}

#[test]
fn an_offset_only_write_repeats_the_tail() {
    let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), Instant::now());
    tracker.sent(1, Some(hw(1)), position(1));
    tracker.acknowledged(&ack(1, 0, 17)).unwrap();
    let first = tracker.store().unwrap();
    assert_eq!(first.tail.0[0].offset, 17);
    assert!(tracker.stored(Instant::now()).is_some());
    tracker.idle(position(2));
    assert_eq!(tracker.store().unwrap().tail, first.tail);
}

#[test]
fn a_second_store_waits_for_the_answer_to_the_first() {
    let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), Instant::now());
    tracker.idle(position(1));
    assert!(tracker.store().is_some());
    tracker.idle(position(2));
    assert!(tracker.store().is_none());
    tracker.stored(Instant::now());
    assert!(tracker.store().is_some());
}

#[test]
fn the_tail_keeps_the_trail_and_the_newest_topics_within_its_limit() {
    let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), Instant::now());
    tracker.pin("shop");
    let tables = (0..10_000).chain([0]).map(|table| format!("shop.public.t{table}"));
    for (sequence, topic) in (0..).zip(["shop".to_owned()].into_iter().chain(tables)) {
        tracker.sent(sequence, Some(hw(sequence)), position(sequence));
        let ack = Acknowledgement { sequence, topic: topic.into(), partition: 0, offset: 7 };
        tracker.acknowledged(&ack).unwrap();
    }
    let tail = tracker.store().unwrap().tail;
    assert!((2_500..=MAX_TAIL_BYTES).contains(&tail.encode().len()), "{}", tail.encode().len());
    let topics: Vec<_> = tail.0.iter().map(|entry| entry.topic.as_str()).collect();
    assert_eq!(topics[0], "shop");
    assert!(topics.ends_with(&["shop.public.t9999", "shop.public.t0"]), "{topics:?}");
}

#[test]
fn a_long_tail_of_an_earlier_release_is_not_repeated_whole() {
    let entry =
        |partition| TailEntry { topic: "t".into(), partition, offset: 1, id: String::new() };
    let long = Tail((0..1_000).map(entry).collect());
    let mut tracker = OffsetTracker::new(Cover::Acknowledged, long, Instant::now());
    let tail = tracker.store_explicit(SourceOffset::default()).unwrap().tail;
    assert!(!tail.0.is_empty() && tail.encode().len() <= MAX_TAIL_BYTES);
}

#[test]
fn the_tail_keeps_the_trail_while_only_other_topics_are_written() {
    let mut tracker = OffsetTracker::new(Cover::Acknowledged, Tail::default(), Instant::now());
    tracker.pin("shop");
    let mut write = |sequence: u64, topic: &str, offset: i64| {
        tracker.sent(sequence, Some(hw(sequence)), position(sequence));
        let ack = Acknowledgement { sequence, topic: topic.into(), partition: 0, offset };
        tracker.acknowledged(&ack).unwrap();
        let tail = tracker.store().unwrap().tail;
        tracker.stored(Instant::now());
        tail.0.iter().map(|it| format!("{} {}", it.topic, it.offset)).collect::<Vec<_>>()
    };

    assert_eq!(write(0, "shop", 7), ["shop 7"]);
    assert_eq!(write(1, "shop.state", 2), ["shop 7", "shop.state 2"]);
    assert_eq!(write(2, "shop", 8), ["shop 8"]);
}
