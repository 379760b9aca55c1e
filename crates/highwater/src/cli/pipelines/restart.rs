//! `highwater pipeline restart`: restarts a pipeline's source and destinations from their stored positions.

use highwater_api::ConnectorState;
use highwater_api::lifecycle::{PartStatus, PipelineStatus};
use highwater_pipeline::lifecycle::{NOT_FOUND, route};
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::fetch;
use highwater_pipeline_traits::server::status::failure;
use highwater_pipeline_traits::server::watch::Watch;
use highwater_pipeline_traits::text::safe;
use highwater_reports::ConnectorPart;
use serde_json::{Value, json};

use crate::cli::api::Api;
use crate::cli::args::pipeline::RestartedParts;
use crate::output::Report;

/// The kind of destination that has nothing to restart, because each client reads the log itself.
const STREAM: &str = "stream";

/// Restarts the chosen parts, and fails if one of them stops with an error again.
pub(super) async fn run(
    api: &Api,
    name: &str,
    choice: &RestartedParts,
) -> Result<Report, CommandError> {
    let pipeline: PipelineStatus = fetch(api, &route(name, "status")).await?;
    let parts = choose(&pipeline, choice)?;

    // All parts are restarted before the first wait, so that one failure does not hold up the others.
    let mut watches = Vec::new();
    for part in &parts {
        // The watch notes the present states, so that it does not report an earlier failure as new.
        let waits_long = false;
        watches.push(Watch::before_change(api, &part.part, waits_long, is_restarted).await);
        Client::new(api).restart(&part.part).await?;
    }
    for watch in &watches {
        // A part that is still starting at the timeout has no status, and counts as restarted.
        if let Some(status) = watch.settled().await?
            && let Some(error) = failure(watch.name, &status, RETRY)
        {
            return Err(error);
        }
    }

    let names: Vec<_> = parts.iter().map(|it| it.part.as_str()).collect();
    let text = safe(format!("Restarted {}.", names.join(", ")));
    Ok(Report::new(json!({ "pipeline": name, "restarted": names }), text))
}

/// Returns the parts that the flags name. Without a flag, these are all that can be restarted.
fn choose<'a>(
    pipeline: &'a PipelineStatus,
    choice: &RestartedParts,
) -> Result<Vec<&'a PartStatus>, CommandError> {
    let destinations = pipeline.destinations.iter().filter(|it| it.kind != STREAM);
    let parts: Vec<_> = match &choice.destination {
        Some(name) => destinations.filter(|it| it.name == *name || it.part == *name).collect(),
        None if choice.source => pipeline.source.iter().collect(),
        None => pipeline.source.iter().chain(destinations).collect(),
    };

    if parts.is_empty() {
        let what = safe(format!("pipeline {} has no such part to restart", pipeline.name));
        return Err(CommandError::unchanged(Exit::NotFound, NOT_FOUND, what)
            .remedy("name its source, or one of its destinations other than a stream"));
    }
    Ok(parts)
}

/// Returns true if a restart replaces the state in this entry of a connector's status. Only the entry of a
/// task has an id.
fn is_restarted(_status: &Value, entry: &Value) -> bool {
    let entry = ConnectorPart::of(entry);
    entry.id.is_some() && (entry.is(ConnectorState::Failed) || entry.is(ConnectorState::Running))
}
