//! `highwater snapshot`: requests, shows and cancels snapshots.

use std::time::{Duration, Instant};

use axum::http::Method;
use highwater_api::snapshots::{
    SnapshotAccepted, SnapshotProgress, SnapshotRequest, SnapshotState, TableSnapshot,
};
use highwater_api::{ConnectorState, Received};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{decode, fetch};
use highwater_pipeline_traits::text::or_dash;
use highwater_reports::DetailedStatus;
use serde_json::{Value, json};

use super::api::{Api, segment};
use super::args::{Cli, SnapshotArguments};
use super::connector::read_status;
use super::servicenow_snapshot::Source;
use crate::output::{self, Output, items, shell_word};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum time for which `highwater snapshot --wait` keeps waiting while the connector's task is
/// not running, such as during a restart.
const NOT_RUNNING_GRACE: Duration = Duration::from_secs(60);

/// Maximum wait for a running task to report a snapshot job after it has accepted the snapshot
/// request.
const REPORT_GRACE: Duration = Duration::from_secs(15);

pub(crate) async fn run(cli: &Cli, arguments: &SnapshotArguments) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    let name = &arguments.connector;
    let status_hint =
        format!("highwater snapshot {} --status shows the progress", shell_word(name));
    let servicenow = Source::find(&api, name).await;
    if arguments.cancel {
        let answer = match &servicenow {
            Some(source) => source.cancel().await?,
            None => api.call(Method::DELETE, &path(name), None).await?,
        };
        let text = format!(
            "connector {name}: cancellation requested; {status_hint}\n\
             The first snapshot of a PostgreSQL, MySQL or SQL Server connector cannot be cancelled, and continues."
        );
        return Ok(output::result(cli.output, &answer, &text)?);
    }

    if arguments.status || arguments.tables.is_empty() {
        let report = report(&api, name, servicenow.as_ref(), &arguments.tables).await?;
        return Ok(output::result(cli.output, &report.json, &progress_text(&report.body))?);
    }

    let body = SnapshotRequest {
        tables: arguments.tables.clone(),
        condition: arguments.condition.clone(),
    };
    let earlier = match arguments.wait {
        true => report(&api, name, servicenow.as_ref(), &[]).await?.body,
        false => SnapshotProgress::default(),
    };
    let answer = match &servicenow {
        Some(source) => source.request(arguments).await?,
        None if arguments.since.is_some() || arguments.until.is_some() => {
            return Err(CommandError::usage(
                "--since and --until apply only to ServiceNow; use --where",
            ));
        }
        None => api.call(Method::POST, &path(name), Some(&json!(body))).await?,
    };
    let accepted: SnapshotAccepted = decode(&answer)?;
    if arguments.wait {
        let flags = [
            ("since", &arguments.since),
            ("until", &arguments.until),
            ("where", &arguments.condition),
        ];
        let flag = |(flag, value): (_, &Option<String>)| {
            Some(format!(" --{flag} {}", shell_word(value.as_ref()?)))
        };
        let flags: String = flags.into_iter().filter_map(flag).collect();
        let request = AwaitedRequest { accepted, earlier, flags, seen_tables: Vec::new() };
        return wait(&api, name, servicenow.as_ref(), request, cli.output).await;
    }

    let tables = accepted.tables.join(", ");
    let id = accepted.request;
    let text = format!("connector {name}: snapshot of {tables} requested as {id}; {status_hint}");
    Ok(output::result(cli.output, &answer, &text)?)
}

fn path(connector: &str) -> String {
    format!("/highwater/v1/connectors/{}/snapshots", segment(connector))
}

/// Returns the snapshot progress of the `named` tables, or of all tables if `named` is empty.
async fn report(
    api: &Api,
    name: &str,
    servicenow: Option<&Source<'_>>,
    named: &[String],
) -> Result<Received<SnapshotProgress>, CommandError> {
    if let Some(source) = servicenow {
        return decode(&source.report(named).await?);
    }

    let mut report = fetch(api, &path(name)).await?;
    let has_name = |entry: &TableSnapshot, name: &str| {
        let table = entry.table.to_lowercase();
        let name = name.to_lowercase();
        table == name || table.ends_with(&format!(".{name}"))
    };
    if !named.is_empty() {
        let Received::<SnapshotProgress> { body, json, .. } = &mut report;
        // The decoded entries and their original JSON are filtered together, so that their indexes still match.
        let both = body.tables.drain(..).zip(items(&json["tables"]).to_vec());
        let (tables, sent): (_, Vec<_>) =
            both.filter(|(entry, _)| named.iter().any(|name| has_name(entry, name))).unzip();
        (body.tables, json["tables"]) = (tables, sent.into());
    }
    Ok(report)
}

/// Returns one of a report's entries as the server sent it.
fn entry_json<'a>(
    report: &'a Received<SnapshotProgress>,
    entry: &TableSnapshot,
) -> Option<&'a Value> {
    report.json["tables"].get(report.body.tables.iter().position(|own| own == entry)?)
}

fn progress_text(report: &SnapshotProgress) -> String {
    let row = |entry: &TableSnapshot| {
        vec![
            entry.table.clone(),
            entry.state.to_string(),
            or_dash(&entry.rows),
            or_dash(&entry.request),
            or_dash(&entry.reason),
        ]
    };
    let rows: Vec<Vec<String>> = report.tables.iter().map(row).collect();
    let headings = ["TABLE", "STATE", "ROWS", "REQUEST", "REASON"];
    let mut text = output::table(&headings, &rows, "no snapshots");
    for id in &report.pending_requests {
        text.push_str(&format!("\nthe task has not picked up request {id} yet"));
    }
    text
}

/// The progress of one snapshot request.
#[derive(PartialEq, Debug)]
enum RequestState {
    /// The task has not started the snapshot request, or has not finished it.
    Running,
    /// The task has accepted the snapshot request, but reports no snapshot job for the named table.
    Unreported(String),
    /// The snapshot of every requested table has ended. Contains each table's entry in the progress
    /// report.
    Ended(Vec<TableSnapshot>),
}

/// A snapshot request whose completion `--wait` waits for.
struct AwaitedRequest {
    /// The server's answer to the request.
    accepted: SnapshotAccepted,
    /// The snapshot progress report from just before this request was sent.
    earlier: SnapshotProgress,
    /// The request's `--since`, `--until` and `--where` flags, for the retry command that an error
    /// suggests.
    flags: String,
    /// The tables whose snapshot job for this request has appeared in a progress report.
    seen_tables: Vec<String>,
}

fn entries<'a>(
    report: &'a SnapshotProgress,
    table: &'a str,
) -> impl Iterator<Item = &'a TableSnapshot> {
    report.tables.iter().filter(move |entry| entry.table == *table)
}

impl AwaitedRequest {
    /// Derives the request's state from a progress report, and records the tables whose jobs have appeared.
    fn state(&mut self, report: &SnapshotProgress) -> RequestState {
        let id = &self.accepted.request;
        if report.pending_requests.contains(id) {
            return RequestState::Running;
        }

        let mut ended = Vec::new();
        let mut unreported = None;
        let mut is_running = false;
        for table in &self.accepted.tables {
            let own = entries(report, table).find(|entry| entry.request.as_ref() == Some(id));
            if own.is_some() && !self.seen_tables.contains(table) {
                self.seen_tables.push(table.clone());
            }
            match own.or_else(|| entries(report, table).next()) {
                // A report shows only a table's first job, so this request's may be waiting after it.
                Some(entry) if entry.state.is_open() => is_running = true,
                Some(entry) if self.is_own_or_later(entry) => ended.push(entry.clone()),
                _ => unreported = Some(table.clone()),
            }
        }

        match unreported {
            _ if is_running => RequestState::Running,
            Some(table) => RequestState::Unreported(table),
            None => RequestState::Ended(ended),
        }
    }

    /// Returns true if a table's entry in the progress report belongs to this snapshot request or a
    /// later one.
    ///
    /// A later request counts because its job can replace the job or the entry of this request.
    fn is_own_or_later(&self, entry: &TableSnapshot) -> bool {
        let table = &entry.table;
        // The entry can belong to an earlier request if, before this one was sent, a request was pending, the table
        // had an unfinished job, or the table already had this entry.
        let may_be_earlier = !self.earlier.pending_requests.is_empty()
            || entries(&self.earlier, table)
                .any(|old| old.state.is_open() || old.request == entry.request);
        self.seen_tables.contains(table) || entry.request.is_some() && !may_be_earlier
    }
}

/// Returns the states of a connector and of its tasks. Without tasks, the second state is `None`.
fn part_states(status: DetailedStatus) -> Vec<Option<ConnectorState>> {
    let mut states = vec![status.connector.state];
    if status.tasks.is_empty() {
        states.push(None);
    }
    states.extend(status.tasks.into_iter().map(|task| task.state));
    states
}

async fn wait(
    api: &Api,
    name: &str,
    servicenow: Option<&Source<'_>>,
    mut request: AwaitedRequest,
    format: Output,
) -> Result<(), CommandError> {
    let mut progress = output::Progress::new();
    let mut last_healthy = Instant::now();
    loop {
        // The status is read first, so that a snapshot which ends just before a stop counts as done.
        let status = read_status(api, name).await?;
        let report = report(api, name, servicenow, &[]).await?;
        let state = request.state(&report.body);
        if let RequestState::Ended(tables) = state {
            progress.end();
            let entries_json: Vec<_> =
                tables.iter().map(|entry| entry_json(&report, entry)).collect();
            let result = json!({ "request": request.accepted.request, "tables": entries_json });
            let ended = SnapshotProgress { tables, ..Default::default() };
            output::result(format, &result, &progress_text(&ended))?;
            return failure(name, &ended.tables, &request.flags).map_or(Ok(()), Err);
        }

        let states = part_states(status);
        let is_final =
            |state: &ConnectorState| state.is_inactive() || *state == ConnectorState::Failed;
        let not_running = states.iter().find(|state| **state != Some(ConnectorState::Running));
        if not_running.is_none() && state == RequestState::Running {
            last_healthy = Instant::now();
        } else if let RequestState::Unreported(table) = &state
            && not_running.is_none()
            && last_healthy.elapsed() > REPORT_GRACE
        {
            return Err(unreported_error(name, table, &request));
        } else if states.iter().flatten().any(is_final)
            || last_healthy.elapsed() > NOT_RUNNING_GRACE
        {
            let what = format!(
                "connector {name} is not running: it is {}",
                not_running.map_or_else(|| "restarting".to_owned(), or_dash)
            );
            let is_halted = matches!(not_running, Some(Some(state)) if state.is_inactive());
            let command = if is_halted { "resume" } else { "show" };
            return Err(incomplete(what)
                .kept("the request, which continues when the connector runs")
                .remedy(format!("highwater connector {command} {}", shell_word(name))));
        }

        let reading = report.body.tables.iter().find(|entry| entry.state == SnapshotState::Reading);
        progress.say(&reading.map_or_else(
            || "waiting for the snapshot".to_owned(),
            |entry| format!("reading {}: {} rows", entry.table, or_dash(&entry.rows)),
        ));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the error for the first table that was not completed.
fn failure(name: &str, tables: &[TableSnapshot], flags: &str) -> Option<CommandError> {
    let entry = tables.iter().find(|entry| entry.state != SnapshotState::Completed)?;
    let table = &entry.table;
    let state = &entry.state;
    let reason = entry.reason.as_ref().map(|reason| format!(": {reason}")).unwrap_or_default();
    let error = incomplete(format!("the snapshot of {table} ended as {state}{reason}"))
        .kept("the rows that were already delivered")
        .remedy(format!(
            "fix the cause, then repeat the request: highwater snapshot {} {}{flags}",
            shell_word(name),
            shell_word(table)
        ));
    Some(error)
}

/// Returns the error for a request that the task has accepted, but for which it reports no job.
fn unreported_error(name: &str, table: &str, request: &AwaitedRequest) -> CommandError {
    let id = &request.accepted.request;
    let quoted = shell_word(name);
    incomplete(format!(
        "connector {name} reports no snapshot of {table} for request {id}: the task rejected it, or another request replaced it"
    ))
    .kept("the rows that were already delivered")
    .remedy(format!(
        "find the cause with highwater connector show {quoted} or in the server's log, then repeat the \
         request: highwater snapshot {quoted} {}{}",
        shell_word(table),
        request.flags
    ))
}

fn incomplete(what: String) -> CommandError {
    CommandError::new(Exit::Failed, "SNAPSHOT_INCOMPLETE", what)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(pending: &[&str], tables: &[(&str, &str, &str)]) -> SnapshotProgress {
        let entry =
            |(table, state, id): &(_, _, _)| json!({"table": table, "state": state, "request": id});
        let tables: Value = tables.iter().map(entry).collect();
        decode(&json!({"pending_requests": pending, "tables": tables})).unwrap()
    }

    /// Returns a snapshot request with id 2 for table `a`. `earlier` is the progress report from
    /// before the request.
    fn request(earlier: SnapshotProgress) -> AwaitedRequest {
        let accepted = decode(&json!({"request": "2", "tables": ["a"]})).unwrap();
        AwaitedRequest { accepted, earlier, flags: String::new(), seen_tables: Vec::new() }
    }

    fn state(pending: &[&str], tables: &[(&str, &str, &str)]) -> RequestState {
        request(report(&[], &[])).state(&report(pending, tables))
    }

    #[test]
    fn an_earlier_snapshot_does_not_end_the_wait() {
        assert_eq!(state(&["2"], &[("a", "completed", "1")]), RequestState::Running);
        let both = [("a", "completed", "1"), ("a", "waiting", "2")];
        assert_eq!(state(&[], &both), RequestState::Running);
        assert_eq!(
            state(&[], &[("b", "completed", "1")]),
            RequestState::Unreported("a".to_owned())
        );
    }

    #[test]
    fn an_earlier_job_is_not_taken_for_a_dropped_request() {
        let now = report(&[], &[("a", "completed", "1")]);
        let unreported = RequestState::Unreported("a".to_owned());
        for earlier in [now.clone(), report(&["1"], &[]), report(&[], &[("a", "reading", "0")])] {
            assert_eq!(request(earlier).state(&now), unreported);
        }
        let mut first_snapshot = now;
        first_snapshot.tables[0].request = None;
        assert_eq!(request(report(&[], &[])).state(&first_snapshot), unreported);
    }

    #[test]
    fn a_job_that_replaces_the_requested_one_ends_the_wait() {
        let mut request = request(report(&["1"], &[]));
        assert_eq!(request.state(&report(&[], &[("a", "reading", "2")])), RequestState::Running);
        let ended = request.state(&report(&[], &[("a", "completed", "3")]));
        assert!(matches!(ended, RequestState::Ended(_)), "{ended:?}");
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
