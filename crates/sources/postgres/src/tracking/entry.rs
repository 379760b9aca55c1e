//! The keys and values of the records in the state topic, where the connector stores its per-table
//! state.

use highwater_cdc::source::{BaselineOutcome, Ending, Outcome, TableJobs};
use highwater_cdc::task::journal;
use serde::{Deserialize, Serialize};

use super::job::{Job, JobCursor, Scope};
use super::state::{Header, Snapshots, TableState};
use crate::name::TableName;

/// The key of an entry in the state topic.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum EntryId {
    Header,
    Table(u32),
    Snapshots(TableName),
}

/// The value of a record in the state topic. A `None` inside a variant deletes that table's entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Entry {
    Header(Header),
    Table(u32, Option<TableState>),
    Snapshots(TableName, Option<StoredSnapshots>),
}

impl journal::Entry for Entry {
    type Id = EntryId;

    /// Returns the entry's id, and false if the record deletes the entry.
    fn id(&self) -> (EntryId, bool) {
        match self {
            Self::Header(_) => (EntryId::Header, true),
            Self::Table(oid, state) => (EntryId::Table(*oid), state.is_some()),
            Self::Snapshots(name, state) => (EntryId::Snapshots(name.clone()), state.is_some()),
        }
    }
}

/// The snapshot progress and snapshot jobs of one table, as stored in the state topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct StoredSnapshots {
    #[serde(flatten)]
    snapshots: Snapshots,
    jobs: Vec<StoredJob>,
    last: Option<StoredOutcome>,
    #[serde(skip_serializing_if = "Option::is_none")]
    baseline: Option<BaselineOutcome>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredJob {
    #[serde(flatten)]
    cursor: JobCursor,
    reason: Option<String>,
    request: Option<String>,
    rows: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    baseline: Option<String>,
}

/// The stored result of a table's last snapshot job.
///
/// A table can be stale without any job having run. It is then stored as a completed job, with the
/// cause in `stale`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredOutcome {
    ending: Ending,
    rows: u64,
    request: Option<String>,
    reason: Option<String>,
    stale: Option<String>,
}

impl StoredSnapshots {
    /// Builds the stored snapshot state of a table. Returns `None` if there is nothing to store.
    pub(super) fn new(
        snapshots: Option<&Snapshots>,
        jobs: Option<&TableJobs<JobCursor>>,
    ) -> Option<Self> {
        let job = |Job { cursor, reason, request, rows, baseline, .. }| StoredJob {
            cursor,
            reason,
            request,
            rows,
            baseline,
        };
        let outcome = |Outcome { state, rows, request, reason, stale }| match state {
            Ending::Stale => StoredOutcome { stale: stale.or(reason), ..StoredOutcome::default() },
            ending => StoredOutcome { ending, rows, request, reason, stale },
        };
        let TableJobs { jobs, last, baseline } = jobs.cloned().unwrap_or_default();
        let stored = Self {
            snapshots: snapshots.cloned().unwrap_or_default(),
            jobs: jobs.into_iter().map(job).collect(),
            last: last.map(outcome),
            baseline,
        };
        (stored != Self::default()).then_some(stored)
    }

    pub(super) fn split(self) -> (Snapshots, TableJobs<JobCursor>) {
        let job = |StoredJob { cursor, reason, request, rows, baseline }| {
            let condition = match &cursor.scope {
                Scope::Where(condition) => Some(condition.clone()),
                _ => None,
            };
            Job { is_first: false, request, reason, condition, baseline, rows, cursor }
        };
        let outcome = |StoredOutcome { ending, rows, request, reason, stale }| Outcome {
            state: ending,
            rows,
            request,
            reason,
            stale,
        };
        let jobs = self.jobs.into_iter().map(job).collect();
        (self.snapshots, TableJobs { jobs, last: self.last.map(outcome), baseline: self.baseline })
    }
}
