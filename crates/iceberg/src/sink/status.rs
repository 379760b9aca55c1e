//! The counters and warnings that the writer reports to its task.

use highwater_destination::Reporter;

use super::lake::Lake;
use crate::settings::STRING_COLUMNS;
use crate::table;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) rows: u64,
    pub(super) gaps: u64,
    pub(super) converted: u64,
    incomplete: u64,
    not_found: u64,
    swept: u64,
    compacted: u64,
    removed: u64,
}

impl Counts {
    pub(super) const fn add(&mut self, table: &table::Counts) {
        self.incomplete += table.rows_incomplete;
        self.not_found += table.rows_not_found;
        self.swept += table.rows_deleted_by_snapshots;
        self.compacted += table.files_compacted;
        self.removed += table.files_removed;
    }
}

/// Publishes the numbers of a lake that has no uncommitted changes.
pub(super) fn publish(lake: &Lake, reporter: &Reporter) {
    let (counts, ledger) = (lake.counts, &lake.state.ledger);
    let rare = [
        ("rows_deleted_by_snapshots", counts.swept),
        ("rows_incomplete", counts.incomplete),
        ("rows_not_found", counts.not_found),
        ("gaps", counts.gaps),
        ("converted_values", counts.converted),
        ("files_compacted", counts.compacted),
        ("files_removed", counts.removed),
    ];
    let all = rare.into_iter().filter(|(_, count)| *count > 0);
    let mut facts: Vec<_> = all.map(|(name, count)| (name, count.to_string())).collect();
    let departed = reporter.departed_tables();
    let updated = ledger.tables.iter().filter(|(name, _)| !departed.contains(*name));
    let defects = updated.filter_map(|(name, entry)| Some((name.as_str(), entry.defect()?)));
    let (names, causes): (Vec<_>, Vec<_>) = defects.unzip();
    if let ([name, others @ ..], [cause, ..]) = (&names[..], &causes[..]) {
        let others = match others.len() {
            0 => String::new(),
            count => format!(" ({count} more tables are incomplete)"),
        };
        let warning = format!(
            "table {name} {cause}{others}; unless the source is reading it again, repair it with highwater snapshot"
        );
        facts.extend([("tables_incomplete", names.join(", ")), ("warnings", warning)]);
    } else if let Some(entry) = lake.unmatched_string_column() {
        facts.push((
            "warnings",
            format!("{entry} in {STRING_COLUMNS} has not matched a column of any record"),
        ));
    }
    reporter.publish(counts.rows, facts);
}
