//! The server's record of cut-overs, which protects a target whose own markers were dropped.

use highwater_api::lifecycle::{CutoverList, RecordedCutover};
use http::Method;
use serde_json::json;

use super::{Server, fetch};
use crate::error::{CommandError, Exit};

const CUTOVERS: &str = "/highwater/v1/pipelines/cutovers";

/// Records that `sink` has released the target with this label to applications.
pub async fn record_cutover(
    api: &dyn Server,
    sink: &str,
    target: &str,
) -> Result<(), CommandError> {
    let cutover = RecordedCutover { sink: sink.to_owned(), target: target.to_owned() };
    api.call(Method::POST, CUTOVERS, Some(&json!(cutover))).await.map(drop)
}

/// Returns the sinks that were cut over into the target with this label.
pub async fn cut_over_sinks(api: &dyn Server, target: &str) -> Result<Vec<String>, CommandError> {
    let list = match fetch::<CutoverList>(api, CUTOVERS).await {
        // The user's grants cover only connectors.
        Err(error) if error.exit == Exit::Denied => return Ok(Vec::new()),
        list => list?,
    };
    Ok(list.cutovers.into_iter().filter(|it| it.target == target).map(|it| it.sink).collect())
}
