//! The compacted single-partition topic that stores a coordinator's state.
//!
//! Dependency rule: this module must not import `group` or `transaction`.

pub(crate) mod writer;

use std::sync::Arc;

use bytes::Bytes;
use highwater_protocol::records::{
    Batch, BatchBuilder, Compression, DECOMPRESSED_MAX, Marker, Record, batches,
};
use highwater_storage::{
    AppendOptions, Appended, EndMarker, Log, LogError, Origin, Partition, TopicConfig, Visible,
};

use crate::CoordinatorError;

/// The number of bytes per read while a state topic is loaded. A read exceeds this size if one
/// record batch is larger, up to the topic's `max.message.bytes`.
const CHUNK: usize = 1 << 20;

/// The topic settings with which a state topic is created.
///
/// The segment size is Kafka's default for `offsets.topic.segment.bytes`. Small segments are
/// compacted sooner, so less data is read at startup.
const SETTINGS: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("highwater.flush", "durable"), ("segment.bytes", "104857600")];

/// Returns true if `text` is short enough for a state record, which stores string lengths as `i16`.
/// A longer string would be truncated when it is stored.
pub(crate) fn is_storable(text: &str) -> bool {
    i16::try_from(text.len()).is_ok()
}

/// A key and its value in a state topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StateRecord {
    /// The encoded key, which identifies a group, offset or transactional id.
    pub(crate) key: Bytes,
    /// The encoded state; `None` for a tombstone.
    pub(crate) value: Option<Bytes>,
}

/// Identifies the producer in whose transaction state records are written. The records take effect
/// when that transaction commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The producer id.
    pub producer_id: i64,
    /// The producer epoch.
    pub producer_epoch: i16,
}

/// An entry read from a state topic, in log order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StateEntry {
    /// A data record or tombstone.
    Record {
        /// The record's offset.
        offset: i64,
        /// Key and value.
        record: StateRecord,
        /// The producer id, if the record was written in a transaction.
        transaction: Option<i64>,
    },
    /// A marker that ends a producer's transaction.
    Marker {
        /// The producer's id.
        producer_id: i64,
        /// True for a commit, false for an abort.
        committed: bool,
    },
}

/// A coordinator's state topic, which is created on the first write.
#[derive(Clone, Debug)]
pub(crate) struct StateTopic {
    log: Log,
    name: &'static str,
}

/// An append that is not yet known to be durable.
#[derive(Debug)]
pub(crate) struct Written {
    partition: Arc<Partition>,
    appended: Appended,
}

impl StateTopic {
    /// Creates a handle for the topic `name`, which need not exist yet.
    pub(crate) fn new(log: Log, name: &'static str) -> Self {
        Self { log, name }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the topic's partition, if the topic exists.
    pub(crate) fn existing(&self) -> Option<Arc<Partition>> {
        self.log.partition(self.name, 0)
    }

    /// Returns the topic's partition, creating the topic if necessary. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns the log's error.
    pub(crate) fn partition(&self) -> Result<Arc<Partition>, CoordinatorError> {
        if let Some(partition) = self.existing() {
            return Ok(partition);
        }
        let settings = SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = TopicConfig::parse(settings.into())?;
        match self.log.create_topic(self.name, 1, config) {
            // Another thread may have created the topic first.
            Ok(_) | Err(LogError::TopicExists { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        self.existing().ok_or_else(|| LogError::Closed.into())
    }

    /// Appends records atomically as one batch. Blocks on disk I/O. The records are durable once
    /// [`Written::durable`] succeeds.
    ///
    /// # Errors
    /// Returns the log's error, in which case nothing was written.
    pub(crate) fn append(
        &self,
        records: &[StateRecord],
        transaction: Option<Transaction>,
        now_ms: i64,
    ) -> Result<Written, CoordinatorError> {
        let partition = self.partition()?;
        let batch = self.batch(records, transaction, now_ms)?;
        let appended =
            partition.append(batch, AppendOptions { now_ms, origin: Origin::Coordinator })?;
        Ok(Written { partition, appended })
    }

    /// Appends a transaction's commit or abort marker. Blocks on disk I/O. The marker is durable
    /// once [`Written::durable`] succeeds.
    ///
    /// # Errors
    /// Returns the log's error, in which case nothing was written.
    pub(crate) fn append_marker(
        &self,
        marker: EndMarker,
        now_ms: i64,
    ) -> Result<Written, CoordinatorError> {
        let partition = self.partition()?;
        let appended = partition.append_marker(marker, now_ms)?;
        Ok(Written { partition, appended })
    }

    fn batch(
        &self,
        records: &[StateRecord],
        transaction: Option<Transaction>,
        now_ms: i64,
    ) -> Result<Bytes, CoordinatorError> {
        let mut batch = BatchBuilder::new(Compression::None);
        if let Some(Transaction { producer_id, producer_epoch }) = transaction {
            // The coordinator's batches have no sequence number (-1).
            batch = batch.producer(producer_id, producer_epoch, -1).transactional();
        }
        for record in records {
            batch.push(now_ms, Some(&record.key), record.value.as_deref(), &[]);
        }
        batch.build().map_err(|error| {
            LogError::InvalidRecord { reason: error.to_string(), records: Vec::new() }.into()
        })
    }

    /// Reads the whole state topic and calls `visit` for each entry, oldest first. Only one chunk of
    /// the topic is in memory at a time. Blocks on disk I/O.
    ///
    /// # Errors
    /// Returns the log's error if a read fails. Otherwise returns [`CoordinatorError::Unreadable`]
    /// for the first record that `visit` rejects.
    pub(crate) fn read_back(
        &self,
        mut visit: impl FnMut(StateEntry) -> Result<(), String>,
    ) -> Result<(), CoordinatorError> {
        let mut first_error = None;
        let mut visit = |offset, entry| {
            if let Err(reason) = visit(entry) {
                first_error.get_or_insert_with(|| self.unreadable(offset, &reason));
            }
        };
        let Some(partition) = self.existing() else { return Ok(()) };
        let watermarks = partition.watermarks_now();
        let mut offset = watermarks.log_start;
        while offset < watermarks.high_watermark {
            // `true`: return the first batch even if it exceeds `CHUNK`.
            let bytes = partition.read(offset, CHUNK, true, Visible::HighWatermark)?;
            let from = offset;
            for batch in batches(bytes) {
                let batch = batch.map_err(|error| self.unreadable(offset, &error))?;
                offset = batch.header.next_offset();
                self.visit_batch(&batch, &mut visit)?;
            }
            if offset == from {
                return Err(self.unreadable(offset, &"no batch starts at this offset"));
            }
        }
        first_error.map_or(Ok(()), Err)
    }

    fn visit_batch(
        &self,
        batch: &Batch,
        visit: &mut impl FnMut(i64, StateEntry),
    ) -> Result<(), CoordinatorError> {
        let header = &batch.header;
        let broken = |error| self.unreadable(header.base_offset, &error);
        for record in batch.records(DECOMPRESSED_MAX).map_err(broken)? {
            let record = record.map_err(broken)?;
            if header.is_control() {
                visit_marker(header.producer_id, &record, visit);
                continue;
            }
            let Record { offset, key: Some(key), value, .. } = record else { continue };
            let transaction = header.is_transactional().then_some(header.producer_id);
            let record = StateRecord { key, value };
            visit(offset, StateEntry::Record { offset, record, transaction });
        }
        Ok(())
    }

    fn unreadable(&self, offset: i64, reason: &impl ToString) -> CoordinatorError {
        CoordinatorError::Unreadable { topic: self.name, offset, reason: reason.to_string() }
    }
}

fn visit_marker(producer_id: i64, record: &Record, visit: &mut impl FnMut(i64, StateEntry)) {
    let committed = match record.key.as_deref().and_then(Marker::parse) {
        Some(Marker::Commit) => true,
        Some(Marker::Abort) => false,
        Some(Marker::Other(_)) | None => return,
    };
    visit(record.offset, StateEntry::Marker { producer_id, committed });
}

impl Written {
    /// Returns the offset of the first appended record.
    fn first_offset(&self) -> i64 {
        self.appended.base_offset
    }

    /// Waits until the append is fsynced.
    ///
    /// # Errors
    /// Returns the log's error, in which case the append is lost.
    pub(crate) async fn durable(&self) -> Result<(), CoordinatorError> {
        Ok(self.partition.durable(&self.appended).await?)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use highwater_storage::{Flush, LogConfig, RealFileSystem};

    use super::*;

    fn open(dir: &std::path::Path) -> StateTopic {
        let log = Log::open(Arc::new(RealFileSystem), dir, LogConfig::default()).unwrap();
        StateTopic::new(log, "__state")
    }

    fn record(key: &'static str, value: Option<&'static str>) -> StateRecord {
        StateRecord { key: key.into(), value: value.map(Bytes::from) }
    }

    fn all(topic: &StateTopic) -> Vec<StateEntry> {
        let mut entries = Vec::new();
        topic
            .read_back(|entry| {
                entries.push(entry);
                Ok(())
            })
            .unwrap();
        entries
    }

    #[tokio::test]
    async fn durable_records_are_read_back_after_a_crash() {
        let dir = tempfile::tempdir().unwrap();
        let topic = open(dir.path());
        assert_eq!((all(&topic), topic.existing().is_none()), (vec![], true), "nothing is made");
        let records = [record("a", Some("1")), record("b", None)];
        topic.append(&records, None, 5).unwrap().durable().await.unwrap();
        let config = topic.existing().unwrap().config();
        assert!(config.cleanup.compact && config.flush == Flush::Durable);
        drop(topic);
        let read = all(&open(dir.path()));
        let entry = |offset, record| StateEntry::Record { offset, record, transaction: None };
        assert_eq!(read, [entry(0, record("a", Some("1"))), entry(1, record("b", None))]);
    }

    #[tokio::test]
    async fn more_than_a_chunk_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let topic = open(dir.path());
        let large = Bytes::from(vec![7; CHUNK / 3]);
        for _ in 0..7 {
            let record = StateRecord { key: "k".into(), value: Some(large.clone()) };
            topic.append(&[record], None, 5).unwrap().durable().await.unwrap();
        }
        assert_eq!(all(&topic).len(), 7);
    }
}
