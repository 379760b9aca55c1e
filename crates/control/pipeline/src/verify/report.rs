//! Formats a comparison as text and as JSON. No I/O.

use highwater_api::problem::{ErrorDetails, ErrorObject};
use highwater_api::verify::{
    ComparedTable, ComparisonNote, ComparisonReport, DifferentRow, VerifyState,
};
use highwater_pipeline_traits::kind::Comparison;
use highwater_pipeline_traits::text::{columns, cut, facts, safe};
use highwater_pipeline_traits::units::grouped;
use highwater_verify::{Difference, DifferenceKind, TableReport};
use serde_json::{Map, json};

/// Maximum width of a key column's value in text output. Longer values are truncated.
const MAX_VALUE_WIDTH: usize = 100;

/// The kind of the notes that name what could not be compared.
pub(crate) const UNCHECKED: &str = "unchecked";

/// Formats the comparison result as text. If `has_notes` is true, includes the notes about
/// other differences, such as missing indexes.
pub(crate) fn text(comparison: &Comparison, has_notes: bool) -> String {
    let rows: Vec<_> = comparison.reports.iter().map(table_row).collect();
    let mut sections = vec![columns(&["TABLE", "ROWS", "RESULT", "DIFFERENCES"], &rows)];
    sections.extend(comparison.reports.iter().filter_map(details));

    let notes: Vec<_> = notes(comparison).map(|(kind, what)| (kind, safe(what))).collect();
    if has_notes && !notes.is_empty() {
        let lines = facts(&notes).replace('\n', "\n  ");
        sections.push(format!("Notes on what the rows do not show\n  {lines}"));
    }

    let mut verdict = "All tables are equal.";
    if !comparison.unchecked.is_empty() {
        let lines: Vec<_> = comparison.unchecked.iter().map(|it| (UNCHECKED, safe(it))).collect();
        sections.push(format!("Not compared\n  {}", facts(&lines).replace('\n', "\n  ")));
        verdict = "The compared values are equal.";
    }
    if comparison.is_equal() {
        sections.push(verdict.to_owned());
    }
    sections.join("\n\n")
}

/// Lists the kind and the text of each difference that the rows do not show.
fn notes(comparison: &Comparison) -> impl Iterator<Item = (&'static str, String)> {
    let definitions =
        comparison.definitions.iter().map(|difference| ("definition", difference.text()));
    let access = comparison.access.iter().map(|difference| ("access", difference.text()));
    let remarks = comparison.remarks.iter().map(|text| ("remark", text.clone()));
    let notes = comparison.notes.iter().map(|note| (note.kind.name(), note.what.clone()));
    notes.chain(definitions).chain(access).chain(remarks)
}

fn table_row(report: &TableReport) -> Vec<String> {
    let counts = DifferenceKind::ALL.into_iter().zip(report.counts).filter(|(_, count)| *count > 0);
    let counts: Vec<_> = counts
        .map(|(kind, count)| format!("{} {}", grouped(&count.to_string()), kind.name()))
        .collect();
    let rows = if report.is_missing { "-".to_owned() } else { grouped(&report.rows.to_string()) };
    vec![safe(&report.source), rows, state_of(report).to_string(), counts.join(", ")]
}

/// Formats the details of one table's comparison, such as missing columns and differing keys.
/// Returns `None` if there are none.
fn details(report: &TableReport) -> Option<String> {
    let mut lines = Vec::new();
    if report.is_missing {
        lines.push(("missing", format!("table {}", safe(&report.target))));
    }
    lines.extend(
        report.missing_columns.iter().map(|it| ("missing", format!("column {}", safe(it)))),
    );
    lines.extend(
        report.ignored_columns.iter().map(|it| ("ignored", format!("column {}", safe(it)))),
    );

    for Difference { verdict, key, columns } in &report.differences {
        let format_key_column = |(name, value): &(String, Option<String>)| {
            let value = match value.as_deref() {
                None => "NULL".to_owned(),
                Some(text) if text.is_empty() || text == "NULL" || text.contains(' ') => {
                    format!("'{text}'")
                }
                Some(text) => text.to_owned(),
            };
            format!("{}={}", safe(name), cut(safe(value), MAX_VALUE_WIDTH))
        };
        let mut parts: Vec<_> = key.iter().map(format_key_column).collect();
        if !columns.is_empty() {
            parts.push(format!("in {}", safe(columns.join(", "))));
        }
        lines.push((verdict.name(), parts.join("  ")));
    }

    if report.counts.iter().sum::<u64>() > report.differences.len() as u64 {
        lines.push(("…", "more rows differ; --max-keys limits the list".to_owned()));
    }

    if report.is_abandoned {
        let abandoned = "too many rows differ, so the rest of the table was not compared";
        lines.push(("stopped", abandoned.to_owned()));
    }
    lines.extend(
        report.error.iter().map(|it| ("error", format!("{}: {}", it.code, safe(&it.what)))),
    );

    if lines.is_empty() {
        return None;
    }
    let lines = facts(&lines).replace('\n', "\n  ");
    Some(format!("{}\n  {lines}", safe(&report.source)))
}

/// Converts a comparison to the report of the API.
pub(super) fn body(comparison: &Comparison) -> ComparisonReport {
    let unchecked = comparison.unchecked.iter().map(|what| (UNCHECKED, what.clone()));
    let notes = notes(comparison)
        .chain(unchecked)
        .map(|(kind, what)| ComparisonNote { kind: kind.to_owned(), what });
    ComparisonReport {
        equal: comparison.is_equal(),
        tables: comparison.reports.iter().map(compared_table).collect(),
        notes: notes.collect(),
    }
}

fn state_of(report: &TableReport) -> VerifyState {
    if report.is_equal() {
        VerifyState::Equal
    } else if report.is_different() {
        VerifyState::Different
    } else {
        VerifyState::Incomplete
    }
}

fn compared_table(report: &TableReport) -> ComparedTable {
    let key = |Difference { verdict, key, columns }: &Difference| {
        let key: Map<_, _> = key.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        DifferentRow { kind: verdict.name().to_owned(), key, columns: columns.clone() }
    };
    let [missing, extra, different, unsettled] = report.counts.map(|count| count.to_string());
    let error = report.error.as_ref().map(|it| ErrorDetails {
        code: it.code.to_owned(),
        what: it.what.clone(),
        ..Default::default()
    });

    ComparedTable {
        source: report.source.to_string(),
        target: report.target.to_string(),
        result: state_of(report),
        rows: report.rows.to_string(),
        fetched: report.fetched.to_string(),
        missing_table: report.is_missing,
        missing_columns: report.missing_columns.clone(),
        ignored_columns: report.ignored_columns.clone(),
        abandoned: report.is_abandoned,
        error: error.map(ErrorObject::of),
        missing,
        extra,
        different,
        unsettled,
        keys: report.differences.iter().map(key).collect(),
        ..Default::default()
    }
}
