//! The routes that record and list cut-overs. The records are stored beside those of pipelines, and
//! outlive them.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::response::Response;
use axum::routing::get;
use highwater_api::build;
use highwater_api::lifecycle::{CutoverList, RecordedCutover};
use highwater_control::error::{CommandError, not_done};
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
    respond(Ok(build!(CutoverList { cutovers })))
}

async fn record(caller: Caller, body: Bytes) -> Response {
    respond(store(&caller, &body).await)
}

async fn store(caller: &Caller, body: &[u8]) -> Result<RecordedCutover, CommandError> {
    let cutover: RecordedCutover = parsed(body)?;
    let name = format!("{RECORD_PREFIX}{}:{}", cutover.sink, cutover.target);
    let stored = caller.operations.worker.store_pipeline(&name, Some(&json!(cutover))).await;
    stored.map_err(|cause| not_done(format!("the cut-over was not recorded: {cause}")))?;
    Ok(cutover)
}
