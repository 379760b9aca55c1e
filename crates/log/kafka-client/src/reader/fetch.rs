//! Fetches record batches and extracts their committed records.

use bytes::Bytes;
use highwater_protocol::records::{
    Batch, BatchError, BatchHeader, DECOMPRESSED_MAX, Marker, Record, batches,
};
use highwater_protocol::{FetchPartition, FetchRequest, FetchResponse, FetchTopic, PartitionData};

use super::list_offsets::{CONSUMER, READ_COMMITTED};
use super::read_committed::Transactions;
use crate::KafkaError;
use crate::network::cluster::{Cluster, Failure, Leader};
use crate::reader::{Fetched, ReadRecord, Watermarks};

/// Maximum number of 1 MiB fetches in a search for a batch.
const MAX_SEARCH_FETCHES: usize = 64;

/// Fetches committed records from `offset` on, once, without waiting for new ones.
pub(crate) async fn fetch(
    cluster: &Cluster,
    topic: &str,
    partition: i32,
    offset: i64,
    max_bytes: u32,
) -> Result<Fetched, Failure> {
    let max_bytes = i32::try_from(max_bytes).unwrap_or(i32::MAX);
    // Compressed batches beyond the limit would be transferred again by the next fetch.
    let ratio = cluster.ratios.lock().get(topic).copied().unwrap_or(1);
    let stored_bytes = (max_bytes / ratio).max(1);
    let data = ask(cluster, (topic, partition), offset, request(Vec::new(), stored_bytes)).await?;
    let extracted = committed(data, offset, max_bytes).map_err(|(at, error)| {
        let what = format!("the batch at offset {at} of {topic}-{partition}");
        Failure::Final(KafkaError::Malformed { what, detail: error.to_string() })
    })?;
    // Only ratios above 1 are cached, and the cache is written only if the ratio has changed.
    match extracted.ratio {
        Some(..=1) if ratio > 1 => {
            cluster.ratios.lock().remove(topic);
        }
        Some(new @ 2..) if new != ratio => {
            cluster.ratios.lock().insert(topic.to_owned(), new);
        }
        _ => {}
    }
    Ok(extracted.fetched)
}

/// Searches a partition from `offset` on for a batch that satisfies the predicate `wanted`, and
/// returns its base offset. Uncommitted batches are searched too.
///
/// Returns `None` if no batch matches within [`MAX_SEARCH_FETCHES`] fetches.
pub(crate) async fn find(
    cluster: &Cluster,
    topic_partition: (&str, i32),
    mut offset: i64,
    wanted: impl Fn(&BatchHeader) -> bool,
) -> Result<Option<i64>, Failure> {
    for _ in 0..MAX_SEARCH_FETCHES {
        // Isolation level 0 is `read_uncommitted`.
        let uncommitted = FetchRequest { isolation_level: 0, ..request(Vec::new(), 1 << 20) };
        let data = ask(cluster, topic_partition, offset, uncommitted).await?;
        for batch in batches(data.records.unwrap_or_default().into_bytes()).map_while(Result::ok) {
            if wanted(&batch.header) {
                return Ok(Some(batch.header.base_offset));
            }
            offset = batch.header.next_offset();
        }
        if offset >= data.high_watermark {
            break;
        }
    }
    Ok(None)
}

async fn ask(
    cluster: &Cluster,
    (topic, partition): (&str, i32),
    offset: i64,
    request: FetchRequest,
) -> Result<PartitionData, Failure> {
    let leader = cluster.leader(topic, partition).await?;
    let asked = FetchPartition {
        partition,
        fetch_offset: offset,
        partition_max_bytes: request.max_bytes,
        ..Default::default()
    };
    let topics = vec![FetchTopic { topic: topic.to_owned(), partitions: vec![asked] }];
    let answer = cluster.ask(&leader, &FetchRequest { topics, ..request }).await?;
    partition_data(cluster, &leader, answer, topic, partition, offset)
}

/// Builds a `read_committed` consumer request without a fetch session.
pub(crate) fn request(topics: Vec<FetchTopic>, max_bytes: i32) -> FetchRequest {
    FetchRequest {
        replica_id: CONSUMER,
        isolation_level: READ_COMMITTED,
        max_bytes,
        topics,
        ..Default::default()
    }
}

fn partition_data(
    cluster: &Cluster,
    leader: &Leader,
    answer: FetchResponse,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<PartitionData, Failure> {
    let what = || format!("fetch {topic}-{partition} at offset {offset}");
    cluster.check(leader, answer.error_code, what)?;
    let mut partitions = answer.responses.into_iter().flat_map(|topic| topic.partitions);
    let data = partitions.find(|data| data.partition_index == partition);
    let data = data.ok_or_else(|| partition_omitted("Fetch", topic, partition))?;
    cluster.check(leader, data.error_code, what)?;
    Ok(data)
}

/// Returns the retriable failure for a response that omits the requested partition. A broker
/// responds this way when it throttles a client.
pub(crate) fn partition_omitted(api: &str, topic: &str, partition: i32) -> Failure {
    let detail = format!("{topic}-{partition} is missing from the response");
    Failure::Transient(KafkaError::Malformed { what: format!("the {api} response"), detail })
}

/// Extracts the watermarks from a response. Before version 5, the response has no log start offset.
pub(crate) fn watermarks(data: &PartitionData) -> Watermarks {
    let last_stable = match data.last_stable_offset {
        ..0 => data.high_watermark,
        offset => offset,
    };
    let log_start = data.log_start_offset.max(0);
    Watermarks { log_start, high_watermark: data.high_watermark, last_stable }
}

/// The committed records of a response.
pub(super) struct Extracted {
    pub(super) fetched: Fetched,
    /// The compression ratio of their batches, rounded down. `None` without records.
    ratio: Option<i32>,
}

/// Extracts the committed records at or above `offset` from a response. An error includes the
/// offset of its batch.
///
/// The broker limits only the compressed size. So that a reader's memory is limited too, the
/// batches after the first `max_bytes` of decompressed records are left for the next fetch.
pub(super) fn committed(
    data: PartitionData,
    offset: i64,
    max_bytes: i32,
) -> Result<Extracted, (i64, BatchError)> {
    let mut decompressed_bytes = 0_usize;
    let mut stored_bytes = 0;
    let max_bytes = usize::try_from(max_bytes).unwrap_or(0);
    let watermarks = watermarks(&data);
    let mut transactions = Transactions::new(data.aborted_transactions.unwrap_or_default());
    let mut fetched = Fetched { records: Vec::new(), next_offset: offset, watermarks };
    let mut batch_iter = batches(data.records.unwrap_or_default().into_bytes());
    let mut has_batch = false;
    for batch in &mut batch_iter {
        let batch = batch.map_err(|error| (fetched.next_offset, error))?;
        has_batch = true;
        if batch.header.base_offset >= watermarks.last_stable {
            break;
        }
        let size = append_committed(&batch, offset, &mut transactions, &mut fetched.records)
            .map_err(|error| (batch.header.base_offset, error))?;
        if size > 0 {
            (decompressed_bytes, stored_bytes) =
                (decompressed_bytes + size, stored_bytes + batch.bytes.len());
        }
        fetched.next_offset = fetched.next_offset.max(batch.header.next_offset());
        if decompressed_bytes > max_bytes {
            break;
        }
    }

    if !has_batch && !batch_iter.rest().is_empty() {
        // A broker sends the first batch whole at any size (KIP-74). Fetching again would loop
        // forever.
        let needed = batch_iter.rest().len() + 1;
        let left = batch_iter.rest().len();
        return Err((offset, BatchError::Cut { needed, left }));
    }
    let ratio =
        decompressed_bytes.checked_div(stored_bytes).and_then(|ratio| i32::try_from(ratio).ok());
    Ok(Extracted { fetched, ratio })
}

/// Appends a batch's committed records. Returns their size after decompression.
fn append_committed(
    batch: &Batch,
    offset: i64,
    transactions: &mut Transactions,
    records: &mut Vec<ReadRecord>,
) -> Result<usize, BatchError> {
    batch.verify_crc()?;
    let header = &batch.header;
    if header.is_control() {
        transactions.mark(header.producer_id, header.last_offset(), marker(batch)?);
        return Ok(0);
    }

    let aborted = header.is_transactional()
        && transactions.is_aborted(header.producer_id, header.last_offset());
    if aborted || header.last_offset() < offset {
        return Ok(0);
    }

    let mut batch_records = batch.records(DECOMPRESSED_MAX)?;
    let size = batch_records.body_size();
    // The header's count is not checked yet, so the body's size limits it.
    let count = usize::try_from(header.record_count).unwrap_or(0);
    records.reserve(count.min(size / size_of::<ReadRecord>()));

    while let Some(next) = batch_records.next_with(named_header) {
        let (record, headers) = next?;
        if record.offset >= offset {
            records.push(to_read_record(record, headers, header));
        }
    }
    Ok(size)
}

fn marker(batch: &Batch) -> Result<Option<Marker>, BatchError> {
    let record = batch.records(DECOMPRESSED_MAX)?.next().transpose()?;
    Ok(record.and_then(|record| record.key).and_then(|key| Marker::parse(&key)))
}

fn named_header(name: &[u8], value: Option<Bytes>) -> (String, Bytes) {
    (String::from_utf8_lossy(name).into_owned(), value.unwrap_or_default())
}

fn to_read_record(
    record: Record,
    headers: Vec<(String, Bytes)>,
    batch: &BatchHeader,
) -> ReadRecord {
    ReadRecord {
        offset: record.offset,
        timestamp: record.timestamp,
        leader_epoch: batch.partition_leader_epoch,
        key: record.key,
        value: record.value,
        headers,
    }
}

#[cfg(test)]
mod tests {
    use highwater_protocol::records::{BatchBuilder, Compression};
    use highwater_protocol::{AbortedTransaction, Records};

    use super::*;

    const LAST_STABLE: i64 = 100;

    fn committed(data: PartitionData, offset: i64) -> Result<Fetched, (i64, BatchError)> {
        super::committed(data, offset, i32::MAX).map(|extracted| extracted.fetched)
    }

    fn data(batches: &[Bytes]) -> PartitionData {
        PartitionData {
            high_watermark: LAST_STABLE + 5,
            last_stable_offset: LAST_STABLE,
            log_start_offset: 3,
            records: Some(Records::Here(batches.concat().into())),
            ..Default::default()
        }
    }

    fn filled(builder: BatchBuilder, values: &[&str]) -> Bytes {
        let mut builder = builder.leader_epoch(4);
        for value in values {
            builder.push(50, Some(b"key"), Some(value.as_bytes()), &[]);
        }
        builder.build().unwrap()
    }

    fn plain(base: i64, values: &[&str]) -> Bytes {
        filled(BatchBuilder::new(Compression::None).base_offset(base), values)
    }

    fn transactional(base: i64, producer: i64, values: &[&str]) -> Bytes {
        let builder = BatchBuilder::new(Compression::Zstd).base_offset(base);
        filled(builder.producer(producer, 0, 0).transactional(), values)
    }

    fn control(base: i64, producer: i64, kind: u8) -> Bytes {
        let builder = BatchBuilder::new(Compression::None).base_offset(base);
        let mut builder = builder.producer(producer, 0, -1).transactional().control();
        builder.push(60, Some(&[0, 0, 0, kind]), Some(&[0; 6]), &[]);
        builder.build().unwrap()
    }

    fn values(fetched: &Fetched) -> Vec<(i64, &[u8])> {
        let records = fetched.records.iter();
        records.map(|record| (record.offset, record.value.as_deref().unwrap())).collect()
    }

    #[test]
    fn records_below_the_asked_offset_are_dropped() {
        let fetched = committed(data(&[plain(10, &["a", "b", "c"])]), 11).unwrap();
        assert_eq!(values(&fetched), [(11, &b"b"[..]), (12, b"c")]);
        assert_eq!(fetched.next_offset, 13);
        assert_eq!(fetched.records[0].leader_epoch, 4);
        let edges = Watermarks { log_start: 3, high_watermark: 105, last_stable: 100 };
        assert_eq!(fetched.watermarks, edges);
    }

    #[test]
    fn aborted_records_and_control_batches_are_skipped() {
        let mut data = data(&[
            transactional(10, 7, &["gone"]),
            transactional(11, 8, &["kept"]),
            control(12, 7, 0),
            transactional(13, 7, &["later"]),
            control(14, 7, 1),
            control(15, 8, 1),
        ]);
        data.aborted_transactions =
            Some(vec![AbortedTransaction { producer_id: 7, first_offset: 10 }]);
        let fetched = committed(data, 10).unwrap();
        assert_eq!(values(&fetched), [(11, &b"kept"[..]), (13, b"later")]);
        assert_eq!(fetched.next_offset, 16);
    }

    #[test]
    fn records_at_or_above_the_last_stable_offset_are_withheld() {
        let batches = [plain(98, &["a", "b"]), transactional(LAST_STABLE, 7, &["open"])];
        let fetched = committed(data(&batches), 98).unwrap();
        assert_eq!(fetched.records.len(), 2);
        assert_eq!(fetched.next_offset, LAST_STABLE);
    }

    #[test]
    fn truncated_final_batch_is_left_for_the_next_fetch() {
        let last = plain(12, &["c"]);
        let fetched = committed(data(&[plain(10, &["a", "b"]), last.slice(..last.len() - 1)]), 10);
        assert_eq!(fetched.unwrap().next_offset, 12);
        assert!(committed(data(&[last.slice(..last.len() - 1)]), 12).is_err());
    }

    #[test]
    fn the_size_limit_applies_after_decompression() {
        let value = "a".repeat(1000);
        let batch =
            |base| filled(BatchBuilder::new(Compression::Zstd).base_offset(base), &[&value]);
        let batches = Vec::from_iter((10..20).map(batch));
        assert!(batches.concat().len() < 2500);
        let Extracted { fetched, ratio } = super::committed(data(&batches), 10, 2500).unwrap();
        assert!(ratio > Some(4));
        assert_eq!((fetched.records.len(), fetched.next_offset), (3, 13));
        assert_eq!(super::committed(data(&batches), 13, 1).unwrap().fetched.next_offset, 14);
    }

    #[test]
    fn a_damaged_batch_is_an_error_with_its_offset() {
        let mut damaged = plain(10, &["a"]).to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let (at, error) = committed(data(&[damaged.into()]), 10).unwrap_err();
        assert_eq!(at, 10);
        assert!(matches!(error, BatchError::Crc { .. }));
    }

    #[test]
    fn empty_response_does_not_advance_the_offset() {
        let fetched = committed(data(&[]), 42).unwrap();
        assert_eq!((fetched.records.len(), fetched.next_offset), (0, 42));
    }
}
