//! Rebuilds the duplicate filter of an unordered source (rule P5). Its identities do not fit into a
//! `pos`, so a connection reads them back from the topic.

use highwater_cdc::decode::{Overlap, hw_header};
use highwater_kafka::KafkaError;

use super::log::{Log, Scan, TopicPartition};

/// The number of offsets read at a time.
const STRIDE: i64 = 2_000;

/// Collects the records before `offset` that were committed at `from` or later.
///
/// An older record does not end the search: it may repeat a page whose first delivery, further back,
/// included newer records. The search therefore passes `look_back` older records, and then all that
/// were sent from the same stored offset.
pub(crate) async fn read_back(
    log: &dyn Log,
    source: &TopicPartition,
    (offset, from): (i64, i64),
    look_back: u64,
) -> Result<Overlap, KafkaError> {
    let reach = look_back.saturating_add(4 * Overlap::CAPACITY as u64);
    let start = log.start_offset(source).await?.max(offset.saturating_sub_unsigned(reach));
    let (mut overlap, mut end, mut older, mut later) = (Overlap::default(), offset, 0, None);
    while end > start {
        let stride = start.max(end - STRIDE)..end;
        end = stride.start;
        let (mut scan, mut headers) = (Scan::retained(log, source, stride), Vec::new());
        while let Some(record) = scan.next().await? {
            headers.extend(hw_header(&record.headers));
        }
        for hw in headers.iter().rev() {
            if hw.commit_time_us >= Some(from) {
                overlap.insert(hw, from);
            } else if older < look_back || hw.repeats_from_us == later {
                older += 1;
            } else {
                return Ok(overlap);
            }
            later = hw.repeats_from_us;
        }
    }
    Ok(overlap)
}
