//! Random histories of a table, a trail that can lack changes, and a copy that crashes.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

const KEYS: u8 = 4;

type Rows = BTreeMap<u8, u32>;

/// The way in which a change of the table reaches the trail.
#[derive(Clone, Copy, Debug)]
enum Delivery {
    Whole,
    /// An update lacks values.
    Partial,
    Gap(Gap),
    /// Only the change of a parent row is logged.
    Cascade,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Change {
        key: u8,
        is_delete: bool,
        delivery: Delivery,
    },
    BeginRead,
    /// Reads a row, or ends the snapshot.
    Read {
        keeps_rows: bool,
    },
    CancelRead,
    Commit,
    Crash,
    /// After a crash, an operator moves the sink past the uncommitted records.
    SkipAhead,
}

#[derive(Clone, Debug)]
enum Record {
    Put(u8, u32),
    Patch(u8, u32),
    Delete(u8),
    Begin,
    End { keeps_rows: bool },
    Other(CopyEvent),
}

#[derive(Clone, Default)]
struct TableCopy {
    rows: Rows,
    unconfirmed: BTreeSet<u8>,
    state: CopyState,
}

impl TableCopy {
    fn apply(&mut self, record: &Record) {
        match *record {
            Record::Patch(key, _) if !self.rows.contains_key(&key) => {
                self.state.apply(CopyEvent::RowNotFound);
            }
            Record::Put(key, value) | Record::Patch(key, value) => {
                self.rows.insert(key, value);
                self.unconfirmed.remove(&key);
            }
            Record::Delete(key) => drop(self.rows.remove(&key)),
            Record::Begin => {
                self.unconfirmed = self.rows.keys().copied().collect();
                self.state.apply(CopyEvent::SnapshotBegan);
            }
            Record::End { keeps_rows } => {
                if self.state.is_reading() && !keeps_rows {
                    self.rows.retain(|key, _| !self.unconfirmed.contains(key));
                }
                let kept = serde_json::from_str(r#"{"rows":1,"cause":"extra_rows"}"#).unwrap();
                self.state.apply(CopyEvent::SnapshotEnded(keeps_rows.then_some(kept)));
            }
            Record::Other(ref event) => self.state.apply(event.clone()),
        }
    }
}

#[derive(Default)]
struct History {
    table: Rows,
    clock: u32,
    /// The keys that the source's snapshot has yet to read.
    unread: Option<Vec<u8>>,
    copy: TableCopy,
    committed: TableCopy,
    uncommitted: Vec<Record>,
}

impl History {
    fn play(&mut self, step: Step) {
        match step {
            Step::Change { key, is_delete, delivery } => self.change(key, is_delete, delivery),
            Step::BeginRead => {
                self.unread = Some(self.table.keys().copied().collect());
                self.deliver(Record::Begin);
            }
            Step::Read { keeps_rows } => self.read(keeps_rows),
            Step::CancelRead => self.unread = None,
            Step::Commit => self.commit(),
            Step::Crash => {
                self.copy = self.committed.clone();
                self.uncommitted.iter().for_each(|record| self.copy.apply(record));
            }
            Step::SkipAhead => {
                self.copy = self.committed.clone();
                self.copy.state.apply(CopyEvent::Damaged(Defect::SkippedChange));
                self.commit();
            }
        }
    }

    fn commit(&mut self) {
        let stored = serde_json::to_string(&self.copy.state).unwrap();
        self.committed =
            TableCopy { state: serde_json::from_str(&stored).unwrap(), ..self.copy.clone() };
        self.uncommitted.clear();
    }

    fn change(&mut self, key: u8, is_delete: bool, delivery: Delivery) {
        self.clock += 1;
        let is_update = self.table.contains_key(&key);
        if matches!(delivery, Delivery::Gap(Gap::MissingDefault)) {
            self.table.values_mut().for_each(|value| *value = self.clock);
        } else if is_delete {
            self.table.remove(&key);
        } else {
            self.table.insert(key, self.clock);
        }

        self.deliver(match delivery {
            Delivery::Gap(gap) => Record::Other(CopyEvent::Gap(gap)),
            Delivery::Cascade => Record::Other(CopyEvent::Damaged(Defect::UnloggedCascade)),
            _ if is_delete => Record::Delete(key),
            Delivery::Partial if is_update => Record::Patch(key, self.clock),
            _ => Record::Put(key, self.clock),
        });
    }

    fn read(&mut self, keeps_rows: bool) {
        let Some(unread) = &mut self.unread else { return };
        let Some(key) = unread.pop() else {
            self.unread = None;
            return self.deliver(Record::End { keeps_rows });
        };
        if let Some(value) = self.table.get(&key) {
            self.deliver(Record::Put(key, *value));
        }
    }

    fn deliver(&mut self, record: Record) {
        let mut right_rows = self.copy.rows.clone();
        right_rows.retain(|key, value| self.table.get(key) == Some(value));

        self.copy.apply(&record);
        assert!(right_rows.keys().all(|key| self.copy.rows.contains_key(key)), "a row was removed");
        self.uncommitted.push(record);
    }
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let delivery = prop_oneof![
        6 => Just(Delivery::Whole),
        3 => Just(Delivery::Partial),
        1 => Just(Delivery::Gap(Gap::SkippedChange)),
        1 => Just(Delivery::Gap(Gap::NeedsSnapshot)),
        1 => Just(Delivery::Gap(Gap::MissingDefault)),
        1 => Just(Delivery::Cascade),
    ];
    let change = (0..KEYS, prop::bool::weighted(0.25), delivery)
        .prop_map(|(key, is_delete, delivery)| Step::Change { key, is_delete, delivery });
    let step = prop_oneof![
        8 => change,
        3 => Just(Step::BeginRead),
        12 => prop::bool::weighted(0.2).prop_map(|keeps_rows| Step::Read { keeps_rows }),
        1 => Just(Step::CancelRead),
        3 => Just(Step::Commit),
        2 => Just(Step::Crash),
        1 => Just(Step::SkipAhead),
    ];
    prop::collection::vec(step, 0..60)
}

proptest! {
    #![proptest_config(highwater_testkit::config(1_000))]

    #[test]
    fn a_copy_that_lacks_a_change_is_never_complete(steps in steps()) {
        let mut history = History::default();
        for step in steps {
            history.play(step);
            // The status is silent about a running snapshot, so that alone must not count as a report.
            let state = &history.copy.state;
            if state.defect().is_none() && state.kept_rows().is_none() {
                prop_assert_eq!(&history.copy.rows, &history.table);
            }
        }

        history.play(Step::BeginRead);
        (0..=KEYS).for_each(|_| history.play(Step::Read { keeps_rows: false }));
        prop_assert!(history.copy.state.is_complete());
        prop_assert_eq!(&history.copy.rows, &history.table);
    }
}

#[test]
fn another_position_damages_only_a_copy_that_is_being_read() {
    let mut state = CopyState::default();
    assert!(!state.changes_with(&CopyEvent::PositionChanged));

    state.apply(CopyEvent::SnapshotBegan);
    state.apply(CopyEvent::PositionChanged);
    assert!(!state.is_reading());
    state.apply(CopyEvent::SnapshotEnded(None));
    assert_eq!(state.defect(), Some(Defect::SkippedChange));
}

#[test]
fn a_running_snapshot_supplies_a_row_that_was_not_found() {
    let mut state = CopyState::default();
    for event in [CopyEvent::SnapshotBegan, CopyEvent::RowNotFound, CopyEvent::SnapshotEnded(None)]
    {
        state.apply(event);
    }
    assert!(state.is_complete());
}

#[test]
fn a_snapshot_that_skips_a_row_leaves_the_next_one_to_an_operator() {
    let mut state = CopyState::default();
    for event in [
        CopyEvent::Damaged(Defect::Replaced),
        CopyEvent::SnapshotBegan,
        CopyEvent::Gap(Gap::SkippedChange),
        CopyEvent::SnapshotEnded(None),
    ] {
        state.apply(event);
    }
    assert_eq!(state.defect(), Some(Defect::SkippedChange));
}

#[test]
fn a_partial_row_does_not_hide_a_skipped_change() {
    let mut state = CopyState::default();
    state.apply(CopyEvent::Gap(Gap::SkippedChange));
    state.apply(CopyEvent::Damaged(Defect::PartialRow));
    assert_eq!(state.defect(), Some(Defect::SkippedChange));
}
