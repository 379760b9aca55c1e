//! Runs the audit of each sink that has `audit.enabled`, and keeps its metrics.
//!
//! `auditor` drives the audit of one sink. Every server follows the stored states, so any of them
//! can answer the overview.

mod auditor;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_api::audit::AuditOverview;
use highwater_kafka_client::Bootstrap;
use highwater_pipeline::audit::{AuditPool, ENABLED};
use highwater_pipeline_traits::cluster::Cluster;
use highwater_reports::audit_overview;
use highwater_worker::Worker;
use jiff::Timestamp;
use metrics::{Unit, describe_gauge, gauge};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, LocalSet};

use self::auditor::Auditor;
use super::{Operations, STACK_BYTES};

const TICK: Duration = Duration::from_secs(1);

/// The setting that a sink has if it writes a cache or a search index.
const STORE_URL: &str = "store.url";

const TABLES: &str = "highwater_audit_tables";
const MATCHED_SINCE: &str = "highwater_audit_matched_since_time_seconds";
const COVERAGE: &str = "highwater_audit_coverage_ratio";
const EXPECTED_END: &str = "highwater_audit_expected_end_time_seconds";
const STALLED: &str = "highwater_audit_stalled";

pub(crate) fn describe_metrics() {
    describe_gauge!(
        TABLES,
        "Tables of an audited sink, by connector and state: matched, different, unchecked"
    );
    describe_gauge!(
        MATCHED_SINCE,
        Unit::Seconds,
        "Unix time since which every row of a sink's matched tables has been compared, by connector"
    );
    describe_gauge!(
        COVERAGE,
        "Estimated share of the rows that an audit's current pass has compared, by connector"
    );
    describe_gauge!(
        EXPECTED_END,
        Unit::Seconds,
        "Unix time at which an audit's current pass is expected to end, by connector"
    );
    describe_gauge!(
        STALLED,
        "1 if an audit has stopped advancing although work is due, by connector"
    );
}

/// A thread that runs audits. Dropping the handle ends it.
pub(crate) struct Audits {
    stop: oneshot::Sender<()>,
    ended: oneshot::Receiver<()>,
}

impl Audits {
    /// Starts the thread. The routes of `operations` get the server's own rights.
    pub(in crate::server) fn start(
        operations: Operations,
        log: &Bootstrap,
    ) -> std::io::Result<Self> {
        let log = log.clone();
        Self::spawn(async move || supervise(Arc::new(operations), &log).await)
    }

    fn spawn(audit: impl AsyncFnOnce() + Send + 'static) -> std::io::Result<Self> {
        let (stop, stopping) = oneshot::channel();
        let (ending, ended) = oneshot::channel();
        let runtime = Handle::current();
        // The futures of an operation cannot move between threads.
        let thread = std::thread::Builder::new().name("audit".to_owned()).stack_size(STACK_BYTES);
        thread.spawn(move || {
            runtime.block_on(async {
                let work = async {
                    tokio::select! {
                        biased;
                        _ = stopping => {}
                        () = audit() => {}
                    }
                };
                LocalSet::new().run_until(work).await;
            });
            let _ = ending.send(());
        })?;
        Ok(Self { stop, ended })
    }

    /// Abandons the current steps. The next start continues from the stored cursors.
    pub(in crate::server) async fn stop(self) {
        drop(self.stop);
        let _ = self.ended.await;
    }
}

/// The audit of one sink.
enum RunningAudit {
    Task(JoinHandle<()>),
    /// The scan of a cache or a search index blocks its thread, so it must not share one. A shutdown
    /// does not wait for it.
    Thread(Audits),
}

impl RunningAudit {
    fn start(
        operations: &Arc<Operations>,
        cluster: &Arc<Cluster>,
        sink: &str,
        pool: &AuditPool,
    ) -> Self {
        let settings = operations.worker.given_settings(sink).unwrap_or_default();
        if settings.contains_key(STORE_URL) {
            let operations = Arc::clone(operations);
            let cluster = Arc::clone(cluster);
            let name = sink.to_owned();
            let thread = Audits::spawn(async move || {
                Auditor::new(&operations, &cluster, &name, AuditPool::default().join()).run().await;
            });
            match thread {
                Ok(thread) => return Self::Thread(thread),
                Err(error) => tracing::warn!(sink, %error, "an audit has no thread of its own"),
            }
        }

        let auditor = Auditor::new(operations, cluster, sink, pool.join());
        Self::Task(tokio::task::spawn_local(auditor.run()))
    }

    fn end(self) {
        match self {
            Self::Task(task) => task.abort(),
            Self::Thread(thread) => drop(thread),
        }
    }
}

async fn supervise(operations: Arc<Operations>, log: &Bootstrap) {
    let worker = &operations.worker;
    let cluster = Arc::new(Cluster::new(log));
    let pool = AuditPool::default();
    let mut running = BTreeMap::<String, RunningAudit>::new();
    loop {
        let wanted = BTreeSet::from_iter(worker.sinks_with(ENABLED));
        for (sink, audit) in running.extract_if(.., |sink, _| !wanted.contains(sink)) {
            audit.end();
            set_gauges(&sink, None);
        }

        for sink in &wanted {
            running
                .entry(sink.clone())
                .or_insert_with(|| RunningAudit::start(&operations, &cluster, sink, &pool));
            measure(worker, sink);
        }

        let ended = worker.audited_sinks().into_iter().filter(|sink| !wanted.contains(sink));
        for sink in ended.filter(|_| worker.is_auditor(None)) {
            if let Err(error) = worker.store_audit(&sink, None).await {
                tracing::warn!(sink, error = error.what, "an audit's state could not be removed");
            }
        }
        tokio::time::sleep(TICK).await;
    }
}

fn measure(worker: &Worker, sink: &str) {
    let audit = worker.audit(sink).and_then(|stored| audit_overview(&stored, Timestamp::now()));
    set_gauges(sink, Some(&audit.unwrap_or_default()));
}

/// A series that is set to NaN is left out of the metrics.
fn set_gauges(sink: &str, audit: Option<&AuditOverview>) {
    let counts = audit.map(|it| [it.matched, it.different, it.unchecked].map(|count| count as f64));
    let counts = counts.unwrap_or([f64::NAN; 3]);
    for (state, count) in ["matched", "different", "unchecked"].into_iter().zip(counts) {
        gauge!(TABLES, "connector" => sink.to_owned(), "state" => state).set(count);
    }

    let seconds = |time: &str| time.parse::<Timestamp>().ok().map(|time| time.as_second() as f64);
    for (name, value) in [
        (MATCHED_SINCE, audit.and_then(|it| seconds(it.matched_since.as_ref()?))),
        (EXPECTED_END, audit.and_then(|it| seconds(it.expected_end.as_ref()?))),
        (COVERAGE, audit.and_then(|it| it.coverage)),
        (STALLED, audit.map(|it| f64::from(it.stalled))),
    ] {
        gauge!(name, "connector" => sink.to_owned()).set(value.unwrap_or(f64::NAN));
    }
}
