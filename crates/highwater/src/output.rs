//! Output of command results: aligned text for people, and JSON for scripts.

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use highwater_api::overview::Concern;
use highwater_api::warnings::is_repairable;
use highwater_connector::remedy::alternatives;
use highwater_pipeline_traits::error::CommandError;
use serde_json::Value;

pub(crate) use highwater_pipeline_traits::text::{
    columns, cut, facts, items, plain, segment, shell_word,
};

/// The output format of results.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Output {
    /// Aligned text.
    Text,
    /// One JSON document.
    Json,
}

/// Prints one line on standard output. Fails if the pipe is closed.
pub(crate) fn line(text: &str) -> std::io::Result<()> {
    writeln!(std::io::stdout().lock(), "{text}")
}

/// Prints one line, truncated to the terminal's width if standard output is a terminal.
pub(crate) fn line_truncated(text: String) -> std::io::Result<()> {
    match width() {
        Some(width) => line(&cut(text, width)),
        None => line(&text),
    }
}

/// Truncates each line and the whole text, so that they fit on the terminal without scrolling.
pub(crate) fn fit_to_terminal(text: &str) -> String {
    let rows =
        rustix::termios::tcgetwinsize(std::io::stdout()).map_or(0, |it| usize::from(it.ws_row));
    let width = width().unwrap_or(usize::MAX);
    let mut lines: Vec<_> = text.lines().map(|line| cut(line.to_owned(), width)).collect();
    // Two rows are reserved: one for the note, and one for the cursor.
    if (3..=lines.len()).contains(&rows) {
        let hidden = lines.drain(rows - 2..).count();
        lines.push(format!("… {hidden} more lines"));
    }
    lines.join("\n")
}

/// Returns the terminal's width in columns, or `None` if standard output is not a terminal or has
/// fewer than 40.
fn width() -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns >= 40)
}

/// Prints a message for the user on standard error.
pub(crate) fn note(text: &str) {
    // A note is not essential, so write errors are ignored.
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// A progress line on standard error that is updated in place. It is shown only on a terminal.
pub(crate) struct Progress {
    shown: bool,
    since: Instant,
}

impl Progress {
    /// Delay before the progress line appears, so that fast operations show no progress line.
    const INITIAL_DELAY: Duration = Duration::from_secs(1);

    pub(crate) fn new() -> Self {
        Self { shown: false, since: Instant::now() }
    }

    /// Updates the progress line.
    pub(crate) fn say(&mut self, text: &str) {
        let waited = self.since.elapsed();
        if waited >= Self::INITIAL_DELAY && std::io::stderr().is_terminal() {
            // Return to the start of the line and clear it (ECMA-48, CR and EL).
            let _ = write!(std::io::stderr(), "\r\x1b[K{text} ({} s)", waited.as_secs());
            self.shown = true;
        }
    }

    /// Erases the progress line.
    pub(crate) fn end(&mut self) {
        if std::mem::take(&mut self.shown) {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.end();
    }
}

/// Prints a JSON document.
pub(crate) fn json(document: &Value) -> std::io::Result<()> {
    line(&format!("{document:#}"))
}

/// A command's result, in both output formats.
pub(crate) struct Report {
    document: Value,
    text: String,
}

impl Report {
    pub(crate) fn new(document: Value, text: impl Into<String>) -> Self {
        Self { document, text: text.into() }
    }

    pub(crate) fn print(&self, output: Output) -> std::io::Result<()> {
        result(output, &self.document, &self.text)
    }
}

/// Prints a result in the requested format.
pub(crate) fn result(output: Output, document: &Value, text: &str) -> std::io::Result<()> {
    match output {
        Output::Json => json(document),
        Output::Text => line(text),
    }
}

/// Formats rows like [`columns`], or returns `empty` if there are none.
pub(crate) fn table(headings: &[&str], rows: &[Vec<String>], empty: &str) -> String {
    if rows.is_empty() { empty.to_owned() } else { columns(headings, rows) }
}

/// Splits an error's remedy into labelled output rows. Each alternative gets its own row, so that
/// the user can copy a suggested command.
pub(crate) fn remedy_lines(remedy: &str) -> impl Iterator<Item = (&'static str, String)> {
    let labels = std::iter::once("do").chain(std::iter::repeat("or"));
    labels.zip(alternatives(remedy).map(str::to_owned))
}

/// Formats rows like [`facts`], and escapes their texts. An indented line continues its row.
pub(crate) fn paragraphs(rows: &[(&str, String)]) -> String {
    let lines = rows.iter().flat_map(|(label, text)| {
        let labels = std::iter::once(*label).chain(std::iter::repeat(""));
        labels.zip(text.split("\n  ").map(highwater_pipeline_traits::text::safe))
    });
    facts(&Vec::from_iter(lines))
}

/// Returns the rows of a concern. It omits a sentence with which the pipeline's `summary` begins.
pub(crate) fn concern_lines(
    concern: &Concern,
    summary: Option<&str>,
) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    if !summary.is_some_and(|it| it.starts_with(&concern.sentence)) {
        let label = if concern.needs_attention { "problem" } else { "note" };
        lines.push((label, concern.sentence.clone()));
    }

    lines.extend(concern.code.clone().map(|code| ("code", code)));
    lines.extend(concern.what.clone().map(|what| ("what", what)));
    lines.extend(concern.remedy.iter().flat_map(|remedy| remedy_lines(remedy)));
    lines.extend(acknowledge_lines(concern));
    lines
}

/// Returns a row with the command for each of a concern's warnings that can be acknowledged.
pub(crate) fn acknowledge_lines(concern: &Concern) -> Vec<(&'static str, String)> {
    let mut lines = Vec::new();
    for warning in &concern.warnings {
        let Some((command, code)) = warning.command.as_ref().zip(warning.code.as_ref()) else {
            continue;
        };
        lines.push(if is_repairable(code) {
            ("then", format!("once the destination is repaired: {command}"))
        } else {
            ("accept", format!("if this is intended: {command}"))
        });
    }
    // Each line of a long warning has the same command.
    lines.dedup();
    lines
}

/// Prints the error on standard error and returns its exit code.
pub(crate) fn error(error: &CommandError, output: Output) -> ExitCode {
    let text = match output {
        Output::Json => serde_json::json!({ "error": error }).to_string(),
        Output::Text => error.text(),
    };
    // If standard error is closed, the exit code still reports the failure.
    let _ = writeln!(std::io::stderr(), "{text}");
    ExitCode::from(error.exit as u8)
}
