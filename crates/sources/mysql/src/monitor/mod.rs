//! Runs a task's background work, on separate connections: measuring binary log lag, repeating the
//! preflight checks, and running the heartbeat query. Uses `preflight` and `catalog`.

mod backlog;
mod logins;
pub(crate) mod rule_catalog;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_cdc::source::{CodedWarning, Warnings, warning_code};
use highwater_cdc::task::Background;
use highwater_connector::{Fact, advice};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use crate::catalog::Stall;
use crate::error::{Result, code};
use crate::name::TableName;
use crate::preflight::{self, Occasion, Report, cascade_notice};
use crate::settings::Settings;
use crate::source::Context;
use backlog::Backlog;
pub(crate) use backlog::{Measurement, Purge};
use logins::Logins;

/// The minimum pause between two background runs of the preflight checks.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
const IDLE_PAUSE: Duration = Duration::from_secs(30);

/// After the preflight checks run in the background, the monitor pauses for this many times their
/// duration. This limits the load on a server with many tables.
///
/// A second pause follows, at least this many times as long as the first. DDL ends the second pause
/// early.
const PAUSE_FACTOR: u32 = 20;

/// The minimum pause after the heartbeat query fails.
const ERROR_PAUSE: Duration = Duration::from_secs(30);

/// The background work of a running task.
pub(crate) struct Monitor {
    pub(crate) backlog: Backlog,
    findings: watch::Receiver<Report>,
    ddl: Arc<Notify>,
    heartbeat_failure: watch::Receiver<Option<String>>,
    _work: Vec<Background<()>>,
}

impl Monitor {
    /// Starts the background work on `server`. `measured` and `findings` (the preflight report) are
    /// the initial values from startup.
    pub(crate) fn start(
        cx: &Context,
        server: &str,
        measured: Measurement,
        findings: Report,
    ) -> Self {
        let settings = &cx.settings;
        let logins = Arc::new(Logins::new(cx, server));
        let (report, findings) = watch::channel(findings);
        let ddl = Arc::new(Notify::new());
        let checks =
            repeat_checks(Arc::clone(settings), Arc::clone(&logins), Arc::clone(&ddl), report);
        let (report, heartbeat_failure) = watch::channel(None);
        let heartbeats = run_heartbeat_query(Arc::clone(settings), Arc::clone(&logins), report);
        let work = vec![Background::spawn(checks), Background::spawn(heartbeats)];
        let backlog = Backlog::start(cx, logins, measured);
        Self { backlog, findings, ddl, heartbeat_failure, _work: work }
    }

    /// Returns the facts from which the worker derives freshness and the time left before a purge.
    pub(crate) fn facts(&self) -> impl Iterator<Item = Fact> + use<> {
        let retention = self.findings.borrow().log_retention_seconds;
        let retention = retention.map(|seconds| ("log_retention_seconds", seconds.to_string()));
        retention
            .into_iter()
            .chain(self.backlog.is_stalled().then(|| ("source_stalled", "true".to_owned())))
    }

    /// Updates `warnings` from the latest preflight check and heartbeat query. If `has_seen_ddl` is
    /// true, the next preflight check runs early.
    pub(crate) fn update_warnings(&self, warnings: &mut Warnings, has_seen_ddl: bool) {
        if has_seen_ddl {
            self.ddl.notify_one();
        }
        warnings.put_all("preflight", self.findings.borrow().warnings());

        let stall = self.backlog.stall().map(Stall::finding).map(|it| {
            CodedWarning::of_finding(&it, advice!("{}: {}. Do: {}", it.code, it.what, it.remedy))
        });
        warnings.put_all("replica", stall);
        let failure = self.heartbeat_failure.borrow().clone();
        warnings.replace_general("heartbeat", warning_code::HEARTBEAT_FAILED, failure);
    }

    /// Updates the warning that lists the tables which cascading foreign keys change without row
    /// events.
    ///
    /// The list combines `tracked`, the tables known from logged DDL, with those that the preflight
    /// checks found. It omits the tables whose actions are `repeated` by all consumers.
    pub(crate) fn warn_of_cascades(
        &self,
        warnings: &mut Warnings,
        tracked: &BTreeSet<TableName>,
        repeated: &BTreeSet<&TableName>,
    ) {
        let findings = self.findings.borrow();
        let tables: Vec<_> =
            findings.cascading.union(tracked).filter(|it| !repeated.contains(it)).collect();
        let text = cascade_notice(&tables).map(|what| format!("{}: {what}", code::CASCADE));
        warnings
            .put_all("cascades", text.map(|text| CodedWarning::new(code::CASCADE, tables, text)));
    }
}

async fn repeat_checks(
    settings: Arc<Settings>,
    logins: Arc<Logins>,
    ddl: Arc<Notify>,
    report: watch::Sender<Report>,
) {
    let mut pause = SHORTEST_PAUSE;
    loop {
        sleep(pause).await;
        let _ = timeout(IDLE_PAUSE.max(pause * PAUSE_FACTOR), ddl.notified()).await;
        let began = Instant::now();
        if let Ok(mut lease) = logins.lease().await
            && let Ok(found) =
                preflight::inspect(&settings, &mut lease.session, Occasion::Running).await
        {
            report.send_replace(found);
            logins.keep(lease).await;
        }
        pause = SHORTEST_PAUSE.max(began.elapsed() * PAUSE_FACTOR);
    }
}

/// Runs `heartbeat.action.query` once per heartbeat interval, if both the query and the interval
/// are configured.
async fn run_heartbeat_query(
    settings: Arc<Settings>,
    logins: Arc<Logins>,
    report: watch::Sender<Option<String>>,
) {
    let heartbeat =
        settings.heartbeat_query.as_ref().zip(settings.shared.options.heartbeat.as_ref());
    let Some((query, &(_, interval))) = heartbeat else { return };
    loop {
        let Err(error) = repeat_query(&logins, query, interval, &report).await;
        report.send_replace(Some(format!("heartbeat.action.query failed: {}", error.what)));
        sleep(interval.max(ERROR_PAUSE)).await;
    }
}

async fn repeat_query(
    logins: &Logins,
    query: &str,
    interval: Duration,
    report: &watch::Sender<Option<String>>,
) -> Result<!> {
    let mut connection = logins.connect().await?;
    connection.query("SET sql_mode = DEFAULT, time_zone = DEFAULT").await?;
    loop {
        connection.query(query).await?;
        report.send_replace(None);
        sleep(interval).await;
    }
}
