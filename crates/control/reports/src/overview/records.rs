//! Reads the declared state of the pipelines: their records, and the problems of their files.

use std::collections::{BTreeMap, BTreeSet};

use highwater_access::{Operation, Resource, Session};
use highwater_api::streams::StreamStatus;
use highwater_worker::{
    ConnectorSummary, FileProblem, Worker, file_problem, pipeline_file_findings,
};

use super::pipelines::DeclaredPipeline;
use crate::file_terms::FileTerms;

/// The beginning of the names of the records that are about cut-overs, and not about pipelines.
const CUTOVER_PREFIX: &str = "=cutover:";

/// Returns the record of each pipeline, by name.
fn stored_records(worker: &Worker) -> BTreeMap<String, DeclaredPipeline> {
    let records = worker.pipeline_records().into_iter();
    let records = records.filter(|(name, _)| !name.starts_with(CUTOVER_PREFIX));
    records.map(|(name, record)| (name, DeclaredPipeline::read(&record))).collect()
}

/// Returns the pipelines that the user may describe. `connectors` and `streams` are all that exist.
pub(super) fn declared(
    worker: &Worker,
    connectors: &[ConnectorSummary],
    streams: &[StreamStatus],
    session: &Session,
) -> BTreeMap<String, DeclaredPipeline> {
    let connectors: BTreeSet<_> = connectors.iter().map(|it| &it.name).collect();
    let streams: BTreeSet<_> = streams.iter().map(|it| &it.name).collect();
    let mut pipelines = stored_records(worker);

    // Only the worker knows the problem of a file that the leader does not follow.
    for name in &connectors {
        if let Some(problem) = file_problem(worker, name) {
            let entry = pipelines.entry((*name).clone()).or_insert_with(DeclaredPipeline::adopted);
            entry.unapplied = Some(problem);
        }
    }

    pipelines.retain(|name, _| session.allows(Operation::Describe, Resource::Connector(name)));
    for (name, pipeline) in &mut pipelines {
        if let Some(problem) = pipeline.unapplied.take() {
            let remedy = pipeline.terms_at(name, &problem.file).remedy(&problem.advice());
            pipeline.unapplied =
                Some(FileProblem::new(problem.file, problem.code, problem.what, &remedy));
        }
        if pipeline.file.is_none() {
            continue;
        }

        let lost_sinks = pipeline.keys.keys().filter(|name| !connectors.contains(name));
        let lost_streams = pipeline.streams.iter().filter(|name| !streams.contains(name));
        pipeline.missing = lost_sinks.chain(lost_streams).cloned().collect();
    }
    pipelines
}

/// Returns the problems of the followed files. A file can name any connector, so only a user who
/// may describe all of them sees these.
pub(super) fn file_problems(worker: &Worker, session: &Session) -> Vec<FileProblem> {
    if !session.allows(Operation::Describe, Resource::Connector("*")) {
        return Vec::new();
    }

    let problems = pipeline_file_findings(worker).into_iter().filter_map(|finding| {
        let file = finding.subject.strip_prefix("file ")?.to_owned();
        let code = finding.code.into_owned();
        Some(FileProblem::new(file, code, finding.what, &finding.remedy))
    });
    problems.collect()
}

/// Returns the wording of remedies for each pipeline that has a file, and that the user may describe.
pub fn file_terms(worker: &Worker, session: &Session) -> Vec<FileTerms> {
    let mut pipelines = stored_records(worker);
    pipelines.retain(|name, _| session.allows(Operation::Describe, Resource::Connector(name)));
    pipelines.iter().filter_map(|(name, pipeline)| pipeline.terms(name)).collect()
}
