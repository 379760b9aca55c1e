//! Finds the first record of a topic that was committed in the source database at or after a given
//! time (rule L6 in `internals/invariants.md`).
//!
//! The log's time index contains append times, not commit times. Apart from clock skew, a record is
//! never appended before it is committed. The index therefore gives a safe offset at which to start
//! scanning.

use std::time::Duration;

use highwater_cdc::baseline::is_baseline;
use highwater_kafka_client::{KafkaError, OffsetSpec, Watermarks};
use jiff::Timestamp;

use crate::source::log::{Log, Scan, TopicPartition, decode};

/// The result of a lookup by time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lookup {
    /// The offset of the first record committed at or after the time, or the end of the log if
    /// there is none.
    At(i64),
    /// Retention may have deleted records that were committed at or after the requested time,
    /// because no record from before that time remains.
    Gone,
}

/// Finds the first record, in log order, that was committed at or after `time`. Later records may
/// have earlier commit times.
pub(crate) async fn by_time(
    log: &dyn Log,
    source: &TopicPartition,
    watermarks: Watermarks,
    time: Timestamp,
    slack: Duration,
) -> Result<Lookup, KafkaError> {
    let appended = time.checked_sub(slack).unwrap_or(Timestamp::MIN);
    // Negative timestamps have special meanings in ListOffsets.
    let entry =
        log.list_offset(source, OffsetSpec::Timestamp(appended.as_millisecond().max(0))).await?;
    let entry =
        entry.map_or(watermarks.last_stable, |entry| entry.offset.min(watermarks.last_stable));
    // True once it is certain that retention has deleted no matching record: nothing was deleted, the
    // log still has an earlier record, or the time is in the future.
    let mut is_covered =
        watermarks.log_start == 0 || entry > watermarks.log_start || appended > Timestamp::now();
    let mut scan = Scan::new(log, source, entry..watermarks.last_stable);
    let offset = loop {
        let Some(record) = scan.next().await? else { break scan.reached() };
        if is_baseline(&record.headers) {
            continue;
        }
        // Do not skip an undecodable record: the session must stop there and report it.
        let Ok(change) = decode(&record) else { break record.offset };
        if change.commit_time_us().is_some_and(|commit| commit >= time.as_microsecond()) {
            break record.offset;
        }
        is_covered = true;
    };
    Ok(if is_covered { Lookup::At(offset) } else { Lookup::Gone })
}
