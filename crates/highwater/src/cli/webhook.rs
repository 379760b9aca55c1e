//! `highwater webhook`: tests an HTTP sink's receiver, and shows the sink's latest requests.

use axum::http::Method;
use serde_json::{Value, json};

use super::api::{Api, segment};
use super::args::Cli;
use super::args::delivery::{WebhookCommand, WebhookName};
use super::replicate::own_path;
use super::status::safe;
use crate::error::{CliError, Exit};
use crate::output::{self, items, plain};

pub(crate) async fn run(cli: &Cli, command: &WebhookCommand) -> Result<(), CliError> {
    let api = Api::of(cli)?;
    match command {
        WebhookCommand::Test(WebhookName { connector }) => {
            let attempt = test(&api, connector).await?;
            output::result(cli.output, &attempt, &table(std::slice::from_ref(&attempt)))?;
            test_failure(&attempt).map_or(Ok(()), Err)
        }
        WebhookCommand::Attempts(WebhookName { connector }) => {
            let status = api.get(&format!("/connectors/{}/status", segment(connector))).await?;
            let mut attempts = Vec::new();
            for task in items(&status["tasks"]) {
                let answer = api
                    .get(&own_path(connector, &format!("/tasks/{}/attempts", task["id"])))
                    .await?;
                attempts.extend_from_slice(items(&answer["attempts"]));
            }
            attempts.sort_by_key(|attempt| std::cmp::Reverse(plain(&attempt["at"])));
            Ok(output::result(cli.output, &json!({ "attempts": attempts }), &table(&attempts))?)
        }
    }
}

/// Has the server send a test request, and returns the attempt.
pub(super) async fn test(api: &Api, name: &str) -> Result<Value, CliError> {
    api.call(Method::POST, &own_path(name, "/test"), None).await
}

pub(super) fn test_failure(attempt: &Value) -> Option<CliError> {
    attempt["error"].is_string().then(|| {
        let what = format!("the test request failed: {}", safe(&attempt["error"]));
        CliError::unchanged(Exit::Failed, "WEBHOOK_TEST_FAILED", what)
            .remedy("make the receiver accept the request, then run this command again")
    })
}

fn table(attempts: &[Value]) -> String {
    let row = |attempt: &Value| {
        let detail = if attempt["status"].is_null() { "error" } else { "response" };
        ["at", "id", "method", "records", "status", "duration_ms", detail]
            .map(|name| safe(&attempt[name]))
            .into()
    };
    let headings = ["TIME", "ID", "METHOD", "RECORDS", "STATUS", "MS", "RESPONSE"];
    output::table(
        &headings,
        &attempts.iter().map(row).collect::<Vec<_>>(),
        "no requests since the tasks were created",
    )
}
