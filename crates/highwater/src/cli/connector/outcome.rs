//! Reports whether the tasks that a command has started run.

use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::status::{doing, failure, warnings};
use highwater_pipeline_traits::server::watch::Watch;
use highwater_pipeline_traits::text::or_dash;
use highwater_reports::DetailedStatus;
use serde_json::{Value, json};

use crate::cli::args::Wait;
use crate::output::Report;

/// Waits for the tasks after a connector change, and builds the command's report. Without
/// `--wait`, a task failure is printed and the command still succeeds.
///
/// `retry` is the command to suggest after a failure.
pub(crate) async fn report(
    watch: &Watch<'_>,
    (mut document, done): (Value, &str),
    Wait { wait }: Wait,
    retry: &str,
) -> Result<Report, CommandError> {
    let name = watch.name;
    let outcome = watch.settled().await.and_then(|status| {
        let status = status.ok_or_else(|| watch.timed_out())?;
        failure(name, &status, retry).map_or(Ok(status), Err)
    });
    match outcome {
        Ok(status) => Ok(running(name, document, done, &status)),
        Err(error) if wait => Err(error.after(&format!("{done}, but "))),
        Err(error) => {
            document["error"] = json!(error);
            Ok(Report::new(document, format!("connector {name}: {done}\n{}", error.text())))
        }
    }
}

/// Builds a command's success report, with the connector's state, current activity and warnings.
/// `done` names the completed action.
pub(crate) fn running(name: &str, mut document: Value, done: &str, status: &Value) -> Report {
    let state = or_dash(&DetailedStatus::of(status).connector.state);
    let mut text = format!("connector {name}: {done}, {state}: {}", doing(status));

    let warnings = warnings(status);
    text.extend(warnings.iter().map(|warning| format!("\nwarning  {warning}")));
    if !warnings.is_empty() {
        document["warnings"] = json!(warnings);
    }
    Report::new(document, text)
}
