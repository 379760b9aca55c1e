//! Writes the state that only this server knows to the status topic, for the rest of its group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::{Duration, Instant};

use highwater_kafka_client::{Journal, OutgoingRecord};
use jiff::Timestamp;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::distributed::{LocalAssignment, Peer, Work};
use crate::doctor::connectors::of_local_tasks;
use crate::herder::Herder;
use crate::status::{
    ConnectorReport, KnownStatus, PartReport, ServerReport, SharedFinding, State, StatusStamp,
    TaskTotals,
};
use crate::storage::{PeerState, ReportKey, StoredStatuses, journal};

/// The time between two rounds while no task changes its state.
const INTERVAL: Duration = Duration::from_secs(2);

/// The shortest time between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(100);

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Apache Kafka's default limit for a batch is 1 MiB.
const MAX_REPORT_BYTES: usize = 900 << 10;

/// Reports until the herder is dropped.
pub(crate) async fn keep_reporting(herder: Weak<Herder>) {
    let mut writer = None;

    while let Some(herder) = herder.upgrade() {
        let mut statuses = herder.shared.statuses.subscribe();
        let mut assignment = herder.shared.assignment.subscribe();
        let stored = statuses.borrow().clone();
        let group = assignment.borrow().clone();

        highwater_cdc::direct::set_remote_sinks(running_elsewhere(&herder));

        // A failed report must not fail a change of the configuration, so it has a writer of its own.
        // That writer ends with the server's lease.
        let own = writer.get_or_insert_with(|| journal(&herder.shared.cluster));
        if group == LocalAssignment::Out || !report(&herder, own, &stored, &group).await {
            writer = None;
        }
        drop(herder);

        sleep(MIN_PAUSE).await;
        tokio::select! {
            () = sleep(INTERVAL.saturating_sub(MIN_PAUSE)) => {}
            _ = assignment.changed() => {}
            () = async { drop(statuses.wait_for(|current| *current != stored).await) } => {}
        }
    }
}

/// Returns the connectors whose tasks all run on other members of the group.
fn running_elsewhere(herder: &Herder) -> BTreeSet<String> {
    let members = herder.shared.assignment().others(&herder.config.worker_id);

    let mut names = BTreeSet::from_iter(herder.registry.names());
    names.retain(|name| {
        herder.statuses.status(name).is_ok_and(|it| {
            !it.tasks.is_empty() && it.tasks.values().all(|task| runs_on(task, &members))
        })
    });
    names
}

fn runs_on(task: &KnownStatus, members: &[Peer]) -> bool {
    task.state() == State::Running
        && task.remote().is_some_and(|task| members.iter().any(|it| it.id == task.stored.worker_id))
}

/// Writes the changed reports, and then the heartbeat that vouches for them. Returns false after a failure.
async fn report(
    herder: &Herder,
    writer: &Journal,
    stored: &StoredStatuses,
    group: &LocalAssignment,
) -> bool {
    let changes = changed_reports(herder, stored, group);
    let writing = async {
        if !changes.is_empty() {
            writer.write(changes).await?;
        }

        let key = ReportKey::Heartbeat { worker: herder.config.worker_id.clone() };
        let now = json!(Timestamp::now().as_millisecond());
        writer.write(vec![key.record(&herder.config.status_topic, Some(&now))]).await
    };

    let error = match timeout(WRITE_TIMEOUT, writing).await {
        Ok(Ok(())) => return true,
        Ok(Err(error)) => error.to_string(),
        Err(elapsed) => elapsed.to_string(),
    };
    tracing::warn!(error, "the tasks' state could not be shared with the other servers");
    false
}

/// Returns the records of the reports that differ from those in the topic. The reports of this
/// server's previous run are therefore replaced too.
fn changed_reports(
    herder: &Herder,
    stored: &StoredStatuses,
    group: &LocalAssignment,
) -> Vec<OutgoingRecord> {
    let worker = &herder.config.worker_id;
    let topic = &herder.config.status_topic;
    let server = server_report(herder);
    let mut connectors = BTreeMap::new();
    for name in herder.registry.names() {
        let report = connector_report(herder, &name, stored);
        if report != ConnectorReport::default() {
            connectors.insert(name, report);
        }
    }

    let peers = herder.peers.reports.lock();
    let nothing = PeerState::default();
    let written = peers.of(worker).unwrap_or(&nothing);

    let mut records = Vec::new();
    if written.server.as_ref() != Some(&server) {
        records
            .push(ReportKey::Server { worker: worker.clone() }.record(topic, Some(&json!(server))));
    }
    for name in BTreeSet::from_iter(connectors.keys().chain(written.connectors.keys())) {
        let report = connectors.get(name);
        if report != written.connectors.get(name) {
            let key = ReportKey::Connector { worker: worker.clone(), name: name.clone() };
            records.push(key.record(topic, report.map(|it| json!(it)).as_ref()));
        }
    }
    if group.leads() {
        records.extend(
            peers.abandoned(group, Instant::now()).iter().map(|key| key.record(topic, None)),
        );
    }

    // An oversized report becomes a tombstone, which makes only one connector's state unknown. If the
    // broker rejected the write, this server would report nothing at all.
    for record in &mut records {
        record.value.take_if(|value| value.len() > MAX_REPORT_BYTES);
    }
    records
}

fn server_report(herder: &Herder) -> ServerReport {
    let mut report = herder.peers.own_report.lock().clone();
    report.connector_files =
        herder.folder.findings().into_iter().map(SharedFinding::from).collect();
    report.pipeline_files =
        herder.folder.pipeline_findings().into_iter().map(SharedFinding::from).collect();
    report
}

fn connector_report(herder: &Herder, name: &str, stored: &StoredStatuses) -> ConnectorReport {
    let mut report = ConnectorReport {
        freshness: herder.statuses.measured_freshness(name),
        ..Default::default()
    };
    let (Some((instance, tasks)), assignment) = herder.runners.statuses(name) else {
        return report;
    };

    let tasks = tasks.into_iter().map(|(id, status)| (Work::Task(name.to_owned(), id), status));
    for (work, status) in tasks.chain([(Work::Connector(name.to_owned()), instance)]) {
        if assignment.has(&work) {
            let meter = work.task().and_then(|id| herder.shared.meters.of(name, id));
            report.parts.push(PartReport {
                task: work.task(),
                status: status.shown(&herder.config.worker_id, None),
                totals: meter.map(|meter| TaskTotals::of(&meter)),
                after: stored.get(&work).map(StatusStamp::of),
            });
        }
    }

    report.findings = of_local_tasks(herder, name).into_iter().map(SharedFinding::from).collect();
    report
}
