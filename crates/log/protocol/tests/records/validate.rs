//! Tests of batch validation (rule L3).

use bytes::Bytes;
use highwater_protocol::records::{Batch, BatchBuilder, BatchError, Compression, Validated};

use crate::{LIMIT, batch, timed, with_crc};

/// Validates the bytes with a recomputed CRC, so that only the records can be at fault.
fn validate(bytes: Vec<u8>) -> Result<Validated, BatchError> {
    Batch::parse(&with_crc(bytes)).and_then(|batch| batch.validate(LIMIT))
}

/// Builds an uncompressed batch of three records, overwritten with `bytes` at position `at`.
fn patched(at: usize, bytes: &[u8]) -> Vec<u8> {
    let mut batch = timed(Compression::None, &[1, 2, 3]).to_vec();
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    batch
}

fn record(index: i32, reason: &'static str) -> Result<Validated, BatchError> {
    Err(BatchError::Record { index, reason })
}

fn count(count: i32, reason: &'static str) -> Result<Validated, BatchError> {
    Err(BatchError::Count { count, reason })
}

const LAST_OFFSET_DELTA: usize = 23;
const RECORD_COUNT: usize = 57;
const FIRST_RECORD: usize = 61;
/// Size of an empty record: length, attributes, timestamp, offset, key, value and headers.
const RECORD_SIZE: usize = 7;

#[test]
fn a_good_batch_passes() {
    for codec in Compression::ALL {
        let expected = Validated {
            count: 3,
            max_timestamp: 999,
            min_timestamp: 100,
            max_timestamp_offset_delta: 1,
        };
        assert_eq!(batch(&timed(codec, &[100, 999, 200])).validate(LIMIT), Ok(expected));
    }
}

#[test]
fn an_own_batch_has_the_summary_of_its_records() {
    for codec in Compression::ALL {
        for times in [&[7, 7, 7][..], &[7], &[-1, -1], &[5, 9, 2]] {
            let own = batch(&timed(codec, times));
            assert_eq!(own.validate_own(LIMIT), own.validate(LIMIT), "{codec:?} {times:?}");
        }
    }
}

#[test]
fn an_own_batch_must_have_its_crc_and_respect_the_limit() {
    let own = timed(Compression::Zstd, &[7, 7, 7]);
    let limit = 3 * RECORD_SIZE - 1;
    assert_eq!(batch(&own).validate_own(limit), Err(BatchError::TooLarge { limit }));

    let mut damaged = own.to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    assert!(matches!(
        batch(&Bytes::from(damaged)).validate_own(LIMIT),
        Err(BatchError::Crc { .. })
    ));
}

#[test]
fn wrong_crc_is_rejected() {
    let mut bytes = timed(Compression::None, &[1]).to_vec();
    bytes[40] ^= 1;
    let broken = Batch::parse(&bytes.into()).unwrap();
    assert!(matches!(broken.validate(LIMIT), Err(BatchError::Crc { .. })));
}

/// This count makes other codecs allocate space for 2^31 - 1 records.
#[test]
fn huge_count_with_a_valid_crc_is_rejected() {
    let huge = i32::MAX.to_be_bytes();
    let last = (i32::MAX - 1).to_be_bytes();
    for codec in Compression::ALL {
        let mut bytes = timed(codec, &[1, 2, 3]).to_vec();
        bytes[RECORD_COUNT..RECORD_COUNT + 4].copy_from_slice(&huge);
        let reason = "the last offset delta does not match the count";
        assert_eq!(validate(bytes.clone()), count(i32::MAX, reason));
        bytes[LAST_OFFSET_DELTA..LAST_OFFSET_DELTA + 4].copy_from_slice(&last);
        let reason = "the batch contains fewer records";
        assert_eq!(validate(bytes.clone()), count(i32::MAX, reason));

        let opened = batch(&with_crc(bytes)).records(LIMIT).unwrap();
        let opened: Vec<_> = opened.collect();
        assert_eq!(opened.len(), 4);
        assert_eq!(opened[3], Err(BatchError::Count { count: i32::MAX, reason }));
    }
}

#[test]
fn wrong_count_is_rejected() {
    let bytes = patched(RECORD_COUNT, &2_i32.to_be_bytes());
    assert_eq!(validate(bytes), count(2, "the last offset delta does not match the count"));
    let mut bytes = patched(RECORD_COUNT, &2_i32.to_be_bytes());
    bytes[LAST_OFFSET_DELTA..LAST_OFFSET_DELTA + 4].copy_from_slice(&1_i32.to_be_bytes());
    assert_eq!(validate(bytes), count(2, "unexpected bytes follow the last record"));
    let bytes = patched(RECORD_COUNT, &(-1_i32).to_be_bytes());
    assert_eq!(validate(bytes), count(-1, "the count cannot be negative"));
    let bytes = patched(RECORD_COUNT, &0_i32.to_be_bytes());
    assert_eq!(validate(bytes), count(0, "a batch must contain at least one record"));
}

#[test]
fn non_consecutive_offsets_are_rejected() {
    let reason = "the offset does not increase or is outside the batch";
    let second = FIRST_RECORD + RECORD_SIZE + 3;
    for delta in [0, 4, 6, 1] {
        // In zigzag encoding, 0 is 0, 4 is 2, 6 is 3 and 1 is -1. The correct byte is 2.
        let index = if delta == 4 { 2 } else { 1 };
        assert_eq!(validate(patched(second, &[delta])), record(index, reason));
    }
}

#[test]
fn invalid_field_lengths_are_rejected() {
    let first = |at, byte| validate(patched(FIRST_RECORD + at, &[byte]));
    assert_eq!(first(0, 1), record(0, "invalid length"));
    assert_eq!(first(0, 0x7f), record(0, "invalid length"));
    assert_eq!(first(0, 0), record(0, "invalid attributes"));
    assert_eq!(first(4, 3), record(0, "invalid key"));
    assert_eq!(first(4, 8), record(0, "invalid key"));
    assert_eq!(first(5, 2), record(0, "invalid headers"));
    assert_eq!(first(5, 8), record(0, "invalid value"));
    assert_eq!(first(6, 2), record(0, "invalid headers"));
    assert_eq!(first(6, 1), record(0, "invalid headers"));
    // A record that extends into the next one has trailing bytes after its headers.
    assert_eq!(first(0, 14), record(0, "invalid headers"));
}

#[test]
fn unknown_codec_is_rejected() {
    for id in 5..8 {
        assert_eq!(validate(patched(21, &id_bytes(id))), Err(BatchError::Codec { id }));
    }
}

fn id_bytes(id: i16) -> [u8; 2] {
    id.to_be_bytes()
}

#[test]
fn invalid_compressed_data_is_rejected() {
    for codec in Compression::ALL.into_iter().skip(1) {
        let bytes = patched(21, &id_bytes(codec as i16));
        let found = validate(bytes);
        assert!(
            matches!(found, Err(BatchError::Compressed { .. } | BatchError::TooLarge { .. })),
            "{codec:?}: {found:?}"
        );
    }
}

#[test]
fn an_empty_batch_is_not_built() {
    let built = BatchBuilder::new(Compression::None).build();
    let reason = "a batch must contain at least one record";
    assert_eq!(built, Err(BatchError::Count { count: 0, reason }));
}

/// Compaction may leave an empty batch to preserve its producer's sequence. Readers skip it, but
/// producers may not send one.
#[test]
fn an_empty_batch_is_read() {
    let mut bytes = timed(Compression::None, &[1]).to_vec();
    bytes.truncate(FIRST_RECORD);
    bytes[8..12].copy_from_slice(&49_i32.to_be_bytes());
    bytes[RECORD_COUNT..].copy_from_slice(&0_i32.to_be_bytes());
    let empty = batch(&with_crc(bytes));
    assert_eq!(empty.records(LIMIT).unwrap().count(), 0);
    assert_eq!(empty.first_with(1, LIMIT), Ok(None));
    assert!(empty.validate(LIMIT).is_err());
}

/// The body must consist entirely of records.
#[test]
fn trailing_byte_after_the_records_is_rejected() {
    let mut bytes = timed(Compression::None, &[1]).to_vec();
    bytes.push(0);
    let length = i32::try_from(bytes.len()).unwrap() - 12;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    assert_eq!(validate(bytes), count(1, "unexpected bytes follow the last record"));
    let nothing = Bytes::new();
    assert!(matches!(Batch::parse(&nothing), Err(BatchError::Cut { needed: 61, left: 0 })));
}
