//! ListOffsets cases (KIP-734 and its fixes up to Kafka 3.8), run against Apache Kafka and
//! Highwater at every version. The expected results are under "ListOffsets" in
//! `docs/reference/kafka-compatibility.md`. If Apache Kafka's behaviour differs from the KIP or its
//! source code, the tests expect the observed behaviour.

use bytes::Bytes;
use highwater_protocol::records::{BatchBuilder, BatchHeader, Compression};
use highwater_protocol::{ErrorCode, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};

use crate::apache::batches::{batch, large, plain};
use crate::apache::clusters::{Side, both, found, fresh};

pub(crate) const LATEST: i64 = -1;
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const MAX_TIMESTAMP: i64 = -3;
/// A successful response that found no offset.
pub(crate) const NOTHING: OffsetResult = Ok((-1, -1, -1));

/// Offset, timestamp and leader epoch, or the error.
pub(crate) type OffsetResult = Result<(i64, i64, i32), ErrorCode>;

/// The isolation level: up to the high watermark, or up to the last stable offset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    Uncommitted,
    Committed,
}

/// Sends ListOffsets for partition 0 at every API version, asserts that the results agree, and
/// returns the newest version's result.
///
/// A version that does not support the special `timestamp` value must return `UNSUPPORTED_VERSION`.
/// Versions below 4 return no leader epoch (row 29 in `docs/reference/kafka-compatibility.md`).
pub(crate) fn ask_as(side: &mut Side, topic: &str, timestamp: i64, level: Level) -> OffsetResult {
    let since = match timestamp {
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        _ => 1,
    };
    let newest = ask_at(side, 11, topic, timestamp, level);
    let least = if level == Level::Committed { 2 } else { 1 };
    for version in least..=10 {
        let expected = match newest {
            _ if version < since => Err(ErrorCode::UNSUPPORTED_VERSION),
            Ok((offset, timestamp, _)) if version < 4 => Ok((offset, timestamp, -1)),
            newest => newest,
        };
        let answer = ask_at(side, version, topic, timestamp, level);
        assert_eq!(answer, expected, "{}: {timestamp} at version {version}", side.name);
    }
    newest
}

pub(crate) fn ask(side: &mut Side, topic: &str, timestamp: i64) -> OffsetResult {
    ask_as(side, topic, timestamp, Level::Uncommitted)
}

fn ask_at(
    side: &mut Side,
    version: i16,
    topic: &str,
    timestamp: i64,
    level: Level,
) -> OffsetResult {
    let asked = ListOffsetsPartition { timestamp, ..Default::default() };
    found(&side.list_as(version, topic, asked, i8::from(level == Level::Committed)))
}

/// Creates a topic that contains these batches, and returns its name.
fn holding(side: &mut Side, row: &str, settings: &[(&str, &str)], batches: &[Bytes]) -> String {
    let topic = fresh(row);
    side.topic(&topic, settings);
    for batch in batches {
        side.produce(&topic, batch.clone());
    }
    topic
}

/// Looks up each timestamp in a new topic that contains these batches, on both brokers.
fn found_in<const N: usize>(batches: &[Bytes], timestamps: [i64; N]) -> [OffsetResult; N] {
    found_with(&[], batches, timestamps)
}

fn found_with<const N: usize>(
    settings: &[(&str, &str)],
    batches: &[Bytes],
    timestamps: [i64; N],
) -> [OffsetResult; N] {
    both(|side| {
        let topic = holding(side, "row", settings, batches);
        timestamps.map(|timestamp| ask(side, &topic, timestamp))
    })
}

/// Builds one batch per timestamp.
fn singles(timestamps: &[i64]) -> Vec<Bytes> {
    timestamps.iter().map(|timestamp| plain(&[*timestamp])).collect()
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_1_empty_partition_has_no_max_timestamp() {
    let found = found_in(&[], [MAX_TIMESTAMP, LATEST, EARLIEST]);
    assert_eq!(found, [NOTHING, Ok((0, -1, 0)), Ok((0, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_2_one_batch() {
    let found = found_in(&[plain(&[100, 999, 200])], [MAX_TIMESTAMP, LATEST, EARLIEST]);
    assert_eq!(found, [Ok((1, 999, 0)), Ok((3, -1, 0)), Ok((0, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_3_the_four_codecs() {
    let codecs = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
    for codec in codecs {
        let found = found_in(&[batch(codec, &[100, 999, 200])], [MAX_TIMESTAMP]);
        assert_eq!(found, [Ok((1, 999, 0))], "{codec:?}");
    }
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_3_recompressed_by_the_topic() {
    let sent = [plain(&[100, 999, 200]), batch(Compression::Gzip, &[1, 2])];
    let found = found_with(&[("compression.type", "lz4")], &sent, [MAX_TIMESTAMP, LATEST]);
    assert_eq!(found, [Ok((1, 999, 0)), Ok((5, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_4_three_batches() {
    assert_eq!(found_in(&singles(&[100, 999, 200]), [MAX_TIMESTAMP]), [Ok((1, 999, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_6_last_record_does_not_have_the_max_timestamp() {
    let found = found_in(&singles(&[0, 1, 2, 3, 4, 6, 5]), [MAX_TIMESTAMP, LATEST]);
    assert_eq!(found, [Ok((5, 6, 0)), Ok((7, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_7_the_first_in_a_batch_wins_a_tie() {
    assert_eq!(found_in(&[plain(&[5, 9, 9, 3])], [MAX_TIMESTAMP]), [Ok((1, 9, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_8_the_first_batch_wins_a_tie() {
    assert_eq!(found_in(&singles(&[9, 9]), [MAX_TIMESTAMP]), [Ok((0, 9, 0))]);
}

/// Record size in bytes. Two such batches exceed a minimum-size segment.
const FILLER: usize = 700_000;
const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "1048576");

#[test]
#[ignore = "starts Apache Kafka"]
fn row_9_the_first_segment_wins_a_tie() {
    let batches =
        [plain(&[1, 2, 3]), large(4, FILLER), plain(&[9]), large(5, FILLER), plain(&[9, 5])];
    let found = found_with(&[SMALL_SEGMENTS], &batches, [MAX_TIMESTAMP, LATEST]);
    assert_eq!(found, [Ok((4, 9, 0)), Ok((8, -1, 0))]);
}

const STAMPED: (&str, &str) = ("message.timestamp.type", "LogAppendTime");

/// Produces `batches` to a LogAppendTime topic on both brokers, and looks up the maximum timestamp.
///
/// Returns the result with its timestamp set to 0. The flag is true if the timestamp was the append
/// time of a batch whose index is in `among`. Covers rows 10 to 12 in
/// `docs/reference/kafka-compatibility.md`.
fn stamped(batches: &[Bytes], among: &[usize]) -> (OffsetResult, bool) {
    both(|side| {
        let topic = fresh("row");
        side.topic(&topic, &[STAMPED]);
        let times: Vec<i64> = batches
            .iter()
            .map(|batch| {
                // Ensure that each batch gets a later append time.
                std::thread::sleep(std::time::Duration::from_millis(2));
                side.try_produce(&topic, batch.clone()).log_append_time_ms
            })
            .collect();
        let found = ask(side, &topic, MAX_TIMESTAMP);
        let time = found.map_or(-1, |(_, time, _)| time);
        let is_theirs = among.iter().any(|index| times[*index] == time);
        (found.map(|(offset, _, epoch)| (offset, 0, epoch)), is_theirs)
    })
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_10_log_append_time_of_one_batch() {
    assert_eq!(stamped(&[plain(&[5, 6, 7])], &[0]), (Ok((0, 0, 0)), true));
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_11_log_append_time_of_three_batches() {
    assert_eq!(stamped(&singles(&[5, 6, 7]), &[2]), (Ok((2, 0, 0)), true));
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_12_log_append_time_within_a_millisecond() {
    both(|side| {
        let topic = fresh("row");
        side.topic(&topic, &[STAMPED]);
        let mut times = Vec::new();
        // Produce until two batches share a millisecond, then look up the maximum timestamp.
        while times.len() < 2 || times[times.len() - 2] != times[times.len() - 1] {
            assert!(times.len() < 10_000, "{}: never two in one millisecond", side.name);
            times.push(side.try_produce(&topic, plain(&[5])).log_append_time_ms);
        }
        let last = times[times.len() - 1];
        let first = times.iter().position(|time| *time == last).unwrap();
        let found = ask(side, &topic, MAX_TIMESTAMP);
        assert_eq!(found, Ok((i64::try_from(first).unwrap(), last, 0)), "{}", side.name);
    });
}

/// Checks ListOffsets when the log start offset is in the middle of a segment (rows 20 and 21 in
/// `docs/reference/kafka-compatibility.md`).
#[test]
#[ignore = "starts Apache Kafka"]
fn row_20_and_21_below_the_log_start() {
    let found = both(|side| {
        let topic = holding(side, "row", &[], &singles(&[999, 5, 7]));
        assert_eq!(delete_records(side, &topic, 2), Ok(2));
        [MAX_TIMESTAMP, EARLIEST, LATEST, 6, 500].map(|timestamp| ask(side, &topic, timestamp))
    });
    let expected = [Ok((0, 999, 0)), Ok((2, -1, 0)), Ok((3, -1, 0)), Ok((2, 7, 0)), NOTHING];
    assert_eq!(found, expected);
}

fn delete_records(side: &mut Side, topic: &str, offset: i64) -> Result<i64, ErrorCode> {
    use highwater_protocol::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
    let topics = vec![DeleteRecordsTopic { name: topic.to_owned(), partitions }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 10_000 };
    let answer = side.client.call(2, &request).topics.remove(0).partitions.remove(0);
    if answer.error_code.is_ok() { Ok(answer.low_watermark) } else { Err(answer.error_code) }
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_22_retention_deletes_the_segment_with_the_max_timestamp() {
    let found = both(|side| {
        let settings = [SMALL_SEGMENTS, ("retention.bytes", "1000000")];
        let batches = [plain(&[100, 999]), large(5, FILLER), large(6, FILLER), large(7, FILLER)];
        let topic = holding(side, "row", &settings, &batches);
        side.until("retention has removed a segment", |side| {
            let [start, greatest] =
                [EARLIEST, MAX_TIMESTAMP].map(|spec| side.list(11, &topic, spec));
            // The log start offset advances before the segment is deleted.
            start.offset > 0 && greatest.timestamp < 999
        });
        [EARLIEST, MAX_TIMESTAMP, 100, LATEST].map(|timestamp| ask(side, &topic, timestamp))
    });
    assert_eq!(found, [Ok((3, -1, 0)), Ok((4, 7, 0)), NOTHING, Ok((5, -1, 0))]);
}

/// If all segments have expired, the active segment is rolled and deleted too.
#[test]
#[ignore = "starts Apache Kafka"]
fn retention_deletes_the_active_segment_when_all_have_expired() {
    let found = both(|side| {
        let batches = [plain(&[100, 999]), plain(&[5])];
        let topic = holding(side, "row", &[("retention.ms", "1000")], &batches);
        side.until("retention has removed everything", |side| {
            side.list(11, &topic, EARLIEST).offset == 3
        });
        [EARLIEST, MAX_TIMESTAMP, 100, LATEST].map(|timestamp| ask(side, &topic, timestamp))
    });
    assert_eq!(found, [Ok((3, -1, 0)), NOTHING, NOTHING, Ok((3, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_25_records_without_a_timestamp() {
    let found = found_in(&singles(&[-1, -1]), [MAX_TIMESTAMP, 0, LATEST]);
    assert_eq!(found, [Ok((0, -1, 0)), NOTHING, Ok((2, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_26_by_time() {
    let found = found_in(&[plain(&[100, 999, 200])], [150, 200, 999, 1000, 0]);
    let second = Ok((1, 999, 0));
    assert_eq!(found, [second, second, second, NOTHING, Ok((0, 100, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_27_special_timestamps_require_a_minimum_version() {
    let refused = Err(ErrorCode::UNSUPPORTED_VERSION);
    let found = both(|side| {
        let topic = holding(side, "row", &[], &[plain(&[100])]);
        let cases = [(-3, 6), (-4, 7), (-5, 8), (-6, 10), (-7, 11), (i64::MIN, 11)];
        let of_topic = cases.map(|(timestamp, version)| {
            ask_at(side, version, &topic, timestamp, Level::Uncommitted)
        });
        // The version is checked before the topic.
        let unknown = ask_at(side, 6, "no-such-topic", -3, Level::Uncommitted);
        (of_topic, unknown)
    });
    assert_eq!(found, ([refused; 6], refused));
}

#[test]
#[ignore = "starts Apache Kafka"]
fn the_special_timestamps_of_tiered_storage() {
    let found = found_in(&[plain(&[100, 999])], [-4, -5, -6]);
    assert_eq!(found, [Ok((0, -1, 0)), NOTHING, NOTHING]);
}

/// Checks that ListOffsets responses of versions 1 to 3 have no leader epoch.
///
/// Every test that calls [`ask_as`] also checks this, because an extra epoch would appear as
/// trailing bytes.
#[test]
#[ignore = "starts Apache Kafka"]
fn row_29_old_answers_have_no_leader_epoch() {
    let found = both(|side| {
        let topic = holding(side, "row", &[], &[plain(&[100, 999, 200])]);
        [1, 3, 4].map(|version| ask_at(side, version, &topic, LATEST, Level::Uncommitted))
    });
    assert_eq!(found, [Ok((3, -1, -1)), Ok((3, -1, -1)), Ok((3, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_30_thirty_records_in_order() {
    let timestamps: Vec<i64> = (0..=30).collect();
    let found = found_in(&singles(&timestamps), [MAX_TIMESTAMP, LATEST]);
    assert_eq!(found, [Ok((30, 30, 0)), Ok((31, -1, 0))]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_31_leader_epoch_is_checked_against_epoch_0() {
    let found = both(|side| {
        let topic = holding(side, "row", &[], &[plain(&[100])]);
        [-2, -1, 0, 1, 2].map(|current_leader_epoch| {
            [LATEST, MAX_TIMESTAMP, 50].map(|timestamp| {
                let asked =
                    ListOffsetsPartition { timestamp, current_leader_epoch, ..Default::default() };
                (4..=11)
                    .filter(|version| timestamp != MAX_TIMESTAMP || *version >= 7)
                    .map(|version| found(&side.list_as(version, &topic, asked.clone(), 0)))
                    .collect::<Vec<_>>()
            })
        })
    });
    let errors = found.map(|of_epoch| of_epoch[0][0].err());
    let newer = Some(ErrorCode::UNKNOWN_LEADER_EPOCH);
    assert_eq!(errors, [Some(ErrorCode::FENCED_LEADER_EPOCH), None, None, newer, newer]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn row_32_duplicate_partition_is_rejected() {
    let found = both(|side| {
        let topic = holding(side, "row", &[], &[plain(&[100])]);
        let partition = ListOffsetsPartition { timestamp: LATEST, ..Default::default() };
        let request = ListOffsetsRequest {
            topics: vec![ListOffsetsTopic {
                name: topic.clone(),
                partitions: vec![partition.clone(), partition],
            }],
            ..Default::default()
        };
        [1, 6, 11].map(|version| {
            let answer = side.client.call(version, &request);
            let partitions = answer.topics.into_iter().flat_map(|topic| topic.partitions);
            partitions.map(|partition| found(&partition)).collect::<Vec<_>>()
        })
    });
    // Apache Kafka returns one error entry for the two request entries.
    let once = vec![Err(ErrorCode::INVALID_REQUEST)];
    assert_eq!(found, [once.clone(), once.clone(), once]);
}

#[test]
#[ignore = "starts Apache Kafka"]
fn unknown_topic_or_partition_is_an_error() {
    let found = both(|side| {
        let topic = holding(side, "row", &[], &[]);
        let asked = ListOffsetsPartition { partition_index: 7, ..Default::default() };
        let partition =
            (1..=11).map(|version| found(&side.list_as(version, &topic, asked.clone(), 0)));
        let partition: Vec<_> = partition.collect();
        (partition, ask(side, "no-such-topic", LATEST))
    });
    let unknown = Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    assert_eq!(found, (vec![unknown; 11], unknown));
}

/// The leader recomputes the maximum timestamp instead of trusting the batch header.
#[test]
#[ignore = "starts Apache Kafka"]
fn wrong_max_timestamp_in_a_batch_header_is_corrected() {
    for codec in [Compression::None, Compression::Lz4] {
        let honest = batch(codec, &[100, 999, 200]);
        let lies = |header: &mut BatchHeader| header.max_timestamp = 5_000;
        let sent = crate::apache::batches::with_header(&honest, lies);
        let found = found_in(&[sent], [MAX_TIMESTAMP, 150, 1000]);
        assert_eq!(found, [Ok((1, 999, 0)), Ok((1, 999, 0)), NOTHING], "{codec:?}");
    }
}

/// Batches with a producer id are treated like any others.
#[test]
#[ignore = "starts Apache Kafka"]
fn idempotent_batches_count_for_max_timestamp() {
    let mut builder = BatchBuilder::new(Compression::None).producer(7, 0, 0);
    [3, 8, 5].iter().for_each(|timestamp| builder.push(*timestamp, None, Some(b"v"), &[]));
    let found = found_in(&[builder.build().unwrap()], [MAX_TIMESTAMP, LATEST]);
    assert_eq!(found, [Ok((1, 8, 0)), Ok((3, -1, 0))]);
}
