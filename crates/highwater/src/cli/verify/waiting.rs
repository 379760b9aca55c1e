//! Waits until a pipeline has delivered the changes that a comparison will see in the source.

use super::comparison::Observer;
use super::safe;
use crate::cli::api::Api;
use crate::cli::capture::RETRY;
use crate::cli::connector::outcome::failure;
use crate::cli::connector::status::{RESTARTING, telling};
use crate::cli::pipeline::Connector;
use crate::cli::replicate::catch_up::{self, POLL_INTERVAL, through_outage};
use crate::cli::replicate::path;
use crate::error::{CliError, Exit};
use crate::output::{plain, shell_word};

/// Waits until a source connector and its sinks have delivered all changes committed so far to the
/// target. `is_target` selects those sinks.
pub(super) async fn wait_for_pipeline(
    api: &Api,
    connector: &str,
    is_target: impl Fn(&Connector) -> bool,
    observer: &mut dyn Observer,
) -> Result<(), CliError> {
    observer.step(&format!("waiting for connector {}", safe(connector)));
    // Unlike the wait, this request fails at once if there is no server.
    let connectors = api.get("/connectors?expand=info").await?;
    let reached = catch_up::barrier(api, connector).await?;
    for stale in &reached.stale_tables {
        let [table, reason] = ["table", "reason"].map(|key| safe(plain(&stale[key])));
        observer.warn(&format!("{table} is stale: {reason}"));
    }
    let mut sinks = Connector::all(&connectors);
    sinks.retain(|sink| {
        reached.trail.as_deref().is_some_and(|trail| sink.config["topics"] == trail)
            && is_target(sink)
    });
    if sinks.is_empty() {
        observer.warn(&format!(
            "no sink reads the trail of connector {} into this target, so only --recheck allows for lag",
            safe(connector)
        ));
    }
    for Connector { name: sink, .. } in &sinks {
        observer.step(&format!("waiting for connector {}", safe(sink)));
        tokio::select! {
            confirmed = catch_up::confirmed(api, sink, reached.offset) => confirmed?,
            error = halted(api, sink) => return Err(error),
        }
    }
    Ok(())
}

/// Polls a connector's status until the connector fails, is paused or is stopped. Then returns an
/// error that describes that state.
pub(in crate::cli) async fn halted(api: &Api, sink: &str) -> CliError {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = match through_outage(async || api.get(&path(sink, "/status")).await).await {
            Ok(status) => status,
            Err(error) => return error,
        };
        if let Some(error) =
            failure(sink, &status, RETRY).filter(|_| telling(&status)["state"] != RESTARTING)
        {
            return error;
        }
        if let Some(state @ ("PAUSED" | "STOPPED")) = status["connector"]["state"].as_str() {
            let what =
                format!("connector {} is {state}, so the target cannot catch up", safe(sink));
            return CliError::unchanged(Exit::Refused, "CONNECTOR_NOT_RUNNING", what)
                .remedy(format!("highwater connector resume {}", shell_word(sink)));
        }
    }
}
