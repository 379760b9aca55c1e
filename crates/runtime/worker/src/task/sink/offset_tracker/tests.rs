use proptest::prelude::*;

use super::*;

fn at(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

fn opened(offset: i64) -> SinkOffsetTracker {
    let mut tracker = SinkOffsetTracker::default();
    tracker.open(&[(at(0), offset)].into());
    tracker
}

fn offsets(offset: i64) -> SinkOffsets {
    [(at(0), offset)].into()
}

#[test]
fn only_durable_records_advance_the_offset() {
    let mut tracker = opened(10);
    (10..20).for_each(|offset| tracker.accept(&at(0), offset));
    assert_eq!(tracker.accepted(), offsets(20));
    assert_eq!(tracker.due(), offsets(10), "where it began is stored once");
    tracker.committed(&offsets(10));
    assert!(tracker.due().is_empty());
    assert!(tracker.settle(offsets(15)).is_empty());
    assert_eq!(tracker.due(), offsets(15));
    tracker.settle(offsets(12));
    assert_eq!(tracker.due(), offsets(15), "what was durable stays so");
}

#[test]
fn offsets_without_records_are_passed_once_earlier_ones_are_durable() {
    let mut tracker = opened(0);
    tracker.accept(&at(0), 4);
    tracker.pass(&at(0), 9);
    tracker.settle(offsets(4));
    assert_eq!(tracker.due(), offsets(4));
    tracker.settle(offsets(5));
    assert_eq!(tracker.due(), offsets(9));
    tracker.committed(&offsets(9));
    assert!(tracker.is_settled());
}

#[test]
fn a_bad_record_is_not_passed_before_its_letter_is_acknowledged() {
    let mut tracker = opened(0);
    tracker.accept(&at(0), 0);
    tracker.dead_letter_sent(&at(0), 1);
    tracker.pass(&at(0), 5);
    tracker.settle(offsets(5));
    assert_eq!(tracker.due(), offsets(1));
    tracker.dead_letter_acknowledged(&at(0), 1);
    assert_eq!(tracker.due(), offsets(5));
}

#[test]
fn durable_offset_beyond_the_accepted_one_is_rejected() {
    let mut tracker = opened(0);
    tracker.accept(&at(0), 0);
    let claims = SinkOffsets::from([(at(0), 7), (at(1), 1)]);
    assert_eq!(tracker.settle(claims.clone()), claims);
    assert_eq!(tracker.due(), offsets(0));
}

#[test]
fn rewind_lowers_the_offset_and_closed_partitions_are_ignored() {
    let mut tracker = opened(0);
    (0..10).for_each(|offset| tracker.accept(&at(0), offset));
    tracker.settle(offsets(10));
    tracker.committed(&offsets(10));
    tracker.rewind(&at(0), 3);
    assert_eq!(tracker.due(), offsets(3), "the sink has lost the rest");
    tracker.close(&[at(0)]);
    assert!(tracker.due().is_empty() && tracker.accepted().is_empty());
}

#[test]
fn a_rewind_makes_nothing_durable() {
    let mut tracker = opened(0);
    (0..10).for_each(|offset| tracker.accept(&at(0), offset));
    tracker.settle(offsets(4));
    tracker.rewind(&at(0), 7);
    assert_eq!(tracker.due(), offsets(4));
    tracker.settle(offsets(7));
    assert_eq!(tracker.due(), offsets(7));
    tracker.rewind(&at(0), 20);
    assert_eq!(tracker.due(), offsets(20), "the sink has what lies between");
}

/// The state of a record in the model.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RecordState {
    Accepted,
    Durable,
    Nothing,
    Dying,
    Buried,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Accept,
    Filter,
    Bury,
    /// The oldest dead letter in flight is acknowledged.
    Acknowledge,
    /// The sink makes this number of its oldest records durable, and reports them as durable.
    Harden(usize),
    Commit,
    Rewind(i64),
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => Just(Step::Accept),
        2 => Just(Step::Filter),
        2 => Just(Step::Bury),
        2 => Just(Step::Acknowledge),
        3 => (0_usize..6).prop_map(Step::Harden),
        3 => Just(Step::Commit),
        1 => (0_i64..6).prop_map(Step::Rewind),
        1 => Just(Step::Crash),
    ]
}

/// A model of one partition: the state of each record since it was last read.
struct Model {
    fates: Vec<RecordState>,
    next: i64,
    committed: i64,
    tracker: SinkOffsetTracker,
}

impl Model {
    fn read(&mut self, fate: RecordState) {
        let index = usize::try_from(self.next).unwrap();
        self.fates.truncate(index);
        self.fates.push(fate);
        match fate {
            RecordState::Accepted => self.tracker.accept(&at(0), self.next),
            RecordState::Dying => self.tracker.dead_letter_sent(&at(0), self.next),
            _ => {}
        }
        self.next += 1;
        self.tracker.pass(&at(0), self.next);
    }

    fn back_to(&mut self, offset: i64) {
        self.next = offset;
        self.fates.truncate(usize::try_from(offset).unwrap());
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Accept => self.read(RecordState::Accepted),
            Step::Filter => self.read(RecordState::Nothing),
            Step::Bury => self.read(RecordState::Dying),
            Step::Acknowledge => {
                if let Some(index) = self.fates.iter().position(|fate| *fate == RecordState::Dying)
                {
                    self.fates[index] = RecordState::Buried;
                    self.tracker.dead_letter_acknowledged(&at(0), i64::try_from(index).unwrap());
                }
            }
            Step::Harden(count) => self.harden(count),
            Step::Commit => {
                let due = self.tracker.due();
                self.committed = due.get(&at(0)).copied().unwrap_or(self.committed);
                self.tracker.committed(&due);
            }
            Step::Rewind(back) => {
                self.back_to((self.next - back).max(0));
                self.tracker.rewind(&at(0), self.next);
                // The task also commits a rewind before it delivers more records.
                self.apply(Step::Commit);
            }
            Step::Crash => {
                self.back_to(self.committed);
                self.tracker = opened(self.committed);
            }
        }
    }

    fn harden(&mut self, count: usize) {
        let accepted =
            (0..).zip(&mut self.fates).filter(|(_, fate)| **fate == RecordState::Accepted);
        let mut durable = None;
        for (offset, fate) in accepted.take(count) {
            *fate = RecordState::Durable;
            durable = Some(offset + 1);
        }
        if let Some(durable) = durable {
            assert!(self.tracker.settle(offsets(durable)).is_empty());
        }
    }

    /// Asserts that no record below the committed offset is still pending.
    fn check(&self) {
        let stored = usize::try_from(self.committed).unwrap();
        let below = self.fates.iter().take(stored);
        let open = |fate: &&RecordState| matches!(fate, RecordState::Accepted | RecordState::Dying);
        assert_eq!(below.filter(open).count(), 0, "{} in {:?}", self.committed, self.fates);
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(256))]

    #[test]
    fn committed_offset_never_passes_a_pending_record(steps in proptest::collection::vec(step(), 1..120)) {
        let mut model = Model { fates: Vec::new(), next: 0, committed: 0, tracker: opened(0) };
        for step in steps {
            model.apply(step);
            if matches!(step, Step::Commit | Step::Crash) {
                model.check();
            }
        }
        // Once everything is durable and acknowledged, everything is committed.
        model.harden(usize::MAX);
        let accepted = model.tracker.accepted();
        prop_assert!(model.tracker.settle(accepted).is_empty());
        while model.fates.contains(&RecordState::Dying) {
            model.apply(Step::Acknowledge);
        }
        model.apply(Step::Commit);
        prop_assert_eq!(model.committed, model.next);
        prop_assert!(model.tracker.is_settled());
    }
}
