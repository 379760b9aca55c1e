//! The status of a running task, and its heartbeats.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::filter::work_table_notice;
use highwater_cdc::task::{Background, now_us};
use highwater_connector::Fact;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Engine;
use crate::error::Result;
use crate::name::TableName;
use crate::settings::Settings;

const MAX_WARNINGS: usize = 50;

/// The minimum pause after the heartbeat query fails, so that a wrong password does not lock the
/// account (rule R8).
const ERROR_PAUSE: Duration = Duration::from_secs(30);

/// The task's current activity (rule U4).
#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    pub(crate) activity: String,
    pub(crate) facts: Vec<Fact>,
}

impl Status {
    pub(super) fn complete() -> Self {
        let activity =
            "the snapshot is complete; snapshot.mode=initial_only reads no further changes"
                .to_owned();
        Self { activity, facts: Vec::new() }
    }
}

impl Engine {
    pub(super) fn warn(&mut self, warning: String) {
        if self.warnings.len() < MAX_WARNINGS && self.warnings.insert(warning.clone()) {
            tracing::warn!("{warning}");
        }
    }

    pub(super) fn report(&mut self) {
        let age = self.offset.time.map(|time| (now_us() / 1_000_000 - time).max(0));
        let lag = if std::mem::take(&mut self.is_busy) { age } else { None };
        let mut activity = match lag {
            Some(seconds) => format!("reading changes at {}, committed {seconds} s ago", self.at),
            None => format!("waiting for changes at {}", self.at),
        };
        let mut facts =
            vec![("binlog_position", self.at.to_string()), ("server", self.source.server.clone())];
        facts.extend(
            self.offset
                .gtids
                .iter()
                .filter(|it| !it.is_empty())
                .map(|it| ("gtids", it.to_string())),
        );
        facts.extend(self.backlog.bytes_after(&self.at).map(|it| ("behind_bytes", it.to_string())));
        if let Some(name) = self.state.waiting().next() {
            let (rows, left) =
                (self.state.job(name).map_or(0, |job| job.rows), self.state.waiting().len() - 1);
            let failures = self.reading.as_ref().map_or(0, |it| it.failures);
            activity += &format!("; snapshot of {name}: {rows} rows, {left} more tables");
            activity.extend(
                (failures > 2)
                    .then(|| format!(", repeated {failures} times because the table changed")),
            );
            activity.extend(self.state.header().is_paused.then_some(", paused by a signal"));
            facts.extend([
                ("snapshot_table", name.to_string()),
                ("snapshot_rows", rows.to_string()),
            ]);
        }
        let stale = self.state.snapshots().iter().filter(|(_, it)| it.jobs.is_empty()).filter_map(
            |(name, it)| {
                let last = it.last.as_ref().filter(|last| last.state == "stale")?;
                Some(format!(
                    "{name} is stale until a snapshot is requested: {}",
                    last.reason.as_ref()?
                ))
            },
        );
        let failure = self.heartbeat.as_ref().and_then(|it| it.failure.borrow().clone());
        let mut warnings: Vec<String> =
            self.warnings.iter().cloned().chain(failure).chain(stale.take(MAX_WARNINGS)).collect();
        warnings.extend(self.output.topics.warnings().take(MAX_WARNINGS));
        warnings.extend(work_table_notice(&self.work_tables));
        match warnings.len() {
            0 => {}
            1 => activity += "; 1 warning",
            count => activity += &format!("; {count} warnings"),
        }
        facts.extend((!warnings.is_empty()).then(|| ("warnings", warnings.join("\n"))));
        self.channels.status.send_replace(Status { activity, facts });
    }

    /// Reports progress inside a step, during which no changes are read.
    pub(super) fn report_rows(&self, name: &TableName, rows: u64) {
        self.channels
            .status
            .send_modify(|status| status.activity = format!("snapshot of {name}: {rows} rows"));
    }
}

/// Times the heartbeat records, and runs `heartbeat.action.query` on its own connection.
pub(super) struct Heartbeat {
    topic: Arc<str>,
    interval: Duration,
    next: Instant,
    failure: watch::Receiver<Option<String>>,
    _query: Option<Background<()>>,
}

impl Heartbeat {
    /// Starts the heartbeat timer and its action query. Returns `None` if heartbeats are off.
    pub(super) fn start(settings: &Arc<Settings>) -> Option<Self> {
        let (topic, interval) = settings.options.heartbeat.clone()?;
        let (report, failure) = watch::channel(None);
        let query = settings.heartbeat_query.clone().map(|query| {
            let settings = Arc::clone(settings);
            Background::spawn(async move {
                loop {
                    let Err(error) = repeat(&settings, (&query, interval), &report).await;
                    report.send_replace(Some(format!(
                        "heartbeat.action.query failed: {}",
                        error.what
                    )));
                    tokio::time::sleep(interval.max(ERROR_PAUSE)).await;
                }
            })
        });
        Some(Self { topic, interval, next: Instant::now(), failure, _query: query })
    }

    /// Returns the topic if a heartbeat is due.
    pub(super) fn due(&mut self) -> Option<Arc<str>> {
        (self.next <= Instant::now()).then(|| {
            self.next = Instant::now() + self.interval;
            Arc::clone(&self.topic)
        })
    }
}

async fn repeat(
    settings: &Settings,
    (query, interval): (&str, Duration),
    report: &watch::Sender<Option<String>>,
) -> Result<std::convert::Infallible> {
    let mut connection = settings.login.connect().await?;
    connection.query("SET sql_mode = DEFAULT, time_zone = DEFAULT").await?;
    loop {
        connection.query(query).await?;
        report.send_replace(None);
        tokio::time::sleep(interval).await;
    }
}
