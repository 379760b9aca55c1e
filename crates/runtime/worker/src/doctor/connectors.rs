//! Findings about connectors, for `highwater doctor`. Each `of_…` function returns the findings about
//! one subject.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_connector::remedy::{Action, Advice, RESUME};
use highwater_connector::{ErrorKind, Finding, Severity, TopicPartition, advice};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{acknowledged, history, sinks, stale};
use crate::config::{WithoutEffect, client_overrides, masking};
use crate::herder::{CheckOccasion, Herder, Refusal};
use crate::rest::forward;
use crate::secrets::Redactor;
use crate::status::{
    ConnectorStatus, Impact, KnownStatus, NOT_RUNNING, RemoteStatus, STANDS_STILL, State, Status,
};
use crate::telemetry::Move;

/// Number of checks that run concurrently, so that the timeouts of unresponsive sources overlap.
const MAX_CONCURRENT_CHECKS: usize = 16;

/// Maximum number of partitions listed in a finding.
const MAX_LISTED_PARTITIONS: usize = 10;

/// The longest wait for the history of offset moves, which an open transaction can delay.
const MOVES_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks all connectors and their sources, the connector files, the offsets topic and the other
/// workers.
pub(crate) async fn examine(herder: &Arc<Herder>) -> Vec<Finding> {
    let names = herder.registry.names();
    let mut found = herder.folder.findings();
    for shared in
        herder.peers.of_peers(|peer| Some(peer.server.as_ref()?.connector_files.clone())).concat()
    {
        shared.add_to(&mut found);
    }

    found.extend(of_pipeline_files(herder));
    found.extend(of_offsets(herder).await);
    found.extend(of_workers(herder).await);
    // Boxed, because a future that contains a source's connection exceeds the compiler's type depth
    // limit.
    let checks = names.into_iter().map(|name| Box::pin(of_connector(Arc::clone(herder), name)));
    let (of_connectors, slots) =
        tokio::join!(run_concurrently(checks), Box::pin(herder.leftovers.examine_slots()));
    found.extend(of_connectors.into_iter().chain(slots));
    found
}

/// Returns the findings about the pipeline files of all servers.
pub(crate) fn of_pipeline_files(herder: &Herder) -> Vec<Finding> {
    let mut found = herder.folder.pipeline_findings();
    for shared in
        herder.peers.of_peers(|peer| Some(peer.server.as_ref()?.pipeline_files.clone())).concat()
    {
        shared.add_to(&mut found);
    }

    found.sort_by(|one, other| (&one.subject, &one.what).cmp(&(&other.subject, &other.what)));
    found
}

/// Returns a finding if the offsets topic was lost and recreated. In that case every source starts
/// from the beginning without any other warning.
async fn of_offsets(herder: &Herder) -> Option<Finding> {
    let sources = timeout(MOVES_TIMEOUT, Box::pin(restarted_sources(herder))).await;
    let sources = sources.unwrap_or_else(|_| herder.shared.lost_offsets.clone());
    if sources.is_empty() {
        return None;
    }

    let (severity, reason, remedy) = if sources.iter().all(|name| has_caught_up(herder, name)) {
        (
            Severity::Note,
            "the sources have started over and caught up, so some records were delivered twice",
            "check the consumers that cannot handle duplicates",
        )
    } else {
        (
            Severity::Error,
            "sources have started over: records that they had delivered are delivered again",
            "for each source, run highwater connector stop NAME, then highwater offsets set NAME with the \
             position to resume from, then highwater connector resume NAME; or let a database source catch up",
        )
    };

    let topic = &herder.config.offsets_topic;
    let what = format!(
        "topic {topic} did not exist at startup and was recreated, although connectors existed"
    );
    let finding = Finding::new(severity, "OFFSETS_LOST", what, reason, remedy);
    Some(finding.about(format!("topic {topic}")))
}

/// Returns the sources that have lost their offsets, and that no person has moved since. The history
/// of moves was lost with the offsets, so each move in it is a later one.
async fn restarted_sources(herder: &Herder) -> Vec<String> {
    let existing = herder.registry.names();
    let mut sources = Vec::new();
    for name in &herder.shared.lost_offsets {
        let is_sink = herder.registry.plan(name).is_ok_and(|plan| plan.sink().is_some());
        if is_sink || !existing.contains(name) {
            continue;
        }

        let moves = herder.shared.offsets.moves(name).await.unwrap_or_default();
        if moves.iter().all(|it| it.is_automatic) {
            sources.push(name.clone());
        }
    }
    sources
}

/// Returns true if a source has passed a barrier since its task began, on this server or another.
fn has_caught_up(herder: &Herder, name: &str) -> bool {
    let on_peers = herder.peers.of_peers(|peer| {
        let facts = peer.connectors.get(name)?.freshness.as_ref()?;
        facts.get("delivered_until").cloned()
    });
    !on_peers.is_empty()
        || herder.shared.freshness.lock().get(name).is_some_and(|it| it.delivered_until.is_some())
}

/// Reports the other workers of the group that this worker cannot reach.
async fn of_workers(herder: &Herder) -> Vec<Finding> {
    let Some(sharing) = &herder.config.sharing else { return Vec::new() };
    let others = herder.shared.assignment().others(&herder.config.worker_id);
    let checks = others.into_iter().map(|worker| {
        let tls = sharing.tls.clone();
        async move {
            let refused = forward::reach(&worker.url, &tls).await.err();
            refused.map(|refusal| unreachable_worker(&worker.id, &refusal)).into_iter().collect()
        }
    });
    run_concurrently(checks).await
}

fn unreachable_worker(worker_id: &str, refusal: &Refusal) -> Finding {
    let (code, what) = match refusal {
        Refusal::Unreached { url, why } => {
            ("WORKER_UNREACHED", format!("the worker cannot be reached at {url}: {why}"))
        }
        other => ("WORKER_TLS_FAILED", other.message()),
    };
    let reason = "requests that must be forwarded to that worker fail; tasks keep running";
    let remedy = advice!(
        "<command>highwater explain {code}</command>; also run highwater doctor --url with the URL of {worker_id}"
    );
    Finding::new(Severity::Warning, code, what, reason, remedy).about(format!("worker {worker_id}"))
}

/// Runs the checks concurrently, and returns their findings in the order of the checks.
async fn run_concurrently<L>(checks: impl Iterator<Item = L>) -> Vec<Finding>
where
    L: Future<Output = Vec<Finding>> + Send + 'static,
{
    let mut found = BTreeMap::new();
    let mut running = JoinSet::new();
    for (index, check) in checks.enumerate() {
        if running.len() == MAX_CONCURRENT_CHECKS {
            found.extend(running.join_next().await.and_then(Result::ok));
        }
        running.spawn(async move { (index, check.await) });
    }
    while let Some(finished) = running.join_next().await {
        found.extend(finished.ok());
    }
    found.into_values().flatten().collect()
}

async fn of_connector(herder: Arc<Herder>, name: String) -> Vec<Finding> {
    let mut findings = herder
        .statuses
        .status(&name)
        .map_or_else(|_| Vec::new(), |status| of_status(&herder, &name, &status));
    findings.extend(of_all_tasks(&herder, &name).await);
    let failed = findings.iter().any(|finding| finding.severity == Severity::Error);
    findings.extend(of_secrets(&herder, &name));
    findings
        .extend(herder.registry.plan(&name).ok().and_then(|plan| of_keys(&plan.without_effect)));
    if let Ok(plan) = herder.registry.plan(&name) {
        // The log's own check reports a log that is unavailable.
        let occasion = if failed { CheckOccasion::AfterFailure } else { CheckOccasion::Routine };
        let from_source = herder.sources.check_source(&plan, occasion).await.unwrap_or_default();
        findings = merge_findings(findings, from_source);
    }

    let all = acknowledged::of_all_pipelines(&herder);
    findings
        .into_iter()
        .map(|finding| acknowledged::apply(&all, &name, finding).of(&name))
        .collect()
}

/// Returns the findings that only this server has about a connector's tasks. No I/O.
pub(crate) fn of_local_tasks(herder: &Herder, name: &str) -> Vec<Finding> {
    let mut findings = of_stalled_tasks(herder, name, impact(herder, name));
    findings.extend(of_moves(herder, name));
    findings.extend(history::examine(herder, name));
    findings.extend(stale::of_tasks(herder, name));
    findings.extend(of_transforms(herder, name));
    findings
}

/// Returns the findings of the tasks on all servers, and what their stored state adds.
async fn of_all_tasks(herder: &Herder, name: &str) -> Vec<Finding> {
    let mut findings = of_local_tasks(herder, name);
    for shared in
        herder.peers.of_peers(|peer| Some(peer.connectors.get(name)?.findings.clone())).concat()
    {
        shared.add_to(&mut findings);
    }

    let mut stored = Vec::from_iter(stale::of_report(herder, name).await);
    stored.extend(sinks::examine(herder, name).await);
    stored.retain(|stored| findings.iter().all(|known| known.code != stored.code));

    findings.extend(stored);
    findings
}

/// Merges the findings from a connector's status (`from_status`) with those from checking its source
/// (`from_source`).
///
/// A source finding replaces a status finding with the same code. If the status finding has the
/// severity `Error`, the messages must also be identical.
fn merge_findings(from_status: Vec<Finding>, from_source: Vec<Finding>) -> Vec<Finding> {
    let mut findings = from_status;
    findings.retain(|shown| !from_source.iter().any(|checked| replaces(checked, shown)));
    findings.extend(from_source);
    findings
}

fn replaces(from_source: &Finding, from_status: &Finding) -> bool {
    from_source.code == from_status.code
        && (from_status.severity != Severity::Error || from_source.what == from_status.what)
}

/// Reports why a connector or its tasks are not running, on this worker or another.
fn of_status(herder: &Herder, name: &str, status: &ConnectorStatus) -> Vec<Finding> {
    let redactor = redactor(herder, name);
    let impact = impact(herder, name);
    of_parts(status, impact, |part| part.finding(&herder.config.group_id, &redactor, impact))
}

fn impact(herder: &Herder, name: &str) -> Impact {
    let properties = herder.registry.properties(name).unwrap_or_default();
    if herder.registry.missing_class(&properties).is_some_and(|class| !class.is_source) {
        return Impact::BY_SINK;
    }
    Impact::of(herder.registry.plugin(&properties))
}

fn of_parts(
    status: &ConnectorStatus,
    impact: Impact,
    remote: impl Fn(&RemoteStatus) -> Option<Finding>,
) -> Vec<Finding> {
    let parts = std::iter::once(&status.connector).chain(status.tasks.values());
    let mut found = DistinctFindings::default();
    let local =
        parts.clone().filter_map(KnownStatus::here).filter_map(|part| of_part(part, impact));
    local.for_each(|finding| found.add("", finding));
    for part in parts.filter_map(KnownStatus::remote) {
        let worker = part.stored.worker_id.as_str();
        remote(part).into_iter().for_each(|finding| found.add(worker, finding));
    }
    found.findings
}

/// Deduplicated findings for a connector and its tasks. Each error code is reported once per
/// worker, and a pause or stop once in total.
#[derive(Default)]
struct DistinctFindings {
    findings: Vec<Finding>,
    /// The worker and error code of each finding so far. The worker is empty for this one.
    reported: BTreeSet<(String, Cow<'static, str>)>,
}

impl DistinctFindings {
    fn add(&mut self, worker: &str, finding: Finding) {
        let worker = if finding.code == NOT_RUNNING { "" } else { worker };
        if self.reported.insert((worker.to_owned(), finding.code.clone())) {
            self.findings.push(finding);
        }
    }
}

/// Returns a redactor that removes a connector's secrets from statuses written by other workers.
fn redactor(herder: &Herder, name: &str) -> Redactor {
    let properties = herder.registry.properties(name).unwrap_or_default();
    let literal = masking::literal(herder.registry.plugin(&properties), &properties);
    let values = literal.into_iter().filter_map(|key| properties.get(key).cloned());
    Redactor::of(values)
}

fn of_part(status: &Status, impact: Impact) -> Option<Finding> {
    match (status.state, &status.error) {
        (State::Failed, Some(error)) => Some(Finding {
            reason: format!("{}; kept: {}", impact.failed, error.kept),
            ..Finding::from_error(error)
        }),
        (State::Restarting, Some(error)) => Some(Finding::new(
            Severity::Warning,
            error.code,
            format!("retrying since {}: {}", status.since, error.what),
            impact.retried,
            &error.remedy,
        )),
        (State::Paused | State::Stopped, _) => Some(Finding::new(
            Severity::Warning,
            NOT_RUNNING,
            format!("it has been {} since {}", status.state.name().to_lowercase(), status.since),
            impact.paused,
            Advice::from(RESUME),
        )),
        _ => None,
    }
}

/// Reports tasks that are running but make no progress.
fn of_stalled_tasks(herder: &Herder, name: &str, impact: Impact) -> Vec<Finding> {
    let Some((_, tasks)) = herder.runners.statuses(name).0 else { return Vec::new() };
    let stalled = tasks.iter().filter_map(|(id, task)| {
        // The log's own check reports a full log.
        let cause = &task.blocked.as_ref().filter(|it| it.cause.code == STANDS_STILL)?.cause;
        let what = format!("task {id}: {}: {}", cause.what, task.activity);
        let severity =
            if cause.kind == ErrorKind::Sink { Severity::Error } else { Severity::Warning };
        Some(Finding::new(severity, STANDS_STILL, what, impact.stalled, &cause.remedy))
    });
    stalled.collect()
}

/// Reports transforms and predicates that have no effect.
fn of_transforms(herder: &Herder, name: &str) -> Option<Finding> {
    let (_, tasks) = herder.runners.statuses(name).0?;
    let mut warnings: BTreeSet<_> = tasks.values().flat_map(Status::transform_warnings).collect();
    if herder.statuses.status(name).ok()?.tasks.is_empty() {
        warnings.extend(herder.registry.plan(name).ok()?.transform_warnings());
    }
    (!warnings.is_empty()).then(|| {
        Finding::new(
            Severity::Warning,
            "TRANSFORM_WITHOUT_EFFECT",
            Vec::from_iter(warnings).join("; "),
            "records pass unchanged, including any value that the transform was meant to hide",
            advice!("correct or remove the transform; {} lists its keys", Action::Show),
        )
    })
}

fn of_moves(herder: &Herder, name: &str) -> Option<Finding> {
    let (_, tasks) = herder.runners.statuses(name).0?;
    let meters = tasks.keys().filter_map(|id| herder.shared.meters.of(name, *id));
    moved(&meters.flat_map(|meter| meter.moved.lock().clone()).collect())
}

/// Reports partitions in which a sink's offset was reset because it was out of range. The sink may
/// have missed records, and the operator must be told.
fn moved(moves: &BTreeMap<TopicPartition, Move>) -> Option<Finding> {
    let more = moves.len().saturating_sub(MAX_LISTED_PARTITIONS);
    let more = if more > 0 { format!("; {more} more partitions") } else { String::new() };
    let moves: Vec<_> = moves.iter().take(MAX_LISTED_PARTITIONS).map(describe_move).collect();
    (!moves.is_empty()).then(|| {
        Finding::new(
            Severity::Warning,
            "SINK_MOVED",
            format!("{}{more}", moves.join("; ")),
            "the sink's next offset was not in the log: retention or a deletion removed the records, or the \
             stored offset was after the end",
            "raise the topic's retention.ms and retention.bytes to cover the longest sink outage; \
             docs/operations/move-position.md explains how to set an offset; a restart of the running sink \
             clears its count of lost records",
        )
    })
}

fn describe_move((partition, Move { from, to, at }): (&TopicPartition, &Move)) -> String {
    let gap = if to > from {
        "the records in between were not delivered"
    } else {
        "records are delivered again from there"
    };
    format!("{partition} at {at}: offset {from} was out of range, reading resumed at {to}, {gap}")
}

fn of_secrets(herder: &Herder, name: &str) -> Option<Finding> {
    let properties = herder.registry.properties(name).ok()?;
    let keys = masking::literal(herder.registry.plugin(&properties), &properties).join(", ");
    (!keys.is_empty()).then(|| {
        Finding::new(
            Severity::Note,
            "CONNECTOR_SECRET_LITERAL",
            format!("the configuration contains the plaintext value of {keys}"),
            "anyone who can read the topic highwater.configs, the data directory or a backup can read the \
             secret",
            "use a reference instead, such as ${file:/run/secrets/shop.properties:password}, then change the \
             password; see docs/pipelines/secrets.md",
        )
    })
}

/// Reports keys that are accepted but have no effect.
fn of_keys(without_effect: &[WithoutEffect]) -> Option<Finding> {
    (!without_effect.is_empty()).then(|| {
        Finding::new(
            Severity::Note,
            "CONNECTOR_KEY_WITHOUT_EFFECT",
            format!("keys that have no effect: {}", client_overrides::listed(without_effect)),
            "these keys are settings of Kafka's Java clients, which Kafka Connect passes through, or options \
             that the converter does not have",
            "keep the keys if you may return to Kafka Connect, or remove each one: PATCH \
             /connectors/NAME/config with the key set to null"
                .replace("NAME", highwater_connector::CONNECTOR_NAME),
        )
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use highwater_connector::ConnectorError;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(10);

    fn part(state: State, error: Option<ConnectorError>) -> Status {
        let mut status = Status::unassigned();
        status.enter(state, error, "");
        status
    }

    fn status(connector: Status, tasks: Vec<Status>) -> ConnectorStatus {
        let tasks = (0..).zip(tasks.into_iter().map(Box::new).map(KnownStatus::Here)).collect();
        ConnectorStatus { connector: KnownStatus::Here(connector.into()), tasks }
    }

    #[test]
    fn unreachable_source_is_reported_once() {
        let finding = |severity, code: &'static str| Finding::new(severity, code, "", "", "");
        let said = vec![
            finding(Severity::Warning, "PG_CONNECTION"),
            finding(Severity::Note, "CONNECTOR_SECRET_LITERAL"),
        ];
        let asked = vec![finding(Severity::Error, "PG_CONNECTION")];
        let found = merge_findings(said, asked);
        let found: Vec<_> = found.iter().map(|each| (each.severity, &*each.code)).collect();
        assert_eq!(
            found,
            [(Severity::Note, "CONNECTOR_SECRET_LITERAL"), (Severity::Error, "PG_CONNECTION")]
        );
    }

    fn found(task: Option<State>, error: Option<ConnectorError>) -> Option<Finding> {
        let connector = if task.is_none() { State::Stopped } else { State::Running };
        let tasks = task.map(|task| part(task, error)).into_iter().collect();
        let mut found =
            of_parts(&status(part(connector, None), tasks), Impact::BY_SOURCE, |_| None);
        assert!(found.len() < 2, "{found:?}");
        found.pop()
    }

    #[test]
    fn task_errors_are_reported_once_per_code() {
        let error = |code| ConnectorError::stop(code, ErrorKind::Data, "a row is odd", "mend it");
        let failed = |code| part(State::Failed, Some(error(code)));
        let tasks = vec![failed("X_1"), part(State::Running, None), failed("X_1"), failed("X_2")];
        let found =
            of_parts(&status(part(State::Running, None), tasks), Impact::BY_SOURCE, |_| None);
        let codes: Vec<_> = found.iter().map(|finding| finding.code.to_string()).collect();
        assert_eq!(codes, ["X_1", "X_2"]);
    }

    #[test]
    fn errors_are_reported_once_per_worker_and_a_stop_once_in_total() {
        let mut parts = DistinctFindings::default();
        for (worker, code) in [
            ("", "X_1"),
            ("a:1", "X_1"),
            ("a:1", "X_1"),
            ("b:1", "X_1"),
            ("a:1", NOT_RUNNING),
            ("b:1", NOT_RUNNING),
        ] {
            parts.add(worker, Finding::new(Severity::Error, code, worker, "r", "d"));
        }
        let said: Vec<_> = parts.findings.iter().map(|finding| finding.what.as_str()).collect();
        assert_eq!(said, ["", "a:1", "b:1", "a:1"]);
    }

    #[test]
    fn running_connector_has_no_findings() {
        assert_eq!(found(Some(State::Running), None), None);
    }

    #[test]
    fn connector_that_is_not_running_is_reported_with_the_reason() {
        let error = ConnectorError::stop("X_1", ErrorKind::Data, "a row is odd", "mend it");
        let failed = found(Some(State::Failed), Some(error.clone())).unwrap();
        assert_eq!((&*failed.code, failed.severity), ("X_1", Severity::Error));
        let retrying = found(Some(State::Restarting), Some(error)).unwrap();
        assert_eq!((&*retrying.code, retrying.severity), ("X_1", Severity::Warning));
        let stopped = found(None, None).unwrap().of("shop");
        assert!(stopped.what.contains("stopped since"), "{}", stopped.what);
        assert_eq!(stopped.remedy, "highwater connector resume shop");
    }

    #[test]
    fn sink_findings_do_not_mention_a_source() {
        let stopped = part(State::Stopped, None);
        let error = ConnectorError::again("X_1", ErrorKind::Data, "the shelf is away");
        let retried = part(State::Restarting, Some(error));
        let error = ConnectorError::stop("X_2", ErrorKind::Data, "a row is odd", "mend it");
        let failed = part(State::Failed, Some(error));
        let found = of_parts(&status(stopped, vec![retried, failed]), Impact::BY_SINK, |_| None);
        let reasons: Vec<_> = found.iter().map(|finding| finding.reason.as_str()).collect();
        assert_eq!(reasons[..2], [Impact::BY_SINK.paused, Impact::BY_SINK.retried]);
        assert!(reasons[2].starts_with(Impact::BY_SINK.failed), "{reasons:?}");
        assert!(!format!("{found:?}").contains("source"), "{found:?}");
    }

    #[test]
    fn offset_reset_is_a_warning_with_both_offsets() {
        assert_eq!(moved(&BTreeMap::new()), None);
        let at = jiff::Timestamp::UNIX_EPOCH;
        let orders = |partition| TopicPartition::new("orders", partition);
        let moves =
            [(orders(0), Move { from: 3, to: 8, at }), (orders(1), Move { from: 9, to: 2, at })];
        let found = moved(&moves.into()).unwrap();
        assert_eq!((&*found.code, found.severity), ("SINK_MOVED", Severity::Warning));
        let parts: Vec<_> = found.what.split("; ").collect();
        assert!(parts[0].starts_with("orders-0 at 1970"), "{}", found.what);
        assert!(
            parts[0].contains("offset 3")
                && parts[0].contains(
                    "at 8, the records in between were not \
             delivered"
                )
        );
        assert!(
            parts[1].contains("offset 9") && parts[1].contains("at 2, records are delivered again")
        );
    }

    #[test]
    fn keys_without_effect_are_reported_in_one_note() {
        assert_eq!(of_keys(&[]), None);
        let key = |key: &str| WithoutEffect { key: key.to_owned(), reason: "it is so" };
        let note = of_keys(&[key("producer.override.acks"), key("admin.override.client.id")]);
        let note = note.unwrap().of("shop");
        assert_eq!((&*note.code, note.severity), ("CONNECTOR_KEY_WITHOUT_EFFECT", Severity::Note));
        assert!(note.what.contains("producer.override.acks (it is so); admin.override.client.id"));
        assert!(note.remedy.contains("/connectors/shop/config"), "{}", note.remedy);
    }

    #[tokio::test(start_paused = true)]
    async fn unresponsive_sources_are_checked_concurrently() {
        let began = tokio::time::Instant::now();
        let look = async |place: usize| {
            // The first ones answer last.
            tokio::time::sleep(TIMEOUT - Duration::from_millis(place as u64)).await;
            vec![Finding::new(Severity::Note, "X_1", place.to_string(), "r", "d")]
        };
        let found = run_concurrently((0..MAX_CONCURRENT_CHECKS).map(look)).await;
        assert_eq!(began.elapsed(), TIMEOUT);
        let places: Vec<String> =
            (0..MAX_CONCURRENT_CHECKS).map(|place| place.to_string()).collect();
        assert_eq!(found.into_iter().map(|finding| finding.what).collect::<Vec<_>>(), places);
    }
}
