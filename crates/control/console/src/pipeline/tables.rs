//! Joins a source's tables with their state in each copy, and chooses one page of them. No I/O.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use highwater_api::audit::{AuditOverview, AuditState, TableAudit};
use highwater_api::target::{TableState, TargetFeed, TargetTable};
use highwater_api::topics::TableActivity;
use serde::Serialize;

const PAGE_ROWS: usize = 20;

/// Parses a 64-bit number, which the API sends as a string.
pub(super) fn count(digits: Option<&str>) -> Option<u64> {
    digits?.parse().ok()
}

/// Adds the selected tables that the source does not capture, which only the audit knows.
pub(super) fn add_uncopied(feed: &mut TargetFeed, audit: &AuditOverview) {
    let unchecked = audit.tables.iter().filter(|it| it.state == AuditState::Unchecked);
    // The audit lists the tables that are not captured before its other unchecked tables.
    for found in unchecked.take(audit.uncopied) {
        if feed.tables.iter().all(|it| it.table != found.table) {
            let what = Some(found.what.clone());
            feed.tables.push(TargetTable {
                table: found.table.clone(),
                state: TableState::LeftOut,
                audit: Some(TableAudit {
                    state: AuditState::Unchecked,
                    what,
                    ..Default::default()
                }),
                ..Default::default()
            });
        }
    }
}

/// The visitor's choices, from the page's address.
pub(super) struct TableChoice<'a> {
    /// A part of a name, or a whole state.
    pub(super) filter: &'a str,
    pub(super) order: &'a str,
    pub(super) page: usize,
}

#[derive(Serialize)]
struct TableRow<'a> {
    name: &'a str,
    source: Option<&'a TableActivity>,
    /// The table in each copy, in the order of the destinations.
    copies: Vec<Option<&'a TargetTable>>,
}

impl TableRow<'_> {
    fn matches(&self, filter: &str) -> bool {
        let has_state = |copy: &&TargetTable| {
            copy.state.as_str() == filter.replace(' ', "_")
                || copy.audit.as_ref().is_some_and(|audit| audit.state.as_str() == filter)
        };
        self.name.to_lowercase().contains(filter) || self.copies.iter().flatten().any(has_state)
    }

    /// Returns a number that is higher for a table that an operator wants to see sooner.
    fn urgency(&self) -> u64 {
        let of_copy = |copy: &&TargetTable| match (&copy.state, &copy.audit) {
            (_, Some(audit)) if audit.state == AuditState::Different => 4,
            (TableState::Stale, _) => 4,
            (TableState::Copying, _) => 3,
            (_, Some(audit)) if audit.what.is_some() => 2,
            (TableState::Waiting | TableState::Unknown, _) => 1,
            _ => 0,
        };
        let of_source = match self.source.and_then(|it| count(it.rows_read.as_deref())) {
            Some(1..) => 3,
            Some(0) => 1,
            None => 0,
        };
        self.copies.iter().flatten().map(of_copy).fold(of_source, u64::max)
    }

    /// Returns the value by which rows are sorted, in descending order.
    fn weight(&self, order: &str) -> Option<u64> {
        match order {
            "rows" => count(self.source?.rows_estimate.as_deref()),
            "inserts" => count(self.source?.inserts.as_deref()),
            "updates" => count(self.source?.updates.as_deref()),
            "deletes" => count(self.source?.deletes.as_deref()),
            _ => Some(self.urgency()),
        }
    }
}

#[derive(Serialize)]
pub(super) struct TablePage<'a> {
    rows: Vec<TableRow<'a>>,
    total: usize,
    matching: usize,
    page: usize,
    pages: usize,
}

impl<'a> TablePage<'a> {
    pub(super) fn of(
        source: &'a [TableActivity],
        copies: &[&'a TargetFeed],
        choice: &TableChoice<'_>,
    ) -> Self {
        let empty = |name| TableRow { name, source: None, copies: vec![None; copies.len()] };
        let mut rows_by_name = BTreeMap::new();
        for table in source {
            let name = table.table.as_str();
            rows_by_name.insert(name, TableRow { source: Some(table), ..empty(name) });
        }
        for (at, feed) in copies.iter().enumerate() {
            for table in &feed.tables {
                let name = table.table.as_str();
                rows_by_name.entry(name).or_insert_with(|| empty(name)).copies[at] = Some(table);
            }
        }

        let total = rows_by_name.len();
        let filter = choice.filter.trim().to_lowercase();
        let mut rows: Vec<_> =
            rows_by_name.into_values().filter(|row| row.matches(&filter)).collect();
        rows.sort_by_cached_key(|row| Reverse(row.weight(choice.order)));

        let matching = rows.len();
        let pages = matching.div_ceil(PAGE_ROWS).max(1);
        let page = choice.page.clamp(1, pages);
        let rows = rows.into_iter().skip((page - 1) * PAGE_ROWS).take(PAGE_ROWS).collect();
        Self { rows, total, matching, page, pages }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_tables_are_sorted_and_filtered_before_a_page_is_chosen() {
        let table = |at: u32| TableActivity {
            table: format!("t{at:03}"),
            inserts: Some(at.to_string()),
            ..Default::default()
        };
        let source: Vec<_> = (0..1_000).map(table).collect();
        let stale =
            TargetTable { table: "t777".into(), state: TableState::Stale, ..Default::default() };
        let feed = TargetFeed { tables: vec![stale], ..Default::default() };
        let first = |filter, order, page| {
            let shown = TablePage::of(&source, &[&feed], &TableChoice { filter, order, page });
            shown.rows.first().map(|row| row.name.to_owned()).unwrap_or_default()
        };

        assert_eq!(first("", "", 0), "t777");
        assert_eq!(first("", "", 2), "t019");
        assert_eq!(first("", "", usize::MAX), "t980");
        assert_eq!(first("", "inserts", 1), "t999");
        assert_eq!(first("stale", "inserts", 9), "t777");
        assert_eq!(first(" T42", "", 1), "t420");
        assert_eq!(first("other", "", 1), "");
    }
}
