//! One step of a pipeline, with the rate and lag of the edge between the step and the topics.

use std::collections::BTreeMap;

use highwater_api::build;
use highwater_api::overview::{
    Condition, ConnectorHealth, ConnectorKind, ConnectorOverview, Step, StepKind,
};
use highwater_api::streams::StreamStatus;

use crate::overview::assessment::capitalized;

/// A consumer group of an application.
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) members: usize,
    /// The topics for which the group has committed offsets.
    pub(crate) topics: BTreeMap<String, GroupProgress>,
}

/// The progress of a group's committed offsets in one topic.
#[derive(Clone, Copy)]
pub(crate) struct GroupProgress {
    pub(crate) lag: u64,
    pub(crate) rate: Option<f64>,
}

fn defect(connector: &ConnectorOverview) -> Option<String> {
    let defects = [
        (connector.stale_tables.as_ref().is_some_and(|all| !all.is_empty()), "stale tables"),
        (connector.incomplete_copy == Some(true), "incomplete tables"),
        (connector.dead_letters.as_ref().is_some_and(|count| count != "0"), "dead letters"),
        (connector.audit.as_ref().is_some_and(|audit| audit.different > 0), "tables that differ"),
    ];
    defects.into_iter().find_map(|(applies, defect)| applies.then(|| defect.to_owned()))
}

/// Converts an entry of the overview's `connectors`.
pub(in crate::overview) fn connector_step(entry: &ConnectorOverview) -> Step {
    let condition = match entry.state {
        ConnectorHealth::Failed | ConnectorHealth::Blocked => Condition::Broken,
        _ if entry.needs_attention => Condition::Degraded,
        ConnectorHealth::Stopped | ConnectorHealth::Paused => Condition::Paused,
        _ => Condition::Running,
    };
    build!(Step {
        kind: if entry.kind == ConnectorKind::Sink { StepKind::Sink } else { StepKind::Source },
        name: entry.name.clone(),
        state: entry.state.to_string(),
        condition,
        defect: defect(entry).filter(|_| entry.state > ConnectorHealth::Paused),
        rate: entry.rate,
        lag_seconds: entry.lag_seconds,
        lag_records: entry.lag_records.clone()
    })
}

/// Converts an entry of the overview's `streams`. The lag is that of the slowest client.
pub(super) fn stream_step(entry: &StreamStatus) -> Step {
    let clients = entry.connections.unwrap_or(0);
    let (state, condition) = match entry.behind {
        _ if entry.error.is_some() => ("failed", Condition::Broken),
        _ if clients == 0 => ("no clients", Condition::Running),
        Some(Some(true)) => ("behind", Condition::Degraded),
        Some(Some(false)) => ("connected", Condition::Running),
        _ => ("unknown", Condition::Unknown),
    };
    build!(Step {
        kind: StepKind::Stream,
        name: entry.name.clone(),
        state: state.to_owned(),
        condition,
        rate: entry.rate.flatten().filter(|_| clients > 0),
        lag_records: entry.largest_lag().map(str::to_owned),
        clients: entry.connections
    })
}

/// Converts a group, with the sums over the topics that it reads in one pipeline.
pub(super) fn group_step(group: &Group, topics: &[&str]) -> Step {
    let progress = || topics.iter().filter_map(|topic| group.topics.get(*topic));
    let state = if group.members > 0 { "connected" } else { "no members" };
    build!(Step {
        kind: StepKind::Group,
        name: group.name.clone(),
        state: state.to_owned(),
        condition: Condition::Running,
        rate: progress().map(|it| it.rate).sum(),
        lag_records: Some(progress().map(|it| it.lag).fold(0, u64::saturating_add).to_string()),
        clients: Some(group.members)
    })
}

/// Returns whether a step has stopped delivering records.
pub(super) fn is_halted(step: &Step) -> bool {
    use ConnectorHealth::{Blocked, Failed, Paused, Stopped, Waiting};
    matches!(step.state.as_str().into(), Failed | Blocked | Waiting | Stopped | Paused)
}

/// Describes the problem of a step that is not running well, such as `Sink a has failed`.
pub(super) fn problem(step: &Step) -> String {
    let subject = capitalized(&format!("{} {}", step.kind, step.name));
    match step.state.as_str() {
        "failed" => format!("{subject} has failed"),
        state if is_halted(step) || state == "behind" => format!("{subject} is {state}"),
        _ if let Some(defect) = &step.defect => format!("{subject} has {defect}"),
        _ => format!("{subject} needs attention"),
    }
}
