//! Tells the access check which connectors, streams and topics belong to each pipeline.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_access::{Access, PipelineParts, Resource, read_pipelines_with};
use highwater_api::streams::StreamStatus;
use highwater_pipeline::{OwnedParts, parts_of_pipelines};
use highwater_pipeline_traits::kind::Kinds;
use highwater_streams::Streams;
use highwater_worker::{Worker, revisions};

use super::Operations;
use super::cutovers::RECORD_PREFIX;
use super::platform::stored_connector;

/// The time for which a result is reused while no connector or stream changes. It is limited because a
/// source can start writing to another topic without such a change.
const MAX_AGE: Duration = Duration::from_millis(500);

/// Makes the grants on pipelines follow the server's connectors and streams.
pub(in crate::server) fn resolve_pipeline_grants(
    access: &Access,
    operations: &Operations,
    streams: Streams,
) {
    let worker = operations.worker.clone();
    let kinds = operations.kinds.clone();
    let mut parts = Arc::default();
    let mut cached_at = Instant::now();
    let mut cached_inputs = None;

    read_pipelines_with(access, move || {
        let streams = streams.known_statuses();
        let topics: Vec<_> = streams.iter().map(|it| (it.name.clone(), it.topic.clone())).collect();
        let inputs = Some((revisions(&worker), topics));

        if inputs != cached_inputs || cached_at.elapsed() >= MAX_AGE {
            parts = Arc::new(find_parts(&worker, &streams, &kinds));
            cached_at = Instant::now();
            cached_inputs = inputs;
        }
        Arc::clone(&parts)
    });
}

fn find_parts(worker: &Worker, streams: &[StreamStatus], kinds: &Kinds) -> PipelineParts {
    let connectors: Vec<_> =
        worker.summaries().into_iter().filter_map(|it| stored_connector(worker, it)).collect();
    let mut records = worker.pipeline_records();
    records.retain(|name, _| !name.starts_with(RECORD_PREFIX));

    let mut parts = PipelineParts::default();
    for (pipeline, owned) in parts_of_pipelines(kinds, &connectors, streams, &records) {
        let OwnedParts { connectors, streams, topics } = owned;
        connectors.iter().for_each(|name| parts.add(&pipeline, Resource::Connector(name)));
        streams.iter().for_each(|name| parts.add(&pipeline, Resource::Stream(name)));
        topics.iter().for_each(|name| parts.add(&pipeline, Resource::Topic(name)));
    }
    parts
}
