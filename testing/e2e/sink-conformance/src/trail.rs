//! A trail in memory, which also knows the versions of table `bag` that a reader may see.

use std::ops::Range;

use highwater_connector::{
    Column, Generation, HW_HEADER, Hw, LogRecord, TableDescription, TableIdentity, TopicPartition,
};
use serde_json::{Value, json};

const TOPIC: &str = "shop";

pub(crate) fn partition() -> TopicPartition {
    TopicPartition::new(TOPIC, 0)
}

fn first_descriptions() -> Vec<TableDescription> {
    let column = |name: &str, source_type: &str, key: bool| Column {
        name: name.to_owned(),
        id: Some(name.to_owned()),
        source_type: source_type.to_owned(),
        json_type: "string".to_owned(),
        nullable: !key,
        key,
        ..Column::default()
    };
    let table = |name: &str, columns| TableDescription {
        table: format!("public.{name}"),
        version: 1,
        columns,
        identity: TableIdentity { id: Some(name.to_owned()), revision: 1, ..Default::default() },
        ..TableDescription::default()
    };
    let note = column("note", "text", false);
    vec![table("t", vec![column("id", "integer", true), note.clone()]), table("bag", vec![note])]
}

/// The content of one offset.
#[derive(Clone)]
pub(crate) enum TrailSlot {
    Record(LogRecord),
    /// The last record of a transaction, which the worker withholds.
    HiddenEnd(Hw),
    /// A Kafka transaction marker.
    Marker,
}

/// The place of a change in its source transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Then {
    More,
    Commit,
}

/// The size of `bag` at the end of a source transaction.
struct BagVersion {
    next_offset: i64,
    /// The number of rows in `bag`.
    rows: usize,
}

#[derive(Default)]
pub(crate) struct Trail {
    pub(crate) slots: Vec<TrailSlot>,
    pub(crate) topic_id: u32,
    /// The number of line breaks that enlarge each of the following records.
    pub(crate) padding: usize,
    generation: u64,
    position: u64,
    index: u64,
    clock: i64,
    /// The rows of `bag`, which only grows. It has no key, so a repeated change shows.
    bag: Vec<String>,
    versions: Vec<BagVersion>,
    /// The description of `t` after a migration.
    migrated: Option<TableDescription>,
}

impl Trail {
    pub(crate) const fn end(&self) -> i64 {
        self.slots.len() as i64
    }

    pub(crate) fn descriptions(&self) -> Vec<TableDescription> {
        first_descriptions().into_iter().chain(self.migrated.clone()).collect()
    }

    /// Gives the following records of `t` another description. Only a new task knows it.
    pub(crate) fn migrate(&mut self, edit: impl FnOnce(&mut TableDescription)) {
        let mut description = first_descriptions().remove(0);
        edit(&mut description);
        self.migrated = Some(description);
    }

    /// Inserts a row into `bag`.
    pub(crate) fn add(&mut self, note: &str, then: Then) {
        self.bag.push(note.to_owned());
        let hw = self.next_position(then);
        self.push("bag", r#""op":"c""#, &Value::Null, &json!({ "note": note }), &hw);
    }

    /// Changes `t`. `op` is the envelope's operation.
    pub(crate) fn change(&mut self, op: &str, before: &Value, after: &Value, then: Then) {
        let hw = self.next_position(then);
        self.push_for_t(&format!(r#""op":"{op}""#), before, after, hw);
    }

    /// Writes a row or a mark of a snapshot of `t`.
    pub(crate) fn snapshot(&mut self, op: &str, row: &Value) {
        let hw = Hw { lane: None, ..self.position() };
        self.push_for_t(&format!(r#""op":"{op}""#), &Value::Null, row, hw);
    }

    /// Writes an empty snapshot under the first description of `t`, as a source does after a rename.
    pub(crate) fn empty_former_name(&mut self) {
        let migrated = self.migrated.take();
        self.snapshot("snapshot_begin", &Value::Null);
        self.snapshot("snapshot_end", &Value::Null);
        self.migrated = migrated;
    }

    /// Writes a gap record of `t`.
    pub(crate) fn gap(&mut self, code: &str) {
        let hw = self.next_position(Then::Commit);
        self.push_for_t(&format!(r#""op":"gap","code":"{code}""#), &Value::Null, &Value::Null, hw);
    }

    /// Ends the source transaction with a record that the worker withholds from the task.
    pub(crate) fn hidden_end(&mut self) {
        let hw = self.next_position(Then::Commit);
        self.slots.push(TrailSlot::HiddenEnd(hw));
    }

    /// Writes records again, as a source does after a crash.
    pub(crate) fn repeat(&mut self, offsets: Range<usize>) {
        for offset in offsets {
            if let TrailSlot::Record(record) = self.slots[offset].clone() {
                self.slots.push(TrailSlot::Record(LogRecord { offset: self.end(), ..record }));
            }
        }
    }

    /// Starts the source's positions again, as after an offset reset.
    pub(crate) const fn start_generation(&mut self) {
        self.generation += 1;
        self.position = 0;
    }

    pub(crate) fn recreate_topic(&mut self) {
        self.topic_id += 1;
        self.slots.clear();
        self.versions = vec![BagVersion { next_offset: 0, rows: self.bag.len() }];
    }

    /// Returns true if the sorted `notes` are the first rows of `bag`, and include
    /// all transactions before the offset `confirmed`.
    pub(crate) fn allows(&self, notes: &[String], confirmed: i64) -> bool {
        let mut expected: Vec<_> = self.bag.iter().take(notes.len()).cloned().collect();
        expected.sort();
        let is_lost = |it: &BagVersion| it.next_offset <= confirmed && it.rows > notes.len();
        notes == expected && !self.versions.iter().any(is_lost)
    }

    /// Returns true if `bag` has this many rows between two source transactions.
    pub(crate) fn is_boundary(&self, rows: usize) -> bool {
        rows == 0 || self.versions.iter().any(|it| it.rows == rows)
    }

    fn position(&self) -> Hw {
        Hw {
            generation: Generation::from_bits(self.generation + 1),
            lane: Some("pg".to_owned()),
            position: format!("{:08}", self.position),
            index: self.index,
            part: 0,
            commit_time_us: None,
            table_version: Some(1),
            xid: None,
            count: None,
            repeats_from_us: None,
        }
    }

    fn next_position(&mut self, then: Then) -> Hw {
        let mut hw = self.position();
        self.index += 1;
        if then == Then::Commit {
            hw.count = Some(std::mem::take(&mut self.index));
            self.position += 1;
            self.versions.push(BagVersion { next_offset: self.end() + 1, rows: self.bag.len() });
        }
        hw
    }

    fn push_for_t(&mut self, members: &str, before: &Value, after: &Value, mut hw: Hw) {
        let mut table = "t".to_owned();
        if let Some(migrated) = &self.migrated {
            table = migrated.table.trim_start_matches("public.").to_owned();
            hw.table_version = Some(migrated.version);
        }
        self.push(&table, members, before, after, &hw);
    }

    /// Appends a record. `members` is the end of its envelope, from `op`.
    fn push(&mut self, table: &str, members: &str, before: &Value, after: &Value, hw: &Hw) {
        let source = json!({
            "connector": "postgresql", "name": TOPIC, "db": "shop", "schema": "public", "table": table,
        });
        let padding = "\n".repeat(self.padding);
        let value = format!(
            r#"{{"before":{before},"after":{after},"source":{source},{members}}}{padding}"#
        );

        self.clock += 1;
        self.slots.push(TrailSlot::Record(LogRecord {
            from: partition(),
            offset: self.end(),
            timestamp: self.clock,
            key: None,
            value: Some(value.into()),
            headers: vec![(HW_HEADER.to_owned(), hw.encode().into())],
        }));
    }
}
