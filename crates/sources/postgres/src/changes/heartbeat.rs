//! Schedules heartbeat records, and runs `heartbeat.action.query`.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, SourceItem};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::catalog::Catalog;
use crate::output::delivery::Delivery;
use crate::settings::Settings;
use crate::snapshot::Background;

/// The minimum pause after `heartbeat.action.query` has failed. Rapid retries with a wrong password
/// could lock the database account.
///
/// See rule R8 in `internals/invariants.md`.
const ERROR_PAUSE: Duration = Duration::from_secs(30);

pub(super) struct Heartbeat {
    interval: Duration,
    due: Instant,
    failure: watch::Receiver<Option<String>>,
    _query: Option<Background<()>>,
}

impl Heartbeat {
    /// Starts the heartbeat timer, and runs `heartbeat.action.query` in the background if it is
    /// set. Returns `None` if heartbeats are disabled.
    pub(super) fn start(settings: &Arc<Settings>) -> Option<Self> {
        let (_, interval) = settings.options.heartbeat.clone()?;
        let (report, failure) = watch::channel(None);
        let query = settings.heartbeat_query.clone().map(|query| {
            let settings = Arc::clone(settings);
            Background::spawn(async move {
                loop {
                    let Err(error) = repeat_query(&settings, &query, interval, &report).await;
                    let warning = format!("heartbeat.action.query failed: {}", error.what);
                    // Only the first of consecutive failures is logged.
                    if report.send_replace(Some(warning.clone())).is_none() {
                        tracing::warn!(code = error.code, "{warning}");
                    }
                    tokio::time::sleep(interval.max(ERROR_PAUSE)).await;
                }
            })
        });
        Some(Self { interval, due: Instant::now(), failure, _query: query })
    }

    /// Appends a heartbeat record if the heartbeat interval has elapsed. Call this only between
    /// transactions.
    pub(super) fn beat(&mut self, delivery: &mut Delivery, items: &mut Vec<SourceItem>) {
        if self.due <= Instant::now() && !delivery.tracker.has_changes() {
            self.due = Instant::now() + self.interval;
            delivery.heartbeat(items);
        }
    }

    /// Returns the error of `heartbeat.action.query` if its last run failed.
    pub(super) fn warning(&self) -> Option<String> {
        self.failure.borrow().clone()
    }
}

async fn repeat_query(
    settings: &Settings,
    query: &str,
    interval: Duration,
    report: &watch::Sender<Option<String>>,
) -> Result<!, ConnectorError> {
    let catalog = Catalog::connect_lasting(&settings.login).await?;
    let default_settings = r#"SET search_path = "$user", public; SET row_security = on"#;
    catalog.statement("preparing the connection", default_settings).await?;
    loop {
        catalog.statement("running the query", query).await?;
        report.send_replace(None);
        tokio::time::sleep(interval).await;
    }
}
