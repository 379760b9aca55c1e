//! The snapshot status report, which `highwater snapshot --status` and `--wait` read.

use highwater_connector::{OwnRecord, SideTopics};
use serde::Serialize;
use serde_json::{Value, json};

use super::{Cursor, Ending, Jobs, TableJobs};
use crate::baseline::{ReadState, SourceTables};
use crate::settings::signals_topic;
use crate::snapshot::Signal;
use crate::source::{Name, Result, SourceSettings};

/// The most tables in one request for a baseline, which keeps the signal within its size limit.
const MAX_BASELINE_TABLES: usize = 1_000;

/// The state of one table's snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct TableReport {
    /// The table's name.
    pub table: String,
    /// The snapshot's state: `waiting`, `reading`, `completed`, `cancelled`, `failed` or `stale`.
    pub state: &'static str,
    /// The number of rows delivered, as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows: Option<String>,
    /// The error message if the snapshot failed. Otherwise, the reason that the connector started
    /// the snapshot by itself or marked the table as stale.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The id of the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

impl<C: Cursor> TableJobs<C> {
    /// Returns the status of the table's current snapshot job, or of its last job if none is
    /// queued. Returns `None` if there is neither. Baselines are left out.
    pub fn report(&self, name: &impl Name) -> Option<TableReport> {
        let table = name.to_string();
        if let Some(job) = self.jobs.iter().find(|job| !job.is_baseline()) {
            let state = if job.cursor.has_begun() { "reading" } else { "waiting" };
            let reason = job.reason.clone();
            let request = job.request.clone();
            return Some(TableReport {
                table,
                state,
                rows: Some(job.rows.to_string()),
                reason,
                request,
            });
        }

        let last = self.last.as_ref()?;
        let state = match last.state {
            // A requested partial snapshot is reported as completed, with the table's staleness.
            Ending::Completed if last.stale.is_none() || last.request.is_some() => "completed",
            Ending::Completed | Ending::Stale => "stale",
            Ending::Cancelled => "cancelled",
            Ending::Failed => "failed",
        };

        // The reason of a failure is its error message, and not the staleness that it caused.
        let stale = if last.state == Ending::Failed { None } else { last.stale.clone() };
        Some(TableReport {
            table,
            state,
            rows: if state == "stale" { None } else { Some(last.rows.to_string()) },
            reason: stale.or_else(|| last.reason.clone()),
            request: last.request.clone(),
        })
    }
}

/// Returns the ids of the requests that the task has not yet processed, which are those at or after
/// the offset `next` in the signals topic.
///
/// # Errors
/// When the topic cannot be read.
pub async fn pending_requests(
    settings: &SourceSettings,
    next: i64,
    topics: &dyn SideTopics,
) -> Result<Vec<String>> {
    let mut pending = Vec::new();
    let mut collect_pending = |record: OwnRecord| {
        if let Some(value) = &record.value
            && record.offset >= next
        {
            pending.push(Signal::read(value).id);
        }
    };
    topics.read(&signals_topic(&settings.scope), &mut collect_pending).await?;
    Ok(pending)
}

/// Builds the JSON `snapshot` report from the ids of pending requests and the state of each table.
pub fn snapshot_report(pending: &[String], tables: impl Iterator<Item = TableReport>) -> Value {
    json!({ "pending_requests": pending, "tables": tables.collect::<Vec<_>>() })
}

/// Builds the `baseline` report. `captured` is `None` until the source has stored its tables.
pub fn baseline_report<N: Name, C: Cursor>(
    settings: &SourceSettings,
    pending: &[String],
    captured: Option<Vec<&N>>,
    jobs: &Jobs<N, C>,
) -> SourceTables {
    let entry = |name: &N| {
        let failure = || jobs.tables().get(name)?.baseline.as_ref()?.failure.clone();
        let is_stale =
            |table: &TableJobs<C>| table.baseline.is_none() && table.stale_reason().is_some();
        let state = match jobs.job(name) {
            Some(job) if job.is_baseline() => ReadState::Baseline,
            Some(_) => ReadState::Snapshot,
            None if jobs.tables().get(name).is_some_and(is_stale) => ReadState::Stale,
            None => failure().map_or(ReadState::Idle, ReadState::Failed),
        };
        (name.to_string(), state)
    };
    SourceTables {
        tables: captured.map(|names| names.into_iter().map(entry).collect()),
        has_pending_signals: !pending.is_empty(),
        reads_data: settings.snapshot.reads_data(),
        takes_requests: settings.snapshot.streams(),
        request_limit: MAX_BASELINE_TABLES,
        signals_topic: signals_topic(&settings.scope),
        signal_key: settings.scope.clone(),
    }
}
