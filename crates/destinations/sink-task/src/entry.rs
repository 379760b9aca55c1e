//! A record on its way from the task to the destination.

use std::ops::{Deref, DerefMut};

use highwater_connector::{Hw, LogRecord, TopicPartition};

use crate::selection::{DirectSelection, Omission};

/// A queued record and its place in the source transaction. It dereferences to its decoded item.
#[derive(Clone, Debug)]
pub struct Entry<T> {
    /// The record as it is stored in the log.
    pub record: LogRecord,
    /// The record's source position. `None` if it has none, or is a repeat.
    pub hw: Option<Hw>,
    /// The reader's result. It has the default value if the entry only moves the checkpoint.
    pub item: T,
    /// Whether the target may commit after this entry without splitting a source transaction.
    pub is_boundary: bool,
    /// Whether the worker skipped a bad record just before this one.
    pub follows_skip: bool,
    /// The changes that the record makes to the stored list of tables and columns that the sink leaves out.
    pub(crate) omissions: Box<[Omission]>,
    /// The part of a direct copy that the sink receives, if the record announces one.
    pub(crate) direct: DirectSelection,
}

impl<T: Default> Entry<T> {
    /// Returns an entry that moves a partition's checkpoint to `next_offset`.
    pub fn boundary(from: TopicPartition, next_offset: i64) -> Self {
        let record = LogRecord {
            from,
            offset: next_offset - 1,
            timestamp: 0,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        Self {
            record,
            hw: None,
            item: T::default(),
            is_boundary: true,
            follows_skip: false,
            omissions: Box::default(),
            direct: DirectSelection::default(),
        }
    }
}

impl<T> Entry<T> {
    /// Returns the size of the record's value, or of a tombstone's key.
    pub fn bytes(&self) -> usize {
        self.record.value.as_deref().or(self.record.key.as_deref()).map_or(0, <[u8]>::len)
    }
}

impl<T> Deref for Entry<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.item
    }
}

impl<T> DerefMut for Entry<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.item
    }
}
