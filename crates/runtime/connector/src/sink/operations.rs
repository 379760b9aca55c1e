//! The types with which operators inspect a sink and replay its dead letters.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use serde::Serialize;

use super::{LogRecord, SinkRecord};
use crate::{ConnectorError, SideTopics};

/// The worker's settings on which a sink's own settings can depend.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WorkerOptions {
    /// Whether records pass transforms before they reach the sink.
    pub has_transforms: bool,
    /// Whether bad records are skipped and written to a dead-letter topic.
    pub keeps_dead_letters: bool,
}

/// A sink's rules and masks, in the JSON form of a data stream's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RuleSettings {
    /// The list of rules.
    pub rules: serde_json::Value,
    /// The list of masks.
    pub masks: serde_json::Value,
}

/// The way in which a sink's dead letters are replayed.
pub enum Replay {
    /// They cannot be replayed, for this reason.
    Unsupported(&'static str),
    /// The records are sent again, out of order.
    Resend(Box<dyn Resender>),
    /// The source reads the rows again, so that an old change never overwrites a newer row.
    Reread {
        /// Whether a snapshot of a whole table removes the rows that the source no longer has.
        removes_rows: bool,
    },
}

/// Sends dead letters to a sink's target, apart from the sink's tasks.
#[async_trait]
pub trait Resender: Send {
    /// Has the contract of [`super::SinkTask::reads_raw`].
    fn reads_raw(&self, record: &LogRecord) -> bool;

    /// Sends a record once, without retrying. `topic_id` is the id of its original topic. Returns
    /// false if the sink's settings exclude the record.
    ///
    /// # Errors
    /// If the target did not confirm the record.
    async fn resend(
        &mut self,
        record: &SinkRecord,
        topic_id: &str,
        topics: &dyn SideTopics,
    ) -> Result<bool, ConnectorError>;
}

/// The row that a record in a request is about.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptedRow {
    /// The table's qualified name.
    pub table: String,
    /// The key, without any value that the sink hides from its receiver.
    pub key: Option<String>,
    /// The operation, such as `insert`.
    pub operation: &'static str,
}

/// The content of a request.
#[derive(Clone, Default)]
pub struct AttemptContent {
    /// The rows of its first records.
    pub rows: Vec<AttemptedRow>,
    /// The body as the receiver gets it.
    pub body: Bytes,
    /// The means to send it again. `None` if it could overwrite newer rows.
    pub repeater: Option<Arc<dyn RequestRepeater>>,
}

/// Shows no row data.
impl fmt::Debug for AttemptContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AttemptContent").finish_non_exhaustive()
    }
}

/// A past request that an operator can send again.
#[async_trait]
pub trait RequestRepeater: Send + Sync {
    /// Sends the request once. Returns `None` if its task has ended, because the sink's URL or rules
    /// may have changed since.
    async fn repeat(&self) -> Option<(Attempt, AttemptContent)>;
}

/// An inserted row that an operator has made up.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SampleRow {
    /// The topic that the sink reads.
    pub topic: String,
    /// The table's qualified name.
    pub table: String,
    /// The key's columns with their values.
    pub key: serde_json::Value,
    /// All columns with their values.
    pub row: serde_json::Value,
}

/// One HTTP request of a sink. Only administrators may see it, because a response can quote rows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Attempt {
    /// The time at which the request was sent, in RFC 3339 with milliseconds.
    pub at: String,
    /// The request's idempotency key.
    pub id: String,
    /// The HTTP method.
    pub method: String,
    /// The number of records in the request.
    pub records: usize,
    /// The status of the response, if one arrived.
    pub status: Option<u16>,
    /// The cause of the failure. `None` if the request succeeded.
    pub error: Option<String>,
    /// The time until the response's headers, or until the failure.
    pub duration_ms: u32,
    /// The start of the response's body.
    pub response: String,
}
