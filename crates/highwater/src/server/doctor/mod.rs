//! Diagnostic checks of the server and its host machine, for `GET /highwater/v1/doctor` and
//! `highwater server --check`.

mod conditions;
mod cutover;
pub(crate) mod folders;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::routing::get;
use axum::{Extension, Json, Router};
use highwater_access::Session;
use highwater_api::health::DoctorReport;
use highwater_connector::{Finding, Severity};
use highwater_documents::Folder;
use highwater_kafka_client::Bootstrap;
use highwater_pipeline_traits::kind::Kinds;
use highwater_reports::{PipelineConditions, file_terms};
use highwater_storage::{Log, LogError, Opening, PartitionState, TopicInfo};
use highwater_streams::Streams;
use highwater_worker::Worker;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::{external_kafka, full_log};
use crate::host::{DiskQuota, OpenFiles};
use crate::security::{OpenHttpSecurity, OpenKafkaSecurity};

/// The server components that the doctor checks.
pub(crate) struct Doctor {
    /// Lock that serializes runs, because each run syncs files and logs in to the sources.
    pub(crate) run_lock: Mutex<()>,
    pub(crate) http: OpenHttpSecurity,
    pub(crate) log: CheckedLog,
    pub(crate) worker: Worker,
    pub(crate) streams: Streams,
    pub(crate) kinds: Kinds,
    pub(crate) conditions: PipelineConditions,
    /// The command-line flag and the address of each listener to check.
    pub(crate) listeners: Vec<(&'static str, SocketAddr)>,
}

/// The log that the doctor checks.
pub(crate) enum CheckedLog {
    /// The embedded log.
    Embedded { log: Log, data_dir: PathBuf, listener_security: OpenKafkaSecurity, quota: DiskQuota },
    /// An external Kafka cluster.
    Cluster(Bootstrap),
}

impl Doctor {
    /// Returns the doctor's route.
    pub(crate) fn router(self) -> Router {
        let doctor = Arc::new(self);
        let answer = async move |Extension(session): Extension<Session>| {
            Json(report(doctor.findings(&session).await))
        };
        Router::new().route("/highwater/v1/doctor", get(answer))
    }

    /// Returns true if the listener of this flag has both TLS and authentication.
    fn is_guarded(&self, flag: &str) -> bool {
        if flag == "--http-listen" {
            return self.http.has_tls_and_login();
        }
        let CheckedLog::Embedded { listener_security, .. } = &self.log else { return false };
        flag == "--kafka-listen" && listener_security.has_tls_and_login()
    }

    async fn findings(&self, session: &Session) -> Vec<Finding> {
        let _running = self.run_lock.lock().await;
        let mut findings = match &self.log {
            CheckedLog::Embedded { log, data_dir, listener_security, quota } => {
                let mut findings = log_findings(log, data_dir, *quota).await;
                findings.extend(listener_security.findings());
                findings
            }
            CheckedLog::Cluster(bootstrap) => match external_kafka::examine(bootstrap).await {
                Some(finding) => vec![finding],
                None => self.worker.examine_cluster().await,
            },
        };
        findings.extend(self.http.findings());
        findings.extend(OpenFiles::granted().low_limit_finding());
        let open = self.listeners.iter().filter(|(flag, _)| !self.is_guarded(flag));
        findings.extend(open.filter_map(|(flag, at)| listener_finding(flag, *at)));
        findings.extend(self.worker.examine().await);
        super::operations::add_file_problems(&self.worker, &mut findings);
        cutover::correct(&mut findings, &self.worker, &self.kinds).await;
        findings.extend(self.streams.examine().await);

        for file in file_terms(&self.worker, session) {
            findings.iter_mut().for_each(|finding| file.reword_finding(finding));
        }
        let pipelines = self.conditions.pipelines(session).await;
        cutover::correct_staying(&mut findings, &pipelines);
        conditions::add(&mut findings, &pipelines);

        // The server creates its data folder for its owner only, so a local server exposes no secret.
        let is_local = self.listeners.iter().all(|(_, address)| address.ip().is_loopback());
        if is_local && matches!(self.log, CheckedLog::Embedded { .. }) {
            findings.retain(|finding| finding.code != "CONNECTOR_SECRET_LITERAL");
        }
        findings
    }
}

/// Returns the findings about the embedded log and its data folder.
async fn log_findings(log: &Log, data_dir: &Path, quota: DiskQuota) -> Vec<Finding> {
    let folder = data_dir.to_owned();
    // The check calls fsync, which can be slow.
    let folder =
        tokio::task::spawn_blocking(move || crate::host::checks::check_data_dir(&folder)).await;
    let mut findings = folder.unwrap_or_default();
    findings.extend(unclean_shutdown_finding(log.opening()));
    let free = crate::host::checks::space(data_dir).map_or(u64::MAX, |space| space.free);
    // The default quota is a percentage of a volume that may also hold other files. That matters
    // only once the log is large.
    let is_small = matches!(quota, DiskQuota::Percent(_)) && log.held_bytes() < free;
    let free = if is_small { u64::MAX } else { free };
    let full = full_log::finding(&log.usage());
    findings.extend(full.or_else(|| quota_finding(log.held_bytes(), log.limit_bytes(), free)));
    let documents = Folder::in_data(data_dir).files().await.map_or(0, |files| files.bytes());
    findings.extend(document_files_finding(documents, log.limit_bytes()));
    findings.extend(partition_findings(log));
    findings.extend(log.topics().iter().flat_map(broken_hold_findings));
    findings.extend(archive_findings(log));
    findings
}

/// Returns the report as JSON: the count for each severity, and the findings with the most severe
/// first.
pub(crate) fn report(mut findings: Vec<Finding>) -> Value {
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let count = |severity| findings.iter().filter(|finding| finding.severity == severity).count();
    json!(DoctorReport {
        errors: count(Severity::Error),
        warnings: count(Severity::Warning),
        notes: count(Severity::Note),
        findings: findings.iter().map(|finding| json!(finding)).collect(),
    })
}

/// Returns a warning if a listener on a non-loopback address lacks TLS or authentication. It is not
/// an error, because the operator has explicitly allowed this (rule A2).
fn listener_finding(flag: &str, address: SocketAddr) -> Option<Finding> {
    let open = !address.ip().is_loopback();
    open.then(|| {
        Finding::new(
            Severity::Warning,
            "LISTENER_OPEN",
            format!("the listener on {address} does not have both TLS and authentication"),
            "anyone who can reach the port can read and change everything",
            format!(
                "use {flag} 127.0.0.1:{}, and put a proxy or firewall in front of the server",
                address.port()
            ),
        )
        .about(flag)
    })
}

fn unclean_shutdown_finding(opening: &Opening) -> Option<Finding> {
    let unclean = opening.unclean();
    let all = opening.partitions();
    (unclean > 0).then(|| {
        let (severity, impact) = after_unclean(&opening.cut(), opening.offline());
        Finding::new(
            severity,
            "STOP_UNCLEAN",
            format!("the last shutdown was not clean for {unclean} of {all} partitions"),
            impact,
            "stop the server with SIGTERM and wait for shutdown_timeout_ms; check for an out-of-memory kill \
             with journalctl -k | grep -i oom",
        )
        .about("log")
    })
}

/// Returns the severity and the explanation for the finding about an unclean shutdown. `cut` names
/// the partitions that recovery truncated. `offline` counts those that could not be opened.
fn after_unclean(cut: &[String], offline: usize) -> (Severity, String) {
    if !cut.is_empty() {
        let names = cut.join(", ");
        return (
            Severity::Warning,
            format!(
                "a batch written in the last second was corrupt in {names}, and complete batches followed it; \
                 the log was truncated at the corrupt batch, and the removed data is saved in a *.cut file in \
                 the partition's folder"
            ),
        );
    }

    let explanation = match offline {
        0 => "recovery read these partitions to the end; all acknowledged records are intact"
            .to_owned(),
        _ => format!(
            "recovery read these partitions to the end; {offline} cannot be opened and are reported separately"
        ),
    };
    (Severity::Note, explanation)
}

/// Returns a warning if the files of documents take at least as much as they leave to the log.
fn document_files_finding(taken: u64, log_limit: Option<u64>) -> Option<Finding> {
    let log_limit = log_limit.filter(|limit| taken >= *limit)?;
    let finding = Finding::new(
        Severity::Warning,
        "LOG_LIMIT_NEAR",
        format!(
            "the files of `documents` use {} MiB, which leaves the log {} MiB of log.total_max_bytes",
            taken >> 20,
            log_limit >> 20
        ),
        "the log keeps half of its limit, so the files and the log together can exceed it",
        "raise log.total_max_bytes, or give the documents fewer columns or tables",
    );
    Some(finding.about("log"))
}

/// Returns a finding if the log is near `log.total_max_bytes`, or if the volume would fill up
/// before that limit.
fn quota_finding(held: u64, limit: Option<u64>, free: u64) -> Option<Finding> {
    const MIB: u64 = 1 << 20;
    let limit = limit?;
    let held_mib = held / MIB;
    let limit_mib = limit / MIB;
    let what =
        format!("the log uses {held_mib} of the {limit_mib} MiB that log.total_max_bytes allows");
    let finding = if held >= limit / 10 * 9 {
        let severity = if held >= limit { Severity::Error } else { Severity::Warning };
        Finding::new(
            severity,
            "LOG_LIMIT_NEAR",
            what,
            "at the limit, retention runs early and holds are broken; when nothing more can be deleted, \
             writes are rejected",
            "lower a topic's retention.ms, delete a topic, or raise log.total_max_bytes",
        )
    } else if limit.saturating_sub(held) > free {
        let free_mib = free / MIB;
        Finding::new(
            Severity::Note,
            "LOG_LIMIT_BEYOND_VOLUME",
            format!("{what}, and its volume has {free_mib} MiB left"),
            "the volume will be full before the limit is reached",
            "lower log.total_max_bytes, or move the log to a dedicated volume",
        )
    } else {
        return None;
    };
    Some(finding.about("log"))
}

/// Returns findings for a failing archive and for gaps in the archive.
fn archive_findings(log: &Log) -> Vec<Finding> {
    let fault = log.archive_fault().map(|fault| {
        Finding::new(
            Severity::Error,
            fault.code(),
            fault.to_string(),
            "closed segments are not being archived; retention waits for the archive until the log is full",
            "fix the archive.dir folder; archiving is retried automatically",
        )
    });
    let gaps = log.archive_gaps();
    let gap = (!gaps.is_empty()).then(|| {
        Finding::new(
            Severity::Warning,
            "ARCHIVE_GAP",
            format!("the archive has gaps in {}", gaps.join(", ")),
            "records were deleted while the topic was not archived or the log was full; a restore recovers \
             only the records after the last gap",
            "give the log more space, and check that archive.dir is writable",
        )
    });
    fault.into_iter().chain(gap).map(|finding| finding.about("archive")).collect()
}

/// Returns a finding for each retention hold on the topic that was broken, so that the hold's owner
/// learns that held records were deleted (rule L7).
fn broken_hold_findings(topic: &TopicInfo) -> Vec<Finding> {
    let broken = topic.config.holds.iter().filter(|hold| hold.broken_ms.is_some());
    broken
        .map(|hold| {
            let topic = &topic.name;
            let hold = &hold.name;
            Finding::new(
                Severity::Error,
                "HOLD_BROKEN",
                format!("hold {hold} was broken: the log was full, so held records that were past retention \
                     were deleted"),
                "the oldest held records are lost to the hold's owner, and the hold no longer protects any \
                 records",
                format!("after the hold's owner has reconciled its data, run highwater topic release {topic} \
                     {hold}; give the log more space before you create another hold"),
            )
            .about(format!("topic {topic}"))
        })
        .collect()
}

/// Returns a finding for each poisoned or offline partition.
fn partition_findings(log: &Log) -> Vec<Finding> {
    let partitions = log.topics().into_iter().flat_map(|topic| {
        let name = topic.name;
        (0..topic.partitions).filter_map(move |index| {
            Some((format!("{name}-{index}"), log.partition(&name, index)?))
        })
    });
    partitions
        .filter_map(|(name, partition)| {
            let state = partition.watermarks_now().state;
            partition_finding(state, partition.fault()?)
                .map(|finding| finding.about(format!("partition {name}")))
        })
        .collect()
}

fn partition_finding(state: PartitionState, fault: LogError) -> Option<Finding> {
    let (severity, reason, remedy) = match state {
        PartitionState::Poisoned => (
            Severity::Warning,
            "the partition rejects writes until it is reopened, which is retried automatically",
            "check for disk errors: dmesg | tail -n 50",
        ),
        PartitionState::Offline => (
            Severity::Error,
            "the partition cannot be read or written; other partitions are not affected",
            "fix the reported problem; the server reopens the partition automatically",
        ),
        PartitionState::Online | PartitionState::Gone => return None,
    };
    Some(Finding::new(severity, fault.code(), fault.to_string(), reason, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_sorts_by_severity_and_counts_each() {
        let finding = |severity| Finding::new(severity, "X", "w", "r", "d");
        let found = [Severity::Note, Severity::Error, Severity::Warning].map(finding);
        let report = report(found.to_vec());
        assert_eq!((&report["errors"], &report["warnings"]), (&json!(1), &json!(1)));
        assert_eq!(report["findings"][0]["severity"], "error");
        assert_eq!(report["findings"][2]["severity"], "note");
    }

    #[test]
    fn only_non_loopback_listeners_are_reported() {
        assert_eq!(listener_finding("--http-listen", "127.0.0.1:1".parse().unwrap()), None);
        assert!(listener_finding("--http-listen", "0.0.0.0:1".parse().unwrap()).is_some());
    }

    #[test]
    fn truncated_or_offline_partitions_are_not_reported_as_intact() {
        let said = |cut: &[&str], offline| {
            after_unclean(&cut.iter().map(|&name| name.to_owned()).collect::<Vec<_>>(), offline)
        };
        let (severity, text) = said(&[], 0);
        assert!(severity == Severity::Note && text.contains("all acknowledged records are intact"));
        for (cut, offline, due) in [(&["a-0"][..], 0, Severity::Warning), (&[], 1, Severity::Note)]
        {
            let (severity, text) = said(cut, offline);
            assert!(severity == due && !text.contains("acknowledged"), "{text}");
        }
    }

    #[test]
    fn size_limit_is_reported_before_it_is_reached() {
        let found = |held: u64, free: u64| {
            quota_finding(held << 20, Some(1000 << 20), free << 20)
                .map(|found| (found.code.into_owned(), found.severity))
        };
        assert_eq!(found(100, 5000), None);
        assert_eq!(found(900, 5000), Some(("LOG_LIMIT_NEAR".to_owned(), Severity::Warning)));
        assert_eq!(found(1000, 5000), Some(("LOG_LIMIT_NEAR".to_owned(), Severity::Error)));
        assert_eq!(found(100, 500), Some(("LOG_LIMIT_BEYOND_VOLUME".to_owned(), Severity::Note)));
        assert_eq!(quota_finding(1, None, 0), None);
    }

    #[test]
    fn offline_partition_is_reported() {
        let fault = || LogError::Offline { partition: "a-0".to_owned(), reason: "r".to_owned() };
        assert_eq!(partition_finding(PartitionState::Online, fault()), None);
        let finding = partition_finding(PartitionState::Offline, fault()).unwrap();
        assert_eq!((&*finding.code, finding.severity), ("LOG_PARTITION_OFFLINE", Severity::Error));
    }
}
