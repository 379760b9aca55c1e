//! Stream metrics, recorded through the `metrics` facade.

use metrics::{Unit, counter, describe_counter, describe_gauge};

/// Registers the descriptions of the stream metrics.
pub fn describe_metrics() {
    describe_gauge!("highwater_stream_sessions", "Open connections, by stream");
    describe_counter!("highwater_stream_records_total", "Records sent, by stream");
    describe_counter!(
        "highwater_stream_bytes_total",
        Unit::Bytes,
        "Bytes of messages sent, by stream"
    );
    describe_counter!(
        "highwater_stream_suppressed_total",
        "Duplicate records that were detected and not sent, by stream"
    );
    describe_counter!(
        "highwater_stream_closes_total",
        "Closed connections, by stream and reason code"
    );
    describe_counter!(
        "highwater_stream_refusals_total",
        "Rejected requests and connections, by reason code"
    );
    describe_gauge!(
        "highwater_stream_lag_seconds",
        Unit::Seconds,
        "Age of the oldest record not yet sent to a connected client, by stream; measured every 15 s"
    );
    describe_gauge!(
        "highwater_stream_retention_used_ratio",
        "Stream lag as a fraction of the topic's retention by time or size, by stream. At 1 or above, records \
         can be deleted before they are sent. Disconnected clients are not counted"
    );
    // Initialize to zero so that monitoring sees the first event as an increase.
    for code in ["position_gone", "history_changed"] {
        counter!("highwater_stream_refusals_total", "code" => code).absolute(0);
    }
}
