//! The marker that ends a transaction: a control batch with one record (KIP-98).
//!
//! The key is version 0 and the marker type, 16 bits each. The value is version 0 (16 bits) and the
//! coordinator epoch (32 bits). All fields are big-endian.

use bytes::{BufMut, Bytes};
use highwater_protocol::records::{Batch, BatchBuilder, BatchError, Compression, Marker};

/// Format version of a transaction marker's key and value. No other version is defined.
const VERSION: i16 = 0;

/// Size in bytes of a transaction marker's value, which contains the format version and the
/// coordinator epoch. Later format versions may be longer.
const VALUE: usize = 6;

/// Decompression limit for the marker's record, in bytes. It far exceeds the record's real size.
const OPENED_MAX: usize = 64 * 1024;

/// The outcome of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MarkerKind {
    /// The transaction's records are committed.
    Commit,
    /// The transaction's records are skipped by `read_committed` readers.
    Abort,
}

/// The marker that ends a producer's transaction in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct EndMarker {
    /// The producer that owns the transaction.
    pub producer_id: i64,
    /// The producer epoch of the marker. An epoch above the producer's current one fences the
    /// producer.
    pub producer_epoch: i16,
    /// The transaction's outcome.
    pub kind: MarkerKind,
    /// The epoch of the transaction coordinator that wrote the marker. The partition rejects the
    /// marker if it has seen a higher coordinator epoch.
    pub coordinator_epoch: i32,
}

impl EndMarker {
    /// Encodes the marker as a control batch.
    pub(crate) fn to_batch(self, now_ms: i64) -> Result<Bytes, BatchError> {
        let kind: i16 = match self.kind {
            MarkerKind::Abort => 0,
            MarkerKind::Commit => 1,
        };
        let mut key = Vec::with_capacity(4);
        key.put_i16(VERSION);
        key.put_i16(kind);
        let mut value = Vec::with_capacity(VALUE);
        value.put_i16(VERSION);
        value.put_i32(self.coordinator_epoch);
        let mut batch = BatchBuilder::new(Compression::None)
            .producer(self.producer_id, self.producer_epoch, -1)
            .transactional()
            .control();
        batch.push(now_ms, Some(&key), Some(&value), &[]);
        batch.build()
    }

    /// Parses a control batch as a commit or abort marker. Returns `None` for other control
    /// batches, and if compaction has removed the marker's record.
    pub(crate) fn parse(batch: &Batch) -> Option<Self> {
        let mut records = batch.records(OPENED_MAX).ok()?;
        let record = records.next()?.ok()?;
        let kind = match Marker::parse(record.key.as_deref()?)? {
            Marker::Abort => MarkerKind::Abort,
            Marker::Commit => MarkerKind::Commit,
            Marker::Other(_) => return None,
        };
        let value = record.value?;
        let coordinator_epoch = i32::from_be_bytes(*value.get(2..VALUE)?.first_chunk()?);
        Some(Self {
            producer_id: batch.header.producer_id,
            producer_epoch: batch.header.producer_epoch,
            kind,
            coordinator_epoch,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn marker_round_trips_in_kafka_format() {
        for (kind, id) in [(MarkerKind::Abort, 0), (MarkerKind::Commit, 1)] {
            let marker =
                EndMarker { producer_id: 9, producer_epoch: 3, kind, coordinator_epoch: 7 };
            let bytes = marker.to_batch(1_800_000_000_000).unwrap();
            // Kafka's RECORD_BATCH_OVERHEAD, and 17 bytes of the one record.
            assert_eq!(bytes.len(), 61 + 17);
            let batch = Batch::parse(&bytes).unwrap();
            assert!(batch.header.is_control() && batch.header.is_transactional());
            assert_eq!(batch.header.base_sequence, -1);
            let record = batch.records(100).unwrap().next().unwrap().unwrap();
            assert_eq!(record.key.as_deref(), Some([0, 0, 0, id].as_slice()));
            assert_eq!(record.value.as_deref(), Some([0, 0, 0, 0, 0, 7].as_slice()));
            assert_eq!(EndMarker::parse(&batch), Some(marker));
        }
    }
}
