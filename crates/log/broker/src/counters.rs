//! Broker metrics, recorded through the `metrics` facade.

use std::time::Instant;

use metrics::{counter, describe_counter, describe_gauge, describe_histogram, gauge, histogram};

/// Registers the descriptions of the broker's and the coordinators' metrics.
pub fn describe_metrics() {
    highwater_coordinator::describe_metrics();
    describe_gauge!("highwater_kafka_connections", "Open connections");
    describe_counter!("highwater_kafka_connections_total", "Connections served since startup");
    describe_counter!(
        "highwater_kafka_connections_refused_total",
        "Connections rejected because the connection limit was reached"
    );
    describe_counter!(
        "highwater_kafka_connections_closed_total",
        "Connections closed because the client sent invalid data or timed out"
    );
    describe_counter!(
        "highwater_kafka_connections_replaced_total",
        "Connections closed before their first request to make room for new ones"
    );
    describe_counter!(
        "highwater_kafka_logins_total",
        "Logins, by mechanism and outcome: done, failed, or throttled (too many failed logins from the address)"
    );
    describe_counter!("highwater_kafka_received_bytes_total", "Request bytes received");
    describe_counter!("highwater_kafka_sent_bytes_total", "Response bytes sent");
    describe_counter!("highwater_kafka_requests_total", "Requests answered, by API");
    describe_counter!("highwater_kafka_errors_total", "Errors in responses, by API and error code");
    describe_histogram!(
        "highwater_kafka_request_seconds",
        metrics::Unit::Seconds,
        "Time from request to response, by API; includes the time a Fetch waits for data"
    );
    // Initialize to zero so that monitoring sees the first event as an increase.
    for counter in ["refused", "closed", "replaced"] {
        counter!(format!("highwater_kafka_connections_{counter}_total")).absolute(0);
    }
}

/// A guard that counts a connection as open until it is dropped.
pub(crate) struct OpenConnection(());

impl OpenConnection {
    pub(crate) fn count() -> Self {
        counter!("highwater_kafka_connections_total").increment(1);
        gauge!("highwater_kafka_connections").increment(1.0);
        Self(())
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        gauge!("highwater_kafka_connections").decrement(1.0);
    }
}

/// Counts a connection that was rejected at the connection limit.
pub(crate) fn connection_rejected() {
    counter!("highwater_kafka_connections_refused_total").increment(1);
}

/// Counts a connection that was closed to make room for a new one, because it had not yet sent a
/// request.
pub(crate) fn replaced() {
    counter!("highwater_kafka_connections_replaced_total").increment(1);
}

/// Counts a finished login attempt by mechanism and outcome.
pub(crate) fn login(mechanism: &'static str, outcome: &'static str) {
    counter!("highwater_kafka_logins_total", "mechanism" => mechanism, "outcome" => outcome)
        .increment(1);
}

/// Counts a connection that was closed because of invalid input or a timeout.
pub(crate) fn closed_for_cause() {
    counter!("highwater_kafka_connections_closed_total").increment(1);
}

/// Counts received request bytes, excluding the length prefix.
pub(crate) fn received(bytes: usize) {
    counter!("highwater_kafka_received_bytes_total").increment(bytes as u64);
}

/// Counts sent response bytes, including the length prefix.
pub(crate) fn sent(bytes: usize) {
    counter!("highwater_kafka_sent_bytes_total").increment(bytes as u64);
}

/// Counts an answered request and records its latency. `began` is the time at which it was read.
pub(crate) fn answered(api: &'static str, began: Instant) {
    counter!("highwater_kafka_requests_total", "api" => api).increment(1);
    histogram!("highwater_kafka_request_seconds", "api" => api).record(began.elapsed());
}

/// Counts an error code in a response.
pub(crate) fn failed(api: &'static str, error: &'static str) {
    counter!("highwater_kafka_errors_total", "api" => api, "error" => error).increment(1);
}
