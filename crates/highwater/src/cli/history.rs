//! `highwater history`: prints the changes of one row, which the server finds piece by piece.

use highwater_control::error::{CommandError, Exit};
use highwater_control::text::printable;
use highwater_control::units::grouped;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use super::api::Api;
use super::args::Cli;
use super::args::history::HistoryArguments;
use crate::output::{self, Output, Progress, items, plain, segment, shell_word};

/// Maximum number of entries that one request asks for.
const PIECE_ENTRIES: usize = 500;

pub(super) async fn run(cli: &Cli, arguments: &HistoryArguments) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut search = Search { arguments, output: cli.output, latest: None, entries: Vec::new() };
    let outcome = tokio::select! {
        outcome = search.run(&api) => outcome,
        _ = interrupt.recv() => {
            let what = "the search was interrupted, so later changes may be missing";
            Err(CommandError::unchanged(Exit::Failed, "ROW_HISTORY_INTERRUPTED", what)
                .remedy("run the command again, with --continue if it printed that"))
        }
    };
    // A search that failed halfway still says how far it came.
    search.finish()?;
    outcome
}

struct Search<'a> {
    arguments: &'a HistoryArguments,
    output: Output,
    /// The latest response, without its entries.
    latest: Option<Value>,
    entries: Vec<Value>,
}

impl Search<'_> {
    async fn run(&mut self, api: &Api) -> Result<(), CommandError> {
        let arguments = self.arguments;
        let topic = topic(api, arguments).await?;
        let (mut continuation, mut progress) = (arguments.continuation.clone(), Progress::new());
        let mut left = arguments.max as usize;
        loop {
            let path = path(&topic, arguments, continuation.as_deref(), left.min(PIECE_ENTRIES));
            let mut piece = api.get(&path).await.map_err(|error| explained(error, arguments))?;
            progress.end();
            let entries = piece["entries"].take();
            if self.output == Output::Text {
                for entry in items(&entries) {
                    output::line(&entry_text(entry, &piece, arguments))?;
                }
            } else {
                self.entries.extend_from_slice(items(&entries));
            }
            left = left.saturating_sub(items(&entries).len());
            continuation = piece["continue"].as_str().map(str::to_owned);
            let [searched, total] = ["searched", "total"].map(|it| grouped(&plain(&piece[it])));
            self.latest = Some(piece);
            if continuation.is_none() || left == 0 {
                return Ok(());
            }
            progress.say(&format!("searched {searched} of {total} offsets; Ctrl-C stops"));
        }
    }

    /// Prints the searched range, or the whole JSON document.
    fn finish(self) -> std::io::Result<()> {
        let Some(mut document) = self.latest else { return Ok(()) };
        let sentences = std::iter::once(&document["summary"]).chain(items(&document["notes"]));
        let mut lines: Vec<_> = sentences.map(plain).collect();
        let warnings = items(&document["warnings"]).iter();
        lines.extend(warnings.map(|warning| format!("Warning: {}", plain(warning))));
        if let Some(continuation) = document["continue"].as_str() {
            let command = command(self.arguments, &self.arguments.key);
            lines.push(format!("To continue: {command} --continue {continuation}"));
        }
        document["entries"] = self.entries.into();
        output::result(self.output, &document, &safe_lines(&lines))
    }
}

/// Returns the topic with the table's changes. A name that is not that of a visible connector is
/// taken as a topic, so that a grant on the topic is enough.
async fn topic(api: &Api, arguments: &HistoryArguments) -> Result<String, CommandError> {
    let (source, table) = (segment(&arguments.source), segment(&arguments.table));
    match api.get(&format!("/highwater/v1/connectors/{source}/tables?table={table}")).await {
        Ok(listing) => listing["topic"].as_str().map(str::to_owned).ok_or_else(|| {
            let what = format!(
                "connector {} is not a database source, or its configuration is invalid",
                arguments.source
            );
            CommandError::unchanged(Exit::Refused, "ROW_HISTORY_UNAVAILABLE", what)
                .remedy("name the source that captures the table; highwater status lists them")
        }),
        Err(error) if ["CONNECTOR_NOT_FOUND", "HTTP_NOT_ALLOWED"].contains(&&*error.code) => {
            Ok(arguments.source.clone())
        }
        Err(error) => Err(error),
    }
}

fn explained(mut error: CommandError, arguments: &HistoryArguments) -> CommandError {
    if error.code != "TOPIC_NOT_FOUND" {
        return error;
    }
    error.what = format!("{}, and no source {} has written records", error.what, arguments.source);
    error.remedy("highwater connector list")
}

fn path(
    topic: &str,
    arguments: &HistoryArguments,
    continuation: Option<&str>,
    limit: usize,
) -> String {
    let query = form_urlencoded::Serializer::new(String::new())
        .append_pair("table", &arguments.table)
        .extend_pairs(arguments.key.iter().map(|key| ("key", key)))
        .extend_pairs(arguments.since.iter().map(|since| ("since", since)))
        .extend_pairs(continuation.map(|text| ("continue", text)))
        .append_pair("limit", &limit.to_string())
        .finish();
    format!("/highwater/v1/topics/{}/row-history?{query}", segment(topic))
}

/// Returns the command that shows the history of `key` in the same table.
fn command(arguments: &HistoryArguments, key: &[String]) -> String {
    let words = [&arguments.source, &arguments.table].into_iter().chain(key);
    format!("highwater history {}", words.map(|it| shell_word(it)).collect::<Vec<_>>().join(" "))
}

/// Joins lines, and escapes the control characters in them.
fn safe_lines(lines: &[String]) -> String {
    lines.iter().map(|line| printable(line.as_bytes())).collect::<Vec<_>>().join("\n")
}

/// Formats an entry as a heading, its columns and an empty line.
fn entry_text(entry: &Value, piece: &Value, arguments: &HistoryArguments) -> String {
    let kind = plain(&entry["kind"]).replace('_', " ");
    let record = |offset| format!("{}-{}@{offset}", plain(&piece["topic"]), entry["partition"]);
    let heading = [
        entry["time"].as_str().map(str::to_owned),
        Some(kind.to_uppercase()),
        entry["transaction"].as_str().map(|id| format!("transaction {id}")),
        entry["offset"].as_str().map(record),
    ];
    let mut lines = vec![heading.into_iter().flatten().collect::<Vec<_>>().join("  ")];
    lines.extend(entry["note"].as_str().map(|note| format!("  {note}")));

    let columns = items(&entry["columns"]);
    let has_before = columns.iter().any(|column| column.get("before").is_some());
    let width = columns.iter().map(|column| plain(&column["name"]).chars().count()).max();
    for column in columns {
        let (before, after) = (value_text(column.get("before")), value_text(column.get("after")));
        let values = match kind.as_str() {
            "delete" => before,
            "insert" | "snapshot" if !has_before => after,
            _ => format!("{before} -> {after}"),
        };
        let cut = if column["truncated"] == true { " (truncated)" } else { "" };
        let (name, width) = (plain(&column["name"]), width.unwrap_or(0));
        lines.push(format!("  {name:<width$}  {values}{cut}"));
    }
    for (member, label) in [("old_key", "Earlier changes"), ("new_key", "Later changes")] {
        let part = |part: &Value| format!("{}={}", plain(&part["column"]), plain(&part["value"]));
        let key: Vec<_> = items(&entry[member]).iter().map(part).collect();
        if !key.is_empty() {
            lines.push(format!("  {label}: {}", command(arguments, &key)));
        }
    }
    safe_lines(&lines) + "\n"
}

/// Formats a value. Text is quoted wherever it could be mistaken for something else.
fn value_text(value: Option<&Value>) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-+._:@/".contains(letter);
    match value {
        None => "(unknown)".to_owned(),
        Some(Value::Null) => "NULL".to_owned(),
        Some(Value::String(text))
            if !text.is_empty() && text != "NULL" && text.chars().all(is_plain) =>
        {
            text.clone()
        }
        Some(other) => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn null_unknown_and_empty_values_look_different() {
        let values = [json!(null), json!("NULL"), json!(""), json!("a -> b"), json!("-1.50")];
        let texts = values.each_ref().map(|value| value_text(Some(value)));
        assert_eq!(texts, ["NULL", "\"NULL\"", "\"\"", "\"a -> b\"", "-1.50"]);
        assert_eq!(value_text(None), "(unknown)");
    }
}
