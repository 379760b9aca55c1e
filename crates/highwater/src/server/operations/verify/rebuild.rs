//! The routes that list a sink's stopped tables, and that request the rebuild of tables.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use highwater_api::repair::{RebuildRequest, RebuildStatus};
use highwater_connector::ConnectorError;
use highwater_pipeline::repair::check_rebuild;
use highwater_pipeline_traits::error::{CommandError, Exit, within};
use highwater_pipeline_traits::kind::setting;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::server::watch::Watch;
use highwater_pipeline_traits::text::safe;
use highwater_pipeline_traits::{Client, ConnectorState};
use highwater_reports::ConnectorPart;

use super::{
    Caller, LocalApi, Operations, PLAN_TIME_LIMIT, inputs, pipeline_of, refusal, with_view,
};

fn unreachable(error: ConnectorError) -> CommandError {
    CommandError::unchanged(Exit::Unreachable, error.code, error.what).remedy(error.remedy)
}

fn invalid(what: String) -> CommandError {
    CommandError::unchanged(Exit::Usage, "REQUEST_INVALID", what)
        .remedy(r#"send {"tables": [NAME]}, with the tables' qualified names in the source"#)
}

pub(super) async fn show(
    State(operations): State<Arc<Operations>>,
    Path(sink): Path<String>,
) -> Result<Json<RebuildStatus>, Response> {
    inputs(&operations.worker, &sink).await.map_err(refusal)?;
    operations.worker.rebuild_status(&sink).await.map(Json).map_err(unreachable).map_err(refusal)
}

pub(super) async fn start(
    caller: Caller,
    Path(sink): Path<String>,
    body: Bytes,
) -> Result<(StatusCode, Json<RebuildStatus>), Response> {
    let RebuildRequest { tables, .. } = serde_json::from_slice(&body)
        .map_err(|error| refusal(invalid(format!("the request body is invalid: {error}"))))?;

    let operations = Arc::clone(&caller.operations);
    let work = async move || within(PLAN_TIME_LIMIT, request(&caller, &sink, &tables)).await;
    let status = operations.run(work).await.flatten().map_err(refusal)?;
    Ok((StatusCode::ACCEPTED, Json(status)))
}

async fn request(
    caller: &Caller,
    sink: &str,
    tables: &[String],
) -> Result<RebuildStatus, CommandError> {
    let Operations { worker, kinds, .. } = &*caller.operations;
    let inputs = inputs(worker, sink).await?;
    pipeline_of(kinds, sink, &inputs)?;

    let described = || inputs.feeds.iter().flat_map(|feed| &feed.descriptions);
    if let Some(unknown) = tables.iter().find(|name| described().all(|it| it.table != **name)) {
        return Err(invalid(format!("the source has not described a table {}", safe(unknown))));
    }

    let api = || LocalApi { caller, operator: &() };
    with_view(api(), sink, async |view| check_rebuild(view).await).await?;

    let trail = setting(&inputs.settings.resolved, "topics");
    worker.request_rebuild(sink, trail, tables).await.map_err(unreachable)?;
    restart(&api(), sink).await?;
    worker.rebuild_status(sink).await.map_err(unreachable)
}

/// Makes the sink's task read the request. A stopped sink reads it when it is resumed.
async fn restart(api: &dyn Server, sink: &str) -> Result<(), CommandError> {
    let client = Client::new(api);
    if client.status(sink).await?.connector.state == ConnectorState::Stopped {
        return Ok(());
    }

    // Until the new task reports, the status has the error that the rebuild is about to end.
    let watch =
        Watch::before_change(api, sink, false, |_, part| ConnectorPart::of(part).id.is_some())
            .await;
    client.restart(sink).await?;
    watch.settled().await.map(drop)
}
