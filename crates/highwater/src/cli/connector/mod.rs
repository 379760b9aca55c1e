//! The `highwater connector` commands.

pub(crate) mod answers;
pub(crate) mod configs;
mod import;
#[cfg(feature = "oracle")]
mod import_oracle;
pub(crate) mod outcome;
mod skip;
pub(crate) mod status;

use std::time::{Duration, Instant};

use axum::http::Method;
use highwater_api::{ConnectorState, Received};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::watch::{Watch, resume};
use highwater_pipeline_traits::text::or_dash;
use highwater_reports::{ConnectorPart, DetailedStatus, SourceHold};
use serde_json::{Value, json};

use self::answers::{ForgottenSlots, ReleaseAnswer};
use self::outcome::report;
use super::api::{Api, decode_or_default, segment};
use super::args::{Cli, ConnectorCommand, Wait};
use crate::output::{Report, shell_word};

pub(crate) async fn run(cli: &Cli, command: &ConnectorCommand) -> Result<Report, CommandError> {
    let api = Api::of(cli)?;
    match command {
        ConnectorCommand::List => status::list(&api).await,
        ConnectorCommand::Show { name } => status::show(&api, name).await,
        ConnectorCommand::Create { file } => configs::create(&api, file).await,
        ConnectorCommand::Update { name, file, wait } => {
            configs::update(&api, name, file, *wait).await
        }
        ConnectorCommand::Patch { name, keys, unset, wait } => {
            configs::patch(&api, name, keys, unset, *wait).await
        }
        ConnectorCommand::Skip { name, row, reason, wait } => {
            skip::run(&api, name, (row, reason), *wait).await
        }
        ConnectorCommand::Validate { file, connect } => {
            configs::validate(&api, file, *connect).await
        }
        ConnectorCommand::Import(arguments) => Box::pin(import::run(api, arguments)).await,
        ConnectorCommand::Plugins { all } => configs::plugins(&api, *all).await,
        ConnectorCommand::Delete { name, drop_slot: true } => delete_and_release(&api, name).await,
        ConnectorCommand::Delete { name, drop_slot: false } => delete(&api, name).await,
        ConnectorCommand::ForgetSlot { name } => forget_slot(&api, name).await,
        ConnectorCommand::Pause { name } => {
            api.call(Method::PUT, &format!("/connectors/{}/pause", segment(name)), None).await?;
            let document = json!({ "connector": name, "done": "pausing" });
            Ok(Report::new(document, format!("connector {name}: pausing")))
        }
        ConnectorCommand::Stop { name } => stop(&api, name).await,
        ConnectorCommand::Resume { name, wait } => {
            let document = json!({ "connector": name, "done": "resuming" });
            let watch = resume(&api, name, wait.wait).await?;
            report(&watch, (document, "resumed"), *wait, &retry_commands(name)).await
        }
        ConnectorCommand::Restart { name, only_failed, task, wait } => {
            restart(&api, name, (*only_failed, *task), *wait).await
        }
    }
}

/// Returns the commands to suggest after a connector fails: `restart` if the user fixes the source,
/// and `update` if the user fixes the configuration.
fn retry_commands(name: &str) -> String {
    let name = shell_word(name);
    format!(
        "highwater connector restart {name} if you fixed the source, or highwater connector update \
         {name} --file FILE if you fixed the configuration"
    )
}

async fn restart(
    api: &Api,
    name: &str,
    (only_failed, task): (bool, Option<u32>),
    wait: Wait,
) -> Result<Report, CommandError> {
    let (verb, done) = match task {
        Some(id) => (format!("tasks/{id}/restart"), format!("task {id} is restarting")),
        None => (
            format!("restart?includeTasks=true&onlyFailed={only_failed}"),
            if only_failed { "restarting what has failed" } else { "restarting" }.to_owned(),
        ),
    };

    // Selects the tasks that this request restarts. The connector's own status has no id.
    let is_restarted = |_: &Value, part: &Value| {
        let part = ConnectorPart::of(part);
        let is_selected = if task.is_some() { part.id == task } else { part.id.is_some() };
        is_selected
            && (part.is(ConnectorState::Failed) || part.is(ConnectorState::Running) && !only_failed)
    };
    let watch = Watch::before_change(api, name, wait.wait, is_restarted).await;
    api.call(Method::POST, &format!("/connectors/{}/{verb}", segment(name)), None).await?;
    let document = json!({ "connector": name, "done": done });
    report(&watch, (document, "restarted"), wait, &retry_commands(name)).await
}

/// Stops a connector. Also reports the transaction log, such as WAL, that the source database
/// retains for the stopped connector.
async fn stop(api: &Api, name: &str) -> Result<Report, CommandError> {
    api.call(Method::PUT, &format!("/connectors/{}/stop", segment(name)), None).await?;
    let hold = hold(api, name).await?;
    let done = describe_stop(name, &read_status(api, name).await?);

    let document = json!({ "connector": name, "done": done, "hold": hold.json });
    let text = format!("connector {name}: {done}{}", describe_hold(&hold.body));
    Ok(Report::new(document, text))
}

/// Describes the result of a stop request. The server waits only a limited time, so a connector
/// that drains slowly may still be stopping.
fn describe_stop(name: &str, status: &DetailedStatus) -> String {
    if status.connector.is(ConnectorState::Stopped) {
        return "stopped".to_owned();
    }

    format!(
        "stopping, but still {}; highwater connector show {} shows when it has stopped",
        or_dash(&status.connector.state),
        shell_word(name)
    )
}

/// Deletes a connector. Also reports the transaction log, such as WAL, that the source database
/// still retains for it, because no status shows that after the deletion.
async fn delete(api: &Api, name: &str) -> Result<Report, CommandError> {
    let status = read_status(api, name).await.unwrap_or_default();
    api.call(Method::DELETE, &format!("/connectors/{}", segment(name)), None).await?;

    let done = describe_deletion(&status);
    let hold = status.connector.details.hold.unwrap_or_default();
    let document = json!({ "connector": name, "done": done, "hold": hold.json });
    let text = match (hold.body.says, hold.body.by_hand) {
        (Some(says), Some(by_hand)) => format!(
            "connector {name}: deleted; its topics and its offset are kept, and so is this: {says}; {by_hand}"
        ),
        _ => format!("connector {name}: {done}"),
    };
    Ok(Report::new(document, text))
}

/// Returns the message that tells the user what remains after a connector is deleted, such as its
/// topics and offsets.
fn describe_deletion(status: &DetailedStatus) -> &'static str {
    if status.is_sink() {
        "deleted; the topics that it read, the offsets of its group and what it wrote stay"
    } else {
        "deleted; its topics and its offset stay, and so does anything that its source keeps for \
         it, such as a PostgreSQL replication slot and its WAL"
    }
}

/// Deletes a connector together with its offset and the resources that it owns at the source.
async fn delete_and_release(api: &Api, name: &str) -> Result<Report, CommandError> {
    let path = format!("/connectors/{}?release=true", segment(name));
    let ReleaseAnswer { released } =
        decode_or_default(&api.call(Method::DELETE, &path, None).await?)?;

    let document = json!({ "connector": name, "done": "deleted", "released": released });
    let released = released.as_deref().unwrap_or("the source retained nothing else for it");
    let text =
        format!("connector {name}: deleted with its offset, {released}; its topics are kept");
    Ok(Report::new(document, text))
}

async fn forget_slot(api: &Api, name: &str) -> Result<Report, CommandError> {
    let path = format!("/connectors/{}/orders/forget-slot", segment(name));
    let answer = api.call(Method::POST, &path, Some(&json!({}))).await?;
    let ForgottenSlots { forgotten: slots } = decode_or_default(&answer)?;

    let text = if slots.is_empty() {
        format!("connector {name}: no slot that it left behind is reported")
    } else {
        format!("connector {name}: slot {} is no longer reported", slots.join(", "))
    };
    Ok(Report::new(json!({ "connector": name, "forgotten": slots }), text))
}

/// Reads the status of a connector and its tasks.
pub(crate) async fn read_status(api: &Api, name: &str) -> Result<DetailedStatus, CommandError> {
    let status = api.get(&format!("/connectors/{}/status", segment(name))).await?;
    Ok(DetailedStatus::of(&status))
}

/// Maximum wait for a stopped connector's status to show how much transaction log the source
/// database retains for the connector.
const HOLD_REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Waits until a stopped connector's status shows the transaction log, such as WAL, that the source
/// database retains for it. Returns that part of the status.
///
/// Returns an empty hold for a sink, if the database retains nothing, or on a timeout.
pub(crate) async fn hold(api: &Api, name: &str) -> Result<Received<SourceHold>, CommandError> {
    let until = Instant::now() + HOLD_REPORT_TIMEOUT;
    loop {
        let status = read_status(api, name).await?;
        if status.connector.details.hold.is_some() || status.is_sink() || Instant::now() >= until {
            return Ok(status.connector.details.hold.unwrap_or_default());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Returns a message suffix that describes the transaction log that the source database retains for
/// a connector. The suffix includes the remedy, if `hold` has one.
pub(crate) fn describe_hold(hold: &SourceHold) -> String {
    match (&hold.says, &hold.remedy) {
        (Some(says), Some(remedy)) => format!("; {says}\n  do    {remedy}"),
        (Some(says), None) => format!("; {says}"),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draining_connector_is_not_reported_as_stopped() {
        let said = |state: &str| {
            describe_stop("a", &DetailedStatus::of(&json!({ "connector": { "state": state } })))
        };
        assert_eq!(said("STOPPED"), "stopped");
        assert!(said("RUNNING").starts_with("stopping, but still RUNNING"), "{}", said("RUNNING"));
    }

    #[test]
    fn deleting_a_sink_does_not_mention_a_source() {
        let of_kind = |kind: &str| describe_deletion(&DetailedStatus::of(&json!({ "type": kind })));
        assert!(of_kind("source").contains("replication slot"));
        let said = of_kind("sink");
        assert!(said.contains("offsets of its group") && !said.contains("source"), "{said}");
    }
}
