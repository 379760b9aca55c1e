//! Assembles sources, topics and readers into pipelines. No I/O.
//!
//! A pipeline has a set of topics, the sources that write them, and the steps that read them. The
//! caller passes only the steps that the user may describe, so no other step can appear in a name,
//! an id or a count (rule A1).

mod step;
#[cfg(test)]
mod tests;
mod topics;
mod wiring;

use std::sync::Arc;

use highwater_api::build;
use highwater_api::overview::{Condition, Origin, PipelineOverview, Step, StepKind};
use highwater_api::streams::StreamStatus;
use highwater_worker::ConnectorTopics;

pub(super) use step::{Group, GroupProgress, connector_step};
pub(super) use topics::StoredTopic;
use topics::{Names, Stored};
use wiring::Wired;

pub(super) struct Connector<'a> {
    pub(super) step: Step,
    pub(super) topics: &'a ConnectorTopics,
    /// Whether the connector is a source that describes tables, which a stream requires.
    pub(super) has_tables: bool,
}

pub(super) struct Stream<'a> {
    step: Step,
    /// `None` if the stream's definition cannot be read.
    topic: Option<&'a str>,
}

impl<'a> Stream<'a> {
    /// Converts an entry of the overview's `streams`.
    pub(super) fn of(entry: &'a StreamStatus) -> Self {
        Self { step: step::stream_step(entry), topic: entry.topic.as_deref() }
    }
}

/// The steps that a user may describe, and the topics.
pub(super) struct Parts<'a> {
    /// The connectors, ordered by name.
    pub(super) connectors: Vec<Connector<'a>>,
    pub(super) streams: Vec<Stream<'a>>,
    pub(super) groups: Vec<Arc<Group>>,
    pub(super) stored: Stored<'a>,
    /// Returns whether the user may describe a topic.
    pub(super) shows_topic: &'a dyn Fn(&str) -> bool,
    /// Whether the user may describe every step and topic. Otherwise no absence is reported.
    pub(super) is_complete: bool,
}

/// Returns the pipelines, worst first. All running pipelines sort alike, so that each keeps its
/// place as its steps alternate between moving and idle.
pub(super) fn assemble(mut parts: Parts<'_>) -> Vec<PipelineOverview> {
    let wired = wiring::connect(&mut parts);
    let mut pipelines: Vec<_> = wired.into_iter().map(|it| assess(it, &parts)).collect();
    pipelines.sort_by(|a, b| (&a.condition, &a.id).cmp(&(&b.condition, &b.id)));
    pipelines
}

fn assess(wired: Wired<'_>, parts: &Parts<'_>) -> PipelineOverview {
    let origin = origin(&wired, parts);
    let Wired { mut sources, mut readers, topics, routing, has_tables } = wired;
    let first = sources.first().or(readers.first());
    let id = first.map(|step| format!("{}-{}", step.kind, step.name));
    sources.sort_by_key(|source| source.condition.clone());
    readers.sort_by(|a, b| (&a.condition, &a.kind, &a.name).cmp(&(&b.condition, &b.kind, &b.name)));
    let shown: Names<'_> = topics.into_iter().filter(|topic| (parts.shows_topic)(topic)).collect();
    let sizes = shown.iter().filter_map(|topic| Some(parts.stored?.get(*topic)?.bytes));
    let interrupted = match origin {
        Origin::Source => sources.iter().all(step::is_halted),
        Origin::Gone | Origin::Missing => true,
        _ => false,
    };
    let mut pipeline = build!(PipelineOverview {
        id: id.unwrap_or_default(),
        condition: Condition::Running,
        origin,
        interrupted,
        sources,
        routing: routing.to_owned(),
        has_tables,
        bytes: sizes.reduce(u64::saturating_add).map(|bytes| bytes.to_string()),
        topics: shown.into_iter().map(str::to_owned).collect(),
        readers,
    });
    if let Some((condition, sentence)) = problem(&pipeline) {
        (pipeline.condition, pipeline.sentence) = (condition, Some(sentence));
    }
    pipeline
}

fn origin(wired: &Wired<'_>, parts: &Parts<'_>) -> Origin {
    if !wired.sources.is_empty() {
        return Origin::Source;
    }

    let is_unreadable = wired.topics.is_empty()
        && wired.readers.iter().any(|reader| reader.condition == Condition::Broken);
    if !parts.is_complete || is_unreadable {
        return Origin::Unknown;
    }

    let Some(stored) = parts.stored else { return Origin::External };
    let mut existing = wired.topics.iter().filter_map(|topic| stored.get(*topic)).peekable();
    if existing.peek().is_none() {
        Origin::Missing
    } else if existing.any(|topic| topic.has_owner) {
        Origin::Gone
    } else {
        Origin::External
    }
}

/// Returns the worst condition among the origin and the steps, with its sentence. The earlier step
/// wins a tie, because it may be the cause of the later one's problem.
fn problem(pipeline: &PipelineOverview) -> Option<(Condition, String)> {
    let of_origin = match pipeline.origin {
        Origin::Source => None,
        Origin::Gone => Some((Condition::Broken, "The source is gone, so nothing new arrives")),
        Origin::Missing => Some((Condition::Degraded, "There is no topic to read yet")),
        Origin::External => Some((Condition::Unknown, "No source connector writes these records")),
        _ => Some((Condition::Unknown, "The state of the source is not known")),
    };
    let steps = pipeline.sources.iter().chain(&pipeline.readers);
    let troubled: Vec<_> = steps.filter(|step| step.condition < Condition::Running).collect();
    let of_step = troubled.iter().min_by_key(|step| &step.condition).map(|worst| {
        let is_cause = pipeline.interrupted && worst.kind == StepKind::Source;
        let effect =
            if is_cause && !pipeline.readers.is_empty() { ", so nothing new arrives" } else { "" };
        let others = match troubled.len() - 1 {
            0 => String::new(),
            1 => "; 1 more step is not running well".to_owned(),
            more => format!("; {more} more steps are not running well"),
        };
        (worst.condition.clone(), format!("{}{effect}{others}", step::problem(worst)))
    });
    let of_origin = of_origin.map(|(condition, sentence)| (condition, sentence.to_owned()));
    of_origin.into_iter().chain(of_step).min_by_key(|(condition, _)| condition.clone())
}
