//! A snapshot job and its outcome. Their JSON is a stored format: fields may only be added.

use std::collections::VecDeque;
use std::fmt::Debug;

use serde::{Deserialize, Serialize};

use crate::SnapshotMark;
use crate::read_reason::ReadReason;
use crate::repair::Repair;

/// The maximum number of queued snapshot jobs for one table. When it is exceeded, the queued jobs
/// are replaced by one snapshot of the whole table.
const MAX_WAITING_JOBS: usize = 64;

/// The source-specific progress of a snapshot job, such as the last key that was read. Its fields
/// are flattened into the job's stored JSON.
pub trait Cursor: Clone + Default + PartialEq + Debug {
    /// Returns true if the job may have written records.
    fn has_begun(&self) -> bool;

    /// Returns the initial cursor for a requested snapshot job, given the request's SQL condition.
    fn requested(_condition: Option<&str>) -> Self {
        Self::default()
    }

    /// Returns true if the job reads every row of the table, apart from any SQL condition. A source
    /// returns false if its cursor limits the job to part of the table.
    fn covers_table(&self) -> bool {
        true
    }

    /// Called when this new job replaces the queued job `_replaced`, so that the source can carry
    /// over state from it. The default does nothing.
    fn inherit(&mut self, _replaced: &Job<Self>) {}
}

/// A snapshot of one table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Job<C> {
    /// Whether this is the table's first snapshot, which cannot be paused or cancelled.
    #[serde(default)]
    pub is_first: bool,
    /// The id of the request or signal that asked for the job.
    pub request: Option<String>,
    /// The reason that the connector started the job without a request.
    pub reason: Option<String>,
    /// The SQL condition that rows must meet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The id of the request, if the job is a [baseline](crate::baseline).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<String>,
    /// The number of rows delivered so far.
    #[serde(default)]
    pub rows: u64,
    /// The source-specific progress of the job, such as the last key that was read.
    #[serde(flatten)]
    pub cursor: C,
}

impl<C: Cursor> Job<C> {
    /// Returns true if the job reads the whole table, so that its rows replace those that consumers
    /// have.
    pub fn replaces(&self) -> bool {
        self.condition.is_none() && self.cursor.covers_table()
    }

    /// Returns true if only new consumers receive the job's records.
    pub const fn is_baseline(&self) -> bool {
        self.baseline.is_some()
    }

    /// Returns true if the job replaces the rows of every consumer.
    pub fn repairs(&self) -> bool {
        self.replaces() && !self.is_baseline()
    }

    /// Returns the `source.snapshot` value of the job's begin and end marks.
    pub const fn mark(&self) -> SnapshotMark {
        if self.is_baseline() {
            SnapshotMark::Baseline
        } else if self.is_first {
            SnapshotMark::True
        } else {
            SnapshotMark::Incremental
        }
    }

    /// Returns true if the job exists only because a user requested it, and the connector does not
    /// need it for correctness. If such a job fails, the task keeps running.
    pub const fn is_optional(&self) -> bool {
        self.is_baseline() || self.request.is_some() && self.reason.is_none()
    }

    /// Returns the reason to mark the table as stale if this job is abandoned. Returns `None` if
    /// the job has not begun or reads only part of the table.
    fn stale_reason_if_abandoned(&self) -> Option<String> {
        if self.cursor.has_begun() && self.replaces() {
            Some("its snapshot is incomplete".to_owned())
        } else {
            None
        }
    }
}

impl ReadReason {
    /// Returns the reason for a job's read.
    pub fn of_job<C>(job: &Job<C>) -> Self {
        if let Some(repair) = Repair::of_job(job) {
            return Self::of_request(&repair.id);
        }
        if job.baseline.is_some() {
            return Self::Baseline;
        }
        if job.is_first {
            return Self::First;
        }

        match job.request.as_deref().map(Self::of_request) {
            // A job with both a request and a reason has replaced another job. The request may have been for only
            // a few rows, so the read does not count as requested.
            Some(Self::Requested) if job.reason.is_some() => Self::Change,
            Some(reason) => reason,
            None => Self::Change,
        }
    }
}

/// The final status of a table's last snapshot job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// All rows were delivered.
    #[default]
    Completed,
    /// An operator stopped the job.
    Cancelled,
    /// The table could not be read.
    Failed,
    /// No snapshot ran, although the table changed without row events. Consumers' rows may be out
    /// of date.
    Stale,
}

/// The result of a table's last snapshot job, or a note that the table is stale and needs a
/// snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Outcome {
    /// The way in which the job ended.
    pub state: Ending,
    /// The number of rows that the job delivered.
    pub rows: u64,
    /// The id of the job's request.
    pub request: Option<String>,
    /// The error message if the snapshot job failed. Otherwise, the reason that the connector
    /// started the job by itself or marked the table as stale.
    pub reason: Option<String>,
    /// The reason that consumers' rows of the table may still be out of date after the job. `None`
    /// if they are up to date.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale: Option<String>,
}

impl Outcome {
    /// Returns the reason that consumers' rows of the table may be out of date, or `None` if they
    /// are up to date.
    pub fn stale_reason(&self) -> Option<&String> {
        if self.stale.is_none() && self.state == Ending::Stale {
            return self.reason.as_ref();
        }
        self.stale.as_ref()
    }
}

/// The result of a table's last baseline.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BaselineOutcome {
    /// The id of the request.
    pub request: String,
    /// The reason that the baseline is incomplete, if it is.
    pub failure: Option<String>,
}

/// The queued snapshot jobs of one table, and the outcome of its last job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TableJobs<C> {
    /// The jobs in the order in which they run.
    pub jobs: VecDeque<Job<C>>,
    /// The outcome of the last job that was not a baseline.
    pub last: Option<Outcome>,
    /// The outcome of the last baseline, until another job ends or the table is marked as stale.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baseline: Option<BaselineOutcome>,
}

impl<C: Cursor> TableJobs<C> {
    /// Adds a snapshot job to the table's queue, where it may replace other jobs. See
    /// [`Jobs::queue`](super::Jobs::queue) for the rules.
    pub fn queue(&mut self, mut job: Job<C>) {
        if let Some(request) = &job.baseline {
            let last = self.baseline.as_ref().filter(|last| last.failure.is_none());
            // A baseline is queued only on an idle table, and not if the same request has already succeeded.
            // The sender asks again if the queued jobs leave no complete snapshot.
            let has_turn = self.jobs.is_empty() || self.may_follow_other_sinks(&job);
            if has_turn && last.is_none_or(|last| last.request != *request) {
                self.jobs.push_back(job);
            }
            return;
        }

        if job.is_first || job.replaces() || self.jobs.len() >= MAX_WAITING_JOBS {
            // The new job replaces the queued baselines and repairs. An unfinished repair leaves the table stale,
            // because its sink may have emptied the table, and the new job may be cancelled.
            let repairs = self.jobs.iter().filter(|waiting| Repair::of_job(waiting).is_some());
            if let Some(reason) = repairs.filter_map(Job::stale_reason_if_abandoned).next() {
                self.last.get_or_insert_default().stale = Some(reason);
            }
            self.jobs.retain(|waiting| !waiting.is_baseline());
        }

        if job.is_first {
            self.jobs.retain(|waiting| !waiting.is_first);
            return self.jobs.push_front(job);
        }

        // A job that nobody requested is dropped if a job that has not begun will read the same rows.
        let reads_same_rows = |waiting: &Job<C>| {
            let is_same = waiting.condition == job.condition && waiting.cursor == job.cursor;
            !waiting.cursor.has_begun()
                && (waiting.is_first && waiting.replaces() || is_same && waiting.reason.is_some())
        };
        if job.request.is_none() && self.jobs.iter().any(reads_same_rows) {
            return;
        }

        // A full queue is replaced by one snapshot of the whole table.
        if self.jobs.len() >= MAX_WAITING_JOBS {
            job.condition = None;
            job.cursor = C::requested(None);
        }

        if job.replaces() {
            // The new job replaces all others, except a first snapshot at the front of the queue.
            let first_replaced = usize::from(self.jobs.front().is_some_and(|front| front.is_first));
            for replaced in self.jobs.split_off(first_replaced) {
                // Consumers may have emptied the table, and the new job may still be cancelled.
                if let Some(reason) = replaced.stale_reason_if_abandoned() {
                    self.last.get_or_insert_default().stale = Some(reason);
                }
                job.cursor.inherit(&replaced);
                job.reason = job.reason.or(replaced.reason);
                job.request = job.request.or(replaced.request);
            }
        }
        self.jobs.push_back(job);
    }

    /// Returns true if `job` reads the whole table for one sink, and all queued jobs are for other sinks.
    ///
    /// Two sinks can find the table idle at the same time, and a webhook's read is requested only once.
    fn may_follow_other_sinks(&self, job: &Job<C>) -> bool {
        let Some(repair) = Repair::of_job(job) else { return false };
        let mut queued = self.jobs.iter().map(Repair::of_job);
        job.condition.is_none()
            && self.jobs.len() < MAX_WAITING_JOBS
            && queued.all(|other| other.is_some_and(|other| other.sink != repair.sink))
    }

    /// Returns true if a job is queued whose records all consumers receive.
    pub fn has_common_job(&self) -> bool {
        !self.jobs.iter().all(Job::is_baseline)
    }

    /// Removes the job at `index`, records its outcome, and returns it.
    pub(super) fn end(
        &mut self,
        index: usize,
        state: Ending,
        failure: Option<String>,
    ) -> Option<Job<C>> {
        let job = self.jobs.remove(index)?;
        // A repair of some rows gives a new consumer no snapshot, and leaves a stale table stale.
        if job.is_baseline() && job.condition.is_some() {
            return Some(job);
        }

        // The sink of a repair may have emptied its table.
        if state != Ending::Completed
            && Repair::of_job(&job).is_some()
            && let Some(reason) = job.stale_reason_if_abandoned()
        {
            self.last.get_or_insert_default().stale = Some(reason);
            self.baseline = None;
            return Some(job);
        }

        if let Some(request) = job.baseline.clone() {
            let cancelled = || (state != Ending::Completed).then(|| "it was cancelled".to_owned());
            self.baseline = Some(BaselineOutcome { request, failure: failure.or_else(cancelled) });
            return Some(job);
        }

        self.baseline = None;
        let was_stale = self.last.as_ref().and_then(Outcome::stale_reason).cloned();
        let stale = match state {
            Ending::Completed if job.replaces() => None,
            Ending::Completed => was_stale,
            _ => job.stale_reason_if_abandoned().or_else(|| job.reason.clone()).or(was_stale),
        };
        let reason = failure.or_else(|| job.reason.clone());
        let request = job.request.clone();
        self.last = Some(Outcome { state, rows: job.rows, request, reason, stale });
        Some(job)
    }

    /// Returns the reason that consumers' rows of the table may be out of date. Returns `None` if
    /// they are up to date, or if a snapshot of the whole table is already queued.
    pub fn stale_reason(&self) -> Option<&String> {
        let reason = self.last.as_ref()?.stale_reason()?;
        if self.jobs.iter().any(Job::repairs) { None } else { Some(reason) }
    }
}
