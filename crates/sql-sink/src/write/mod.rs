//! The running sink. Uses all other folders.
//!
//! `task` decodes records and queues them, while `writer` applies the previous batch, so both
//! overlap. `partition` finds repeats and the ends of source transactions, and `tables` brings each
//! table up to its records. Any failure ends the run, and the next run starts from the checkpoints.

mod apply;
mod key_change;
mod partition;
mod progress;
mod tables;
mod task;
mod writer;

use std::sync::Arc;

use highwater_connector::{ConnectorError, Hw, LogRecord, TopicPartition};
pub(crate) use task::SqlSinkTask;

use crate::record::Change;
use crate::sql::Binding;

/// A record on its way to the target.
struct Entry {
    record: LogRecord,
    hw: Option<Hw>,
    change: Option<Change>,
    /// Set by the writer once the change's table exists.
    binding: Option<Arc<Binding>>,
    /// The reason that the record cannot be written.
    problem: Option<Box<ConnectorError>>,
    /// Whether the target transaction may commit after this entry.
    is_boundary: bool,
    /// Identifies the key change that this record is a part of.
    key_change: Option<String>,
    /// Whether the worker skipped a bad record just before this one.
    follows_skip: bool,
}

impl Entry {
    fn of(record: LogRecord) -> Self {
        let (hw, change, binding, problem) = (None, None, None, None);
        Self {
            record,
            hw,
            change,
            binding,
            problem,
            is_boundary: false,
            key_change: None,
            follows_skip: false,
        }
    }

    /// Returns an entry that moves a partition's checkpoint to `next_offset`.
    fn boundary(from: TopicPartition, next_offset: i64) -> Self {
        let record = LogRecord {
            from,
            offset: next_offset - 1,
            timestamp: 0,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        Self { is_boundary: true, ..Self::of(record) }
    }

    fn bytes(&self) -> usize {
        self.record.value.as_ref().or(self.record.key.as_ref()).map_or(0, bytes::Bytes::len)
    }
}
