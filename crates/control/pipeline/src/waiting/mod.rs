//! Waits until a pipeline has delivered the changes that its source has committed.
//!
//! `catch_up` waits for the connectors, and `log_position` does so on a server without barriers.
//! `goal` also checks the target.

pub(crate) mod catch_up;
pub(crate) mod goal;
mod log_position;

pub use catch_up::POLL_INTERVAL;

use std::time::Duration;

use highwater_connector::remedy::Action;
use highwater_pipeline_traits::connector::Connector;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::status::failure;
use highwater_pipeline_traits::text::safe;
use highwater_pipeline_traits::{Client, ConnectorState, reads_only};
use serde_json::json;

use self::catch_up::through_outage;

/// The pause between two searches for failed sinks. A barrier usually ends before the first.
const FAILURE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Waits until a source connector and its sinks have delivered all changes committed so far to the
/// target. `is_target` selects those sinks. The caller reports their stopped tables.
pub(crate) async fn wait_for_pipeline(
    api: &dyn Server,
    connector: &str,
    is_target: impl Fn(&Connector) -> bool,
) -> Result<(), CommandError> {
    let mut progress = api.operator().progress();
    progress.say(&format!("waiting for source {}", safe(connector)));
    // Unlike the wait, this request fails at once if there is no server.
    let mut sinks = Client::new(api).connectors().await?;
    let source = sinks.iter().find(|it| it.name == connector);
    let trail = source.and_then(|it| it.list("topic.prefix").next()).unwrap_or_default().to_owned();
    sinks.retain(is_target);

    let reached = tokio::select! {
        reached = catch_up::barrier(api, connector) => reached?,
        error = failed_reader(api, &sinks, &trail) => return Err(error),
    };
    drop(progress);
    for stale in &reached.stale_tables {
        let [table, reason] = [&stale.table, &stale.reason].map(safe);
        api.operator().warn(&format!("{table} is stale: {reason}"));
    }

    sinks.retain(|sink| {
        reached.trail.as_deref().is_some_and(|trail| reads_only(&sink.config, trail))
    });
    if sinks.is_empty() {
        api.operator().warn(&format!(
            "no sink reads the trail of connector {} into this target, so only --recheck allows for lag",
            safe(connector)
        ));
    }

    let mut progress = api.operator().progress();
    for Connector { name: sink, .. } in &sinks {
        progress.say(&format!("waiting for destination {}", safe(sink)));
        tokio::select! {
            passed = catch_up::passed(api, sink, reached.offset) => passed?,
            error = halted(api, sink) => return Err(error),
        };
    }
    Ok(())
}

/// Returns the error of the first of `sinks` that reads `trail` and fails. A barrier lasts until the
/// end of a first copy, which such a sink cannot complete.
async fn failed_reader(api: &dyn Server, sinks: &[Connector], trail: &str) -> CommandError {
    let readers: Vec<_> = sinks.iter().filter(|sink| reads_only(&sink.config, trail)).collect();
    loop {
        tokio::time::sleep(FAILURE_CHECK_INTERVAL).await;
        for sink in &readers {
            if let Ok(status) = Client::new(api).status(&sink.name).await
                && status.task_state() == Some(ConnectorState::Failed)
                && let Some(error) = failure(&sink.name, &json!(status), RETRY)
            {
                return error;
            }
        }
    }
}

/// Polls a connector's status until the connector fails, is paused or is stopped. Then returns an
/// error that describes that state.
pub(crate) async fn halted(api: &dyn Server, sink: &str) -> CommandError {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = match through_outage(async || Client::new(api).status(sink).await).await {
            Ok(status) => status,
            Err(error) => return error,
        };
        if status.task_state() != Some(ConnectorState::Restarting)
            && let Some(error) = failure(sink, &json!(status), RETRY)
        {
            return error;
        }

        let state = status.connector.state;
        if state.is_inactive() {
            let what = format!("{} is {state}, so the target cannot catch up", safe(sink));
            return CommandError::unchanged(Exit::Refused, "CONNECTOR_NOT_RUNNING", what)
                .remedy(Action::Resume.of(sink));
        }
    }
}
