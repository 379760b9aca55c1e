//! A record on its way from the task to the destination.

use std::ops::{Deref, DerefMut};

use highwater_cdc::rules::shape::ShapeError;
use highwater_connector::{Hw, LogRecord, TopicPartition};

use crate::selection::{DirectSelection, Omission};

/// The standing of an entry among the tables that wait.
#[derive(Clone, Debug)]
pub(crate) enum Screening {
    /// The store receives it, unless its table is held.
    Due,
    /// It only moves the checkpoint: it is not selected, was delivered before a replay, or is withheld.
    Passed,
    /// Its table must stop here, because of this rule or for a review.
    Waits(Box<ShapeError>),
    /// It is a gap without a table, which the tables that are behind have not received.
    ReplayedGap,
}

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
    pub(crate) screening: Screening,
    /// Whether the writer has decided about it while a table was held.
    pub(crate) is_screened: bool,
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
            screening: Screening::Passed,
            is_screened: false,
        }
    }

    /// Leaves the record to a later replay. The entry still moves the checkpoint.
    pub(crate) fn withhold(&mut self) {
        self.item = T::default();
        self.omissions = Box::default();
        self.direct = DirectSelection::left_out();
        self.screening = Screening::Passed;
    }

    /// Returns a copy of the entry that has its item.
    pub(crate) fn take(&mut self) -> Self {
        let record = self.record.clone();
        let boundary = Self::boundary(record.from.clone(), 0);
        Self { record, hw: self.hw.clone(), item: std::mem::take(&mut self.item), ..boundary }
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
