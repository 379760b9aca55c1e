//! Finds the tables that a repair of documents must read besides their root. No I/O.

use std::collections::BTreeSet;

use highwater_control::kind::internal::DocumentOutline;
use highwater_control::selection::qualified;
use highwater_verify::TableReport;

/// Returns the tables of the members that may differ. A read of the root would only send the sink's own
/// rows of those tables again, and the report does not tell which of them are wrong.
pub(super) fn tables_of_differing_members<'a>(
    documents: &'a DocumentOutline,
    report: &TableReport,
) -> BTreeSet<&'a str> {
    let is_listed_whole = report.counts.iter().sum::<u64>() == report.differences.len() as u64
        && !report.is_abandoned
        && report.missing_columns.is_empty();
    let differing: BTreeSet<_> = report.differences.iter().flat_map(|row| &row.columns).collect();

    let members = documents.roots.get(&qualified(&report.source)).into_iter().flatten();
    let members = members.filter(|member| !is_listed_whole || differing.contains(&member.name));
    members.flat_map(|member| member.tables()).collect()
}
