//! The format of the state topic, in which a source stores its table state and snapshot jobs (rule
//! P9).
//!
//! Each record sets or removes one entry. Its key is its sequence number, not the entry's id.
//! Compaction therefore cannot replace a record that the stored offset needs with a newer one. A
//! superseded record gets a tombstone once the stored offset includes its successor.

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
    /// A random id of this state history, chosen when the source starts without stored state. State
    /// records with a different epoch are ignored.
    pub epoch: u64,
    /// The sequence number of the last state record that a restart must load.
    pub sequence: u64,
    /// The number of entries after applying the records up to this mark. A mismatch reveals a lost
    /// record.
    pub entries: usize,
}

impl Mark {
    /// Parses a mark from its `Display` form, `epoch:sequence:entries`.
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
struct JournalKey {
    sequence: u64,
}

#[derive(Serialize, Deserialize)]
struct JournalValue<E> {
    epoch: String,
    generation: Generation,
    entry: E,
}

/// The newest value of each key in the state topic. A value that cannot be parsed is kept as
/// `None`.
pub struct StoredRecords<E>(BTreeMap<u64, Option<Box<JournalValue<E>>>>);

impl<E> Default for StoredRecords<E> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<E: Entry> StoredRecords<E> {
    /// Adds the topic's next record.
    pub fn add(&mut self, record: &OwnRecord) {
        let key = record.key.as_deref().and_then(|key| serde_json::from_slice(key).ok());
        let Some(JournalKey { sequence }) = key else { return };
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
    /// The state records that are waiting to be deleted, as `(after, record)` sequence numbers.
    /// `record` can be deleted once the stored offset includes `after`.
    obsolete: VecDeque<(u64, u64)>,
}

impl<I: Eq + Hash> Journal<I> {
    /// Opens the journal at the point `mark` of the state topic. Also returns the entries written
    /// up to that point, oldest first.
    ///
    /// Without a mark, the state starts empty, and all existing records are ignored.
    pub fn open<E: Entry<Id = I>>(records: StoredRecords<E>, mark: Option<Mark>) -> (Self, Vec<E>) {
        let (epoch, sequence) = match mark {
            Some(mark) => (mark.epoch, mark.sequence),
            None => (uuid::Uuid::new_v4().as_u64_pair().0, 0),
        };
        let mut journal =
            Self { epoch, sequence, current: HashMap::new(), obsolete: VecDeque::new() };

        // No stored offset covers a record after the mark or of another epoch, so it is obsolete.
        let mut entries = Vec::with_capacity(records.0.len());
        let epoch = journal.epoch_text();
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

    /// Returns a mark that points just after the last state record appended so far.
    pub fn mark(&self) -> Mark {
        Mark { epoch: self.epoch, sequence: self.sequence, entries: self.current.len() }
    }

    /// Assigns `entry` the next sequence number, and returns the key and value of its state topic
    /// record.
    pub fn append(&mut self, entry: impl Entry<Id = I>, generation: Generation) -> (Bytes, Bytes) {
        self.sequence += 1;
        self.supersede(&entry, self.sequence, self.sequence);
        let value = JournalValue { epoch: self.epoch_text(), generation, entry };
        // Strings, numbers and maps with string keys always serialise.
        (key(self.sequence), serde_json::to_vec(&value).unwrap_or_default().into())
    }

    /// Returns the keys of the superseded state records that can now be deleted. `stored` is the
    /// sequence number saved in the stored offset.
    ///
    /// Write their tombstones before any new record, because a new record may reuse one of the
    /// keys.
    pub fn take_obsolete(&mut self, stored: u64) -> impl Iterator<Item = Bytes> {
        let next = move || self.obsolete.pop_front_if(|(after, _)| *after <= stored);
        std::iter::from_fn(next).map(|(_, number)| key(number))
    }

    /// Makes record `number` the entry's current one. The record that it replaces can be deleted once the stored
    /// offset includes the sequence number `after`.
    fn supersede(&mut self, entry: &impl Entry<Id = I>, number: u64, after: u64) {
        let (id, exists) = entry.id();
        let old = if exists { self.current.insert(id, number) } else { self.current.remove(&id) };
        if let Some(old) = old {
            self.obsolete.push_back((after, old));
        }

        // A removal is deleted after the record that it removes.
        if !exists {
            self.obsolete.push_back((after, number));
        }
    }

    fn epoch_text(&self) -> String {
        format!("{:016x}", self.epoch)
    }
}

fn key(sequence: u64) -> Bytes {
    serde_json::to_vec(&JournalKey { sequence }).unwrap_or_default().into()
}
