//! The worker's storage for the rebuilds of a sink's tables, which `highwater_sink_task` runs.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};

use crate::ConnectorError;

/// An operator's request to rebuild one table, and its progress. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TableRebuild {
    /// The time of the request in Unix milliseconds, which distinguishes it from an earlier one.
    pub requested_at_ms: i64,
    /// The id of the topic to which the offsets belong.
    pub topic_id: Option<String>,
    /// The trail's end at the time of the request. An earlier read does not count.
    pub from: i64,
    /// The offset of the read's begin mark.
    pub begin: Option<i64>,
    /// The offset of the read's end mark.
    pub end: Option<i64>,
    /// Whether the source has failed to read the table so often that the request has lapsed.
    pub is_abandoned: bool,
}

impl TableRebuild {
    /// Returns true while the sink waits for the read, or for its end.
    pub const fn is_pending(&self) -> bool {
        self.end.is_none() && !self.is_abandoned
    }
}

/// One sink's rebuilds, by the tables' qualified names in the source. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RebuildLedger {
    /// The tables that an error has stopped since the task's start, and that a rebuild can fix.
    pub stopped: BTreeSet<String>,
    /// The requests whose results the target has not confirmed.
    pub requests: BTreeMap<String, TableRebuild>,
    /// For a sink that keeps no state in its target, the id of the server that has all its changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_server: Option<String>,
}

/// A change to a stored ledger.
pub type RebuildEdit<'a> = &'a (dyn Fn(&mut RebuildLedger) + Sync);

/// The captured tables of a source at a moment when it had no unread request.
#[derive(Clone, Debug, Default)]
pub struct SourceReads {
    /// The tables with a queued or running read.
    pub busy: BTreeSet<String>,
    /// The other tables.
    pub idle: BTreeSet<String>,
    /// The idle tables whose last read for one consumer has failed.
    pub failed: BTreeSet<String>,
    /// The most tables that may be requested at once.
    pub request_limit: usize,
    /// An offset of the trail after the marks of all finished reads.
    pub trail_end: i64,
}

/// The worker's part in one sink's rebuilds. A call fails if the log is unreachable.
#[async_trait]
pub trait RebuildStore: Send + Sync {
    /// Returns the name of the pipeline whose source writes `trail`.
    async fn pipeline_of(&self, trail: &str) -> Option<String>;

    /// Changes the stored ledger, and returns the result.
    async fn edit_rebuilds(&self, edit: RebuildEdit<'_>) -> Result<RebuildLedger, ConnectorError>;

    /// Returns the state of the source's reads, or `None` if it is not known now.
    async fn source_reads(&self, trail: &str) -> Result<Option<SourceReads>, ConnectorError>;

    /// Asks the source to read tables for this sink only, with an operator's consent.
    async fn request_reads(&self, trail: &str, tables: &[String]) -> Result<(), ConnectorError>;

    /// Asks the source for the SQL that makes it log whole rows, by table. A table is missing if it
    /// needs none, if the SQL would harm the application, or if the source does not answer.
    async fn whole_row_statements(&self, _trail: &str) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
}
