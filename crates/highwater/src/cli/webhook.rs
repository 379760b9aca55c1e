//! `highwater webhook`: tests an HTTP sink's receiver, and shows the sink's latest requests.

use highwater_control::error::CommandError;
use highwater_control::server::own_path;
use highwater_pipeline::capture::{test_failure, test_webhook};
use serde_json::{Value, json};

use super::api::{Api, segment};
use super::args::Cli;
use super::args::delivery::{WebhookCommand, WebhookName};
use super::status::safe;
use crate::output::{self, items, plain};

pub(crate) async fn run(cli: &Cli, command: &WebhookCommand) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    match command {
        WebhookCommand::Test(WebhookName { connector }) => {
            let attempt = test_webhook(&api, connector).await?;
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
