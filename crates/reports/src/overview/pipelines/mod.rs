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

use highwater_worker::ConnectorTopics;
use serde::Serialize;
use serde_json::Value;

use step::Condition;
pub(super) use step::{Group, GroupProgress, Step};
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
    pub(super) fn of(entry: &'a Value) -> Self {
        Self { step: Step::of_stream(entry), topic: entry["topic"].as_str() }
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

/// The origin of a pipeline's records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum Origin {
    Source,
    /// The topics belonged to a source, which was deleted or now writes other topics.
    Gone,
    /// None of the topics exists.
    Missing,
    /// No source writes the topics. Another Kafka client may.
    External,
    /// The user's grants cover no source of the topics, or a stream's definition cannot be read.
    Unknown,
}

#[derive(Debug, Serialize)]
pub(super) struct Pipeline {
    /// An identifier that lasts as long as the pipeline's first step.
    id: String,
    condition: Condition,
    /// The reason why the pipeline is not running.
    sentence: Option<String>,
    origin: Origin,
    /// Whether no source delivers, so that even a healthy reader gets nothing new.
    interrupted: bool,
    sources: Vec<Step>,
    topics: Vec<String>,
    /// The routing of the sources: `trail`, `tables` or `topics`.
    routing: &'static str,
    has_tables: bool,
    /// The size of `topics` in the embedded log.
    bytes: Option<String>,
    readers: Vec<Step>,
}

/// Returns the pipelines, worst first. All running pipelines sort alike, so that each keeps its
/// place as its steps alternate between moving and idle.
pub(super) fn assemble(mut parts: Parts<'_>) -> Vec<Pipeline> {
    let wired = wiring::connect(&mut parts);
    let mut pipelines: Vec<_> = wired.into_iter().map(|it| assess(it, &parts)).collect();
    pipelines.sort_by(|a, b| (a.condition, &a.id).cmp(&(b.condition, &b.id)));
    pipelines
}

fn assess(wired: Wired<'_>, parts: &Parts<'_>) -> Pipeline {
    let origin = origin(&wired, parts);
    let Wired { mut sources, mut readers, topics, routing, has_tables } = wired;
    let first = sources.first().or(readers.first());
    let id = first.map(|step| format!("{}-{}", step.kind.noun().to_lowercase(), step.name));
    sources.sort_by_key(|source| source.condition);
    readers.sort_by(|a, b| (a.condition, a.kind, &a.name).cmp(&(b.condition, b.kind, &b.name)));
    let shown: Names<'_> = topics.into_iter().filter(|topic| (parts.shows_topic)(topic)).collect();
    let sizes = shown.iter().filter_map(|topic| Some(parts.stored?.get(*topic)?.bytes));
    let mut pipeline = Pipeline {
        id: id.unwrap_or_default(),
        condition: Condition::Running,
        sentence: None,
        origin,
        interrupted: match origin {
            Origin::Source => sources.iter().all(|source| source.is_halted),
            Origin::Gone | Origin::Missing => true,
            Origin::External | Origin::Unknown => false,
        },
        sources,
        routing,
        has_tables,
        bytes: sizes.reduce(u64::saturating_add).map(|bytes| bytes.to_string()),
        topics: shown.into_iter().map(str::to_owned).collect(),
        readers,
    };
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
fn problem(pipeline: &Pipeline) -> Option<(Condition, String)> {
    let of_origin = match pipeline.origin {
        Origin::Source => None,
        Origin::Gone => Some((Condition::Broken, "The source is gone, so nothing new arrives")),
        Origin::Missing => Some((Condition::Degraded, "There is no topic to read yet")),
        Origin::External => Some((Condition::Unknown, "No source connector writes these records")),
        Origin::Unknown => Some((Condition::Unknown, "The state of the source is not known")),
    };
    let steps = pipeline.sources.iter().chain(&pipeline.readers);
    let troubled: Vec<_> = steps.filter(|step| step.condition < Condition::Running).collect();
    let of_step = troubled.iter().min_by_key(|step| step.condition).map(|worst| {
        let is_cause = pipeline.interrupted && worst.kind == step::Kind::Source;
        let effect =
            if is_cause && !pipeline.readers.is_empty() { ", so nothing new arrives" } else { "" };
        let others = match troubled.len() - 1 {
            0 => String::new(),
            1 => "; 1 more step is not running well".to_owned(),
            more => format!("; {more} more steps are not running well"),
        };
        (worst.condition, format!("{}{effect}{others}", worst.problem()))
    });
    let of_origin = of_origin.map(|(condition, sentence)| (condition, sentence.to_owned()));
    of_origin.into_iter().chain(of_step).min_by_key(|(condition, _)| *condition)
}
