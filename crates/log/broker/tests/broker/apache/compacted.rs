//! Tests of ListOffsets after compaction: rows 23 and 24 of the ListOffsets cases in
//! `docs/reference/kafka-compatibility.md`.

use bytes::Bytes;
use highwater_protocol::records::{BatchBuilder, Compression, DECOMPRESSED_MAX, batches};
use highwater_protocol::{FetchPartition, FetchRequest, FetchTopic};

use crate::apache::clusters::{Side, both, fresh};
use crate::apache::list_offsets::{LATEST, MAX_TIMESTAMP, NOTHING, ask};

/// Topic settings that compact a closed segment immediately.
///
/// The file deletion delay is not shortened. Without the delay, Apache Kafka closes a file that it
/// is still sending, and the connection is closed too.
const COMPACTED: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0.0"),
    ("delete.retention.ms", "0"),
    ("segment.bytes", "1048576"),
];

fn keyed(builder: BatchBuilder, records: &[(&str, i64)]) -> Bytes {
    let mut builder = builder;
    for (key, timestamp) in records {
        builder.push(*timestamp, Some(key.as_bytes()), Some(b"value"), &[]);
    }
    builder.build().unwrap()
}

fn nobodys(records: &[(&str, i64)]) -> Bytes {
    keyed(BatchBuilder::new(Compression::None), records)
}

/// Builds a batch that fills most of a minimum-size segment.
fn filler(key: &str) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(1, Some(key.as_bytes()), Some(&vec![b'x'; 700_000]), &[]);
    builder.build().unwrap()
}

/// Returns the offsets of all records in a topic.
fn offsets(side: &mut Side, topic: &str) -> Vec<i64> {
    let (mut offsets, mut next) = (Vec::new(), 0);
    loop {
        let partition = FetchPartition {
            fetch_offset: next,
            partition_max_bytes: 4 << 20,
            ..Default::default()
        };
        let topics = vec![FetchTopic { topic: topic.to_owned(), partitions: vec![partition] }];
        let mut answer = side.client.call(11, &FetchRequest { topics, ..Default::default() });
        let records = answer.responses.remove(0).partitions.remove(0).records.unwrap().into_bytes();
        let found: Vec<_> = batches(records).map(Result::unwrap).collect();
        let Some(last) = found.last() else { return offsets };
        next = last.header.next_offset();
        for batch in found {
            let records = batch.records(DECOMPRESSED_MAX).unwrap();
            offsets.extend(records.map(|record| record.unwrap().offset));
        }
    }
}

/// Waits until compaction removes the record at offset `gone`. Returns the remaining offsets, and
/// the ListOffsets results for the maximum timestamp and the latest offset.
fn compacted(
    sent: &[Bytes],
    gone: i64,
) -> (Vec<i64>, [crate::apache::list_offsets::OffsetResult; 2]) {
    both(|side| {
        let topic = fresh("row");
        side.topic(&topic, &COMPACTED);
        sent.iter().for_each(|batch| {
            side.produce(&topic, batch.clone());
        });
        for key in ["x", "y"] {
            side.produce(&topic, filler(key));
        }
        side.until("compaction has taken the record", |side| {
            !offsets(side, &topic).contains(&gone)
        });
        let found = [MAX_TIMESTAMP, LATEST].map(|timestamp| ask(side, &topic, timestamp));
        (offsets(side, &topic), found)
    })
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_23_compaction_recomputes_a_batch_max_timestamp() {
    let sent = [nobodys(&[("a", 100), ("b", 999)]), nobodys(&[("b", 200)])];
    let (left, found) = compacted(&sent, 1);
    assert_eq!(left, [0, 2, 3, 4]);
    assert_eq!(found, [Ok((2, 200, 0)), Ok((5, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_24_empty_batch_kept_for_its_producer_yields_no_offset() {
    let numbered = BatchBuilder::new(Compression::None).producer(70_007, 0, 0);
    let sent = [keyed(numbered, &[("b", 999)]), nobodys(&[("b", 200)])];
    let (left, found) = compacted(&sent, 0);
    assert_eq!(left, [1, 2, 3]);
    // The maximum timestamp belongs to a batch with no records left, so no offset is found.
    assert_eq!(found, [NOTHING, Ok((4, -1, 0))]);
}
