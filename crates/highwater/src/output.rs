//! Output of command results: aligned text for people, and JSON for scripts.

use std::cell::RefCell;
use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

use clap::ValueEnum;
pub(crate) use highwater_connector::text::shell_word;
use serde_json::Value;

/// The output format of results.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Output {
    /// Aligned text.
    Text,
    /// One JSON document.
    Json,
}

/// The text that a command would have printed.
#[derive(Debug, Default)]
pub(crate) struct Printed {
    /// The lines for standard output.
    pub(crate) lines: Vec<String>,
    /// The notes and warnings for standard error.
    pub(crate) notes: Vec<String>,
}

/// The most lines, and the most notes, that [`collect`] keeps.
const MAX_COLLECTED: usize = 200;

thread_local! {
    static COLLECTED: RefCell<Option<Printed>> = const { RefCell::new(None) };
}

/// Runs `work`, and returns what it prints on this thread instead of printing it.
pub(crate) fn collect<T>(work: impl FnOnce() -> T) -> (T, Printed) {
    COLLECTED.set(Some(Printed::default()));
    let result = work();
    (result, COLLECTED.take().unwrap_or_default())
}

/// Adds `text` to one list of the collected output. Returns false if this thread collects none.
fn is_collected(text: &str, list: fn(&mut Printed) -> &mut Vec<String>) -> bool {
    COLLECTED.with_borrow_mut(|printed| {
        let Some(list) = printed.as_mut().map(list) else { return false };
        match list.len() {
            ..MAX_COLLECTED => list.push(text.to_owned()),
            MAX_COLLECTED => list.push("Further messages are omitted.".to_owned()),
            _ => {}
        }
        true
    })
}

/// Prints one line on standard output. Fails if the pipe is closed.
pub(crate) fn line(text: &str) -> std::io::Result<()> {
    if is_collected(text, |printed| &mut printed.lines) {
        return Ok(());
    }
    writeln!(std::io::stdout().lock(), "{text}")
}

/// Prints one line, truncated to the terminal's width if standard output is a terminal.
pub(crate) fn elided(text: String) -> std::io::Result<()> {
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

pub(crate) fn cut(text: String, width: usize) -> String {
    if text.chars().count() <= width {
        return text;
    }
    text.chars().take(width.saturating_sub(1)).chain(['…']).collect()
}

/// Prints a message for the user on standard error.
pub(crate) fn note(text: &str) {
    if is_collected(text, |printed| &mut printed.notes) {
        return;
    }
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
    const AFTER: Duration = Duration::from_secs(1);

    pub(crate) fn new() -> Self {
        Self { shown: false, since: Instant::now() }
    }

    /// Updates the progress line.
    pub(crate) fn say(&mut self, text: &str) {
        let waited = self.since.elapsed();
        let is_printed = COLLECTED.with_borrow(Option::is_none);
        if waited >= Self::AFTER && is_printed && std::io::stderr().is_terminal() {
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

/// Formats rows under headings, with each column as wide as its longest cell.
pub(crate) fn columns(headings: &[&str], rows: &[Vec<String>]) -> String {
    let mut widths: Vec<usize> = headings.iter().map(|heading| heading.chars().count()).collect();
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let headings: Vec<String> = headings.iter().map(|heading| (*heading).to_owned()).collect();
    std::iter::once(&headings)
        .chain(rows)
        .map(|row| aligned(row, &widths))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Formats rows like [`columns`], or returns `empty` if there are none.
pub(crate) fn table(headings: &[&str], rows: &[Vec<String>], empty: &str) -> String {
    if rows.is_empty() { empty.to_owned() } else { columns(headings, rows) }
}

fn aligned(row: &[String], widths: &[usize]) -> String {
    let cells: Vec<String> =
        row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}")).collect();
    cells.join("  ").trim_end().to_owned()
}

/// Formats `label  value` lines with the values aligned.
pub(crate) fn facts(facts: &[(impl AsRef<str>, String)]) -> String {
    let width = facts.iter().map(|(label, _)| label.as_ref().chars().count()).max().unwrap_or(0);
    facts
        .iter()
        .map(|(label, value)| format!("{:<width$}  {value}", label.as_ref()))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Encodes a name as one segment of a URL's path.
pub(crate) fn segment(name: &str) -> String {
    let mut encoded = String::with_capacity(name.len());
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'~') {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

/// Splits an error's remedy into labelled output rows. Each alternative gets its own row, so that
/// the user can copy a suggested command.
pub(crate) fn remedy_lines(remedy: &str) -> impl Iterator<Item = (&'static str, String)> {
    let labels = std::iter::once("do").chain(std::iter::repeat("or"));
    labels.zip(remedy.split("; or, ").map(str::to_owned))
}

/// Returns the items of a JSON array, or an empty slice for any other value.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Formats a JSON value for display: strings without quotes, and null as `-`.
pub(crate) fn plain(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_line_is_truncated_to_the_width() {
        assert_eq!(cut("éabc".to_owned(), 4), "éabc");
        assert_eq!(cut("éabcd".to_owned(), 4), "éab…");
    }

    #[test]
    fn collected_output_is_bounded_and_keeps_notes_apart() {
        let ((), printed) = collect(|| {
            line("result").unwrap();
            (0..2 * MAX_COLLECTED).for_each(|_| note("warning"));
        });
        assert_eq!(printed.lines, ["result"]);
        assert_eq!(printed.notes.len(), MAX_COLLECTED + 1);
    }

    #[test]
    fn columns_are_aligned_without_trailing_spaces() {
        let rows = vec![vec!["shop".into(), "RUNNING".into()], vec!["x".into(), "-".into()]];
        assert_eq!(columns(&["NAME", "STATE"], &rows), "NAME  STATE\nshop  RUNNING\nx     -");
    }
}
