//! A sink's dead letters, and a webhook's requests.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json::open_enum;

/// The selection of a page of dead letters.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetterQuery {
    /// The ID after which the page starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The most letters: 50 by default, and at most 500.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
    /// Whether resolved letters are listed too.
    #[serde(default, deserialize_with = "crate::scalar::truth")]
    pub all: bool,
}

open_enum! {
    /// The way in which a sink replays letters.
    ReplayMethod {
        /// The stored record is sent again, out of order.
        Resend = "resend",
        /// The source reads the current row.
        Reread = "reread",
        /// Letters can only be dismissed.
        Unsupported = "unsupported",
    }
}

/// A page of dead letters.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetters {
    /// The dead-letter topic.
    pub topic: String,
    /// The number of all pending letters.
    pub pending: String,
    /// The way in which they are replayed.
    pub replay: ReplayMethod,
    /// The `after` of the next page, if there is one.
    pub next: Option<String>,
    /// The letters, oldest first.
    pub dead_letters: Vec<DeadLetter>,
}

open_enum! {
    /// The state of a dead letter.
    LetterState {
        /// The letter awaits a decision.
        Pending = "pending",
        /// The letter was replayed or dismissed.
        Resolved = "resolved",
    }
}

/// A record that a sink has skipped. Its cause and origin are null if they were not stored.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetter {
    /// `OFFSET` or `PARTITION:OFFSET` in the dead-letter topic.
    pub id: String,
    /// The record's timestamp.
    pub at: Option<String>,
    /// The letter's state.
    pub state: LetterState,
    /// The error code.
    pub code: Option<String>,
    /// The cause.
    pub what: Option<String>,
    /// The original topic.
    pub topic: Option<String>,
    /// The original partition.
    pub partition: Option<i32>,
    /// The original offset.
    pub offset: Option<String>,
    /// The table of a database change.
    pub table: Option<String>,
    /// The start of the record's key.
    pub key: Option<String>,
}

/// The letters to replay or dismiss.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeadLetterIds {
    /// From 1 to 500 IDs.
    pub ids: Vec<String>,
}

/// The results of a replay or dismissal.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeadLetterResults {
    /// The consequences of the replay.
    pub note: Option<String>,
    /// The IDs that exceeded the limits of one request, and must be sent again.
    pub remaining: Vec<String>,
    /// The result for each other letter.
    pub results: Vec<LetterResult>,
}

open_enum! {
    /// The effect of a request on a letter.
    LetterResolution {
        /// The receiver has accepted the record.
        Delivered = "delivered",
        /// The current rules or transforms drop the record.
        Excluded = "excluded",
        /// The letter is pending until the source has read the row again.
        Requested = "requested",
        /// The letter was resolved without a replay.
        Dismissed = "dismissed",
        /// The letter stays pending.
        Failed = "failed",
    }
}

/// The result for one letter.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct LetterResult {
    /// The effect.
    pub state: LetterResolution,
    /// The requested read, or the cause of the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
    /// The letter's ID.
    pub id: String,
}

/// The latest requests of a webhook's task.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Attempts {
    /// The requests, newest first.
    pub attempts: Vec<Attempt>,
}

/// One HTTP request of a webhook.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Attempt {
    /// The time at which it was sent.
    pub at: String,
    /// Its idempotency key.
    pub id: String,
    /// The HTTP method.
    pub method: String,
    /// The number of records in it.
    pub records: usize,
    /// The status of the response, if one arrived.
    pub status: Option<u16>,
    /// The cause of the failure. Null if the request succeeded.
    // A missing member is an error, because null is good news.
    #[serde(deserialize_with = "Option::deserialize")]
    pub error: Option<String>,
    /// The time until the response's headers, or until the failure.
    pub duration_ms: u32,
    /// The start of the response's body.
    pub response: String,
    /// The rows of its first ten records.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<AttemptRow>,
    /// The first 8 KiB of its body. Absent for a test request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub body: Option<String>,
    /// Whether the body is longer.
    #[serde(default)]
    pub is_body_truncated: bool,
    /// Whether it can be sent again while its task runs.
    #[serde(default)]
    pub can_resend: bool,
}

/// The request to send again.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AttemptId {
    /// The idempotency key of one of the task's latest requests.
    pub id: String,
}

/// A made-up row, which a webhook sends as an insert.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Sample {
    /// The table, such as `public.orders`.
    pub table: String,
    /// The columns with their values.
    pub row: serde_json::Map<String, serde_json::Value>,
    /// The key's columns. The default is the row's first column.
    #[serde(default)]
    pub key: Vec<String>,
}

/// The row that a record in a webhook's request is about.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct AttemptRow {
    /// The table.
    pub table: String,
    /// The key as the receiver gets it, such as `id=7`. Null if the record has none.
    pub key: Option<String>,
    /// The operation, such as `insert`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
}
