//! Times the heartbeat records, and runs `heartbeat.action.query`.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{ConnectorError, SourceItem};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::catalog::Catalog;
use crate::output::delivery::Delivery;
use crate::settings::Settings;
use crate::snapshot::Background;

/// The minimum pause after the query failed, so that a wrong password does not lock the account
/// (rule R8).
const ERROR_PAUSE: Duration = Duration::from_secs(30);

/// The heartbeats of a stream.
pub(super) struct Heartbeat {
    interval: Duration,
    due: Instant,
    failure: watch::Receiver<Option<String>>,
    _query: Option<Background<()>>,
}

impl Heartbeat {
    /// Returns `None` if heartbeats are off.
    pub(super) fn start(settings: &Arc<Settings>) -> Option<Self> {
        let (_, interval) = settings.options.heartbeat.clone()?;
        let (report, failure) = watch::channel(None);
        let query = settings.heartbeat_query.clone().map(|query| {
            let settings = Arc::clone(settings);
            Background::spawn(async move {
                loop {
                    let Err(error) = repeat(&settings, &query, interval, &report).await;
                    let warning = format!("heartbeat.action.query failed: {}", error.what);
                    if report.send_replace(Some(warning.clone())).is_none() {
                        tracing::warn!(code = error.code, "{warning}");
                    }
                    tokio::time::sleep(interval.max(ERROR_PAUSE)).await;
                }
            })
        });
        Some(Self { interval, due: Instant::now(), failure, _query: query })
    }

    /// Appends a heartbeat record if one is due. Call this only between transactions.
    pub(super) fn beat(&mut self, delivery: &mut Delivery, items: &mut Vec<SourceItem>) {
        if self.due <= Instant::now() && !delivery.tracker.has_changes() {
            self.due = Instant::now() + self.interval;
            delivery.heartbeat(items);
        }
    }

    /// Returns the query's error while it fails.
    pub(super) fn warning(&self) -> Option<String> {
        self.failure.borrow().clone()
    }
}

async fn repeat(
    settings: &Settings,
    query: &str,
    interval: Duration,
    report: &watch::Sender<Option<String>>,
) -> Result<std::convert::Infallible, ConnectorError> {
    let catalog = Catalog::connect(&settings.login).await?;
    let as_usual = r#"SET search_path = "$user", public; SET row_security = on"#;
    catalog.statement("preparing the connection", as_usual).await?;
    loop {
        catalog.statement("running the query", query).await?;
        report.send_replace(None);
        tokio::time::sleep(interval).await;
    }
}
