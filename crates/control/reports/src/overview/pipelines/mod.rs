//! Assembles sources, topics and readers into pipelines. No I/O.
//!
//! A pipeline has a set of topics, the sources that write them, and the steps that read them. The
//! caller passes only the steps that the user may describe, so no other step can appear in a name,
//! an id or a count (rule A1).

mod concerns;
mod condition;
mod cutover;
mod declared;
mod step;
#[cfg(test)]
mod tests;
mod topics;
mod wiring;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_api::overview::{
    Concern, Condition, ConnectorOverview, Origin, PipelineOverview, Step,
};
use highwater_api::streams::StreamStatus;
use highwater_worker::{ConnectorTopics, FileProblem};

pub(super) use concerns::connector_concerns;
use condition::{PipelineEvidence, judge};
pub(super) use declared::DeclaredPipeline;
pub(super) use step::{Group, GroupProgress};
pub(super) use topics::StoredTopic;
use topics::{Names, Stored};
use wiring::Wired;

use crate::file_terms::Wording;

/// A connector as a step of a pipeline, with its concerns and its topics.
pub(super) struct Connector<'a> {
    step: Step,
    concerns: Vec<Concern>,
    topics: &'a ConnectorTopics,
    /// Whether the connector is a source that describes tables, which a stream requires.
    has_tables: bool,
}

impl<'a> Connector<'a> {
    /// Converts an entry of the overview's `connectors`.
    pub(super) fn of(
        entry: &ConnectorOverview,
        wording: Wording<'_>,
        topics: &'a ConnectorTopics,
        has_tables: bool,
    ) -> Self {
        let concerns = connector_concerns(entry, wording);
        Self { step: step::connector_step(entry, &concerns), concerns, topics, has_tables }
    }
}

/// A stream as a step of a pipeline, with its concerns and its topic.
pub(super) struct Stream<'a> {
    step: Step,
    concerns: Vec<Concern>,
    /// `None` if the stream's definition cannot be read.
    topic: Option<&'a str>,
}

impl<'a> Stream<'a> {
    /// Converts an entry of the overview's `streams`.
    pub(super) fn of(entry: &'a StreamStatus) -> Self {
        let concerns = concerns::stream_concerns(entry);
        Self { step: step::stream_step(entry, &concerns), concerns, topic: entry.topic.as_deref() }
    }
}

/// The steps that a user may describe, and the topics.
pub(super) struct Parts<'a> {
    /// The connectors, ordered by name.
    pub(super) connectors: Vec<Connector<'a>>,
    pub(super) streams: Vec<Stream<'a>>,
    pub(super) groups: Vec<Arc<Group>>,
    pub(super) stored: Stored<'a>,
    /// The pipelines' records, by name.
    pub(super) declared: BTreeMap<String, DeclaredPipeline>,
    /// The problems of the followed files, including those that belong to no pipeline yet.
    pub(super) files: Vec<FileProblem>,
    /// Whether Apache Kafka does not answer.
    pub(super) is_log_silent: bool,
    /// Returns whether the user may describe a topic.
    pub(super) shows_topic: &'a dyn Fn(&str) -> bool,
    /// Whether the user may describe every step and topic. Otherwise no absence is reported.
    pub(super) is_complete: bool,
}

/// Returns the pipelines, worst first. All running pipelines sort alike, so that each keeps its
/// place as its steps alternate between moving and idle.
pub(super) fn assemble(mut parts: Parts<'_>) -> Vec<PipelineOverview> {
    let connectors = parts.connectors.iter().map(|it| (&it.step, &it.concerns));
    let steps = connectors.chain(parts.streams.iter().map(|it| (&it.step, &it.concerns)));
    let key = |step: &Step| (step.kind.clone(), step.name.clone());
    let concerns: BTreeMap<_, _> = steps.map(|(step, all)| (key(step), all.clone())).collect();

    let wired = wiring::connect(&mut parts);
    let mut pipelines: Vec<_> = wired.into_iter().map(|it| describe(it, &parts)).collect();
    add_sourceless(&mut pipelines, &parts.declared);
    add_files(&mut pipelines, &mut parts.declared, parts.files);

    for pipeline in &mut pipelines {
        let names = pipeline_names(pipeline).into_iter();
        let records: Vec<_> = names.filter_map(|it| Some((it, parts.declared.get(it)?))).collect();
        let steps = pipeline.sources.iter().chain(&pipeline.readers);
        let step_concerns =
            steps.filter_map(|it| concerns.get(&key(it))).flatten().cloned().collect();
        let is_log_silent = parts.is_log_silent;

        let assessment =
            judge(&records, PipelineEvidence { wiring: pipeline, step_concerns, is_log_silent });
        pipeline.condition = assessment.condition;
        pipeline.sentence = assessment.sentence;
        pipeline.needs_attention = Some(assessment.needs_attention);
        pipeline.concerns = assessment.concerns;
        cutover::degrade_staying_steps(pipeline);
    }

    pipelines.sort_by(|a, b| (&a.condition, &a.id).cmp(&(&b.condition, &b.id)));
    pipelines
}

/// Returns the names under which the views show a pipeline. Sources that share their topics share
/// one condition. A pipeline without a name goes by its id.
pub fn pipeline_names(pipeline: &PipelineOverview) -> Vec<&str> {
    if pipeline.sources.is_empty() {
        return vec![pipeline.name.as_ref().unwrap_or(&pipeline.id)];
    }
    pipeline.sources.iter().map(|source| source.name.as_str()).collect()
}

/// Gives each record whose source does not exist its remaining readers, or a pipeline without steps.
fn add_sourceless(
    pipelines: &mut Vec<PipelineOverview>,
    declared: &BTreeMap<String, DeclaredPipeline>,
) {
    for (name, record) in declared {
        if pipelines.iter().flat_map(|it| &it.sources).any(|source| source.name == *name) {
            continue;
        }

        let reads_trail = |it: &PipelineOverview| {
            it.name.is_none()
                && record.trail.as_ref().is_some_and(|trail| it.topics.contains(trail))
        };
        let mut pipeline = match pipelines.iter().position(reads_trail) {
            Some(at) => pipelines.swap_remove(at),
            None => without_steps(format!("source-{name}")),
        };
        pipeline.name = Some(name.clone());
        pipeline.origin = Origin::Gone;
        pipeline.interrupted = true;
        pipelines.push(pipeline);
    }
}

/// Gives each file's problem to the pipeline that came from the file, or to one without steps.
fn add_files(
    pipelines: &mut Vec<PipelineOverview>,
    declared: &mut BTreeMap<String, DeclaredPipeline>,
    files: Vec<FileProblem>,
) {
    for problem in files {
        if let Some(owner) = declared.values_mut().find(|it| it.has_file(&problem.file)) {
            owner.unapplied.get_or_insert(problem);
            continue;
        }

        let id = format!("file-{}", problem.file);
        pipelines.push(without_steps(id.clone()));
        declared.entry(id).or_insert_with(DeclaredPipeline::adopted).unapplied = Some(problem);
    }
}

fn without_steps(id: String) -> PipelineOverview {
    let routing = "topics".to_owned();
    PipelineOverview {
        id,
        origin: Origin::Missing,
        interrupted: true,
        routing,
        ..Default::default()
    }
}

/// Returns a pipeline's steps and topics, without its condition.
fn describe(wired: Wired<'_>, parts: &Parts<'_>) -> PipelineOverview {
    let origin = origin(&wired, parts);
    let Wired { mut sources, mut readers, topics, routing, has_tables } = wired;
    let first = sources.first().or(readers.first());
    let id = first.map(|step| format!("{}-{}", step.kind, step.name));
    let name = sources.first().map(|source| source.name.clone());
    sources.sort_by_key(|source| source.condition.clone());
    readers.sort_by(|a, b| (&a.condition, &a.kind, &a.name).cmp(&(&b.condition, &b.kind, &b.name)));

    let shown: Names<'_> = topics.into_iter().filter(|topic| (parts.shows_topic)(topic)).collect();
    let sizes = shown.iter().filter_map(|topic| Some(parts.stored?.get(*topic)?.bytes));
    let interrupted = match origin {
        Origin::Source => sources.iter().all(step::is_halted),
        Origin::Gone | Origin::Missing => true,
        _ => false,
    };
    PipelineOverview {
        id: id.unwrap_or_default(),
        name,
        origin,
        interrupted,
        sources,
        routing: routing.to_owned(),
        has_tables,
        bytes: sizes.reduce(u64::saturating_add).map(|bytes| bytes.to_string()),
        topics: shown.into_iter().map(str::to_owned).collect(),
        readers,
        ..Default::default()
    }
}

/// Determines where a pipeline's records come from.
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
        // A source created the topic, but no source writes it any more.
        Origin::Gone
    } else {
        Origin::External
    }
}
