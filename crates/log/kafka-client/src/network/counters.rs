//! Client metrics, reported through the `metrics` facade. They cover all readers, writers and admin
//! clients of the process.

use metrics::{counter, describe_counter, describe_gauge, gauge};

use super::connection::{CallError, Connection};

const CONNECTIONS: &str = "highwater_kafka_client_connections";
const CONNECTS: &str = "highwater_kafka_client_connects_total";
const UNANSWERED: &str = "highwater_kafka_client_unanswered_total";

/// Registers the descriptions of the client's metrics.
pub fn describe_metrics() {
    describe_gauge!(
        CONNECTIONS,
        "Open connections from the server's internal clients to the Kafka that stores the log (an external \
         cluster or the embedded broker)"
    );
    describe_counter!(
        CONNECTS,
        "Connection attempts by the server's internal clients to the Kafka that stores the log, by outcome: \
         done, lost (retried), or denied (TLS or authentication failed; retrying does not help)"
    );
    describe_counter!(
        UNANSWERED,
        "Requests from the server's internal clients to Kafka that timed out; each timeout closes its \
         connection"
    );
    // Start the counters at zero, so that the first event shows as an increase.
    for outcome in ["done", "lost", "denied"] {
        counter!(CONNECTS, "outcome" => outcome).absolute(0);
    }
    counter!(UNANSWERED).absolute(0);
}

/// Counts a connection attempt by outcome.
pub(super) fn connect(outcome: &Result<Connection, CallError>) {
    let outcome = match outcome {
        Ok(_) => "done",
        Err(CallError::Denied(_)) => "denied",
        Err(_) => "lost",
    };
    counter!(CONNECTS, "outcome" => outcome).increment(1);
}

/// Counts a request timeout.
pub(super) fn unanswered() {
    counter!(UNANSWERED).increment(1);
}

/// Guard that counts a connection as open until it is dropped.
pub(super) struct OpenConnection(());

impl OpenConnection {
    pub(super) fn count() -> Self {
        gauge!(CONNECTIONS).increment(1);
        Self(())
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        gauge!(CONNECTIONS).decrement(1);
    }
}
