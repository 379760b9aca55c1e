//! The clients' combined observations: acknowledged records, records read, and transaction
//! outcomes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::crash::topics::PartitionId;

pub type Shared = Arc<Mutex<Ledger>>;

/// A record's unique id and its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    pub id: Arc<str>,
    pub key: u64,
}

/// A transaction's identity: the producer number and the transaction number.
pub type Name = (u64, u64);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    Open,
    Committed,
    Aborted,
    /// A commit was requested, but its result was never received.
    Unknown,
}

#[derive(Clone, Debug)]
pub struct Sent {
    pub place: PartitionId,
    pub record: Record,
    /// The record's offset, once acknowledged.
    pub offset: Option<i64>,
}

#[derive(Clone, Debug)]
pub struct Transaction {
    pub sent: Vec<Sent>,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum View {
    Committed,
    Uncommitted,
}

/// Records by offset.
pub type Records = BTreeMap<i64, Record>;

#[derive(Default)]
pub struct Ledger {
    /// Every record that was acknowledged to a producer or read by a consumer. The record at an
    /// offset must never change.
    pub known: BTreeMap<PartitionId, Records>,
    /// The offsets acknowledged to idempotent producers.
    pub acknowledged: Vec<(PartitionId, i64)>,
    pub transactions: BTreeMap<Name, Transaction>,
    /// The offsets that consumers received while the test was running, by isolation level and
    /// partition.
    pub seen: BTreeMap<View, BTreeMap<PartitionId, BTreeSet<i64>>>,
    /// The offset up to which `DeleteRecords` succeeded.
    pub deleted: BTreeMap<PartitionId, i64>,
    /// The consumer group's acknowledged offset commits.
    pub group: BTreeMap<PartitionId, i64>,
    /// Fatal client errors, as the clients reported them.
    pub failures: Vec<String>,
    /// Violations of the guarantees.
    pub faults: Vec<String>,
}

impl Ledger {
    pub fn fault(&mut self, what: String) {
        self.faults.push(what);
    }

    /// Remembers which record was observed at an offset. Reports a violation if a different record
    /// was observed there earlier.
    fn know(&mut self, place: PartitionId, offset: i64, record: &Record) {
        let known = self.known.entry(place).or_default();
        let before = known.entry(offset).or_insert_with(|| record.clone());
        if before != record {
            let fault = format!("{place:?} {offset}: {before:?} became {record:?}");
            self.faults.push(fault);
        }
    }

    pub fn acknowledge(&mut self, place: PartitionId, offset: i64, record: &Record) {
        self.know(place, offset, record);
        self.acknowledged.push((place, offset));
    }

    pub fn begin(&mut self, name: Name) {
        self.transactions.insert(name, Transaction { sent: Vec::new(), outcome: Outcome::Open });
    }

    /// Adds a record to a transaction, and returns its index in the transaction.
    pub fn send(&mut self, name: Name, place: PartitionId, record: Record) -> usize {
        let sent = &mut self.transactions.get_mut(&name).unwrap().sent;
        sent.push(Sent { place, record, offset: None });
        sent.len() - 1
    }

    pub fn acknowledge_in(&mut self, name: Name, number: usize, offset: i64) {
        let sent = &mut self.transactions.get_mut(&name).unwrap().sent[number];
        sent.offset = Some(offset);
        let (place, record) = (sent.place, sent.record.clone());
        self.know(place, offset, &record);
    }

    pub fn end(&mut self, name: Name, outcome: Outcome) {
        self.transactions.get_mut(&name).unwrap().outcome = outcome;
    }

    pub fn see(&mut self, view: View, place: PartitionId, offset: i64, record: &Record) {
        self.know(place, offset, record);
        self.seen.entry(view).or_default().entry(place).or_default().insert(offset);
    }

    pub fn has_seen(&self, view: View, place: PartitionId, offset: i64) -> bool {
        let places = self.seen.get(&view);
        places.and_then(|places| places.get(&place)).is_some_and(|seen| seen.contains(&offset))
    }

    pub fn ended(&self, outcome: Outcome) -> usize {
        self.transactions.values().filter(|one| one.outcome == outcome).count()
    }
}
