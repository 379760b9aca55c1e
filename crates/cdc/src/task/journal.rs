//! The records of the state topic (rule P9).
//!
//! Each record sets or removes one entry, and its key is its sequence number. Compaction therefore
//! never lets a record that no offset covers replace one that an offset needs. A superseded record
//! gets a tombstone once a stored offset covers its successor.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::Hash;

use bytes::Bytes;
use highwater_connector::{Generation, OwnRecord};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The new value of one entry of a source's state, or its removal.
pub trait Entry: Serialize + DeserializeOwned {
    /// The identity of an entry.
    type Id: Eq + Hash;

    /// Returns the entry's identity and a flag that is true if the entry is set, or false if it is
    /// removed.
    fn id(&self) -> (Self::Id, bool);
}

/// A point in the state topic. A source offset stores it to identify the state records that a
/// restart must load.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Mark {
    /// A random number chosen when the source starts without stored state. Records written under
    /// another epoch are ignored.
    pub epoch: u64,
    /// The sequence number of the last covered record.
    pub sequence: u64,
    /// The number of entries after applying the records up to this mark. A mismatch reveals a lost
    /// record.
    pub entries: usize,
}

impl Mark {
    /// Parses the displayed form, which an offset can store as one field.
    pub fn parse(text: &str) -> Option<Self> {
        let (epoch, rest) = text.split_once(':')?;
        let (sequence, entries) = rest.split_once(':')?;
        let epoch = u64::from_str_radix(epoch, 16).ok()?;
        Some(Self { epoch, sequence: sequence.parse().ok()?, entries: entries.parse().ok()? })
    }
}

impl std::fmt::Display for Mark {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}:{}:{}", self.epoch, self.sequence, self.entries)
    }
}

#[derive(Serialize, Deserialize)]
struct RecordKey {
    sequence: u64,
}

#[derive(Serialize, Deserialize)]
struct RecordValue<E> {
    epoch: String,
    generation: Generation,
    entry: E,
}

/// The newest value of each key in the state topic. A value that cannot be parsed is kept as
/// `None`.
pub struct StoredRecords<E>(BTreeMap<u64, Option<RecordValue<E>>>);

impl<E> Default for StoredRecords<E> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<E: Entry> StoredRecords<E> {
    /// Adds the topic's next record.
    pub fn add(&mut self, record: &OwnRecord) {
        let key = record.key.as_deref().and_then(|key| serde_json::from_slice(key).ok());
        let Some(RecordKey { sequence }) = key else { return };
        match &record.value {
            Some(value) => drop(self.0.insert(sequence, serde_json::from_slice(value).ok())),
            None => drop(self.0.remove(&sequence)),
        }
    }
}

/// Assigns sequence numbers to the records of the state topic, and tracks which of them are
/// superseded.
#[derive(Debug)]
pub struct Journal<I> {
    epoch: u64,
    sequence: u64,
    /// The sequence number of the record that holds each entry's current value.
    current: HashMap<I, u64>,
    /// The records to delete, as pairs: the sequence number that a stored offset must cover first,
    /// and the sequence number of the record to delete.
    obsolete: VecDeque<(u64, u64)>,
}

impl<I: Eq + Hash> Journal<I> {
    /// Returns a journal that continues at `mark`, and the entries that `mark` covers, oldest
    /// first. Without a mark, the state starts empty under a new epoch.
    pub fn open<E: Entry<Id = I>>(records: StoredRecords<E>, mark: Option<Mark>) -> (Self, Vec<E>) {
        let (epoch, sequence) = mark.map_or_else(
            || (uuid::Uuid::new_v4().as_u64_pair().0, 0),
            |it| (it.epoch, it.sequence),
        );
        let mut journal =
            Self { epoch, sequence, current: HashMap::new(), obsolete: VecDeque::new() };
        let (mut entries, epoch) = (Vec::new(), journal.epoch_text());
        for (number, value) in records.0 {
            match value.filter(|value| value.epoch == epoch && number <= sequence) {
                Some(value) => {
                    journal.supersede(&value.entry, number, 0);
                    entries.push(value.entry);
                }
                None => journal.obsolete.push_back((0, number)),
            }
        }
        (journal, entries)
    }

    /// Returns the mark that covers all records so far.
    pub fn mark(&self) -> Mark {
        Mark { epoch: self.epoch, sequence: self.sequence, entries: self.current.len() }
    }

    /// Assigns `entry` the next sequence number, and returns the key and value of its state topic
    /// record.
    pub fn append(&mut self, entry: impl Entry<Id = I>, generation: Generation) -> (Bytes, Bytes) {
        self.sequence += 1;
        self.supersede(&entry, self.sequence, self.sequence);
        let value = RecordValue { epoch: self.epoch_text(), generation, entry };
        // Strings, numbers and maps with string keys always serialise.
        (key(self.sequence), serde_json::to_vec(&value).unwrap_or_default().into())
    }

    /// Returns the keys of the superseded state records that can now be deleted. `stored` is the
    /// last sequence number that the stored offset covers.
    ///
    /// Write their tombstones before any new record, because a new record may reuse one of the
    /// keys.
    pub fn take_obsolete(&mut self, stored: u64) -> impl Iterator<Item = Bytes> {
        let next = move || self.obsolete.pop_front_if(|(after, _)| *after <= stored);
        std::iter::from_fn(next).map(|(_, number)| key(number))
    }

    fn supersede(&mut self, entry: &impl Entry<Id = I>, number: u64, after: u64) {
        let (id, exists) = entry.id();
        let old = if exists { self.current.insert(id, number) } else { self.current.remove(&id) };
        // A removal is deleted after the record that it removes.
        let numbers = old.into_iter().chain((!exists).then_some(number));
        self.obsolete.extend(numbers.map(|number| (after, number)));
    }

    fn epoch_text(&self) -> String {
        format!("{:016x}", self.epoch)
    }
}

fn key(sequence: u64) -> Bytes {
    serde_json::to_vec(&RecordKey { sequence }).unwrap_or_default().into()
}
