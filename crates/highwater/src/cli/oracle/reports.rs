//! Reports of an Oracle source: `highwater oracle transactions`, `journal inspect` and `redo-profile`.

use highwater_control::error::{CommandError, Exit};
use serde_json::Value;

use crate::cli::api::{Api, segment};
use crate::output::{self, Output, items, plain};

/// Prints an Oracle source's transactions report, and adds the transaction buffer's statistics from
/// the task's status.
pub(crate) async fn transactions(
    api: &Api,
    output: Output,
    name: &str,
) -> Result<(), CommandError> {
    let path = format!("/connectors/{}", segment(name));
    let mut report = api.get(&format!("{path}/reports/transactions")).await?;
    let status = api.get(&format!("{path}/status")).await?;
    report["buffer"] = status["tasks"][0]["highwater"]["facts"].clone();
    output::result(output, &report, &transactions_text(&report))?;
    failure(&report["errors"][0], "nothing was changed; the rest of the report was printed")
}

pub(crate) async fn journal(api: &Api, output: Output, name: &str) -> Result<(), CommandError> {
    let report = api.get(&format!("/connectors/{}/reports/journal", segment(name))).await?;
    output::result(output, &report, &journal_text(&report))?;
    failure(&report["damage"], "nothing was changed")
}

pub(crate) async fn redo_profile(
    api: &Api,
    output: Output,
    name: &str,
) -> Result<(), CommandError> {
    let report = api.get(&format!("/connectors/{}/reports/redo-profile", segment(name))).await?;
    Ok(output::result(output, &report, &profile_text(&report))?)
}

fn profile_text(report: &Value) -> String {
    let rows = plain(&report["rows"]);
    let logs = items(&report["logs"]).len();
    let cut = if report["complete"] == true { "" } else { ", ended by the time limit" };
    let facts = [
        ("sample", format!("{rows} rows of {logs} archived logs{cut}")),
        ("percent not captured", plain(&report["uncaptured_percent"])),
    ];
    let members =
        ["table", "captured", "rows", "inserts", "updates", "deletes", "truncates", "pattern"];
    let hours = table(&["hour", "thread", "logs", "bytes"], &report["hours"]);
    output::facts(&facts) + &hours + &table(&members, &report["tables"])
}

/// Converts an error embedded in a report into a command error. Returns `Ok` if there is none.
fn failure(error: &Value, kept: &str) -> Result<(), CommandError> {
    let Some(code) = error["code"].as_str() else { return Ok(()) };
    Err(CommandError::new(Exit::Failed, code, plain(&error["what"]))
        .kept(kept)
        .remedy(plain(&error["do"])))
}

fn transactions_text(report: &Value) -> String {
    let total = plain(&report["total"]);
    let listed = items(&report["transactions"]).len();
    let facts = [
        ("resume SCN", plain(&report["resume_scn"])),
        ("buffer", buffer(&report["buffer"])),
        ("transactions", format!("{listed} of {total} listed, oldest first")),
    ];
    let members = ["xid", "first_scn", "open", "kept", "journaled_changes", "user"];
    output::facts(&facts) + &table(&members, &report["transactions"])
}

fn buffer(facts: &Value) -> String {
    if facts["open_transactions"].is_null() {
        return "no task is reading redo".to_owned();
    }
    let [open, memory, disk] =
        ["open_transactions", "buffered_bytes", "spilled_bytes"].map(|it| plain(&facts[it]));
    format!(
        "{open} transactions with captured changes, {memory} bytes in memory and {disk} on disk"
    )
}

fn journal_text(report: &Value) -> String {
    let records = plain(&report["records"]);
    let bytes = plain(&report["bytes"]);
    let mut facts = vec![
        ("topic", format!("{}: {records} records, {bytes} bytes", plain(&report["topic"]))),
        ("next start", start(report)),
    ];
    facts.extend(items(&report["missing"]).iter().map(|it| ("missing", missing(it))));
    let members = ["xid", "first_scn", "last_scn", "chunks", "changes", "user"];
    output::facts(&facts) + &table(&members, &report["transactions"])
}

/// Describes what the connector would do with its transaction journal at its next start.
fn start(report: &Value) -> String {
    if let Some(code) = report["damage"]["code"].as_str() {
        return format!("would stop with {code}");
    }
    let stale = report["stale_chunks"].as_object().into_iter().flatten();
    let stale: Vec<_> =
        stale.map(|(why, count)| format!("{count} {}", why.replace('_', " "))).collect();
    let restored = items(&report["transactions"]).len();
    format!("would restore {restored} transactions, and remove these chunks: {}", stale.join(", "))
}

fn missing(transaction: &Value) -> String {
    let xid = plain(&transaction["xid"]);
    let first = plain(&transaction["first_scn"]);
    format!(
        "{xid}, first changed at SCN {first}: unless it has just ended, its commit stops the task (CDC-4002)"
    )
}

/// Formats a JSON array of objects as a text table, with one column for each field in `members`.
/// The table starts with a blank line. An empty array gives an empty string.
fn table(members: &[&str], list: &Value) -> String {
    let row = |item: &Value| members.iter().map(|member| plain(&item[member])).collect();
    let rows: Vec<Vec<String>> = items(list).iter().map(row).collect();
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
