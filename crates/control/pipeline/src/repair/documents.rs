//! Finds the tables that a repair of documents must read besides their root. No I/O.
//!
//! A document is a row of a root table. Each of its members is a field with rows of another table. The sink builds
//! documents from its own stored rows, so a wrong member is repaired only by reading that member's tables.

use std::collections::BTreeSet;

use highwater_pipeline_traits::kind::DocumentOutline;
use highwater_pipeline_traits::selection::qualified;
use highwater_verify::TableReport;

/// Returns the tables of the members that differ, or of all members if the report is incomplete.
pub(super) fn tables_of_differing_members<'a>(
    documents: &'a DocumentOutline,
    report: &TableReport,
) -> BTreeSet<&'a str> {
    let lists_every_difference = report.counts.iter().sum::<u64>()
        == report.differences.len() as u64
        && !report.is_abandoned
        && report.missing_columns.is_empty();
    let differing: BTreeSet<_> = report.differences.iter().flat_map(|row| &row.columns).collect();

    let members = documents.roots.get(&qualified(&report.source)).into_iter().flatten();
    let members =
        members.filter(|member| !lists_every_difference || differing.contains(&member.name));
    members.flat_map(|member| member.tables()).collect()
}
