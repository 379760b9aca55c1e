//! `highwater snapshot`: requests, shows and cancels snapshots.

use std::time::{Duration, Instant};

use axum::http::Method;
use serde_json::{Value, json};

use super::api::{Api, segment};
use super::args::{Cli, SnapshotArguments};
use super::servicenow_snapshot::Source;
use crate::error::{CliError, Exit};
use crate::output::{self, Output, items, plain, shell_word};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Time for which `--wait` tolerates a restarting task or an unreported table.
const GRACE: Duration = Duration::from_secs(60);

pub(crate) async fn run(cli: &Cli, asked: &SnapshotArguments) -> Result<(), CliError> {
    let (api, name) = (Api::of(cli)?, &asked.connector);
    let see = format!("highwater snapshot {} --status shows the progress", shell_word(name));
    let servicenow = Source::find(&api, name).await;
    if asked.cancel {
        let answer = match &servicenow {
            Some(source) => source.cancel().await?,
            None => api.call(Method::DELETE, &path(name), None).await?,
        };
        let text = format!(
            "connector {name}: cancellation requested; {see}\n\
             The first snapshot of a PostgreSQL, MySQL or SQL Server connector cannot be cancelled, and continues."
        );
        return Ok(output::result(cli.output, &answer, &text)?);
    }
    if asked.status || asked.tables.is_empty() {
        let report = report(&api, name, servicenow.as_ref(), &asked.tables).await?;
        return Ok(output::result(cli.output, &report, &progress_text(&report))?);
    }
    let body = json!({ "tables": asked.tables, "where": asked.condition });
    let accepted = match &servicenow {
        Some(source) => source.request(asked).await?,
        None if asked.since.is_some() || asked.until.is_some() => {
            return Err(CliError::usage(
                "--since and --until apply only to ServiceNow; use --where",
            ));
        }
        None => api.call(Method::POST, &path(name), Some(&body)).await?,
    };
    if asked.wait {
        let flags = [("since", &asked.since), ("until", &asked.until), ("where", &asked.condition)];
        let flag = |(flag, value): (_, &Option<String>)| {
            Some(format!(" --{flag} {}", shell_word(value.as_ref()?)))
        };
        let flags: String = flags.into_iter().filter_map(flag).collect();
        return wait(&api, name, servicenow.as_ref(), (&accepted, &flags), cli.output).await;
    }
    let tables: Vec<_> = items(&accepted["tables"]).iter().map(plain).collect();
    let (tables, id) = (tables.join(", "), plain(&accepted["request"]));
    let text = format!("connector {name}: snapshot of {tables} requested as {id}; {see}");
    Ok(output::result(cli.output, &accepted, &text)?)
}

fn path(connector: &str) -> String {
    format!("/highwater/v1/connectors/{}/snapshots", segment(connector))
}

/// Returns the progress of the named tables, or of all.
async fn report(
    api: &Api,
    name: &str,
    servicenow: Option<&Source<'_>>,
    named: &[String],
) -> Result<Value, CliError> {
    if let Some(source) = servicenow {
        return source.report(named).await;
    }
    let mut report = api.get(&path(name)).await?;
    if let Some(tables) = report["tables"].as_array_mut().filter(|_| !named.is_empty()) {
        let is = |entry: &Value, name: &str| {
            let (table, name) = (plain(&entry["table"]).to_lowercase(), name.to_lowercase());
            table == name || table.ends_with(&format!(".{name}"))
        };
        tables.retain(|entry| named.iter().any(|name| is(entry, name)));
    }
    Ok(report)
}

fn progress_text(report: &Value) -> String {
    let row = |entry: &Value| {
        ["table", "state", "rows", "request", "reason"].map(|key| plain(&entry[key])).into()
    };
    let rows: Vec<Vec<String>> = items(&report["tables"]).iter().map(row).collect();
    let headings = ["TABLE", "STATE", "ROWS", "REQUEST", "REASON"];
    let mut text = output::table(&headings, &rows, "no snapshots");
    for id in items(&report["pending_requests"]) {
        text.push_str(&format!("\nthe task has not picked up request {} yet", plain(id)));
    }
    text
}

/// The state of one request.
#[derive(PartialEq, Eq, Debug)]
enum RequestState {
    /// The task has not taken the request, or is still working on it.
    Running,
    /// The task has taken the request, but the report lacks one of its tables.
    Unreported,
    /// Every table has reached a final state. Holds their entries.
    Ended(Vec<Value>),
}

fn request_state(accepted: &Value, report: &Value) -> RequestState {
    let id = &accepted["request"];
    if items(&report["pending_requests"]).contains(id) {
        return RequestState::Running;
    }
    // A later request for the same table may have replaced this one's entry.
    let entry = |table: &Value| {
        let entries = items(&report["tables"]).iter().filter(|entry| entry["table"] == *table);
        entries.min_by_key(|entry| entry["request"] != *id).cloned()
    };
    let entries: Vec<_> = items(&accepted["tables"]).iter().map(entry).collect();
    if entries.iter().flatten().any(|it| it["state"] == "waiting" || it["state"] == "reading") {
        return RequestState::Running;
    }
    entries.into_iter().collect::<Option<_>>().map_or(RequestState::Unreported, RequestState::Ended)
}

async fn wait(
    api: &Api,
    name: &str,
    servicenow: Option<&Source<'_>>,
    (accepted, flags): (&Value, &str),
    format: Output,
) -> Result<(), CliError> {
    let (mut progress, mut last_healthy) = (output::Progress::new(), Instant::now());
    loop {
        // The status is read first, so that a snapshot which ends just before a stop counts as done.
        let status = api.get(&format!("/connectors/{}/status", segment(name))).await?;
        let report = report(api, name, servicenow, &[]).await?;
        let state = request_state(accepted, &report);
        if let RequestState::Ended(tables) = state {
            progress.end();
            let result = json!({ "request": accepted["request"], "tables": tables });
            output::result(format, &result, &progress_text(&result))?;
            return failure(name, &tables, flags).map_or(Ok(()), Err);
        }
        let parts = [&status["connector"], &status["tasks"][0]].into_iter();
        let states: Vec<_> =
            parts.chain(items(&status["tasks"])).map(|it| plain(&it["state"])).collect();
        let is_final = |state: &String| matches!(state.as_str(), "PAUSED" | "STOPPED" | "FAILED");
        let idle = states.iter().find(|state| *state != "RUNNING");
        if idle.is_none() && state == RequestState::Running {
            last_healthy = Instant::now();
        } else if states.iter().any(is_final) || last_healthy.elapsed() > GRACE {
            let what = match idle {
                Some(state) => format!("connector {name} is not running: it is {state}"),
                None => format!("connector {name} does not report all requested tables"),
            };
            let is_halted = idle.is_some_and(|state| state == "PAUSED" || state == "STOPPED");
            let command = if is_halted { "resume" } else { "show" };
            return Err(incomplete(what)
                .kept("the request, which continues when the connector runs")
                .remedy(format!("highwater connector {command} {}", shell_word(name))));
        }
        let reading = items(&report["tables"]).iter().find(|entry| entry["state"] == "reading");
        progress.say(&reading.map_or_else(
            || "waiting for the snapshot".to_owned(),
            |entry| format!("reading {}: {} rows", plain(&entry["table"]), plain(&entry["rows"])),
        ));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the error for the first table that was not completed.
fn failure(name: &str, tables: &[Value], flags: &str) -> Option<CliError> {
    let entry = tables.iter().find(|entry| entry["state"] != "completed")?;
    let (table, state) = (plain(&entry["table"]), plain(&entry["state"]));
    let reason = entry["reason"].as_str().map(|reason| format!(": {reason}")).unwrap_or_default();
    let error = incomplete(format!("the snapshot of {table} ended as {state}{reason}"))
        .kept("the rows that were already delivered")
        .remedy(format!(
            "fix the cause, then repeat the request: highwater snapshot {} {}{flags}",
            shell_word(name),
            shell_word(&table)
        ));
    Some(error)
}

fn incomplete(what: String) -> CliError {
    CliError::new(Exit::Failed, "SNAPSHOT_INCOMPLETE", what)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(pending: &[&str], tables: &[(&str, &str, &str)]) -> RequestState {
        let entry =
            |(table, state, id): &(_, _, _)| json!({"table": table, "state": state, "request": id});
        let tables: Vec<_> = tables.iter().map(entry).collect();
        let report = json!({"pending_requests": pending, "tables": tables});
        request_state(&json!({"request": "2", "tables": ["a"]}), &report)
    }

    #[test]
    fn an_earlier_snapshot_does_not_end_the_wait() {
        assert_eq!(state(&["2"], &[("a", "completed", "1")]), RequestState::Running);
        let both = [("a", "completed", "1"), ("a", "waiting", "2")];
        assert_eq!(state(&[], &both), RequestState::Running);
        assert_eq!(state(&[], &[("b", "completed", "1")]), RequestState::Unreported);
    }

    #[test]
    fn only_completed_tables_succeed() {
        for end in ["completed", "cancelled", "failed", "stale"] {
            let ended = state(&[], &[("a", end, "3"), ("b", "reading", "3")]);
            let RequestState::Ended(tables) = ended else { panic!("{ended:?}") };
            let exit = failure("shop", &tables, "").map(|error| error.exit);
            assert_eq!(exit, (end != "completed").then_some(Exit::Failed), "{end}");
        }
    }
}
