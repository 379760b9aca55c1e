//! The part of a sink that decodes records before they are queued.

use highwater_connector::{Hw, LogRecord, SinkRecord};

use crate::Result;

/// Decodes records in the task, while the destination writes earlier ones.
pub trait Reader: Send + 'static {
    /// A decoded record. The default value must have no effect on the target.
    type Item: Default + Send + Sync + 'static;

    /// Returns true if the record needs none of the worker's converters, which is the default.
    fn reads_raw(_record: &LogRecord) -> bool {
        true
    }

    /// Announces that the next record has a new generation, in which table versions can start again.
    fn start_generation(&mut self) {}

    /// Decodes a record. Repeats and applied records are decoded too, because a tombstone takes its
    /// table from the previous record. Their items are discarded.
    ///
    /// # Errors
    /// If the task must stop, or be offered the record again. A bad record belongs in the item
    /// instead, so that the destination rejects it in order.
    fn read(
        &mut self,
        record: &SinkRecord,
        hw: Option<&Hw>,
    ) -> impl Future<Output = Result<Decoded<Self::Item>>> + Send;
}

/// A reader's item, with the facts that decide where the target may commit.
#[derive(Debug)]
pub struct Decoded<T> {
    /// The value that the destination receives.
    pub item: T,
    /// Whether the record comes from a trail: a topic that has whole source transactions in order.
    /// `None` if the record is not readable.
    pub is_trail: Option<bool>,
    /// Whether the record is a delete, so that a following tombstone with its key has no effect.
    pub is_delete: bool,
    /// Whether the record is one of the two halves of a primary key change, which commit together.
    pub is_key_change: bool,
}

impl<T> Decoded<T> {
    /// Wraps the item of a trail's record.
    pub const fn new(item: T) -> Self {
        Self { item, is_trail: Some(true), is_delete: false, is_key_change: false }
    }
}
