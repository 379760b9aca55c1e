//! `highwater history`: prints the changes of one row, which the server returns one page at a time.

use highwater_api::Received;
use highwater_api::row_history::{EntryKind, HistoryEntry, KeyValue, RowHistory, RowHistoryQuery};
use highwater_api::topics::{SourceTables, TableQuery};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{fetch, own_path, with_query};
use highwater_pipeline_traits::text::printable;
use highwater_pipeline_traits::units::grouped;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};

use super::api::Api;
use super::args::Cli;
use super::args::history::HistoryArguments;
use crate::output::{self, Output, Progress, items, segment, shell_word};

/// Maximum number of entries that one request asks for.
const PAGE_ENTRIES: usize = 500;

pub(super) async fn run(cli: &Cli, arguments: &HistoryArguments) -> Result<(), CommandError> {
    let api = Api::of(cli)?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut search =
        HistorySearch { arguments, output: cli.output, latest: None, entries: Vec::new() };
    let outcome = tokio::select! {
        outcome = search.run(&api) => outcome,
        _ = interrupt.recv() => {
            let what = "the search was interrupted, so later changes may be missing";
            Err(CommandError::unchanged(Exit::Failed, "ROW_HISTORY_INTERRUPTED", what)
                .remedy("run the command again, with --continue if it printed that"))
        }
    };
    // A search that failed halfway still prints the range that it has searched.
    search.finish()?;
    outcome
}

struct HistorySearch<'a> {
    arguments: &'a HistoryArguments,
    output: Output,
    /// The latest response.
    latest: Option<Received<RowHistory>>,
    /// The entries of all responses, as the server sent them.
    entries: Vec<Value>,
}

impl HistorySearch<'_> {
    async fn run(&mut self, api: &Api) -> Result<(), CommandError> {
        let arguments = self.arguments;
        let topic = topic(api, arguments).await?;
        let mut continuation = arguments.continuation.clone();
        let mut progress = Progress::new();
        let mut remaining = arguments.max as usize;
        loop {
            let path =
                path(&topic, arguments, continuation.as_deref(), remaining.min(PAGE_ENTRIES));
            let page: Received<RowHistory> =
                fetch(api, &path).await.map_err(|error| explain_missing_topic(error, arguments))?;
            progress.end();
            let entries = &page.body.entries;
            if self.output == Output::Text {
                for entry in entries {
                    output::line(&entry_text(entry, &page.body.topic, arguments))?;
                }
            } else {
                self.entries.extend_from_slice(items(&page.json["entries"]));
            }

            remaining = remaining.saturating_sub(entries.len());
            continuation.clone_from(&page.body.continuation);
            let [searched, total] = [&page.body.searched, &page.body.total].map(|it| grouped(it));
            self.latest = Some(page);
            if continuation.is_none() || remaining == 0 {
                return Ok(());
            }
            progress.say(&format!("searched {searched} of {total} offsets; Ctrl-C stops"));
        }
    }

    /// Prints the searched range, or the whole JSON document.
    fn finish(self) -> std::io::Result<()> {
        let Some(Received { body, json: mut document, .. }) = self.latest else { return Ok(()) };
        let mut lines: Vec<_> = std::iter::once(body.summary).chain(body.notes).collect();
        lines.extend(body.warnings.iter().map(|warning| format!("Warning: {warning}")));
        if let Some(continuation) = body.continuation {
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
    let query = TableQuery { table: Some(arguments.table.clone()), ..Default::default() };
    let path = with_query(&own_path(&arguments.source, "/tables"), &query);
    match fetch::<SourceTables>(api, &path).await {
        Ok(listing) => listing.topic.flatten().ok_or_else(|| {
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

/// Extends a `TOPIC_NOT_FOUND` error, because the user may have meant a connector instead of a topic.
fn explain_missing_topic(mut error: CommandError, arguments: &HistoryArguments) -> CommandError {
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
    let query = RowHistoryQuery {
        table: arguments.table.clone(),
        key: arguments.key.clone(),
        since: arguments.since.clone(),
        continuation: continuation.map(str::to_owned),
        limit: Some(limit),
        ..Default::default()
    };
    with_query(&format!("/highwater/v1/topics/{}/row-history", segment(topic)), &query)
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
fn entry_text(entry: &HistoryEntry, topic: &str, arguments: &HistoryArguments) -> String {
    let record = |offset| format!("{topic}-{}@{offset}", entry.partition);
    let heading = [
        entry.time.clone(),
        Some(entry.kind.as_str().replace('_', " ").to_uppercase()),
        entry.transaction.as_ref().map(|id| format!("transaction {id}")),
        entry.offset.as_ref().map(record),
    ];
    let mut lines = vec![heading.into_iter().flatten().collect::<Vec<_>>().join("  ")];
    lines.extend(entry.note.as_ref().map(|note| format!("  {note}")));

    let columns = &entry.columns;
    let has_before = columns.iter().any(|column| column.before.is_some());
    let width = columns.iter().map(|column| column.name.chars().count()).max();
    for column in columns {
        let before = value_text(column.before.as_ref());
        let after = value_text(column.after.as_ref());
        let values = match entry.kind {
            EntryKind::Delete => before,
            EntryKind::Insert | EntryKind::Snapshot if !has_before => after,
            _ => format!("{before} -> {after}"),
        };
        let cut = if column.truncated { " (truncated)" } else { "" };
        let name = &column.name;
        let width = width.unwrap_or(0);
        lines.push(format!("  {name:<width$}  {values}{cut}"));
    }

    for (key, label) in [(&entry.old_key, "Earlier changes"), (&entry.new_key, "Later changes")] {
        let key: Vec<_> = key.iter().flatten().map(KeyValue::argument).collect();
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
