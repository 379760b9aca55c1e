//! Reports of an Oracle source: `highwater oracle transactions`, `journal inspect` and `redo-profile`.

use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::text::or_dash;
use highwater_reports::{ConnectorPart, ReportedError};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::cli::api::{Api, decode_or_default, segment};
use crate::cli::connector::read_status;
use crate::output::{self, Output, plain};

/// The report `transactions`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TransactionsReport {
    resume_scn: Option<String>,
    /// The number of transactions, including those that are not listed.
    total: Option<u64>,
    transactions: Vec<Value>,
    errors: Vec<ReportedError>,
}

/// The report `journal`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct JournalReport {
    topic: Option<String>,
    records: Option<u64>,
    bytes: Option<u64>,
    transactions: Vec<Value>,
    missing: Vec<MissingTransaction>,
    /// The number of chunks that a start would remove, by reason.
    stale_chunks: Map<String, Value>,
    /// The error with which a start would fail.
    damage: Option<ReportedError>,
}

/// A transaction that the stored offset expects in the journal, but that is not there.
#[derive(Deserialize)]
struct MissingTransaction {
    xid: String,
    first_scn: String,
}

/// The report `redo-profile`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct RedoProfileReport {
    hours: Vec<Value>,
    /// The sampled logs.
    logs: Vec<Value>,
    /// Whether the sample was read to its end.
    complete: bool,
    rows: Option<u64>,
    uncaptured_percent: Option<u64>,
    tables: Vec<Value>,
}

/// Prints an Oracle source's transactions report, and adds the transaction buffer's statistics from
/// the task's status.
pub(crate) async fn transactions(
    api: &Api,
    output: Output,
    name: &str,
) -> Result<(), CommandError> {
    let mut document =
        api.get(&format!("/connectors/{}/reports/transactions", segment(name))).await?;
    let report: TransactionsReport = decode_or_default(&document)?;
    let task = read_status(api, name).await?.tasks.into_iter().next().unwrap_or_default();
    document["buffer"] = json!(task.details.facts);

    output::result(output, &document, &transactions_text(&report, &task))?;
    fail_if_reported(
        report.errors.first(),
        "nothing was changed; the rest of the report was printed",
    )
}

pub(crate) async fn journal(api: &Api, output: Output, name: &str) -> Result<(), CommandError> {
    let document = api.get(&format!("/connectors/{}/reports/journal", segment(name))).await?;
    let report: JournalReport = decode_or_default(&document)?;

    output::result(output, &document, &journal_text(&report))?;
    fail_if_reported(report.damage.as_ref(), "nothing was changed")
}

pub(crate) async fn redo_profile(
    api: &Api,
    output: Output,
    name: &str,
) -> Result<(), CommandError> {
    let document = api.get(&format!("/connectors/{}/reports/redo-profile", segment(name))).await?;
    let report: RedoProfileReport = decode_or_default(&document)?;
    Ok(output::result(output, &document, &profile_text(&report))?)
}

fn profile_text(report: &RedoProfileReport) -> String {
    let rows = or_dash(&report.rows);
    let logs = report.logs.len();
    let ending = if report.complete { "" } else { ", ended by the time limit" };
    let facts = [
        ("sample", format!("{rows} rows of {logs} archived logs{ending}")),
        ("percent not captured", or_dash(&report.uncaptured_percent)),
    ];

    let members =
        ["table", "captured", "rows", "inserts", "updates", "deletes", "truncates", "pattern"];
    let hours = table(&["hour", "thread", "logs", "bytes"], &report.hours);
    output::facts(&facts) + &hours + &table(&members, &report.tables)
}

/// Converts an error embedded in a report into a command error. Returns `Ok` if there is none.
fn fail_if_reported(error: Option<&ReportedError>, kept: &str) -> Result<(), CommandError> {
    let Some(ReportedError { code: Some(code), what, remedy, .. }) = error else { return Ok(()) };
    Err(CommandError::new(Exit::Failed, code.as_str(), or_dash(what))
        .kept(kept)
        .remedy(or_dash(remedy)))
}

fn transactions_text(report: &TransactionsReport, task: &ConnectorPart) -> String {
    let total = or_dash(&report.total);
    let listed = report.transactions.len();
    let facts = [
        ("resume SCN", or_dash(&report.resume_scn)),
        ("buffer", buffer_text(task)),
        ("transactions", format!("{listed} of {total} listed, oldest first")),
    ];

    let members = ["xid", "first_scn", "open", "kept", "journaled_changes", "user"];
    output::facts(&facts) + &table(&members, &report.transactions)
}

fn buffer_text(task: &ConnectorPart) -> String {
    let Some(open) = task.fact("open_transactions") else {
        return "no task is reading redo".to_owned();
    };

    let memory = or_dash(&task.fact("buffered_bytes"));
    let disk = or_dash(&task.fact("spilled_bytes"));
    format!(
        "{open} transactions with captured changes, {memory} bytes in memory and {disk} on disk"
    )
}

fn journal_text(report: &JournalReport) -> String {
    let records = or_dash(&report.records);
    let bytes = or_dash(&report.bytes);
    let mut facts = vec![
        ("topic", format!("{}: {records} records, {bytes} bytes", or_dash(&report.topic))),
        ("next start", next_start_text(report)),
    ];
    facts.extend(report.missing.iter().map(|it| ("missing", missing_text(it))));

    let members = ["xid", "first_scn", "last_scn", "chunks", "changes", "user"];
    output::facts(&facts) + &table(&members, &report.transactions)
}

/// Describes what the connector would do with its transaction journal at its next start.
fn next_start_text(report: &JournalReport) -> String {
    if let Some(ReportedError { code: Some(code), .. }) = &report.damage {
        return format!("would stop with {code}");
    }

    let stale = report.stale_chunks.iter();
    let stale: Vec<_> =
        stale.map(|(why, count)| format!("{count} {}", why.replace('_', " "))).collect();
    let restored = report.transactions.len();
    format!("would restore {restored} transactions, and remove these chunks: {}", stale.join(", "))
}

fn missing_text(MissingTransaction { xid, first_scn }: &MissingTransaction) -> String {
    format!(
        "{xid}, first changed at SCN {first_scn}: unless it has just ended, its commit stops the task (CDC-4002)"
    )
}

/// Formats JSON objects as a text table, with one column for each field in `members`.
/// The table starts with a blank line. An empty list gives an empty string.
fn table(members: &[&str], list: &[Value]) -> String {
    let row = |item: &Value| members.iter().map(|member| plain(&item[member])).collect();
    let rows: Vec<Vec<String>> = list.iter().map(row).collect();
    if rows.is_empty() {
        return String::new();
    }

    let headings: Vec<_> =
        members.iter().map(|member| member.replace('_', " ").to_uppercase()).collect();
    format!(
        "\n\n{}",
        output::columns(&headings.iter().map(String::as_str).collect::<Vec<_>>(), &rows)
    )
}
