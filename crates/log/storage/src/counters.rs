//! The log's metrics, reported through the `metrics` facade.

use std::time::Duration;

use metrics::{
    Unit, counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram,
};

const SYNC: &str = "highwater_log_sync_seconds";
const ARCHIVED: &str = "highwater_log_archived_bytes_total";
const ARCHIVE_FAILURES: &str = "highwater_log_archive_failures_total";
const UNARCHIVED: &str = "highwater_log_unarchived_segments_total";
const HOLDS_BROKEN: &str = "highwater_log_holds_broken_total";
const COMPACTION: &str = "highwater_log_compaction_seconds";
const COMPACTION_READ: &str = "highwater_log_compaction_read_bytes_total";
const COMPACTION_WRITTEN: &str = "highwater_log_compaction_written_bytes_total";
const COMPACTION_REMOVED: &str = "highwater_log_compaction_removed_records_total";
const COMPACTION_FAILURES: &str = "highwater_log_compaction_failures_total";
const DIRTIEST: &str = "highwater_log_max_dirty_ratio";
const UNCLEANABLE: &str = "highwater_log_uncleanable_partitions";

/// Registers the descriptions of the log's metrics and initializes the counters and gauges to zero.
pub fn describe_metrics() {
    describe_histogram!(SYNC, Unit::Seconds, "Time taken to sync a partition's data to disk");
    describe_histogram!(
        COMPACTION,
        Unit::Seconds,
        "Duration of a compaction pass over a partition"
    );
    describe_counter!(COMPACTION_READ, Unit::Bytes, "Bytes of batches read by compaction");
    describe_counter!(COMPACTION_WRITTEN, Unit::Bytes, "Bytes of batches retained by compaction");
    describe_counter!(COMPACTION_REMOVED, Unit::Count, "Records removed by compaction");
    describe_counter!(COMPACTION_FAILURES, Unit::Count, "Failed compaction passes");
    describe_gauge!(
        DIRTIEST,
        "Highest ratio of uncompacted bytes among compacted partitions, from 0 to 1"
    );
    describe_gauge!(
        UNCLEANABLE,
        "Compacted partitions that are temporarily skipped because a compaction pass failed"
    );
    describe_counter!(HOLDS_BROKEN, "Retention holds that were broken because the log was full");
    describe_counter!(ARCHIVED, Unit::Bytes, "Bytes of segments copied to the archive");
    describe_counter!(ARCHIVE_FAILURES, "Failed attempts to archive a segment");
    describe_counter!(
        UNARCHIVED,
        "Segments that were removed without being archived, because the log was full"
    );
    // Publish zeros at startup, so that alerts can distinguish zero from missing data.
    let compaction = [COMPACTION_READ, COMPACTION_WRITTEN, COMPACTION_REMOVED, COMPACTION_FAILURES];
    for counter in
        [HOLDS_BROKEN, ARCHIVED, ARCHIVE_FAILURES, UNARCHIVED].into_iter().chain(compaction)
    {
        counter!(counter).absolute(0);
    }

    for gauge in [DIRTIEST, UNCLEANABLE] {
        gauge!(gauge).set(0.0);
    }
}

/// Counts a retention hold that was overridden to free space.
pub(crate) fn hold_broken() {
    counter!(HOLDS_BROKEN).increment(1);
}

/// Counts the bytes of an archived segment.
pub(crate) fn archived(bytes: u64) {
    counter!(ARCHIVED).increment(bytes);
}

/// Counts a failed attempt to archive a segment.
pub(crate) fn archive_failed() {
    counter!(ARCHIVE_FAILURES).increment(1);
}

/// Counts segments that were deleted without being archived.
pub(crate) fn unarchived(segments: usize) {
    counter!(UNARCHIVED).increment(segments as u64);
}

/// Records the duration of a successful sync.
pub(crate) fn synced(took: Duration) {
    histogram!(SYNC).record(took);
}

/// Updates the compaction metrics after a pass that ended without an error, even if it was stopped
/// early.
pub(crate) fn cleaned(bytes_read: u64, bytes_written: u64, records_removed: u64, took: Duration) {
    histogram!(COMPACTION).record(took);
    counter!(COMPACTION_READ).increment(bytes_read);
    counter!(COMPACTION_WRITTEN).increment(bytes_written);
    counter!(COMPACTION_REMOVED).increment(records_removed);
}

/// Counts a failed compaction pass.
pub(crate) fn clean_failed() {
    counter!(COMPACTION_FAILURES).increment(1);
}

/// Sets two compaction gauges: the highest uncompacted fraction of any partition, and the number of
/// partitions that cannot be compacted.
pub(crate) fn set_compaction_gauges(greatest_ratio: f64, uncleanable: u32) {
    gauge!(DIRTIEST).set(greatest_ratio);
    gauge!(UNCLEANABLE).set(f64::from(uncleanable));
}
