//! `highwater webhook`: tests an HTTP sink's receiver, and shows the sink's latest requests.

use highwater_api::Received;
use highwater_api::delivery::{Attempt, Attempts};
use highwater_control::error::CommandError;
use highwater_control::server::{decode, fetch, own_path};
use highwater_control::text::{or_dash, safe};
use highwater_pipeline::capture::{test_failure, test_webhook};
use serde_json::json;

use super::api::Api;
use super::args::Cli;
use super::args::delivery::{WebhookCommand, WebhookName};
use super::connector::read_status;
use crate::output::{self, items};

pub(crate) async fn run(cli: &Cli, command: &WebhookCommand) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    match command {
        WebhookCommand::Test(WebhookName { connector }) => {
            let attempt = test_webhook(&api, connector).await?;
            output::result(cli.output, &attempt, &table(&[decode(&attempt)?]))?;
            test_failure(&attempt).map_or(Ok(()), Err)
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
