//! The counters and warnings that the database writer reports to its sink task.

use highwater_connector::Fact;

use crate::target::{Defect, Defects, dismissal};
use crate::types::Conversions;

/// Counters for the connector's status, such as the rows written and the changes that the source
/// skipped.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) rows: u64,
    /// The number of rows that were inserted with missing column values, because an update record
    /// lacked those values.
    pub(super) incomplete: u64,
    /// The number of changes that matched no row in a table without a key.
    pub(super) not_found: u64,
    pub(super) swept: u64,
    pub(super) gaps: u64,
    /// The number of records that were written without foreign key checks after a violation.
    pub(super) unchecked: u64,
    pub(super) conversions: Conversions,
}

impl std::ops::AddAssign for Counts {
    fn add_assign(&mut self, other: Self) {
        self.rows += other.rows;
        self.incomplete += other.incomplete;
        self.not_found += other.not_found;
        self.swept += other.swept;
        self.gaps += other.gaps;
        self.unchecked += other.unchecked;
        self.conversions += other.conversions;
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Status {
    pub(super) counts: Counts,
    pub(super) defects: Defects,
    /// The number of rows that await a retry after a unique index violation, and the table of one
    /// such row. Updated at each commit.
    pub(super) waiting_rows: Option<(u64, String)>,
    /// A warning for the status, set while definitions from the source's catalog cannot be applied
    /// to the target.
    pub(super) schema_warning: Option<String>,
}

impl Status {
    fn warning(&self) -> Option<String> {
        if let Some((_, table)) = self.waiting_rows.as_ref() {
            return Some(format!(
                "rows of table {table} violate a unique index, and wait for the changes that follow the snapshot; \
                 if the source does not have that index, drop it in the target"
            ));
        }
        let (table, defect) = self.defects.iter().rev().max_by_key(|(_, defect)| **defect)?;
        let cause = match defect {
            Defect::Dropped => "was dropped in the target, and has only the later changes",
            Defect::Unfilled => "may have wrong or missing values since a schema change",
            Defect::MissedChanges => "has changes that could not be applied completely",
        };
        let others = match self.defects.len() - 1 {
            0 => String::new(),
            count => format!(" ({count} more tables are incomplete)"),
        };
        Some(format!(
            "table {table} {cause}{others}; check the copy with highwater verify, and repair it with highwater \
             snapshot. If the topic does not mark the end of that snapshot, then run {}",
            dismissal(table)
        ))
    }

    pub(super) fn facts(&self) -> Vec<Fact> {
        let Counts { rows: _, incomplete, not_found, swept, gaps, unchecked, conversions } =
            self.counts;
        let rare = [
            ("rows_deleted_by_snapshots", swept),
            ("rows_incomplete", incomplete),
            ("rows_not_found", not_found),
            ("gaps", gaps),
            ("rows_without_foreign_key_checks", unchecked),
            ("rows_waiting", self.waiting_rows.as_ref().map_or(0, |(count, _)| *count)),
        ];
        let rare = rare.into_iter().chain(conversions.facts());
        let all = rare.filter(|(_, count)| *count > 0);
        let warning = self.warning().or_else(|| self.schema_warning.clone());
        let warning = warning.map(|warning| ("warnings", warning));
        let dropped = self.defects.iter().filter(|(_, defect)| **defect == Defect::Dropped);
        let names: Vec<_> = dropped.map(|(table, _)| table.as_str()).collect();
        let recreated = (!names.is_empty()).then(|| ("tables_recreated", names.join(", ")));
        let names: Vec<_> = self.defects.keys().map(String::as_str).collect();
        let copies = (!names.is_empty()).then(|| ("copies_incomplete", names.join(", ")));
        let waiting = self.waiting_rows.as_ref().map(|(_, table)| ("table_waiting", table.clone()));
        let texts = [waiting, copies, recreated, warning].into_iter().flatten();
        all.map(|(name, count)| (name, count.to_string())).chain(texts).collect()
    }
}
