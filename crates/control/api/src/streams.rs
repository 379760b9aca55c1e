//! The status, retention and preview of data streams, and tickets for browsers.

use std::collections::{BTreeMap, VecDeque};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::problem::ErrorObject;
use crate::scalar::present;

/// The streams that the user may describe.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StreamList {
    /// Their statuses.
    pub streams: Vec<StreamStatus>,
}

/// A stream's status. If its definition cannot be read, `error` replaces the details.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StreamStatus {
    /// The stream's name.
    pub name: String,
    /// The topic that it reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// The partition that it reads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    /// The identifier of the settings that shape its records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contract: Option<String>,
    /// Its delivery guarantee.
    #[serde(rename = "qualityOfService", skip_serializing_if = "Option::is_none")]
    pub quality_of_service: Option<String>,
    /// The number of open connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<usize>,
    /// The records sent over those connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records_sent: Option<String>,
    /// The connections' activity in one sentence.
    pub activity: String,
    /// The warnings about its configuration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warnings: Option<Vec<String>>,
    /// The same warnings, with their codes and subjects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<crate::warnings::WarningDetails>,
    /// Up to five clients, slowest first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slowest_clients: Option<Vec<ClientLag>>,
    /// The reason why its definition cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorObject>,
    /// The connections. Only the route of one stream has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sessions: Option<Vec<StreamSession>>,
    /// The partition's offsets. Only the route of one stream has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trail: Option<TrailOffsets>,
    /// In the overview, records per second. Null unless the overview was also requested 2 to 90 s
    /// earlier.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub rate: Option<Option<f64>>,
    /// In the overview, whether the slowest client is behind. Null if the log did not answer.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub behind: Option<Option<bool>>,
}

impl StreamStatus {
    /// Returns the lag of the slowest client, in offsets.
    pub fn largest_lag(&self) -> Option<&str> {
        self.slowest_clients.as_ref()?.first()?.lag.as_deref()
    }
}

/// A client's distance from the end of the trail.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClientLag {
    /// The name that the client gave.
    pub consumer: Option<String>,
    /// The distance in offsets.
    pub lag: Option<String>,
}

/// One connection.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StreamSession {
    /// Its number.
    pub id: String,
    /// The time at which it was opened.
    pub since: String,
    /// The name that the client gave.
    pub consumer: Option<String>,
    /// The kind of position at which it began.
    pub begin: String,
    /// Its share of the rows.
    pub shard: Option<String>,
    /// Its delivery guarantee.
    #[serde(rename = "qualityOfService")]
    pub quality_of_service: String,
    /// The offset of the last record sent.
    pub last_sent_offset: Option<String>,
    /// The next offset to read.
    pub next_offset: String,
    /// The offsets that remain.
    pub lag: Option<String>,
    /// The number of records sent.
    pub records_sent: String,
    /// Their size.
    pub bytes_sent: String,
    /// The number of duplicates that were not sent.
    pub duplicates_suppressed: String,
}

/// The offsets of a stream's partition.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TrailOffsets {
    /// The first retained offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_start: Option<String>,
    /// The end of the readable records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub high_watermark: Option<String>,
    /// The end of the finished transactions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_stable: Option<String>,
    /// The reason why the offsets are absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
}

/// The limits and measured rates of a stream's topic.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Retention {
    /// The topic that the stream reads.
    pub topic: String,
    /// True if the topic is compacted, so that only the newest record of each key is sure to be
    /// retained.
    pub compacted: bool,
    /// `retention.ms` in seconds, or `None` if records are not deleted by age.
    pub limit_seconds: Option<f64>,
    /// `retention.bytes`, or `None` if records are not deleted by size.
    pub limit_bytes: Option<f64>,
    /// The age of the oldest record in seconds, which is the period over which rates were measured.
    pub measured_seconds: f64,
    /// The topic's write rate in offsets per second. It is the higher of two averages: over all
    /// retained records, and over the last hour.
    pub records_per_second: f64,
    /// The write rate in bytes on disk per second.
    pub bytes_per_second: f64,
    /// The catch-up rate of this server's slowest connection in offsets per second, or `None` if no
    /// connection has had to catch up.
    pub drain_per_second: Option<f64>,
}

impl Retention {
    /// Returns the seconds for which a record is retained at the current rate, or `None` if
    /// unlimited.
    pub fn kept_seconds(&self) -> Option<f64> {
        let by_size = self.limit_bytes.map(|bytes| bytes / self.bytes_per_second);
        by_size
            .filter(|seconds| seconds.is_finite())
            .into_iter()
            .chain(self.limit_seconds)
            .reduce(f64::min)
    }
}

/// The effect of a stream configuration on a topic's newest records.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct StreamPreview {
    /// The number of records that would be sent.
    pub delivered: usize,
    /// The number of records that would be left out.
    pub excluded: usize,
    /// The number of suppressed duplicates.
    pub duplicates: usize,
    /// The counts of each table.
    pub tables: BTreeMap<String, PreviewCounts>,
    /// The newest delivered records, newest first.
    pub records: VecDeque<PreviewRecord>,
    /// The error with which a connection would end at one of the records.
    pub error: Option<ErrorObject>,
    /// The warnings about the configuration.
    pub warnings: Vec<PreviewWarning>,
}

/// The records of one table in a preview.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PreviewCounts {
    /// The number that would be sent.
    pub delivered: usize,
    /// The number that would be left out.
    pub excluded: usize,
}

/// A delivered record.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PreviewRecord {
    /// Its offset.
    pub offset: String,
    /// The record as a client receives it. Null if it is too large to show.
    pub record: Value,
}

/// A warning about a stream configuration.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct PreviewWarning {
    /// The stable code.
    pub code: String,
    /// The problem.
    pub what: String,
    /// The statements that fix it.
    pub sql: Option<String>,
}

/// A request for a ticket.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TicketRequest {
    /// The stream to open.
    pub stream: String,
}

/// A single-use login for one WebSocket.
// It has no `Debug`, because it holds secrets.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct Ticket {
    /// The value of the parameter `ticket`.
    pub ticket: String,
    /// The stream that it opens.
    pub stream: String,
    /// Its lifetime in seconds.
    pub expires_in: u64,
}
