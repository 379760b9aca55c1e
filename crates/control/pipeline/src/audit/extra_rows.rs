//! Extracts from the audit and from `verify` which copies have rows that the source lacks. No I/O.

use highwater_cdc::ExtraRowsFinding;
use highwater_pipeline_traits::selection::qualified;
use highwater_verify::{DifferenceKind, TableReport};

use super::Ledger;
use super::ledger::{PassOutcome, RowKind, TableLedger};
use crate::verify::Findings;

/// Returns the audit's findings. A table of which it knows nothing has none.
pub fn audited_extra_rows(ledger: &Ledger) -> Vec<ExtraRowsFinding> {
    let finding = |(name, table): (&String, &TableLedger)| {
        let (has_extra_rows, at_ms) = match (&table.difference, &table.outcome) {
            (Some(difference), _) => {
                // A difference that is too large to list may include such rows.
                let extra = difference.rows.iter();
                let extra = extra.filter(|row| row.kind == RowKind::Extra || difference.has_more);
                // Without such a row, the table has no finding.
                (true, extra.map(|row| row.confirmed_at).min()?)
            }
            (None, PassOutcome::MatchedSince(time)) => (false, *time),
            (None, _) => return None,
        };
        Some(ExtraRowsFinding { table: name.clone(), has_extra_rows, at_ms })
    };
    ledger.tables.iter().filter_map(finding).collect()
}

/// Returns the findings of a comparison that began at `at_ms`.
pub fn verified_extra_rows(findings: &Findings, at_ms: i64) -> Vec<ExtraRowsFinding> {
    let finding = |report: &TableReport| {
        let has_extra_rows = report.counts[DifferenceKind::Extra as usize] > 0;
        let is_whole = report.error.is_none() && !report.is_abandoned;
        let table = qualified(&report.source);
        (has_extra_rows || is_whole).then_some(ExtraRowsFinding { table, has_extra_rows, at_ms })
    };
    let found = findings.comparison.reports.iter().filter_map(finding);
    found.filter(|it| !findings.pending_cascades.contains(&it.table)).collect()
}
