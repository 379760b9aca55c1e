//! A consumer's state and counters.

use serde_json::Value;

/// A consumer's connection state and counters, which an application can export as metrics.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// Whether the consumer is connected to the server.
    pub connected: bool,
    /// The number of failures that were retried.
    pub retries: u64,
    /// The code of the last failure.
    pub last_error: Option<String>,
    /// Bytes of JSON received.
    pub bytes: u64,
    /// The number of changes delivered, including repeats.
    pub changes: u64,
    /// The number of gaps delivered.
    pub gaps: u64,
    /// The position after the last delivered batch.
    pub received: Option<String>,
    /// The stream position that the consumer last read from its checkpoint store.
    pub committed: Option<String>,
    /// A hash of the stream's rules and encoding, as reported by the server. The server rejects a
    /// checkpoint that was saved while the stream had a different hash.
    pub contract: Option<String>,
    /// The last heartbeat record from the server. Its `lag` field shows how far the consumer is
    /// behind.
    pub heartbeat: Option<Value>,
    /// Whether this consumer started at `earliest` after retention had deleted records.
    pub history_incomplete: bool,
}
