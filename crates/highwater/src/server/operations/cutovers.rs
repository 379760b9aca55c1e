//! The routes that record and list cut-overs. The records are stored beside those of pipelines, and
//! outlive them.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::response::Response;
use axum::routing::get;
use highwater_api::lifecycle::{CutoverList, RecordedCutover};
use highwater_pipeline::lifecycle::Notes;
use highwater_pipeline_traits::error::{CommandError, not_done};
use serde_json::json;

use super::Operations;
use super::caller::Caller;
use super::lifecycle::{parsed, respond};

/// The start of the records' names.
pub(super) const RECORD_PREFIX: &str = "=cutover:";

pub(super) fn routes() -> Router<Arc<Operations>> {
    Router::new().route("/highwater/v1/pipelines/cutovers", get(list).post(record))
}

async fn list(caller: Caller) -> Response {
    let records = caller.operations.worker.pipeline_records().into_iter();
    let records = records.filter(|(name, _)| name.starts_with(RECORD_PREFIX));
    let cutovers = records.filter_map(|(_, value)| serde_json::from_value(value).ok()).collect();
    respond(Ok(CutoverList { cutovers }))
}

async fn record(caller: Caller, body: Bytes) -> Response {
    respond(store(&caller, &body).await)
}

async fn store(caller: &Caller, body: &[u8]) -> Result<RecordedCutover, CommandError> {
    let cutover: RecordedCutover = parsed(body)?;
    store_one(caller, &cutover).await?;

    // A restart applies the pipeline's file, which can have another name for the target's host.
    if let Some(target) = target_of_sink(&caller.operations, &cutover.sink)
        && target != cutover.target
    {
        store_one(caller, &RecordedCutover { sink: cutover.sink.clone(), target }).await?;
    }
    Ok(cutover)
}

/// Returns the label of the target in a stored sink's settings.
fn target_of_sink(operations: &Operations, sink: &str) -> Option<String> {
    let stored = operations.worker.stored_settings(sink)?.stored;
    let settings = operations.worker.resolve_references(&stored).map_or(stored, |it| it.settings);

    // The summary has the canonical name of the class, and the settings may have an alias.
    let summary = operations.worker.summaries().into_iter().find(|it| it.name == sink)?;
    let kind = operations.kinds.target_of_class(&summary.class?)?;
    Some(kind.target(&kind.url_of(&settings)?.url, &Notes::default()).ok()?.label())
}

async fn store_one(caller: &Caller, cutover: &RecordedCutover) -> Result<(), CommandError> {
    let name = format!("{RECORD_PREFIX}{}:{}", cutover.sink, cutover.target);
    let stored = caller.operations.worker.store_pipeline(&name, Some(&json!(cutover))).await;
    stored.map_err(|cause| not_done(format!("the cut-over was not recorded: {cause}")))
}
