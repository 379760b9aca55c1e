//! One step of a pipeline, with the rate and lag of the edge between the step and the topics.

use std::collections::BTreeMap;

use highwater_api::overview::{
    Concern, Condition, ConnectorHealth, ConnectorKind, ConnectorOverview, Step, StepKind,
};
use highwater_api::streams::StreamStatus;

use super::concerns::{defects, worst};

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

/// Converts an entry of the overview's `connectors`.
pub(super) fn connector_step(entry: &ConnectorOverview, concerns: &[Concern]) -> Step {
    // The states up to `Paused` are problems of their own, which are shown instead of a defect.
    let defect = if entry.state > ConnectorHealth::Paused { defects(entry).next() } else { None };
    Step {
        kind: if entry.kind == ConnectorKind::Sink { StepKind::Sink } else { StepKind::Source },
        name: entry.name.clone(),
        state: entry.state.to_string(),
        condition: worst(concerns),
        defect: defect.map(|it| it.name().to_owned()),
        rate: entry.rate,
        lag_seconds: entry.lag_seconds,
        lag_records: entry.lag_records.clone(),
        ..Default::default()
    }
}

/// Converts an entry of the overview's `streams`. The lag is that of the slowest client.
pub(super) fn stream_step(entry: &StreamStatus, concerns: &[Concern]) -> Step {
    let clients = entry.connections.unwrap_or(0);
    let state = match entry.behind {
        _ if entry.error.is_some() => "failed",
        _ if clients == 0 => "no clients",
        Some(Some(true)) => "behind",
        Some(Some(false)) => "connected",
        _ => "unknown",
    };
    Step {
        kind: StepKind::Stream,
        name: entry.name.clone(),
        state: state.to_owned(),
        condition: worst(concerns),
        rate: entry.rate.flatten().filter(|_| clients > 0),
        lag_records: entry.largest_lag().map(str::to_owned),
        clients: entry.connections,
        ..Default::default()
    }
}

/// Converts a group, with the sums over the topics that it reads in one pipeline.
pub(super) fn group_step(group: &Group, topics: &[&str]) -> Step {
    let progress = || topics.iter().filter_map(|topic| group.topics.get(*topic));
    let state = if group.members > 0 { "connected" } else { "no members" };
    Step {
        kind: StepKind::Group,
        name: group.name.clone(),
        state: state.to_owned(),
        condition: Condition::Running,
        rate: progress().map(|it| it.rate).sum(),
        lag_records: Some(progress().map(|it| it.lag).fold(0, u64::saturating_add).to_string()),
        clients: Some(group.members),
        ..Default::default()
    }
}

/// Returns whether a step has stopped delivering records.
pub(super) fn is_halted(step: &Step) -> bool {
    use ConnectorHealth::{Blocked, Failed, Paused, Stopped, Waiting};
    matches!(step.state.as_str().into(), Failed | Blocked | Waiting | Stopped | Paused)
}
