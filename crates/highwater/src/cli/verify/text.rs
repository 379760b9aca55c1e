//! Prints a comparison's progress and result on the command line.

use highwater_verify::{Difference, DifferenceKind, TableReport};

use super::comparison::{Comparison, Observer, result};
use super::safe;
use crate::error::{CliError, OUTPUT_CLOSED};
use crate::output::{self, Output, Progress};
use crate::units::grouped;

/// Maximum width of a key column's value in text output. Longer values are truncated.
const MAX_VALUE_WIDTH: usize = 100;

impl Observer for Progress {
    fn step(&mut self, text: &str) {
        self.say(&output::cut(safe(text), 70));
    }

    fn warn(&mut self, text: &str) {
        self.end();
        output::note(&format!("warning  {}", safe(text)));
    }
}

impl Comparison {
    pub(super) fn print(&self, format: Output) -> Result<(), CliError> {
        let printed = match format {
            Output::Text => output::line(&self.text(true)),
            Output::Json => output::json(&self.json()),
        };
        // A reader that has gone away must not turn a difference into exit code 0.
        match printed.map_err(CliError::from) {
            Err(error) if error.code != OUTPUT_CLOSED => Err(error),
            _ => Ok(()),
        }
    }

    /// Formats the comparison result as text. If `has_notes` is true, includes the notes about
    /// other differences, such as missing indexes.
    pub(in crate::cli) fn text(&self, has_notes: bool) -> String {
        let rows: Vec<_> = self.reports.iter().map(table_row).collect();
        let mut sections =
            vec![output::columns(&["TABLE", "ROWS", "RESULT", "DIFFERENCES"], &rows)];
        sections.extend(self.reports.iter().filter_map(details));
        if has_notes && !self.notes.is_empty() {
            let notes: Vec<_> =
                self.notes.iter().map(|note| (note.kind.name(), safe(&note.what))).collect();
            let lines = output::facts(&notes).replace('\n', "\n  ");
            sections.push(format!("Notes on what the rows do not show\n  {lines}"));
        }
        sections.extend(self.is_equal().then(|| "All tables are equal.".to_owned()));
        sections.join("\n\n")
    }
}

fn table_row(report: &TableReport) -> Vec<String> {
    let counts = DifferenceKind::ALL.into_iter().zip(report.counts).filter(|(_, count)| *count > 0);
    let counts: Vec<_> = counts
        .map(|(kind, count)| format!("{} {}", grouped(&count.to_string()), kind.name()))
        .collect();
    let rows = if report.is_missing { "-".to_owned() } else { grouped(&report.rows.to_string()) };
    vec![safe(&report.source), rows, result(report).to_owned(), counts.join(", ")]
}

/// Formats the details of one table's comparison, such as missing columns and differing keys.
/// Returns `None` if there are none.
fn details(report: &TableReport) -> Option<String> {
    let mut lines = Vec::new();
    lines.extend(report.is_missing.then(|| ("missing", format!("table {}", safe(&report.target)))));
    lines.extend(
        report.missing_columns.iter().map(|it| ("missing", format!("column {}", safe(it)))),
    );
    lines.extend(
        report.ignored_columns.iter().map(|it| ("ignored", format!("column {}", safe(it)))),
    );
    for Difference { verdict, key, columns } in &report.differences {
        let part = |(name, value): &(String, Option<String>)| {
            let value = match value.as_deref() {
                None => "NULL".to_owned(),
                Some(text) if text.is_empty() || text == "NULL" || text.contains(' ') => {
                    format!("'{text}'")
                }
                Some(text) => text.to_owned(),
            };
            format!("{}={}", safe(name), output::cut(safe(value), MAX_VALUE_WIDTH))
        };
        let mut parts: Vec<_> = key.iter().map(part).collect();
        parts.extend((!columns.is_empty()).then(|| format!("in {}", safe(columns.join(", ")))));
        lines.push((verdict.name(), parts.join("  ")));
    }
    if report.counts.iter().sum::<u64>() > report.differences.len() as u64 {
        lines.push(("…", "more rows differ; --max-keys limits the list".to_owned()));
    }
    let abandoned = "too many rows differ, so the rest of the table was not compared";
    lines.extend(report.is_abandoned.then(|| ("stopped", abandoned.to_owned())));
    lines.extend(
        report.error.iter().map(|it| ("error", format!("{}: {}", it.code, safe(&it.what)))),
    );
    let lines = (!lines.is_empty()).then(|| output::facts(&lines).replace('\n', "\n  "));
    lines.map(|lines| format!("{}\n  {lines}", safe(&report.source)))
}
