//! The state that the writer and the destination report to their task.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{ConnectorError, Fact, SinkOffsets};
use tokio::sync::watch;

use crate::rebuild::Rebuilds;
use crate::removal::{REPAIRED_ROWS_FACT, SWEPT_ROWS_FACT};
use crate::selection::Omissions;
use crate::{ErrorCodes, Result};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Phase {
    #[default]
    Idle,
    Writing,
    Maintaining,
    AwaitingCommit,
    AwaitingRecords,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The offsets that the target has confirmed.
    pub(crate) committed: SinkOffsets,
    /// Whether commits omit a stopped table, and therefore confirm no offset.
    pub(crate) is_partial: bool,
    pub(crate) transactions: u64,
    /// A counter of the work that was done for records that are not committed yet.
    pub(crate) steps: u64,
    /// The number of queued messages whose entries are written, or wait for the rest of their
    /// source transaction.
    pub(crate) handled: u64,
    pub(crate) phase: Phase,
    pub(crate) failure: Option<ConnectorError>,
    /// The omissions that the target has confirmed.
    pub(crate) omissions: Omissions,
    /// The source's names of the tables that have a copy and are not selected.
    pub(crate) departed: Arc<BTreeSet<String>>,
    rows: u64,
    facts: Vec<Fact>,
}

impl Progress {
    /// Returns the phase of a writer to which the task has sent `queued` messages.
    pub(crate) fn phase_after(&self, queued: u64) -> Phase {
        let has_work = self.handled < queued && self.phase != Phase::Maintaining;
        if has_work { Phase::Writing } else { self.phase }
    }

    pub(crate) fn activity(&self, queued: u64) -> String {
        let phase = match self.phase_after(queued) {
            Phase::Idle if self.is_partial => "A table is stopped, and the others continue",
            Phase::Idle => "The target has all records that were read",
            Phase::Writing => "Writing to the target",
            Phase::Maintaining => "Checking and compacting the tables",
            Phase::AwaitingCommit => "Collecting changes for the next commit",
            Phase::AwaitingRecords => "Waiting for the rest of a source transaction",
        };
        let departed = match (self.departed.first(), self.departed.len()) {
            (None, _) => String::new(),
            (Some(table), 1) => format!("; table {table} is no longer updated"),
            (_, count) => format!("; {count} tables are no longer updated"),
        };
        let removed = match self.removed_rows() {
            0 => String::new(),
            count => format!(", and {count} removed that the source does not have"),
        };
        format!("{phase}; {} rows written{removed}{departed}", self.rows)
    }

    /// Returns the number of rows that the sink has removed without a delete in the source.
    fn removed_rows(&self) -> u64 {
        let is_removal = |(name, _): &&Fact| [SWEPT_ROWS_FACT, REPAIRED_ROWS_FACT].contains(name);
        self.facts
            .iter()
            .filter(is_removal)
            .filter_map(|(_, count)| count.parse::<u64>().ok())
            .sum()
    }

    pub(crate) fn facts(&self, duplicates: u64) -> Vec<Fact> {
        let counts = [
            ("rows_written", self.rows),
            ("transactions", self.transactions),
            ("duplicates_suppressed", duplicates),
        ];
        let counts = counts.into_iter().map(|(name, count)| (name, count.to_string()));
        let names: Vec<_> = self.departed.iter().map(String::as_str).collect();
        let departed = (!names.is_empty()).then(|| ("tables_no_longer_updated", names.join(", ")));
        counts.chain(self.facts.iter().cloned()).chain(departed).collect()
    }
}

/// A destination's access to the status of its task. Any thread may use it.
#[derive(Clone, Debug)]
pub struct Reporter {
    pub(crate) progress: watch::Sender<Progress>,
    pub(crate) errors: ErrorCodes,
    pub(crate) rebuilds: Arc<Rebuilds>,
}

/// Returns the rebuilds of the task to which a destination reports.
pub fn rebuilds_of(reporter: &Reporter) -> Arc<Rebuilds> {
    Arc::clone(&reporter.rebuilds)
}

impl Reporter {
    /// Replaces the number of committed rows, and the sink's own counters and warnings.
    pub fn publish(&self, rows: u64, facts: Vec<Fact>) {
        self.progress.send_modify(|progress| {
            progress.rows = rows;
            progress.facts = facts;
        });
    }

    /// Reports that a long call is making progress, so that the task does not count as stalled.
    ///
    /// # Errors
    /// If the task has stopped. Work on another thread should then end.
    pub fn step(&self) -> Result<()> {
        self.progress.send_modify(|progress| progress.steps += 1);
        match self.progress.is_closed() {
            true => Err(self.errors.interrupted("the task has stopped")),
            false => Ok(()),
        }
    }

    /// Returns the source's names of the tables that have a copy, but have left the selection.
    pub fn departed_tables(&self) -> Arc<BTreeSet<String>> {
        Arc::clone(&self.progress.borrow().departed)
    }

    /// Declares that this destination's further commits omit a table. They then confirm no offset,
    /// so the log keeps the records from which that table catches up.
    pub fn stop_confirming(&self) {
        self.progress.send_modify(|progress| progress.is_partial = true);
    }

    /// Shows that the current call is checking or compacting tables.
    pub fn maintaining(&self) {
        self.enter(Phase::Maintaining);
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.progress.send_modify(|progress| progress.phase = phase);
    }
}
