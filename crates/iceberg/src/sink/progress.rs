//! The counters and warnings that the writer reports to its task.

use highwater_connector::{ConnectorError, Fact};

use super::lake::Lake;
use crate::settings::STRING_COLUMNS;
use crate::table;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) rows: u64,
    pub(super) rounds: u64,
    pub(super) duplicates: u64,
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

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Phase {
    #[default]
    Idle,
    Writing,
    Maintaining,
    AwaitingCommit,
    AwaitingRecords,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The ledger's committed offset.
    pub(super) committed: Option<i64>,
    pub(super) phase: Phase,
    /// A counter of the work that was done for records that are not committed yet.
    pub(super) steps: u64,
    pub(super) facts: Vec<Fact>,
    pub(super) failure: Option<ConnectorError>,
    rows: u64,
}

impl Progress {
    /// Takes the numbers of a lake that has no uncommitted changes.
    pub(super) fn update(&mut self, lake: &Lake) {
        let (counts, ledger) = (lake.counts, &lake.state.ledger);
        self.committed = ledger.next_offset;
        self.rows = counts.rows;
        let usual = [
            ("rows_written", counts.rows),
            ("transactions", counts.rounds),
            ("duplicates_suppressed", counts.duplicates),
        ];
        let rare = [
            ("rows_deleted_by_snapshots", counts.swept),
            ("rows_incomplete", counts.incomplete),
            ("rows_not_found", counts.not_found),
            ("gaps", counts.gaps),
            ("converted_values", counts.converted),
            ("files_compacted", counts.compacted),
            ("files_removed", counts.removed),
        ];
        let all = usual.into_iter().chain(rare.into_iter().filter(|(_, count)| *count > 0));
        self.facts = all.map(|(name, count)| (name, count.to_string())).collect();
        let defects =
            ledger.tables.iter().filter_map(|(name, entry)| Some((name.as_str(), entry.defect()?)));
        let (names, causes): (Vec<_>, Vec<_>) = defects.unzip();
        if let ([name, others @ ..], [cause, ..]) = (&names[..], &causes[..]) {
            let others = match others.len() {
                0 => String::new(),
                count => format!(" ({count} more tables are incomplete)"),
            };
            let warning = format!(
                "table {name} {cause}{others}; unless the source is reading it again, repair it with highwater snapshot"
            );
            self.facts.extend([("tables_incomplete", names.join(", ")), ("warnings", warning)]);
        } else if let Some(entry) = lake.unmatched_string_column() {
            self.facts.push((
                "warnings",
                format!("{entry} in {STRING_COLUMNS} has not matched a column of any record"),
            ));
        }
    }

    pub(super) fn activity(&self) -> String {
        let phase = match self.phase {
            Phase::Idle => "The target has all records that were read",
            Phase::Writing => "Writing to the target",
            Phase::Maintaining => "Checking and compacting the tables",
            Phase::AwaitingCommit => "Collecting changes for the next commit",
            Phase::AwaitingRecords => "Waiting for the rest of a source transaction",
        };
        format!("{phase}; {} rows written", self.rows)
    }
}
