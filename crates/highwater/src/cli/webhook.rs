//! `highwater webhook`: tests a webhook's receiver, and shows or repeats its latest requests.

use axum::http::Method;
use highwater_api::Received;
use highwater_api::delivery::{Attempt, Attempts};
use highwater_pipeline::capture::{test_failure, test_webhook};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::{decode, fetch, own_path};
use highwater_pipeline_traits::text::{or_dash, safe, shell_word};
use serde_json::{Value, json};

use super::api::Api;
use super::args::Cli;
use super::args::delivery::{WebhookCommand, WebhookName};
use super::connector::read_status;
use crate::output::{self, items};

pub(crate) async fn run(cli: &Cli, command: &WebhookCommand) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    match command {
        WebhookCommand::Test(WebhookName { connector }) => {
            report(cli, &test_webhook(&api, connector).await?)
        }
        WebhookCommand::Resend { connector, id } => {
            report(cli, &resend(&api, connector, id).await?)
        }
        WebhookCommand::Sample { connector, table, row, key } => {
            let Ok(row @ Value::Object(_)) = serde_json::from_str::<Value>(row) else {
                let error = CommandError::usage("the row is not a JSON object");
                return Err(error.remedy(r#"write a row such as '{"id": 1}'"#));
            };
            let sample = json!({ "table": table, "row": row, "key": key });
            let path = own_path(connector, "/sample");
            report(cli, &api.send(Method::POST, &path, Some(&sample)).await?)
        }
        WebhookCommand::Attempts(WebhookName { connector }) => {
            let status = read_status(&api, connector).await?;
            let mut attempts = Vec::new();
            for id in status.tasks.iter().filter_map(|task| task.id) {
                let path = own_path(connector, &format!("/tasks/{id}/attempts"));
                let answer: Received<Attempts> = fetch(&api, &path).await?;
                let raw_json = items(&answer.json["attempts"]).iter().cloned();
                attempts.extend(answer.body.attempts.into_iter().zip(raw_json));
            }

            attempts.sort_by(|(one, _), (other, _)| other.at.cmp(&one.at));
            let (attempts, raw_json): (Vec<_>, Vec<_>) = attempts.into_iter().unzip();
            Ok(output::result(cli.output, &json!({ "attempts": raw_json }), &table(&attempts))?)
        }
    }
}

/// Prints the result of one request, and fails unless the receiver has accepted it.
fn report(cli: &Cli, attempt: &Value) -> Result<(), CommandError> {
    output::result(cli.output, attempt, &table(&[decode(attempt)?]))?;
    test_failure(attempt).map_or(Ok(()), Err)
}

/// Finds the task that has sent a request, and has it send the request again.
async fn resend(api: &Api, connector: &str, id: &str) -> Result<Value, CommandError> {
    let status = read_status(api, connector).await?;
    for task in status.tasks.iter().filter_map(|task| task.id) {
        let path = own_path(connector, &format!("/tasks/{task}/attempts"));
        let answer: Received<Attempts> = fetch(api, &path).await?;
        if answer.body.attempts.iter().any(|attempt| attempt.id == id) {
            let body = json!({ "id": id });
            return api.send(Method::POST, &format!("{path}/resend"), Some(&body)).await;
        }
    }

    let error = CommandError::usage("none of the webhook's latest requests has this id");
    Err(error.remedy(format!("list them: highwater webhook attempts {}", shell_word(connector))))
}

fn first_key(attempt: &Attempt) -> String {
    let Some(key) = attempt.rows.first().and_then(|row| row.key.as_ref()) else {
        return "-".to_owned();
    };

    match attempt.records {
        0 | 1 => safe(key),
        count => format!("{} and {} more", safe(key), count - 1),
    }
}

fn table(attempts: &[Attempt]) -> String {
    let row = |attempt: &Attempt| {
        vec![
            safe(&attempt.at),
            safe(&attempt.id),
            safe(&attempt.method),
            attempt.records.to_string(),
            or_dash(&attempt.status),
            attempt.duration_ms.to_string(),
            safe(attempt.rows.first().map_or("-", |row| &row.table)),
            first_key(attempt),
            attempt
                .status
                .map_or_else(|| safe(or_dash(&attempt.error)), |_| safe(&attempt.response)),
        ]
    };
    let headings = ["TIME", "ID", "METHOD", "RECORDS", "STATUS", "MS", "TABLE", "KEY", "RESPONSE"];
    output::table(
        &headings,
        &attempts.iter().map(row).collect::<Vec<_>>(),
        "no requests since the tasks were created",
    )
}
