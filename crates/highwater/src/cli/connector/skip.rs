//! `highwater connector skip`: skips the row that stopped a task, by adding the row's ID to the
//! connector's `errors.skip.rows` setting.

use axum::http::Method;
use highwater_cdc::skip::{SKIP_ROWS, SkipList};
use highwater_connector::remedy::Action;
use highwater_connector::text::{ROW_DATA_HIDDEN, show_row_data};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::configs::reconfigure;
use serde_json::json;

use super::outcome::report;
use crate::cli::api::{Api, segment};
use crate::cli::args::Wait;
use crate::output::{Report, shell_word};

pub(super) async fn run(
    api: &Api,
    name: &str,
    (row, reason): (&str, &str),
    wait: Wait,
) -> Result<Report, CommandError> {
    // An ID that was copied from the server's log still has its row data markers.
    let row = show_row_data(row);
    let status = super::read_status(api, name).await?;
    let config = api.get(&format!("/connectors/{}/config", segment(name))).await?;
    let stored = config[SKIP_ROWS].as_str().unwrap_or_default();

    let is_stopped_at = |row: &str| {
        let skips =
            |it: &Action| matches!(it, Action::Skip { row: own, .. } if show_row_data(own) == row);
        let mut errors = status.tasks.iter().filter_map(|task| task.details.error.as_ref());
        errors.any(|error| error.body.advice().actions().any(skips))
    };
    // The server hides row IDs from users who are not administrators.
    if stored == ROW_DATA_HIDDEN || is_stopped_at(ROW_DATA_HIDDEN) {
        let what = "permission denied: skipping a row needs the admin role";
        return Err(CommandError::unchanged(Exit::Denied, "HTTP_NOT_ALLOWED", what)
            .remedy("ask an administrator to run the command in the task's error"));
    }

    let mut list = SkipList::parse(stored)
        .map_err(|it| CommandError::usage(format!("{} {}", it.key, it.message)))?;
    let show = format!("highwater connector show {}", shell_word(name));
    let usage = |rule| CommandError::usage(rule).remedy(format!("copy the command from {show}"));
    if !list.add(&row, reason).map_err(usage)? {
        let document = json!({ "connector": name, "row": row, "done": "already listed" });
        return Ok(Report::new(document, format!("connector {name}: row {row} is already listed")));
    }
    if !is_stopped_at(&row) {
        let what = format!("no task of connector {name} is stopped at row {row}");
        return Err(CommandError::unchanged(Exit::Refused, "ROW_NOT_BLOCKING", what).remedy(show));
    }

    let patch = json!({ SKIP_ROWS: list.text() });
    let changed = reconfigure(api, Method::PATCH, name, &patch, wait.wait).await;
    let (_, watch) = changed.map_err(|error| match &*error.code {
        "CONNECTOR_DECLARED" => {
            error.remedy(format!("in that file, set {SKIP_ROWS} to the string {}", list.text()))
        }
        _ => error,
    })?;
    let document = json!({ "connector": name, "row": row, "done": "skipping" });
    report(&watch, (document, &format!("skipping row {row}")), wait, &super::retry_commands(name))
        .await
}
