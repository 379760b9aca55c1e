//! Decides which records of each batch compaction retains. No I/O. The rules are Kafka's (KIP-58,
//! KIP-98, KIP-354, KIP-534).

use std::collections::HashMap;

use bytes::Bytes;
use highwater_protocol::records::{Batch, BatchError, BatchHeader, DECOMPRESSED_MAX, RecordRef};

use super::cleaned_transactions::{CleanedTransactions, MarkerDecision};
use super::offset_map::OffsetMap;
use crate::EndMarker;
use crate::producer::state::ProducerSnapshotEntry;
use crate::segment::transaction_index::Entry;

/// The result of filtering one batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum FilteredBatch {
    /// The batch is retained unchanged.
    AsItIs,
    /// The batch is replaced by these bytes.
    Written(Bytes),
    Nothing,
}

/// The compaction filter. It must receive the batches in offset order.
#[derive(Debug)]
pub(crate) struct BatchFilter<'a> {
    map: &'a OffsetMap,
    now_ms: i64,
    delete_retention_ms: i64,
    transactions: CleanedTransactions,
    /// Each producer's newest batch, by producer id.
    last: HashMap<i64, ProducerSnapshotEntry>,
    entries: Vec<Entry>,
}

impl<'a> BatchFilter<'a> {
    /// Creates a filter. `aborted` lists the partition's aborted transactions.
    pub(crate) fn new(
        map: &'a OffsetMap,
        aborted: &[Entry],
        now_ms: i64,
        delete_retention_ms: i64,
    ) -> Self {
        Self {
            map,
            now_ms,
            delete_retention_ms,
            transactions: CleanedTransactions::new(aborted),
            last: HashMap::new(),
            entries: Vec::new(),
        }
    }

    /// Sets the current state of the partition's producers.
    ///
    /// Compaction retains each producer's last batch, even if it removes all of the batch's
    /// records. Sequence numbers can then be recovered without a snapshot.
    pub(super) fn set_producers(&mut self, producers: Vec<ProducerSnapshotEntry>) {
        self.last = producers.into_iter().map(|entry| (entry.producer_id, entry)).collect();
    }

    /// Returns the transaction index entries for the batches filtered since the last call.
    pub(super) fn take_entries(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.entries)
    }

    /// Decides which records of the next batch compaction retains.
    ///
    /// The last batch of a segment is retained even if no records remain in it, so that the segment
    /// still ends where the next one begins.
    pub(super) fn keep(
        &mut self,
        batch: &Batch,
        is_last: bool,
    ) -> Result<FilteredBatch, BatchError> {
        let header = &batch.header;
        let is_marker_removable = header.is_control() && self.is_marker_removable(batch);
        // A whole batch is dropped if it was aborted, or if it is a marker past its delete horizon.
        // The delete horizon is the time from which a tombstone or marker may be removed (KIP-534).
        let is_dropped = if header.is_control() {
            is_marker_removable
                && header.delete_horizon().is_some_and(|horizon| horizon <= self.now_ms)
        } else {
            self.transactions.on_data_batch(header)
        };
        if is_dropped {
            return Ok(self.emptied(batch, is_last));
        }

        let selection = batch.select(DECOMPRESSED_MAX, |record| self.keeps(header, record))?;
        if selection.is_empty() {
            return Ok(self.emptied(batch, is_last));
        }

        // The first pass that finds a tombstone or a removable marker sets the delete horizon.
        let needs_horizon = selection.has_tombstone() || is_marker_removable;
        let horizon = (needs_horizon && header.delete_horizon().is_none())
            .then(|| self.now_ms.saturating_add(self.delete_retention_ms));
        if selection.is_whole() && horizon.is_none() {
            return Ok(FilteredBatch::AsItIs);
        }
        Ok(FilteredBatch::Written(selection.rewrite(horizon)?))
    }

    /// Returns true if no batch of the marker's transaction remains. Collects the transaction index
    /// entry of an abort marker that stays.
    fn is_marker_removable(&mut self, batch: &Batch) -> bool {
        let kind = EndMarker::parse(batch).map(|marker| marker.kind);
        match self.transactions.on_control_batch(&batch.header, kind) {
            MarkerDecision::MayGo => true,
            MarkerDecision::Stays(entry) => {
                self.entries.extend(entry);
                false
            }
        }
    }

    /// Returns true if the record is the newest of its key and not an expired tombstone. Control
    /// records, and records that the offset map does not cover, are always retained.
    fn keeps(&self, header: &BatchHeader, record: RecordRef<'_>) -> bool {
        if header.is_control() || record.offset >= self.map.end() {
            return true;
        }
        // A record without a key was written before the topic became compacted.
        let Some(key) = record.key else { return false };
        let is_newest = self.map.newest(key).is_none_or(|newest| record.offset >= newest);
        let is_before_horizon =
            || header.delete_horizon().is_none_or(|horizon| self.now_ms < horizon);
        is_newest && (record.has_value || is_before_horizon())
    }

    /// Decides what remains of a batch whose records are all removed. Its header stays if it is the
    /// last batch of its producer or of the segment (`is_last`).
    fn emptied(&self, batch: &Batch, is_last: bool) -> FilteredBatch {
        let header = &batch.header;
        match (self.is_last_of_producer(header), is_last) {
            (false, false) => FilteredBatch::Nothing,
            _ if header.record_count == 0 => FilteredBatch::AsItIs,
            // Kafka empties this marker. An empty marker would carry neither its producer epoch nor
            // its coordinator epoch, so recovery without a snapshot would accept batches of the
            // previous epoch.
            (true, _) if header.is_control() => FilteredBatch::AsItIs,
            // As in Kafka, the maximum timestamp may belong to a removed record.
            (true, _) => FilteredBatch::Written(batch.emptied(header.max_timestamp)),
            (false, true) => FilteredBatch::Written(batch.emptied(-1)),
        }
    }

    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        let last = self.last.get(&header.producer_id);
        last.is_some_and(|last| match last.last_offset {
            // The producer has no data batch in its current epoch, so its marker is the last batch.
            ..0 => header.is_control() && header.producer_epoch == last.epoch,
            offset => !header.is_control() && header.last_offset() == offset,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_protocol::records::{BatchBuilder, Compression, Record};
    use proptest::prelude::*;

    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const RETENTION: i64 = 1000;

    type Sent = (u8, Option<u8>);

    /// Builds one batch from each list of key-value pairs.
    fn log(batches: &[Vec<Sent>]) -> Vec<Batch> {
        let mut base = 0;
        let mut log = Vec::new();
        for records in batches {
            let mut builder = BatchBuilder::new(Compression::None).base_offset(base);
            for (number, (key, value)) in records.iter().enumerate() {
                let value = value.map(|value| [value]);
                let time = base + number as i64;
                builder.push(time, Some(&[*key]), value.as_ref().map(|value| &value[..]), &[]);
            }
            base += records.len() as i64;
            log.push(Batch::parse(&builder.build().unwrap()).unwrap());
        }
        log
    }

    fn records(batch: &Batch) -> Vec<Record> {
        batch.verify_crc().unwrap();
        batch.records(DECOMPRESSED_MAX).unwrap().map(Result::unwrap).collect()
    }

    fn all(log: &[Batch]) -> Vec<Record> {
        log.iter().flat_map(records).collect()
    }

    /// Compacts the batches in `log`, using the newest offset of each key in the offset range
    /// `dirty..end`.
    fn pass(log: &[Batch], dirty: i64, end: i64, now_ms: i64) -> Vec<Batch> {
        let mut map = OffsetMap::new(1 << 20, 1000, dirty);
        for record in all(log).iter().filter(|record| (dirty..end).contains(&record.offset)) {
            assert!(map.put(record.key.as_deref().unwrap(), record.offset));
        }
        map.advance_end(end);
        let mut filter = BatchFilter::new(&map, &[], now_ms, RETENTION);
        let mut left = Vec::new();
        for (number, batch) in log.iter().enumerate() {
            match filter.keep(batch, number + 1 == log.len()).unwrap() {
                FilteredBatch::AsItIs => left.push(batch.clone()),
                FilteredBatch::Written(bytes) => left.push(Batch::parse(&bytes).unwrap()),
                FilteredBatch::Nothing => {}
            }
        }
        left
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        /// Checks that compaction leaves only each key's newest record in the compacted range.
        /// Later records and unexpired tombstones must remain, and no offset may change.
        #[test]
        fn each_key_keeps_its_newest_record(
            batches in prop::collection::vec(
                prop::collection::vec((0..6u8, prop::option::of(0..9u8)), 1..5), 1..12),
            first in 0..20i64,
            second in 0..40i64,
        ) {
            let before = log(&batches);
            let sent = all(&before);
            let log_end = sent.len() as i64;
            let first = first.min(log_end);
            let second = second.clamp(first, log_end);
            let once = pass(&before, 0, first, NOW);
            let twice = pass(&once, first, second, NOW + 1);
            let late = pass(&twice, second, second, NOW + 1 + RETENTION);
            let newest: BTreeMap<_, _> = sent
                .iter()
                .filter(|record| record.offset < second)
                .map(|record| (record.key.clone(), record.offset))
                .collect();
            let stays = |record: &&Record| {
                record.offset >= second || newest[&record.key] == record.offset
            };
            let due: Vec<Record> = sent.iter().filter(stays).cloned().collect();
            prop_assert_eq!(all(&twice), due.clone(), "tombstones wait");
            let has_value = |record: &Record| record.offset >= second || record.value.is_some();
            let due: Vec<Record> = due.into_iter().filter(has_value).collect();
            prop_assert_eq!(all(&late), due, "tombstones are gone");
            prop_assert_eq!(late.last().unwrap().header.next_offset(), log_end);
            for batch in &late {
                let greatest = records(batch).iter().map(|record| record.timestamp).max();
                prop_assert_eq!(batch.header.max_timestamp, greatest.unwrap_or(-1));
            }
        }
    }

    #[test]
    fn last_batch_of_a_producer_is_retained_as_an_empty_batch() {
        let mut map = OffsetMap::new(1 << 10, 10, 0);
        assert!(map.put(b"key", 50));
        map.advance_end(60);
        let mut builder = BatchBuilder::new(Compression::Lz4).base_offset(10).producer(7, 2, 30);
        builder.push(5, Some(b"key"), Some(b"value"), &[]);
        builder.push(9, Some(b"key"), None, &[]);
        let batch = Batch::parse(&builder.build().unwrap()).unwrap();
        let mut filter = BatchFilter::new(&map, &[], NOW, RETENTION);
        assert_eq!(filter.keep(&batch, false).unwrap(), FilteredBatch::Nothing);
        let mut kept = ProducerSnapshotEntry {
            producer_id: 7,
            epoch: 2,
            last_sequence: 31,
            last_offset: 11,
            offset_delta: 1,
            seen_ms: NOW,
            coordinator_epoch: -1,
            open: None,
        };
        filter.set_producers(vec![kept]);
        let FilteredBatch::Written(bytes) = filter.keep(&batch, false).unwrap() else {
            panic!("it went")
        };

        let empty = Batch::parse(&bytes).unwrap();
        assert_eq!((empty.header.record_count, empty.header.last_offset()), (0, 11));
        assert_eq!((empty.header.base_sequence, empty.header.max_timestamp), (30, 9));
        assert_eq!(filter.keep(&empty, false).unwrap(), FilteredBatch::AsItIs);
        kept.last_offset = 80;
        filter.set_producers(vec![kept]);
        assert_eq!(
            filter.keep(&empty, false).unwrap(),
            FilteredBatch::Nothing,
            "it sent another one"
        );
    }

    #[test]
    fn marker_of_an_empty_transaction_is_removed_after_its_delete_horizon() {
        let map = OffsetMap::new(1 << 10, 10, 60);
        let marker = crate::EndMarker {
            producer_id: 7,
            producer_epoch: 2,
            kind: crate::MarkerKind::Commit,
            coordinator_epoch: 0,
        };
        let marker = Batch::parse(&marker.to_batch(5).unwrap()).unwrap();
        let keep = |marker: &Batch, now_ms: i64| {
            BatchFilter::new(&map, &[], now_ms, RETENTION).keep(marker, false).unwrap()
        };
        let FilteredBatch::Written(bytes) = keep(&marker, NOW) else {
            panic!("no horizon was set")
        };

        let waiting = Batch::parse(&bytes).unwrap();
        assert_eq!(waiting.header.delete_horizon(), Some(NOW + RETENTION));
        assert_eq!(records(&waiting), records(&marker));
        assert_eq!(keep(&waiting, NOW + RETENTION - 1), FilteredBatch::AsItIs);
        assert_eq!(keep(&waiting, NOW + RETENTION), FilteredBatch::Nothing);
        let mut filter = BatchFilter::new(&map, &[], NOW + RETENTION, RETENTION);
        assert!(
            matches!(filter.keep(&waiting, true).unwrap(), FilteredBatch::Written(_)),
            "the last one"
        );
    }
}
