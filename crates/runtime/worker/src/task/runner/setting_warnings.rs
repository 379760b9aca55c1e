//! Keeps the warnings about a sink's settings in its task's status.
//!
//! A sink that encodes records itself ignores its source's settings for their format, and warns of
//! those. Its warnings can therefore change with the source's configuration.

use std::time::Duration;

use highwater_cdc::source::CodedWarning;
use tokio::sync::watch;

use crate::plan::SinkPipeline;
use crate::plugins::Properties;
use crate::status::Status;
use crate::task::shared::Shared;

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the settings of the source that writes the sink's one topic, if the sink encodes records.
fn settings_of_source(sink: &SinkPipeline, shared: &Shared) -> Option<Properties> {
    if !sink.encodes_records() {
        return None;
    }
    let services = shared.services.get()?.upgrade()?;
    services.sources.source_settings(sink.given.get("topics")?.trim())
}

pub(super) fn publish(sink: &SinkPipeline, shared: &Shared, status: &watch::Sender<Status>) {
    let findings = sink.warnings_beside(&settings_of_source(sink, shared).unwrap_or_default());
    let warnings = findings.iter().map(|it| CodedWarning::of_finding(it, it.what.clone()));
    status.send_modify(|status| status.setting_warnings = warnings.collect());
}

/// Publishes the warnings again after each edit of the source, which does not restart the sink. Never
/// returns, so the runner polls it beside the task.
pub(super) async fn follow(
    sink: &SinkPipeline,
    shared: &Shared,
    status: &watch::Sender<Status>,
) -> ! {
    if !sink.encodes_records() {
        std::future::pending::<!>().await;
    }

    let mut known = None;
    loop {
        let present = settings_of_source(sink, shared);
        if present != known {
            publish(sink, shared, status);
            known = present;
        }
        tokio::time::sleep(REFRESH_INTERVAL).await;
    }
}
