//! Checks that the log has not lost records that were written before the source offset was stored.
//! Resuming from that offset would skip the lost changes.

use highwater_cdc::decode::hw_header;
use highwater_connector::{ConnectorError, ErrorKind, Routing, Tail, TailEntry, start_over_remedy};
use highwater_kafka_client::{ErrorCode, KafkaError, OffsetSpec, ReadRecord, Reader};

/// Bytes to fetch when reading one record.
const FETCH_BYTES: u32 = 64 << 10;

/// The result of looking up a record in the log, to verify that the record was not lost after its
/// source offset was stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TailLookup {
    /// The topic or partition does not exist.
    NoPartition,
    /// The record does not exist. The partition spans `start..end`.
    NoRecord {
        /// The log start offset.
        start: i64,
        /// The high watermark.
        end: i64,
    },
    /// A record exists at the offset.
    Record {
        /// The record's identity as text. Empty without an `hw` header.
        id: String,
        /// The high watermark.
        end: i64,
    },
}

/// The result of checking that the log still has a record that was written before the source offset
/// was stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TailCheck {
    /// The record exists and is the last in its partition.
    Last,
    /// No records were lost, but the partition may have newer records than the one checked.
    Passes,
    /// The log has lost records that were written before the source offset was stored. The string
    /// describes the loss.
    Behind(String),
}

/// Decides whether the log has lost the record that `entry` describes, given the lookup result
/// `found`. A record that retention or compaction removed does not count as lost.
pub(crate) fn judge(entry: &TailEntry, found: &TailLookup) -> TailCheck {
    let TailEntry { topic, partition, offset, id } = entry;
    match found {
        TailLookup::NoPartition => TailCheck::Behind(format!(
            "the stored offset relies on record {offset} of {topic}-{partition}, which no longer exists"
        )),
        TailLookup::NoRecord { end, .. } | TailLookup::Record { end, .. } if end <= offset => {
            TailCheck::Behind(format!(
                "the stored offset relies on record {offset} of {topic}-{partition}, \
                 which ends at {end}"
            ))
        }
        TailLookup::NoRecord { .. } => TailCheck::Passes,
        TailLookup::Record { id: other, .. } if other != id => TailCheck::Behind(format!(
            "the stored offset relies on record {offset} of {topic}-{partition} being {id:?}, but that record \
             is {other:?}"
        )),
        TailLookup::Record { end, .. } if *end == offset + 1 => TailCheck::Last,
        TailLookup::Record { .. } => TailCheck::Passes,
    }
}

/// Checks that the log still has the records listed in a stored offset's `hw.tail` header. Returns
/// true if the log may have records after the stored offset.
///
/// Only a source with a trail (a single change topic) can rule out later records. With per-table
/// topics, the header lists only the partitions that were written last.
///
/// # Errors
/// `LOG_BEHIND_OFFSETS` with the offsets, or the log's error.
pub(crate) async fn check(
    reader: &Reader,
    connector: &str,
    routing: &Routing,
    tail: &Tail,
) -> Result<bool, ConnectorError> {
    let mut may_hold_more = true;
    for entry in &tail.0 {
        let found = look_up(reader, entry)
            .await
            .map_err(|error| crate::storage::clients::log_error(&error))?;
        match judge(entry, &found) {
            TailCheck::Last => {
                may_hold_more &= !matches!(routing, Routing::Trail(trail) if *trail == entry.topic);
            }
            TailCheck::Passes => {}
            TailCheck::Behind(what) => return Err(log_behind_error(connector, what)),
        }
    }
    Ok(may_hold_more)
}

fn log_behind_error(connector: &str, what: String) -> ConnectorError {
    ConnectorError::stop(
        "LOG_BEHIND_OFFSETS",
        ErrorKind::Position,
        what,
        start_over_remedy("restore the topic, or accept the loss of its records and start over"),
    )
    .of(connector)
    .keeping("the stored offset; nothing was read from the source")
}

async fn look_up(reader: &Reader, entry: &TailEntry) -> Result<TailLookup, KafkaError> {
    match fetch_entry(reader, entry).await {
        Err(KafkaError::UnknownPartition { .. }) => Ok(TailLookup::NoPartition),
        Err(error) if error.is(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            Ok(TailLookup::NoPartition)
        }
        other => other,
    }
}

async fn fetch_entry(reader: &Reader, entry: &TailEntry) -> Result<TailLookup, KafkaError> {
    let TailEntry { topic, partition, offset, .. } = entry;
    let start = reader.list_offset(topic, *partition, OffsetSpec::Earliest).await?;
    let start = start.map_or(0, |listed| listed.offset);
    // Use the high watermark, not the last stable offset: records that an open transaction holds
    // back are not lost.
    let end = reader.fetch(topic, *partition, start, 1).await?.watermarks.high_watermark;
    if *offset < start || *offset >= end {
        return Ok(TailLookup::NoRecord { start, end });
    }

    match reader.fetch(topic, *partition, *offset, FETCH_BYTES).await {
        Ok(fetched) => Ok(fetched.records.first().filter(|first| first.offset == *offset).map_or(
            TailLookup::NoRecord { start, end },
            |first| TailLookup::Record { id: identity(first), end },
        )),
        // Retention deleted the record between the two requests.
        Err(error) if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) => {
            Ok(TailLookup::NoRecord { start: *offset + 1, end })
        }
        Err(error) => Err(error),
    }
}

/// Returns a record's identity as text. Empty if it has no readable `hw` header.
fn identity(record: &ReadRecord) -> String {
    hw_header(&record.headers).map(|hw| hw.record_id().to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> TailEntry {
        TailEntry { topic: "shop".to_owned(), partition: 0, offset: 7, id: "g:p:1:0".to_owned() }
    }

    fn record(id: &str, end: i64) -> TailLookup {
        TailLookup::Record { id: id.to_owned(), end }
    }

    #[test]
    fn matching_record_passes_and_shows_whether_it_is_the_last() {
        assert_eq!(judge(&entry(), &record("g:p:1:0", 8)), TailCheck::Last);
        assert_eq!(judge(&entry(), &record("g:p:1:0", 9)), TailCheck::Passes);
    }

    #[test]
    fn log_ending_at_or_before_the_entry_fails_with_both_offsets() {
        for end in [0, 3, 7] {
            let TailCheck::Behind(what) = judge(&entry(), &TailLookup::NoRecord { start: 0, end })
            else {
                panic!("end {end} passed");
            };
            assert!(what.contains("record 7 of shop-0") && what.contains(&format!("at {end}")));
        }
    }

    #[test]
    fn different_identity_fails_and_names_both() {
        let TailCheck::Behind(what) = judge(&entry(), &record("h:p:1:0", 8)) else {
            panic!("another identity passed");
        };
        assert!(what.contains("g:p:1:0") && what.contains("h:p:1:0"));
        assert!(matches!(judge(&entry(), &record("", 8)), TailCheck::Behind(_)));
    }

    #[test]
    fn missing_topic_fails() {
        assert!(matches!(judge(&entry(), &TailLookup::NoPartition), TailCheck::Behind(_)));
    }

    #[test]
    fn record_removed_by_retention_or_compaction_passes() {
        assert_eq!(judge(&entry(), &TailLookup::NoRecord { start: 9, end: 12 }), TailCheck::Passes);
        assert_eq!(judge(&entry(), &TailLookup::NoRecord { start: 0, end: 12 }), TailCheck::Passes);
    }
}
