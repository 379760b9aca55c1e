//! Describes a ledger for the overview. No I/O.

use std::time::Duration;

use highwater_api::audit::{AuditOverview, AuditState, AuditedTable};
use highwater_connector::text::row_data;
use highwater_pipeline_traits::cluster::time_text;
use highwater_pipeline_traits::text::cut;
use highwater_verify::{TableName, TableReport};

use super::Ledger;
use super::ledger::{Difference, DifferingRow, Gap, PassOutcome, RowKind};

const LISTED_TABLES: usize = 20;
const LISTED_ROWS: usize = 5;
const VALUE_WIDTH: usize = 100;

/// The least time between two records of progress, for each table.
const STORAGE_INTERVAL_PER_TABLE: Duration = Duration::from_millis(50);
/// Progress is stored before the stored state could count as stalled.
const MAX_STORAGE_INTERVAL: Duration = Duration::from_secs(50);

const UNCOPIED_REMEDY: &str = "run highwater doctor, which names the cause; or exclude the table";

const KINDS: [(RowKind, &str); 3] =
    [(RowKind::Missing, "missing"), (RowKind::Extra, "extra"), (RowKind::Different, "different")];

impl Ledger {
    /// Returns the audit's entry of the overview, without the sentence, which depends on the time.
    pub fn overview(&self) -> AuditOverview {
        let mut different = Vec::new();
        let mut uncopied = Vec::new();
        let mut incomparable_tables = Vec::new();
        let mut matched = Vec::new();
        for (name, table) in &self.tables {
            match (&table.difference, &table.outcome) {
                (Some(difference), _) => different.push((name, difference)),
                (None, PassOutcome::MatchedSince(time)) => matched.push(*time),
                (None, PassOutcome::Unchecked(reason)) if table.gap == Some(Gap::Uncopied) => {
                    uncopied.push((name, reason, Some(UNCOPIED_REMEDY)));
                }
                (None, PassOutcome::Unchecked(reason)) => {
                    incomparable_tables.push((name, reason, None))
                }
                (None, PassOutcome::Unknown) => {}
            }
        }

        let unchecked = self.tables.len() - different.len() - matched.len();
        let state = match (different.len(), unchecked, matched.len()) {
            (1.., ..) => AuditState::Different,
            (0, 0, 1..) => AuditState::Matched,
            _ => AuditState::Unchecked,
        };

        let tables = different.iter().take(LISTED_TABLES).map(|(name, it)| it.entry(name));
        let others = uncopied.iter().chain(&incomparable_tables).take(LISTED_TABLES);
        let others = others.map(|&(name, reason, remedy)| AuditedTable {
            table: name.clone(),
            state: AuditState::Unchecked,
            what: reason.clone(),
            remedy: remedy.map(str::to_owned),
            ..Default::default()
        });

        AuditOverview {
            state,
            matched: matched.len(),
            different: different.len(),
            unchecked,
            matched_since: matched.iter().min().copied().map(time_text),
            uncopied: uncopied.len(),
            incomparable: incomparable_tables.len(),
            coverage: self.coverage(),
            expected_end: self.progress.expected_end.map(time_text),
            advanced_at: self.progress.advanced_at.map(time_text),
            stalls_at: self.progress.stalls_at.map(time_text),
            tables: tables.chain(others).collect(),
            ..Default::default()
        }
    }
}

/// Returns true if a changed state should be stored now. The record grows with the tables, so mere
/// progress is stored less often for many of them.
pub fn is_worth_storing(stored: &AuditOverview, new: &AuditOverview, age: Duration) -> bool {
    let tables = u32::try_from(new.matched + new.different + new.unchecked).unwrap_or(u32::MAX);
    stored.state != new.state
        || stored.different != new.different
        || stored.uncopied != new.uncopied
        || stored.coverage.is_some() != new.coverage.is_some()
        || stored.stalls_at.is_some() != new.stalls_at.is_some()
        || stored.stalled && stored.stalls_at != new.stalls_at
        || age >= MAX_STORAGE_INTERVAL.min(STORAGE_INTERVAL_PER_TABLE * tables)
}

impl Difference {
    fn count(&self, kind: RowKind) -> u64 {
        self.rows.iter().filter(|row| row.kind == kind).count() as u64
    }

    fn entry(&self, table: &str) -> AuditedTable {
        AuditedTable {
            table: table.to_owned(),
            state: AuditState::Different,
            what: self.what(),
            rows: self.rows.iter().take(LISTED_ROWS).map(|row| self.row_text(row)).collect(),
            remedy: Some(self.remedy.clone()),
            advised: self.advised.clone(),
        }
    }

    fn what(&self) -> String {
        let counts = KINDS.iter().filter(|(kind, _)| self.count(*kind) > 0);
        let counts: Vec<_> =
            counts.map(|(kind, word)| format!("{} {word}", self.count(*kind))).collect();
        match self.lacking.as_deref() {
            Some([]) => "the target lacks the table".to_owned(),
            Some(columns) => format!("the target lacks column {}", columns.join(", ")),
            None if counts.is_empty() => "some rows differ".to_owned(),
            None if self.has_more => format!("rows differ: {}, and more", counts.join(", ")),
            None => format!("rows differ: {}", counts.join(", ")),
        }
    }

    fn row_text(&self, row: &DifferingRow) -> String {
        let part = |(name, value): (&String, &String)| {
            format!("{name}={}", cut(value.clone(), VALUE_WIDTH))
        };
        let key: Vec<_> = self.key_columns.iter().zip(&row.key).map(part).collect();
        let key = row_data(key.join(" "));
        match row.kind {
            RowKind::Missing => format!("missing {key}"),
            RowKind::Extra => format!("extra {key}"),
            RowKind::Different => format!("different {key} in {}", row.columns.join(", ")),
        }
    }

    /// Returns the difference as `verify` would report it, for the choice of a remedy.
    pub(super) fn as_report(&self, source: &TableName, target: &TableName) -> TableReport {
        let [missing, extra, different] = KINDS.map(|(kind, _)| self.count(kind));
        TableReport {
            source: source.clone(),
            target: target.clone(),
            is_missing: self.lacking.as_ref().is_some_and(Vec::is_empty),
            missing_columns: self.lacking.clone().unwrap_or_default(),
            ignored_columns: Vec::new(),
            rows: 0,
            fetched: 0,
            counts: [missing, extra, different, 0],
            differences: Vec::new(),
            is_abandoned: self.has_more,
            error: None,
        }
    }
}
