//! Lets the server share the state of its pipeline files and streams with the rest of its group.

use std::collections::{BTreeMap, BTreeSet};

use highwater_api::streams::StreamStatus;
use highwater_connector::Finding;

use crate::Worker;
use crate::doctor::connectors::of_pipeline_files;
use crate::status::FileProblem;

/// Returns the worker's ID if it belongs to a group.
pub fn member_id(worker: &Worker) -> Option<&str> {
    let config = &worker.herder.config;
    config.sharing.is_some().then_some(config.worker_id.as_str())
}

/// Returns the findings that any server has passed to [`Worker::report_pipeline_files`].
pub fn pipeline_file_findings(worker: &Worker) -> Vec<Finding> {
    of_pipeline_files(&worker.herder)
}

/// Shares the fingerprints of this server's pipeline files, and the problems of those that the
/// leader lacks, by pipeline.
pub fn share_files(
    worker: &Worker,
    followed: BTreeSet<String>,
    unapplied: BTreeMap<String, FileProblem>,
) {
    let mut report = worker.herder.peers.own_report.lock();
    report.followed = followed;
    report.unapplied = unapplied;
}

/// Returns the fingerprints of the leader's pipeline files, if it has shared them.
pub fn files_of_leader(worker: &Worker) -> Option<BTreeSet<String>> {
    let leader = worker.herder.shared.assignment().leader()?.id.clone();
    Some(worker.herder.peers.reports.lock().of(&leader)?.server.as_ref()?.followed.clone())
}

/// Shares the statuses of the streams that have clients on this server.
pub fn share_streams(worker: &Worker, streams: Vec<StreamStatus>) {
    worker.herder.peers.own_report.lock().streams = streams;
}

/// Returns the statuses that the other servers have passed to [`share_streams`].
pub fn streams_of_peers(worker: &Worker) -> Vec<StreamStatus> {
    worker.herder.peers.of_peers(|peer| Some(peer.server.as_ref()?.streams.clone())).concat()
}
