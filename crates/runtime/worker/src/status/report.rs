//! The state that the servers of a group share, beyond Kafka Connect's statuses. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::streams::StreamStatus;
use highwater_api::{ConnectorState, InstanceStatus};
use highwater_connector::remedy::Advice;
use highwater_connector::{Finding, Severity};
use serde::{Deserialize, Serialize};

use super::remote::StoredStatus;
use crate::telemetry::TaskMetrics;

/// Everything that only one server knows about a connector.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ConnectorReport {
    pub(crate) parts: Vec<PartReport>,
    /// The facts that the server of a source's task measures, also for the source's sinks.
    pub(crate) freshness: Option<BTreeMap<String, String>>,
    pub(crate) findings: Vec<SharedFinding>,
}

/// A connector instance or a task, as its own server shows it.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct PartReport {
    /// `None` for the connector instance.
    pub(crate) task: Option<u32>,
    pub(crate) status: InstanceStatus,
    pub(crate) totals: Option<TaskTotals>,
    /// The stored status that the server had read before it made the report.
    pub(crate) after: Option<StatusStamp>,
}

impl PartReport {
    /// Returns false if `stored` may be newer than the report, and contradicts it.
    ///
    /// A later report wins, because a status can be lost, or be overwritten by an earlier owner.
    pub(crate) fn is_current(&self, stored: &StoredStatus) -> bool {
        let agrees = self.status.worker_id == stored.worker_id
            && self.status.state == ConnectorState::from(stored.state)
            && self.status.trace == stored.trace;

        agrees || self.after == Some(StatusStamp::of(stored))
    }
}

/// Identifies a stored status.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct StatusStamp {
    worker_id: String,
    generation: i64,
    state: ConnectorState,
}

impl StatusStamp {
    pub(crate) fn of(stored: &StoredStatus) -> Self {
        Self {
            worker_id: stored.worker_id.clone(),
            generation: stored.generation,
            state: stored.state.into(),
        }
    }
}

/// One task's share of the numbers of a [`crate::ConnectorSummary`].
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TaskTotals {
    pub(crate) records: u64,
    pub(crate) skipped: u64,
    pub(crate) lag_ms: Option<i64>,
    pub(crate) lag_records: Option<i64>,
    pub(crate) last_record_ms: Option<i64>,
    pub(crate) last_skipped_ms: Option<i64>,
    pub(crate) last_written_ms: Option<i64>,
}

impl TaskTotals {
    pub(crate) fn of(meter: &TaskMetrics) -> Self {
        Self {
            records: meter.records.get(),
            skipped: meter.skipped.total(),
            lag_ms: meter.lag.get(),
            lag_records: meter.lag_records.get(),
            last_record_ms: meter.last_record.get(),
            last_skipped_ms: meter.last_skipped.get(),
            last_written_ms: meter.last_written.get(),
        }
    }

    /// Converts the times to a clock that is `offset_ms` ahead.
    pub(crate) fn shift(&mut self, offset_ms: i64) {
        let times =
            [&mut self.last_record_ms, &mut self.last_skipped_ms, &mut self.last_written_ms];
        for time in times.into_iter().flatten() {
            *time = time.saturating_add(offset_ms);
        }
    }
}

/// Everything that only one server knows, apart from its connectors.
#[derive(Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ServerReport {
    pub(crate) connector_files: Vec<SharedFinding>,
    pub(crate) pipeline_files: Vec<SharedFinding>,
    /// Identifies the pipeline files in the server's folder.
    pub(crate) followed: BTreeSet<String>,
    /// The files that the server cannot apply because it is not the leader, by pipeline.
    pub(crate) unapplied: BTreeMap<String, FileProblem>,
    /// The streams that have clients on the server.
    pub(crate) streams: Vec<StreamStatus>,
}

/// The reason why a pipeline is not what its file describes.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileProblem {
    /// The file's path.
    pub file: String,
    /// The error's code.
    pub code: String,
    /// The cause.
    pub what: String,
    /// The action to take.
    pub remedy: String,
    /// The steps in the remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advised: Vec<serde_json::Value>,
}

impl FileProblem {
    /// Creates the problem of the file at the path `file`.
    pub fn new(file: String, code: String, what: String, remedy: &Advice) -> Self {
        Self { file, code, what, remedy: remedy.to_string(), advised: remedy.advised() }
    }

    /// Returns the remedy with its steps.
    pub fn advice(&self) -> Advice {
        Advice::received(&self.remedy, &self.advised)
    }
}

/// A warning or an error of the doctor.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SharedFinding {
    code: String,
    is_error: bool,
    subject: String,
    what: String,
    reason: String,
    remedy: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    advised: Vec<serde_json::Value>,
}

impl From<Finding> for SharedFinding {
    fn from(Finding { code, severity, subject, what, reason, remedy, .. }: Finding) -> Self {
        Self {
            code: code.into_owned(),
            is_error: severity == Severity::Error,
            subject,
            what,
            reason,
            remedy: remedy.to_string(),
            advised: remedy.advised(),
        }
    }
}

impl SharedFinding {
    /// Appends the finding, unless another server has reported the same.
    pub(crate) fn add_to(&self, findings: &mut Vec<Finding>) {
        let Self { code, is_error, subject, what, reason, remedy, advised } = self.clone();
        let remedy = Advice::received(remedy, &advised);
        let severity = if is_error { Severity::Error } else { Severity::Warning };
        let finding = Finding::new(severity, code, what, reason, remedy).about(subject);

        if !findings.contains(&finding) {
            findings.push(finding);
        }
    }
}
