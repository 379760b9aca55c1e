//! Records of `__transaction_state`, in Kafka's own format (`TransactionLogKey`, `TransactionLogValue`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use highwater_protocol::TopicPartition;
use highwater_protocol::stored::{
    Stored, TransactionLogKey, TransactionLogPartitions, TransactionLogValue, stored_version,
};

use super::metadata::{NO_EPOCH, Producer, TransactionMetadata, TransactionState};
use crate::StateRecord;

/// The schema version of `__transaction_state` keys, and of most values.
const VERSION: i16 = 0;

/// The schema version of a value that also stores the previous or the next producer id.
const VERSION_WITH_IDS: i16 = 1;

/// Maximum size in bytes of one transactional id's state record, which must fit within
/// `max.message.bytes`.
///
/// The limit allows a transaction with 200,000 partitions of one topic, or with 4,000 topics whose
/// names have the maximum length.
pub(super) const MAX_STATE_BYTES: usize = 1_000_000;

/// A decoded record of `__transaction_state`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TransactionLogRecord {
    pub(crate) transactional_id: String,
    /// The id's state; `None` for a tombstone.
    pub(crate) metadata: Option<TransactionMetadata>,
}

/// Builds the record that stores a transactional id's state.
pub(crate) fn record(transactional_id: &str, metadata: &TransactionMetadata) -> StateRecord {
    let value = TransactionLogValue {
        producer_id: metadata.producer.id,
        previous_producer_id: metadata.previous_id,
        next_producer_id: metadata.next_id.unwrap_or(-1),
        producer_epoch: metadata.producer.epoch,
        transaction_timeout_ms: metadata.timeout_ms,
        transaction_status: metadata.state as i8,
        transaction_partitions: (metadata.state != TransactionState::Empty)
            .then(|| by_topic(&metadata.partitions)),
        transaction_last_update_timestamp_ms: metadata.updated_ms,
        transaction_start_timestamp_ms: metadata.start_ms,
        ..TransactionLogValue::default()
    };
    // The previous id matters only if it is set and differs from the current one.
    let is_replaced = ![-1, metadata.producer.id].contains(&metadata.previous_id);
    let version =
        if is_replaced || metadata.next_id.is_some() { VERSION_WITH_IDS } else { VERSION };
    StateRecord { key: key(transactional_id), value: Some(value.to_stored(version)) }
}

/// Builds the tombstone of a transactional id.
pub(super) fn tombstone(transactional_id: &str) -> StateRecord {
    StateRecord { key: key(transactional_id), value: None }
}

fn key(transactional_id: &str) -> Bytes {
    TransactionLogKey { transactional_id: transactional_id.to_owned() }.to_stored(VERSION)
}

fn by_topic(partitions: &BTreeSet<TopicPartition>) -> Vec<TransactionLogPartitions> {
    let mut topics = BTreeMap::<&str, Vec<i32>>::new();
    for TopicPartition { topic, partition } in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    let stored = |(topic, partition_ids): (&str, _)| TransactionLogPartitions {
        topic: topic.to_owned(),
        partition_ids,
    };
    topics.into_iter().map(stored).collect()
}

/// Decodes a record. Returns `None` for an unknown key version, which a newer broker may have
/// written.
///
/// # Errors
/// Returns a description of the defect.
pub(crate) fn parse(record: &StateRecord) -> Result<Option<TransactionLogRecord>, String> {
    let newest = *TransactionLogKey::VERSIONS.end();
    if stored_version(&record.key).is_none_or(|version| version > newest) {
        return Ok(None);
    }
    let key = TransactionLogKey::from_stored(record.key.clone());
    let transactional_id = key.map_err(|error| error.to_string())?.transactional_id;
    let metadata = record.value.clone().map(metadata).transpose()?;
    Ok(Some(TransactionLogRecord { transactional_id, metadata }))
}

fn metadata(value: Bytes) -> Result<TransactionMetadata, String> {
    let value = TransactionLogValue::from_stored(value).map_err(|error| error.to_string())?;
    let status = value.transaction_status;
    let state = TransactionState::from_id(status)
        .ok_or_else(|| format!("unknown transaction state {status}"))?;
    let topics = value.transaction_partitions.unwrap_or_default();
    let partitions =
        topics.into_iter().flat_map(|TransactionLogPartitions { topic, partition_ids }| {
            let topic: Arc<str> = topic.into();
            let of_topic = move |partition| TopicPartition::new(Arc::clone(&topic), partition);
            partition_ids.into_iter().map(of_topic)
        });
    Ok(TransactionMetadata {
        producer: Producer { id: value.producer_id, epoch: value.producer_epoch },
        previous_id: value.previous_producer_id,
        next_id: Some(value.next_producer_id).filter(|id| *id >= 0),
        last_epoch: NO_EPOCH,
        timeout_ms: value.transaction_timeout_ms,
        state,
        partitions: partitions.collect(),
        start_ms: value.transaction_start_timestamp_ms,
        updated_ms: value.transaction_last_update_timestamp_ms,
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn partition(topic: &str, partition: i32) -> TopicPartition {
        TopicPartition::new(topic, partition)
    }

    fn ongoing() -> TransactionMetadata {
        TransactionMetadata {
            producer: Producer { id: 7, epoch: 2 },
            previous_id: -1,
            next_id: None,
            last_epoch: NO_EPOCH,
            timeout_ms: 60_000,
            state: TransactionState::Ongoing,
            partitions: [partition("b", 0), partition("ab", 1)].into(),
            start_ms: 3,
            updated_ms: 4,
        }
    }

    /// The expected bytes are derived from Kafka's schemas `TransactionLogKey.json` and
    /// `TransactionLogValue.json`.
    #[test]
    fn record_matches_kafka_encoding() {
        let StateRecord { key, value } = record("tx", &ongoing());
        assert_eq!(key[..], [0, 0, 0, 2, b't', b'x']);
        let expected = [
            [0, 0].as_slice(),
            &7_i64.to_be_bytes(),
            &2_i16.to_be_bytes(),
            &60_000_i32.to_be_bytes(),
            &[1],
            &[0, 0, 0, 2],
            &[0, 2, b'a', b'b', 0, 0, 0, 1, 0, 0, 0, 1],
            &[0, 1, b'b', 0, 0, 0, 1, 0, 0, 0, 0],
            &4_i64.to_be_bytes(),
            &3_i64.to_be_bytes(),
        ];
        assert_eq!(value.unwrap()[..], expected.concat());
    }

    /// Compares the encoded record with a fixture file. Apache Kafka's own parser decodes that file
    /// to the values used here.
    #[test]
    fn a_change_of_producer_id_is_stored_in_version_1() {
        let metadata = TransactionMetadata {
            producer: Producer { id: 7, epoch: i16::MAX },
            previous_id: 7,
            next_id: Some(8),
            state: TransactionState::PrepareCommit,
            ..ongoing()
        };
        let stored = record("tx", &metadata);
        let fixture = include_bytes!("../../tests/fixtures/transaction-value-1.bin");
        assert_eq!(stored.value.as_deref(), Some(&fixture[..]));
        assert_eq!(parse(&stored).unwrap().unwrap().metadata, Some(metadata));
    }

    #[test]
    fn records_round_trip() {
        let open = ongoing();
        let empty = TransactionMetadata {
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            ..open.clone()
        };
        for metadata in [open, empty] {
            let logged = TransactionLogRecord {
                transactional_id: "tx".to_owned(),
                metadata: Some(metadata.clone()),
            };
            assert_eq!(parse(&record("tx", &metadata)), Ok(Some(logged)));
        }
        let gone = TransactionLogRecord { transactional_id: "tx".to_owned(), metadata: None };
        assert_eq!(parse(&tombstone("tx")), Ok(Some(gone)));
    }

    #[test]
    fn corrupt_value_is_an_error_and_unknown_key_is_skipped() {
        let mut broken = record("tx", &ongoing());
        broken.value = broken.value.map(|value| value.slice(..9));
        assert!(parse(&broken).is_err());
        let unknown = StateRecord { key: Bytes::from_static(&[0, 9, 0]), value: None };
        assert_eq!(parse(&unknown), Ok(None));
    }
}
