//! Where a time stands in a trail (rule L6).
//!
//! The log's index knows when records were appended, and a client asks when they were committed. No record is
//! appended before its commit, but for what two clocks differ by: so the index says where to start looking.

use std::time::Duration;

use highwater_kafka::{KafkaError, OffsetSpec, Watermarks};
use jiff::Timestamp;

use crate::source::log::{Log, Scan, TopicPartition, decode};

/// What a lookup found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lookup {
    /// The first record that was committed at the time or later has this offset; the end where there is none.
    At(i64),
    /// Nothing earlier is kept, and records were purged: they may have been committed at the time or later.
    Gone,
}

/// Looks for the first record in the order of the log, whatever the times of those behind it.
pub(crate) async fn by_time(
    log: &dyn Log,
    source: &TopicPartition,
    edges: Watermarks,
    time: Timestamp,
    slack: Duration,
) -> Result<Lookup, KafkaError> {
    let appended = time.checked_sub(slack).unwrap_or(Timestamp::MIN);
    // Below zero a timestamp asks for something else.
    let entry =
        log.list_offset(source, OffsetSpec::Timestamp(appended.as_millisecond().max(0))).await?;
    let entry = entry.map_or(edges.last_stable, |entry| entry.offset.min(edges.last_stable));
    let mut is_covered =
        edges.log_start == 0 || entry > edges.log_start || appended > Timestamp::now();
    let mut scan = Scan::new(log, source, entry..edges.last_stable);
    let offset = loop {
        let Some(record) = scan.next().await? else { break scan.reached() };
        // What cannot be decoded is not passed over: the session stops there, and says why.
        let Ok(change) = decode(&record) else { break record.offset };
        if change.commit_time_us().is_some_and(|commit| commit >= time.as_microsecond()) {
            break record.offset;
        }
        is_covered = true;
    };
    Ok(if is_covered { Lookup::At(offset) } else { Lookup::Gone })
}
