//! Rebuilds the set of recently seen records from a topic. The set detects duplicates from a source
//! whose changes have no fixed order, such as ServiceNow.
//!
//! The set is too large for a resume token, so each connection must rebuild it (rule P5 in
//! `internals/invariants.md`).

use highwater_cdc::decode::{Overlap, hw_header};
use highwater_kafka_client::KafkaError;

use super::log::{Log, Scan, TopicPartition};

/// The number of offsets read at a time.
const STRIDE: i64 = 2_000;

/// Scans the topic backwards from `offset` and collects the records that were committed at time
/// `from` or later.
///
/// The scan does not end at the first record that is older than `from`. That record may be a
/// redelivery, with newer records before it in the topic. The scan therefore continues past
/// `look_back` older records.
///
/// After that, the scan ends at an older record whose `repeats_from_us` differs from that of the
/// following record. Records with equal values were sent while the source had the same stored
/// offset.
pub(crate) async fn read_back(
    log: &dyn Log,
    source: &TopicPartition,
    (offset, from): (i64, i64),
    look_back: u64,
) -> Result<Overlap, KafkaError> {
    let max_distance = look_back.saturating_add(4 * Overlap::CAPACITY as u64);
    let start = log.start_offset(source).await?.max(offset.saturating_sub_unsigned(max_distance));
    let mut overlap = Overlap::default();
    let mut end = offset;
    let mut older_count = 0;
    let mut following_repeats_from = None;
    while end > start {
        let stride = start.max(end - STRIDE)..end;
        end = stride.start;
        let mut scan = Scan::retained(log, source, stride);
        let mut headers = Vec::new();
        while let Some(record) = scan.next().await? {
            headers.extend(hw_header(&record.headers));
        }

        for hw in headers.iter().rev() {
            if hw.commit_time_us >= Some(from) {
                overlap.insert(hw, from);
            } else if older_count < look_back || hw.repeats_from_us == following_repeats_from {
                older_count += 1;
            } else {
                return Ok(overlap);
            }
            following_repeats_from = hw.repeats_from_us;
        }
    }
    Ok(overlap)
}
